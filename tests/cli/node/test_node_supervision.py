"""Which nodes of a cluster are started again and when, and when all is over."""

from __future__ import annotations

from odradek.broker.supervision import (
    PAUSE_MS_FIRST,
    PAUSE_MS_MAX,
    STEADY_MS,
    NodeSupervision,
    SayEnded,
    SayServing,
    SayServingAgain,
    StartNode,
    StopNodes,
)

KILLED = -9


def serving(node_count: int = 3) -> NodeSupervision:
    """A cluster that serves since time 0."""
    supervision = NodeSupervision(range(1, node_count + 1))
    supervision.begin()
    for node_id in range(1, node_count + 1):
        supervision.on_serving(node_id, 0)
    return supervision


def test_cluster_serves_when_every_node_does() -> None:
    supervision = NodeSupervision([1, 2, 3])

    assert supervision.begin() == [StartNode(1), StartNode(2), StartNode(3)]
    assert supervision.on_serving(2, 0) == supervision.on_serving(1, 0) == []
    assert supervision.on_serving(3, 0) == [SayServing((1, 2, 3))]


def test_cluster_serves_without_a_node_that_fails_at_first() -> None:
    supervision = NodeSupervision([1, 2, 3])
    supervision.begin()
    supervision.on_serving(1, 0)
    assert supervision.on_ended(2, 1, 0) == [SayEnded(2, 1, PAUSE_MS_FIRST)]

    assert supervision.on_serving(3, 0) == [SayServing((1, 3))]
    assert supervision.on_time(PAUSE_MS_FIRST) == [StartNode(2)]
    assert supervision.on_serving(2, 1_000) == [SayServingAgain(2)]


def test_node_that_ends_by_itself_is_started_again_after_its_pause() -> None:
    supervision = serving()

    assert supervision.on_ended(2, KILLED, 100) == [SayEnded(2, KILLED, PAUSE_MS_FIRST)]

    due_ms = 100 + PAUSE_MS_FIRST
    assert supervision.deadline_ms == due_ms
    assert supervision.on_time(due_ms - 1) == []
    assert supervision.on_time(due_ms) == [StartNode(2)]
    assert supervision.deadline_ms is None
    assert supervision.on_serving(2, due_ms) == [SayServingAgain(2)]


def test_pauses_grow_up_to_a_bound_and_are_short_again_after_steady_service() -> None:
    supervision = serving()
    pauses = []
    for _ in range(10):
        (said,) = supervision.on_ended(1, 1, 0)
        assert isinstance(said, SayEnded)
        pauses.append(said.pause_ms)
        supervision.on_time(PAUSE_MS_MAX)
        supervision.on_serving(1, 0)

    assert pauses == [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000, 30_000, 30_000]
    assert supervision.on_ended(1, 1, STEADY_MS) == [SayEnded(1, 1, PAUSE_MS_FIRST)]


def test_start_is_given_up_when_a_majority_never_served() -> None:
    supervision = NodeSupervision([1, 2, 3])
    supervision.begin()
    supervision.on_ended(1, 1, 0)

    assert supervision.on_ended(3, 1, 0) == [SayEnded(3, 1, None), StopNodes((2,))]
    assert not supervision.is_over
    supervision.on_ended(2, 0, 0)
    assert supervision.is_over
    assert supervision.has_failed


def test_majority_that_ends_later_is_started_again() -> None:
    supervision = serving()

    for node_id in (1, 2, 3):
        assert supervision.on_ended(node_id, KILLED, 0) == [SayEnded(node_id, KILLED, PAUSE_MS_FIRST)]


def test_nothing_is_started_again_once_all_shall_stop() -> None:
    supervision = serving()
    supervision.on_ended(2, KILLED, 0)

    assert supervision.stop() == [StopNodes((1, 3))]
    assert supervision.deadline_ms is None
    assert supervision.on_ended(1, 0, 0) == supervision.on_ended(3, 0, 0) == []
    assert supervision.is_over
    assert not supervision.has_failed


def test_second_request_to_stop_reaches_those_that_are_left() -> None:
    supervision = serving()
    supervision.stop()
    supervision.on_ended(1, 0, 0)

    assert supervision.stop() == [StopNodes((2, 3))]
