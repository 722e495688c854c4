"""Values in the JSON of requests and answers."""

from base64 import b64decode, b64encode
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from causeway_client._values import Element, Entry, Item, Sibling, Siblings

_FLAGS = frozenset(("counter", "map", "set", "zset", "list", "stream", "too_large"))


def value_fields(values: Mapping[str, str | bytes | None]) -> dict[str, object]:
    """Make the fields of a write. Text and deletes use only `values`, which every version of a node knows."""
    binary = {key: b64encode(value).decode() for key, value in values.items() if isinstance(value, bytes | bytearray)}
    text = {key: value for key, value in values.items() if key not in binary}
    return {name: entries for name, entries in (("values", text), ("base64", binary)) if entries}


def all_siblings(body: Mapping[str, Any]) -> list[Siblings[Any]]:
    """Parse keys with their siblings, which are all text or all bytes, as the request chose."""
    return [Siblings(key["key"], tuple(map(_sibling, key["siblings"])), key.get("left_out", 0)) for key in body["keys"]]


def item(members: Mapping[str, Any]) -> Item:
    """Parse a key of a listing with values."""
    return Item(
        key=members["key"],
        value=members.get("value"),
        siblings=members["siblings"],
        binary=_binary(members),
        expires_at=expiry(members.get("expires_at")),
        **_flags(members),
    )


def element(members: Mapping[str, Any]) -> Element:
    """Parse an element of a page in base64."""
    score = float(members["infinite_score"]) if "infinite_score" in members else members.get("score")
    words = [b64decode(word, validate=True) for word in members.get("fields_base64", ())]
    fields = tuple(zip(words[::2], words[1::2], strict=True))
    return Element(b64decode(members.get("name_base64", ""), validate=True), _binary(members), score, fields)


def entry(members: Mapping[str, Any]) -> Entry:
    """Parse an entry of a change event."""
    return Entry(
        key=members["key"],
        value=members["value"],
        replaces=tuple(members["replaces"]),
        binary=_binary(members),
        expires_at=expiry(members.get("expires_at")),
        **_flags(members),
    )


def expiry(text: str | None) -> datetime | None:
    """Parse a time that may be absent."""
    return None if text is None else datetime.fromisoformat(text)


def _sibling(members: Mapping[str, Any]) -> Sibling[Any]:
    binary = _binary(members)
    value = members["value"] if binary is None else binary
    written_at = datetime.fromisoformat(members["written_at"])
    expires_at = expiry(members.get("expires_at"))
    # A read makes one for each key, and keyword arguments are slower.
    return Sibling(
        value, members["dot"], members["node"], written_at, members["arrival"], expires_at, **_flags(members)
    )


def _flags(members: Mapping[str, Any]) -> dict[str, bool]:
    return {} if _FLAGS.isdisjoint(members) else {flag: members[flag] for flag in _FLAGS.intersection(members)}


def _binary(members: Mapping[str, Any]) -> bytes | None:
    return b64decode(members["base64"], validate=True) if "base64" in members else None
