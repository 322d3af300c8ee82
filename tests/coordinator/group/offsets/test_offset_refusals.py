"""Everything that is refused to those who commit, fetch and delete offsets: one case an error."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.coordinator.group.group import Group
from odradek.coordinator.group.offsets.commit_request import NotedOffsets
from odradek.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
)
from odradek.protocol.messages.offset_fetch import OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from tests.coordinator.group.classic.group_scenario import ClassicRequestsScenario, GroupScenario
from tests.coordinator.group.consumer.consumer_scenario import Consumer, ConsumerScenario, settle
from tests.coordinator.group.migration.migration_scenario import ORDERS, MigrationScenario, subscription_bytes
from tests.coordinator.group.shard_scenario import GROUP, ShardScenario
from tests.coordinator.refusal_case import RefusalCase, ids_of

GENERATION = 1
# The epoch in which a group of KIP-848 has its first assignment.
EPOCH = 2
PRODUCER = 7


def commit_of_member(member_id: str | None = None, generation: int = GENERATION, **details: object) -> ErrorCode:
    scenario = GroupScenario()
    (member,) = scenario.stable_group()
    return scenario.commit(5, member if member_id is None else member_id, generation, **details)  # type: ignore[arg-type]


def commit_before_the_assignment_is_there() -> ErrorCode:
    scenario = GroupScenario()
    member, _ = scenario.join_with_id()
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    return scenario.commit(5, member, GENERATION)


def commit_of_a_static_member_without_its_member_id() -> ErrorCode:
    scenario = GroupScenario()
    scenario.join(instance_id="one")
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    return scenario.group.refusal_of_commit("", "one", GENERATION, is_transactional=False, version=9)


def commit_of_a_former_self() -> ErrorCode:
    scenario = GroupScenario()
    former = scenario.join(instance_id="one")
    scenario.advance(scenario.settings.initial_rebalance_delay_ms * 2)
    member_id = scenario.responses[former].member_id  # type: ignore[union-attr]
    scenario.sync(member_id, GENERATION, {member_id: b"all"}, instance_id="one")
    scenario.join(instance_id="one")
    group: Group = scenario.group
    return group.refusal_of_commit(member_id, "one", GENERATION, is_transactional=False, version=9)


class ModernScenario(ClassicRequestsScenario, ConsumerScenario):
    """A consumer group whose members commit."""


def modern_commit(member_id: str = "one", epoch: int = EPOCH, *, version: int = 9) -> ErrorCode:
    scenario = ModernScenario(ORDERS)
    Consumer(scenario, "one").join()
    return scenario.commit(5, member_id, epoch, version=version)


def commit_for_what_another_has_now() -> ErrorCode:
    """KIP-1251: an older epoch counts only for what the member has had since then."""
    scenario = ModernScenario(ORDERS)
    one = Consumer(scenario, "one")
    one.join()
    two = Consumer(scenario, "two")
    two.join()
    one.beat()
    one.beat()
    return scenario.commit(5, "one", EPOCH - 1, partition=0)


def transactional_commit(
    scenario: ShardScenario,
    member_id: str = "",
    generation: int = -1,
    *,
    metadata: str = "",
    topic: str = "orders",
    partition: int = 0,
    version: int = 5,
) -> ErrorCode:
    known = scenario.image.topics.by_name.get(topic)
    partitions = [TxnOffsetCommitRequestPartition(partition_index=partition, committed_offset=5, committed_metadata=metadata)]
    request = TxnOffsetCommitRequest(
        transactional_id="copier",
        group_id=GROUP,
        producer_id=PRODUCER,
        producer_epoch=0,
        generation_id_or_member_epoch=generation,
        member_id=member_id,
        topics=[TxnOffsetCommitRequestTopic(topic, ZERO_UUID if known is None else known.id, partitions)],
    )
    ticket = scenario.ask(
        lambda ticket: scenario.shard.commit_offsets_in_transaction(ticket, request, scenario.caller(version), scenario.now)
    )
    response = scenario.responses[ticket]
    return response.codes[0] if isinstance(response, NotedOffsets) else scenario.code(ticket)


def transactional_commit_of_member(member_id: str | None = None, generation: int = GENERATION) -> ErrorCode:
    scenario = GroupScenario()
    (member,) = scenario.stable_group()
    return transactional_commit(scenario, member if member_id is None else member_id, generation)


def transactional_commit_of_a_coming_epoch() -> ErrorCode:
    scenario = ModernScenario(ORDERS)
    Consumer(scenario, "one").join()
    return transactional_commit(scenario, "one", EPOCH + 1)


def shared_scenario() -> ModernScenario:
    """Partitions 0 to 2 are still those of one since EPOCH, 3 to 5 are those of two; both are an epoch further now."""
    scenario = ModernScenario({"orders": 6})
    one, two = Consumer(scenario, "one"), Consumer(scenario, "two")
    one.join()
    two.join()
    settle(scenario, one, two)
    assert (one.holds, one.epoch) == ({"orders": {0, 1, 2}}, EPOCH + 1)
    return scenario


def fetch(scenario: ShardScenario, member_id: str | None = None, epoch: int = -1, *, is_stable_required: bool = False) -> ErrorCode:
    request = OffsetFetchRequestGroup(
        group_id=GROUP,
        member_id=member_id,
        member_epoch=epoch,
        topics=[OffsetFetchRequestTopics(name="orders", partition_indexes=[0])],
    )
    ticket = scenario.ask(lambda ticket: scenario.shard.fetch_offsets(ticket, request, is_stable_required=is_stable_required))
    response = scenario.responses[ticket]
    if isinstance(response, OffsetFetchResponse):
        return ErrorCode(response.groups[0].topics[0].partitions[0].error_code)
    return scenario.code(ticket)


def modern_fetch(member_id: str, epoch: int) -> ErrorCode:
    scenario = ConsumerScenario(ORDERS)
    Consumer(scenario, "one").join()
    return fetch(scenario, member_id, epoch)


def fetch_of_what_a_transaction_would_commit() -> ErrorCode:
    scenario = GroupScenario()
    scenario.commit(1)
    record = scenario.records[-1]
    scenario.shard.replay(record, offset=len(scenario.records), producer_id=PRODUCER)
    return fetch(scenario, is_stable_required=True)


def delete(scenario: ShardScenario) -> ErrorCode:
    """The error of the request, or of the partition."""
    partitions = [OffsetDeleteRequestPartition(partition_index=0)]
    request = OffsetDeleteRequest(group_id=scenario.group_id, topics=[OffsetDeleteRequestTopic(name="orders", partitions=partitions)])
    ticket = scenario.ask(lambda ticket: scenario.shard.delete_offsets(ticket, request))
    response = scenario.response_to(ticket, OffsetDeleteResponse)
    if response.error_code != ErrorCode.NONE:
        return ErrorCode(response.error_code)
    return ErrorCode(response.topics[0].partitions[0].error_code)


def deletion_of_what_a_member_reads() -> ErrorCode:
    scenario = MigrationScenario(ORDERS)
    member = scenario.responses[scenario.join(protocols=(("range", subscription_bytes(["orders"], {})),))].member_id  # type: ignore[union-attr]
    scenario.join(member, protocols=(("range", subscription_bytes(["orders"], {})),))
    scenario.advance(1_000)
    return delete(scenario)


def deletion_in_a_consumer_group() -> ErrorCode:
    scenario = ConsumerScenario(ORDERS)
    Consumer(scenario, "one").join()
    return delete(scenario)


def deletion_in_a_group_of_another_kind() -> ErrorCode:
    scenario = GroupScenario()
    scenario.stable_group(protocol_type="connect")
    return delete(scenario)


def deletion_in_a_group_without_a_name() -> ErrorCode:
    scenario = GroupScenario()
    scenario.group_id = ""
    return delete(scenario)


CASES = [
    RefusalCase(
        "OffsetCommit", "an_unknown_group_since_version_9", ErrorCode.GROUP_ID_NOT_FOUND, lambda: GroupScenario().commit(5, "who", 1)
    ),
    RefusalCase("OffsetCommit", "an_unknown_group", ErrorCode.ILLEGAL_GENERATION, lambda: GroupScenario().commit(5, "who", 1, version=8)),
    RefusalCase("OffsetCommit", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, lambda: commit_of_member("stranger")),
    RefusalCase("OffsetCommit", "nobody_to_a_group_with_members", ErrorCode.UNKNOWN_MEMBER_ID, lambda: commit_of_member("", -1)),
    RefusalCase("OffsetCommit", "a_past_generation", ErrorCode.ILLEGAL_GENERATION, lambda: commit_of_member(generation=0)),
    RefusalCase("OffsetCommit", "a_coming_generation", ErrorCode.ILLEGAL_GENERATION, lambda: commit_of_member(generation=2)),
    RefusalCase("OffsetCommit", "a_former_self", ErrorCode.FENCED_INSTANCE_ID, commit_of_a_former_self),
    RefusalCase(
        "OffsetCommit", "an_instance_without_member_id", ErrorCode.UNKNOWN_MEMBER_ID, commit_of_a_static_member_without_its_member_id
    ),
    RefusalCase("OffsetCommit", "one_without_an_assignment", ErrorCode.REBALANCE_IN_PROGRESS, commit_before_the_assignment_is_there),
    RefusalCase(
        "OffsetCommit", "too_long_metadata", ErrorCode.OFFSET_METADATA_TOO_LARGE, lambda: GroupScenario().commit(5, metadata="m" * 4_097)
    ),
    RefusalCase("OffsetCommit", "a_stranger_in_a_consumer_group", ErrorCode.UNKNOWN_MEMBER_ID, lambda: modern_commit("two")),
    RefusalCase("OffsetCommit", "a_coming_epoch", ErrorCode.STALE_MEMBER_EPOCH, lambda: modern_commit(epoch=EPOCH + 1)),
    RefusalCase("OffsetCommit", "a_past_epoch", ErrorCode.STALE_MEMBER_EPOCH, commit_for_what_another_has_now),
    RefusalCase("OffsetCommit", "a_member_in_an_old_version", ErrorCode.UNSUPPORTED_VERSION, lambda: modern_commit(version=8)),
    RefusalCase(
        "TxnOffsetCommit",
        "a_generation_of_an_unknown_group",
        ErrorCode.ILLEGAL_GENERATION,
        lambda: transactional_commit(GroupScenario(), "who", 1),
    ),
    RefusalCase(
        "TxnOffsetCommit",
        "a_generation_of_an_unknown_group_in_version_6",
        ErrorCode.GROUP_ID_NOT_FOUND,
        lambda: transactional_commit(GroupScenario(), "who", 1, version=6),
    ),
    RefusalCase(
        "TxnOffsetCommit",
        "a_past_epoch_in_version_6",
        ErrorCode.STALE_MEMBER_EPOCH,
        lambda: transactional_commit(shared_scenario(), "one", EPOCH, partition=3, version=6),
    ),
    RefusalCase("TxnOffsetCommit", "a_stranger", ErrorCode.UNKNOWN_MEMBER_ID, lambda: transactional_commit_of_member("stranger")),
    RefusalCase("TxnOffsetCommit", "a_past_generation", ErrorCode.ILLEGAL_GENERATION, lambda: transactional_commit_of_member(generation=0)),
    RefusalCase("TxnOffsetCommit", "a_coming_epoch", ErrorCode.ILLEGAL_GENERATION, transactional_commit_of_a_coming_epoch),
    RefusalCase(
        "TxnOffsetCommit",
        "a_past_epoch_for_what_another_has_now",
        ErrorCode.ILLEGAL_GENERATION,
        lambda: transactional_commit(shared_scenario(), "one", EPOCH, partition=3),
    ),
    RefusalCase(
        "TxnOffsetCommit",
        "a_past_epoch_for_a_topic_that_is_gone",
        ErrorCode.ILLEGAL_GENERATION,
        lambda: transactional_commit(shared_scenario(), "one", EPOCH, topic="gone"),
    ),
    RefusalCase(
        "TxnOffsetCommit",
        "too_long_metadata",
        ErrorCode.OFFSET_METADATA_TOO_LARGE,
        lambda: transactional_commit(GroupScenario(), metadata="m" * 4_097),
    ),
    RefusalCase("OffsetFetch", "a_stranger_in_a_consumer_group", ErrorCode.UNKNOWN_MEMBER_ID, lambda: modern_fetch("two", EPOCH)),
    RefusalCase("OffsetFetch", "a_past_epoch", ErrorCode.STALE_MEMBER_EPOCH, lambda: modern_fetch("one", EPOCH - 1)),
    RefusalCase("OffsetFetch", "a_coming_epoch", ErrorCode.STALE_MEMBER_EPOCH, lambda: modern_fetch("one", EPOCH + 1)),
    RefusalCase(
        "OffsetFetch", "what_a_transaction_may_still_commit", ErrorCode.UNSTABLE_OFFSET_COMMIT, fetch_of_what_a_transaction_would_commit
    ),
    RefusalCase("OffsetDelete", "a_group_without_a_name", ErrorCode.INVALID_GROUP_ID, deletion_in_a_group_without_a_name),
    RefusalCase("OffsetDelete", "an_unknown_group", ErrorCode.GROUP_ID_NOT_FOUND, lambda: delete(GroupScenario())),
    RefusalCase("OffsetDelete", "a_group_of_another_kind_with_members", ErrorCode.NON_EMPTY_GROUP, deletion_in_a_group_of_another_kind),
    RefusalCase("OffsetDelete", "what_a_member_reads", ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, deletion_of_what_a_member_reads),
    RefusalCase("OffsetDelete", "what_a_consumer_group_reads", ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, deletion_in_a_consumer_group),
]


@pytest.mark.parametrize("case", CASES, ids=ids_of(CASES))
def test_refusal(case: RefusalCase) -> None:
    assert case.ask() is case.code


def test_transaction_of_a_past_epoch_commits_for_what_its_member_has_had_since() -> None:
    """KIP-1251: a heartbeat meanwhile does no harm to a transaction, but another member may begin where it has not committed yet."""
    assert transactional_commit(shared_scenario(), "one", EPOCH, partition=2) is ErrorCode.NONE


def test_surrogates_of_metadata_count_as_two_as_in_java() -> None:
    assert GroupScenario().commit(5, metadata="\U0001f5c0" * 2_048) is ErrorCode.NONE
    assert GroupScenario().commit(5, metadata="\U0001f5c0" * 2_049) is ErrorCode.OFFSET_METADATA_TOO_LARGE


def test_offsets_of_a_topic_that_was_made_anew_are_none() -> None:
    """An offset counts for the topic of its id, not for another of the same name."""
    scenario = GroupScenario()
    scenario.commit(5)
    committed = scenario.shard.offsets.get(GROUP, "orders", 0)
    assert committed is not None

    assert committed.is_of_topic(Uuid(bytes([9]) * 16))
