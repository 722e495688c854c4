"""Caches a key of one node in the client, while another node writes it. The arguments are their URLs."""

import sys

import redis

client: redis.Redis
# SETTINGS
witness, writer = (redis.from_url(url) for url in sys.argv[1:])
for number in range(200):
    value = f"python{number}".encode()
    writer.set("page", value)
    assert any(witness.get("page") == value for _ in range(1_000_000))
    client.ping()  # noqa: F821 (the settings define it)
    print([client.mget("page") for _ in range(3)] == [[value]] * 3)  # noqa: F821
