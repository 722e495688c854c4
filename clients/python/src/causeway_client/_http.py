"""The interface of a transport, and the parts that both transports share."""

import select
import ssl
from collections.abc import Iterable, Iterator, Mapping
from typing import Protocol, TypeAlias

import certifi

from causeway_client._steps import Address, Failure, Request

# A node ends a connection on which nothing is asked for 30 seconds.
IDLE_TIMEOUT_SECONDS = 20.0
# A timeout applies to each piece of a body, so a large body can pass a slow link.
PIECE_BYTES = 64 << 10
CLOSED = "the client is closed"

# The status, and the headers by their names in lower case.
Head: TypeAlias = tuple[int, Mapping[str, str]]


class TransferError(Exception):
    """A request got no complete response. Unless it was `sent`, the node has not seen it."""

    def __init__(self, cause: Exception, *, sent: bool) -> None:
        silent = isinstance(cause, TimeoutError)
        self.failure = Failure(sent, str(cause) or ("timed out" if silent else type(cause).__name__), silent)
        super().__init__(self.failure.reason)


class Transport(Protocol):
    """The I/O of one program. At most one response is open at a time. A failure raises `TransferError`."""

    async def sleep(self, seconds: float) -> None:
        """Wait."""

    async def open(self, request: Request, *, stream: bool) -> Head:
        """Send a request once, and read the head of its response. A `stream` may pause longer than `answer_within`."""

    async def read(self, within: float) -> bytes:
        """Return the next bytes of the body, after at most so many seconds; none at its end."""

    def close(self) -> None:
        """Close the response, if one is open."""


def tls_context(addresses: Iterable[Address], *, verify: bool | str | ssl.SSLContext) -> ssl.SSLContext | None:
    """Make the context for `verify`. Without TLS, skip the public CAs, which are slow to load."""
    if isinstance(verify, ssl.SSLContext):
        return verify
    if isinstance(verify, str):
        return ssl.create_default_context(cafile=verify)
    if not any(address.tls for address in addresses):
        return None
    if verify is not False:
        return ssl.create_default_context(cafile=certifi.where())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def pieces(body: bytes) -> Iterator[bytes]:
    """Split a body."""
    for start in range(0, len(body), PIECE_BYTES):
        yield body[start : start + PIECE_BYTES]


def is_readable(descriptor: int) -> bool:
    """Tell whether a read of a socket would return at once. On an idle connection, this means that it is closed."""
    if descriptor < 0:
        return True
    # Windows has no `poll`, and elsewhere `select` fails for descriptors above 1023.
    if not hasattr(select, "poll"):
        return bool(select.select([descriptor], [], [], 0)[0])
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))
