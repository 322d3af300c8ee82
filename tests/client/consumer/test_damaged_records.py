"""A damaged batch among those that are handed out record by record."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.metrics.core.statistics import Counters
from odradek.records.builder import encode_batch
from odradek.records.record import Record

ORDERS, RETURNS = TopicPartition("orders", 0), TopicPartition("returns", 0)


@pytest.mark.parametrize("with_damage", [ORDERS, RETURNS])
def test_records_before_a_damaged_batch_are_handed_out_when_it_is_of_the_same_or_another_partition(with_damage: TopicPartition) -> None:
    positions = Positions()
    positions.assign([ORDERS, RETURNS])
    damaged = bytearray(encode_batch([Record(timestamp=1, value=b"milk")], base_offset=1))
    damaged[-2] ^= 1
    for partition in (ORDERS, RETURNS):
        positions[partition].seek(0)
        data = encode_batch([Record(timestamp=1, value=partition.topic.encode())]) + (bytes(damaged) if partition == with_damage else b"")
        positions[partition].add(FetchedPart(partition, data, 0, (), is_checked=True), leader_epoch=0)
    out = RecordDelivery(
        positions, cast(Any, SimpleNamespace(counters=Counters(), wake=lambda: None, on_consumed=id)), None, None, read_ahead_max=9
    )

    async def handed_out() -> list[bytes]:
        await out.fill(100)
        out.window.index = out.window.end
        return [record.value for record in out.window.records]

    assert asyncio.run(handed_out()) == [b"orders", b"returns"]
    for _ in range(2):
        with pytest.raises(CorruptRecords):
            asyncio.run(handed_out())
    assert {partition: state.position for partition, state in positions.items()} == {ORDERS: 1, RETURNS: 1}
