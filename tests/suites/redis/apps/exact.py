"""`exact.py ACTION TIMES URL...` acts so many times with redis-py, at all URLs at once, and prints the results."""

import sys
from concurrent.futures import ThreadPoolExecutor

from redis import Redis

action, times, *urls = sys.argv[1:]
clients = [Redis.from_url(url) for url in urls]


def act(turn: int) -> int:
    client = clients[turn % len(clients)]
    if action == "id":
        return int(client.incr("id"))
    with client.lock("lock", timeout=60, sleep=0.01):
        count = int(client.get("count") or 0) + 1
        client.set("count", count)
        return count


with ThreadPoolExecutor(4 * len(clients)) as pool:
    print(*pool.map(act, range(int(times))))
