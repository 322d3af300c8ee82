"""Subscriptions and assignments as bytes. tests/system/conformance/test_python_streams.py exchanges them with Java."""

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.assignment.task_id import HostInfo, TaskId, parse_host
from odradek.streams.assignment.user_data import (
    AssignmentInfo,
    SubscriptionInfo,
    decode_assignment,
    decode_subscription,
    encode_assignment,
    encode_subscription,
)

HOST = HostInfo("h", 80)


def subscription(version):
    later = {"unique": 200} if version >= 8 else {}
    later |= {"error_code": 4} if version >= 9 else {}
    later |= {"tags": {"zone": "a"}} if version >= 11 else {}
    sums = {TaskId(0, 1): -2, TaskId(0, 2): 7, TaskId(3, 0): 1 << 40}
    return SubscriptionInfo(version=version, process_id=bytes(range(16)), endpoint=HOST, offset_sums=sums, **later)


def assignment(version):
    one, two = frozenset({TopicPartition("a", 1), TopicPartition("b", 1)}), frozenset({TopicPartition("c", 2)})
    return AssignmentInfo(
        version=version, active=[TaskId(0, 1)] * 2, standby={TaskId(1, 2): two}, active_by_host={HOST: one}, standby_by_host={HOST: two}
    )


@pytest.mark.parametrize("version", range(7, 12))
def test_every_version_round_trips_and_every_truncation_is_rejected(version):
    for info, encode, decode in (
        (subscription(version), encode_subscription, decode_subscription),
        (assignment(version), encode_assignment, decode_assignment),
    ):
        data = encode(info)
        assert decode(data) == info
        for size in range(len(data)):
            with pytest.raises(AssignmentError):
                decode(data[:size])


def test_only_the_versions_of_a_future_subscription_are_read():
    assert decode_subscription(bytes.fromhex("0000000c 0000000d ffff")) == SubscriptionInfo(version=12, latest_supported_version=13)


def test_a_member_that_is_too_old_is_told_to_upgrade():
    with pytest.raises(AssignmentError, match=r"Kafka Streams 2\.6"):
        decode_subscription(bytes.fromhex("00000006 00000006"))


@pytest.mark.parametrize(
    ("text", "host"),
    [("h:80", HOST), ("http://h:80", HOST), ("[::1]:80", HostInfo("::1", 80)), ("h", None), ("h:65536", None), ("", None)],
)
def test_endpoints(text, host):
    assert parse_host(text) == host
