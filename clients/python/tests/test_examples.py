"""The examples do what they say, as programs, against three nodes."""

import runpy
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import pytest

from causeway_client import Client
from nodes import Cluster, until

EXAMPLES = Path(__file__).parents[1] / "examples"


def run(name: str, *arguments: str) -> str:
    """Run an example, and return the line that it prints."""
    command = [sys.executable, str(EXAMPLES / name), *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


@contextmanager
def following(name: str, *arguments: str) -> Iterator[IO[str]]:
    """Run an example that goes on, and read what it prints."""
    command = [sys.executable, str(EXAMPLES / name), *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield process.stdout
        finally:
            process.kill()


def load(name: str) -> SimpleNamespace:
    """Import an example, to call its functions from many threads."""
    return SimpleNamespace(**runpy.run_path(str(EXAMPLES / name)))


@pytest.fixture
def clients(parted: Cluster) -> Iterator[list[Client]]:
    """One client for each node."""
    with ExitStack() as stack:
        yield [stack.enter_context(Client(url, timeout=60, wait=30)) for url in parted.urls]


def test_a_log_out_holds_against_renewals_across_a_partition(parted: Cluster, clients: list[Client]) -> None:
    store = load("session_store.py")
    users = ["ada", "grace", "edsger", "barbara"]
    cookies = [store.log_in(clients[0], user) for user in users]

    def pages(client: Client) -> list[str | None]:
        return [store.visit(client, cookie) for cookie in cookies]

    def expiries(client: Client) -> dict[str | None, float]:
        items = list(client.session().items("sessions/"))
        assert all(item.siblings == 1 for item in items)
        return {item.value: item.expires_at.timestamp() for item in items if item.expires_at}

    assert pages(clients[1]) == users
    parted.until_equal()
    before = expiries(clients[0])
    assert len(list(clients[0].session().keys("sessions/"))) == len(before) == len(users)
    with parted.without(0), ThreadPoolExecutor() as pool:
        assert list(pool.map(pages, clients * 2)) == [users] * 6
        # One user logs out on each side. The other side does not know, and renews that session afterwards.
        store.log_out(clients[0], cookies[0])
        store.log_out(clients[1], cookies[1])
        assert pages(clients[0]) == [None, *users[1:]]
        assert pages(clients[1]) == ["ada", None, *users[2:]]
        sides = [expiries(client) for client in clients[:2]]
        assert all(expiry > before[user] for side in sides for user, expiry in side.items())
    parted.until_equal()
    after = expiries(clients[0])
    assert set(after) == set(users[2:])
    assert all(expiry > before[user] for user, expiry in after.items())
    assert [expiries(client) for client in clients] == [after] * 3
    assert [pages(client) for client in clients] == [[None, None, *users[2:]]] * 3


def test_the_session_store_is_a_program_of_40_lines(shared: Cluster) -> None:
    assert len((EXAMPLES / "session_store.py").read_text().splitlines()) <= 40
    cookie = run("session_store.py", "log-in", "ada", *shared.urls)
    assert run("session_store.py", "visit", cookie, *shared.urls[1:]) == "ada"
    run("session_store.py", "log-out", cookie, shared.urls[2])
    assert run("session_store.py", "visit", cookie, shared.urls[2]) == "logged out"


def test_each_side_of_a_partition_keeps_the_rate_limit(parted: Cluster, clients: list[Client]) -> None:
    limiter = load("rate_limit.py")
    with ThreadPoolExecutor() as pool:

        def allowed(node: int, requests: int, now: float = 0) -> int:
            return sum(pool.map(lambda _: limiter.allow(clients[node], "ada", now), range(requests)))

        assert allowed(2, 4) == 4
        parted.until_equal()
        with parted.without(0):
            assert [allowed(0, 10), allowed(1, 10)] == [limiter.LIMIT - 4] * 2
        parted.until_equal()
        (counter,) = clients[2].session().items("rate/ada/")
        assert (counter.value, counter.expires_at is not None) == ("24", True)
        assert allowed(2, 3) == 0
        assert allowed(2, 3, limiter.PERIOD_SECONDS) == 3
    assert run("rate_limit.py", "grace", *parted.urls) == "allowed"


def test_stock_counts_every_sale_of_both_sides(parted: Cluster, clients: list[Client]) -> None:
    stock = load("stock.py")
    assert run("stock.py", "deliver", "tea", "6", parted.urls[0]) == "6"
    assert run("stock.py", "sell", "tea", "1", parted.urls[0]) == "5"
    parted.until_equal()
    with parted.without(0), ThreadPoolExecutor() as pool:
        sold = list(pool.map(lambda client: stock.sell(client.session(), "tea", 1), clients[:2] * 8))
        assert [sum(sold[0::2]), sum(sold[1::2])] == [5, 5]
    parted.until_equal()
    assert [stock.level(client.session(), "tea") for client in clients] == [-5] * 3
    assert len(list(clients[2].session().keys("orders/tea/"))) == 11
    assert run("stock.py", "sell", "tea", "1", parted.urls[2]) == "not enough in stock\n-5"


def test_a_cart_survives_a_partition(parted: Cluster) -> None:
    here, there, far = parted.urls
    assert run("shopping_cart.py", "show", here) == "nothing"
    run("shopping_cart.py", "add", "tea", *parted.urls)
    assert run("shopping_cart.py", "add", "milk", here) == "milk, tea"
    parted.until_equal()
    with parted.without(0):
        # What is removed on the one side is what is seen there: not the milk that the other side adds.
        run("shopping_cart.py", "remove", "tea", here)
        run("shopping_cart.py", "remove", "milk", here)
        assert run("shopping_cart.py", "add", "jam", here) == "jam"
        run("shopping_cart.py", "add", "bread", there)
        assert run("shopping_cart.py", "add", "milk", there) == "bread, milk, tea"
    parted.until_equal()
    assert [run("shopping_cart.py", "show", url) for url in (here, far)] == ["bread, jam, milk"] * 2
    assert run("shopping_cart.py", "remove", "bread", far) == "jam, milk"
    parted.until_equal()
    assert run("shopping_cart.py", "show", there) == "jam, milk"
    with parted.without(0), ThreadPoolExecutor() as pool:
        items = [f"item {number}" for number in range(6)]
        list(pool.map(lambda item, url: run("shopping_cart.py", "add", item, url), items, parted.urls * 2))
    parted.until_equal()
    assert run("shopping_cart.py", "show", far) == ", ".join([*items, "jam", "milk"])
    with parted.without(0):
        run("shopping_cart.py", "add", "honey", here)
        assert run("shopping_cart.py", "clear", far) == "nothing"
    parted.until_equal()
    assert run("shopping_cart.py", "show", there) == "honey"


def test_presence_changes_are_reported(parted: Cluster) -> None:
    here, there, far = parted.urls
    with following("presence.py", "follow", far) as lines:
        assert lines.readline() == "there: nobody\n"
        run("presence.py", "say", "ada", here)
        assert lines.readline() == "ada is there\n"
        run("presence.py", "say", "grace", there, far)
        assert lines.readline() == "grace is there\n"
        assert run("presence.py", "who", far) == "ada, grace"
        parted.until_equal()
        with parted.without(0):
            run("presence.py", "leave", "ada", there)
            assert lines.readline() == "ada leaves\n"
            # Who says so on one side is there, whatever the other side says.
            run("presence.py", "say", "ada", here)
        assert lines.readline() == "ada is there\n"
        assert run("presence.py", "who", far) == "ada, grace"
        run("presence.py", "leave", "ada", far)
        assert lines.readline() == "ada leaves\n"
        assert run("presence.py", "who", far) == "grace"


def test_silent_people_expire_on_both_sides(parted: Cluster, clients: list[Client]) -> None:
    presence = load("presence.py")
    names = {"alan", "kurt"}
    for name in names:
        presence.say(clients[0], name, 0.3)
    parted.until_equal()
    with parted.without(0):
        presence.say(clients[1], "kurt")
        until(lambda: names.isdisjoint(presence.who(clients[0])) or None)
    parted.until_equal()
    until(lambda: all(names & set(presence.who(client)) == {"kurt"} for client in clients) or None)
    presence.leave(clients[2], "kurt")


def test_flags_follow_and_off_wins(parted: Cluster) -> None:
    with following("feature_flags.py", "follow", *parted.urls[2:]) as lines:
        assert lines.readline() == "on: none\n"
        run("feature_flags.py", "set", "checkout", "on", parted.urls[0])
        assert lines.readline() == "on: checkout\n"
        run("feature_flags.py", "set", "search", "on", parted.urls[2])
        assert lines.readline() == "on: checkout, search\n"
        with parted.without(0):
            run("feature_flags.py", "set", "checkout", "off", parted.urls[0])
            run("feature_flags.py", "set", "checkout", "on", parted.urls[1])
            assert lines.readline() == "on: checkout, search\n"
        assert lines.readline() == "on: search\n"
        run("feature_flags.py", "set", "checkout", "on", parted.urls[2])
        assert lines.readline() == "on: checkout, search\n"
