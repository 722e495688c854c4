"""A rate limit: ten requests a minute for each user.

    python rate_limit.py ada http://127.0.0.1:8000 http://127.0.0.1:8001

Each user has one counter for each period, which expires by itself. The limit is exact at one node. Other nodes count a
request when it reaches them, so during a partition each side allows the rest of the limit.
"""

import sys
import time

from causeway_client import Client

LIMIT = 10
PERIOD_SECONDS = 60


def allow(client: Client, user: str, now: float) -> bool:
    """Count a request, and tell whether it is within the limit."""
    key = f"rate/{user}/{int(now // PERIOD_SECONDS)}"
    return client.session().add({key: 1}, ttl=2 * PERIOD_SECONDS).sums[key] <= LIMIT


if __name__ == "__main__":
    with Client(sys.argv[2:]) as cluster:
        print("allowed" if allow(cluster, sys.argv[1], time.time()) else "refused")
