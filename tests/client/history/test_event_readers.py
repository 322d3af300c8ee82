"""Which groups need a new column's default as events."""

import pytest

from odradek.client import TopicPartition
from odradek.client.admin.core.group_description import GroupDescription, MemberDescription
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.history.core.offset_values import FOLLOWS_CATALOG, value_name
from odradek.client.history.event_readers import topics_read_as_events
from odradek.streams.runtime.offset_metadata import encode_offset_metadata

ORDERS = TopicPartition("shop.public.orders", 0)


def group(assignor):
    member = MemberDescription(
        member_id="m", instance_id=None, rack_id=None, client_id="c", host="h", assignment=(ORDERS,), target_assignment=None, epoch=None,
        subscribed_topics=(), subscribed_regex=None, is_classic=True,
    )  # fmt: skip
    return GroupDescription(
        group_id="_confluent-ksql-default_query_1", type="classic", protocol_type="consumer", state="Stable", assignor=assignor,
        coordinator_id=1, epoch=None, assignment_epoch=None, members=(member,),
    )  # fmt: skip


def following(topic):
    return encode_offset_metadata(0, {value_name(FOLLOWS_CATALOG, topic): 1})


@pytest.mark.parametrize(
    ("assignor", "metadata", "needs_events"),
    [
        ("range", None, True),
        ("range", "an application's text", True),
        ("stream", None, False),
        ("stream", encode_offset_metadata(0, {}), True),
        ("stream", following("shop.public.items"), True),
        ("stream", following(ORDERS.topic), False),
    ],
)
def test_only_the_offsets_decide_and_not_the_name(assignor, metadata, needs_events):
    committed = {} if metadata is None else {ORDERS: Committed(offset=5, leader_epoch=0, metadata=metadata)}
    assert topics_read_as_events(group(assignor), committed) == ({ORDERS.topic} if needs_events else set())
