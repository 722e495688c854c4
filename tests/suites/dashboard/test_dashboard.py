"""Checks deploy/grafana/dashboard.json against the alerts, in a real Prometheus that scrapes real nodes."""

import json
import math
import re
import socket
import subprocess
from collections.abc import Iterator
from string import Template
from typing import Any

import httpx
import pytest

from nodes import ROOT, Cluster, free_ports, until

DASHBOARD = json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"] if panel["type"] != "row"}
TARGETS = [(title, target) for title, panel in PANELS.items() for target in panel["targets"]]
METRIC = r"\b(?:causeway_\w+|process_\w+|up)\b"
FILTER = '{job="$job",namespace=~"$namespace",instance=~"$instance"'
# The target labels of deploy/prometheus/prometheus.yml, and those of a ServiceMonitor.
JOBS = {"causeway": {}, "kubernetes": {"namespace": "shop", "service": "causeway-nodes"}}


def get(prometheus: httpx.Client, path: str, **parameters: str) -> Any:
    answer = prometheus.get(path, params=parameters)
    assert answer.is_success, f"{parameters}: {answer.text}"
    return answer.json()["data"]


def query(prometheus: httpx.Client, expression: str, job: str = "causeway") -> Any:
    """Runs a query with the values that Grafana gives to the variables."""
    values = {variable["name"]: variable.get("allValue") for variable in DASHBOARD["templating"]["list"]}
    values |= JOBS[job] | {"job": job, "cluster": "causeway", "instance": ".*", "__rate_interval": "1m"}
    return get(prometheus, "query", query=Template(expression).substitute(values))["result"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes that have had requests. The second is draining, and the third is down."""
    with Cluster(tmp_path_factory.mktemp("nodes")) as cluster:
        httpx.patch(f"{cluster.urls[0]}/set", json={"values": {"k": "v"}}, trust_env=False).raise_for_status()
        with socket.create_connection(("127.0.0.1", cluster.nodes[0].redis_port), timeout=30) as redis:
            redis.sendall(b"GET k\r\nINCR k\r\nQUIT\r\n")
            assert b"-ERR" in redis.makefile("rb").read()
        cluster.until_equal()
        cluster.nodes[1].drain(True)
        cluster.nodes[2].kill()
        yield cluster


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    directory, address = tmp_path_factory.mktemp("prometheus"), f"127.0.0.1:{free_ports(1)[0]}"
    targets = [f"127.0.0.1:{node.port}" for node in cluster.nodes]
    jobs = [{"job_name": job, "static_configs": [{"targets": targets, "labels": JOBS[job]}]} for job in JOBS]
    rules = [str(ROOT / "deploy/prometheus/alerts.yml")]
    config = {"global": {"scrape_interval": "1s"}, "rule_files": rules, "scrape_configs": jobs}
    (directory / "prometheus.yml").write_text(json.dumps(config))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]

    def has_rates() -> bool | None:
        assert process.poll() is None, "Prometheus ended"
        try:
            client.get(f"http://{address}/-/ready").raise_for_status()
        except httpx.HTTPError:
            return None
        return len(query(client, "count_over_time(causeway_build_info[1m]) > 1")) == 2 * len(JOBS) or None

    with (
        httpx.Client(base_url=f"http://{address}/api/v1", trust_env=False, timeout=30) as client,
        subprocess.Popen(["prometheus", *options], cwd=directory) as process,
    ):
        try:
            until(has_rates)
            yield client
        finally:
            process.kill()


def test_alerts_are_on_panels_with_their_metrics_and_thresholds(prometheus: httpx.Client) -> None:
    groups = get(prometheus, "rules", type="alert")["groups"]
    alerts = {rule["name"]: rule["query"] for group in groups for rule in group["rules"]}
    assert [name for name, expression in alerts.items() if "cluster" not in expression] == ["CausewayNotScraped"]
    assert len(alerts) > 10
    named = {title: re.findall(r"Causeway\w+", panel.get("description", "")) for title, panel in PANELS.items()}
    assert {name for names in named.values() for name in names} == set(alerts)
    for name, expression in alerts.items():
        panels = [PANELS[title] for title, names in named.items() if name in names]
        shown = " ".join(target["expr"] for panel in panels for target in panel["targets"])
        assert set(re.findall(METRIC, expression)) <= set(re.findall(METRIC, shown)), name
        fields = [panel["fieldConfig"]["defaults"] for panel in panels]
        lines = [field["thresholds"] for field in fields if "thresholdsStyle" in field.get("custom", {})]
        products = re.findall(r"[<>] ([\d.]+(?: \* [\d.]+)*)", expression)
        thresholds = {math.prod(map(float, product.split("*"))) for product in products}
        thresholds |= {1 / int(divisor) for divisor in re.findall(r"[<>] causeway_\w+ / (\d+)", expression)}
        assert thresholds - {0} == {line["steps"][1]["value"] for line in lines} - {0}, name


@pytest.mark.parametrize("job", JOBS)
def test_queries_use_exported_metrics_of_the_selected_nodes(prometheus: httpx.Client, job: str) -> None:
    assert len(TARGETS) > 30
    for title, target in TARGETS:
        selectors = re.findall(METRIC + r"(?:\{.*?\})?", target["expr"])
        assert selectors, title
        for selector in selectors:
            assert FILTER in selector, title
            assert query(prometheus, selector, job), f"{title}: no node exports {selector}"


@pytest.mark.parametrize("job", JOBS)
def test_queries_return_series_with_distinct_legends(prometheus: httpx.Client, job: str) -> None:
    for title, target in TARGETS:
        query(prometheus, target["expr"], job)
        # Some panels hide the series that are 0.
        series = query(prometheus, target["expr"].replace(" > 0", ""), job)
        assert series, title
        if labels := re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")):
            legends = {tuple(one["metric"][label] for label in labels) for one in series}
            assert len(legends) == len(series), title


def test_state_panel_names_the_state_of_each_node(prometheus: httpx.Client, cluster: Cluster) -> None:
    names = PANELS["State"]["fieldConfig"]["defaults"]["mappings"][0]["options"]
    series = query(prometheus, PANELS["State"]["targets"][0]["expr"])
    states = {f"http://{one['metric']['instance']}": names[one["value"][1]]["text"] for one in series}
    assert [states[url] for url in cluster.urls] == ["serving", "draining", "down"]


def test_variables_offer_the_targets(prometheus: httpx.Client) -> None:
    counts = {}
    for variable in DASHBOARD["templating"]["list"]:
        if match := re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]):
            counts[variable["name"]] = len(
                {one["metric"][match[2]] for one in query(prometheus, match[1], "kubernetes")}
            )
    # The third node has never responded.
    assert counts == {"job": len(JOBS), "namespace": 1, "cluster": 1, "instance": 2}
