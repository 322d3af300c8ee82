"""A group that is away keeps its offsets, unless a retention is set or the shard is nearly full."""

from odradek.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic
from tests.coordinator.group.offsets.test_deleted_topics import CALLER, TOPIC
from tests.coordinator.group.shard_scenario import ShardScenario

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS


def shard_with(**settings):
    return ShardScenario({TOPIC: 1}, offsets_retention_check_interval_ms=6 * HOUR_MS, **settings)


def commit(scenario, group_id):
    partitions = [OffsetCommitRequestPartition(partition_index=0, committed_offset=5)]
    topic = OffsetCommitRequestTopic(name=TOPIC, topic_id=scenario.image.topics.by_name[TOPIC].id, partitions=partitions)
    request = OffsetCommitRequest(group_id=group_id, topics=[topic])
    scenario.ask(lambda ticket: scenario.shard.commit_offsets(ticket, request, CALLER.api_version, scenario.now))


def groups_with_offsets(scenario):
    return sorted(scenario.shard.offsets.groups())


def fill(scenario, groups_count):
    """The groups commit an hour apart, the last name first."""
    names = [f"group-{number:02}" for number in range(groups_count)]
    for name in reversed(names):
        commit(scenario, name)
        scenario.advance(HOUR_MS)
    return names


def test_offsets_stay_for_a_year_by_default():
    scenario = shard_with()
    commit(scenario, "billing")

    scenario.advance(365 * DAY_MS)

    assert groups_with_offsets(scenario) == ["billing"]


def test_offsets_expire_when_a_retention_is_set():
    scenario = shard_with(offsets_retention_ms=7 * DAY_MS)
    commit(scenario, "billing")
    scenario.advance(6 * DAY_MS)
    assert groups_with_offsets(scenario) == ["billing"]

    scenario.advance(2 * DAY_MS)

    assert groups_with_offsets(scenario) == []


def test_full_shard_evicts_only_its_longest_idle_groups_and_none_within_a_week():
    scenario = shard_with(groups_max=20)
    names = fill(scenario, 20)
    scenario.advance(6 * DAY_MS)
    assert groups_with_offsets(scenario) == names

    scenario.advance(30 * DAY_MS)

    assert groups_with_offsets(scenario) == names[:18]
    commit(scenario, "new")
    assert "new" in groups_with_offsets(scenario)


def test_full_shard_evicts_nothing_when_a_retention_is_set():
    scenario = shard_with(groups_max=20, offsets_retention_ms=90 * DAY_MS)
    names = fill(scenario, 20)

    scenario.advance(30 * DAY_MS)

    assert groups_with_offsets(scenario) == names
