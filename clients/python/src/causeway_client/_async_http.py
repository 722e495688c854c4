"""HTTP for asyncio, with aiohttp."""

import asyncio
import math
import ssl
from contextlib import suppress
from typing import Any
from weakref import WeakSet

import aiohttp
from aiohttp.abc import AbstractStreamWriter
from aiohttp.connector import Connection

from causeway_client._http import CLOSED, IDLE_TIMEOUT_SECONDS, PIECE_BYTES, Head, TransferError, is_readable, pieces
from causeway_client._steps import Request

# The limit of `http.client`. The context of a large cluster can exceed aiohttp's default.
MAX_HEADER_BYTES = 64 << 10
_ERRORS = (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError)
_CONNECT_ERRORS = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError)


class AsyncPool:
    """The connections of an `AsyncClient`. They belong to the event loop of its first request."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._session: aiohttp.ClientSession | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False
        # Closing the session does not wake the tasks that read these.
        self.streams: WeakSet[aiohttp.ClientResponse] = WeakSet()

    def transport(self) -> "AsyncTransport":
        """Make the transport of one program."""
        return AsyncTransport(self)

    def session(self) -> aiohttp.ClientSession:
        """Return aiohttp's session, which can only be made in a running event loop."""
        if self._closed:
            raise RuntimeError(CLOSED)
        if self._session is None:
            self._loop = asyncio.get_running_loop()
            connector = _Connector(
                ssl=self._tls or True, limit=0, keepalive_timeout=IDLE_TIMEOUT_SECONDS, use_dns_cache=False
            )
            self._session = aiohttp.ClientSession(
                connector=connector,
                middlewares=[_send_once],
                cookie_jar=aiohttp.DummyCookieJar(),
                auto_decompress=False,
                trust_env=False,
                max_field_size=MAX_HEADER_BYTES,
            )
        elif self._loop is not asyncio.get_running_loop():
            raise RuntimeError("the client belongs to another event loop: make one client for each loop")
        return self._session

    async def close(self) -> None:
        """Close all connections, including those in use."""
        self._closed = True
        for response in self.streams:
            _abort(response)
        if self._session is not None:
            await self._session.close()


class _Connector(aiohttp.TCPConnector):
    """Skips pooled connections that the node has closed, even if the event loop has not noticed yet.

    A write on such a connection would count as sent, and could not go to another node.
    """

    def __init__(self, **options: Any) -> None:  # noqa: ANN401
        super().__init__(**options)
        self._used: WeakSet[object] = WeakSet()

    async def connect(self, *arguments: Any, **options: Any) -> Connection:  # noqa: ANN401
        while True:
            connection = await super().connect(*arguments, **options)
            # A new connection may be readable because of TLS session tickets.
            if connection.protocol not in self._used:
                self._used.add(connection.protocol)
                return connection
            socket = connection.transport and connection.transport.get_extra_info("socket")
            if socket and not is_readable(socket.fileno()):
                return connection
            connection.close()


async def _send_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Hide errors from aiohttp, which would repeat a `GET` or a `DELETE` after a lost connection."""
    try:
        return await send(request)
    except _ERRORS as error:
        raise TransferError(error, sent=not isinstance(error, _CONNECT_ERRORS)) from error


def _abort(response: aiohttp.ClientResponse) -> None:
    """End an unfinished response at once. An orderly end of TLS would wait for the node."""
    if response.connection is None:
        return
    transport = response.connection.transport
    # The transport needs its event loop, which may have ended before a dropped watch is collected.
    with suppress(RuntimeError):
        if transport is not None:
            transport.abort()
    response.close()


class _Upload(aiohttp.Payload):
    """A large body with a timeout for each piece. aiohttp's read timeout only starts after the body."""

    def __init__(self, request: Request) -> None:
        super().__init__(request.body)
        self._request = request

    @property
    def size(self) -> int:
        return len(self._request.body)

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        return self._request.body.decode(encoding, errors)

    async def write(self, writer: AbstractStreamWriter) -> None:
        for piece in pieces(self._request.body):
            async with asyncio.timeout(self._request.answer_within):
                await writer.write(piece)
                await writer.drain()


class AsyncTransport:
    """A `Transport` that suspends its task."""

    def __init__(self, pool: AsyncPool) -> None:
        self._pool = pool
        self._response: aiohttp.ClientResponse | None = None

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def open(self, request: Request, *, stream: bool) -> Head:
        if stream:
            # aiohttp's read timeout would also end a stream that is idle.
            try:
                async with asyncio.timeout(request.answer_within):
                    response = await self._send(request, None)
            except TimeoutError as error:
                raise TransferError(error, sent=True) from error
            self._pool.streams.add(response)
        else:
            response = await self._send(request, request.answer_within)
        self._response = response
        return response.status, response.headers

    async def read(self, within: float) -> bytes:
        if self._response is None:
            raise RuntimeError("no response is open")
        content = self._response.content
        try:
            if content.is_eof():
                return content.read_nowait()
            async with asyncio.timeout(within):
                return await content.readany()
        except _ERRORS as error:
            raise TransferError(error, sent=True) from error

    def close(self) -> None:
        response, self._response = self._response, None
        if response is not None:
            _abort(response)

    async def _send(self, request: Request, read_timeout: float | None) -> aiohttp.ClientResponse:
        timeout = aiohttp.ClientTimeout(connect=request.connect_within, sock_read=read_timeout, ceil_threshold=math.inf)
        return await self._pool.session().request(
            request.method,
            request.url,
            headers=request.headers,
            data=_Upload(request) if len(request.body) > PIECE_BYTES else request.body or None,
            timeout=timeout,
            allow_redirects=False,
        )
