"""A client of Causeway, a replicated key-value store that stays writable in every partition.

`Client` (for threads) and `AsyncClient` (for asyncio) know the nodes. A session of one carries what was seen from
answer to answer, reads all `Siblings` of a key, and merges them. A watch tells every change as an `Event`.
"""

from causeway_client._async import AsyncClient, AsyncSession, AsyncWatch
from causeway_client._errors import (
    BadAnswer,
    BadContext,
    BadRequest,
    CausewayError,
    ContextNotReached,
    IdempotencyKeyReused,
    NotACollection,
    NotACounter,
    NotAllowed,
    NotSupportedYet,
    OutcomeUnknown,
    Problem,
    SiblingsLeftOut,
    TooLarge,
    TooManySiblings,
    Unavailable,
    Unreachable,
)
from causeway_client._sessions import Acks, Merge, Replaces
from causeway_client._sync import Client, Session, Watch
from causeway_client._values import Deleted, Element, Entry, Event, Item, Sibling, Siblings, Written

__all__ = [
    "Acks",
    "AsyncClient",
    "AsyncSession",
    "AsyncWatch",
    "BadAnswer",
    "BadContext",
    "BadRequest",
    "CausewayError",
    "Client",
    "ContextNotReached",
    "Deleted",
    "Element",
    "Entry",
    "Event",
    "IdempotencyKeyReused",
    "Item",
    "Merge",
    "NotACollection",
    "NotACounter",
    "NotAllowed",
    "NotSupportedYet",
    "OutcomeUnknown",
    "Problem",
    "Replaces",
    "Session",
    "Sibling",
    "Siblings",
    "SiblingsLeftOut",
    "TooLarge",
    "TooManySiblings",
    "Unavailable",
    "Unreachable",
    "Watch",
    "Written",
]
