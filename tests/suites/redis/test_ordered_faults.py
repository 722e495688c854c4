"""Ids, locks and jobs of an ordered database, while one node after the other fails or restarts."""

import os
import socket
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from random import Random, randrange
from threading import Event
from typing import TextIO

import pytest

from nodes import POLL_SECONDS, WAIT_LIMIT_SECONDS, Cluster, Node, until
from queues import QUEUES, JobQueue, Site, end_programs, until_all_ran
from support import MAJORITY, ask, ask_port, distant_cluster, scaled, sole_primary

FAULTS = scaled(100)
CLIENTS_PER_NODE = 3
IDS_PER_STEP = 3
# No lock expires during the test, and no client releases one.
LOCK_MS = 24 * 3600 * 1000
JOB_FAULTS = ["freeze", "cut", "kill", "restart"]
JOB_ROUNDS = max(scaled(32), len(JOB_FAULTS))
JOBS_PER_ROUND = 320


def connect(node: Node) -> socket.socket:
    return socket.create_connection(("127.0.0.1", node.redis_port), WAIT_LIMIT_SECONDS)


class Client:
    """Takes ids and locks at one node. A library would hide lost connections, and send commands again."""

    def __init__(self, node: Node, locks: list[int]) -> None:
        self.node = node
        # The locks that any client got.
        self.locks = locks
        self.ids: list[int] = []
        # The codes of refusals, and `closed` for each lost or refused connection.
        self.failures: list[str] = []
        self.ids_in_doubt = 0
        self.longest_pause = 0.0
        self.last_success = time.monotonic()

    def run(self, stop: Event) -> None:
        while not stop.wait(POLL_SECONDS):
            try:
                with connect(self.node) as connection, connection.makefile("rw") as stream:
                    while not stop.is_set():
                        self.take_id(stream)
                        self.take_locks(stream)
            except ConnectionError:
                self.failures.append("closed")

    def take_id(self, stream: TextIO) -> None:
        self.ids_in_doubt += 1
        reply = self.call(stream, "INCR id")
        self.ids_in_doubt -= 1
        if reply.startswith(":"):
            self.ids.append(int(reply[1:]))

    def take_locks(self, stream: TextIO) -> None:
        """Tries the newest lock, which a new primary is most likely to lack. Then races for the next free one."""
        newest = max(self.locks[-100:], default=0)
        # A command in doubt can take a lock, so the next one may be held, too.
        for lock in newest, newest + 1, newest + 1 + len(self.ids) % 20:
            if self.call(stream, f"SET lock:{lock} held NX PX {LOCK_MS}") == "+OK":
                self.locks.append(lock)

    def call(self, stream: TextIO, command: str) -> str:
        print(command, file=stream, flush=True)
        reply = stream.readline()
        if not reply.endswith("\n"):
            raise ConnectionResetError
        if reply.startswith("-"):
            self.failures.append(reply[1:].split()[0])
            time.sleep(POLL_SECONDS)
        else:
            self.longest_pause = max(self.longest_pause, time.monotonic() - self.last_success)
            self.last_success = time.monotonic()
        return reply.strip()


class Load:
    """Clients at all nodes. The stack ends them."""

    def __init__(self, stack: ExitStack, cluster: Cluster) -> None:
        self.locks: list[int] = []
        self.clients = [Client(node, self.locks) for node in cluster.nodes * CLIENTS_PER_NODE]
        pool = stack.enter_context(ThreadPoolExecutor(len(self.clients)))
        stop = Event()
        threads = [pool.submit(client.run, stop) for client in self.clients]
        for thread in threads:
            stack.callback(thread.result)
        stack.callback(stop.set)

    def ids(self) -> list[int]:
        return [number for client in self.clients for number in client.ids]

    def until_served(self, clients: list[Client]) -> None:
        """Waits until each of these clients has more ids, and any client has another lock."""
        goals = {client: len(client.ids) + IDS_PER_STEP for client in clients}
        locks = len(self.locks)

        def stalled() -> list[tuple[str, Counter[str]]]:
            return [(each.node.data.name, Counter(each.failures)) for each in clients if len(each.ids) < goals[each]]

        with suppress(TimeoutError):
            until(lambda: not stalled() or None)
        assert not stalled()
        until(lambda: len(self.locks) > locks or None)

    def check(self) -> None:
        ids, locks = repeated(self.ids()), repeated(self.locks.copy())
        assert not ids and not locks, f"given twice: the ids {ids}, and the locks {locks}"


def repeated(numbers: list[int]) -> list[int]:
    return [number for number, count in Counter(numbers).items() if count > 1]


def until_whole(cluster: Cluster, load: Load) -> None:
    """Waits until all nodes reach each other, have one primary, and serve their clients.

    It asks no Sentinel: after such a question, a former primary closes the connections of all its clients.
    """

    def reaches_peers(node: Node) -> bool:
        return all(peer["heard"] and not peer["away_since"] for peer in node.status()["peers"])

    until(lambda: all(map(reaches_peers, cluster.nodes)) or None)
    sole_primary(cluster)
    load.until_served(load.clients)


@contextmanager
def suffering(cluster: Cluster, victim: int, fault: str) -> Iterator[None]:
    node = cluster.nodes[victim]
    if fault == "drain":
        node.drain(True)
        until(lambda: sole_primary(cluster) != victim or None)
        yield
        node.drain(False)
    elif fault == "restart":
        node.stop()
        yield
        node.start()
    elif fault == "kill":
        with cluster.without(victim):
            node.kill()
            cluster.break_links(victim)
        yield
        node.start()
    elif fault == "freeze":
        with node.frozen():
            yield
    else:
        with cluster.without(victim):
            until(lambda: ask_port(node.redis_port, "DEL", "nothing").startswith("NOREPLICAS") or None)
            yield


def play(cluster: Cluster, load: Load, fault: str, random: Random) -> set[str]:
    """Plays one fault, mostly at the primary. Returns the failures that the clients of the other nodes saw."""
    primary = sole_primary(cluster)
    victim = random.choice([primary] * 5 + [0, 1, 2])
    # A node that returns at once may still be the primary for its peers.
    is_brief = random.random() < 0.25
    print(f"{'brief ' * is_brief}{fault} of node {victim}, primary {primary}:", end=" ")
    others = [client for client in load.clients if client.node is not cluster.nodes[victim]]
    for client in load.clients:
        client.failures.clear()
        client.longest_pause = 0
    with suffering(cluster, victim, fault):
        if not is_brief:
            load.until_served(others)
    until_whole(cluster, load)
    failures = Counter(failure for client in others for failure in client.failures)
    print(f"the others paused {max(client.longest_pause for client in others):.1f} s, and saw {dict(failures)}")
    return set(failures)


@pytest.mark.parametrize("majority", [False, True], ids=["default", "majority"])
def test_no_id_or_lock_is_given_twice(tmp_path: Path, majority: bool) -> None:
    seed = int(os.environ.get("CAUSEWAY_TEST_SEED", randrange(1 << 32)))
    print(f"CAUSEWAY_TEST_SEED={seed}")
    random = Random(seed)
    # Without the majority setting, a node that is cut off writes apart.
    faults = ((["drain", "restart", "kill", "freeze"] + ["cut"] * majority) * FAULTS)[:FAULTS]
    random.shuffle(faults)
    with distant_cluster(tmp_path, **(MAJORITY if majority else {})) as cluster:
        with ExitStack() as stack:
            load = Load(stack, cluster)
            until_whole(cluster, load)
            for fault in faults:
                failures = play(cluster, load, fault, random)
                load.check()
                assert not failures, fault
        load.check()
        cluster.until_equal()
        ids = load.ids()
        in_doubt = sum(client.ids_in_doubt for client in load.clients)
        (count,) = {int(ask(node, "GET", "id")) for node in cluster.nodes}
        print(f"{len(ids)} ids, {len(load.locks)} locks; {count - len(ids)} of {in_doubt} INCR in doubt have run")
        assert max(ids) <= count <= len(ids) + in_doubt


def run_jobs_through(cluster: Cluster, queue: JobQueue, fault: str, names: list[str]) -> list[str]:
    """Sends and runs jobs at the followers while the primary suffers a fault. Returns the name of each run."""
    victim = sole_primary(cluster)
    with ExitStack() as stack:
        sites = [Site(stack, queue, node) for node in cluster.nodes if node is not cluster.nodes[victim]]
        producers = [
            site.start([queue.interpreter, queue.file, *names[first :: len(sites)]]) for first, site in enumerate(sites)
        ]
        until(lambda: any(site.runs() for site in sites) or None)
        assert any(producer.poll() is None for producer in producers), "the fault comes too late"
        with suffering(cluster, victim, fault):
            until_all_ran(sites, len(names))
        end_programs(sites, producers)
        return [name for site in sites for name in site.runs()]


@pytest.mark.parametrize("queue", [QUEUES["bullmq"], QUEUES["sidekiq"]], ids=["bullmq", "sidekiq"])
def test_each_job_runs_once_while_primaries_fail(tmp_path: Path, queue: JobQueue) -> None:
    with distant_cluster(tmp_path, CAUSEWAY_REDIS_ADVERTISE="", **MAJORITY) as cluster:
        for number in range(JOB_ROUNDS):
            fault = JOB_FAULTS[number % len(JOB_FAULTS)]
            names = [f"job{number}-{job}" for job in range(JOBS_PER_ROUND)]
            assert Counter(run_jobs_through(cluster, queue, fault, names)) == Counter(names), fault
            until(lambda: all(ask_port(node.redis_port, "DEL", "nothing") == "0" for node in cluster.nodes) or None)
        assert [ask(node, "EXISTS", *queue.keys) for node in cluster.nodes] == ["0"] * 3
