"""Clients that write while a scenario changes the cluster, and what they must find afterwards."""

import contextlib
import http.client
import itertools
import json
import socket
import ssl
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Self

import redis

from operator_shell import Shell, until

SEED_KEYS = [f"seed/{number:04}" for number in range(5000)]
PAUSE_SECONDS = 0.2
NO_ANSWER = (OSError, http.client.HTTPException)

# The test runs in the cluster's network, but without its DNS.
service_addresses: dict[str, str] = {}
resolve = socket.getaddrinfo


def resolve_services(host: str, *arguments: Any, **options: Any) -> Any:
    return resolve(service_addresses.get(host, host), *arguments, **options)


socket.getaddrinfo = resolve_services  # type: ignore[assignment]


@dataclass(frozen=True)
class Pod:
    name: str
    address: str
    is_ready: bool

    @classmethod
    def of(cls, document: Any) -> "Pod":
        metadata, status = document["metadata"], document["status"]
        conditions = {condition["type"]: condition["status"] for condition in status.get("conditions", [])}
        is_ready = conditions.get("Ready") == "True" and "deletionTimestamp" not in metadata
        return cls(metadata["name"], status.get("podIP", ""), is_ready)

    def runs(self) -> bool:
        with contextlib.suppress(OSError), socket.create_connection((self.address, 7000), timeout=5):
            return True
        return False


class Clients:
    """The clients of one cluster, which may have several sites. They use the token and authority of the first shell."""

    def __init__(self, *sites: Shell) -> None:
        self.sites = sites
        self.shell = sites[0]
        self.service = f"causeway.{self.shell.namespace}.svc"
        token, self.authority = self.shell.directory / "admin", self.shell.directory / "ca.crt"
        self.token = token.read_text().strip() if token.exists() else None
        self.tls = ssl.create_default_context(cafile=self.authority) if self.authority.exists() else None
        self.acknowledged: set[str] = set()
        self.numbers = itertools.count()
        self.pods: dict[int, Pod] = {}
        self.counts: Counter[str] = Counter()
        self.stop = threading.Event()
        self.find_services()

    def find_services(self) -> None:
        for site in self.sites:
            for service in site.get("services")["items"]:
                service_addresses[f"{service['metadata']['name']}.{site.namespace}.svc"] = service["spec"]["clusterIP"]

    def ask(self, host: str, path: str, values: dict[str, str] | None = None) -> tuple[int, bytes]:
        """Sends a GET, or a PATCH with `values`."""
        headers = {"Content-Type": "application/json", "Prefer": "wait=1"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        with contextlib.closing(http.client.HTTPConnection(host, 8000, timeout=30)) as connection:
            connection.sock = socket.create_connection((host, 8000), timeout=2)
            connection.sock.settimeout(30)
            if self.tls:
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.service)
            method, body = ("PATCH", json.dumps({"values": values})) if values else ("GET", None)
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def keys(self, host: str) -> set[str]:
        keys: set[str] = set()
        after = ""
        for _ in range(1000):
            page = json.loads(self.ask(host, f"/keys?limit=1000{after}")[1])
            keys.update(entry["key"] for entry in page["keys"])
            if page["next"] is None:
                break
            after = f"&after={page['next']}"
        return keys

    def current_pods(self) -> list[Pod]:
        lists = [site.get("pods --selector app.kubernetes.io/name=causeway") for site in self.sites]
        return [Pod.of(document) for found in lists for document in found["items"]]

    def seeded(self) -> Self:
        """Writes the keys that every ready pod must have from then on."""
        assert self.ask(self.current_pods()[0].address, "/set", dict.fromkeys(SEED_KEYS, "x" * 200))[0] == 200
        self.acknowledged.update(SEED_KEYS)
        self.nothing_is_lost()
        return self

    def nothing_is_lost(self) -> None:
        for pod in self.current_pods():
            self.until_complete(pod)

    def until_complete(self, pod: Pod) -> None:
        until(f"{pod.name} has loaded", lambda: self.ask(pod.address, "/keys?limit=1")[0] != 503)
        until(f"{pod.name} has all acknowledged writes", lambda: self.acknowledged <= self.keys(pod.address))

    @contextlib.contextmanager
    def watching(self, *writers: Callable[[], None]) -> Iterator[None]:
        """Runs the writers during the block, and fails if a pod is ready without the seed, or a write is lost."""
        self.stop.clear()
        self.counts.clear()
        self.pods.clear()
        command = "get pods --selector app.kubernetes.io/name=causeway --watch --output".split()
        watches = [
            subprocess.Popen(["kubectl", *command, 'jsonpath={@}{"\\n"}'], env=site.environment, stdout=subprocess.PIPE)
            for site in self.sites
        ]
        with ThreadPoolExecutor(len(watches) + len(writers)) as threads:
            running = [threads.submit(self.check_ready_pods, watch) for watch in watches]
            running += map(threads.submit, writers)
            try:
                until("the watch has begun", lambda: self.pods or any(thread.done() for thread in running))
                yield
            finally:
                self.stop.set()
                for watch in watches:
                    watch.terminate()
                    watch.wait()
        for thread in running:
            thread.result()
        assert self.counts["ready pods with data"], "no ready pod was seen"
        self.nothing_is_lost()
        self.shell.say(", ".join(f"{what}: {count}" for what, count in sorted(self.counts.items())))

    def check_ready_pods(self, watch: "subprocess.Popen[bytes]") -> None:
        for line in watch.stdout or []:
            if self.stop.is_set():
                return
            pod = Pod.of(json.loads(line))
            node = int(pod.name.rpartition("-")[2])
            if pod.is_ready:
                with contextlib.suppress(*NO_ANSWER):
                    status, _ = self.ask(pod.address, f"/read?key={SEED_KEYS[-1]}")
                    assert status == 200, f"{pod.name} is ready, and answers {status} for a key of the seed"
                    self.counts["ready pods with data"] += 1
            if pod.address:
                self.pods[node] = pod
        assert self.stop.is_set(), "the watch of the pods has ended"

    def write_once(self, host: str, query: str) -> int | None:
        key = f"http/{next(self.numbers)}"
        try:
            status, _ = self.ask(host, f"/set{query}", {key: "value"})
        except NO_ANSWER:
            self.counts["HTTP without answer"] += 1
            return None
        self.counts[f"HTTP {status}"] += 1
        if status in (200, 202):
            self.acknowledged.add(key)
        return status

    def write_to_service(self) -> None:
        while not self.stop.wait(PAUSE_SECONDS):
            self.write_once(self.service, "")
        assert self.counts["HTTP 200"]

    def write_with_majority(self) -> None:
        """Writes at every ready pod. A slow host may cause a 202, but a lack of running nodes must not."""
        while not self.stop.wait(PAUSE_SECONDS):
            for pod in list(self.pods.values()):
                if pod.is_ready and self.write_once(pod.address, "?acks=majority") == 202:
                    with contextlib.suppress(*NO_ANSWER):
                        peers = [peer["node"] for peer in json.loads(self.ask(pod.address, "/status")[1])["peers"]]
                        running = [node for node in peers if node in self.pods and self.pods[node].runs()]
                        assert 2 * (len(running) + 1) > len(peers) + 1, f"{pod.name} lists {peers}; only {running} run"

    def redis_options(self) -> dict[str, Any]:
        options: dict[str, Any] = {"password": self.token, "socket_timeout": 30, "socket_connect_timeout": 2}
        if self.tls:
            options |= {"ssl": True, "ssl_ca_certs": str(self.authority)}
        return options

    def of_shards(self, address: str) -> Any:
        return redis.RedisCluster(address, 6379, **self.redis_options())

    def reaches_all_shards(self, address: str) -> bool:
        with contextlib.suppress(redis.RedisError, redis.exceptions.RedisClusterException):
            with self.of_shards(address) as client:
                return bool(client.ping(target_nodes=client.PRIMARIES))
        return False

    def sentinels(self, port: int) -> Any:
        options = self.redis_options()
        nodes = [(f"causeway-{node}.{self.shell.namespace}.svc", port) for node in range(3)]
        sentinel: Any = redis.Sentinel
        return sentinel(nodes, sentinel_kwargs=options, **options)

    def write_by_sentinel(self) -> None:
        """Writes and reads as the README recommends. A read may miss the write only if another node answers it."""
        client = self.sentinels(6379).master_for("nearest")
        while not self.stop.wait(PAUSE_SECONDS):
            key = f"redis/{next(self.numbers)}"
            try:
                client.set(key, "value")
                self.acknowledged.add(key)
                written_at = client.connection_pool.master_address
                if client.get(key) is None:
                    assert client.connection_pool.master_address != written_at, f"{written_at} does not have {key}"
                    self.counts["Redis reads that missed the write"] += 1
                self.counts["Redis writes and reads"] += 1
            except redis.RedisError:
                self.counts["Redis errors"] += 1
        assert self.counts["Redis writes and reads"]

    def under_load(self) -> contextlib.AbstractContextManager[None]:
        return self.watching(self.write_to_service, self.write_with_majority, self.write_by_sentinel)
