"""Real programs at a node with the default limits: two that keep a large hash, and some that monitor the node."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from nodes import Cluster
from support import TIMEOUT_SECONDS, output_of, running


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


@pytest.mark.parametrize("scenario", ["up", "usual_series"])
def test_the_prometheus_exporter(cluster: Cluster, scenario: str) -> None:
    check(cluster, "app_redis_exporter.py", scenario)


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("library", ["redis", "valkey"])
def test_libraries_parse_the_descriptions(cluster: Cluster, library: str, protocol: int) -> None:
    program = f"""
import json, {library}
client = {library}.Redis("127.0.0.1", {cluster.nodes[0].redis_port}, db=5, client_name="web", protocol={protocol})
client.set("a", "v", ex=9000)
print(json.dumps([client.client_info(), client.client_list(), client.info("all")]))
"""
    own, listed, info = json.loads(output_of(os.environ["CAUSEWAY_TEST_APPS_PYTHON"], "-c", program))
    assert (own["db"], own["name"], own["multi"], own["resp"]) == (5, "web", -1, str(protocol))
    assert own["lib-name"].startswith(f"{library}-py")
    assert [each["cmd"] for each in listed if each["addr"] == own["addr"]] == ["client|list"]
    assert (info["db5"]["keys"], info["db5"]["expires"]) == (1, 1)
    assert info["cmdstat_set"]["calls"] > 0 and info["used_memory"] > 1 << 20
