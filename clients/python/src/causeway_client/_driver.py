"""Performs the steps of programs, for both clients.

These are coroutines, but they wait only in a `Connection`. That of the client for threads blocks instead of suspending,
so this client runs them without an event loop.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import httpx

from causeway_client import _http
from causeway_client._steps import Chunk, Emit, Open, Pause

if TYPE_CHECKING:
    from causeway_client._nodes import Clock
    from causeway_client._steps import Outcome, Program, Receive, Request, Result, WatchProgram
    from causeway_client._values import Event
    from causeway_client._watches import WatchCore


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
                return _http.too_late()
        return _http.answer_of(response, bytes(body))
    except httpx.HTTPError as error:
        return _http.failure_of(error)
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
                _http.set_read_timeout(self._response, step.within)
            return Chunk(await self._connection.read())
        except httpx.HTTPError as error:
            return _http.failure_of(error)

    async def _open(self, request: Request) -> Outcome:
        await self._connection.close()
        response = self._response = await self._connection.open(request)
        body = bytearray()
        while not response.is_success and (chunk := await self._connection.read()):
            body += chunk
        return _http.answer_of(response, bytes(body))
