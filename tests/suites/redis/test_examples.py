"""The commands under the heading "An example" of the pages in docs/redis."""

import re
import shlex
from pathlib import Path

import pytest

from nodes import ROOT, Cluster
from support import output_of, sole_primary

# Each page, with the settings that it asks for.
PAGES: dict[str, dict[str, str]] = {
    "overview.md": {},
    "streams.md": {},
    "caches.md": {"CAUSEWAY_REDIS_CACHE": "1", "CAUSEWAY_REDIS_CACHE_MAX_BYTES": "256MiB"},
    "ordered.md": {"CAUSEWAY_REDIS_ORDERED": "all", "CAUSEWAY_REDIS_ORDERED_MAJORITY": "1"},
}


@pytest.mark.parametrize("page", PAGES)
def test_commands_print_what_the_page_shows(tmp_path: Path, page: str) -> None:
    section = (ROOT / "docs/redis" / page).read_text().split("\n## An example\n")[1].split("\n## ")[0]
    (block,) = re.findall(r"```console\n(.*?)```", section, re.DOTALL)
    before, *typed = block.split("$ redis-cli -p ")
    assert typed and not before
    with Cluster(tmp_path, linked=False, **PAGES[page]) as cluster:
        is_ordered = "CAUSEWAY_REDIS_ORDERED" in PAGES[page]
        if is_ordered:
            sole_primary(cluster)
        for command, expected in (each.split("\n", 1) for each in typed):
            port, *arguments = shlex.split(command)
            node = cluster.nodes[int(port) - 6390]
            printed = output_of("redis-cli", "--no-raw", "-p", str(node.redis_port), *arguments).decode()
            assert re.fullmatch(re.escape(expected).replace("…", r"\d+"), printed), (command, printed)
            # The other pages say "a moment later".
            if not is_ordered:
                cluster.until_equal()
