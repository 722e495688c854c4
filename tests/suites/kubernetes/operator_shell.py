"""An operator's shell: a directory, and a kubeconfig whose context is one namespace of the test's cluster."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

import readme

# The limit of every wait. It only ends a test that hangs.
WAIT_LIMIT_SECONDS = 600
BEGAN = time.monotonic()
# All scenarios share one small host.
REQUESTS = {"cpu": "50m", "memory": "64Mi"}

blocks_run: set[tuple[str, int]] = set()


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_LIMIT_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.5)


class Shell:
    def __init__(self, namespace: str, scratch: Path, image: str) -> None:
        self.namespace = namespace
        self.directory = scratch / namespace
        shutil.copytree(readme.ROOT / "deploy/helm", self.directory / "deploy/helm")
        shutil.copytree(readme.ROOT / "deploy/kubernetes", self.directory / "deploy/kubernetes")

        config = yaml.safe_load(Path(os.environ["KUBECONFIG"]).read_text())
        context = config["contexts"][0]["context"]
        names = {namespace, "east", "west"}
        config["contexts"] = [{"name": name, "context": context | {"namespace": name}} for name in names]
        self.write("kubeconfig", config | {"current-context": namespace})
        self.environment = os.environ | {
            "HOME": str(self.directory),
            "KUBECONFIG": str(self.directory / "kubeconfig"),
            "VERSION": "next",
        }

        self.repository, self.tag = image.rsplit(":", 1)
        own = {"image": {"repository": self.repository, "tag": self.tag}, "resources": {"requests": REQUESTS}}
        self.write("values.yaml", readme.FILES["values.yaml"] | own | {"scheduling": {"minHosts": 1}})

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - BEGAN:4.0f} s  {self.namespace}: {text}", flush=True)

    def write(self, name: str, document: Any) -> None:
        (self.directory / name).write_text(yaml.safe_dump(document))

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=WAIT_LIMIT_SECONDS,
        )

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\nended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def refused(self, script: str, reason: str) -> None:
        done = self.attempt(script)
        assert done.returncode != 0 and reason in done.stderr, f"{script}\nwas not refused:\n{done.stdout}{done.stderr}"

    def follow(self, heading: str, position: int = 0) -> str:
        """Runs a block of the README, and returns its output."""
        output = self.run(readme.BLOCKS[heading, position])
        blocks_run.add((heading, position))
        self.say(f"{heading}, block {position + 1}")
        return output

    def get(self, what: str) -> Any:
        return json.loads(self.run(f"kubectl get {what} --output json"))

    def volumes(self) -> dict[str, str]:
        """Returns the volume of each claim."""
        return {claim["metadata"]["name"]: claim["spec"].get("volumeName") for claim in self.get("pvc")["items"]}

    def prepare(self) -> None:
        """Makes the namespace, which admits only pods of the restricted profile, and the secrets of the README."""
        commands = readme.BLOCKS["Install", 0].partition("helm install")[0]
        self.run(f"""
            kubectl create namespace {self.namespace}
            kubectl label namespace {self.namespace} pod-security.kubernetes.io/enforce=restricted
            {commands[commands.index("umask") :]}""")

    def install(self, options: str = "") -> None:
        self.prepare()
        self.run(f"helm install causeway deploy/helm/causeway --values values.yaml --wait {options}")
