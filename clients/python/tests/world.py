"""The core alone: its steps are performed by a world with a clock of its own."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from causeway_client._calls import Settings
from causeway_client._nodes import Nodes
from causeway_client._sessions import SessionCore
from causeway_client._steps import Answer, Failure, Outcome, Pause, Program, Request, Result

A, B, C = NODES = ("http://a", "http://b", "http://c")
WRITTEN = b'{"dot":"0.00c0ffee00c0ffee.1","context":"after","durable_on":[0]}'
DONE = Answer(200, {"causal-context": "after"}, WRITTEN)
REFUSED = Failure(sent=False, reason="refused")
LOST = Failure(sent=True, reason="reset")
SILENT = Failure(sent=True, reason="timed out", silent=True)

Answers = Callable[[Request], Answer | Failure]


def no(kind: str, status: int = 503, retry_after: str | None = None, **members: object) -> Answer:
    """Make a refusal."""
    headers = {"content-type": "application/problem+json"}
    if retry_after is not None:
        headers["retry-after"] = retry_after
    return Answer(status, headers, json.dumps({"type": f"/problems/{kind}", **members}).encode())


def found(*values: str, context: str = "after") -> Answer:
    """Show the siblings of the key `k`."""
    members = {"dot": "0.1.1", "node": 0, "written_at": "2026-11-24T14:08:11.532Z", "arrival": 1}
    body = {"keys": [{"key": "k", "siblings": [{"value": value, **members} for value in values]}], "context": context}
    return Answer(200, {"causal-context": context}, json.dumps(body).encode())


def lacks(*, obtainable: bool = True) -> Answer:
    """Refuse for what the context includes."""
    lacking = [{"origin": "0.1", "wanted": 1, "obtainable": obtainable}]
    return no("context-not-reached", retry_after="1", lacking=lacking)


@dataclass
class World:
    """Performs a program's steps: answers come from a function or in order, and time passes in pauses only."""

    nodes: Sequence[str] = NODES
    now: float = 1000.0
    asked: list[tuple[str, float]] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.settings = Settings(Nodes(self.nodes), clock=lambda: self.now, jitter=lambda: 1.0)

    def session(self, context: str | None = None) -> SessionCore:
        """Begin a session."""
        return SessionCore(self.settings, context)

    def run(self, program: Program[Result], answers: Sequence[Answer | Failure] | Answers) -> Result:
        """Perform a program."""
        left = iter(answers) if not callable(answers) else None
        outcome: Outcome = None
        while True:
            try:
                step = program.send(outcome)
            except StopIteration as end:
                result: Result = end.value
                assert left is None or next(left, None) is None, "not all answers were asked for"
                return result
            if isinstance(step, Pause):
                assert step.seconds > 0
                self.now += step.seconds
                outcome = None
                continue
            self.requests.append(step.request)
            self.asked.append((step.request.url[: len(A)], round(self.now - 1000, 3)))
            outcome = next(left) if left is not None else answers(step.request)  # type: ignore[operator]

    def who(self) -> list[str]:
        """Tell who was asked, in order."""
        return [node for node, _ in self.asked]

    def headers(self, name: str) -> list[str | None]:
        """Look a header up in each request."""
        return [request.headers.get(name) for request in self.requests]
