"""Groups of every type converge although heartbeat responses are lost or late. The members behave as librdkafka's do.

librdkafka abandons a heartbeat after one interval, so a late response is a lost one. Unlike Java's client, it then sends an ordinary
heartbeat: it lists its partitions only to acknowledge an assignment that differs from the one that it has.
"""

from __future__ import annotations

import os
import random

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.coordinator.group.share.share_groups import ShareGroups
from odradek.coordinator.group.streams.streams_groups import StreamsGroups
from odradek.coordinator.shard import Refusal
from odradek.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.coordinator.group.consumer.consumer_scenario import ConsumerRequestsScenario
from tests.coordinator.group.shard_scenario import GROUP
from tests.support.streams_requests import streams_beat, streams_join, subtopology

PARTITIONS = 6
SEEDS = int(os.environ.get("LOST_RESPONSE_SEEDS", "60"))
# Longer than the search, so that no timeout can repair a group.
TIMEOUT_MS = 3_600_000
REJOIN_ERRORS = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID)


class Coordinator(ConsumerRequestsScenario):
    """`heartbeat` returns the error, the member epoch and the assignment, which is None if the response has none."""

    is_exclusive = True

    def __init__(self):
        given = {"group.streams.initial.rebalance.delay.ms": "0"}
        super().__init__({"in": PARTITIONS}, broker=Settings.of(BROKER_SETTINGS, given))

    def _check(self):
        """The members check the ownership."""


class ConsumerCoordinator(Coordinator):
    def heartbeat(self, member_id, instance_id, epoch, owned, is_full):
        fields = {"topics": ["in"], "rebalance_timeout_ms": TIMEOUT_MS} if is_full else {}
        listed = None if owned is None else {"in": owned} if owned else {}
        response = self.consumer_heartbeat(member_id, epoch, owned=listed, instance_id=instance_id, **fields)
        return response.error_code, response.member_epoch, partitions_in(response.assignment)


class ShareCoordinator(Coordinator):
    is_exclusive = False

    def heartbeat(self, member_id, instance_id, epoch, owned, is_full):
        groups = self.shard.of_type(ShareGroups)
        request = ShareGroupHeartbeatRequest(GROUP, member_id, epoch, subscribed_topic_names=["in"] if is_full else None)
        result = self.responses[self.ask(lambda ticket: groups.heartbeat.decide(ticket, request, self.caller(1), self.now))]
        if isinstance(result, Refusal):
            return result.code, 0, None
        response, change = result.value
        if change is not None:
            self.ask(lambda ticket: groups.changes.finish(ticket, change, (), self.now))
        return response.error_code, response.member_epoch, partitions_in(response.assignment)


class StreamsCoordinator(Coordinator):
    def heartbeat(self, member_id, instance_id, epoch, owned, is_full):
        if epoch == 0:
            request = streams_join(GROUP, member_id, [subtopology("0", ["in"])], instance_id=instance_id, rebalance_timeout_ms=TIMEOUT_MS)
        else:
            tasks = None if owned is None else " ".join(f"0_{partition}" for partition in owned)
            request = streams_beat(GROUP, member_id, epoch, tasks, instance_id=instance_id)
        groups = self.shard.of_type(StreamsGroups)
        response = self.responses[self.ask(lambda ticket: groups.heartbeat(ticket, request, self.caller(1), self.now))]
        if isinstance(response, Refusal):
            return response.code, 0, None
        tasks = response.active_tasks
        return response.error_code, response.member_epoch, None if tasks is None else {index for it in tasks for index in it.partitions}


def partitions_in(assignment):
    return None if assignment is None else {index for topic in assignment.topic_partitions for index in topic.partitions}


class Member:
    """The states of `rdkafka_cgrp.c`. `target` is being applied or acknowledged, and `next_target` waits for that."""

    def __init__(self, coordinator, member_id, *, is_static=False):
        self._coordinator = coordinator
        self._member_id = member_id
        self._instance_id = f"instance-{member_id}" if is_static else None
        self.fenced_count = 0
        self._reset()

    def _reset(self):
        self.epoch = 0
        self.reading, self.current = set(), set()
        self.target = self.next_target = None
        self.is_applied = False
        self.is_full = True

    def poll(self):
        """Run the application's rebalance callback."""
        if self.target is not None:
            self.reading, self.is_applied = self.target, True

    def heartbeat(self, *, is_lost=False):
        owned = self.target if self.is_applied else self.current if self.is_full else None
        error, epoch, assignment = self._coordinator.heartbeat(self._member_id, self._instance_id, self.epoch, owned, self.is_full)
        if is_lost:
            return
        if error in REJOIN_ERRORS:
            self.fenced_count += 1
            self._reset()
            return
        assert error == ErrorCode.NONE, f"{ErrorCode(error).name} is fatal for librdkafka"
        self.epoch, self.is_full = epoch, False
        if assignment is not None:
            self.next_target = None if assignment == (self.current if self.target is None else self.target) else assignment
        if self.is_applied:
            self.current, self.target, self.is_applied = self.target, None, False
        if self.target is None and self.next_target is not None:
            self.target, self.next_target = self.next_target, None

    def leave(self):
        self._coordinator.heartbeat(self._member_id, self._instance_id, -1, None, False)


def check_owners(coordinator, members):
    read = [partition for member in members for partition in member.reading]
    assert not coordinator.is_exclusive or len(read) == len(set(read)), "a partition has two readers"


def check_convergence(coordinator, members):
    for _ in range(12):
        coordinator.advance(1_000)
        for member in members:
            member.heartbeat()
            member.poll()
            check_owners(coordinator, members)
    assert set().union(*(member.reading for member in members)) == set(range(PARTITIONS))
    assert all(member.reading for member in members)
    assert coordinator.shard.groups.get(GROUP).state_name == "Stable"


def search(coordinator, rng):
    members = [Member(coordinator, "first")]
    loss_ratio = rng.choice((0.1, 0.3, 0.6))
    for step in range(rng.randrange(10, 150)):
        coordinator.advance(rng.randrange(400))
        member, action = rng.choice(members), rng.random()
        if action < 0.08 and len(members) < 5:
            members.append(Member(coordinator, f"member-{step}", is_static=rng.random() < 0.3))
        elif action < 0.12 and len(members) > 1:
            members.remove(member)
            member.leave()
        elif action < 0.4:
            member.poll()
        else:
            member.heartbeat(is_lost=rng.random() < loss_ratio)
        check_owners(coordinator, members)
    check_convergence(coordinator, members)
    return members


@pytest.mark.parametrize("coordinator_type", [ConsumerCoordinator, ShareCoordinator, StreamsCoordinator])
def test_group_converges_after_lost_responses(coordinator_type):
    for seed in range(SEEDS):
        print("seed", seed)
        members = search(coordinator_type(), random.Random(seed))
        if coordinator_type is ConsumerCoordinator:
            assert not any(member.fenced_count for member in members), "a lost response must not cost a consumer its partitions"


def two_members_before_a_revocation(coordinator):
    owner, heir = Member(coordinator, "owner"), Member(coordinator, "heir")
    check_convergence(coordinator, [owner])
    heir.heartbeat()
    return owner, heir


@pytest.mark.parametrize("coordinator_type", [ConsumerCoordinator, StreamsCoordinator])
@pytest.mark.parametrize("is_reloaded", [False, True])
def test_lost_revocation_is_resent(coordinator_type, is_reloaded):
    coordinator = coordinator_type()
    owner, heir = two_members_before_a_revocation(coordinator)

    owner.heartbeat(is_lost=True)
    if is_reloaded:
        coordinator.reload()

    check_convergence(coordinator, [owner, heir])


@pytest.mark.parametrize("coordinator_type", [ConsumerCoordinator, StreamsCoordinator])
@pytest.mark.parametrize("is_revoked_again", [False, True])
def test_released_partitions_are_resent_although_they_keep_the_epoch(coordinator_type, is_revoked_again):
    coordinator = coordinator_type()
    owner, heir = two_members_before_a_revocation(coordinator)
    owner.heartbeat()
    owner.poll()
    owner.heartbeat()

    heir.heartbeat(is_lost=True)
    members = [owner, heir]
    if is_revoked_again:
        members += [Member(coordinator, f"late-{number}") for number in range(4)]

    check_convergence(coordinator, members)


@pytest.mark.parametrize("coordinator_type", [ConsumerCoordinator, StreamsCoordinator])
def test_static_member_can_repeat_its_join(coordinator_type):
    coordinator = coordinator_type()
    member = Member(coordinator, "static", is_static=True)

    member.heartbeat(is_lost=True)

    check_convergence(coordinator, [member])


@pytest.mark.parametrize("coordinator_type", [ConsumerCoordinator, StreamsCoordinator])
def test_acknowledged_assignment_is_not_resent(coordinator_type):
    coordinator = coordinator_type()
    owner, heir = two_members_before_a_revocation(coordinator)
    check_convergence(coordinator, [owner, heir])

    assert coordinator.heartbeat("heir", None, heir.epoch, None, False) == (ErrorCode.NONE, heir.epoch, None)
