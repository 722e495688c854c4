"""Runs the script WRITE with one number after another, and prints each reply."""

import os
import sys
import time

from redis import Redis, RedisError
from redis.multidb.exception import TemporaryUnavailableException

token = os.environ["TOKEN"]
client: Redis
# SETTINGS

for number in range(100_000):
    try:
        reply = client.eval(os.environ["WRITE"], 0, number)  # noqa: F821 (the settings define it)
        print(reply.decode(), flush=True)
    except (RedisError, TemporaryUnavailableException) as error:
        print(repr(error), file=sys.stderr)
    time.sleep(0.05)
