"""Clients of Redis Cluster at shards from `causeway init`, and the commands of docs/redis/sharding.md.

Each of `LIBRARIES` has a program in apps/. It gets a name for its keys, checks the library's features, and prints
`ready`. Then it runs the script in `WRITE` for each key on its input, and prints the reply or the error in one line.
"""

import os
import re
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from nodes import ROOT, Cluster, binary, free_ports, until
from sites import Site, two_sites
from support import (
    TIMEOUT_SECONDS,
    ask,
    has_node_20,
    installed_with,
    java_class_path,
    kit_python,
    more_apps_python,
    output_of,
    running,
    until_listening,
)

PAGE = (ROOT / "docs/redis/sharding.md").read_text()
APPS = Path(__file__).parent / "apps"
SHARDS = ("one", "two", "three")
PORTS = (7001, 7002, 7003)
# A tag for each shard.
TAGS = ("{b}", "{c}", "{a}")
WRITE = "redis.call('INCR', KEYS[1]) return 'written'"
LIBRARIES = ("redis-py", "valkey-glide", "phpredis", "Lettuce", "Jedis", "ioredis-5", "ioredis-6", "node-redis")


class ShardSet:
    """Runs the nodes in a directory from `causeway init`. Shard N has the host `first_host + N` of each site."""

    def __init__(
        self, directory: Path, sites: Sequence[Site], names: Sequence[str], stack: ExitStack, first_host: int = 0
    ) -> None:
        self._first_host = first_host
        self.directory = directory
        self.sites = sites
        self.names = names
        self.token = (directory / "app.token").read_text().strip()
        self._stack = stack
        self._nodes: dict[tuple[Site, int], subprocess.Popen[str]] = {}
        for shard in range(len(names)):
            for site in sites:
                self.launch(site, shard)
        for site, shard in self._nodes:
            self.until_ready(site, shard)

    def host(self, site: Site, shard: int) -> str:
        return site.hosts[self._first_host + shard]

    def launch(self, site: Site, shard: int) -> None:
        host = self.host(site, shard)
        folder = self.directory / self.names[shard] / host
        # The hosts of a site share its namespace, so a node must not listen at all addresses.
        settings = {
            "CAUSEWAY_CONFIG": "causeway.toml",
            "CAUSEWAY_PEER_LISTEN": f"{host}:7000",
            "CAUSEWAY_LISTEN": f"{host}:8000",
            "CAUSEWAY_REDIS_LISTEN": f"{host}:6379",
            "CAUSEWAY_MIN_FREE_BYTES": "0",
        }
        with (folder / "log").open("a") as log:
            node = site.running(binary(), cwd=folder, env=environment(**settings), stdout=log, stderr=log)
            self._nodes[site, shard] = self._stack.enter_context(node)

    def until_ready(self, site: Site, shard: int) -> None:
        check = ["healthcheck", "--strict", "--wait", "60", "--node", f"https://{self.host(site, shard)}:8000"]
        site.run(binary(), *check, env=environment(CAUSEWAY_TLS_CA_FILE=f"{self.directory}/ca.pem"))

    def kill(self, site: Site, shard: int) -> None:
        self._nodes[site, shard].kill()
        self._nodes[site, shard].wait()

    @contextmanager
    def killed(self, site: Site, shard: int) -> Iterator[None]:
        self.kill(site, shard)
        try:
            yield
        finally:
            self.launch(site, shard)
            self.until_ready(site, shard)

    def start_proxies(self) -> None:
        for site in self.sites:
            with (self.directory / f"haproxy-{site.number}.log").open("w") as log:
                config = self.directory / f"haproxy-{site.number}.cfg"
                self._stack.enter_context(site.running("haproxy", "-db", "-f", config, stdout=log, stderr=log))

    def tool(self, name: str, *arguments: str) -> list[str]:
        return [name, "--tls", "--cacert", f"{self.directory}/ca.pem", "-a", self.token, *arguments]

    def ask(self, site: Site, *command: str) -> str:
        """Sends a command through a site's HAProxy, and follows redirections."""
        return site.run(*self.tool("redis-cli", "-c", "-p", str(PORTS[0]), *command))

    def ask_node(self, site: Site, shard: int, *command: str) -> str:
        return site.run(*self.tool("redis-cli", "-h", self.host(site, shard), *command))

    def run_id(self, site: Site, shard: int) -> str:
        return str(re.findall(r"run_id:(\w+)", self.ask_node(site, shard, "INFO", "server"))[0])

    def has_writer(self, site: Site, shard: int) -> bool:
        """Whether a client of a node has last sent a script. The script can't tell, because it runs at the primary."""
        return "cmd=eval" in self.ask_node(site, shard, "CLIENT", "LIST")

    def until_led_to(self, site: Site, shard: int, target: Site) -> None:
        """Waits until a shard's address at `site` leads to its node at `target`."""
        run_id = self.run_id(target, shard)
        question = self.tool("redis-cli", "-p", str(PORTS[shard]), "INFO", "server")
        until(lambda: run_id in site.attempt(*question).stdout or None)

    def until_local(self) -> None:
        for site in self.sites:
            for shard in range(len(self.names)):
                self.until_led_to(site, shard, site)

    def until_replicated(self, shard: int, pattern: str) -> None:
        """Waits until a shard has keys with this pattern, and the same ones at all sites."""

        def equal() -> bool | None:
            first, second = (set(self.ask_node(site, shard, "KEYS", pattern).split()) for site in self.sites)
            return True if first and first == second else None

        until(equal)

    def until_alone(self, site: Site, shard: int) -> None:
        """Waits until a node has noticed that it reaches no peer."""
        variables = environment(
            CAUSEWAY_TLS_CA_FILE=f"{self.directory}/ca.pem",
            CAUSEWAY_TOKEN_FILE=f"{self.directory}/{self.names[shard]}/admin.token",
        )
        node = f"https://{self.host(site, shard)}:8000"
        until(lambda: "unreachable" in site.run(binary(), "status", "--node", node, env=variables) or None)

    def client_environment(self) -> dict[str, str]:
        return environment(TOKEN=self.token, CA_FILE=f"{self.directory}/ca.pem", WRITE=WRITE)


def environment(**variables: str) -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("CAUSEWAY_")} | variables


@pytest.fixture(scope="module")
def running_shards(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ShardSet]:
    directory = tmp_path_factory.mktemp("shards") / "causeway-cluster"
    with two_sites() as (first, second), ExitStack() as stack:
        options = [f"--shard={name}={a},{b}" for name, a, b in zip(SHARDS, first.hosts, second.hosts, strict=False)]
        first.run(binary(), "init", "--dir", directory, *options, env=environment())
        shards = ShardSet(directory, (first, second), SHARDS, stack)
        shards.start_proxies()
        yield shards


@pytest.fixture
def shards(running_shards: ShardSet) -> ShardSet:
    """Three shards at two sites. Each site's HAProxy leads to its own nodes."""
    running_shards.until_local()
    return running_shards


def program_of(library: str) -> tuple[str, list[str]]:
    """Returns a library's file in apps/, and the command that runs it."""
    match library:
        case "redis-py":
            return "shards_redis_py.py", [kit_python()]
        case "valkey-glide":
            return "shards_glide.py", [more_apps_python()]
        case "phpredis":
            return "shards.php", ["php"]
        case "Lettuce" | "Jedis":
            return f"Shards{library}.java", ["java", "-XX:TieredStopAtLevel=1", "--class-path", java_class_path()]
        case "ioredis-5" | "ioredis-6":
            return "shards_ioredis.mjs", ["node"]
        case _:
            return "shards_node_redis.mjs", ["node"]


@contextmanager
def client_of(library: str, shards: ShardSet, site: Site) -> Iterator[Callable[[str], str]]:
    """Runs a library's checks. Yields a function that writes a key, and returns the reply or an error."""
    node_kit = 20 if library in ("ioredis-6", "node-redis") else 18
    if node_kit == 20 and not has_node_20():
        pytest.skip("needs Node.js 20")
    name, command = program_of(library)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        installed_with("", name, node_kit=node_kit) as directory,
        site.running(*command, name, library, cwd=directory, env=shards.client_environment(), **pipes) as client,
    ):

        def write(key: str) -> str:
            assert client.stdin and client.stdout
            print(key, file=client.stdin, flush=True)
            reply = client.stdout.readline()
            assert reply, f"{library} ended"
            # pytest shows it after a failure.
            print(reply, end="")
            return str(reply.strip())

        assert client.stdout and client.stdout.readline() == "ready\n"
        yield write


@pytest.mark.parametrize("library", LIBRARIES)
def test_library_uses_all_shards_and_follows_a_killed_node(shards: ShardSet, library: str) -> None:
    here, there = shards.sites
    with client_of(library, shards, here) as write:

        def writes_at(site: Site, shard: int) -> bool:
            return write(f"{TAGS[shard]}{library}") == "written" and shards.has_writer(site, shard)

        for shard in range(len(SHARDS)):
            shards.until_replicated(shard, f"{library}:*")
            assert writes_at(here, shard)

        # The first shard is also the only one whose address the program was given.
        with shards.killed(here, 0):
            until(lambda: writes_at(there, 0) or None)
            assert writes_at(here, 1)
        until(lambda: writes_at(here, 0) or None)


def test_bullmq_runs_jobs_at_all_shards(shards: ShardSet) -> None:
    shards.sites[0].run(more_apps_python(), APPS / "shards_bullmq.py", *TAGS, env=shards.client_environment())
    for shard in range(len(SHARDS)):
        shards.until_replicated(shard, "bull:*")


def test_spring_session_changes_ids_across_shards(shards: ShardSet, tmp_path: Path) -> None:
    site = shards.sites[0]
    settings = {
        "server.port": 8080,
        "server.address": "127.0.0.1",
        "spring.data.redis.cluster.nodes": f"127.0.0.1:{PORTS[0]}",
        "spring.data.redis.password": shards.token,
        "spring.data.redis.ssl.bundle": "shards",
        "spring.ssl.bundle.pem.shards.truststore.certificate": shards.directory / "ca.pem",
    }
    java = ["java", "-XX:TieredStopAtLevel=1", "--class-path", java_class_path(), f"{APPS}/SpringSite.java"]
    with site.running(*java, *(f"--{name}={value}" for name, value in settings.items())):
        until(lambda: site.attempt("curl", "-fsS", "http://127.0.0.1:8080/page").stdout or None)
        for user in map(str, range(6)):
            curl = ["curl", "-fsS", "--cookie", f"{tmp_path}/{user}", "--cookie-jar", f"{tmp_path}/{user}"]
            paths = (f"login?user={user}", "new-id", "page")
            assert [site.run(*curl, f"http://127.0.0.1:8080/{path}") for path in paths] == ["", "", user]


def test_cluster_check_finds_no_problem(shards: ShardSet) -> None:
    for site in shards.sites:
        report = site.run(*shards.tool("redis-cli", "--cluster", "check", f"127.0.0.1:{PORTS[0]}"))
        assert "keys in 3 masters" in report
        assert "[OK] All nodes agree about slots configuration" in report
        assert "[OK] All 16384 slots covered" in report


def test_benchmark_writes_to_all_shards(shards: ShardSet) -> None:
    options = f"--cluster -p {PORTS[0]} -c 6 -n 600 -r 100 -t set,get,incr,hset,mset --csv".split()
    report = shards.sites[0].run(*shards.tool("redis-benchmark", *options))
    assert "Cluster has 3 master nodes" in report
    assert '"MSET (10 keys)"' in report
    for shard in range(len(SHARDS)):
        shards.until_replicated(shard, "key:*")


def test_both_sites_write_in_a_partition_and_merge(shards: ShardSet) -> None:
    def state(site: Site) -> list[tuple[str, list[str]]]:
        counts = [shards.ask(site, "GET", f"{tag}visits") for tag in TAGS]
        members = [sorted(shards.ask(site, "SMEMBERS", f"{tag}sites").split()) for tag in TAGS]
        return list(zip(counts, members, strict=True))

    with shards.sites[0].isolate():
        for site in shards.sites:
            for shard in range(len(SHARDS)):
                shards.until_alone(site, shard)
        for site in shards.sites:
            for tag in TAGS:
                assert shards.ask(site, "INCR", f"{tag}visits") == "1"
                assert shards.ask(site, "SADD", f"{tag}sites", str(site.number)) == "1"
        for site in shards.sites:
            assert state(site) == [("1", [str(site.number)])] * len(TAGS)
    until(lambda: all(state(site) == [("2", ["1", "2"])] * len(TAGS) for site in shards.sites) or None)


def code_blocks(heading: str) -> list[str]:
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [block.partition("\n")[2] for block in section.split("```")[1::2]]


class Operator:
    """Types the page's commands at the first site."""

    def __init__(self, directory: Path, sites: Sequence[Site], stack: ExitStack) -> None:
        self.directory = directory
        self.sites = sites
        self.stack = stack
        (directory / "bin").mkdir()
        (directory / "bin/causeway").symlink_to(binary())
        self.variables = environment(PATH=f"{directory}/bin:{os.environ['PATH']}")

    def type_in(self, commands: str) -> str:
        return self.sites[0].run("bash", "-ec", commands, cwd=self.directory, env=self.variables)

    def attempt(self, commands: str) -> subprocess.CompletedProcess[str]:
        return self.sites[0].attempt("bash", "-ec", commands, cwd=self.directory, env=self.variables)

    def set_up(self, init: str, name: str, shards: Sequence[str], first_host: int = 0) -> ShardSet:
        for letter, site in zip("ab", self.sites, strict=True):
            for shard, host in zip(shards, site.hosts[first_host:], strict=False):
                init = init.replace(f"{shard}.{letter}.example.com", host)
        self.type_in(init)
        return ShardSet(self.directory / name, self.sites, shards, self.stack, first_host)

    def start_proxy(self, commands: str, pid_file: str) -> str:
        printed = self.type_in(commands)
        self.stack.callback(os.kill, int((self.directory / pid_file).read_text()), signal.SIGTERM)
        return printed


@pytest.fixture
def two_shards(tmp_path: Path) -> Iterator[tuple[Operator, ShardSet]]:
    init, proxy, _ = code_blocks("Set up shards")
    with two_sites() as sites, ExitStack() as stack:
        operator = Operator(tmp_path, sites, stack)
        shards = operator.set_up(init, "causeway-cluster", SHARDS[:2])
        operator.start_proxy(proxy, "haproxy.pid")
        for shard in range(2):
            shards.until_led_to(sites[0], shard, sites[0])
        yield operator, shards


def test_commands_that_set_up_shards_work(two_shards: tuple[Operator, ShardSet]) -> None:
    operator, shards = two_shards
    documented_map = re.findall(r"CAUSEWAY_REDIS_SHARDS=(\S+)", PAGE)[0]
    assert f'"{documented_map}"' in (shards.directory / "one" / shards.sites[0].hosts[0] / "causeway.toml").read_text()

    lines = code_blocks("Set up shards")[2].splitlines()
    commands = [line.removeprefix("$ ") for line in lines if line.startswith("$ ")]
    # With this option, redis-cli prints what it would print to a terminal.
    printed = operator.type_in("\n".join(commands).replace("redis-cli", "redis-cli --no-raw"))
    assert printed.splitlines() == [line for line in lines if not line.startswith("$ ")]


def test_status_covers_all_shards(two_shards: tuple[Operator, ShardSet]) -> None:
    operator, shards = two_shards
    check = "causeway status --dir causeway-cluster --check"
    until(lambda: operator.attempt(check).returncode == 0 or None)
    shards.kill(shards.sites[1], 1)
    failed = until(lambda: result if (result := operator.attempt(check)).returncode else None)
    assert failed.returncode == 1 and "two: the cluster has" in failed.stderr, failed
    shards.kill(shards.sites[0], 1)
    down = operator.attempt("causeway status --dir causeway-cluster")
    assert down.returncode == 3 and "== one\n" in down.stdout and "== two\nThe state is unknown" in down.stdout, down
    fence = operator.attempt("causeway fence --dir causeway-cluster")
    assert fence.returncode == 1 and "only 2 nodes fenced" in fence.stderr, fence


def test_resizing_changes_only_the_address(two_shards: tuple[Operator, ShardSet]) -> None:
    operator, old = two_shards
    site = old.sites[0]
    init, proxy, copies, fence, end = code_blocks("Resize or migrate")

    def application(port: int, commands: str) -> list[str]:
        """Has only the old set's token and CA."""
        lines = site.run(*old.tool("redis-cli", "-c", "-p", str(port)), input=commands).splitlines()
        return [line for line in lines if line and not line.startswith("-> Redirected")]

    keys = [f"cart:{number}" for number in range(200)]
    assert application(7001, "".join(f"SET {key} {key}\n" for key in keys[:100])) == ["OK"] * 100
    operator.set_up(init, "new", ("red", "green", "blue"), first_host=2)
    assert operator.start_proxy(proxy, "new.pid").count("== ") == 3
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with site.running("bash", cwd=operator.directory, env=operator.variables, **pipes) as shell:
        # The trap ends the copies if the test fails.
        print("trap 'jobs -p | xargs -r kill -KILL' EXIT", copies, sep="\n", file=shell.stdin, flush=True)

        def logs() -> list[str]:
            return [log.read_text() for log in operator.directory.glob("copy-*.log")]

        until(lambda: sum("following: " in log for log in logs()) == 4 or None)
        assert application(7001, "".join(f"SET {key} {key}\n" for key in keys[100:])) == ["OK"] * 100
        printed, _ = shell.communicate(fence + end, timeout=TIMEOUT_SECONDS)
        assert printed == "4 nodes fenced\ncomplete\n", logs()

    assert application(7101, "".join(f"GET {key}\n" for key in keys) + "SET cart:7 new\n") == [*keys, "OK"]
    assert "fenced" in application(7001, "SET cart:7 forgotten\n")[0]
    operator.type_in(f"{fence.strip()} --undo")
    assert application(7001, "GET cart:7\nSET cart:7 back\n") == ["cart:7", "OK"]


@pytest.fixture
def plain_clusters(tmp_path: Path) -> Iterator[list[Cluster]]:
    """Two clusters without a map."""
    with ExitStack() as stack:
        for name in SHARDS[:2]:
            (tmp_path / name).mkdir()
        yield [stack.enter_context(Cluster(tmp_path / name)) for name in SHARDS[:2]]


def assert_spread(clusters: Sequence[Cluster], count: int) -> None:
    first, second = (set(ask(cluster.nodes[0], "KEYS", "*").split()) for cluster in clusters)
    assert first and second and not first & second
    assert len(first | second) == count


def test_django_redis_spreads_keys_over_clusters(plain_clusters: list[Cluster]) -> None:
    urls = [f"redis://127.0.0.1:{cluster.nodes[0].redis_port}" for cluster in plain_clusters]
    output_of(kit_python(), str(APPS / "shards_django.py"), *urls)
    assert_spread(plain_clusters, 100)


@contextmanager
def twemproxy(clusters: Sequence[Cluster], directory: Path) -> Iterator[int]:
    port, statistics = free_ports(2)
    servers = [f"    - 127.0.0.1:{cluster.nodes[0].redis_port}:1 shard{at}" for at, cluster in enumerate(clusters)]
    config = ["causeway:", f"  listen: 127.0.0.1:{port}", "  redis: true", "  hash: md5", "  servers:", *servers]
    (directory / "twemproxy.yml").write_text("\n".join(config))
    options = f"--conf-file twemproxy.yml --output twemproxy.log --stats-addr 127.0.0.1 --stats-port {statistics}"
    with running(["nutcracker", *options.split()], cwd=directory) as proxy:
        until_listening(proxy, port)
        yield port


def test_redis_py_needs_the_documented_arguments_for_twemproxy(plain_clusters: list[Cluster], tmp_path: Path) -> None:
    (snippet,) = code_blocks("Applications without a cluster mode")
    use = (
        "keys = [f'key:{number}' for number in range(100)]\n"
        "assert all(client.set(key, key) for key in keys)\n"
        "assert client.mget(keys) == [key.encode() for key in keys]\n"
    )
    with twemproxy(plain_clusters, tmp_path) as port:
        program = f"import redis\n{snippet.replace('22121', str(port))}{use}"
        output_of(kit_python(), "-c", program)
        assert_spread(plain_clusters, 100)

        for left_out in (", protocol=2", ", driver_info=None", ", protocol=2, driver_info=None"):
            assert left_out in program
            command = [kit_python(), "-c", program.replace(left_out, "")]
            result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
            assert "redis.exceptions.ConnectionError" in result.stderr, left_out
