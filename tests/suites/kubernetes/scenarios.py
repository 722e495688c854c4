"""Runs the commands of deploy/kubernetes/README.md on a real Kubernetes: `scenarios.py IMAGE SCRATCH [SCENARIO...]`.

`tests/run pods` starts it in the cluster's network. The cluster has the image, also with the tag `next`.
The tag `previous` is the last release, and SCRATCH/previous-files has that release's directory `deploy`.
The scenarios mostly wait, so several run at once, in namespaces.
"""

import json
import os
import re
import shutil
import signal
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import readme
from load import Clients
from operator_shell import REQUESTS, Shell, blocks_run, until

UPGRADE = "helm upgrade causeway deploy/helm/causeway --reuse-values"
INSTALL_PREVIOUS = (
    "helm install causeway ../previous-files/deploy/helm/causeway --values values.yaml --wait --set tokens.secretName="
)
ANONYMOUS = "settings.CAUSEWAY_ALLOW_ANONYMOUS=1"
# A node that gets too little CPU takes its peers for away.
AT_ONCE = 3
NewShell = Callable[[str], Shell]


def until_ready(shell: Shell, pod: str) -> None:
    shell.run(f"kubectl wait pod/{pod} --for create; kubectl wait pod/{pod} --for condition=Ready --timeout 5m")


def evict(shell: Shell, pod: str) -> None:
    """Evicts a pod as `kubectl drain` does: as soon as the disruption budget allows it."""
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    command = f"kubectl create --raw /api/v1/namespaces/{shell.namespace}/pods/{pod}/eviction -f - <<<'{eviction}'"
    until(f"{pod} is evicted", lambda: shell.attempt(command).returncode == 0)


def evictions(new_shell: NewShell) -> None:
    shell = new_shell("causeway")
    assert shell.follow("Install").endswith("hello")
    clients = Clients(shell).seeded()
    with clients.under_load():
        for node in range(3):
            evict(shell, f"causeway-{node}")
        until("all pods are ready", lambda: sum(pod.is_ready for pod in clients.current_pods()) == 3)
        shell.say("three evictions")
    with clients.under_load():
        volume = shell.volumes()["data-causeway-1"]
        shell.follow("A lost volume")
        until_ready(shell, "causeway-1")
        assert shell.volumes()["data-causeway-1"] != volume
    with clients.under_load():
        shell.follow("Upgrade")
    history = shell.run("kubectl get controllerrevisions --output yaml")
    assert f"{shell.repository}:next" in history
    shell.run(UPGRADE)
    assert "value: newest" in shell.run("kubectl get statefulset/causeway --output yaml")


def container_status(shell: Shell, pod: str) -> Any:
    """Returns the status of the pod's container, which is empty while there is none."""
    query = "jsonpath={.status.containerStatuses[0]}"
    return json.loads(shell.run(f"kubectl get pod/{pod} --ignore-not-found --output '{query}'") or "{}")


def crash(shell: Shell, pod: str) -> None:
    """Kills the pod's process, and waits until it is ready again. The image has no `kill`."""
    before = container_status(shell, pod)
    container = before["containerID"].rpartition("/")[2]
    (cgroup,) = shell.attempt(f"grep --files-with-matches {container} /proc/[0-9]*/cgroup").stdout.split()
    os.kill(int(Path(cgroup).parent.name), signal.SIGKILL)
    until(f"{pod} has restarted", lambda: container_status(shell, pod)["restartCount"] > before["restartCount"])
    until(f"{pod} is ready", lambda: container_status(shell, pod)["ready"])


def set_invalid_size(shell: Shell, options: str = "") -> None:
    shell.run(f"{UPGRADE} --set settings.CAUSEWAY_CACHE_BYTES=lots {options}")
    until("causeway-2 refuses the setting", lambda: "lots" in shell.attempt("kubectl logs causeway-2").stdout)


def recreate_old_pods(shell: Shell) -> None:
    for pod in ["causeway-1", "causeway-0"]:
        shell.run(f"kubectl delete pod {pod}")
        until_ready(shell, pod)


def roll_back(shell: Shell, clients: Clients) -> None:
    """Rolls back an update that has stopped at the last pod. The other pods must keep running."""
    pods = clients.current_pods()
    assert [pod.is_ready for pod in pods] == [True, True, False]
    with clients.under_load():
        shell.follow("Settings", 1)
    after = clients.current_pods()
    assert after[:2] == pods[:2] and after[2].is_ready


def invalid_settings(new_shell: NewShell) -> None:
    shell = new_shell("settings")
    shell.install()
    clients = Clients(shell).seeded()
    set_invalid_size(shell)
    crash(shell, "causeway-1")
    roll_back(shell, clients)

    set_invalid_size(shell, "--set canary=true")
    recreate_old_pods(shell)
    shell.refused(f"{UPGRADE} --set replicas=4", "set canary=false")
    roll_back(shell, clients)


def released_chart(new_shell: NewShell) -> None:
    shell = new_shell("released")
    shell.prepare()
    # The old chart runs today's image, which needs the permission.
    shell.run(f"{INSTALL_PREVIOUS},{ANONYMOUS}")
    clients = Clients(shell).seeded()
    shell.refused(f"{UPGRADE} --set settings.CAUSEWAY_ALLOW_ANONYMOUS=0", "set tokens.secretName")
    shell.refused(f"{UPGRADE} --set replicas=4", "set `joining` first")
    shell.refused("deploy/kubernetes/restore-backup mistyped.backup", "No such file")
    set_invalid_size(shell)
    crash(shell, "causeway-1")
    roll_back(shell, clients)

    set_invalid_size(shell, "--set canary=true")
    recreate_old_pods(shell)
    shell.run(f"{UPGRADE} --set settings.CAUSEWAY_CACHE_BYTES=100000000; kubectl rollout status statefulset/causeway")
    with clients.under_load():
        shell.follow("Settings", 0)
    for node in range(3):
        assert "value: 256Mi" in shell.run(f"kubectl get pod/causeway-{node} --output yaml")
    shell.run(UPGRADE)
    assert "CAUSEWAY_RESOLVE" not in shell.run("kubectl get statefulset/causeway --output yaml")


def upgrade_of_last_release(new_shell: NewShell) -> None:
    """Upgrades the last release's chart and image, whose clients have no tokens, as upgrading.md says."""
    shell = new_shell("upgrade")
    shell.prepare()
    (shell.directory / "admin").unlink()
    shell.run(f"{INSTALL_PREVIOUS},image.tag=previous")
    clients = Clients(shell).seeded()
    status, upgrade, _rollback = readme.BLOCKS["Upgrade", 0].splitlines()
    assert "primary: node" not in shell.run(status)
    shell.refused(upgrade, "set tokens.secretName")
    with clients.under_load():
        shell.run(f"{upgrade} --set {ANONYMOUS}")
        until("the databases are ordered", lambda: "primary: node" in shell.attempt(status).stdout)
    assert shell.run("kubectl get pods --output jsonpath={..containers..image}").count(":next") >= 3


def grow_and_shrink(shell: Shell, clients: Clients) -> None:
    volumes = shell.volumes()
    shell.refused(f"{UPGRADE} --set replicas=4", "set `joining` first")
    with clients.under_load():
        assert shell.follow("Scaling", 0).count("0,1,2,3") == 4
    assert shell.get("pvc data-causeway-3")["spec"]["resources"]["requests"]["storage"] == "100Gi"
    shell.refused(f"{UPGRADE} --set replicas=3", "acks=majority")
    shell.refused(f"{UPGRADE} --set 'replicas=3,removed={{3}}'", "acks=majority")
    with clients.under_load():
        shell.follow("Scaling", 1)
    assert shell.volumes() == volumes and len(clients.current_pods()) == 3


def scaling(new_shell: NewShell) -> None:
    shell = new_shell("scaling")
    shell.install()
    clients = Clients(shell).seeded()
    grow_and_shrink(shell, clients)
    with clients.under_load():
        shell.follow("Scaling", 2)
    grow_and_shrink(shell, clients)
    # One command may take the id out of `removed` and set `joining`.
    shell.run(f"{UPGRADE} --set-json 'removed=[]' --set joining=1 --wait")
    shell.refused("kubectl exec causeway-2 -- /causeway members", "node 3 has never responded")
    with clients.watching():
        shell.run(f"{UPGRADE} --set joining=0,replicas=4")
        until_ready(shell, "causeway-3")


def restore(shell: Shell, clients: Clients, heading: str) -> None:
    """Runs the second block below the heading, which must return all nodes to a backup that has every earlier write."""
    shell.run("kubectl exec causeway-0 -- /causeway set later value")
    volumes = shell.volumes()
    with clients.watching():
        shell.follow(heading, 1)
    assert volumes.items() & shell.volumes().items() == {("causeway-backups", volumes["causeway-backups"])}
    managers = shell.get("statefulset/causeway --show-managed-fields")["metadata"]["managedFields"]
    assert all(manager.get("subresource") != "scale" for manager in managers)
    pods = clients.current_pods()
    assert len(pods) == 3 and not any("later" in clients.keys(pod.address) for pod in pods)


def use_sentinel_port(clients: Clients) -> None:
    sentinels = clients.sentinels(26379)
    first = sentinels.sentinels[0]
    assert first.role()[0] == b"sentinel"
    others = {(f"causeway-{node}.{clients.shell.namespace}.svc", 26379) for node in [1, 2]}
    until(
        "node 0 lists the other Sentinel ports",
        lambda: {(each["ip"], each["port"]) for each in first.sentinel_sentinels("nearest")} == others,
    )
    assert sentinels.master_for("nearest").set("greeting", "hello")


def make_certificate(shell: Shell) -> None:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    shell.run(f"""
        {request} -subj /CN=authority -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign
        {request} -subj /CN=nodes -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
          -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
          -addext 'subjectAltName=DNS:*.{shell.namespace}.svc'""")


def add_tls(shell: Shell) -> None:
    make_certificate(shell)
    shell.follow("TLS and tokens")


def backups_with_tls_and_tokens(new_shell: NewShell) -> None:
    shell = new_shell("secure")
    shell.install("--set redis.sentinel.enabled=true")
    add_tls(shell)
    for token, status in [(None, 401), ((shell.directory / "metrics").read_text().strip(), 200)]:
        prometheus = Clients(shell)
        prometheus.token = token
        assert prometheus.ask(prometheus.service, "/metrics")[0] == status
    clients = Clients(shell).seeded()
    use_sentinel_port(clients)
    with clients.under_load():
        shell.run("kubectl delete pod causeway-0")
        until_ready(shell, "causeway-0")

    assert re.search(r"^first\.backup +\d+", shell.follow("Backups", 0), re.MULTILINE)
    volumes, pods = shell.volumes(), clients.current_pods()
    shell.refused("deploy/kubernetes/restore-backup mistyped.backup", "No such file")
    assert (shell.volumes(), clients.current_pods()) == (volumes, pods)
    restore(shell, clients, "Backups")
    # The script has scaled the StatefulSet. Helm must still be able to.
    shell.run(f"{UPGRADE} --set joining=1; {UPGRADE} --set joining=0,replicas=4")
    assert shell.get("statefulset/causeway")["spec"]["replicas"] == 4
    shell.run("helm uninstall causeway")
    assert volumes.keys() <= shell.volumes().keys()


def undo(new_shell: NewShell) -> None:
    shell = new_shell("undo")
    shell.install("--set replicas=2,backup.keep=1s")
    add_tls(shell)
    shell.follow("Undo", 0)
    causeway = "kubectl exec causeway-1 -- /causeway"
    shell.run(f"{causeway} set greeting hello --acks all --wait 30")
    assert Clients(shell).sentinels(6379).master_for("nearest").flushall()
    listing = readme.BLOCKS["Undo", 1].splitlines()[0]
    until("the archive has the flush", lambda: "FIRST DOT" in shell.run(listing))
    shell.environment["DOT"] = re.findall(r"\d+\.[0-9a-f]{16}\.\d+", shell.run(listing).partition("FIRST DOT")[2])[0]
    shell.follow("Undo", 1)
    until("the key is back", lambda: shell.attempt(f"{causeway} get greeting").stdout == "hello")

    shell.run(f"""
        {causeway} set greeting later
        kubectl create job old --from cronjob/causeway-backup
        kubectl wait job/old --for condition=Complete --timeout 5m""")
    volumes = shell.volumes()
    shell.refused("deploy/kubernetes/restore-backup --until 10m", "needs a date")
    shell.refused("deploy/kubernetes/restore-backup --until '2001-01-31 14:05Z'", "volumes are unchanged")
    assert volumes.items() <= shell.volumes().items()
    assert shell.get("deployment/causeway-follower")["spec"]["replicas"] == 1
    shell.follow("Undo", 2)
    assert shell.run(f"{causeway} get greeting") == "hello"
    shell.run("kubectl wait deployment/causeway-follower --for jsonpath={.status.readyReplicas}=1 --timeout 5m")

    files = shell.follow("Backups", 0)
    assert "first.backup" in files and "old.backup" not in files


def restore_without_release(new_shell: NewShell) -> None:
    """Applies the chart as Argo CD does, with values that the job of a restore must share with the nodes."""
    shell = new_shell("rendered")
    shell.prepare()
    scheduling = {"nodeSelector": {"kubernetes.io/os": "linux"}, "tolerations": [{"key": "db", "operator": "Exists"}]}
    values = {
        "replicas": 1,
        "cluster": "shop",
        "site": {"firstId": 10},
        "image": {"pullSecrets": ["registry"]},
        "storage": {"size": "20GB", "className": "standard"},
        "scheduling": scheduling,
    }
    shell.write("shop.yaml", values)
    shell.run("helm template shop deploy/helm/causeway --values values.yaml --values shop.yaml | kubectl apply -f -")
    until_ready(shell, "shop-causeway-10")
    causeway = "kubectl exec shop-causeway-10 -- /causeway"
    shell.run(f"""
        {causeway} set greeting earlier
        kubectl create job first --from cronjob/shop-causeway-backup
        kubectl wait job/first --for condition=Complete --timeout 5m
        {causeway} set greeting later""")
    shell.refused("deploy/kubernetes/restore-backup first.backup", "check the name of the release")
    shell.run("kubectl set env statefulset/shop-causeway CAUSEWAY_CLUSTER=other")
    shell.refused("deploy/kubernetes/restore-backup first.backup shop", "not of the cluster 'other'")
    shell.run("kubectl set env statefulset/shop-causeway CAUSEWAY_CLUSTER=shop")
    metadata = {"name": "data-shop-causeway-old-10", "labels": {"app.kubernetes.io/name": "shop-causeway"}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    shell.write("other.yaml", {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    shell.run("kubectl create --filename other.yaml")
    with ThreadPoolExecutor(1) as threads:
        job = threads.submit(shell.run, "kubectl wait job/shop-causeway-restore --for create --timeout 5m -o json")
        shell.run("deploy/kubernetes/restore-backup first.backup shop")
    pod = json.loads(job.result())["spec"]["template"]["spec"]
    assert scheduling.items() <= pod.items() and pod["imagePullSecrets"] == [{"name": "registry"}]
    assert shell.run(f"{causeway} get greeting") == "earlier"
    assert metadata["name"] in shell.volumes()
    assert shell.get("pvc/data-shop-causeway-10")["spec"]["resources"]["requests"]["storage"] == "20G"


def kustomize(new_shell: NewShell) -> None:
    shell = new_shell("kustomize")
    shell.prepare()
    manifests = shell.directory / "deploy/kubernetes"
    current = manifests.rename(shell.directory / "current")
    shutil.copytree(shell.directory.parent / "previous-files/deploy/kubernetes", manifests)
    (manifests / "overlays/mine").mkdir()
    images = [{"name": "causeway", "newName": shell.repository, "newTag": shell.tag}]
    changes = {
        "/spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable": "ScheduleAnyway",
        "/spec/template/spec/containers/0/resources/requests": REQUESTS,
    }
    patch = json.dumps([{"op": "replace", "path": path, "value": value} for path, value in changes.items()])
    # The old manifests have no tokens, and run today's image.
    settings = ["CAUSEWAY_RESOLVE=newest", "CAUSEWAY_ALLOW_ANONYMOUS=1"]
    overlay = {
        "namespace": shell.namespace,
        "resources": ["../../base"],
        "components": ["../../components/backup"],
        "images": images,
        "configMapGenerator": [{"name": "causeway", "behavior": "merge", "literals": settings}],
        "patches": [{"target": {"kind": "StatefulSet", "name": "causeway"}, "patch": patch}],
    }
    shell.write("deploy/kubernetes/overlays/mine/kustomization.yaml", overlay)
    shell.follow("Kustomize", 0)
    clients = Clients(shell).seeded()
    volumes = shell.volumes()

    shutil.copytree(current, manifests, dirs_exist_ok=True)
    with clients.watching(clients.write_to_service, clients.write_with_majority):
        shell.follow("Kustomize", 0)
    assert shell.volumes() == volumes
    assert shell.run("kubectl get pods --output yaml").count("path: /readyz/strict") == 3

    shell.run("kubectl create job first --from cronjob/causeway-backup")
    shell.run("kubectl wait job/first --for condition=Complete --timeout 5m")
    shell.refused(readme.BLOCKS["Kustomize", 1], "the image of the nodes")
    shell.write("deploy/kubernetes/restore/kustomization.yaml", {"resources": ["restore.yaml"], "images": images})
    restore(shell, clients, "Kustomize")

    volumes = shell.volumes()
    shell.run("sed -i s/100Gi/10Gi/ values.yaml")
    shell.refused(f"{readme.BLOCKS['Kustomize', 2].strip()} --set replicas=2", "set replicas=3")
    with clients.watching(clients.write_to_service, clients.write_with_majority):
        shell.follow("Kustomize", 2)
    assert shell.volumes() == volumes
    assert "envFrom" not in shell.get("pod/causeway-0")["spec"]["containers"][0]
    clients.find_services()
    with clients.under_load():
        until("a Redis client has written", lambda: clients.counts["Redis writes and reads"])


def sites(new_shell: NewShell) -> None:
    east, west = new_shell("east"), new_shell("west")
    east.install()
    west.run(f"""
        kubectl create namespace west
        cd {east.directory}
        kubectl create secret generic causeway-secret --from-file secret
        kubectl create secret generic causeway-tokens --from-file tokens --from-file admin""")
    for name in ["east.yaml", "west.yaml"]:
        # The cluster has no load balancers, so the names lead to the exposed Services themselves.
        text = re.sub(r"(\d)\.(east|west)\.example\.org", r"\1-peer.\2.svc", json.dumps(readme.FILES[name]))
        east.write(name, json.loads(text) | {"tls": {"allowPlaintext": True}})
    clients = Clients(east, west).seeded()
    with clients.watching(clients.write_to_service, clients.write_by_sentinel):
        east.follow("Sites")
    assert west.run("kubectl exec causeway-10 -- /causeway members").count("0,1,2,10,11,12") == 6
    with clients.under_load():
        west.run("kubectl delete pod causeway-11")
        until_ready(west, "causeway-11")
    west.refused(f"{UPGRADE} --set site.firstId=20", "can't change")


def shards(new_shell: NewShell) -> None:
    shell = new_shell("shards")
    shell.prepare()
    make_certificate(shell)
    shell.run(readme.BLOCKS["TLS and tokens", 0].partition("helm upgrade")[0])
    text = json.dumps(readme.FILES["shards.yaml"]).replace(".causeway.svc", f".{shell.namespace}.svc")
    shell.write("shards.yaml", json.loads(text) | {"replicas": 2})
    shell.follow("Shards")
    clients = Clients(shell)
    address = f"causeway-one-shard.{shell.namespace}.svc"
    until("both Services lead to a node", lambda: clients.reaches_all_shards(address))
    # Each client opens new connections. Without affinity, they would reach both nodes of a shard.
    nodes = set()
    for number in range(20):
        with clients.of_shards(address) as client:
            assert client.get(f"key/{number - 1}") == (b"value" if number else None)
            assert client.set(f"key/{number}", "value")
            nodes |= {client.info(target_nodes=shard)["run_id"] for shard in client.get_primaries()}
    assert len(nodes) == 2


def main(image: str, scratch: str, *names: str) -> None:
    scenarios = [
        kustomize,
        scaling,
        backups_with_tls_and_tokens,
        undo,
        evictions,
        released_chart,
        upgrade_of_last_release,
        sites,
        shards,
        invalid_settings,
        restore_without_release,
    ]

    def passes(scenario: Callable[[NewShell], None]) -> bool:
        shells: list[Shell] = []

        def new_shell(namespace: str) -> Shell:
            shells.append(Shell(namespace, Path(scratch), image))
            return shells[-1]

        try:
            scenario(new_shell)
        except Exception:
            state = "kubectl get pods,pvc; kubectl logs --selector app.kubernetes.io/name=causeway --prefix --tail 8"
            found = "".join(shell.attempt(state).stdout for shell in shells)
            print(f"{scenario.__name__} FAILED\n{traceback.format_exc()}{found}", flush=True)
            return False
        finally:
            for shell in shells:
                shell.attempt(f"kubectl delete namespace {shell.namespace} --wait=false")
        shells[0].say(f"{scenario.__name__} passed")
        return True

    with ThreadPoolExecutor(AT_ONCE) as threads:
        results = list(threads.map(passes, [each for each in scenarios if not names or each.__name__ in names]))
    if not results or not all(results):
        sys.exit("a scenario has failed")
    if not names and blocks_run != readme.BLOCKS.keys():
        sys.exit(f"no scenario runs these blocks of the README: {readme.BLOCKS.keys() - blocks_run}")


if __name__ == "__main__":
    main(*sys.argv[1:])
