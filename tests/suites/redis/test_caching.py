"""Libraries that cache, in a cache database or in the client."""

import subprocess

from nodes import ROOT, Cluster
from support import TIMEOUT_SECONDS, ask, documented, installed_with, java_class_path, kit_python, output_of

ROUNDS = 200


def urls(cluster: Cluster) -> list[str]:
    return [f"redis://127.0.0.1:{node.redis_port}/1" for node in cluster.nodes[:2]]


def test_redis_py(layout: Cluster) -> None:
    near = layout.nodes[0]
    with installed_with(documented("caches.md", "Caching in the client", near.redis_port), "caching.py") as directory:
        printed = output_of(kit_python(), str(directory / "caching.py"), *urls(layout))
    assert printed.decode().split() == ["True"] * ROUNDS
    # Of three reads, two come from the client's memory.
    assert f"cmdstat_mget:calls={ROUNDS}," in ask(near, "INFO", "commandstats")


def run_java(name: str, settings: str, *arguments: str) -> list[str]:
    """Returns the lines that a file of apps/ prints, without those of its logger."""
    with installed_with(settings, name) as directory:
        command = ["java", "--class-path", java_class_path(), name, *arguments]
        printed = subprocess.check_output(command, cwd=directory, text=True, timeout=TIMEOUT_SECONDS)
    return [line for line in printed.splitlines() if " -- " not in line]


def test_lettuce(layout: Cluster) -> None:
    expected = [f"false java{number} java{number}" for number in range(ROUNDS)]
    assert run_java("Caching.java", "", *urls(layout)) == expected


def test_spring_keeps_its_sessions_apart_from_its_cache(layout: Cluster) -> None:
    node = layout.nodes[0]
    recipe = (ROOT / "docs/redis/libraries.md").read_text().split("```java\n")[1].split("```")[0]
    properties = documented("libraries.md", "Spring", node.redis_port).splitlines()
    properties += ["server.address=127.0.0.1", "server.port=0", "spring.main.banner-mode=off"]
    options = [f"--{line}" for line in [*properties, "logging.level.root=error"] if not line.startswith("#")]
    assert run_java("SpringCache.java", recipe.replace("6390", str(node.redis_port)), *options) == ["welcome", "ann"]
    assert len(ask(node, "-n", "3", "KEYS", "spring:session:*").split()) == 1
    assert ask(node, "-n", "1", "TTL", "pages::home") == "-1"
