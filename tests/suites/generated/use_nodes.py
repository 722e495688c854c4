"""Uses two nodes, whose URLs are the arguments, with the client that was generated for Python."""

import sys

from causeway_client import Client
from causeway_client.api.data import delete_prefix, elements, keys, read, read_many, set_
from causeway_client.models import (
    DeletedPrefix,
    ElementsPage,
    KeysPage,
    ManyValues,
    NoEntriesProblem,
    ReadManyRequest,
    SetRequest,
    SetRequestValues,
    Written,
)


def write_of(values: dict[str, str | None]) -> SetRequest:
    return SetRequest(values=SetRequestValues.from_dict(values))


def names(node: Client, context: str) -> list[str]:
    page = keys.sync(client=node, prefix="python/", causal_context=context)
    assert isinstance(page, KeysPage), page
    return [key.key for key in page.keys]


first, second = (Client(url) for url in sys.argv[1:])

written = set_.sync(client=first, body=write_of({"python/a": "1", "python/b": "2"}), acks="all")
assert isinstance(written, Written), written
assert written.durable_on == [0, 1]
assert read.sync(client=second, key="python/a", causal_context=written.context) == "1"
many = read_many.sync(client=second, body=ReadManyRequest(["python/b"]), causal_context=written.context)
assert isinstance(many, ManyValues), many
assert many.to_dict()["values"] == {"python/b": "2"}
assert names(second, written.context) == ["python/a", "python/b"]

deleted = set_.sync(client=second, body=write_of({"python/a": None}), causal_context=written.context)
assert isinstance(deleted, Written), deleted
assert names(first, deleted.context) == ["python/b"]

added = set_.sync(client=first, body=SetRequest.from_dict({"add": {"python/n": 2}, "ttl": 3600}))
assert isinstance(added, Written), added
assert added.to_dict()["values"] == {"python/n": "2"}
cleared = delete_prefix.sync(client=first, prefix="python/")
assert isinstance(cleared, DeletedPrefix), cleared
assert cleared.deleted == 2

page = elements.sync(client=first, key="python/none")
assert isinstance(page, ElementsPage), page
assert (page.type_, page.count, page.elements, page.next_) == (None, 0, [], None)

refusal = set_.sync(client=first, body=write_of({}))
assert isinstance(refusal, NoEntriesProblem), refusal
assert refusal.type_ == "/problems/no-entries"
