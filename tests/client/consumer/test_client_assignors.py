"""What the leader of a classic group gives to whom; the first two as the pages of Kafka's own assignors have it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.assignors import assign, strategy_named
from odradek.client.consumer.core.partition_assignor import Subscriber
from odradek.testing import Kafka

TWO_TOPICS = {"t0": 3, "t1": 3}


def subscribers(**owned: str) -> list[Subscriber]:
    """Members of all topics, with what they have had."""
    return [Subscriber(member_id, None, frozenset(TWO_TOPICS), _partitions(has), generation=1) for member_id, has in owned.items()]


def _partitions(names: str) -> frozenset[TopicPartition]:
    return frozenset(TopicPartition(topic, int(index)) for topic, index in (name.split("-") for name in names.split()))


@pytest.mark.parametrize(
    ("strategy", "first", "second"),
    [("range", "t0-0 t0-1 t1-0 t1-1", "t0-2 t1-2"), ("roundrobin", "t0-0 t0-2 t1-1", "t0-1 t1-0 t1-2")],
)
def test_partitions_are_shared_out_as_by_kafkas_assignors(strategy: str, first: str, second: str) -> None:
    assigned = assign(strategy, subscribers(c0="", c1=""), TWO_TOPICS)

    assert assigned == {"c0": _partitions(first), "c1": _partitions(second)}


@pytest.mark.parametrize("strategy", ["sticky", "cooperative-sticky"])
def test_member_keeps_its_share_of_what_it_had_when_another_comes(strategy: str) -> None:
    every = frozenset(TopicPartition(topic, index) for topic, count in TWO_TOPICS.items() for index in range(count))

    assigned = assign(strategy, subscribers(c0=" ".join(f"{one.topic}-{one.partition}" for one in every), c1=""), TWO_TOPICS)

    assert len(assigned["c0"]) == 3
    # What c0 has still to give up is nobody's until it has (KIP-429).
    assert assigned["c1"] == (every - assigned["c0"] if strategy == "sticky" else frozenset())
    if strategy == "cooperative-sticky":
        kept = " ".join(f"{one.topic}-{one.partition}" for one in assigned["c0"])
        assert assign(strategy, subscribers(c0=kept, c1=""), TWO_TOPICS) == {"c0": assigned["c0"], "c1": every - assigned["c0"]}


def test_strategy_may_be_named_as_javas_class_and_a_wrong_one_is_refused() -> None:
    assert strategy_named("org.apache.kafka.clients.consumer.CooperativeStickyAssignor") == "cooperative-sticky"
    with pytest.raises(Misuse, match="unknown assignor 'fair'; choose from range, roundrobin, sticky, cooperative-sticky"):
        strategy_named("fair")


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    settings = {"group.consumer.min.heartbeat.interval.ms": "50", "group.consumer.heartbeat.interval.ms": "50"}
    settings |= {"group.consumer.assignment.interval.ms": "0", "offsets.topic.num.partitions": "1"}
    with Kafka({"group.initial.rebalance.delay.ms": "0", **settings}) as kafka:
        for topic, count in TWO_TOPICS.items():
            kafka.create_topic(topic, partitions=count)
        yield kafka


@pytest.mark.parametrize(
    ("settings", "sizes", "is_anything_kept"),
    [
        ({"partition.assignment.strategy": "range"}, {4, 2}, False),
        ({"partition.assignment.strategy": "org.apache.kafka.clients.consumer.RoundRobinAssignor"}, {3}, False),
        ({"partition.assignment.strategy": "sticky"}, {3}, False),
        ({"partition.assignment.strategy": "cooperative-sticky"}, {3}, True),
        ({"group.protocol": "consumer", "group.remote.assignor": "range"}, {4, 2}, True),
        ({"group.protocol": "consumer", "group.remote.assignor": "uniform"}, {3}, True),
    ],
    ids=["range", "roundrobin", "sticky", "cooperative-sticky", "remote-range", "remote-uniform"],
)
def test_members_share_two_topics_as_their_strategy_says(
    kafka: Kafka, settings: dict[str, str], sizes: set[int], is_anything_kept: bool
) -> None:
    """The eager ones give up everything in a rebalance, the others what another member gets."""
    every = frozenset(TopicPartition(topic, index) for topic, count in TWO_TOPICS.items() for index in range(count))
    given = {"group.id": "-".join(settings.values()), "fetch.max.wait.ms": 20, **settings}
    if "group.protocol" not in settings:
        given["heartbeat.interval.ms"] = 50
    revoked: list[frozenset[TopicPartition]] = []

    async def scenario() -> None:
        async with Consumer(kafka.bootstrap, given) as first, Consumer(kafka.bootstrap, given) as second:
            await first.subscribe(list(TWO_TOPICS), on_revoked=lambda partitions: revoked.append(frozenset(partitions)))
            while first.assignment != every:
                await first.get_many(timeout_s=0.02)
            await second.subscribe(list(TWO_TOPICS))
            while {len(first.assignment), len(second.assignment)} != sizes or first.assignment | second.assignment != every:
                await asyncio.gather(*(member.get_many(timeout_s=0.02) for member in (first, second)))
            # On a busy machine the second member may be given its share in several steps.
            assert revoked
            assert (every in revoked) is not is_anything_kept

    asyncio.run(asyncio.wait_for(scenario(), 30))
