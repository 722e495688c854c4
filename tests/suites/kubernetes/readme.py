"""The commands and files that deploy/kubernetes/README.md shows."""

import re
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[3]
TEXT = (ROOT / "deploy/kubernetes/README.md").read_text()

# The `sh` blocks, by their heading and their position below it.
BLOCKS = {
    (section.partition("\n")[0], position): block
    for section in TEXT.split("\n## ")
    for position, block in enumerate(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))
}

# The `yaml` blocks, by the file name in their first line.
FILES: dict[str, Any] = {
    name: yaml.safe_load(text) for name, text in re.findall(r"```yaml\n# (\S+)\n(.*?)```", TEXT, re.DOTALL)
}
