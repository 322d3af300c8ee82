"""The metrics of a node's Iceberg tables."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from odradek.base.prometheus import COUNTER, Family, Metric
from odradek.broker.tables.progress import TableProgress

# The services' metric, so that their alert rule covers tables.
STALLED: Final = Metric("odradek_service_stalled", ("component", "part"), "1 for each part that has input and makes no progress.")
MISFITS: Final = Metric("odradek_iceberg_misfits_total", ("topic",), "Fields that did not fit their columns and are null.", COUNTER)
UNAPPLIED: Final = Metric("odradek_iceberg_unapplied_total", ("topic",), "Changes that a keyed table could not apply exactly.", COUNTER)
DIFFERS: Final = Metric("odradek_iceberg_may_differ", ("topic",), "1 for each keyed table that may differ from its source table.")


def table_families(progress: TableProgress, topics: Collection[str], now_s: float) -> Iterator[Family]:
    if topics:
        yield STALLED, [(("iceberg", topic), 1) for topic in progress.stalled(topics, now_s)]
        yield DIFFERS, [((topic,), 1) for topic in topics if progress.may_differ.get(topic)]
        yield MISFITS, [((topic,), progress.misfits[topic]) for topic in topics]
        yield UNAPPLIED, [((topic,), progress.unapplied[topic]) for topic in topics]
