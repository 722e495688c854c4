"""Web sessions, one key each: `python session_store.py (log-in USER | visit COOKIE | log-out COOKIE) URL...`."""

import secrets
import sys

from causeway_client import Client

IDLE_SECONDS = 1800


def log_in(client: Client, user: str) -> str:
    """Return a cookie. It contains the causal context, so any other node waits until it has the session."""
    name, session = secrets.token_hex(16), client.session()
    session.set({f"sessions/{name}": user}, ttl=IDLE_SECONDS)
    return f"{name}:{session.context}"


def visit(client: Client, cookie: str) -> str | None:
    """Return the user, and renew the session. Unlike a write, a touch never undoes a log-out on another node."""
    name, _, context = cookie.partition(":")
    session = client.session(context)
    user = session.read(f"sessions/{name}").value
    if user is None or session.touch(f"sessions/{name}", ttl=IDLE_SECONDS).missing:
        return None
    return user


def log_out(client: Client, cookie: str) -> None:
    """End the session."""
    name, _, context = cookie.partition(":")
    client.session(context).set({f"sessions/{name}": None}, replaces="held")


if __name__ == "__main__":
    action, argument, *urls = sys.argv[1:]
    with Client(urls) as cluster:
        print({"log-in": log_in, "visit": visit, "log-out": log_out}[action](cluster, argument) or "logged out")
