"""Two sites as network namespaces. Each has its own 127.0.0.1, and all ports are free, as on separate machines."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from support import TIMEOUT_SECONDS, running

HOSTS_PER_SITE = 5


class Site(NamedTuple):
    number: int
    # A process that keeps the namespace alive.
    holder: int

    @property
    def hosts(self) -> list[str]:
        return [f"10.0.{self.number}.{host + 1}" for host in range(HOSTS_PER_SITE)]

    def inside(self, *command: str | Path) -> list[str | Path]:
        return ["nsenter", "--target", str(self.holder), "--user", "--net", "--preserve-credentials", *command]

    def attempt(self, *command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.inside(*command), capture_output=True, text=True, timeout=TIMEOUT_SECONDS, **options)

    def run(self, *command: str | Path, **options: Any) -> str:
        """Runs a program, which must succeed, and returns its output."""
        result = self.attempt(*command, **options)
        assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
        return result.stdout.strip()

    def running(self, *command: str | Path, **options: Any) -> AbstractContextManager[subprocess.Popen[str]]:
        return running(self.inside(*command), **options)

    def administer(self, command: str) -> None:
        """Runs `ip` or `iptables`, which a user's PATH may lack."""
        self.run(*command.split(), env={"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"})

    @contextmanager
    def isolate(self) -> Iterator[None]:
        """Drops all packets from and to the other site, for a while."""
        rules = ["INPUT --in-interface wan --jump DROP", "OUTPUT --out-interface wan --jump DROP"]
        for rule in rules:
            self.administer(f"iptables --append {rule}")
        try:
            yield
        finally:
            self.administer("iptables --flush")


@contextmanager
def holding(*unshare: str | Path) -> Iterator[int]:
    """Yields the id of a process, once it is in its new namespaces."""
    with running([*unshare, "sh", "-c", "echo && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout and holder.stdout.readline(), "the test needs user namespaces, and util-linux's unshare"
        yield holder.pid


@contextmanager
def two_sites() -> Iterator[tuple[Site, Site]]:
    with ExitStack() as stack:
        first = Site(1, stack.enter_context(holding("unshare", "--map-root-user", "--net")))
        second = Site(2, stack.enter_context(holding(*first.inside("unshare", "--net"))))
        first.administer(f"ip link add name wan type veth peer name wan netns {second.holder}")
        for site in (first, second):
            for host in site.hosts:
                site.administer(f"ip address add {host}/16 dev wan")
            site.administer("ip link set lo up")
            site.administer("ip link set wan up")
        yield first, second
