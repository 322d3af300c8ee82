"""Streams groups (KIP-1071): topologies, internal topics, reconciliation, standbys, endpoints, statuses, offsets and offline migration."""

from __future__ import annotations

from odradek.config.resource_type import AlterOperation, ResourceType
from odradek.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.protocol.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource, IncrementalAlterConfigsRequest
from odradek.protocol.messages.offset_delete import OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.protocol.messages.streams_group_describe import StreamsGroupDescribeRequest
from odradek.protocol.messages.streams_group_heartbeat import KeyValue, StreamsGroupHeartbeatRequestEndpoint
from tests.support.streams_requests import streams_beat, streams_join, subtopology
from tests.system.conformance.differential.coordinator_logs.requests import commit, consumer_join, fetch_offsets, join, subscription
from tests.system.conformance.differential.coordinator_logs.scenario import Scenario, script

LEAVE = -1


def _describe(scenario: Scenario, *groups: str) -> None:
    scenario.client.ask("Describe", StreamsGroupDescribeRequest(group_ids=list(groups or [scenario.name])), 0)


def _configure(scenario: Scenario, name: str, value: str) -> None:
    """Set a group config. The caller then creates a topic, which proves that the coordinator has seen the config."""
    configs = [AlterableConfig(name=name, config_operation=AlterOperation.SET, value=value)]
    resource = AlterConfigsResource(resource_type=ResourceType.GROUP, resource_name=scenario.name, configs=configs)
    scenario.client.ask(f"Set {name}", IncrementalAlterConfigsRequest(resources=[resource]), 1)


@script
def streams_group_reconciles(scenario: Scenario) -> None:
    group, topic, client = scenario.name, scenario.make_topic("in", 4), scenario.client
    topology = [subtopology("0", [topic])]
    client.ask("Join of a", streams_join(group, "member-a", topology, rack_id="r", client_tags=[KeyValue("zone", "z")]), 0)
    client.ask("Heartbeat of a", streams_beat(group, "member-a", 2, "0_0 0_1 0_2 0_3"), 0)
    client.ask("Join of b", streams_join(group, "member-b", topology), 0)
    client.ask("Heartbeat of a", streams_beat(group, "member-a", 2), 0)
    _describe(scenario)
    client.ask("OffsetCommit of a task pending revocation", commit(group, topic, {3: 1}, member_id="member-a", epoch=2), 9)
    client.ask("Heartbeat of b", streams_beat(group, "member-b", 3), 0)
    client.ask("Heartbeat of a after revoking", streams_beat(group, "member-a", 2, "0_0 0_1"), 0)
    client.ask("Heartbeat of a in its previous epoch", streams_beat(group, "member-a", 2, "0_0 0_1"), 0)
    client.ask("Heartbeat of a in its previous epoch with more", streams_beat(group, "member-a", 2, "0_0 0_1 0_2"), 0)
    client.ask("Heartbeat of b", streams_beat(group, "member-b", 3), 0)
    _describe(scenario)
    client.ask("OffsetCommit of a kept task in the old epoch", commit(group, topic, {0: 2}, member_id="member-a", epoch=2), 9)
    client.ask("OffsetCommit of a revoked task in the old epoch", commit(group, topic, {3: 2}, member_id="member-a", epoch=2), 9)
    client.ask("OffsetCommit in a future epoch", commit(group, topic, {0: 3}, member_id="member-a", epoch=4), 9)
    client.ask("OffsetCommit in an old version", commit(group, topic, {0: 3}, member_id="member-a", epoch=3), 8)
    client.ask("OffsetCommit of an admin client", commit(group, topic, {0: 3}), 9)
    for member_id, epoch in (("member-a", 2), ("member-x", 3)):
        wanted = OffsetFetchRequestGroup(group_id=group, member_id=member_id, member_epoch=epoch, topics=None)
        client.ask(f"OffsetFetch of {member_id} in epoch {epoch}", OffsetFetchRequest(groups=[wanted]), 9)
    partitions = [OffsetDeleteRequestTopic(name=topic, partitions=[OffsetDeleteRequestPartition(3)])]
    client.ask("OffsetDelete", OffsetDeleteRequest(group_id=group, topics=partitions), 0)
    client.ask("DeleteGroups", DeleteGroupsRequest(groups_names=[group]), 2)
    client.ask("Leave of a with a shutdown", streams_beat(group, "member-a", LEAVE, shutdown_application=True), 0)
    client.ask("Heartbeat of b", streams_beat(group, "member-b", 3), 0)
    client.ask("Leave of b", streams_beat(group, "member-b", LEAVE), 0)
    client.ask("Join of c after the shutdown", streams_join(group, "member-c", topology), 0)
    client.ask("Leave of c", streams_beat(group, "member-c", LEAVE), 0)
    _describe(scenario)
    client.ask("OffsetDelete", OffsetDeleteRequest(group_id=group, topics=partitions), 0)
    client.ask("DeleteGroups", DeleteGroupsRequest(groups_names=[group]), 2)


@script
def streams_group_creates_topics(scenario: Scenario) -> None:
    group, client = scenario.name, scenario.client
    source, shuffle, store = (f"{group}.{suffix}" for suffix in ("in", "repartition", "changelog"))
    topology = [subtopology("0", [source], writes=[shuffle]), subtopology("1", reads=[shuffle], changelogs=[store])]
    client.ask("Join without the source topic", streams_join(group, "member-a", topology), 0)
    _describe(scenario)
    scenario.make_topic("in", 2)
    client.ask("Heartbeat without internal topics", streams_beat(group, "member-a", 2), 0)
    scenario.know_topic(shuffle, 2)
    scenario.know_topic(store, 2)
    scenario.make_topic("later")
    client.ask("Heartbeat", streams_beat(group, "member-a", 3), 0)
    _describe(scenario)
    client.ask("Heartbeat with an unknown subtopology", streams_beat(group, "member-a", 4, "7_0"), 0)
    client.ask("Heartbeat with an unknown task", streams_beat(group, "member-a", 4, "0_2"), 0)
    scenario.delete_topic(source)
    client.ask("Heartbeat after the source topic was deleted", streams_beat(group, "member-a", 4), 0)
    scenario.make_topic("in", 3)
    client.ask("Heartbeat after it was created larger", streams_beat(group, "member-a", 4, ""), 0)
    client.ask("Leave", streams_beat(group, "member-a", LEAVE), 0)


@script
def streams_group_with_standbys(scenario: Scenario) -> None:
    _configure(scenario, "streams.num.standby.replicas", "1")
    group, topic, store, client = scenario.name, scenario.make_topic("in", 2), scenario.make_topic("changelog", 2), scenario.client
    topology = [subtopology("0", [topic], changelogs=[store])]
    for member in "ab":
        endpoint = StreamsGroupHeartbeatRequestEndpoint(f"host-{member}", 8080)
        client.ask(f"Join of {member}", streams_join(group, f"member-{member}", topology, user_endpoint=endpoint), 0)
    client.ask("Heartbeat of a", streams_beat(group, "member-a", 2), 0)
    client.ask("Heartbeat of a after revoking", streams_beat(group, "member-a", 2, "0_0", "0_1"), 0)
    client.ask("Heartbeat of a", streams_beat(group, "member-a", 3), 0)
    client.ask("Heartbeat of b", streams_beat(group, "member-b", 3), 0)
    client.ask("Heartbeat of a that knows the endpoints", streams_beat(group, "member-a", 3, endpoint_information_epoch=3), 0)
    _describe(scenario)
    client.ask("Leave of a", streams_beat(group, "member-a", LEAVE), 0)
    client.ask("Heartbeat of b", streams_beat(group, "member-b", 3), 0)
    client.ask("Heartbeat of b after its standby became active", streams_beat(group, "member-b", 4, "0_0 0_1"), 0)
    client.ask("Leave of b", streams_beat(group, "member-b", LEAVE), 0)


@script
def streams_group_delays_assignments(scenario: Scenario) -> None:
    _configure(scenario, "streams.initial.rebalance.delay.ms", "600000")
    group, topic, client = scenario.name, scenario.make_topic("in", 2), scenario.client
    client.ask("Join", streams_join(group, "member-a", [subtopology("0", [topic])], topology_epoch=3), 0)
    client.ask("Heartbeat", streams_beat(group, "member-a", 1), 0)
    client.ask("Join with an older topology", streams_join(group, "member-b", [subtopology("1", [topic])], topology_epoch=2), 0)
    client.ask("Join with another topology", streams_join(group, "member-c", [subtopology("1", [topic])], topology_epoch=3), 0)
    client.ask("Join with a newer topology", streams_join(group, "member-c", [subtopology("0", [topic])], topology_epoch=4), 0)
    _describe(scenario)
    for member in ("member-a", "member-b"):
        client.ask("Leave", streams_beat(group, member, LEAVE), 0)


@script
def streams_topologies_are_checked(scenario: Scenario) -> None:
    name, client = scenario.name, scenario.client
    two, three = scenario.make_topic("two", 2), scenario.make_topic("three", 3)
    shuffle, other = f"{name}.repartition", f"{name}.other"
    fixed_changelog = subtopology("0", [two], changelogs=[other])
    fixed_changelog.state_changelog_topics[0].partitions = 2
    topologies = {
        "copartitioned sources differ": [subtopology("0", [two, three], is_copartitioned=True)],
        "fixed repartition topic differs": [
            subtopology("0", [two], writes=[shuffle]),
            subtopology("1", [three], reads=[(shuffle, 5)], is_copartitioned=True),
        ],
        "changelog exists with another count": [subtopology("0", [two], changelogs=[three])],
        "many sources are missing": [subtopology("0", [f"{name}.{letter}" for letter in "edcba"])],
        "loop": [subtopology("0", reads=[shuffle], writes=[other]), subtopology("1", reads=[other], writes=[shuffle])],
        "repartition topic is never written": [subtopology("0", reads=[shuffle])],
        "no sources": [subtopology("0")],
        "changelog with a count": [fixed_changelog],
        "internal topic": [subtopology("0", ["__consumer_offsets"])],
        "invalid name": [subtopology("0", ["a b"])],
        "no subtopologies": [],
    }
    for index, (label, topology) in enumerate(topologies.items()):
        response = client.ask(f"Join, {label}", streams_join(f"{name}-{index}", "member-a", topology), 0)
        if getattr(response, "error_code", None) == 0:
            client.quietly(streams_beat(f"{name}-{index}", "member-a", LEAVE), 0)


@script
def streams_heartbeats_are_rejected(scenario: Scenario) -> None:
    group, topic, client = scenario.name, scenario.make_topic("in"), scenario.client
    topology = [subtopology("0", [topic])]
    with_regex = subtopology("0", [topic])
    with_regex.source_topic_regex = ["a.*"]
    owned = streams_beat(group, "member-a", 0, "0_0").active_tasks
    client.ask("Heartbeat without a group", streams_beat(group, "member-a", 1), 0)
    client.ask("Leave without a group", streams_beat(group, "member-a", LEAVE), 0)
    client.ask("Join without a member id", streams_join(group, " ", topology), 0)
    client.ask("Join without a group id", streams_join("", "member-a", topology), 0)
    client.ask("Join with a regular expression", streams_join(group, "member-a", [with_regex]), 0)
    for field, value in (
        ("instance_id", ""),
        ("rack_id", ""),
        ("rebalance_timeout_ms", -1),
        ("topology", None),
        ("active_tasks", owned),
        ("standby_tasks", None),
        ("warmup_tasks", owned),
    ):
        client.ask(f"Join with a bad {field}", streams_join(group, "member-a", topology, **{field: value}), 0)
    joined = streams_join(group, "member-a", topology)
    client.ask("Join", joined, 0)
    for epoch in (-3, -2, 1, 3):
        client.ask(f"Heartbeat in epoch {epoch}", streams_beat(group, "member-a", epoch), 0)
    client.ask("Heartbeat with one task list", streams_beat(group, "member-a", 2, active_tasks=[]), 0)
    client.ask("Heartbeat with a topology", streams_beat(group, "member-a", 2, topology=joined.topology), 0)
    client.ask("Heartbeat of an unknown member", streams_beat(group, "member-x", 2), 0)
    client.ask("Leave of an unknown member", streams_beat(group, "member-x", LEAVE), 0)
    client.ask("Join again", joined, 0)
    _describe(scenario, "", f"{group}-missing")
    client.ask("Leave", streams_beat(group, "member-a", LEAVE), 0)


@script
def streams_group_migrates_offline(scenario: Scenario) -> None:
    group, topic, client = scenario.name, scenario.make_topic("in"), scenario.client
    topology = [subtopology("0", [topic])]
    classic_join = join(group, protocols={"stream": subscription([topic])})
    client.ask("OffsetCommit", commit(group, topic, {0: 5}), 9)
    _describe(scenario)
    client.ask("Join converts the classic group", streams_join(group, "member-a", topology), 0)
    client.ask("OffsetFetch", fetch_offsets(group, topic, [0]), 9)
    client.ask("JoinGroup", classic_join, 3)
    client.ask("ConsumerGroupHeartbeat", consumer_join(group, "member-c", topics=[topic]), 1)
    client.ask("DescribeGroups", DescribeGroupsRequest(groups=[group]), 6)
    client.ask("ConsumerGroupDescribe", ConsumerGroupDescribeRequest(group_ids=[group]), 1)
    client.ask("Leave", streams_beat(group, "member-a", LEAVE), 0)
    client.ask("ConsumerGroupHeartbeat", consumer_join(group, "member-c", topics=[topic]), 1)
    client.ask("JoinGroup converts the streams group", classic_join, 3)
    client.ask("Join of a classic group with members", streams_join(group, "member-a", topology), 0)
    client.ask("OffsetFetch", fetch_offsets(group, topic, [0]), 9)
