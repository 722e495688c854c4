"""Each shard is a release of the chart, and all of them have the same map."""

import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

import readme
from test_chart import OLDEST, assert_valid, documents, template, variables

SETTING = "CAUSEWAY_REDIS_SHARDS"
ONE = "one=shop-causeway-shard.west.svc:6379/0-8191"
TWO = "two=two.example.org:7002/8192-16383"
# With these functions, the README's commands need no Kubernetes.
OFFLINE = f"""
    kubectl() {{ echo "$*" >>kubectl.log; }}
    helm() {{ command helm template "${{@:2}}" --namespace causeway --kube-version {OLDEST}; }}
"""


def shard(shards: Any, cluster: str = "one", **redis: Any) -> subprocess.CompletedProcess[str]:
    return template({"cluster": cluster, "redis": {"shards": shards, **redis}}, "--namespace", "west")


def even_map(count: int) -> list[str]:
    return [f"s{n}=s{n}:1/{n * 16384 // count}-{(n + 1) * 16384 // count - 1}" for n in range(count)]


@pytest.mark.parametrize("shards", [[ONE, TWO], f"{ONE},{TWO}", f"{ONE},\n  {TWO},\n"])
def test_list_and_text_give_the_same_map(shards: Any) -> None:
    assert variables(documents(shard(shards)))[SETTING] == f"{ONE},{TWO}"


@pytest.mark.parametrize(
    "shards",
    [
        ["s0=[fd00::1]:7001/0-16383"],
        ["s1=b:1/10000-16383", "s0=a:1/0-0", "s2=a:2/1-9999"],
        ["s0=shop-causeway-0.west.svc:6379/0-16383"],
        even_map(256),
    ],
)
def test_valid_map_reaches_the_nodes(shards: list[str]) -> None:
    assert variables(documents(shard(shards, "s0")))[SETTING] == ",".join(shards)


@pytest.mark.parametrize("unset", ["", [], None])
def test_release_without_a_map_is_no_shard(unset: Any) -> None:
    rendered = documents(shard(unset))
    assert SETTING not in variables(rendered)
    assert ("Service", "shop-causeway-shard") not in rendered


def test_service_keeps_a_client_at_one_ready_pod() -> None:
    values = {"cluster": "one", "redis": {"shards": [ONE, TWO]}, "service": {"type": "LoadBalancer"}}
    rendered = documents(template(values, "--set", "tls.secretName=tls"))
    assert rendered["Service", "shop-causeway-shard"]["spec"] == {
        "selector": rendered["StatefulSet", "shop-causeway"]["spec"]["selector"]["matchLabels"],
        "sessionAffinity": "ClientIP",
        "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 86400}},
        "ports": [{"name": "redis", "port": 6379, "targetPort": "redis"}],
    }


def test_shards_of_the_readme_share_all_but_their_secrets(tmp_path: Path) -> None:
    (tmp_path / "deploy").symlink_to(readme.ROOT / "deploy")
    for name in "values.yaml", "shards.yaml":
        (tmp_path / name).write_text(yaml.safe_dump(readme.FILES[name]))
    command = ["bash", "-euo", "pipefail", "-c", OFFLINE + readme.BLOCKS["Shards", 0]]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    rendered = documents(done)
    assert len(rendered) == len(list(yaml.safe_load_all(done.stdout))), "two releases have a resource in common"
    assert_valid(rendered)
    entries = readme.FILES["shards.yaml"]["redis"]["shards"]
    for entry in entries:
        cluster, _, address = entry.partition("=")
        service = rendered["Service", address.partition(".causeway.svc:6379/")[0]]
        nodes = ("StatefulSet", service["spec"]["selector"]["app.kubernetes.io/name"])
        settings = variables({nodes: rendered[nodes]})
        assert (settings["CAUSEWAY_CLUSTER"], settings[SETTING]) == (cluster, ",".join(entries))
        volumes = rendered[nodes]["spec"]["template"]["spec"]["volumes"]
        own, *shared = (volume["secret"]["secretName"] for volume in volumes)
        assert shared == ["causeway-tls", "causeway-tokens"]
        assert f"create secret generic {own} --from-file secret=secret-{cluster}\n" in (
            (tmp_path / "kubectl.log").read_text()
        )
    assert len({file.read_text() for file in tmp_path.glob("secret-*")}) == len(entries)


@pytest.mark.parametrize(
    ("shards", "reason"),
    [
        ({"one": "a:1/0-16383"}, "shards"),
        ("one=a/0-16383", "CLUSTER=HOST:PORT/FIRST-LAST"),
        (f"{ONE}\n{TWO}", "CLUSTER=HOST:PORT/FIRST-LAST"),
        ("two=a:1/0-16383", "lacks the cluster 'one'"),
        ([ONE], "no shard for slot 8192"),
        ("one=a:1/1-16383", "no shard for slot 0"),
        ([ONE, "two=b:1/8193-16383"], "no shard for slot 8192"),
        ([ONE, "two=b:1/8191-16383"], "two shards for slot 8191"),
        ([ONE, "two=b:1/8192-16384"], "within 0-16383 for two"),
        ([ONE, "two=b:1/16383-8192"], "within 0-16383 for two"),
        ([ONE, "one=b:1/8192-16383"], "twice"),
        ("one=a:1/0-8191,two=A:1/8192-16383", "twice"),
        (even_map(257), "at most 256"),
        ("one=a:1/0-0,two=shop-causeway-shard.west:6379/1-16383", "leads to this release for two"),
        ("one=shop-causeway-shard.west.svc:7001/0-16383", "is shop-causeway-shard.west.svc:6379"),
        ("one=shop-causeway.west.svc:6379/0-16383", "is shop-causeway-shard.west.svc:6379"),
        ("one=shop-causeway-nodes.west.svc.cluster.local:6379/0-16383", "is shop-causeway-shard.west.svc:6379"),
    ],
)
def test_wrong_map_is_refused(shards: Any, reason: str) -> None:
    done = shard(shards)
    assert done.returncode != 0 and reason in done.stderr, done.stderr


def test_map_needs_the_redis_port() -> None:
    assert "needs the Redis port" in shard([ONE, TWO], enabled=False).stderr


def test_only_a_single_shard_may_have_the_sentinel_port() -> None:
    assert "rejects SENTINEL" in shard([ONE, TWO], sentinel={"enabled": True}).stderr
    assert shard("one=a:1/0-16383", sentinel={"enabled": True}).returncode == 0


def test_settings_can_not_have_the_map() -> None:
    done = template({"settings": {SETTING: "causeway=a:1/0-16383"}})
    assert done.returncode != 0 and SETTING in done.stderr, done.stderr
