"""The steps that the core asks for, and their outcomes.

All that this package does is written once, as *programs*: generators that yield steps, get the outcome of each, and
return a result. They decide on requests, retries and waits, and do no I/O. `_driver` performs the steps.

The types that each call makes are not frozen, because a frozen dataclass is several times slower to make.
"""

from collections.abc import Generator, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias, TypeVar

from causeway_client._values import Event


@dataclass(frozen=True, slots=True, eq=False)
class Address:
    """The parts of a node's URL. `origin` is its scheme, host and port, and `prefix` its path.

    `authorization` is the header for a user and a password in the URL.
    """

    tls: bool
    host: str
    port: int
    origin: str
    prefix: str
    authorization: str | None = field(repr=False)


@dataclass(slots=True)
class Request:
    """A request to one node. Times are in seconds; `deadline` is by the core's clock."""

    method: str
    address: Address
    path: str
    headers: Mapping[str, str]
    body: bytes
    connect_within: float
    answer_within: float
    deadline: float

    @property
    def url(self) -> str:
        """The whole URL, without a user and a password."""
        return self.address.origin + self.address.prefix + self.path


@dataclass(slots=True)
class Send:
    """Make a request and read its whole answer."""

    request: Request


@dataclass(frozen=True, slots=True)
class Pause:
    """Wait."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Open:
    """Make a request; of a good answer read the head, of another all."""

    request: Request


@dataclass(frozen=True, slots=True)
class Receive:
    """Read on in the answer that was opened last, for at most so many seconds."""

    within: float


@dataclass(frozen=True, slots=True)
class Emit:
    """Hand an event to whoever watches."""

    event: Event


@dataclass(slots=True)
class Answer:
    """An answer; names of headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


@dataclass(frozen=True, slots=True)
class Failure:
    """No answer, or no whole one. Unless it was `sent`, the node has not seen the request.

    `silent`: it took too long.
    """

    sent: bool
    reason: str
    silent: bool = False

    def __str__(self) -> str:
        return self.reason


@dataclass(frozen=True, slots=True)
class Chunk:
    """Bytes of an answer that was opened; none at its end."""

    data: bytes


Outcome: TypeAlias = Answer | Failure | Chunk | None

Result = TypeVar("Result")

Program: TypeAlias = Generator[Send | Pause, Outcome, Result]
WatchProgram: TypeAlias = Generator[Open | Receive | Pause | Emit, Outcome, None]
