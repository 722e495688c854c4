"""What a session does, as programs: it reads, writes and merges, and carries its context from answer to answer."""

import json
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, TypeAlias
from urllib.parse import urlencode

from causeway_client import _errors as errors
from causeway_client import _json
from causeway_client._calls import CONTEXT_HEADER, Call, Settings, Write, ask_once, check_header, perform
from causeway_client._steps import Answer, Program, Result
from causeway_client._values import Deleted, Element, Item, Siblings, Value, Written

Acks: TypeAlias = int | Literal["majority", "all"]
Replaces: TypeAlias = Literal["seen", "held"]
Merge: TypeAlias = Callable[[Sequence[str]], str | None]

# Stands between the context that a session carries and those that it put off. No context has one.
_SEPARATOR = "."
# The status of a write that fewer nodes have than were asked for.
_NOT_ENOUGH = 202
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


@dataclass(slots=True)
class WriteOptions:
    """How a write is made; `None` is the default of the node, or of the client."""

    acks: Acks | None = None
    replaces: Replaces | None = None
    wait: float | None = None
    timeout: float | None = None
    idempotency_key: str | None = None
    ttl: float | None = None
    pinned: str | None = None


@dataclass(slots=True)
class SessionCore:
    """A session: its context, and the node that answered last, which has all of it but for what was put off."""

    settings: Settings
    context: str | None
    home: str | None = None

    def defer_context(self) -> None:
        """Carry nothing, and put off what was carried."""
        if self._carried:
            self.context = f"{_SEPARATOR}{self.context}"

    @property
    def _carried(self) -> str:
        return (self.context or "").partition(_SEPARATOR)[0]

    def read(
        self, keys: Iterable[str], timeout: float | None, *, binary: bool = False
    ) -> Program[dict[str, Siblings[Any]]]:
        """Read all siblings of keys, as text or as bytes: as of one instant, if they fit into one answer."""
        deadline = self.settings.deadline(timeout)
        asked = list(dict.fromkeys(keys))
        found: dict[str, Siblings[Any]] = {}
        left = asked
        while left:
            shown = yield from self._read(left, deadline, binary=binary)
            if not shown:
                raise errors.BadAnswer(f"{self.home} returned none of the requested keys")
            for siblings in shown:
                found[siblings.key] = siblings
            left = [key for key in left if key not in found]
        return {key: found[key] for key in asked}

    def set(self, values: Mapping[str, Value | None], options: WriteOptions) -> Program[Written[Value]]:
        """Write and delete, all or nothing."""
        return (yield from self._set(values, options, self.settings.deadline(options.timeout)))

    def touch(self, keys: Sequence[str], options: WriteOptions) -> Program[Written]:
        """Give keys another expiry."""
        deadline = self.settings.deadline(options.timeout)
        return (yield from self._set({}, options, deadline, touch=list(dict.fromkeys(keys)), ttl=options.ttl))

    def add(
        self,
        amounts: Mapping[str, int],
        values: Mapping[str, str | None],
        retry_of: errors.OutcomeUnknown | None,
        options: WriteOptions,
    ) -> Program[Written]:
        """Add to counters. A retry goes only to the node of the first attempt: another node could count it again."""
        if retry_of is not None:
            if retry_of.node not in self.settings.nodes.urls:
                raise ValueError(f"the add can be retried only at {retry_of.node}: use a client that has this node")
            options = replace(options, idempotency_key=retry_of.idempotency_key, pinned=retry_of.node)
        return (yield from self._set(values, options, self.settings.deadline(options.timeout), add=dict(amounts)))

    def delete_prefix(self, prefix: str, options: WriteOptions) -> Program[Deleted]:
        """Delete the keys with a prefix, in as many requests as the node needs."""
        # The first answer gives the session a context, which must not narrow the later requests.
        replaces = options.replaces or ("seen" if self._carried else "held")
        path = _path("/keys", {"prefix": prefix, "acks": options.acks, "replaces": replaces})
        count, enough, more = 0, True, True
        while more:
            wait = self._wait(options.wait, needed=options.acks is not None)
            call = Call("DELETE", path, wait=wait, write=Write({}, ""))
            answer = yield from self._call(call, self.settings.deadline(options.timeout))
            deleted, more = _from_json(answer, lambda body: (body["deleted"], body["more"]))
            count += deleted
            enough &= answer.status != _NOT_ENOUGH
        return Deleted(count, enough)

    def update(self, key: str, merge: Merge, default: str | None, options: WriteOptions) -> Program[Written]:
        """Put what `merge` makes of a key's siblings into their place."""
        deadline = self.settings.deadline(options.timeout)
        siblings = yield from self._read_to_merge(key, options, deadline)
        return (yield from self._merge(siblings, merge, default, options, deadline))

    def resolve(self, key: str, merge: Merge, options: WriteOptions) -> Program[str | None]:
        """Merge a key's siblings if there are several; returns what the key has then."""
        deadline = self.settings.deadline(options.timeout)
        siblings = yield from self._read_to_merge(key, options, deadline)
        if not siblings.in_conflict:
            return siblings.value
        written = yield from self._merge(siblings, merge, None, options, deadline)
        return written.value

    def keys(self, prefix: str, timeout: float | None) -> Iterator[Program[list[str]]]:
        """List keys."""
        query = {"prefix": prefix or None, "limit": 1000}
        return self._pages("/keys", query, lambda body: [entry["key"] for entry in body["keys"]], timeout)

    def items(self, prefix: str, timeout: float | None) -> Iterator[Program[list[Item]]]:
        """List keys with their newest values."""
        query = {"prefix": prefix or None, "limit": 1000, "values": "true", "resolve": "newest"}
        return self._pages("/keys", query, lambda body: list(map(_json.item, body["keys"])), timeout)

    def conflicts(self, prefix: str, timeout: float | None) -> Iterator[Program[list[Siblings]]]:
        """List keys that have siblings, with them."""
        return self._pages("/conflicts", {"prefix": prefix or None, "limit": 100}, _json.all_siblings, timeout)

    def elements(self, key: str, timeout: float | None) -> Iterator[Program[list[Element]]]:
        """List the elements of a collection."""
        query = {"key": key, "limit": 1000, "values": "base64"}
        return self._pages("/elements", query, lambda body: list(map(_json.element, body["elements"])), timeout)

    def _pages(
        self,
        path: str,
        query: Mapping[str, object],
        parse: Callable[[Mapping[str, Any]], Result],
        timeout: float | None,
    ) -> Iterator[Program[Result]]:
        """Yield a program for each page of a list. The caller must run each one before it takes the next."""
        after: str | None = None

        def page() -> Program[Result]:
            nonlocal after
            target = _path(path, {**query, "after": after})
            deadline = self.settings.deadline(timeout)
            found, after = yield from self._fetch(target, None, lambda body: (parse(body), body["next"]), deadline)
            return found

        yield page()
        while after is not None:
            yield page()

    def _read(
        self, keys: Sequence[str], deadline: float, wait: float | None = None, *, binary: bool = False
    ) -> Program[list[Siblings[Any]]]:
        path = "/read?resolve=all&values=base64" if binary else "/read?resolve=all"
        return (yield from self._fetch(path, {"keys": keys}, _json.all_siblings, deadline, wait))

    def _read_to_merge(self, key: str, options: WriteOptions, deadline: float) -> Program[Siblings]:
        shown = yield from self._read([key], deadline, options.wait)
        if len(shown) != 1:
            raise errors.BadAnswer(f"{self.home} returned {len(shown)} keys instead of one")
        if shown[0].left_out:
            raise errors.SiblingsLeftOut(key, shown[0].left_out)
        return shown[0]

    def _merge(
        self, siblings: Siblings, merge: Merge, default: str | None, options: WriteOptions, deadline: float
    ) -> Program[Written]:
        while True:
            values = siblings.values
            if not values and default is not None:
                values = [default]
            try:
                return (yield from self._set({siblings.key: merge(values)}, options, deadline))
            except errors.TooManySiblings:
                # Others came since the read: what is read now covers them.
                if self.settings.clock() >= deadline:
                    raise
            siblings = yield from self._read_to_merge(siblings.key, options, deadline)

    def _set(
        self, values: Mapping[str, Value | None], options: WriteOptions, deadline: float, **other_fields: object
    ) -> Program[Written[Value]]:
        made = dict(values)
        fields = (_json.value_fields(made) | other_fields) or {"values": {}}
        if options.ttl is not None:
            fields["ttl"] = options.ttl
        name = options.idempotency_key or secrets.token_hex(16)
        check_header("the idempotency key", name, "/problems/bad-header")
        path = _path("/set", {"acks": options.acks, "replaces": options.replaces})
        headers = {"idempotency-key": name}
        wait = self._wait(options.wait, needed=options.acks is not None)
        call = Call("PATCH", path, headers, _to_json(fields), wait, Write(made, name, options.pinned))
        answer = yield from self._call(call, deadline)

        def parse(body: Mapping[str, Any]) -> Written[Value]:
            return Written(
                values=made,
                dot=body["dot"],
                durable_on=tuple(body["durable_on"]),
                enough=answer.status != _NOT_ENOUGH,
                replayed=answer.headers.get("idempotency-replayed") == "true",
                sums={key: int(total) for key, total in dict(body.get("values", {})).items()},
                missing=tuple(body.get("missing", ())),
                expires_at=_json.expiry(answer.headers.get("causeway-expires")),
            )

        return _from_json(answer, parse)

    def _fetch(
        self,
        path: str,
        body: Mapping[str, Any] | None,
        parse: Callable[[Mapping[str, Any]], Result],
        deadline: float,
        wait: float | None = None,
    ) -> Program[Result]:
        method, dumped = ("GET", b"") if body is None else ("POST", _to_json(body))
        call = Call(method, path, {}, dumped, self._wait(wait, needed=False))
        return _from_json((yield from self._call(call, deadline)), parse)

    def _wait(self, requested: float | None, *, needed: bool) -> float | None:
        """Tell how long a node may wait, when it may have to."""
        wait = self.settings.wait if requested is None else requested
        return wait if needed or self._carried else None

    def _call(self, call: Call, deadline: float) -> Program[Answer]:
        if self.context is not None:
            check_header("the context", self.context, "/problems/bad-context")
        carried, *deferred = (self.context or "").split(_SEPARATOR)
        asked = call.with_context(carried) if carried else call
        self.home, answer = yield from perform(self.settings, asked, self.home, deadline)
        if deferred and call.write is None:
            answer, deferred = yield from self._repeat_with_deferred(call, self.home, answer, deferred, deadline)
        if CONTEXT_HEADER not in answer.headers:
            raise errors.BadAnswer(f"the response of {self.home} has no causal context")
        self.context = _SEPARATOR.join([answer.headers[CONTEXT_HEADER], *deferred])
        return answer

    def _repeat_with_deferred(
        self, call: Call, node: str, answer: Answer, deferred: Sequence[str], deadline: float
    ) -> Program[tuple[Answer, list[str]]]:
        """Read once more with each context that was put off; returns the last answer, and what the node still lacks.

        What a node has only grows, so its last answer covers those before.
        """
        left = []
        for context in deferred:
            asked = replace(call.with_context(context), wait=0.0)
            try:
                newer = yield from ask_once(self.settings, asked, node, deadline)
            except errors.ContextNotReached:
                # No node has it any more.
                continue
            if newer is None:
                left.append(context)
            else:
                answer = newer
        return answer, left


def _path(path: str, query: Mapping[str, object]) -> str:
    chosen = {name: str(value) for name, value in query.items() if value is not None}
    return f"{path}?{urlencode(chosen)}" if chosen else path


def _to_json(body: Mapping[str, Any]) -> bytes:
    # What is not Unicode (half of a surrogate pair) is refused here.
    return _ENCODER.encode(body).encode()


def _from_json(answer: Answer, parse: Callable[[Mapping[str, Any]], Result]) -> Result:
    try:
        return parse(json.loads(answer.body.decode()))
    except (ValueError, KeyError, TypeError) as error:
        raise errors.BadAnswer(f"invalid response: {error!r}") from error
