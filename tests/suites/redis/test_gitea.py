"""Gitea with all settings of docs/redis/libraries.md, at a node that is not the primary."""

import os
import pwd
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import httpx
import pytest

from nodes import ROOT, WAIT_LIMIT_SECONDS, Cluster, Node, free_ports, until
from support import (
    TIMEOUT_SECONDS,
    ask,
    documented,
    flush,
    installed_with,
    primary_first,
    refusing,
    running,
    until_listening,
)

USER = "ann"
PASSWORD = "only-for-tests"


def settings_for(node: Node) -> str:
    """Returns the page's code block, and a section for each row of its table."""
    page = (ROOT / "docs/redis/libraries.md").read_text()
    rows = re.findall(r"^\| `(\[\w+\])` \| `(\w+)` \| `(\w+)` \| (\d) \|$", page, re.MULTILINE)
    assert len(rows) == 3
    settings = documented("libraries.md", "Gitea", node.redis_port)
    for section, kind, url, database in rows:
        settings += f"{section}\n{kind} = redis\n{url} = redis://127.0.0.1:{node.redis_port}/{database}\n"
    return settings


@contextmanager
def gitea_at(node: Node) -> Iterator[str]:
    """Runs Gitea with one user, and yields its URL."""
    (port,) = free_ports(1)
    # Gitea refuses to run as root.
    account = pwd.getpwuid(os.geteuid()) if os.geteuid() else pwd.getpwnam("nobody")
    with installed_with(f"RUN_USER = {account.pw_name}\n{settings_for(node)}", "gitea.ini", port) as directory:
        config = directory / "gitea.ini"
        for path in directory, config:
            os.chown(path, account.pw_uid, -1)
        environment = os.environ | {"HOME": str(directory), "TMPDIR": str(directory), "USER": account.pw_name}
        options: dict[str, Any] = {"env": environment, "user": account.pw_uid, "cwd": directory}
        gitea = ["gitea", "--config", str(config), "--work-path", str(directory)]
        create = f"admin user create --admin --username {USER} --password {PASSWORD} --email ann@example.test"
        for command in "migrate", create:
            subprocess.run([*gitea, *command.split()], check=True, timeout=TIMEOUT_SECONDS, **options)
        with running([*gitea, "web"], **options) as process:
            until_listening(process, port)
            yield f"http://127.0.0.1:{port}"


def test_gitea_uses_all_its_databases(each_cluster: Cluster) -> None:
    _, near, far = primary_first(each_cluster)
    with gitea_at(near) as url, httpx.Client(base_url=url, timeout=WAIT_LIMIT_SECONDS, trust_env=False) as browser:

        def call(method: str, path: str, **body: object) -> Any:
            answer = browser.request(method, f"/api/v1{path}", auth=(USER, PASSWORD), json=body or None)
            return answer.raise_for_status().json()

        call("POST", "/user/repos", name="old", auto_init=True)
        call("POST", f"/repos/{USER}/old/issues", title="aardvark")
        # An issue reaches the search index through a queue.
        until(lambda: call("GET", f"/repos/{USER}/old/issues?q=aardvark") or None)
        until(lambda: re.search(r" db=2 .*cmd=lpop", ask(near, "CLIENT", "LIST")))
        # A rename takes the global lock.
        assert call("PATCH", f"/repos/{USER}/old", name="new")["name"] == "new"

        browser.get("/user/login")
        browser.post("/user/login", data={"user_name": USER, "password": PASSWORD, "_csrf": browser.cookies["_csrf"]})
        assert browser.get("/user/settings").status_code == 200
        assert "README.md" in browser.get(f"/{USER}/new").text
        session = browser.cookies["i_like_gitea"]
    each_cluster.until_equal()
    assert ask(far, "-n", "3", "EXISTS", session) == "1"
    assert ask(far, "-n", "1", "DBSIZE") != "0"


def test_gitea_queue_goes_on_after_a_cut(layout: Cluster, capfd: pytest.CaptureFixture[str]) -> None:
    _, near, _ = primary_first(layout)
    flush(layout)
    with gitea_at(near) as url, httpx.Client(base_url=url, timeout=WAIT_LIMIT_SECONDS, trust_env=False) as api:
        api.auth = (USER, PASSWORD)
        issues = f"/api/v1/repos/{USER}/zoo/issues"

        def index(title: str) -> None:
            api.post(issues, json={"title": title}).raise_for_status()
            until(lambda: api.get(issues, params={"q": title}).raise_for_status().json() or None)

        api.post("/api/v1/user/repos", json={"name": "zoo"}).raise_for_status()
        index("aardvark")
        with refusing(layout, near):
            # Gitea logs a refused push, but no refused pop.
            api.post(issues, json={"title": "badger"}).raise_for_status()
            until(lambda: "NOREPLICAS" in "".join(capfd.readouterr()) or None)
        index("zebra")
