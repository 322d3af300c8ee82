"""The lock of `apply` after kills and timeouts. tests/cli/apply/test_kafka_resources.py also takes it on Apache Kafka."""

from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest

from odradek.apply import ApplyError, Target, apply, plan, run_lock
from odradek.apply.cluster import open_cluster
from odradek.apply.options import NoProgress, Options
from odradek.apply.run_lock import GROUP_ID, PROTOCOL_TYPE, SESSION_S
from odradek.client.admin.core.group_calls import DescribeGroups
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.testing import Kafka
from tests.cli.apply.harness import command, write
from tests.support.polling import wait_until


@pytest.fixture(scope="module")
def broker():
    with Kafka() as kafka:
        yield kafka


@pytest.fixture
def target(broker):
    return Target(broker.bootstrap, timeout_s=120)


def folder_with(tmp_path, topic):
    return write(tmp_path / topic, {"a.yaml": {"topics": {topic: {"partitions": 1}}}})


def lock_group(broker):
    with open_cluster(Target(broker.bootstrap, timeout_s=120), Options(), NoProgress()) as cluster:
        return cluster.each(DescribeGroups(PROTOCOL_TYPE), [GROUP_ID]).single()


def wait_until_joined(broker):
    wait_until(lambda: lock_group(broker).state == "Stable")


def test_second_run_changes_nothing_when_its_timeout_ends_unless_it_skips_the_lock(broker, target, tmp_path):
    other = folder_with(tmp_path, "second")

    def run_second(_):
        fast_time = SimpleNamespace(monotonic=count(step=50).__next__, sleep=lambda _: None)
        with patch.object(run_lock, "time", fast_time), pytest.raises(ApplyError, match=r"a run from 127\.0\.0\.1 has the lock"):
            apply(other, target, confirm=lambda _: True)
        assert not plan(other, target).matches
        assert command("apply", other, "-b", broker.bootstrap, "--yes", "--no-lock").code == 0

    assert apply(folder_with(tmp_path, "first"), target, on_plan=run_second).is_verified


def test_prompt_does_not_hold_the_lock(target, tmp_path):
    def confirm(_):
        return apply(folder_with(tmp_path, "meanwhile"), target).is_verified

    assert apply(folder_with(tmp_path, "prompted"), target, confirm=confirm).is_verified


def test_lock_of_a_killed_run_expires(broker, target, tmp_path):
    with patch.object(GroupCoordinator, "leave", AsyncMock()):
        apply(folder_with(tmp_path, "killed"), target, on_plan=lambda _: wait_until_joined(broker))
    broker.advance(seconds=SESSION_S + 1)

    result = apply(folder_with(tmp_path, "next"), target)

    assert (result.plan.notes, result.notes) == ((), ())
    assert lock_group(broker).members == ()


def test_run_stops_when_its_lock_has_expired(broker, target, tmp_path, monkeypatch):
    def suspend(_):
        wait_until_joined(broker)
        broker.advance(seconds=SESSION_S + 1)
        wait_until(lambda: not lock_group(broker).members)

    monkeypatch.setattr(run_lock, "_HEARTBEAT_S", 3600)
    folder = folder_with(tmp_path, "suspended")
    with pytest.raises(ApplyError, match="has lost its lock"):
        apply(folder, target, on_plan=suspend)
    assert not plan(folder, target).matches


def test_run_does_not_wait_for_the_initial_rebalance_delay(tmp_path):
    with Kafka(settings={"group.initial.rebalance.delay.ms": "3600000"}) as kafka:
        groups = []
        for topic in ("a", "b"):
            apply(folder_with(tmp_path, topic), Target(kafka.bootstrap, timeout_s=120), on_plan=lambda _: groups.append(lock_group(kafka)))
    assert [(group.state, len(group.members)) for group in groups] == [("PreparingRebalance", 1)] * 2
