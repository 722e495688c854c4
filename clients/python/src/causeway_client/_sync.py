"""The client for threads.

Both clients spell out their methods, so that type checkers, `help` and mocks see real signatures and real coroutine
functions. The methods only pass their arguments on to the shared core.
"""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Self

from causeway_client import _driver
from causeway_client._calls import Settings
from causeway_client._http import tls_context
from causeway_client._nodes import Nodes
from causeway_client._sessions import SessionCore, WriteOptions
from causeway_client._sync_http import SyncPool, SyncTransport
from causeway_client._watches import WatchCore

if TYPE_CHECKING:
    import ssl
    from collections.abc import Coroutine, Iterable, Iterator, Mapping, Sequence

    from causeway_client._errors import OutcomeUnknown
    from causeway_client._sessions import Acks, Merge, Replaces
    from causeway_client._steps import Program, Result
    from causeway_client._values import Deleted, Element, Event, Item, Siblings, Value, Written


class Client:
    """A client of the nodes of one cluster; may be used by many threads.

    `nodes` are the nodes' URLs, the one that is preferred first. They must name nodes, not something that chooses one.
    `token` is sent as a bearer token. `verify` is the path of the certificates that nodes are trusted by, an
    `ssl.SSLContext`, or `False`. Times are in seconds: `timeout` for a call with all its tries, `attempt_timeout` for a
    node to answer, `connect_timeout` to be connected, `wait` for a node to wait for what a session has seen.
    """

    def __init__(
        self,
        nodes: str | Sequence[str],
        *,
        token: str | None = None,
        verify: bool | str | ssl.SSLContext = True,
        timeout: float = 10.0,
        attempt_timeout: float = 3.0,
        connect_timeout: float = 1.0,
        wait: float = 2.0,
    ) -> None:
        self._settings = Settings(Nodes(nodes), token, timeout, attempt_timeout, connect_timeout, wait)
        self._pool = SyncPool(tls_context(self._settings.nodes.addresses.values(), verify=verify))

    def session(self, context: str | None = None) -> Session:
        """Begin a session, or go on with one by the `context` that it had."""
        return Session(self, context)

    def watch(
        self,
        prefix: str = "",
        *,
        key: str | None = None,
        cursor: str | None = None,
        timeout: float | None = None,
        silence: float = 45.0,
    ) -> Watch:
        """Watch one `key`, or the keys that begin with `prefix`: from now on, or behind the `cursor` of an event.

        `"0"` is the cursor before everything that a node still remembers. `timeout` is how long a watch that was cut
        off may take to go on, `silence` after how long without a word it counts as cut off.
        """
        return Watch(self, WatchCore(self._settings, prefix, cursor, silence, timeout, key=key))

    def close(self) -> None:
        """End all connections."""
        self._pool.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, program: Program[Result]) -> Result:
        return _complete(_driver.run(program, SyncTransport(self._pool), self._settings.clock))


class Session:
    """One line of reads and writes, of which each comes after those before it, whichever node it goes to.

    Threads that share a session take turns. `context` is what it has seen: hand it to `Client.session` to go on
    elsewhere.
    """

    def __init__(self, client: Client, context: str | None) -> None:
        self._client = client
        self._core = SessionCore(client._settings, context or None)  # noqa: SLF001
        self._lock = threading.RLock()
        self._busy = False

    @property
    def context(self) -> str | None:
        """What the session has seen, as a text that is safe in URLs and cookies; `None` as long as it is nothing."""
        return self._core.context

    def defer_context(self) -> None:
        """Go on with what nodes have, after `ContextNotReached`, and keep the context for later.

        `context` has it still, in a text for sessions only: the HTTP API does not take it. What was put off counts
        again as soon as a node that the session reads from has it.
        """
        with self._lock:
            self._check_idle()
            self._core.defer_context()

    def read(self, key: str, *, timeout: float | None = None) -> Siblings:
        """Read all siblings of a key that are text."""
        return self.read_many([key], timeout=timeout)[key]

    def read_many(self, keys: Iterable[str], *, timeout: float | None = None) -> dict[str, Siblings]:
        """Read all siblings of many keys, as of one instant unless these are more than 8 MiB."""
        return self._run(self._core.read(list(keys), timeout))

    def read_bytes(self, key: str, *, timeout: float | None = None) -> Siblings[bytes]:
        """Read all siblings of a key as bytes, whether or not they are text."""
        return self.read_many_bytes([key], timeout=timeout)[key]

    def read_many_bytes(self, keys: Iterable[str], *, timeout: float | None = None) -> dict[str, Siblings[bytes]]:
        """Read many keys as `read_many` does, as bytes."""
        return self._run(self._core.read(list(keys), timeout, binary=True))

    def set(
        self,
        values: Mapping[str, Value | None],
        *,
        ttl: float | None = None,
        acks: Acks | None = None,
        replaces: Replaces | None = None,
        wait: float | None = None,
        timeout: float | None = None,
        idempotency_key: str | None = None,
    ) -> Written[Value]:
        """Write keys, and delete those whose value is `None`: all or nothing, visible at once.

        It replaces what the session has seen, or (in a session without a context, or with `replaces="held"`) what its
        node holds. With `acks`, it waits for so many nodes, for `wait` seconds. The values are text or bytes. They
        expire after `ttl` seconds; without it, never.
        """
        options = WriteOptions(acks, replaces, wait, timeout, idempotency_key, ttl)
        return self._run(self._core.set(values, options))

    def touch(
        self,
        keys: str | Iterable[str],
        *,
        ttl: float | None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Let the values of keys expire in `ttl` seconds, or never.

        A touch writes no value, so it never undoes a delete or a change. `missing` in the result lists the keys that
        had no value.
        """
        listed = [keys] if isinstance(keys, str) else list(keys)
        return self._run(self._core.touch(listed, WriteOptions(acks, None, wait, timeout, ttl=ttl)))

    def add(
        self,
        amounts: Mapping[str, int],
        *,
        values: Mapping[str, str | None] | None = None,
        ttl: float | None = None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
        retry_of: OutcomeUnknown | None = None,
    ) -> Written:
        """Add to counters, and write `values` in the same op.

        `sums` in the result has the new sums. Without `ttl`, a counter keeps its expiry. After `OutcomeUnknown`, repeat
        the call with `retry_of=error`: it goes to the same node, and counts once while that node remembers the
        idempotency key (at most ten minutes).
        """
        options = WriteOptions(acks, None, wait, timeout, ttl=ttl)
        return self._run(self._core.add(amounts, values or {}, retry_of, options))

    def delete_prefix(
        self,
        prefix: str,
        *,
        replaces: Replaces | None = None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
    ) -> Deleted:
        """Delete the keys that begin with `prefix`.

        It replaces the same values as `set` would. More keys than fit into one write take several, each with its own
        `timeout`; after an error, some keys may be deleted.
        """
        return self._run(self._core.delete_prefix(prefix, WriteOptions(acks, replaces, wait, timeout)))

    def update(
        self,
        key: str,
        merge: Merge,
        *,
        default: str | None = None,
        ttl: float | None = None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Read a key's siblings, and put what `merge` makes of their values into their place.

        `merge` gets at least one value if there is a `default`, which stands in for a key that has none; `None` from it
        deletes the key. It may be called again, and must not use the session. The result expires only with `ttl`.
        """
        return self._run(self._core.update(key, merge, default, WriteOptions(acks, None, wait, timeout, ttl=ttl)))

    def resolve(self, key: str, merge: Merge, *, ttl: float | None = None, timeout: float | None = None) -> str | None:
        """Merge a key's siblings if there are several; returns the value that the key has then."""
        return self._run(self._core.resolve(key, merge, WriteOptions(timeout=timeout, ttl=ttl)))

    def keys(self, prefix: str = "", *, timeout: float | None = None) -> Iterator[str]:
        """List the keys that begin with `prefix`, in byte order; `timeout` is for each thousand of them."""
        for page in self._core.keys(prefix, timeout):
            yield from self._run(page)

    def items(self, prefix: str = "", *, timeout: float | None = None) -> Iterator[Item]:
        """List the keys that begin with `prefix`, each with its newest value; each page is as of one instant."""
        for page in self._core.items(prefix, timeout):
            yield from self._run(page)

    def conflicts(self, prefix: str = "", *, timeout: float | None = None) -> Iterator[Siblings]:
        """List the keys that begin with `prefix` and have siblings, with them."""
        for page in self._core.conflicts(prefix, timeout):
            yield from self._run(page)

    def elements(self, key: str, *, timeout: float | None = None) -> Iterator[Element]:
        """List the elements of a collection, those of a sorted set by score; nothing if the key has no value.

        Each page is as of one instant. Of concurrent collections of several types, it lists the newest.
        """
        for page in self._core.elements(key, timeout):
            yield from self._run(page)

    def _run(self, program: Program[Result]) -> Result:
        with self._lock:
            self._check_idle()
            self._busy = True
            try:
                return self._client._run(program)  # noqa: SLF001
            finally:
                self._busy = False

    def _check_idle(self) -> None:
        if self._busy:
            raise RuntimeError("a merge function must not use its session")


class Watch:
    """Events, one after the other, for as long as a node answers.

    It ends by an exception only. After one, iterating again goes on where it was, as a new watch from `cursor` does. It
    is for one thread.
    """

    def __init__(self, client: Client, core: WatchCore) -> None:
        self._driver = _driver.WatchDriver(core, SyncTransport(client._pool))  # noqa: SLF001

    @property
    def cursor(self) -> str | None:
        """How far it has come; a watch that begins with it goes on from there."""
        return self._driver.core.cursor

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        if self._driver.closed:
            raise StopIteration
        return _complete(self._driver.next())

    def close(self) -> None:
        """End it."""
        self._driver.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _complete(coroutine: Coroutine[None, None, Result]) -> Result:
    """Run a coroutine that never suspends. This neither needs an event loop nor disturbs one that is running."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: Result = end.value
        return result
    raise AssertionError("a blocking transport has suspended")
