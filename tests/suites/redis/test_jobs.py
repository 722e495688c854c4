"""Celery with the settings of the docs, and in an active-active database with all workers at one node."""

import fcntl
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path
from threading import Event

import pytest

from nodes import WAIT_LIMIT_SECONDS, Cluster, Node, free_ports, get, until
from support import (
    Tokens,
    apps_python,
    ask,
    ask_port,
    documented,
    duplicate_deliveries,
    installed_with,
    primary_first,
    running,
    until_listening,
)

SITE = "{apps_python} -m flask --app jobs:site run --host 127.0.0.1 --port {port}"
WORKERS = 2
# The database of the documented settings.
QUEUE_DATABASE = ("-n", "2")
# A step of the test lasts until each node that runs has acknowledged so many more tasks.
TASKS_PER_STEP = 15
MAX_TASKS_PER_PRODUCER = 100_000
# The tasks that a worker with two processes reserves.
PREFETCHED = 8
# With these options, a worker soon takes over the tasks that another one has reserved. The default is an hour.
IMPATIENT = {"visibility_timeout": 3, "unacked_restore_interval": 1, "unacked_restore_throttle": 1}


class Producer:
    """Sends tasks through a site, one after the other."""

    def __init__(self, site: str) -> None:
        self.site = site
        self.acknowledged: list[str] = []
        self.failed: list[str] = []

    def run(self, stop: Event) -> None:
        for number in range(MAX_TASKS_PER_PRODUCER):
            if stop.is_set():
                return
            name = f"{self.site}/{number}"
            answer = get(f"{self.site}/send?name={name}")
            (self.acknowledged if answer.is_success else self.failed).append(name)


@contextmanager
def producing(sites: list[str]) -> Iterator[list[Producer]]:
    producers, stop = [Producer(site) for site in sites], Event()
    with ThreadPoolExecutor(len(producers)) as pool:
        futures = [pool.submit(producer.run, stop) for producer in producers]
        try:
            yield producers
        finally:
            stop.set()
            for future in futures:
                future.result()


def until_more_acknowledged(*producers: Producer) -> None:
    goals = {producer: len(producer.acknowledged) + TASKS_PER_STEP for producer in producers}
    until(lambda: all(len(producer.acknowledged) >= goal for producer, goal in goals.items()) or None)


@contextmanager
def working(node: Node, settings: str, runs: Path) -> Iterator[None]:
    """Runs workers, which append the name of each task to a file. At the end, they finish their running tasks."""
    with installed_with(settings, "jobs.py") as directory, ExitStack() as stack:
        runs.touch()
        (directory / "runs").symlink_to(runs)
        command = [apps_python(), "-m", "celery", "--app=jobs:app", "worker", "--concurrency=2"]
        workers = [
            stack.enter_context(running([*command, f"--hostname=worker{number}@{node.port}"], cwd=directory))
            for number in range(WORKERS)
        ]
        until(lambda: f"blocked_clients:{WORKERS}" in ask(node, "INFO", "clients").split() or None)
        yield
        for worker in workers:
            worker.terminate()
        assert [worker.wait(WAIT_LIMIT_SECONDS) for worker in workers] == [0] * WORKERS


def until_all_ran(names: set[str], runs: Path) -> None:
    """Waits as long as the workers make progress."""

    def until_fewer_missing(than: int) -> int:
        return until(lambda: now if (now := len(names.difference(runs.read_text().split()))) < than else None)

    missing = len(names)
    while missing > 0:
        missing = until_fewer_missing(missing)


@contextmanager
def serving(settings: str) -> Iterator[str]:
    """Runs a site that sends tasks, and yields its URL."""
    (port,) = free_ports(1)
    command = SITE.format(apps_python=apps_python(), port=port).split()
    with installed_with(settings, "jobs.py") as directory, running(command, cwd=directory) as process:
        until_listening(process, port)
        yield f"http://127.0.0.1:{port}"


def test_tasks_run_once_with_workers_at_every_node(each_cluster: Cluster, tmp_path: Path) -> None:
    runs = tmp_path / "runs"
    names = [f"task{number}" for number in range(200)]
    with ExitStack() as stack:
        sites = []
        for node in each_cluster.nodes:
            settings = documented("libraries.md", "Celery", node.redis_port)
            stack.enter_context(working(node, settings, runs))
            sites.append(stack.enter_context(serving(settings)))
        for name, site in zip(names, cycle(sites)):
            assert get(f"{site}/call?name={name}").text == name.upper()
    assert runs.read_text().split() == names
    assert duplicate_deliveries(each_cluster) == [0] * 3


def cut_and_kill(cluster: Cluster, producers: list[Producer], victim: int, runs: Path) -> None:
    """Cuts a node off, kills it, and then does both, while all producers send."""
    node, others = cluster.nodes[victim], producers[:victim] + producers[victim + 1 :]
    with cluster.without(victim):
        until_more_acknowledged(*producers)
    until_more_acknowledged(*producers)

    node.kill()
    until_more_acknowledged(*others)
    node.start()
    until_more_acknowledged(*producers)

    with cluster.without(victim):
        until_more_acknowledged(*producers)
        node.kill()
        # A cut link holds what was sent. Without that, the last tasks are only on the disk of the killed node.
        cluster.break_links(victim)
        assert producers[victim].acknowledged[-1] not in runs.read_text().split()
        until_more_acknowledged(*others)
        node.start()
        until_more_acknowledged(*producers)
    until_more_acknowledged(*producers)


def test_active_active_queue_runs_tasks_once_through_cuts_and_kills(active_active: Cluster, tmp_path: Path) -> None:
    cluster = active_active
    home = cluster.nodes[0]
    settings = [documented("libraries.md", "Celery", node.redis_port) for node in cluster.nodes]
    runs = tmp_path / "runs"
    with working(home, settings[0], runs), ExitStack() as stack:
        sites = [stack.enter_context(serving(each)) for each in settings]
        assert [get(f"{site}/call?name=tea").text for site in sites] == ["TEA"] * 3
        runs.write_text("")
        with producing(sites) as producers:
            until_more_acknowledged(*producers)
            for victim in 1, 2:
                cut_and_kill(cluster, producers, victim, runs)
            with cluster.without(0):
                until_more_acknowledged(*producers)
        acknowledged = {name for producer in producers for name in producer.acknowledged}
        until_all_ran(acknowledged, runs)

    times = Counter(runs.read_text().split())
    failed = {name for producer in producers for name in producer.failed}
    print(f"acknowledged: {[len(producer.acknowledged) for producer in producers]}, failed: {len(failed)}")
    print(f"ran: {len(times)}, of them failed: {len(failed & times.keys())}")
    assert acknowledged <= times.keys() <= acknowledged | failed
    assert [name for name, count in times.items() if count > 1] == []
    assert not producers[0].failed
    cluster.until_equal()
    # A second copy of a task could still be queued, or reserved by a worker.
    assert [ask(node, *QUEUE_DATABASE, "EXISTS", "celery", "unacked") for node in cluster.nodes] == ["0"] * 3
    assert duplicate_deliveries(cluster) == [0] * 3


@contextmanager
def working_on_primary(settings: str, runs: Path) -> Iterator[None]:
    with installed_with(settings, "jobs.py") as directory:
        (directory / "runs").symlink_to(runs)
        command = [apps_python(), "-m", "celery", "--app=jobs:app", "worker", "--concurrency=2"]
        with running(command, cwd=directory) as worker:
            yield
            worker.terminate()
            worker.wait(WAIT_LIMIT_SECONDS)


def kill_with_waiting_tasks(cluster: Cluster, token: str, producer: Producer) -> None:
    """Kills the primary while tasks run and wait."""
    node = primary_first(cluster, token)[0]
    # A kill between a worker's BRPOP and its entry in `unacked` loses the task, as with Redis. A full worker pops none.
    for port in (each.redis_port for each in cluster.nodes):
        until(partial(is_worker_full, port, token))
    until_more_acknowledged(producer)
    node.kill()
    until_more_acknowledged(producer)


def is_worker_full(port: int, token: str) -> bool | None:
    return int(ask_port(port, *QUEUE_DATABASE, "HLEN", "unacked", token=token)) == PREFETCHED or None


def test_acknowledged_tasks_on_primary_survive_kills(
    guarded: Cluster, tokens: Tokens, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = tokens.all_keys
    runs = tmp_path / "runs"
    monkeypatch.setenv("TOKEN", token)
    settings = documented("libraries.md", "Celery with Sentinel", *(node.redis_port for node in guarded.nodes))

    def run_a_task(name: str) -> None:
        until(lambda: get(f"{site}/send?name={name}").is_success or None)
        until_all_ran({name}, runs)

    with serving(settings) as site:
        runs.touch()
        with working_on_primary(settings, runs), runs.open() as lock:
            # An idle worker follows the primary.
            run_a_task("before")
            node = primary_first(guarded, token)[0]
            question = (*QUEUE_DATABASE, "EXISTS", "celery", "unacked")
            until(lambda: ask_port(node.redis_port, *question, token=token) == "0" or None)
            node.kill()
            run_a_task("after")
            node.start()

            fcntl.flock(lock, fcntl.LOCK_EX)
            with producing([site]) as (producer,):
                kill_with_waiting_tasks(guarded, token, producer)

        # Celery 5.7 ends a worker that loses its connection while it has reserved tasks. A supervisor starts the next.
        with working_on_primary(f"{settings}app.conf.broker_transport_options |= {IMPATIENT}\n", runs):
            # The killed node stays away: a majority has each acknowledged task.
            until_all_ran(set(producer.acknowledged), runs)

    times = Counter(runs.read_text().split())
    print(f"acknowledged: {len(producer.acknowledged)}, failed: {len(producer.failed)}")
    print(f"ran more than once: {sum(count > 1 for count in times.values())}")
    assert times.keys() <= {"before", "after", *producer.acknowledged, *producer.failed}
