"""Records as a table where something is wrong: a batch is damaged, or the library is missing."""

from __future__ import annotations

import asyncio
import sys
from types import SimpleNamespace
from typing import Any, cast

import pytest

from odradek.base.errors import CorruptRecords, Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.metrics.core.statistics import Counters
from odradek.records.builder import encode_batch
from odradek.records.record import Record

ORDERS = TopicPartition("orders", 0)


def test_tables_before_a_damaged_batch_count_and_every_later_call_tells_of_it() -> None:
    positions = Positions()
    positions.assign([ORDERS])
    state = positions[ORDERS]
    state.seek(0)
    damaged = bytearray(encode_batch([Record(timestamp=1, value=b"milk")], base_offset=1))
    damaged[-2] ^= 1
    for offset, data in enumerate([encode_batch([Record(timestamp=1, value=b"tea")]), bytes(damaged)]):
        state.add(FetchedPart(ORDERS, data, offset, (), is_checked=True), leader_epoch=0)
    out = RecordDelivery(
        positions, cast(Any, SimpleNamespace(counters=Counters(), wake=lambda: None, on_consumed=id)), None, None, read_ahead_max=9
    )

    assert [table.column("value").to_pylist() for table in out.tables()] == [[b"tea"]]
    for _ in range(2):
        with pytest.raises(CorruptRecords):
            out.tables()
    assert state.position == 1


def test_table_needs_a_library_and_says_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "odradek.client.consumer.arrow_batches", raising=False)
    monkeypatch.setitem(sys.modules, "pyarrow", None)

    with pytest.raises(Misuse, match=r"pip install .*pyarrow"):
        asyncio.run(Consumer("127.0.0.1:1").get_table())
