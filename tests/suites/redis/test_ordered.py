"""Real programs with plain URLs, at each node of a cluster with the default settings."""

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from nodes import Cluster
from queues import QUEUES, JobQueue, Site, end_programs, until_all_ran, url_of
from support import apps_python, ask, distant_cluster, duplicate_deliveries, output_of, scaled

JOBS = scaled(10_000)
# At each node. The workers of one node can't keep up with all producers, so every node runs jobs.
PRODUCERS = 2


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with distant_cluster(tmp_path, CAUSEWAY_REDIS_ADVERTISE="") as cluster:
        yield cluster


@pytest.mark.parametrize("library", QUEUES)
def test_each_job_runs_once_at_distant_nodes(cluster: Cluster, library: str) -> None:
    check_jobs(cluster, QUEUES[library])


@pytest.mark.parametrize("size", [2, 3, 5])
@pytest.mark.parametrize("library", ["celery", "bullmq"])
def test_each_job_runs_once_with_a_worker_at_each_node(tmp_path: Path, library: str, size: int) -> None:
    with Cluster(tmp_path, size, CAUSEWAY_REDIS_ADVERTISE="") as cluster:
        check_jobs(cluster, QUEUES[library]._replace(workers=1))


def check_jobs(cluster: Cluster, queue: JobQueue) -> None:
    size = len(cluster.nodes)
    names = [f"job{number}" for number in range(JOBS)]
    with ExitStack() as stack:
        sites = [Site(stack, queue, node) for node in cluster.nodes]
        producers = [
            site.start([queue.interpreter, queue.file, *names[first :: len(sites) * PRODUCERS]])
            for first, site in enumerate(sites * PRODUCERS)
        ]
        until_all_ran(sites, JOBS)
        end_programs(sites, producers)
        runs = [site.runs() for site in sites]

    print(f"runs at each node: {[len(each) for each in runs]}")
    times = Counter(name for each in runs for name in each)
    repeated = [name for name, count in times.items() if count > 1]
    assert not repeated, f"{len(repeated)} jobs ran more than once"
    assert times.keys() == set(names)
    assert all(runs)
    cluster.until_equal()
    assert [ask(node, "EXISTS", *queue.keys) for node in cluster.nodes] == ["0"] * size
    assert duplicate_deliveries(cluster) == [0] * size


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
