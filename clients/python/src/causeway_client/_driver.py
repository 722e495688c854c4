"""Performs the steps of programs with a transport, for both clients.

These are coroutines, but they wait only in a `Transport`. That of the client for threads blocks instead of suspending,
so this client runs them without an event loop.
"""

import weakref
from http import HTTPStatus

from causeway_client._http import TransferError, Transport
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


async def run(program: Program[Result], transport: Transport, clock: Clock) -> Result:
    """Run a program of a session."""
    outcome: Outcome = None
    while True:
        try:
            step = program.send(outcome)
        except StopIteration as end:
            result: Result = end.value
            return result
        if isinstance(step, Pause):
            await transport.sleep(step.seconds)
            outcome = None
        else:
            outcome = await _send(step.request, transport, clock)


async def _send(request: Request, transport: Transport, clock: Clock) -> Outcome:
    try:
        status, headers = await transport.open(request, stream=False)
        chunks = []
        while chunk := await transport.read(request.answer_within):
            chunks.append(chunk)
            if clock() > request.deadline:
                return Failure(sent=True, reason="timed out while reading the response", silent=True)
        return Answer(status, headers, b"".join(chunks))
    except TransferError as error:
        return error.failure
    finally:
        transport.close()


class WatchDriver:
    """Runs the program of a watch, from one event to the next."""

    def __init__(self, core: WatchCore, transport: Transport) -> None:
        self.core = core
        self.closed = False
        self._transport = transport
        self._program: WatchProgram | None = None
        # An application may drop a watch without closing it. At exit, a daemon thread may still read it.
        weakref.finalize(self, transport.close).atexit = False

    async def next(self) -> Event:
        """Return the next event. After an exception or a cancellation, the next call resumes at the cursor."""
        if self._program is None:
            self._program = self.core.run()
        outcome: Outcome = None
        try:
            while not isinstance(step := self._program.send(outcome), Emit):
                outcome = await self._perform(step)
        except BaseException:
            self._disconnect()
            raise
        return step.event

    def close(self) -> None:
        """End the watch."""
        self.closed = True
        self._disconnect()

    def _disconnect(self) -> None:
        self._program = None
        self._transport.close()

    async def _perform(self, step: Open | Receive | Pause) -> Outcome:
        if isinstance(step, Pause):
            await self._transport.sleep(step.seconds)
            return None
        try:
            if isinstance(step, Open):
                return await self._open(step.request)
            return Chunk(await self._transport.read(step.within))
        except TransferError as error:
            return error.failure

    async def _open(self, request: Request) -> Outcome:
        self._transport.close()
        status, headers = await self._transport.open(request, stream=True)
        body = bytearray()
        while status != HTTPStatus.OK and (chunk := await self._transport.read(request.answer_within)):
            body += chunk
        return Answer(status, headers, bytes(body))
