"""A request that is expected is looked for before the node sleeps, as long as that is not in vain."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable
from typing import cast
from unittest.mock import Mock

import pytest

from odradek.net.busy_poll import SKIPPED_MAX, StayingAwake
from odradek.net.readiness import HAS_EPOLL, READABLE, EpollReadiness
from odradek.net.turn import Turn

needs_epoll = pytest.mark.skipif(not HAS_EPOLL, reason="this system has no epoll; the loop itself waits")
FOR_EVER = -1.0


def tried_of(awake: StayingAwake, count: int, *, has_come: bool) -> list[int]:
    """The numbers of the expected requests that were looked for."""
    tried = []
    for number in range(count):
        if awake.decide():
            tried.append(number)
            awake.note(has_come=has_come)
    return tried


def test_producer_that_comes_in_time_is_always_looked_for() -> None:
    assert tried_of(StayingAwake(), 5, has_come=True) == [0, 1, 2, 3, 4]


def test_each_miss_doubles_the_pause_up_to_a_limit() -> None:
    tried = tried_of(StayingAwake(), 1100, has_come=False)

    assert [later - earlier for earlier, later in itertools.pairwise(tried)] == [2, 4, 8, 16, 32, 64, 128, *[SKIPPED_MAX + 1] * 3]


def test_one_that_comes_in_time_ends_the_pauses() -> None:
    awake = StayingAwake()
    tried_of(awake, 1100, has_come=False)

    tried = tried_of(awake, 300, has_come=True)

    assert tried == list(range(tried[0], 300))


def timeouts_of(results: Iterable[list[tuple[int, int]]], timeout_s: float, *, is_expected: bool) -> list[float]:
    """How long each call waits that `serve` makes of an epoll with these results, and none behind them."""
    epoll = Mock(fileno=lambda: 3)
    epoll.poll.side_effect = itertools.chain(results, itertools.repeat([]))
    turn = Turn(lambda _: None)
    turn.is_request_expected = is_expected
    EpollReadiness(cast(asyncio.AbstractEventLoop, Mock()), turn, epoll).serve(timeout_s)
    return [call.args[0] for call in epoll.poll.call_args_list]


@needs_epoll
def test_node_sleeps_at_once_when_nothing_is_expected() -> None:
    assert timeouts_of([], FOR_EVER, is_expected=False) == [FOR_EVER]


@needs_epoll
def test_node_sleeps_when_the_request_does_not_come() -> None:
    *looks, last = timeouts_of([], FOR_EVER, is_expected=True)

    assert (set(looks), last) == ({0}, FOR_EVER)


@needs_epoll
def test_request_is_expected_for_one_turn() -> None:
    assert timeouts_of([[(9, READABLE)]], FOR_EVER, is_expected=True) == [0, FOR_EVER]


@needs_epoll
def test_loop_that_has_work_is_not_held_up() -> None:
    assert timeouts_of([], 0, is_expected=True) == [0]
