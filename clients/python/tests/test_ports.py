"""The ports of these tests are safe from the Rust tests, which run at the same time."""

import socket

import pytest

from nodes import free_ports


def test_each_port_is_in_a_reserved_block() -> None:
    ports = free_ports(120)
    assert len(set(ports)) == 120
    for first in {port - port % 50 for port in ports}:
        with socket.socket(type=socket.SOCK_DGRAM) as rival, pytest.raises(OSError, match="in use"):
            rival.bind(("127.0.0.1", first))
