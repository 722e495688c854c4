"""Runs programs, and finds the kits and the code blocks of docs/redis.md."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from nodes import ROOT, Node

KITS = Path(os.environ["CAUSEWAY_TEST_KITS"])
TIMEOUT_SECONDS = 300


def kit_python() -> str:
    """Returns the interpreter that has the libraries of the Python kit."""
    return os.environ["CAUSEWAY_TEST_KIT_PYTHON"]


def documented(heading: str, node: Node) -> str:
    """Returns the first code block below a heading, with the port of this node."""
    section = (ROOT / "docs/redis.md").read_text().split(f"# {heading}\n")[1]
    block = section.split("```")[1].partition("\n")[2]
    assert "6390" in block
    return block.replace("6390", str(node.redis_port))


def output_of(*command: str, stdin: bytes = b"") -> bytes:
    """Runs a program, which must succeed without a warning."""
    result = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_SECONDS)
    assert (result.returncode, result.stderr) == (0, b""), result
    return result.stdout


def ask(node: Node, *arguments: str, tool: str = "redis-cli", stdin: bytes = b"") -> str:
    return output_of(tool, "-p", str(node.redis_port), *arguments, stdin=stdin).decode().strip()


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Starts a program, and ends it with its children. A kit needs SIGTERM to end its applications."""
    with subprocess.Popen(command, text=True, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGTERM)
