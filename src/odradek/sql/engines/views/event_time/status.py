"""Describes a view's watermark, and the partition that holds it back, from the metadata of its committed offsets."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from odradek.client import TopicPartition
from odradek.sql.engines.views.event_time.idleness import TimeNames, lateness_ms
from odradek.sql.engines.views.event_time.lateness import NO_TIME
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.language.syntax.sql_names import sql_relation

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def describe_watermark(steps: Sequence[ReadStep], committed: Mapping[TopicPartition, Mapping[str, int]]) -> str:
    """`steps` are those with a time."""
    readers = []
    for step in steps:
        names, topic = TimeNames.of(step), step.source.topic
        count = committed.get(TopicPartition(topic, 0), {}).get(names.partition_count, step.source.partition_count)
        for partition in range(count):
            values = committed.get(TopicPartition(topic, partition), {})
            time_ms = names.partition_ms(values)
            jump_ms = values.get(names.jump, NO_TIME)
            readers.append((max(time_ms - lateness_ms(step), NO_TIME), step, partition, jump_ms if jump_ms > time_ms else None))
    watermark_ms, step, partition, lone_ms = min(readers, key=lambda reader: reader[0])
    shown, source = "none yet" if watermark_ms == NO_TIME else _time_text(watermark_ms), sql_relation(step.source.name)
    if step.source.definition.view is not None:
        return f"{shown}, held back by the view {source}"
    reason = (
        "from which the view has read no later record" if lone_ms is None else f"where only one record has reached {_time_text(lone_ms)}"
    )
    return f"{shown}, held back by partition {partition} of {source}, {reason}"


def _time_text(time_ms: int) -> str:
    with suppress(OverflowError):
        return (_EPOCH + timedelta(milliseconds=time_ms)).isoformat(" ", "milliseconds")
    return f"{time_ms} ms"
