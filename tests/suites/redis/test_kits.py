"""The kits test real libraries. Each of their programs uses one of three nodes."""

import os
import re
import subprocess
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import nullcontext
from itertools import cycle
from threading import Lock

import pytest

from nodes import Cluster
from support import KITS, TIMEOUT_SECONDS, has_node_20, kit_python, running

# The programs mostly wait, but some of their checks fail on a machine that is too busy.
AT_ONCE = 3

# PHP's sites share the name of a counter, and can't choose a database.
PHP_SITE = Lock()

Results = dict[str, Future[tuple[int, str]]]


def all_programs() -> list[str]:
    programs = []
    for kit in ("python", "php"):
        (parts,) = re.findall(r"^Parts: (.+)", (KITS / kit / "README").read_text(), re.MULTILINE)
        programs += [f"{kit}/{part}" for part in parts.split()]
    return programs + sorted(str(run.parent.relative_to(KITS)) for run in KITS.glob("node/*/*/run"))


PROGRAMS = all_programs()


def run(program: str, port: int) -> tuple[int, str]:
    kit, _, part = program.partition("/")
    address = ["127.0.0.1", str(port)]
    if kit == "node":
        command = [f"{KITS}/{program}/run", *address]
    else:
        command = [kit_python(), f"{KITS}/{kit}/main.py", *address, part]
    # Python's programs flush their database, and share the name of a counter.
    database = 1 + PROGRAMS.index(program) if kit == "python" else 0
    environment = os.environ | {"KIT_DB": str(database)}
    turn = PHP_SITE if part.startswith("php-session") else nullcontext()
    with turn, running(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
        return process.returncode, output


@pytest.fixture(scope="module")
def results(cluster: Cluster) -> Iterator[Results]:
    programs = [program for program in PROGRAMS if has_node_20() or not program.startswith("node/20/")]
    pool = ThreadPoolExecutor(AT_ONCE)
    ports = cycle(node.redis_port for node in cluster.nodes)
    yield {program: pool.submit(run, program, next(ports)) for program in programs}
    pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize("program", PROGRAMS)
def test_program_passes(results: Results, program: str) -> None:
    if program not in results:
        pytest.skip("it needs Node.js 20 or newer")
    status, output = results[program].result()
    assert status == 0 and re.search(r"\b[1-9]\d* passed, 0 failed", output) and "Traceback" not in output, output
