"""What the real cluster of scenarios.py does not show: other versions, network policies, monitoring, wrong values."""

import json
import re
import subprocess
from typing import Any

import kubernetes_validate
import pytest
import yaml

from readme import ROOT

CHART = ROOT / "deploy/helm/causeway"
OLDEST = "1.30"
NODES = {"matchLabels": {"app.kubernetes.io/name": "shop-causeway"}}
OTHER_SITE = [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
EVERYTHING = {
    "image": {"pullSecrets": ["registry"]},
    "joining": 1,
    "removed": [2],
    "storage": {"className": "fast"},
    "scheduling": {
        "minHosts": 3,
        "affinity": {"podAntiAffinity": {}},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "storage", "operator": "Exists"}],
        "priorityClassName": "high",
    },
    "podLabels": {"team": "shop"},
    "podAnnotations": {"team": "shop"},
    "service": {"annotations": {"team": "shop"}},
    "redis": {"advertise": "n{id}.example.org:6379", "sentinel": {"enabled": True, "advertise": "example.org:263{id}"}},
    "tls": {"secretName": "tls"},
    "tokens": {"secretName": "tokens"},
    "backup": {"enabled": True, "keep": "30d"},
    "follower": {"enabled": True},
    "restoreFile": "first.backup",
    "monitoring": {part: {"enabled": True} for part in ["serviceMonitor", "prometheusRule", "dashboard"]},
    "site": {
        "firstId": 10,
        "peers": {"0": "east.example.org:7100"},
        "expose": {"enabled": True, "annotations": {"name": "n{id}"}, "loadBalancerSourceRanges": ["192.0.2.0/24"]},
    },
    "networkPolicy": {"sites": OTHER_SITE, "egress": [{"ports": [{"port": 4317}]}]},
    "settings": {"CAUSEWAY_CACHE_BYTES": 1 << 30, "CAUSEWAY_LOG_FORMAT": "pretty"},
}

Documents = dict[tuple[str, str], Any]


def template(values: Any, *options: str) -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", "shop", str(CHART), "--kube-version", OLDEST, "--values", "-", *options]
    values = {"tokens": {"secretName": "tokens"}} | values
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def documents(done: subprocess.CompletedProcess[str]) -> Documents:
    assert (done.returncode, done.stderr) == (0, "")
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(done.stdout)}


def container(rendered: Documents) -> Any:
    (nodes,) = (document for (kind, _), document in rendered.items() if kind == "StatefulSet")
    return nodes["spec"]["template"]["spec"]["containers"][0]


def variables(rendered: Documents) -> dict[str, Any]:
    listed = container(rendered)["env"]
    values = {variable["name"]: variable.get("value") for variable in listed}
    assert len(values) == len(listed), "server-side apply refuses a name that is listed twice"
    return values


def assert_valid(rendered: Documents) -> None:
    for document in rendered.values():
        if document["apiVersion"] != "monitoring.coreos.com/v1":
            for version in [OLDEST, kubernetes_validate.latest_version()]:
                kubernetes_validate.validate(document, version, strict=True)


@pytest.fixture(scope="module")
def everything() -> Documents:
    return documents(template(EVERYTHING, "--namespace", "west"))


def test_chart_fits_the_oldest_and_newest_kubernetes(everything: Documents) -> None:
    assert_valid(everything)


@pytest.mark.parametrize(
    ("version", "min_ready", "delay"),
    [(OLDEST, 10, 10), (OLDEST, 0, 5), ("1.33.5-gke.1", 60, 60), ("1.34.0-eks-1", 60, 5), ("1.35.0", 60, 5)],
)
def test_stopping_pod_waits_where_min_ready_seconds_is_ignored(version: str, min_ready: int, delay: int) -> None:
    rendered = documents(template({"minReadySeconds": min_ready}, "--kube-version", version))
    nodes = rendered["StatefulSet", "shop-causeway"]["spec"]
    assert container(rendered)["lifecycle"]["preStop"]["sleep"]["seconds"] == delay
    assert nodes["template"]["spec"]["terminationGracePeriodSeconds"] == delay + 10
    assert nodes["minReadySeconds"] == min_ready
    assert nodes["podManagementPolicy"] == "Parallel", "an upgrade can't change this field"
    for service in "shop-causeway-0", "shop-causeway-nodes":
        assert rendered["Service", service]["spec"]["publishNotReadyAddresses"], "peers must reach a stopping pod"


def test_example_overlay_is_valid_and_its_settings_apply() -> None:
    command = ["kubectl", "kustomize", str(ROOT / "deploy/kubernetes/overlays/example")]
    rendered = documents(subprocess.run(command, capture_output=True, text=True))
    assert_valid(rendered)
    settings = rendered["ConfigMap", container(rendered)["envFrom"][0]["configMapRef"]["name"]]["data"]
    assert {"CAUSEWAY_PEERS", "CAUSEWAY_CACHE_BYTES"} <= settings.keys()
    assert not settings.keys() & variables(rendered).keys()


def test_kustomizations_name_all_their_files() -> None:
    for kustomization in (ROOT / "deploy/kubernetes").rglob("kustomization.yaml"):
        listed = yaml.safe_load(kustomization.read_text())
        named = {*listed.get("resources", []), *(patch["path"] for patch in listed.get("patches", []))}
        files = {file.name for file in kustomization.parent.glob("*.yaml")} - {kustomization.name}
        assert files == {name for name in named if name.endswith(".yaml")}


def test_chart_has_the_version_of_the_product() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    assert chart["version"] == chart["appVersion"] == version


def test_settings_are_derived(everything: Documents) -> None:
    settings = variables(everything)
    own = [f"{node}=https://shop-causeway-{node}.west.svc:7000" for node in range(10, 14)]
    assert settings["CAUSEWAY_PEERS"].split(",") == [*own, "0=https://east.example.org:7100"]
    assert settings["CAUSEWAY_REMOVED"] == "2"
    assert (settings["CAUSEWAY_CACHE_BYTES"], settings["CAUSEWAY_LOG_FORMAT"]) == ("1073741824", "pretty")
    assert everything["Service", "shop-causeway-11-peer"]["metadata"]["annotations"] == {"name": "n11"}


def test_settings_stay_text() -> None:
    settings = {"OTEL_RESOURCE_ATTRIBUTES": 'a=$(HOME),b=$$,c="x": #y', "OTEL_SERVICE_NAME": "shop"}
    found = variables(documents(template({"cluster": "007", "settings": settings})))
    assert found["OTEL_RESOURCE_ATTRIBUTES"] == 'a=$$(HOME),b=$$$$,c="x": #y'
    assert found["CAUSEWAY_CLUSTER"] == "007"


@pytest.mark.parametrize(("size", "quantity"), [("256Mi", "256Mi"), ("256MiB", "256Mi"), ("1.5 GB", "1.5G")])
def test_sizes_take_units(size: str, quantity: str) -> None:
    rendered = documents(template({"settings": {"CAUSEWAY_CACHE_BYTES": size}, "storage": {"size": size}}))
    assert variables(rendered)["CAUSEWAY_CACHE_BYTES"] == size
    (claim,) = rendered["StatefulSet", "shop-causeway"]["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == quantity


def test_clients_reach_the_optional_sentinel_port(everything: Documents) -> None:
    assert "sentinel" not in str(documents(template({}))).lower()
    assert variables(everything)["CAUSEWAY_SENTINEL_ADVERTISE"] == "example.org:263$(CAUSEWAY_NODE_ID)"
    rules = everything["NetworkPolicy", "shop-causeway"]["spec"]["ingress"]
    admitted = [rule["from"] for rule in rules if {"port": "sentinel"} in rule["ports"]]
    assert admitted == [[{"podSelector": {"matchLabels": {"causeway-client": "true"}}}]]


@pytest.mark.parametrize(
    ("value", "databases"),
    [("all", "all"), ([0, 15], "0,15"), ("0, 2", "0,2"), (0, "0"), ("none", "none"), ([], "none")]
    + [(unset, None) for unset in ("", None)],
)
def test_ordered_databases_reach_the_nodes(value: Any, databases: str | None) -> None:
    settings = variables(documents(template({"redis": {"ordered": value}})))
    assert settings.get("CAUSEWAY_REDIS_ORDERED") == databases
    assert "CAUSEWAY_REDIS_ORDERED_MAJORITY" not in settings


def test_nodes_choose_the_ordered_databases_by_default() -> None:
    assert "CAUSEWAY_REDIS_ORDERED" not in variables(documents(template({})))


def test_ordered_none_needs_no_redis_port() -> None:
    values = {"redis": {"ordered": "none", "enabled": False, "cache": "all"}}
    assert variables(documents(template(values)))["CAUSEWAY_REDIS_ORDERED"] == "none"


@pytest.mark.parametrize(("size", "setting"), [("256Mi", "256Mi"), (2 << 30, "2147483648"), ("", None)])
def test_caches_reach_the_nodes(size: str | int, setting: str | None) -> None:
    settings = variables(documents(template({"redis": {"ordered": "all", "cache": [1, 2], "cacheMaxBytes": size}})))
    assert (settings["CAUSEWAY_REDIS_CACHE"], settings.get("CAUSEWAY_REDIS_CACHE_MAX_BYTES")) == ("1,2", setting)


@pytest.mark.parametrize(
    ("sessions", "setting"), [(0, "0"), ([3, 4], "3,4"), ("all", "all"), ("none", "none"), ([], "none"), (None, None)]
)
def test_session_databases_reach_the_nodes(sessions: object, setting: str | None) -> None:
    settings = variables(documents(template({"redis": {"ordered": "all", "sessions": sessions}})))
    assert settings.get("CAUSEWAY_REDIS_SESSIONS") == setting


def test_nodes_keep_their_session_databases_by_default() -> None:
    assert "CAUSEWAY_REDIS_SESSIONS" not in variables(documents(template({})))


def test_only_a_new_cluster_reads_the_newest_value_by_default() -> None:
    assert variables(documents(template({})))["CAUSEWAY_RESOLVE"] == "newest"
    chosen = {"CAUSEWAY_RESOLVE": "arrival"}
    assert chosen.items() <= variables(documents(template({"settings": chosen}))).items()
    assert "CAUSEWAY_RESOLVE" not in variables(documents(template({}, "--is-upgrade")))


@pytest.mark.parametrize(
    "values",
    [
        {"tokens": {"secretName": ""}, "settings": {"CAUSEWAY_ALLOW_ANONYMOUS": 1}},
        {"service": {"type": "LoadBalancer"}, "tls": {"secretName": "tls"}},
        {"service": {"type": "NodePort"}, "site": {"expose": {"enabled": True}}, "tls": {"allowPlaintext": True}},
        {"site": {"expose": {"enabled": True, "type": "ClusterIP"}}},
    ],
)
def test_ports_are_opened_on_request(values: Any) -> None:
    assert_valid(documents(template(values)))


@pytest.mark.parametrize("renames", [True, False])
def test_restore_renames_a_cluster_only_on_request(renames: bool) -> None:
    job = documents(template({"restoreFile": "a.backup", "restoreRenames": renames}))["Job", "shop-causeway-restore"]
    (restore,) = job["spec"]["template"]["spec"]["containers"]
    assert restore["env"] == [{"name": "CAUSEWAY_CLUSTER", "value": "causeway"}]
    assert ("--cluster=causeway" in restore["args"]) == renames


def test_ordered_majority_counts_the_nodes_of_all_sites() -> None:
    values = {"replicas": 1, "site": {"peers": {"10": "west:7000", "20": "south:7000"}}}
    settings = variables(documents(template(values, "--set", "redis.ordered={0,2},redis.orderedMajority=true")))
    assert (settings["CAUSEWAY_REDIS_ORDERED"], settings["CAUSEWAY_REDIS_ORDERED_MAJORITY"]) == ("0,2", "1")


def test_only_nodes_and_sites_reach_the_peer_port(everything: Documents) -> None:
    policies = [document["spec"] for (kind, _), document in everything.items() if kind == "NetworkPolicy"]
    assert all(policy["podSelector"] == NODES for policy in policies)
    rules = [rule for policy in policies for rule in policy["ingress"]]
    assert all(rule["from"] and rule["ports"] for rule in rules)
    peers = [rule["from"] for rule in rules if {"port": "peers"} in rule["ports"]]
    assert peers == [[{"podSelector": NODES}], OTHER_SITE]
    egress = everything["NetworkPolicy", "shop-causeway"]["spec"]["egress"]
    assert {"to": OTHER_SITE, "ports": [{"port": 7000}, {"port": 7100}]} in egress


def test_job_deletes_backups_only_on_request(everything: Documents) -> None:
    job = ("CronJob", "shop-causeway-backup")
    assert "'--keep', '30d'" in str(everything[job])
    assert "--keep" not in str(documents(template({"backup": {"enabled": True}}))[job])


def test_follower_reaches_all_nodes_of_its_site(everything: Documents) -> None:
    pod = everything["Deployment", "shop-causeway-follower"]["spec"]["template"]
    nodes = ",".join(f"https://shop-causeway-{node}.west.svc:8000" for node in range(10, 14))
    assert {"name": "CAUSEWAY_NODE", "value": nodes} in pod["spec"]["containers"][0]["env"]
    rule = {"from": [{"podSelector": {"matchLabels": pod["metadata"]["labels"]}}], "ports": [{"port": "clients"}]}
    assert rule in everything["NetworkPolicy", "shop-causeway"]["spec"]["ingress"]


def test_follower_is_optional() -> None:
    assert "follower" not in str(documents(template({})))
    assert "--keep" not in str(documents(template({"follower": {"enabled": True, "keep": ""}})))


@pytest.mark.parametrize("trial", [True, False])
def test_trial_of_a_restore_uses_no_volume_of_a_node(trial: bool) -> None:
    rendered = documents(template({"restoreArchive": {"moment": "", "trial": trial}}))
    assert_valid(rendered)
    assert "shop-causeway-archive" in str(rendered["Job", "shop-causeway-restore"])
    assert ("data-shop-causeway-0" in str(rendered)) != trial


def test_prometheus_scrapes_each_node_once(everything: Documents) -> None:
    monitor = everything["ServiceMonitor", "shop-causeway"]["spec"]
    wanted = monitor["selector"]["matchLabels"].items()
    services = {name: each for (kind, name), each in everything.items() if kind == "Service"}
    assert [name for name, each in services.items() if wanted <= each["metadata"]["labels"].items()] == [
        "shop-causeway-nodes"
    ]
    assert [endpoint["port"] for endpoint in monitor["endpoints"]] == ["clients"]


def test_alerts_and_dashboard_arrive_unchanged(everything: Documents) -> None:
    alerts = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text())
    assert everything["PrometheusRule", "shop-causeway"]["spec"] == alerts
    dashboard = everything["ConfigMap", "shop-causeway-dashboard"]["data"]["causeway.json"]
    assert json.loads(dashboard) == json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"tokens": {"secretName": ""}}, "set tokens.secretName"),
        ({"tokens": {"secretName": ""}, "settings": {"CAUSEWAY_ALLOW_ANONYMOUS": 0}}, "set tokens.secretName"),
        ({"service": {"type": "LoadBalancer"}}, "service.type exposes a port"),
        ({"site": {"expose": {"enabled": True}}}, "site.expose exposes a port"),
        ({"replicaCount": 5}, "replicaCount"),
        ({"replicas": "three"}, "replicas"),
        ({"replicas": 0}, "has no node"),
        ({"storage": {"size": "10 gigs"}}, "size"),
        ({"backup": {"enable": True}}, "enable"),
        ({"backup": {"keep": 7}}, "keep"),
        ({"follower": {"keep": "0d"}}, "keep"),
        ({"follower": {"maxAge": ""}}, "maxAge"),
        ({"redis": {"advertise": "the-same-for-all:6379"}}, "advertise"),
        ({"redis": {"enabled": False, "sentinel": {"enabled": True}}}, "needs the Redis port"),
        ({"redis": {"advertise": "host:639{id}", "sentinel": {"enabled": True}}}, "redis.sentinel.advertise"),
        ({"redis": {"ordered": True}}, "ordered"),
        ({"redis": {"ordered": [16]}}, "ordered"),
        ({"redis": {"ordered": "all,1"}}, "ordered"),
        ({"redis": {"ordered": 0, "enabled": False}}, "needs the Redis port"),
        ({"redis": {"ordered": [0, 1], "cache": 1}}, "database 1 is in"),
        ({"redis": {"ordered": [2, 3], "sessions": 3}}, "database 3 is in redis.ordered and in redis.sessions"),
        ({"redis": {"cache": "all", "sessions": "3, 4"}}, "database 3 is in redis.cache and in redis.sessions"),
        ({"redis": {"cache": 0, "sessions": "all"}}, "database 0 is in redis.cache and in redis.sessions"),
        ({"redis": {"sessions": [16]}}, "sessions"),
        ({"settings": {"CAUSEWAY_REDIS_SESSIONS": "3"}}, "CAUSEWAY_REDIS_SESSIONS"),
        ({"redis": {"cacheMaxBytes": "much"}}, "cacheMaxBytes"),
        ({"redis": {"orderedMajority": True}}, "needs ordered databases"),
        ({"redis": {"ordered": "none", "orderedMajority": True}}, "needs ordered databases"),
        ({"redis": {"ordered": [], "orderedMajority": True}}, "needs ordered databases"),
        ({"redis": {"ordered": "all", "orderedMajority": True}, "removed": [2]}, "three nodes"),
        ({"settings": {"CAUSEWAY_REDIS_ORDERED": "all"}}, "CAUSEWAY_REDIS_ORDERED"),
        ({"settings": {"CAUSEWAY_SENTINEL_LISTEN": "0.0.0.0:1"}}, "CAUSEWAY_SENTINEL_LISTEN"),
        ({"podLabels": {"app.kubernetes.io/name": "other"}}, "app.kubernetes.io/name"),
        ({"settings": {"CAUSEWAY_PEERS": "0=http://a:1"}}, "CAUSEWAY_PEERS"),
        ({"settings": {"cache_bytes": 1}}, "cache_bytes"),
        ({"site": {"peers": {"10": "http://west:7000"}}}, "peers"),
        ({"site": {"peers": {"west": "west:7000"}}}, "west"),
        ({"site": {"peers": {"2": "west:7000"}}}, "belongs to this site"),
        ({"site": {"peers": {"10": "west:7000"}}, "removed": [10]}, "both in"),
        ({"removed": [1]}, "only the highest"),
        ({"removed": [3], "joining": 1}, "while others are joining"),
    ],
)
def test_wrong_values_are_refused(values: Any, reason: str) -> None:
    done = template(values)
    assert done.returncode != 0 and reason in done.stderr, done.stderr
