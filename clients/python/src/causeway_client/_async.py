"""The client for asyncio."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Self

from causeway_client import _driver
from causeway_client._calls import Settings
from causeway_client._http import tls_context
from causeway_client._nodes import Nodes
from causeway_client._sessions import SessionCore, WriteOptions
from causeway_client._watches import WatchCore

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator, Iterable, Mapping, Sequence

    from causeway_client._errors import OutcomeUnknown
    from causeway_client._sessions import Acks, Merge, Replaces
    from causeway_client._steps import Program, Result
    from causeway_client._values import Deleted, Element, Event, Item, Siblings, Value, Written


class AsyncClient:
    """A client of the nodes of one cluster, for tasks of one event loop; else as `Client` is."""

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
        # aiohttp is slow to import, and `Client` does not need it.
        from causeway_client._async_http import AsyncPool  # noqa: PLC0415

        self._settings = Settings(Nodes(nodes), token, timeout, attempt_timeout, connect_timeout, wait)
        self._pool = AsyncPool(tls_context(self._settings.nodes.addresses.values(), verify=verify))

    def session(self, context: str | None = None) -> AsyncSession:
        """Begin a session, or go on with one by the `context` that it had."""
        return AsyncSession(self, context)

    def watch(
        self,
        prefix: str = "",
        *,
        key: str | None = None,
        cursor: str | None = None,
        timeout: float | None = None,
        silence: float = 45.0,
    ) -> AsyncWatch:
        """Watch one `key`, or the keys that begin with `prefix`, as `Client.watch` does."""
        return AsyncWatch(self, WatchCore(self._settings, prefix, cursor, silence, timeout, key=key))

    async def aclose(self) -> None:
        """End all connections."""
        await self._pool.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _run(self, program: Program[Result]) -> Result:
        return await _driver.run(program, self._pool.transport(), self._settings.clock)


class AsyncSession:
    """One line of reads and writes, as `Session` is; tasks that share one take turns."""

    def __init__(self, client: AsyncClient, context: str | None) -> None:
        self._client = client
        self._core = SessionCore(client._settings, context or None)  # noqa: SLF001
        self._lock = asyncio.Lock()

    @property
    def context(self) -> str | None:
        """What the session has seen, as a text that is safe in URLs and cookies; `None` as long as it is nothing."""
        return self._core.context

    async def defer_context(self) -> None:
        """Go on with what nodes have, and keep the context for later, as `Session.defer_context` does."""
        async with self._lock:
            self._core.defer_context()

    async def read(self, key: str, *, timeout: float | None = None) -> Siblings:
        """Read all siblings of a key that are text."""
        return (await self.read_many([key], timeout=timeout))[key]

    async def read_many(self, keys: Iterable[str], *, timeout: float | None = None) -> dict[str, Siblings]:
        """Read all siblings of many keys, as of one instant unless these are more than 8 MiB."""
        return await self._run(self._core.read(list(keys), timeout))

    async def read_bytes(self, key: str, *, timeout: float | None = None) -> Siblings[bytes]:
        """Read all siblings of a key as bytes, whether or not they are text."""
        return (await self.read_many_bytes([key], timeout=timeout))[key]

    async def read_many_bytes(self, keys: Iterable[str], *, timeout: float | None = None) -> dict[str, Siblings[bytes]]:
        """Read many keys as `read_many` does, as bytes."""
        return await self._run(self._core.read(list(keys), timeout, binary=True))

    async def set(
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
        """Write keys, and delete those whose value is `None`, as `Session.set` does."""
        options = WriteOptions(acks, replaces, wait, timeout, idempotency_key, ttl)
        return await self._run(self._core.set(values, options))

    async def touch(
        self,
        keys: str | Iterable[str],
        *,
        ttl: float | None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Let the values of keys expire in `ttl` seconds, or never, as `Session.touch` does."""
        listed = [keys] if isinstance(keys, str) else list(keys)
        return await self._run(self._core.touch(listed, WriteOptions(acks, None, wait, timeout, ttl=ttl)))

    async def add(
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
        """Add to counters, and write `values` in the same op, as `Session.add` does."""
        options = WriteOptions(acks, None, wait, timeout, ttl=ttl)
        return await self._run(self._core.add(amounts, values or {}, retry_of, options))

    async def delete_prefix(
        self,
        prefix: str,
        *,
        replaces: Replaces | None = None,
        acks: Acks | None = None,
        wait: float | None = None,
        timeout: float | None = None,
    ) -> Deleted:
        """Delete the keys that begin with `prefix`, as `Session.delete_prefix` does."""
        return await self._run(self._core.delete_prefix(prefix, WriteOptions(acks, replaces, wait, timeout)))

    async def update(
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
        """Put what `merge` makes of a key's siblings into their place, as `Session.update` does."""
        return await self._run(self._core.update(key, merge, default, WriteOptions(acks, None, wait, timeout, ttl=ttl)))

    async def resolve(
        self, key: str, merge: Merge, *, ttl: float | None = None, timeout: float | None = None
    ) -> str | None:
        """Merge a key's siblings if there are several; returns the value that the key has then."""
        return await self._run(self._core.resolve(key, merge, WriteOptions(timeout=timeout, ttl=ttl)))

    async def keys(self, prefix: str = "", *, timeout: float | None = None) -> AsyncIterator[str]:
        """List the keys that begin with `prefix`, in byte order; `timeout` is for each thousand of them."""
        for page in self._core.keys(prefix, timeout):
            for key in await self._run(page):
                yield key

    async def items(self, prefix: str = "", *, timeout: float | None = None) -> AsyncIterator[Item]:
        """List the keys that begin with `prefix`, each with its newest value; each page is as of one instant."""
        for page in self._core.items(prefix, timeout):
            for item in await self._run(page):
                yield item

    async def conflicts(self, prefix: str = "", *, timeout: float | None = None) -> AsyncIterator[Siblings]:
        """List the keys that begin with `prefix` and have siblings, with them."""
        for page in self._core.conflicts(prefix, timeout):
            for siblings in await self._run(page):
                yield siblings

    async def elements(self, key: str, *, timeout: float | None = None) -> AsyncIterator[Element]:
        """List the elements of a collection, as `Session.elements` does."""
        for page in self._core.elements(key, timeout):
            for element in await self._run(page):
                yield element

    async def _run(self, program: Program[Result]) -> Result:
        async with self._lock:
            return await self._client._run(program)  # noqa: SLF001


class AsyncWatch:
    """Events, one after the other, as `Watch` has them. Whoever waits for one may be cancelled: none is lost."""

    def __init__(self, client: AsyncClient, core: WatchCore) -> None:
        self._driver = _driver.WatchDriver(core, client._pool.transport())  # noqa: SLF001

    @property
    def cursor(self) -> str | None:
        """How far it has come; a watch that begins with it goes on from there."""
        return self._driver.core.cursor

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        if self._driver.closed:
            raise StopAsyncIteration
        return await self._driver.next()

    async def aclose(self) -> None:
        """End it."""
        self._driver.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
