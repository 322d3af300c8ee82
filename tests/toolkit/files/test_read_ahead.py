"""Input that keeps one waiting does not keep the rest waiting."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator

import pytest

from odradek.cli.records.record_rate import RecordRate
from odradek.toolkit.files.read_ahead import ReadAhead

AHEAD = 10


def all_of(source: Iterator[int], see: Callable[[list[int]], object]) -> list[int]:
    """All items; `see` gets those that there are whenever some have come."""

    async def read() -> list[int]:
        taken: list[int] = []
        async for items in ReadAhead(source, AHEAD):
            taken += items
            see(taken)
        return taken

    return asyncio.run(read())


def test_items_are_there_while_the_next_one_is_awaited() -> None:
    is_seen = threading.Event()

    def source() -> Iterator[int]:
        yield 1
        # It would wait for ever if the first one came only with the second.
        assert is_seen.wait(60)
        yield 2

    assert all_of(source(), lambda taken: is_seen.set()) == [1, 2]


def test_all_items_come_in_order_and_few_are_read_ahead() -> None:
    read = 0

    def source() -> Iterator[int]:
        nonlocal read
        for number in range(1, 1_001):
            read = number
            yield number

    def see(taken: list[int]) -> None:
        assert read <= len(taken) + 2 * AHEAD

    assert all_of(source(), see) == list(range(1, 1_001))


def test_what_is_wrong_comes_behind_what_was_right() -> None:
    def source() -> Iterator[int]:
        yield 1
        raise ValueError("no number")

    seen: list[int] = []
    with pytest.raises(ValueError, match="no number"):
        all_of(source(), seen.extend)

    assert seen == [1]


def test_rate_is_that_of_the_last_seconds() -> None:
    rate = RecordRate(now_s=0.0)
    rate.add(1_000, 1.0)
    for second in range(2, 12):
        rate.add(10, float(second))

    assert (rate.count, rate.per_second()) == (1_100, 10.0)
    assert rate.text(lag=1_234) == "1,100 records, 10 a second, 1,234 to go"
