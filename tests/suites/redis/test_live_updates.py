"""Programs that hear through their own node what happens at another."""

import json
from pathlib import Path

import httpx

from nodes import WAIT_LIMIT_SECONDS, Cluster, Node, get, until
from support import ask, partitioned, sites_at


class ChatClient:
    """A client of Socket.IO that uses long polling."""

    def __init__(self, site: str) -> None:
        self.url = f"{site}/socket.io/?EIO=4&transport=polling"
        self.url += "&sid=" + json.loads(get(self.url).text[1:])["sid"]
        self.send("40")
        assert get(self.url).text.startswith("40")

    def send(self, packet: str) -> None:
        httpx.post(self.url, content=packet, timeout=WAIT_LIMIT_SECONDS, trust_env=False).raise_for_status()

    def say(self, text: str) -> None:
        self.send("42" + json.dumps(["say", text]))

    def hear(self) -> list[str]:
        """Waits for packets, and returns the texts in them."""
        packets = get(self.url).raise_for_status().text.split("\x1e")
        return [json.loads(packet[2:])[1] for packet in packets if packet.startswith("42")]


def test_socketio_servers_hear_each_other(cluster: Cluster) -> None:
    with sites_at(cluster.nodes, "python-socketio", "chat.py", "{apps_python} chat.py {port}") as sites:
        clients = [ChatClient(site) for site in sites]
        until(lambda: all(ask(node, "PUBSUB", "CHANNELS") == "socketio" for node in cluster.nodes) or None)
        for speaker, site in zip(clients, sites, strict=True):
            speaker.say(site)
            assert [client.hear() for client in clients] == [[site]] * 3
        with partitioned(cluster, 0):
            clients[1].say("late")
            assert [client.hear() for client in clients[1:]] == [["late"]] * 2
        assert clients[0].hear() == ["late"]


def add_route(node: Node, name: str) -> None:
    router = f"traefik/http/routers/{name}"
    assert ask(node, "MSET", f"{router}/rule", f"Path(`/{name}`)", f"{router}/service", "ping@internal") == "OK"


def test_traefik_follows_the_routes_of_another_node(tmp_path: Path) -> None:
    with Cluster(tmp_path, linked=True, CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS="KEA") as cluster:
        near, _, far = cluster.nodes
        add_route(far, "first")
        cluster.until_equal()
        with sites_at([near], "Traefik", "traefik.yml", "traefik --configFile=traefik.yml") as (site,):

            def until_answered(name: str, status: int) -> None:
                until(lambda: get(f"{site}/{name}").status_code == status or None)
                until(lambda: ask(near, "PUBSUB", "NUMPAT") == "1" or None)

            until_answered("first", 200)
            add_route(far, "second")
            until_answered("second", 200)
            with partitioned(cluster, 0):
                assert ask(far, "DEL", *ask(far, "KEYS", "traefik/http/routers/first/*").split()) == "2"
            until_answered("first", 404)
            near.stop()
            near.start()
            until_answered("second", 200)
            # Traefik reads all routes once after it has subscribed again, so only a later route needs a notification.
            for name in "third", "fourth":
                add_route(far, name)
                until_answered(name, 200)
