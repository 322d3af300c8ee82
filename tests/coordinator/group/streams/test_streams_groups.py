"""Streams groups on a shard in virtual time. The requests and records are compared with Apache Kafka's in `scripts_streams.py`."""

from __future__ import annotations

import random

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.broker.streams_group_settings import IN_MEMORY_DESCRIPTION_PLUGIN
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.coordinator.group.streams.group import StreamsGroup
from odradek.coordinator.group.streams.member import NO_TASKS, Tasks
from odradek.coordinator.group.streams.status import StatusCode
from odradek.coordinator.group.streams.sticky_assignor import Candidate, assign_sticky
from odradek.coordinator.group.streams.streams_groups import StreamsGroups, TopicsMissing
from odradek.protocol.messages import streams_group_topology_description_update as update
from odradek.protocol.messages.streams_group_heartbeat import CopartitionGroup, KeyValue, StreamsGroupHeartbeatRequestEndpoint, TaskOffset
from tests.coordinator.group.shard_scenario import GROUP, ShardScenario
from tests.support.streams_requests import REBALANCE_TIMEOUT_MS, streams_beat, streams_join, subtopology, tasks_text

SESSION_MS = 45_000
STATEFUL = [subtopology("0", ["in"], changelogs=["store"])]
IMMEDIATE = {"initial.rebalance.delay.ms": 0, "assignment.interval.ms": 0}


class StreamsScenario(ShardScenario):
    def __init__(self, streams_settings=IMMEDIATE, **settings):
        given = {f"group.streams.{name}": str(value) for name, value in streams_settings.items()}
        super().__init__({"in": 4, "store": 4}, broker=Settings.of(BROKER_SETTINGS, given), **settings)

    @property
    def group(self):
        return self.shard.groups.get(GROUP)

    def send(self, request):
        return self.responses[
            self.ask(lambda ticket: self.shard.of_type(StreamsGroups).heartbeat(ticket, request, self.caller(1), self.now))
        ]

    def join(self, member_id, topology=STATEFUL, **fields):
        return self.send(streams_join(GROUP, member_id, topology, **fields))

    def beat(self, member_id, *owned):
        return self.send(streams_beat(GROUP, member_id, self.group.members[member_id].epoch, *owned))

    def _check(self):
        """A shard that replays the log has the same groups."""
        for group in self.shard.groups:
            again = self._shadow.groups.get(group.group_id)
            assert isinstance(again, StreamsGroup)
            assert (again.members, again.targets, again.epoch, again.state) == (group.members, group.targets, group.epoch, group.state)


def statuses(response):
    return [StatusCode(status.status_code) for status in response.status]


def test_members_that_join_during_the_initial_delay_share_the_first_assignment():
    scenario = StreamsScenario({})
    assert statuses(scenario.join("a")) == statuses(scenario.join("b")) == [StatusCode.ASSIGNMENT_DELAYED]
    scenario.advance(3_000)

    assert [tasks_text(scenario.beat(member).active_tasks) for member in "ab"] == ["0_0 0_2", "0_1 0_3"]
    assert scenario.group.state_name == "Stable"


def test_assignment_interval_delays_the_next_assignment_and_heartbeats_are_faster_meanwhile():
    scenario = StreamsScenario({"initial.rebalance.delay.ms": 0})
    scenario.join("a")
    joined = scenario.join("b")
    assert (statuses(joined), joined.heartbeat_interval_ms, scenario.group.state_name) == (
        [StatusCode.ASSIGNMENT_DELAYED],
        1_000,
        "Assigning",
    )

    scenario.advance(1_000)
    assert tasks_text(scenario.beat("a").active_tasks) == "0_0 0_1"
    scenario.beat("a", "0_0 0_1")
    scenario.advance(5_000)
    assert scenario.beat("a").heartbeat_interval_ms == 5_000


def test_missing_source_topic_keeps_the_normal_interval_and_reports_the_endpoint():
    response = StreamsScenario().join("a", [subtopology("0", ["absent"])], user_endpoint=StreamsGroupHeartbeatRequestEndpoint("a", 1))

    assert (statuses(response), response.heartbeat_interval_ms) == ([StatusCode.MISSING_SOURCE_TOPICS], 5_000)
    assert [entry.user_endpoint.host for entry in response.partitions_by_user_endpoint] == ["a"]


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_silent_member_is_fenced(is_reloaded):
    scenario = StreamsScenario()
    scenario.join("a")
    if is_reloaded:
        scenario.reload()
    scenario.advance(SESSION_MS - 1)
    assert not scenario.group.is_empty
    scenario.advance(1)
    assert scenario.group.is_empty


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_member_that_does_not_revoke_is_fenced(is_reloaded):
    scenario = StreamsScenario()
    scenario.join("a")
    scenario.join("b")
    scenario.beat("a")
    if is_reloaded:
        scenario.reload()
    for _ in range(2):
        assert [scenario.beat(member).error_code for member in "ab"] == [0, 0]
        scenario.advance(REBALANCE_TIMEOUT_MS // 2)

    assert tasks_text(scenario.beat("b").active_tasks) == "0_0 0_1 0_2 0_3"


def test_assignment_is_resent_after_a_lost_response():
    scenario = StreamsScenario()
    scenario.join("a")
    epoch = scenario.join("b").member_epoch
    kept = tasks_text(scenario.beat("a", "0_0 0_1 0_2 0_3").active_tasks)
    assert tasks_text(scenario.beat("a", "0_0 0_1 0_2 0_3").active_tasks) == kept
    scenario.beat("a", kept)
    lost = scenario.beat("b", "")
    assert (lost.member_epoch, tasks_text(lost.active_tasks)) == (epoch, "0_2 0_3")
    assert tasks_text(scenario.beat("b", "").active_tasks) == "0_2 0_3"
    assert scenario.beat("b", "0_2 0_3").active_tasks is None


def test_assignment_is_not_resent_to_a_member_that_knows_the_epoch_that_came_with_it():
    """After a change of the standby replicas, a member would take the old tasks for the new assignment."""
    scenario = StreamsScenario()
    scenario.join("a")
    assert scenario.beat("a", "").standby_tasks is None


def test_limits_reject_new_members_and_groups():
    scenario = StreamsScenario(IMMEDIATE | {"max.size": 1}, groups_max=1)
    assert [scenario.join(member).error_code for member in "aba"] == [0, ErrorCode.GROUP_MAX_SIZE_REACHED, 0]
    assert scenario.send(streams_join("other", "a", STATEFUL)).error_code == ErrorCode.GROUP_MAX_SIZE_REACHED


def test_malformed_or_oversized_topology_creates_no_group():
    bad_index = subtopology("0", ["in"])
    bad_index.copartition_groups = [CopartitionGroup(source_topics=[-1])]
    scenario = StreamsScenario()
    for topology in (
        [bad_index],
        STATEFUL * 2,
        [subtopology("0", reads=[("shuffle", -1)])],
        [subtopology("0", reads=[("shuffle", 100_001)])],
        [subtopology(str(number), ["in"]) for number in range(1_001)],
    ):
        assert scenario.join("a", topology).error_code == ErrorCode.STREAMS_INVALID_TOPOLOGY
    assert scenario.group is None


def test_repartition_topic_takes_the_count_of_its_copartition_group():
    scenario = StreamsScenario()
    scenario.create_topic("wide", 6)
    topology = [
        subtopology("0", ["in"], writes=["first"]),
        subtopology("1", ["wide"], reads=["first"], writes=["second"], changelogs=["joined"], is_copartitioned=True),
        subtopology("2", reads=["second"]),
    ]

    result = scenario.join("a", topology)

    result = result.value
    assert isinstance(result, TopicsMissing)
    assert {topic.name: topic.partitions for topic in result.topics} == {"first": 6, "second": 6, "joined": 6}


def test_order_of_copartitioned_topics_is_not_a_topology_change():
    def join(member_id, *groups):
        joining = subtopology("0", ["in", "other", "store"])
        joining.copartition_groups = [CopartitionGroup(source_topics=group) for group in groups]
        return scenario.join(member_id, [joining]).error_code

    scenario = StreamsScenario()
    assert [join("a", [1, 0], [2]), join("b", [2], [0, 1]), join("c", [0], [1, 2])] == [0, 0, ErrorCode.INVALID_REQUEST]


def test_member_revokes_the_tasks_of_a_topic_that_was_recreated_with_fewer_partitions():
    scenario = StreamsScenario()
    scenario.join("a", [subtopology("0", ["in"])])
    scenario.delete_topic("in")
    scenario.create_topic("in", 2)

    assert [tasks_text(scenario.beat("a", "0_0 0_1 0_2 0_3").active_tasks) for _ in range(2)] == ["0_0 0_1"] * 2
    assert scenario.beat("a", "0_0 0_1").error_code == 0
    assert scenario.beat("a", "0_0 0_1 0_2").error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("seed", range(20))
def test_sticky_assignment_is_complete_and_stable(seed):
    rng = random.Random(seed)
    counts, standby_count = {str(number): rng.randint(1, 12) for number in range(3)}, rng.randint(0, 2)
    processes = {f"m{number}": f"p{rng.randrange(4)}" for number in range(rng.randint(1, 8))}

    def assign(previous):
        return assign_sticky(
            [Candidate(*member, previous.get(member[0], NO_TASKS)) for member in processes.items()], counts, {"0"}, standby_count
        )

    targets = assign(assign({}))

    for task in ((key, partition) for key, count in counts.items() for partition in range(count)):
        active = [processes[member] for member, target in targets.items() if task in target.active]
        standby = [processes[member] for member, target in targets.items() if task in target.standby]
        assert len(active) == 1
        assert (
            len({*active, *standby}) - 1 == len(standby) == (min(standby_count, len(set(processes.values())) - 1) if task[0] == "0" else 0)
        )
    assert max(len(target.active) for target in targets.values()) <= -(-sum(counts.values()) // len(processes))
    assert {member: target.active for member, target in assign(targets).items()} == {member: one.active for member, one in targets.items()}


def test_task_moves_to_its_standby():
    previous = {"a": Tasks(standby=frozenset({("0", 1)})), "b": Tasks(standby=frozenset({("0", 0)}))}
    targets = assign_sticky([Candidate(member, member, tasks) for member, tasks in previous.items()], {"0": 2}, {"0"}, 0)
    assert {member: target.active for member, target in targets.items()} == {member: tasks.standby for member, tasks in previous.items()}


@pytest.mark.parametrize("seed", range(12))
def test_no_task_runs_twice_and_the_group_converges_despite_lost_responses_and_failovers(seed):
    rng, scenario = random.Random(seed), StreamsScenario({"num.standby.replicas": 1})
    # Each member's own view: its epoch, active tasks and standby tasks.
    views = {}

    def heartbeat(member, *, is_lost):
        epoch, active, standby = views.get(member, (0, "", ""))
        request = (
            streams_beat(GROUP, member, epoch, active, standby) if epoch else streams_join(GROUP, member, STATEFUL, process_id=member[0])
        )
        response = scenario.send(request)
        if response.error_code:
            assert response.error_code == ErrorCode.FENCED_MEMBER_EPOCH
            del views[member]
        elif not is_lost:
            if response.active_tasks is not None:
                active, standby = tasks_text(response.active_tasks), tasks_text(response.standby_tasks)
            views[member] = (response.member_epoch, active, standby)

    members = ("a1", "a2", "b1", "c1")
    for _ in range(120):
        member, chance = rng.choice(members), rng.random()
        if chance < 0.1 and views.pop(member, None):
            scenario.send(streams_beat(GROUP, member, -1))
        elif chance < 0.15:
            scenario.reload()
        else:
            heartbeat(member, is_lost=chance > 0.85)
        scenario.advance(200)
        active = [task for view in views.values() for task in view[1].split()]
        held = [(member[0], task) for member, view in views.items() for task in f"{view[1]} {view[2]}".split()]
        assert (len(active), len(held)) == (len(set(active)), len(set(held)))
    for member in members * 8:
        heartbeat(member, is_lost=False)
        scenario.advance(200)

    assert scenario.group.state_name == "Stable"
    assert [sorted(task for view in views.values() for task in view[role].split()) for role in (1, 2)] == [["0_0", "0_1", "0_2", "0_3"]] * 2


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_static_member_is_replaced_without_a_rebalance_once_it_has_left(is_reloaded):
    scenario = StreamsScenario()
    static = {"instance_id": "i", "process_id": "p"}
    epoch = scenario.join("a", **static).member_epoch
    assert scenario.join("b", **static).error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    assert scenario.send(streams_beat(GROUP, "a", -2, instance_id="i")).member_epoch == -2
    if is_reloaded:
        scenario.reload()

    joined = scenario.join("b", **static)

    assert (joined.member_epoch, tasks_text(joined.active_tasks), list(scenario.group.members)) == (epoch, "0_0 0_1 0_2 0_3", ["b"])
    assert scenario.send(streams_beat(GROUP, "a", epoch, instance_id="i")).error_code == ErrorCode.FENCED_INSTANCE_ID


def test_static_member_that_does_not_return_is_fenced():
    scenario = StreamsScenario()
    scenario.join("a", instance_id="i")
    scenario.send(streams_beat(GROUP, "a", -2, instance_id="i"))
    scenario.advance(SESSION_MS)
    assert scenario.group.is_empty


def test_tasks_go_to_the_member_that_reports_their_state():
    scenario = StreamsScenario({})
    scenario.join("a")
    scenario.join("b", task_offsets=[TaskOffset("0", partition, 10) for partition in (0, 2)])
    scenario.advance(3_000)

    assert tasks_text(scenario.beat("b").active_tasks) == "0_0 0_2"


def test_standby_is_promoted_without_a_revocation():
    scenario = StreamsScenario(IMMEDIATE | {"num.standby.replicas": 1})
    scenario.join("a")
    scenario.join("b")
    demoted = scenario.beat("a")
    assert (tasks_text(demoted.active_tasks), tasks_text(demoted.standby_tasks)) == ("0_0 0_1", "0_2 0_3")
    scenario.beat("a", "0_0 0_1", "0_2 0_3")
    scenario.send(streams_beat(GROUP, "b", -1))

    promoted = scenario.beat("a", "0_0 0_1", "0_2 0_3")

    assert (tasks_text(promoted.active_tasks), promoted.standby_tasks) == ("0_0 0_1 0_2 0_3", [])


def test_member_without_a_rack_aware_tag_gets_a_status():
    scenario = StreamsScenario(IMMEDIATE | {"rack.aware.assignment.tags": "zone"})

    assert statuses(scenario.join("a")) == [StatusCode.MISSING_CLIENT_TAGS]
    assert statuses(scenario.join("b", client_tags=[KeyValue("zone", "1")])) == []


def test_description_is_requested_at_growing_intervals_and_not_after_one_was_too_large():
    scenario = StreamsScenario(IMMEDIATE | {"topology.description.plugin.class": IN_MEMORY_DESCRIPTION_PLUGIN})
    assert scenario.join("a").topology_description_required

    def is_requested_after(elapsed_ms):
        scenario.advance(elapsed_ms)
        return scenario.beat("a").topology_description_required

    assert [is_requested_after(elapsed_ms) for elapsed_ms in (29_999, 1, 30_000, 30_000)] == [False, True, False, True]
    nodes = [update.TopologyDescriptionNode(f"{number:01000}", 1) for number in range(1_100)]
    request = update.StreamsGroupTopologyDescriptionUpdateRequest(GROUP, "a", 0)
    request.topology_description.subtopologies = [update.TopologyDescriptionSubtopology("0", nodes)]
    ticket = scenario.ask(lambda ticket: scenario.shard.of_type(StreamsGroups).update_description(ticket, request))
    assert scenario.code(ticket) == ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED
    assert not any(is_requested_after(40_000) for _ in range(4))
