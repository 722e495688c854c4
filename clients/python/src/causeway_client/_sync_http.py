"""HTTP for threads: a pool of `http.client` connections.

`http.client` follows no redirects, uses no proxies, and never repeats a request.
"""

import os
import socket
import ssl
import time
from collections import defaultdict, deque
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead

from causeway_client._http import CLOSED, IDLE_TIMEOUT_SECONDS, PIECE_BYTES, Head, TransferError, is_readable, pieces
from causeway_client._steps import Address, Request

MAX_IDLE_CONNECTIONS = 100


class PooledConnection:
    """An open connection to a node."""

    def __init__(self, http: HTTPConnection, address: Address) -> None:
        self.http = http
        self.address = address
        # `http` drops its socket before the body of a response with `Connection: close`.
        self.socket: socket.socket = http.sock
        self.pid = os.getpid()
        self.idle_since = 0.0

    def is_reusable(self) -> bool:
        """Tell whether an idle connection can take a request. One that a fork has inherited is the parent's."""
        is_recent = time.monotonic() - self.idle_since < IDLE_TIMEOUT_SECONDS
        return is_recent and self.pid == os.getpid() and not is_readable(self.socket.fileno())

    def set_timeout(self, seconds: float) -> None:
        """Limit each wait for the socket. A change costs a system call."""
        if self.socket.gettimeout() != seconds:
            self.socket.settimeout(seconds)

    def abort(self) -> None:
        """End the connection, and wake a thread that reads it. `http.close` would wait for that thread."""
        if self.pid == os.getpid():
            with suppress(OSError):
                # After the method of `SSLSocket`, another thread could send without encryption.
                socket.socket.shutdown(self.socket, socket.SHUT_RDWR)
        self.socket.close()


class SyncPool:
    """The connections of a `Client`.

    Threads share it through atomic operations of `deque` and `set`. A lock could deadlock a finalizer or a fork.
    """

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._idle: dict[Address, deque[PooledConnection]] = defaultdict(deque)
        self._open: set[PooledConnection] = set()
        self._closed = False

    def acquire(self, request: Request) -> PooledConnection:
        """Take the connection to the request's node that was used last, or open one."""
        if self._closed:
            raise RuntimeError(CLOSED)
        idle = self._idle[request.address]
        while True:
            try:
                connection = idle.pop()
            except IndexError:
                return self._connect(request.address, request.connect_within)
            if connection.is_reusable():
                return connection
            self.discard(connection)

    def release(self, connection: PooledConnection) -> None:
        """Take back a connection whose response was read to its end."""
        idle = self._idle[connection.address]
        if self._closed or connection.http.sock is None or len(idle) >= MAX_IDLE_CONNECTIONS:
            self.discard(connection)
        else:
            connection.idle_since = time.monotonic()
            idle.append(connection)

    def discard(self, connection: PooledConnection) -> None:
        """Close a connection that the caller has acquired."""
        self._open.discard(connection)
        connection.abort()
        connection.http.close()

    def close(self) -> None:
        """Close all connections, including those in use."""
        self._closed = True
        for connection in self._open.copy():
            connection.abort()

    def _connect(self, address: Address, timeout: float) -> PooledConnection:
        if address.tls:
            http: HTTPConnection = HTTPSConnection(address.host, address.port, timeout=timeout, context=self._tls)
        else:
            http = HTTPConnection(address.host, address.port, timeout=timeout)
        try:
            http.connect()
        except OSError as error:
            http.close()
            raise TransferError(error, sent=False) from error
        connection = PooledConnection(http, address)
        self._open.add(connection)
        return connection


class SyncTransport:
    """A `Transport` that blocks its thread, and never suspends."""

    def __init__(self, pool: SyncPool) -> None:
        self._pool = pool
        self._connection: PooledConnection | None = None
        self._response: HTTPResponse | None = None

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def open(self, request: Request, *, stream: bool) -> Head:  # noqa: ARG002
        connection = self._connection = self._pool.acquire(request)
        try:
            connection.set_timeout(request.answer_within)
            _write(connection.http, request)
            response = self._response = connection.http.getresponse()
        except (OSError, HTTPException) as error:
            raise TransferError(error, sent=True) from error
        return response.status, {name.lower(): value for name, value in response.headers.raw_items()}

    async def read(self, within: float) -> bytes:
        connection, response = self._connection, self._response
        if connection is None or response is None:
            raise RuntimeError("no response is open")
        try:
            connection.set_timeout(within)
            data = response.read1(PIECE_BYTES)
        except (OSError, HTTPException) as error:
            raise TransferError(error, sent=True) from error
        # `read1` does not report a body that is shorter than its `Content-Length`.
        if not data and response.length:
            raise TransferError(IncompleteRead(b"", response.length), sent=True)
        if not data:
            response.close()
            self._connection = None
            self._pool.release(connection)
        return data

    def close(self) -> None:
        connection, response = self._connection, self._response
        self._connection = self._response = None
        if connection is not None:
            self._pool.discard(connection)
            if response is not None:
                response.close()


def _write(http: HTTPConnection, request: Request) -> None:
    http.putrequest(request.method, request.address.prefix + request.path, skip_accept_encoding=True)
    for name, value in request.headers.items():
        http.putheader(name, value)
    if request.body:
        http.putheader("content-length", str(len(request.body)))
    try:
        http.endheaders()
        for piece in pieces(request.body):
            http.send(piece)
    except (ConnectionError, ssl.SSLError):
        # A node that rejects a request may close before it has read the body. Its response says why.
        return
