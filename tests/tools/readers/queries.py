"""The input and the output of the readers in Python; see README.md."""

import hashlib
import json
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

BOOTSTRAP, ISOLATION, SECONDS = sys.argv[1:]
PATIENCE = float(SECONDS)

View = dict[str, object]


@dataclass
class Query:
    topic: str
    partition: int
    last: int
    times: list[int]


def record(offset: int, timestamp: int, key: bytes | None, value: bytes | None, headers: object) -> object:
    digests = [None if data is None else hashlib.sha256(data).hexdigest() for data in (key, value)]
    return [offset, timestamp, *digests, len(value or b""), repr(headers)]


def attempts(state: Callable[[], object] = str) -> Iterator[None]:
    """Yields until the time for a partition is over, and then fails with the state of the consumer."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        yield
    raise TimeoutError(f"the consumer stalls {state()}".strip())


def answer(view: Callable[[Query], View]) -> None:
    """Prints the view for each query. Threads let the consumers wait at the same time."""
    with ThreadPoolExecutor(8) as pool:
        views = [pool.submit(view, Query(**query)) for query in json.load(sys.stdin)]
    print(
        json.dumps([{"error": repr(one.exception())} if one.exception() else one.result() for one in views])
    )
