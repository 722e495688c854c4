"""Real programs with plain URLs of an ordered database, at each of three nodes that are 10 ms apart."""

import os
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from nodes import WAIT_LIMIT_SECONDS, Cluster, Node, until
from support import (
    apps_python,
    ask,
    double_pops,
    installed_with,
    more_apps_python,
    ordered_cluster,
    output_of,
    running,
    scaled,
)

JOBS = scaled(10_000)
# At each node. The workers of one node can't keep up with all producers, so every node runs jobs.
PRODUCERS = 2
WORKERS = 2


class JobQueue(NamedTuple):
    file: str
    interpreter: str
    worker: list[str]
    # The keys with jobs that wait or are reserved.
    keys: list[str]
    settings: str = ""
    workers: int = WORKERS


QUEUES = {
    "celery": JobQueue(
        "jobs.py",
        apps_python(),
        [apps_python(), "-m", "celery", "--app=jobs:app", "worker", "--concurrency=1", "--hostname={name}"],
        ["celery", "unacked"],
        'app = Celery("jobs", broker=os.environ["REDIS_URL"])\n',
    ),
    "sidekiq": JobQueue("jobs.rb", "ruby", "sidekiq -r ./jobs.rb -c 1 -e production".split(), ["queue:default"]),
    "laravel": JobQueue("jobs.php", "php", ["php", "jobs.php"], ["queues:default", "queues:default:reserved"]),
    # The producers of these two also wait for the result of each job.
    "bullmq": JobQueue(
        "bullmq_jobs.py",
        more_apps_python(),
        [more_apps_python(), "bullmq_jobs.py"],
        ["bull:jobs:wait", "bull:jobs:active"],
    ),
    "rq": JobQueue(
        "rq_jobs.py",
        apps_python(),
        [apps_python(), "rq_jobs.py"],
        ["rq:queue:default", "rq:queue:default:intermediate", "rq:wip:default", "rq:failed:default"],
        # A worker needs about 20 round trips for a job.
        workers=8,
    ),
}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with ordered_cluster(tmp_path, CAUSEWAY_REDIS_ADVERTISE="") as cluster:
        yield cluster


def url_of(node: Node) -> str:
    return f"redis://127.0.0.1:{node.redis_port}/0"


class Site:
    """The programs of a queue at one node. The stack ends them."""

    def __init__(self, stack: ExitStack, queue: JobQueue, node: Node) -> None:
        self.stack = stack
        self.node = node
        self.directory = stack.enter_context(installed_with(queue.settings, queue.file))
        (self.directory / "runs").touch()
        names = [f"worker{number}@{node.redis_port}" for number in range(queue.workers)]
        self.workers = [self.start([word.format(name=name) for word in queue.worker]) for name in names]

    def start(self, command: list[str]) -> subprocess.Popen[str]:
        environment = os.environ | {"REDIS_URL": url_of(self.node)}
        program = running(command, cwd=self.directory, env=environment, stdout=subprocess.DEVNULL)
        return self.stack.enter_context(program)

    def is_idle(self) -> bool | None:
        return f"blocked_clients:{len(self.workers)}" in ask(self.node, "INFO", "clients").split() or None

    def runs(self) -> list[str]:
        return (self.directory / "runs").read_text().split()


def until_all_ran(sites: list[Site]) -> None:
    """Waits as long as the workers make progress."""

    def more_than(before: int) -> int | None:
        count = len({name for site in sites for name in site.runs()})
        return count if count >= min(before + 20, JOBS) else None

    count = 0
    while count < JOBS:
        count = until(partial(more_than, count))


@pytest.mark.parametrize("queue", QUEUES.values(), ids=list(QUEUES))
def test_each_job_runs_once(cluster: Cluster, queue: JobQueue) -> None:
    names = [f"job{number}" for number in range(JOBS)]
    with ExitStack() as stack:
        sites = [Site(stack, queue, node) for node in cluster.nodes]
        for site in sites:
            until(site.is_idle)
        producers = [
            site.start([queue.interpreter, queue.file, *names[first :: len(sites) * PRODUCERS]])
            for first, site in enumerate(sites * PRODUCERS)
        ]
        until_all_ran(sites)
        workers = [worker for site in sites for worker in site.workers]
        for worker in workers:
            worker.terminate()
        assert {program.wait(WAIT_LIMIT_SECONDS) for program in producers + workers} == {0}
        runs = [site.runs() for site in sites]

    print(f"runs at each node: {[len(each) for each in runs]}")
    times = Counter(name for each in runs for name in each)
    repeated = [name for name, count in times.items() if count > 1]
    assert not repeated, f"{len(repeated)} jobs ran more than once"
    assert times.keys() == set(names)
    assert all(runs)
    cluster.until_equal()
    assert [ask(node, "EXISTS", *queue.keys) for node in cluster.nodes] == ["0"] * 3
    assert double_pops(cluster) == [0] * 3


def check_numbers(cluster: Cluster, action: str, times: int) -> None:
    """Checks that an action of apps/exact.py returns each number once, and leaves the last one in its key."""
    program = str(Path(__file__).parent / "apps/exact.py")
    numbers = output_of(apps_python(), program, action, str(times), *map(url_of, cluster.nodes)).split()
    assert sorted(map(int, numbers)) == list(range(1, times + 1))
    cluster.until_equal()
    assert [ask(node, "GET", action) for node in cluster.nodes] == [str(times)] * 3


def test_ids_are_distinct(cluster: Cluster) -> None:
    check_numbers(cluster, "id", scaled(10_000))


def test_counter_under_a_lock_is_exact(cluster: Cluster) -> None:
    check_numbers(cluster, "count", scaled(1_000))
