"""The README's Python blocks run as they stand there, are typed, and merge what several writers write."""

import json
import re
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from causeway_client import Client
from nodes import Cluster

README = Path(__file__).parents[1] / "README.md"
BLOCKS: list[str] = re.findall(r"^```python\n(.*?)^```$", README.read_text(), re.MULTILINE | re.DOTALL)
TUTORIAL = Path(__file__).parents[3] / "docs/tutorial/partitions.md"
WRITERS = 4
VISITS = 10


def run(blocks: Sequence[str], urls: Sequence[str]) -> dict[str, object]:
    """Run blocks, one after the other, against these nodes; returns what they define."""
    names: dict[str, object] = {}
    for block in blocks:
        code = block
        for number, url in enumerate(urls):
            code = code.replace(f"http://127.0.0.1:800{number}", url)
        exec(compile(code, str(README), "exec"), names)  # noqa: S102
    return names


def test_readme_examples_run_after_the_tutorial(own: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert len(BLOCKS) > 5
    written = dict(re.findall(r"\bput \d (\w+) (\w+)", TUTORIAL.read_text()))
    assert "cart" in written
    with Client(own.urls) as client:
        assert client.session().set(written, acks="all", wait=30).enough
    run(BLOCKS, own.urls)
    printed = capsys.readouterr().out.splitlines()
    assert printed[:4] == ["hello", '["tea"]', "greeting", '["bread", "jam"]']
    assert printed[4].startswith("True [") or printed[4].startswith("True (")
    assert re.fullmatch(r"0\.\w+\.\d+ order/8 new \(\)", printed[5])
    assert printed[6:] == ["flags/dark"]


def test_readme_examples_pass_mypy(tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text("\n".join(BLOCKS))
    command = [sys.executable, "-m", "mypy", "--strict", str(program)]
    checked = subprocess.run(command, cwd=tmp_path, check=False, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout


def test_readme_updates_survive_concurrency_and_partition(parted: Cluster) -> None:
    names = run(BLOCKS[:1], parted.urls)
    exec("client.close()", names)  # noqa: S102
    updates = re.findall(r'^session\.update\("\w+".*$', "".join(BLOCKS), re.MULTILINE)
    assert len(updates) > 1

    def write(writer: int) -> set[str]:
        """Type the README's updates again and again, with an item of its own each time."""
        items = {f"{writer}.{visit}" for visit in range(VISITS)}
        with Client(parted.urls[writer % 3]) as client:
            session = client.session()
            for item in items:
                for update in updates:
                    exec(re.sub(r'\["\w+"\]', f'["{item}"]', update), names | {"session": session})  # noqa: S102
        return items

    with ThreadPoolExecutor(WRITERS) as pool:
        wanted = set().union(*pool.map(write, range(WRITERS)))
        with parted.without(0):
            wanted |= set().union(*pool.map(write, range(WRITERS, 2 * WRITERS)))
    parted.until_equal()
    with Client(parted.urls[2]) as client:
        session = client.session()
        for key in {update.split('"')[1] for update in updates}:
            exec("session.resolve(key, union)", names | {"session": session, "key": key})  # noqa: S102
            (merged,) = session.read(key).values
            assert set(json.loads(merged)) >= wanted
