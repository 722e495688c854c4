"""The commands under the heading "An example" of the pages in docs/redis."""

import re
import shlex

import pytest

from nodes import ROOT, Cluster
from support import output_of


@pytest.mark.parametrize("page", ["overview.md", "streams.md", "caches.md", "ordered.md"])
def test_commands_print_what_the_page_shows(page: str, request: pytest.FixtureRequest) -> None:
    cluster: Cluster = request.getfixturevalue("layout" if page == "caches.md" else "cluster")
    section = (ROOT / "docs/redis" / page).read_text().split("\n## An example\n")[1].split("\n## ")[0]
    (block,) = re.findall(r"```console\n(.*?)```", section, re.DOTALL)
    before, *typed = block.split("$ redis-cli -p ")
    assert typed and not before
    for command, expected in (each.split("\n", 1) for each in typed):
        port, *arguments = shlex.split(command)
        node = cluster.nodes[int(port) - 6390]
        printed = output_of("redis-cli", "--no-raw", "-p", str(node.redis_port), *arguments).decode()
        assert re.fullmatch(re.escape(expected).replace("…", r"\d+"), printed), (command, printed)
        # The other pages say "a moment later".
        if page != "ordered.md":
            cluster.until_equal()
