"""Where `deploy/up` takes each image from, with the real Docker and a registry on loopback.

The real builds take minutes, so the scripts of deploy/offline only report that they were called.
The test `deploy::compose::offline` runs them.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).resolve().parents[3]
EMPTY_TAR = bytes(1024)
OCI = "application/vnd.oci.image"
STAND_IN = "causeway-jaeger-standin:local"


def digest(blob: bytes) -> str:
    return f"sha256:{hashlib.sha256(blob).hexdigest()}"


def descriptor(kind: str, blob: bytes) -> dict[str, Any]:
    return {"mediaType": f"{OCI}.{kind}", "digest": digest(blob), "size": len(blob)}


CONFIG = json.dumps({"os": "linux", "rootfs": {"type": "layers", "diff_ids": [digest(EMPTY_TAR)]}}).encode()
PARTS = {"config": descriptor("config.v1+json", CONFIG), "layers": [descriptor("layer.v1.tar", EMPTY_TAR)]}
MANIFEST = json.dumps({"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", **PARTS}).encode()
# The registry's answers, by the last part of the path.
ANSWERS = {"": b"{}", "published": MANIFEST} | {digest(blob): blob for blob in [MANIFEST, CONFIG, EMPTY_TAR]}


class Registry(BaseHTTPRequestHandler):
    """Has an empty image under every name with the tag `published`."""

    def do_GET(self) -> None:
        body = ANSWERS.get(self.path.rpartition("/")[2], b"")
        self.send_response(200 if body else 404)
        self.send_header("Content-Type", f"{OCI}.manifest.v1+json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET


def load(image: str) -> None:
    subprocess.run(["docker", "import", "-", image], input=EMPTY_TAR, check=True)


def images(pattern: str) -> list[str]:
    command = ["docker", "images", "--format", "{{.Repository}}:{{.Tag}}", pattern]
    return subprocess.check_output(command, text=True).split()


class Clone:
    """The files that `deploy/up` needs, with images of the test's registry."""

    def __init__(self, directory: Path, registry: str) -> None:
        self.directory = directory
        self.registry = registry
        self.node_image = f"{registry}/node:local"
        (directory / "deploy/offline").mkdir(parents=True)
        for file in ["deploy/up", "deploy/common.sh", ".env", "Cargo.toml"]:
            shutil.copy(ROOT / file, directory / file)
        for image in ["node", "jaeger"]:
            script = directory / f"deploy/offline/{image}-image"
            script.write_text(f"#!/bin/sh\necho built offline: {image}\n")
            script.chmod(0o755)

    def use(self, rust: str, jaeger: str) -> None:
        """Sets the tags of the two public images: `loaded`, `published` or `missing`."""
        rust, jaeger = f"{self.registry}/rust:{rust}", f"{self.registry}/jaeger:{jaeger}"
        (self.directory / "Dockerfile").write_text(f"ARG BUILD_IMAGE={rust}\nFROM $BUILD_IMAGE\n")
        (self.directory / "docker-compose.yml").write_text(f"image: ${{CAUSEWAY_JAEGER_IMAGE:-{jaeger}}}\n")
        for image in [rust, jaeger]:
            if image.endswith(":loaded"):
                load(image)

    def up(self, **variables: str) -> str:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CAUSEWAY_")}
        environment |= {"CAUSEWAY_IMAGE": self.node_image, "CARGO_TARGET_DIR": "target"} | variables
        return subprocess.check_output([self.directory / "deploy/up", "--build-only"], env=environment, text=True)


def built_offline(output: str) -> list[str]:
    return re.findall(r"built offline: (\w+)", output)


@pytest.fixture
def clone(tmp_path: Path) -> Iterator[Clone]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        registry = f"127.0.0.1:{server.server_port}"
        yield Clone(tmp_path / "clone", registry)
        server.shutdown()
    for image in images(f"{registry}/*"):
        subprocess.run(["docker", "rmi", image], check=True)


@pytest.mark.parametrize(
    ("rust", "jaeger", "offline"),
    [
        ("missing", "loaded", ["node"]),
        ("missing", "published", ["node"]),
        ("loaded", "missing", ["jaeger"]),
        ("published", "published", []),
    ],
)
def test_only_missing_images_are_built_offline(clone: Clone, rust: str, jaeger: str, offline: list[str]) -> None:
    clone.use(rust, jaeger)
    assert built_offline(clone.up()) == offline
    assert bool(images(clone.node_image)) == ("node" not in offline)


def test_failed_pull_is_remembered_until_the_image_is_loaded(clone: Clone) -> None:
    clone.use("missing", "missing")
    assert clone.up().count("pulling") == 2
    load(f"{clone.registry}/jaeger:missing")
    output = clone.up()
    assert "pulling" not in output and built_offline(output) == ["node"]


def test_variables_override_the_decision(clone: Clone) -> None:
    clone.use("published", "published")
    assert built_offline(clone.up(CAUSEWAY_IMAGES="local")) == ["node", "jaeger"]
    assert built_offline(clone.up(CAUSEWAY_IMAGES="local", CAUSEWAY_JAEGER_IMAGE="mine")) == ["node"]
    assert built_offline(clone.up(CAUSEWAY_IMAGES="pull", CAUSEWAY_JAEGER_IMAGE=STAND_IN)) == ["jaeger"]


def test_loaded_node_image_is_used_without_cargo(clone: Clone, tmp_path: Path) -> None:
    clone.use("missing", "loaded")
    load(clone.node_image)
    for name in ["bash", "dirname", "docker", "docker-compose", "find", "mkdir", "sed", "touch"]:
        if program := shutil.which(name):
            (tmp_path / name).symlink_to(program)
    assert built_offline(clone.up(PATH=str(tmp_path))) == []
    assert built_offline(clone.up()) == ["node"]
