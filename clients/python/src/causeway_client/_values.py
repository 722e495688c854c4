"""What reads, writes and watches give: plain values."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Generic, Literal, TypeVar, overload

if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import datetime

    import typing_extensions

    # `Siblings` alone means `Siblings[str]`. At run time, a type variable has no default before Python 3.13.
    Value = typing_extensions.TypeVar("Value", str, bytes, default=str)
else:
    Value = TypeVar("Value", str, bytes)


@dataclass(frozen=True, slots=True)
class Sibling(Generic[Value]):
    """One of the values of a key.

    `dot` is the id of the write that made it, `node` where that was accepted, and `written_at` when, by that
    node's clock. `arrival` is the place in the order in which values reached the node that was asked.
    `expires_at` is in cluster time, and `None` means never. The value of a `counter` is its sum, in decimal.
    `map`, `set`, `zset`, `list` and `stream` mark the collections of the Redis protocol, in MessagePack;
    only a read of bytes returns them. One that is `too_large` has an empty value: read it with `elements`.
    `node` has accepted the write; it is 4294967295 for a write that a majority has ordered.
    """

    value: Value
    dot: str
    node: int
    written_at: datetime
    arrival: int
    expires_at: datetime | None = None
    counter: bool = False
    map: bool = False
    set: bool = False
    too_large: bool = False
    zset: bool = False
    list: bool = False
    stream: bool = False


@dataclass(frozen=True, slots=True)
class Siblings(Sequence[Sibling[Value]], Generic[Value]):
    """All values of a key: none, one, or several whose writes did not know of each other.

    The one that reached the node last comes first. `left_out` counts those that were too large for one answer, or
    that are not text in a read of text: `update` and `resolve` refuse to merge the others then.
    """

    key: str
    siblings: tuple[Sibling[Value], ...]
    left_out: int = 0

    @property
    def value(self) -> Value | None:
        """The first value, which a plain read shows; `None` when there is none."""
        return self.siblings[0].value if self.siblings else None

    @property
    def values(self) -> list[Value]:
        """All values, the one that came last first."""
        return [sibling.value for sibling in self.siblings]

    @property
    def in_conflict(self) -> bool:
        """Whether there is more than one."""
        return len(self.siblings) + self.left_out > 1

    @overload
    def __getitem__(self, index: int) -> Sibling[Value]: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[Sibling[Value]]: ...
    def __getitem__(self, index: int | slice) -> Sibling[Value] | Sequence[Sibling[Value]]:
        return self.siblings[index]

    def __len__(self) -> int:
        return len(self.siblings)


@dataclass(frozen=True, slots=True)
class Item:
    """A key in a listing, with the newest of its `siblings`.

    A value that is not text is in `binary`, and `value` is `None`. The other fields are as in `Sibling`.
    """

    key: str
    value: str | None
    siblings: int
    binary: bytes | None = None
    expires_at: datetime | None = None
    counter: bool = False
    map: bool = False
    set: bool = False
    too_large: bool = False
    zset: bool = False
    list: bool = False
    stream: bool = False

    @property
    def data(self) -> bytes:
        """The bytes of the value, whether or not it is text."""
        return self.binary or (self.value or "").encode()


@dataclass(frozen=True, slots=True)
class Element:
    """An element of a collection. Text is in UTF-8.

    A field of a hash has a `name` and a `value`, and a member of a set only a `name`. A member of a sorted set has a
    `name` and a `score`, which may be infinite. An element of a list has a `value`, and its `name` is empty.
    An entry of a stream has its id as the `name`, and `fields` with their values.
    """

    name: bytes
    value: bytes | None = None
    score: float | None = None
    fields: tuple[tuple[bytes, bytes], ...] = ()


@dataclass(frozen=True, slots=True)
class Written(Generic[Value]):
    """A write that is on the disk of at least one node, and will reach all.

    `dot` is its name. `durable_on` are nodes that are known to have it: all of them if `acks` was asked for, else the
    one that took it. `enough` says whether these are as many as were asked for. `replayed`: it was made before, under
    the same idempotency key, and this was only found out now.

    `sums` has the counters after an `add`, as that node knows them. `missing` lists the keys in which a `touch` found
    no value. `expires_at` is the expiry, if the write has one.
    """

    values: Mapping[str, Value | None]
    dot: str
    durable_on: tuple[int, ...]
    enough: bool
    replayed: bool
    sums: Mapping[str, int] = field(default_factory=dict)
    missing: tuple[str, ...] = ()
    expires_at: datetime | None = None

    @property
    def value(self) -> Value | None:
        """What was written, when it was one key."""
        (value,) = self.values.values()
        return value


@dataclass(frozen=True, slots=True)
class Deleted:
    """The result of deleting a prefix: how many keys, and whether as many nodes as `acks` asked for have the deletes.

    Neither covers the keys of a request whose answer was lost: its repeat finds them deleted.
    """

    count: int
    enough: bool


@dataclass(frozen=True, slots=True)
class Entry:
    """What a write did to one key.

    `value` is `None` if the write `deleted` the key, or if the value is not text: then it is in `binary`. `replaces`
    are the dots of the siblings whose place it takes. The value of a `counter` is the node's sum after the write.
    `expires_at` is the expiry that the value was written with; a touch changes it without an event.
    A `map`, `set`, `zset`, `list` or `stream` is the whole collection in MessagePack, as the node had it when it sent
    the event. One that is `too_large` has empty bytes: read it with `elements`.
    """

    key: str
    value: str | None
    replaces: tuple[str, ...]
    binary: bytes | None = None
    expires_at: datetime | None = None
    counter: bool = False
    map: bool = False
    set: bool = False
    too_large: bool = False
    zset: bool = False
    list: bool = False
    stream: bool = False

    @property
    def data(self) -> bytes | None:
        """The bytes of the value, whether or not it is text; `None` for a delete."""
        return self.binary if self.value is None else self.value.encode()

    @property
    def deleted(self) -> bool:
        """Whether the write is a delete, or the removal of an expired value."""
        return self.value is None and self.binary is None


@dataclass(frozen=True, slots=True)
class Event:
    """What a watch tells.

    `start` comes first: `context` is what its node shows now, good for a session that reads what there is.
    `change` is one write: its `dot`, the `node` that accepted it, when, its trace, and what it did to the watched keys.
    `reset`: changes may have been missed. A `start` follows, at which the watched keys must be read anew.

    `cursor` is how far the watch has come with this event; `Client.watch` goes on behind it.
    """

    kind: Literal["start", "change", "reset"]
    cursor: str | None = None
    context: str | None = None
    dot: str | None = None
    node: int | None = None
    written_at: datetime | None = None
    trace_id: str | None = None
    entries: tuple[Entry, ...] = ()
