"""What schemathesis needs to know of Causeway besides its document. NODE_URL says where the node is."""

import base64
import itertools
import json
import os
import urllib.request

import schemathesis
from hypothesis import strategies


def writes():
    """Causal contexts and dots of this node, the first context long out of date: writing with it makes siblings."""
    contexts, dots = [], []
    for number in range(8):
        body = json.dumps({"values": {f"seen-{number % 3}": str(number)}}).encode()
        url = os.environ["NODE_URL"] + "/set"
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"}, method="PATCH")
        with urllib.request.urlopen(request) as answer:
            contexts.append(answer.headers["Causal-Context"])
            dots.append(json.load(answer)["dot"])
    return contexts, dots


TOKENS, DOTS = writes()
ELEMENT_CURSOR = "AmE"
NAMES = itertools.count()
with urllib.request.urlopen(os.environ["NODE_URL"] + "/openapi.json") as document:
    MAX_ENTRIES = json.load(document)["components"]["schemas"]["SetRequest"]["properties"]["touch"]["maxItems"]

# A token has a checksum, so none can be made up.
schemathesis.openapi.format("causal-context", strategies.sampled_from(TOKENS))
# One that nobody made is a 404.
schemathesis.openapi.format("dot", strategies.sampled_from([*DOTS, "0.00c0ffee00c0ffee.7"]))
# Cursors of another log are told by the log that they name.
schemathesis.openapi.format("cursor", strategies.just("0"))
# A cursor names a type and an element. No key has a collection here, so one is enough.
schemathesis.openapi.format("element-cursor", strategies.just(ELEMENT_CURSOR))
# A name stands for one write.
schemathesis.openapi.format("idempotency-key", strategies.builds(lambda: f"write-{next(NAMES)}"))


def complete_write(body):
    """Applies the rules of `PATCH /set` that the document has only in words: on base64, amounts and several fields."""
    for key, text in body.get("base64", {}).items():
        body["base64"][key] = base64.b64encode(text.encode()[:1000]).decode()
    for key, amount in body.get("add", {}).items():
        body["add"][key] = int(amount)
    keys = set()
    for field in ("values", "base64", "add", "touch"):
        if field in body:
            distinct = [key for key in dict.fromkeys(body[field]) if key not in keys][: MAX_ENTRIES - len(keys)]
            body[field] = distinct if field == "touch" else {key: body[field][key] for key in distinct}
            keys.update(distinct)
    if body.get("touch"):
        body.setdefault("ttl", None)
    if not keys:
        body["values"] = {"key": "value"}


@schemathesis.hook
def before_call(context, case, kwargs):
    """What a document can't say of a request."""
    headers = case.headers or {}
    # `replaces=seen` needs a context: one parameter asks for another.
    if (case.query or {}).get("replaces") == "seen" and "Causal-Context" not in headers:
        case.headers["Causal-Context"] = TOKENS[0]
    if case.meta is None or not case.meta.generation.mode.is_positive:
        return
    if case.path == "/set" and isinstance(case.body, dict):
        complete_write(case.body)
    # The prefix of a delete must fit its database.
    if case.path == "/keys" and case.method == "DELETE" and (database := int(case.query.get("database", 0))):
        case.query["prefix"] = f"db{database}/{case.query['prefix']}"
    if case.path == "/watch" and "key" in (case.query or {}):
        case.query.pop("prefix", None)
    if case.path == "/elements" and "after" in (case.query or {}):
        case.query["after"] = ELEMENT_CURSOR
        case.query.pop("type", None)
    # Cases at the bounds of a length pass formats by.
    if headers.get("Causal-Context", TOKENS[0]) not in TOKENS:
        case.headers["Causal-Context"] = TOKENS[0]
    # A name is good for one write; the same one is sent again with other values.
    if "Idempotency-Key" in headers:
        case.headers["Idempotency-Key"] = f"write-{next(NAMES)}"
