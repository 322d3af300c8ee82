"""A failover reports the partitions in which a group may not continue at its next record."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from odradek.base.identifiers import TopicPartition
from odradek.client import ClientError
from odradek.mirror import failover
from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run
from odradek.mirror.core.flow import Flow, expressions
from odradek.mirror.core.group_places import GroupPlace, places_in_copy, translation_warnings
from odradek.mirror.core.topic_names import Choice, Naming
from odradek.testing import Kafka
from tests.mirror.mirrored import flow

EAST, WEST = MirroredCluster("east", {}), MirroredCluster("west", {})
FLOW = Flow(source=EAST, target=WEST, naming=Naming("east", "west"), topics=Choice(expressions("orders")))


def test_every_translation_that_thinning_has_changed_is_flagged():
    thinned, whole = CopiedOffsets(runs_max=8), CopiedOffsets()
    for number in range(30):
        for one in (thinned, whole):
            one.add([Run(3 * number, 4 * number, 3)])
        for source in range(3 * number + 4):
            copy = thinned.translated(source)
            # A commit marker follows each run of the copy.
            assert thinned.may_be_early(source, copy) == (copy < whole.translated(source) - 1)


def test_early_and_omitted_partitions_are_named():
    offsets = CopiedOffsets(runs_max=4)
    offsets.add([Run(10 * number, 11 * number, 10) for number in range(1, 6)])
    committed = {TopicPartition("orders", index): SimpleNamespace(offset=offset, metadata="") for index, offset in enumerate((25, 5, 55))}
    places = places_in_copy(FLOW, committed, dict.fromkeys(committed, offsets))
    early, omitted = translation_warnings(FLOW, "g", [*committed, TopicPartition("local", 0)], places)
    assert "records of east.orders-0 again" in early
    assert "no offset for east.orders-1, because" in omitted


def test_same_partitions_are_named_when_only_checkpoints_are_available(monkeypatch):
    offsets = CopiedOffsets(runs_max=4)
    offsets.add([Run(10 * number, 11 * number, 10) for number in range(1, 6)])
    checkpoints = [GroupPlace(TopicPartition("east.orders", index), one, offsets.translated(one), "") for index, one in ((0, 25), (2, 55))]
    monkeypatch.setattr(failover, "_places_by_source", AsyncMock(side_effect=ClientError("unreachable")))
    monkeypatch.setattr(failover, "_places_by_checkpoints", AsyncMock(return_value={"g": checkpoints}))
    monkeypatch.setattr(failover, "has_run", AsyncMock(return_value=True))
    monkeypatch.setattr(failover, "copied_offsets_of", AsyncMock(return_value={TopicPartition("orders", n): offsets for n in range(3)}))

    with Kafka() as kafka:
        early, omitted = asyncio.run(failover.plan_moves(flow((kafka, kafka)), ["g"])).warnings

    assert "records of east.orders-0 again" in early
    assert "no offset for east.orders-1, because" in omitted
