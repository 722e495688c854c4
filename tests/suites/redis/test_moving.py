"""The shop of examples/shop moves from a real Redis to three nodes, by the steps of docs/redis/migration.md."""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx

from nodes import ROOT, WAIT_LIMIT_SECONDS, Cluster, binary, free_ports, get, until
from support import TIMEOUT_SECONDS, apps_python, ask_port, real_redis, running, until_listening, until_writable


def documented_copies(source: int, target: int) -> list[list[str]]:
    """Returns the `causeway copy` commands of the section "Migrate from Redis", for these ports."""
    section = (ROOT / "docs/redis/migration.md").read_text().split("\n## Migrate from Redis\n")[1].split("\n## ")[0]
    section = section.replace(":6379", f":{source}").replace(":6390", f":{target}")
    # No terminal can confirm the deletes.
    section = section.replace("--take-over redis", "--take-over --delete-surplus redis")
    return [[binary(), *shlex.split(line)] for line in re.findall(r"^ *causeway (copy .*)", section, re.MULTILINE)]


def shop_environment(redis_port: int) -> dict[str, str]:
    url = f"redis://127.0.0.1:{redis_port}"
    urls = {"DATA_URL": f"{url}/0", "CACHE_URL": f"{url}/1", "JOBS_URL": f"{url}/2", "SESSIONS_URL": f"{url}/3"}
    return os.environ | urls | {"SHOP_SECRET": "only for tests", "PYTHONPATH": f"{ROOT}/examples/shop"}


@contextmanager
def pages(redis_port: int) -> Iterator[str]:
    """Runs the shop's web server, and yields its URL."""
    (port,) = free_ports(1)
    command = [apps_python(), "-m", "shop", "runserver", "--noreload", f"127.0.0.1:{port}"]
    with running(command, env=shop_environment(redis_port)) as process:
        until_listening(process, port)
        yield f"http://127.0.0.1:{port}"


@contextmanager
def worker(redis_port: int, log: Path) -> Iterator[None]:
    arguments = f"-m celery --app shop:jobs worker --concurrency 1 --hostname {redis_port}@%h --logfile".split()
    with running([apps_python(), *arguments, log], env=shop_environment(redis_port)) as process:
        yield
        # Only the main process gets the signal, so that its child can finish a task.
        process.terminate()
        process.wait(WAIT_LIMIT_SECONDS)


@contextmanager
def following(command: list[str], log: Path) -> Iterator[None]:
    """Runs the block once the copy says `following`, and then presses Ctrl-C."""
    with log.open("w") as errors, running(command, stderr=errors) as copy:

        def follows() -> bool | None:
            assert copy.poll() is None, log.read_text()
            return "following: " in log.read_text() or None

        until(follows)
        yield
        copy.send_signal(signal.SIGINT)
        assert copy.wait(TIMEOUT_SECONDS) == 0, log.read_text()


def post(url: str, cookies: httpx.Cookies | None = None) -> httpx.Response:
    return httpx.post(url, cookies=cookies, timeout=WAIT_LIMIT_SECONDS, trust_env=False).raise_for_status()


def place_orders(site: str, orders: range) -> None:
    for order in orders:
        post(f"{site}/orders/{order}")


def shipped(log: Path) -> list[int]:
    return sorted(map(int, re.findall(r"order (\d+) is shipped", log.read_text())))


def until_shipped(log: Path, orders: range) -> None:
    until(lambda: set(orders) <= set(shipped(log)) or None)


def test_shop_keeps_its_logins_and_queued_jobs(each_cluster: Cluster, tmp_path: Path) -> None:
    cluster = each_cluster
    until_writable(cluster.nodes)
    log = tmp_path / "workers.log"
    log.touch()
    with real_redis() as redis, ExitStack() as old_shop:
        rehearse, follow = documented_copies(redis, cluster.nodes[0].redis_port)
        site = old_shop.enter_context(pages(redis))
        sessions = {name: post(f"{site}/login/{name}").cookies for name in ("ann", "bob")}
        assert get(f"{site}/products/tea").text == "tea costs 0\n"
        place_orders(site, range(10))
        subprocess.run(rehearse, check=True, timeout=TIMEOUT_SECONDS)

        # A second log-in deletes the first session, which the rehearsal has left at the nodes.
        ended_session = sessions["bob"]
        sessions["bob"] = post(f"{site}/login/bob", ended_session).cookies
        with following(follow, tmp_path / "copy.log"):
            # The nodes have these jobs by now, and must not run them again.
            with worker(redis, log):
                until_shipped(log, range(10))
            place_orders(site, range(10, 30))
            post(f"{site}/products/tea/price/4")
            sessions["cat"] = post(f"{site}/login/cat").cookies
            old_shop.close()

    # After the copy has ended, no node needs more time.
    assert [ask_port(node.redis_port, "-n", "2", "LLEN", "celery") for node in cluster.nodes] == ["20"] * 3
    with ExitStack() as new_shops:
        for order, node in enumerate(cluster.nodes, start=30):
            new_shops.enter_context(worker(node.redis_port, log))
            site = new_shops.enter_context(pages(node.redis_port))
            for name, cookies in sessions.items():
                assert get(f"{site}/account", cookies).text == f"you are {name}\n"
            assert get(f"{site}/account", ended_session).status_code == 403
            assert get(f"{site}/products/tea").text == "tea costs 4\n"
            post(f"{site}/orders/{order}")
        until_shipped(log, range(33))
    assert shipped(log) == list(range(33))
