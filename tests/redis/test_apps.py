"""Real programs that keep a large hash, at a node with the default limits."""

import os
import subprocess
from pathlib import Path

from nodes import Cluster
from support import TIMEOUT_SECONDS, running


def check(cluster: Cluster, driver: str, scenario: str) -> None:
    """Runs one scenario of a driver, and waits until its writes have reached all nodes."""
    script = Path(os.environ["CAUSEWAY_TEST_APPS"]) / driver
    command = [os.environ["CAUSEWAY_TEST_APPS_PYTHON"], str(script), "127.0.0.1", str(cluster.nodes[0].redis_port)]
    with running([*command, scenario], stdout=subprocess.PIPE) as process:
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, output.split()) == (0, ["ok", scenario]), output
    cluster.until_equal()


def test_gitea_caches_after_long_use(cluster: Cluster) -> None:
    check(cluster, "app_gitea.py", "cache_after_long_use")


def test_launchdarkly_stores_1500_flags(cluster: Cluster) -> None:
    check(cluster, "app_launchdarkly.py", "flags_1500")
