"""Performs the steps of programs with httpx, for both clients.

These are coroutines, but they wait only in a `Connection`. That of the client for threads blocks instead of suspending,
so this client runs them without an event loop.
"""

import ssl
from collections.abc import Sequence
from typing import Any, Protocol

import httpx

from causeway_client._nodes import Clock
from causeway_client._steps import (
    Answer,
    Chunk,
    Emit,
    Failure,
    Open,
    Outcome,
    Pause,
    Program,
    Receive,
    Request,
    Result,
    WatchProgram,
)
from causeway_client._values import Event
from causeway_client._watches import WatchCore

# A node ends a connection on which nothing is asked for 30 seconds.
IDLE_TIMEOUT_SECONDS = 20.0


class Connection(Protocol):
    """The I/O of one program. At most one response is open at a time."""

    async def sleep(self, seconds: float) -> None:
        """Wait."""

    async def open(self, request: Request) -> httpx.Response:
        """Send a request, and read the head of its response."""

    async def read(self) -> bytes:
        """Return the next bytes of the body; none at its end."""

    async def close(self) -> None:
        """Close the response, if one is open."""


def client_options(urls: Sequence[str], verify: bool | str | ssl.SSLContext) -> dict[str, Any]:  # noqa: FBT001
    """Make the arguments of an `httpx.Client`, and of an `httpx.AsyncClient`.

    Proxies of the environment are not used: nodes are asked one by one.
    """
    trusted = ssl.create_default_context(cafile=verify) if isinstance(verify, str) else verify
    if not any(url.startswith("https:") for url in urls):
        # Reading the certificates that everybody trusts takes longer than all else that a client begins with.
        trusted = False
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=IDLE_TIMEOUT_SECONDS)
    return {"verify": trusted, "limits": limits, "trust_env": False, "http2": False, "follow_redirects": False}


def request_of(client: httpx.Client | httpx.AsyncClient, request: Request) -> httpx.Request:
    """Make httpx's own request."""
    timeout = httpx.Timeout(request.answer_within, connect=request.connect_within)
    content = request.body or None
    return client.build_request(
        request.method, request.url, headers=dict(request.headers), content=content, timeout=timeout
    )


async def run(program: Program[Result], connection: Connection, clock: Clock) -> Result:
    """Run a program of a session."""
    outcome: Outcome = None
    while True:
        try:
            step = program.send(outcome)
        except StopIteration as end:
            result: Result = end.value
            return result
        if isinstance(step, Pause):
            await connection.sleep(step.seconds)
            outcome = None
        else:
            outcome = await _send(step.request, connection, clock)


async def _send(request: Request, connection: Connection, clock: Clock) -> Outcome:
    try:
        response = await connection.open(request)
        body = bytearray()
        while chunk := await connection.read():
            body += chunk
            if clock() > request.deadline:
                return Failure(sent=True, reason="the answer did not come whole in time", silent=True)
        return Answer(response.status_code, dict(response.headers), bytes(body))
    except httpx.HTTPError as error:
        return _failure_of(error)
    finally:
        await connection.close()


class WatchDriver:
    """Runs the program of a watch, from one event to the next."""

    def __init__(self, core: WatchCore, connection: Connection) -> None:
        self.core = core
        self.closed = False
        self._connection = connection
        self._program: WatchProgram | None = None
        self._response: httpx.Response | None = None

    async def next(self) -> Event:
        """Return the next event. After an exception or a cancellation, the next call resumes at the cursor."""
        if self._program is None:
            self._program = self.core.run()
        outcome: Outcome = None
        try:
            while not isinstance(step := self._program.send(outcome), Emit):
                outcome = await self._perform(step)
        except BaseException:
            await self._disconnect()
            raise
        return step.event

    async def close(self) -> None:
        """End the watch."""
        self.closed = True
        await self._disconnect()

    async def _disconnect(self) -> None:
        self._program = self._response = None
        await self._connection.close()

    async def _perform(self, step: Open | Receive | Pause) -> Outcome:
        if isinstance(step, Pause):
            await self._connection.sleep(step.seconds)
            return None
        try:
            if isinstance(step, Open):
                return await self._open(step.request)
            if self._response is not None:
                # This limits the wait for each chunk of the body, and replaces the limit that applied to the head.
                self._response.request.extensions["timeout"]["read"] = step.within
            return Chunk(await self._connection.read())
        except httpx.HTTPError as error:
            return _failure_of(error)

    async def _open(self, request: Request) -> Outcome:
        await self._connection.close()
        response = self._response = await self._connection.open(request)
        body = bytearray()
        while not response.is_success and (chunk := await self._connection.read()):
            body += chunk
        return Answer(response.status_code, dict(response.headers), bytes(body))


def _failure_of(error: httpx.HTTPError) -> Failure:
    """Tell what is known after an error: a request without a connection was not sent."""
    sent = not isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout))
    return Failure(sent, str(error) or type(error).__name__, silent=isinstance(error, httpx.TimeoutException))
