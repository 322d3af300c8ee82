"""The group leader's decision: balance, warm-up, cooperative handover, standbys and version probing."""

import random
from dataclasses import replace

import pytest

from odradek.streams.assignment.group_assignment import Member, assign_group
from odradek.streams.assignment.high_availability import AssignorSettings, Placement
from odradek.streams.assignment.partitions import InternalTopic, SubtopologyTopics, lay_out_tasks
from odradek.streams.assignment.task_id import HostInfo, TaskId
from odradek.streams.assignment.user_data import NO_REBALANCE, RUNNING, SubscriptionInfo, active_tasks_of

END = 1_000_000
NOW_MS = 5_000


def layout_of(stateful_count, stateless_count=0):
    subtopologies = [SubtopologyTopics(id=0, source_topics=frozenset({"a", "b"}), changelogs={"log": InternalTopic()})]
    if stateless_count:
        subtopologies.append(SubtopologyTopics(id=1, source_topics=frozenset({"c"})))
    return lay_out_tasks(subtopologies, {"a": stateful_count, "b": stateful_count, "c": stateless_count})


def member(name, **fields):
    """The first letter of the name identifies the instance."""
    return Member(name, SubscriptionInfo(process_id=name[0].encode() * 16, **fields))


def assign(members, layout, *, has_ends=True, **settings):
    ends = dict.fromkeys(layout.changelogs, END) if has_ends else None
    return assign_group(members, layout, ends, AssignorSettings(**settings), leader_process_id=members[0].info.process_id, now_ms=NOW_MS)


def placed_tasks(placement, endpoints):
    """The sub-topologies of the active tasks at each port. `endpoints` has the port of each instance."""
    members = [member(name, endpoint=HostInfo("server", port)) for name, port in endpoints.items()]
    layout = layout_of(1, 1)
    ends = dict.fromkeys(layout.changelogs, 0)
    found = assign_group(members, layout, ends, AssignorSettings(), leader_process_id=b"a" * 16, now_ms=NOW_MS, placement=placement)
    return {port: sorted({task.subtopology for task in found[name].info.active}) for name, port in endpoints.items()}


def test_placed_applications_alternate_between_endpoints_whatever_their_process_ids():
    for endpoints in ({"a": 1, "b": 2}, {"a": 2, "b": 1}):
        found = [placed_tasks(Placement(first, 3), endpoints) for first in range(3)]
        assert found == [{1: [0, 1], 2: []}, {1: [], 2: [0, 1]}, {1: [0, 1], 2: []}]


def test_a_placed_application_splits_its_tasks_when_an_instance_would_be_idle():
    assert placed_tasks(Placement(0, 1), {"a": 1, "b": 2}) == {1: [0], 2: [1]}


def after(members, assignments, layout, *, standby_sum=END):
    """The subscriptions of members that have carried out their assignments."""
    found = []
    for one in members:
        given = assignments.get(one.member_id)
        if given is not None:
            sums = {task: END if total == RUNNING else total for task, total in one.info.offset_sums.items()}
            sums |= dict.fromkeys(given.info.standby, standby_sum) | {
                task: RUNNING for task in given.info.active if task in layout.changelogs
            }
            one = Member(one.member_id, replace(one.info, offset_sums=sums), given.partitions)
        found.append(one)
    return found


def active(assignment):
    return set(active_tasks_of(assignment.info, assignment.partitions))


def test_a_new_instance_warms_up_before_it_takes_a_task():
    layout = layout_of(6)
    members = [member("a1"), member("b1")]
    members = after(members, assign(members[:1], layout), layout)

    warming = assign(members, layout)
    assert (len(active(warming["a1"])), active(warming["b1"]), len(warming["b1"].info.standby)) == (6, set(), 2)
    assert warming["a1"].info.next_rebalance_ms == NOW_MS + 600_000
    assert assign(after(members, warming, layout, standby_sum=END - 10_001), layout) == warming

    members = after(members, warming, layout, standby_sum=END - 10_000)
    revoking = assign(members, layout)
    assert (len(active(revoking["a1"])), active(revoking["b1"]), revoking["b1"].info.next_rebalance_ms) == (4, set(), 0)
    assert warming["b1"].info.standby.keys() <= revoking["b1"].info.standby.keys()
    assert active(assign(after(members, revoking, layout), layout)["b1"]) == warming["b1"].info.standby.keys()


def test_the_standby_takes_over_from_a_lost_instance():
    layout = layout_of(3)
    members = [member("a1"), member("b1"), member("c1")]
    before = assign(members, layout, standby_count=1)
    now = assign(after(members, before, layout)[1:], layout, standby_count=1)
    for task in active(before["a1"]):
        (heir,) = [name for name in ("b1", "c1") if task in before[name].info.standby]
        assert task in active(now[heir]) or now[heir].info.next_rebalance_ms == 0


def test_running_tasks_stay_while_end_offsets_are_unknown():
    layout = layout_of(4)
    members = [member("a1"), member("b1")]
    found = assign(after(members, assign(members[:1], layout), layout), layout, has_ends=False)
    assert len(active(found["a1"])) == 4
    assert found["a1"].info.next_rebalance_ms != NO_REBALANCE


def test_state_that_is_ahead_of_the_changelog_does_not_attract_the_task():
    layout, task = layout_of(1), TaskId(0, 0)
    found = assign([member("a1", offset_sums={task: END + 1}), member("b1", offset_sums={task: END - 1})], layout)
    assert active(found["b1"]) == {task}


def test_standbys_go_to_other_zones():
    layout = layout_of(8)
    zones = {"a1": "x", "b1": "x", "c1": "y", "d1": "y"}
    found = assign([member(name, tags={"zone": zone}) for name, zone in zones.items()], layout, standby_count=1, tag_names=["zone"])
    for task in layout.inputs:
        assert sorted(zones[name] for name, one in found.items() if task in active(one) or task in one.info.standby) == ["x", "y"]


def test_every_member_learns_the_partitions_of_every_endpoint():
    layout, hosts = layout_of(2), {"a1": HostInfo("a", 1), "b1": HostInfo("b", 2)}
    found = assign([member(name, endpoint=host) for name, host in hosts.items()], layout, standby_count=1)
    for one in found.values():
        assert one.info.active_by_host == {host: found[name].partitions for name, host in hosts.items()}
        assert one.info.standby_by_host[hosts["a1"]] == found["b1"].partitions


def test_versions_are_negotiated():
    layout = layout_of(2)
    found = assign([member("a1"), member("b1", version=12, latest_supported_version=12)], layout)
    assert (found["b1"].partitions, found["b1"].info.version, len(active(found["a1"]))) == (frozenset(), 11, 2)
    found = assign([member("a1"), member("b1", version=9, latest_supported_version=9)], layout)
    assert (found["a1"].info.version, found["a1"].info.commonly_supported_version) == (9, 9)


@pytest.mark.parametrize("seed", range(60))
def test_random_groups_converge_safely_to_a_balanced_assignment(seed):
    rng = random.Random(seed)
    layout, standby_count = layout_of(rng.randint(1, 12), rng.randint(0, 6)), rng.randint(0, 2)
    threads = rng.randint(1, 3)
    everyone = {f"{letter}{number}": member(f"{letter}{number}") for letter in "abcde" for number in range(threads)}
    for _ in range(4):
        letters = rng.sample("abcde", rng.randint(1, 5))
        members = [one for name, one in everyone.items() if name[0] in letters]
        for _ in range(60):
            found = assign(members, layout, standby_count=standby_count)
            for one in members:
                assert not any(found[one.member_id].partitions & other.owned for other in members if other is not one)
            tasks = [task for one in found.values() for task in active(one)]
            assert len(tasks) == len(set(tasks))
            members = after(members, found, layout)
            if all(one.info.next_rebalance_ms == NO_REBALANCE for one in found.values()):
                break
        else:
            pytest.fail("the rebalances do not end")
        assert set(tasks) == layout.inputs.keys()
        by_instance = [[one for name, one in found.items() if name[0] == letter] for letter in letters]
        counts = [sum(len(active(one)) for one in group) for group in by_instance]
        assert max(counts) - min(counts) <= 1
        for group in by_instance:
            sizes = [len(active(one)) for one in group]
            assert max(sizes) - min(sizes) <= 1
        for task in layout.changelogs:
            copies = [sum(task in active(one) or task in one.info.standby for one in group) for group in by_instance]
            assert (max(copies), sum(copies)) == (1, min(standby_count + 1, len(letters)))
        assert {name: active(one) for name, one in assign(members, layout, standby_count=standby_count).items()} == {
            name: active(one) for name, one in found.items()
        }
        everyone = {name: member(name) for name in everyone} | {one.member_id: one for one in members}
