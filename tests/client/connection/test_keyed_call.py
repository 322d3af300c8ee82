"""Where each key of a call stands, and what error codes mean for it."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Findings, Outcomes, Progress, RetryDecision, in_parts
from odradek.client.connection.core.lookups import (
    RECENT_S,
    CoordinatorKind,
    CoordinatorLookup,
    KnownCoordinators,
    RecentLeaders,
    each_broker,
)
from odradek.client.errors import BrokerError
from odradek.protocol.messages.find_coordinator import Coordinator, FindCoordinatorResponse
from odradek.protocol.messages.metadata import MetadataResponse, MetadataResponsePartition, MetadataResponseTopic


def progress_of(*keys: str) -> Progress[str, int]:
    return Progress(keys, CoordinatorLookup(CoordinatorKind.GROUP))


def test_keys_are_looked_up_then_asked_about_then_done() -> None:
    progress = progress_of("a", "b", "c")
    assert progress.unfound() == ["a", "b", "c"]
    assert progress.by_node() == {}

    progress.take_findings(Findings(node_by_key={"a": 1, "b": 2}))
    assert progress.unfound() == ["c"]
    assert progress.by_node() == {1: ["a"], 2: ["b"]}

    progress.take_result(ApiResult(done={"a": 7}))
    progress.take_result(ApiResult(moved={"b"}, pending={"b": ErrorCode.NOT_COORDINATOR}))
    assert progress.unfound() == ["b", "c"]
    assert progress.last_code == ErrorCode.NOT_COORDINATOR

    progress.take_findings(Findings(refused={"b": BrokerError(30), "c": BrokerError(30)}))
    assert progress.is_finished
    assert progress.outcomes.done == {"a": 7}
    assert set(progress.outcomes.refused) == {"b", "c"}


def test_recent_leader_is_tried_once_before_a_lookup() -> None:
    key, recent = TopicPartition("t", 0), RecentLeaders()
    first = recent.lookup(0)
    partition = MetadataResponsePartition(partition_index=0, leader_id=3, leader_epoch=7)
    first.read(next(first.asks([key])), MetadataResponse(topics=[MetadataResponseTopic(name="t", partitions=[partition])]))

    second = recent.lookup(RECENT_S)
    progress: Progress[TopicPartition, int] = Progress([key], second)
    assert (progress.by_node(), second.leader_epochs) == ({3: [key]}, {key: 7})
    progress.take_result(ApiResult(moved={key}))
    assert progress.unfound() == [key]
    assert recent.lookup(2 * RECENT_S).fixed(key) is None


def test_key_that_a_response_does_not_settle_is_requested_again_from_the_same_broker() -> None:
    progress = progress_of("a")
    progress.take_findings(Findings(node_by_key={"a": 1}))

    progress.take_result(ApiResult(pending={"a": ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}))

    assert progress.by_node() == {1: ["a"]}


def test_key_whose_connection_broke_is_looked_up_again_unless_its_broker_follows_from_it() -> None:
    progress = progress_of("a")
    progress.take_findings(Findings(node_by_key={"a": 1}))
    progress.lose(["a"])
    assert progress.unfound() == ["a"]

    brokers: Progress[int, str] = Progress([5], each_broker())
    brokers.lose([5])
    assert brokers.by_node() == {5: [5]}


def test_results_for_keys_that_were_not_requested_are_ignored() -> None:
    progress = progress_of("a")

    progress.take_findings(Findings(node_by_key={"x": 1}, refused={"y": BrokerError(30)}))
    progress.take_result(ApiResult(done={"z": 1}, moved={"w"}))

    assert progress.unfound() == ["a"]
    assert progress.outcomes == Outcomes()


@pytest.mark.parametrize(
    ("code", "at_coordinator", "at_leader"),
    [
        (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, RetryDecision.AGAIN, RetryDecision.ELSEWHERE),
        (ErrorCode.COORDINATOR_NOT_AVAILABLE, RetryDecision.ELSEWHERE, RetryDecision.ELSEWHERE),
        (ErrorCode.NOT_COORDINATOR, RetryDecision.ELSEWHERE, RetryDecision.ELSEWHERE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, RetryDecision.REFUSED, RetryDecision.ELSEWHERE),
        (ErrorCode.LEADER_NOT_AVAILABLE, RetryDecision.REFUSED, RetryDecision.ELSEWHERE),
        (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, RetryDecision.REFUSED, RetryDecision.ELSEWHERE),
        (ErrorCode.GROUP_ID_NOT_FOUND, RetryDecision.REFUSED, RetryDecision.REFUSED),
        (ErrorCode.GROUP_AUTHORIZATION_FAILED, RetryDecision.REFUSED, RetryDecision.REFUSED),
    ],
)
def test_error_code_decides_where_a_key_is_retried(code: ErrorCode, at_coordinator: RetryDecision, at_leader: RetryDecision) -> None:
    assert AT_COORDINATOR.of(code) is at_coordinator
    assert AT_LEADER.of(code) is at_leader


def test_code_that_a_rule_adds_is_tried_again_and_nothing_else_changes() -> None:
    rule = AT_COORDINATOR.also_again(ErrorCode.CONCURRENT_TRANSACTIONS)

    assert rule.of(ErrorCode.CONCURRENT_TRANSACTIONS) is RetryDecision.AGAIN
    assert rule.of(ErrorCode.NOT_COORDINATOR) is RetryDecision.ELSEWHERE
    assert AT_COORDINATOR.of(ErrorCode.CONCURRENT_TRANSACTIONS) is RetryDecision.REFUSED


def test_outcomes_raise_the_first_refusal_where_only_the_whole_counts() -> None:
    outcomes: Outcomes[str, int] = Outcomes({"a": 1}, {"b": BrokerError(69), "c": BrokerError(30)})

    for whole in (outcomes.all, outcomes.single):
        with pytest.raises(BrokerError) as caught:
            whole()
        assert caught.value.name == "GROUP_ID_NOT_FOUND"


def test_parts_have_a_maximum_size_and_keep_the_order() -> None:
    assert list(in_parts(range(5), 2)) == [[0, 1], [2, 3], [4]]
    assert list(in_parts([], 2)) == []


def test_a_known_coordinator_is_used_until_it_fails() -> None:
    coordinators = KnownCoordinators(CoordinatorKind.TRANSACTION)
    lookup = coordinators.lookup()
    (ask,) = lookup.asks(["till"])
    lookup.read(ask, FindCoordinatorResponse(coordinators=[Coordinator("till", 2, "127.0.0.1", 9092, ErrorCode.NONE, None)]))

    progress: Progress[str, None] = Progress(["till"], coordinators.lookup())
    assert progress.by_node() == {2: ["till"]}
    progress.take_result(ApiResult(moved={"till"}))
    assert progress.unfound() == ["till"]
    assert coordinators.lookup().fixed("till") is None
