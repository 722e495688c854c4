"""The wheel has the files that its users need."""

import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

PACKAGE = Path(__file__).parents[1]
ROOT = PACKAGE.parents[1]


def test_wheel_contains_both_licences(tmp_path: Path) -> None:
    build = "import sys, flit_core.buildapi; flit_core.buildapi.build_wheel(sys.argv[1])"
    subprocess.run([sys.executable, "-c", build, str(tmp_path)], cwd=PACKAGE, check=True)
    (path,) = tmp_path.glob("*.whl")
    with ZipFile(path) as wheel:
        licences = {Path(name).name: wheel.read(name) for name in wheel.namelist() if ".dist-info/licenses/" in name}
    assert licences == {name: (ROOT / name).read_bytes() for name in ["LICENSE-APACHE", "LICENSE-MIT"]}
