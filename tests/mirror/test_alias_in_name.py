"""A topic whose name has the target's alias between dots is copied, unless it came from the target."""

import asyncio
from dataclasses import replace

import pytest

from odradek.mirror.core.flow import expressions
from odradek.mirror.core.topic_names import Choice
from odradek.mirror.lag import topic_lags
from odradek.testing import Kafka
from tests.mirror.mirrored import SMALL, WAIT_S, flow, mirroring
from tests.support.polling import until

OWN = ["shipments.west.new", "west.sales"]
UNCERTAIN = ["returns.west.orders", "north.stock.west.old"]


@pytest.fixture
def clusters():
    with Kafka(SMALL) as east, Kafka(SMALL) as west:
        yield east, west


def mirrored(chosen):
    """Return the topics that get a copy, and the problems in the status."""

    async def scenario():
        async with asyncio.timeout(WAIT_S), mirroring(chosen) as running:

            async def has_refreshed():
                return bool(running.metrics.targets)

            await until(has_refreshed)
            problems = {lag.topic: lag.problems for lag in await topic_lags(chosen, 0) if "came from" in str(lag.problems)}
            return set(running.metrics.targets) - {"heartbeats"}, problems

    return asyncio.run(scenario())


def test_own_topics_are_copied_and_uncertain_ones_are_reported_until_they_are_named(clusters, caplog):
    east, west = clusters
    for name in [*OWN, *UNCERTAIN, "north.west.orders", "north.checkpoints.internal", "plain"]:
        east.create_topic(name)
    west.create_topic("orders")

    copied, problems = mirrored(flow(clusters))

    assert (copied, problems.keys()) == ({*OWN, "plain"}, set(UNCERTAIN))
    assert all("add its name to topics" in problem for (problem,) in problems.values())
    assert {record.topic for record in caplog.records if "came from" in getattr(record, "reason", "")} == set(UNCERTAIN)

    # This would make the first topic uncertain, if it had no copy yet.
    west.create_topic("new")
    named = replace(flow(clusters), topics=Choice(expressions(".*,returns.west.orders,north.west.orders"), expressions(r".*\.old")))
    assert mirrored(named) == ({*OWN, "plain", "returns.west.orders"}, {})


def test_copy_from_the_target_is_not_copied_back_after_its_original_was_deleted(clusters):
    for name in ("west.orders", "mm2-offsets.west.internal", "plain"):
        clusters[0].create_topic(name)

    assert mirrored(flow(clusters)) == ({"plain"}, {})


def test_named_topic_with_the_prefix_of_a_mirror_is_copied_unless_its_original_exists(clusters):
    for name in ("west.own", "west.orders", "mm2-offsets.west.internal"):
        clusters[0].create_topic(name)
    clusters[1].create_topic("orders")

    assert mirrored(replace(flow(clusters), topics=Choice(expressions("west.own,west.orders")))) == ({"west.own"}, {})
