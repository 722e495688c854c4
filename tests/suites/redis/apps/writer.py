"""Adds numbers to the set KEY, and prints each acknowledged number with the time in seconds."""

import os
import sys
import time

from redis import Redis, RedisError
from redis.sentinel import Sentinel  # noqa: F401 (the settings use it)

token = os.environ.get("TOKEN")
client: Redis
# SETTINGS

for number in range(100_000):
    try:
        client.sadd(os.environ["KEY"], number)  # noqa: F821 (the settings define it)
        print(number, time.monotonic(), flush=True)
    except RedisError as error:
        print(repr(error), file=sys.stderr)
    time.sleep(0.05)
