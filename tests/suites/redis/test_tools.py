"""The command-line tools of Redis and Valkey, and what Causeway's Python client makes of a hash."""

import os
import pty
import re
import select
import shlex
import termios

import pytest
from causeway_client import Client, SiblingsLeftOut

from nodes import WAIT_LIMIT_SECONDS, Cluster, Node, until
from support import ask, documented, flush, output_of, partitioned, running

both_tools = pytest.mark.parametrize("tool", ["redis-cli", "valkey-cli"])


@pytest.fixture
def node(cluster: Cluster) -> Node:
    flush(cluster)
    return cluster.nodes[0]


@both_tools
def test_commands_in_both_protocols(node: Node, tool: str) -> None:
    typed = b"SET k 'a b'\nGET k\nMULTI\nINCR n\nHSET h f v\nEXEC\nWAIT 2 0\n"
    assert ask(node, tool=tool, stdin=typed).splitlines() == ["OK", "a b", "OK", "QUEUED", "QUEUED", "1", "1", "2"]
    assert ask(node, "--no-raw", "HGETALL", "h", tool=tool) == '1) "f"\n2) "v"'
    assert ask(node, "--no-raw", "-3", "HGETALL", "h", tool=tool) == '1# "f" => "v"'
    assert ask(node, "--no-raw", "-3", "-n", "1", "GET", "k", tool=tool) == "(nil)"

    typed = b"SADD s a b\nSADD t b c\nSREM s a\nSINTERSTORE both s t\nTYPE both\n"
    assert ask(node, tool=tool, stdin=typed).splitlines() == ["2", "2", "1", "1", "set"]
    assert ask(node, "--no-raw", "SMEMBERS", "both", tool=tool) == '1) "b"'
    assert ask(node, "--no-raw", "-3", "SMEMBERS", "both", tool=tool) == '1~ "b"'

    assert ask(node, "ZADD", "z", "1.5", "a", tool=tool) == "1"
    command = "ZRANGE z 0 -1 WITHSCORES".split()
    assert ask(node, "--no-raw", *command, tool=tool) == '1) "a"\n2) "1.5"'
    assert ask(node, "--no-raw", "-3", *command, tool=tool) == '1) 1) "a"\n   2) (double) 1.5'


@both_tools
def test_many_keys_are_loaded_listed_and_measured(node: Node, tool: str) -> None:
    keys = [f"k{number:04}" for number in range(3000)]
    commands = "".join(f"SET {key} v\r\n" for key in keys) + "SET long 0123456789\r\nHSET wide a 1 b 2\r\n"
    commands += "".join(f"SADD members {key}\r\n" for key in keys)
    assert ask(node, "--pipe", tool=tool, stdin=commands.encode()).endswith("errors: 0, replies: 6002")
    assert ask(node, "--scan", tool=tool).split() == [*keys, "long", "members", "wide"]
    assert ask(node, "--scan", "--pattern", "k*7", tool=tool).split() == keys[7::10]
    report = ask(node, "--bigkeys", tool=tool)
    assert "Sampled 3003 keys" in report
    assert re.search(r"string found \W+long\W+ has 10 bytes", report)
    assert re.search(r"hash found \W+wide\W+ has 2 fields", report)
    assert re.search(r"set found \W+members\W+ has 3000 members", report)


def type_until(terminal: int, typed: str, expected: str) -> None:
    """Types at a terminal, and waits until its output matches a pattern."""
    os.write(terminal, typed.encode())
    shown = bytearray()

    def match() -> re.Match[str] | None:
        if select.select([terminal], [], [], 0)[0]:
            shown.extend(os.read(terminal, 1 << 16))
        return re.search(expected, shown.decode(), re.DOTALL)

    try:
        until(match)
    except TimeoutError:
        pytest.fail(f"{typed!r} shows {shown.decode()!r}")


@both_tools
def test_the_prompt_has_help_and_hints(node: Node, tool: str) -> None:
    terminal, device = pty.openpty()
    termios.tcsetwinsize(device, (24, 200))
    command, prompt = [tool, "-p", str(node.redis_port)], f"{node.redis_port}> "
    environment = os.environ | {"TERM": "xterm", "REDISCLI_HISTFILE": os.devnull}
    with running(command, stdin=device, stdout=device, stderr=device, env=environment) as process:
        type_until(terminal, "", prompt)
        type_until(terminal, "help SET\r", rf"key value \[NX\|XX\|IFEQ old\|IFNE old\].*Writes a value.*{prompt}")
        type_until(terminal, "help @hash\r", f"HGETALL.*{prompt}")
        type_until(terminal, "help @set\r", f"SINTERCARD.*{prompt}")
        type_until(terminal, "help @list\r", f"BLMOVE.*{prompt}")
        type_until(terminal, "help ZADD\r", rf"score member.*{prompt}")
        type_until(terminal, "setex ", "key seconds value")
        type_until(terminal, "k 3600 typed\r", f"OK.*{prompt}")
        os.write(terminal, b"quit\r")
        assert process.wait(WAIT_LIMIT_SECONDS) == 0
    os.close(terminal)
    os.close(device)
    assert ask(node, "GET", "k") == "typed"


@both_tools
def test_the_statistics_have_numbers(node: Node, tool: str) -> None:
    ask(node, stdin=b"MSET a 1 b 2\nSELECT 3\nSET c 3\n")
    terminal, device = pty.openpty()
    with running([tool, "-p", str(node.redis_port), "--stat", "-i", "0.1"], stdout=device):
        # Keys, memory, clients, blocked clients, requests with their increase, and connections.
        type_until(terminal, "", r"\n3 +[\d.]+[MG] +1 +0 +\d+ \(\+1\) +\d+ *\r\n")
    os.close(terminal)
    os.close(device)


def test_the_documented_commands(node: Node) -> None:
    lines = documented("overview.md", "Tools", node.redis_port).splitlines()
    benchmark, scan, sizes = (output_of(*shlex.split(line)).decode() for line in lines)
    measured = re.findall(r"(\w+)(?: \([\w ]+\))?: \S+ requests per second", benchmark)
    assert " ".join(measured) == (
        "PING_INLINE PING_MBULK SET GET INCR LPUSH RPUSH LPOP RPOP SADD HSET SPOP ZADD ZPOPMIN "
        "LPUSH LRANGE_100 LRANGE_300 LRANGE_500 LRANGE_600 MSET"
    )
    assert ask(node, "GET", "counter:__rand_int__") == "1000"
    assert scan == "key:__rand_int__\n"
    assert "Sampled 4 keys" in sizes
    assert re.search(r"list found \W+mylist\W+ has 1000 items", sizes)


def test_benchmarks_at_all_nodes_add_up(each_cluster: Cluster) -> None:
    """Each node increments a number that was set, and a field, without knowing of the other two."""
    flush(each_cluster)
    ask(each_cluster.nodes[0], stdin=b"SET n 10\nHSET h n 10\n")
    each_cluster.until_equal()
    with partitioned(each_cluster, 0, 1):
        for number, each in enumerate(each_cluster.nodes):
            for command in ("INCR n", "HINCRBY h n 1", f"SADD s {number}"):
                output_of("redis-benchmark", "-p", str(each.redis_port), "-n", "1000", "-q", *command.split())
    each_cluster.until_equal()
    for each in each_cluster.nodes:
        assert ask(each, stdin=b"GET n\nHGET h n\nSCARD s\n").split() == ["3010", "3010", "3"]


def test_the_python_client_reads_a_hash_as_bytes(active_active: Cluster) -> None:
    node = active_active.nodes[0]
    with Client(node.url, timeout=WAIT_LIMIT_SECONDS) as client, client.watch(key="h") as watch:
        events, session = iter(watch), client.session()
        assert next(events).kind == "start"
        with active_active.without(0):
            ask(node, "HSET", "h", "a", "1")
            assert [(entry.data, entry.map) for entry in next(events).entries] == [(b"\x81\xa1a\xa11", True)]
            ask(active_active.nodes[1], "HSET", "h", "b", "2")
        merged = b"\x82\xa1a\xa11\xa1b\xa12"
        assert [(entry.data, entry.map) for entry in next(events).entries] == [(merged, True)]
        assert [(sibling.value, sibling.map) for sibling in session.read_bytes("h")] == [(merged, True)]
        assert [(item.value, item.data, item.siblings) for item in session.items("h")] == [(None, merged, 1)]
        with pytest.raises(SiblingsLeftOut):
            session.update("h", max, default="text")
        ask(node, "HDEL", "h", "a", "b")
        assert [entry.deleted for entry in next(events).entries] == [True]
