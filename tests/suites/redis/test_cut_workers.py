"""Workers with the settings of the docs and of the shop, while their node is cut off."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from nodes import ROOT, Cluster, Node, until
from queues import QUEUES, JobQueue
from support import (
    LAYOUT,
    TIMEOUT_SECONDS,
    apps_python,
    ask_port,
    documented,
    installed_with,
    partitioned,
    refusing,
    running,
    sole_primary,
    until_writable,
)

RETRIES = 30
# Returns a queue for the first of these nodes.
Setup = Callable[[list[Node]], JobQueue]


def url_of(node: Node) -> str:
    return f"redis://127.0.0.1:{node.redis_port}/2"


def celery(nodes: list[Node]) -> JobQueue:
    return QUEUES["celery"]._replace(settings=documented("libraries.md", "Celery", nodes[0].redis_port))


def django(nodes: list[Node]) -> JobQueue:
    settings = f"""{documented("libraries.md", "Django", nodes[0].redis_port)}
from django.conf import settings
settings.configure(**{{name: value for name, value in globals().items() if name.isupper()}})
app = Celery("jobs")
app.config_from_object("django.conf:settings", namespace="CELERY")
"""
    settings += celery(nodes).settings.partition("\n")[2]
    return QUEUES["celery"]._replace(settings=settings)


def sentinel(nodes: list[Node]) -> JobQueue:
    settings = documented("libraries.md", "Celery with Sentinel", *(node.redis_port for node in nodes))
    return QUEUES["celery"]._replace(settings=settings)


def shop(nodes: list[Node]) -> JobQueue:
    settings = f"""import os, sys
os.environ.update(SHOP_SECRET="only for tests", DATA_URL="", SESSIONS_URL="", CACHE_URL="")
os.environ["JOBS_URL"] = "{url_of(nodes[0])}"
sys.path.append("{ROOT}/examples/shop")
from shop import jobs as app
"""
    return QUEUES["celery"]._replace(settings=settings)


def sidekiq_6(nodes: list[Node]) -> JobQueue:
    return QUEUES["sidekiq"]


def sidekiq_7(nodes: list[Node]) -> JobQueue:
    queue = QUEUES["sidekiq"]
    gems = f"GEM_PATH={os.environ['CAUSEWAY_TEST_SIDEKIQ_7']}:"
    program = "load Gem.activate_bin_path('sidekiq', 'sidekiq', '~> 7')"
    return queue._replace(worker=["env", gems, "ruby", "-e", program, "--", *queue.worker[1:]])


def bullmq(nodes: list[Node]) -> JobQueue:
    return QUEUES["bullmq"]


def rq(nodes: list[Node]) -> JobQueue:
    """An idle worker writes only when its pop times out, which is 15 seconds before the end of its TTL."""
    queue = QUEUES["rq"]
    return queue._replace(worker=["env", "WORKER_TTL=16", *queue.worker])


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(tmp_path, linked=True, **LAYOUT) as cluster:
        until_writable(cluster.nodes)
        yield cluster


@pytest.fixture
def nodes(cluster: Cluster) -> list[Node]:
    """The nodes, beginning with the primary. Asking a Sentinel would make the nodes close connections in a cut."""
    primary = sole_primary(cluster)
    return cluster.nodes[primary:] + cluster.nodes[:primary]


class Worker:
    """A worker at the first of the nodes. The stack ends it, and prints the end of its log."""

    def __init__(self, stack: ExitStack, setup: Setup, nodes: list[Node]) -> None:
        self.stack = stack
        self.queue = setup(nodes)
        self.directory = stack.enter_context(installed_with(self.queue.settings, self.queue.file))
        self.environment = os.environ | {"REDIS_URL": url_of(nodes[0]), "TOKEN": "", "PYTHONUNBUFFERED": "1"}
        self.runs = self.directory / "runs"
        self.runs.touch()
        self.log = self.directory / "log"
        self.output = stack.enter_context(self.log.open("w"))
        stack.callback(lambda: print(self.log.read_text()[-5000:]))
        self.process = self.start([word.format(name="worker") for word in self.queue.worker])

    def start(self, command: list[str]) -> subprocess.Popen[str]:
        program = running(command, cwd=self.directory, env=self.environment, stdout=self.output, stderr=self.output)
        return self.stack.enter_context(program)

    def until_written(self, file: Path, text: str, times: int = 1) -> None:
        def is_written() -> bool | None:
            assert self.process.poll() is None, "the worker has exited"
            return file.read_text().count(text) >= times or None

        until(is_written)

    def run_job(self, name: str) -> None:
        producer = self.start([self.queue.interpreter, self.queue.file, name])
        self.until_written(self.runs, name)
        assert producer.wait(TIMEOUT_SECONDS) == 0


@pytest.mark.parametrize("setup", [celery, django, shop, sidekiq_6, sidekiq_7, bullmq])
def test_worker_goes_on_after_a_cut(cluster: Cluster, nodes: list[Node], setup: Setup) -> None:
    with ExitStack() as stack:
        worker = Worker(stack, setup, nodes)
        worker.run_job("before")
        with refusing(cluster, nodes[0]):
            worker.until_written(worker.log, "NOREPLICAS")
        worker.run_job("after")


@pytest.mark.parametrize("setup", [celery, django, shop, sidekiq_6, sidekiq_7, bullmq])
def test_worker_goes_on_during_a_cut_by_default(tmp_path: Path, setup: Setup) -> None:
    with Cluster(tmp_path, linked=True) as cluster, ExitStack() as stack:
        until_writable(cluster.nodes)
        worker = Worker(stack, setup, cluster.nodes)
        worker.run_job("before")
        with partitioned(cluster, 0):
            worker.run_job("during")
        worker.run_job("after")


@pytest.mark.parametrize("setup", [celery, django, shop])
def test_retries_leak_no_connections(cluster: Cluster, nodes: list[Node], setup: Setup) -> None:
    with ExitStack() as stack, refusing(cluster, nodes[0]):
        worker = Worker(stack, setup, nodes)
        for retries in range(1, RETRIES + 1):
            worker.until_written(worker.log, "Trying to reconnect", retries)
        connections = len(ask_port(nodes[0].redis_port, "CLIENT", "LIST").splitlines())
        assert connections < RETRIES / 2


def test_rq_worker_needs_a_supervisor(cluster: Cluster, nodes: list[Node]) -> None:
    with ExitStack() as stack:
        worker = Worker(stack, rq, nodes)
        worker.run_job("before")
        with refusing(cluster, nodes[0]):
            until(worker.process.poll)
        Worker(stack, rq, nodes).run_job("after")


def test_worker_on_primary_leaves_a_node_that_is_cut_off(cluster: Cluster, nodes: list[Node]) -> None:
    with ExitStack() as stack:
        worker = Worker(stack, sentinel, nodes)
        worker.run_job("before")
        with refusing(cluster, nodes[0]):
            until_writable(nodes[1:])
            worker.run_job("during")
        worker.run_job("after")


@pytest.mark.parametrize("setup", [celery, django, sentinel, shop])
def test_cut_during_a_sweep_does_not_hold_up_the_takeover(cluster: Cluster, nodes: list[Node], setup: Setup) -> None:
    with installed_with(setup(nodes).settings, "sweep.py") as directory, ExitStack() as stack:
        sweeper = stack.enter_context(running([apps_python(), "sweep.py"], cwd=directory, stdout=subprocess.PIPE))
        assert sweeper.stdout and sweeper.stdout.readline() == "sweeping\n"
        stack.enter_context(refusing(cluster, nodes[0]))
        until_writable(nodes[1:])
        # The shop promises a takeover after 30 seconds.
        assert int(ask_port(nodes[1].redis_port, "-n", "2", "TTL", "unacked_mutex")) <= 30
        until(lambda: ask_port(nodes[1].redis_port, "-n", "2", "EXISTS", "unacked_mutex") == "0" or None)
        # A worker sweeps when it starts.
        worker = Worker(stack, setup, nodes[::-1])
        worker.until_written(worker.runs, "held")
