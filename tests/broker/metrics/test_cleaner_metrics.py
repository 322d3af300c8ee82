"""Compaction in the metrics: damaged logs by their directory, and the figures of the last cleaning."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from odradek.base.clock import ManualClock
from odradek.base.prometheus import Metric, Value
from odradek.broker.metrics.cleaner import RECOPIED, SINCE_LAST_LOOK, UNCLEANABLE, UNCLEANABLE_BYTES, CleanerMetrics
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.log.log import Log
from tests.storage.building import Shelf


class Figures:
    """What a cleaner says of itself."""

    statistics = CleaningStatistics(cleaned_bytes=200, written_bytes=50)
    dirtiest_ratio = 0.25
    delay_ms_max = 0
    last_look_ms = 0
    last_duration_ms = 7

    def __init__(self, damaged: Sequence[Log]) -> None:
        self._damaged = damaged

    def uncleanable(self) -> Sequence[Log]:
        return self._damaged


def test_damaged_logs_are_counted_by_directory() -> None:
    shelf = Shelf()
    shelf.append("x")
    clock = ManualClock()
    clock.advance(30)

    async def read() -> dict[Metric, list[Value]]:
        return {metric: list(values) async for metric, values in CleanerMetrics(Figures([shelf.log]), clock).families()}

    found = asyncio.run(read())

    assert found[UNCLEANABLE] == [(("/data",), 1)]
    assert found[UNCLEANABLE_BYTES] == [(("/data",), shelf.log.size)]
    assert found[RECOPIED] == [((), 25)]
    assert found[SINCE_LAST_LOOK] == [((), 30)]
