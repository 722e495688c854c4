"""Errors come back from other processes as they were."""

import multiprocessing
import pickle
from concurrent.futures import ProcessPoolExecutor

import pytest

import causeway_client
from causeway_client import BadAnswer, CausewayError, Client, OutcomeUnknown, Problem, SiblingsLeftOut, Unreachable
from nodes import free_ports

MEMBERS = {"type": "/problems/value-too-long", "title": "Too long", "detail": "it is", "limit": 5}
KINDS = [kind for kind in vars(causeway_client).values() if isinstance(kind, type) and issubclass(kind, Problem)]


@pytest.mark.parametrize(
    "error",
    [
        BadAnswer("no node"),
        OutcomeUnknown("http://a", "key", {"k": None}, "reset"),
        SiblingsLeftOut("k", 2),
        Unreachable({"http://a": "refused"}),
        *(kind("http://a", 413, MEMBERS) for kind in KINDS),
    ],
    ids=lambda error: type(error).__name__,
)
def test_an_error_can_be_pickled(error: CausewayError) -> None:
    again = pickle.loads(pickle.dumps(error))  # noqa: S301
    assert (type(again), str(again), vars(again)) == (type(error), str(error), vars(error))


def read(url: str) -> str | None:
    with Client(url, timeout=0.2) as client:
        return client.session().read("k").value


def test_errors_propagate_from_a_process_pool() -> None:
    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}"
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool, pytest.raises(Unreachable) as caught:
        pool.submit(read, url).result()
    assert list(caught.value.reasons) == [url]
