"""Real programs at nodes with the default limits. Each driver has scenarios for one program."""

import ast
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from nodes import Cluster
from support import TIMEOUT_SECONDS, apps_python, more_apps_python, needing, output_of, running, sole_primary

DRIVERS = {
    Path(path).stem.removeprefix("app_"): Path(path) for path in os.environ["CAUSEWAY_TEST_DRIVERS"].splitlines()
}

# These scenarios fail without the command.
MISSING_COMMANDS = {
    "migration/rdb_export": "SYNC",
}
# These scenarios restore the payloads of Redis.
FOREIGN_PAYLOADS = ["migration/migrate", "migration/restore"]

# A driver ends each scenario after 60 s, by SIGALRM. With 10,000 writes one by one, that would test the speed of the
# machine. The timeout of `check` still ends a scenario that hangs.
WITHOUT_ALARM = {"laravel/many_due_jobs"}
# The ports for a driver's own servers. Another test's connection could take an ephemeral port before the server does.
DRIVER_PORTS = "19900-19999"


def all_scenarios() -> list[str]:
    """Returns the functions that a driver registers, by `scenario` or by a decorator of its own."""
    # The driver registers this one only when it finds Sidekiq 7.
    scenarios = ["sidekiq/metrics"]
    for driver, path in DRIVERS.items():
        statements = ast.parse(path.read_text()).body
        functions = [each for each in statements if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)]
        names = [each.name for each in functions if any(isinstance(mark, ast.Name) for mark in each.decorator_list)]
        assert names, driver
        scenarios += [f"{driver}/{name}" for name in names]
    return scenarios


def check(scenario: str, port: int) -> None:
    driver, name = scenario.split("/")
    python = more_apps_python() if DRIVERS[driver].parent.name == "more-apps" else apps_python()
    command = [python, str(DRIVERS[driver]), "127.0.0.1", str(port), name]
    if scenario in WITHOUT_ALARM:
        command = ["env", "--block-signal=ALRM", *command]
    # The colon adds the system's gems. Those have Sidekiq 6, which test_ordered.py uses.
    environment = os.environ | {"GEM_PATH": os.environ["CAUSEWAY_TEST_SIDEKIQ_7"] + ":", "KIT_PORTS": DRIVER_PORTS}
    with running(command, env=environment, stdout=subprocess.PIPE) as process:
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, output.split()) == (0, ["ok", name]), output


SUPPORTED = [each for each in all_scenarios() if each not in [*MISSING_COMMANDS, *FOREIGN_PAYLOADS]]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Has the default settings, and no links: some drivers send 10,000 commands one by one within their time limit."""
    with Cluster(tmp_path_factory.mktemp("nodes")) as cluster:
        sole_primary(cluster)
        yield cluster


@pytest.mark.parametrize("node", range(3))
@pytest.mark.parametrize("scenario", SUPPORTED)
def test_scenario_passes_at_each_node(cluster: Cluster, scenario: str, node: int) -> None:
    check(scenario, cluster.nodes[node].redis_port)
    cluster.until_equal()


@pytest.mark.parametrize("scenario", SUPPORTED)
def test_scenario_passes_in_an_active_active_database(active_active: Cluster, scenario: str) -> None:
    check(scenario, active_active.nodes[0].redis_port)
    active_active.until_equal()


@pytest.mark.parametrize("scenario", MISSING_COMMANDS)
def test_scenario_needs_a_missing_command(cluster: Cluster, scenario: str) -> None:
    with needing(MISSING_COMMANDS[scenario], cluster.nodes[0]) as port:
        check(scenario, port)


@pytest.mark.parametrize("scenario", FOREIGN_PAYLOADS)
def test_payload_of_redis_gets_an_error_that_names_the_copy(cluster: Cluster, scenario: str) -> None:
    with pytest.raises(AssertionError, match="causeway copy"):
        check(scenario, cluster.nodes[0].redis_port)


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("library", ["redis", "valkey"])
def test_libraries_parse_the_descriptions(cluster: Cluster, library: str, protocol: int) -> None:
    program = f"""
import json, {library}
client = {library}.Redis("127.0.0.1", {cluster.nodes[0].redis_port}, db=5, client_name="web", protocol={protocol})
client.set("a", "v", ex=9000)
print(json.dumps([client.client_info(), client.client_list(), client.info("all")]))
"""
    own, listed, info = json.loads(output_of(apps_python(), "-c", program))
    assert (own["db"], own["name"], own["multi"], own["resp"]) == (5, "web", -1, str(protocol))
    assert own["lib-name"].startswith(f"{library}-py")
    assert [each["cmd"] for each in listed if each["addr"] == own["addr"]] == ["client|list"]
    assert (info["db5"]["keys"], info["db5"]["expires"]) == (1, 1)
    assert info["cmdstat_set"]["calls"] > 0 and info["used_memory"] > 1 << 20
