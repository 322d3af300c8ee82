"""Keeps the differences between a sink's target and its topics for the task's status.

They are committed in the metadata of the offsets, so they survive a restart and end with a reset. Kafka deletes those offsets together
with their topic, and after `offsets.retention.minutes`. To notice that, the worker's offset store lists the partitions that had some.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from odradek.client import ConsumerRecord, OffsetAndMetadata, TopicPartition
from odradek.connect.core.sink_partitions import COMMITTED, committed_partitions, partition_key
from odradek.connect.data.target_differences import Difference
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import Host, TaskPlan
from odradek.services.core.offset_values import value_name

log = logging.getLogger("odradek.connect")

# These do not matter to a target that is a log of events.
_ONLY_FOR_ROWS: Final = frozenset(
    {Difference.DROPPED_DELETE, Difference.TRUNCATE, Difference.PLACEHOLDER, Difference.REPLACED_TOPIC, Difference.LOST_OFFSETS}
)
_WARNINGS_MAX: Final = 20
_DETAIL_CHARACTERS_MAX: Final = 500
_STORE_S_MAX: Final = 10.0


@final
class SinkDifferences:
    """`keeps_rows` is set once the connector is open. `report` may be called from any thread."""

    def __init__(self, plan: TaskPlan, host: Host) -> None:
        self.keeps_rows = False
        self._task, self._host = str(plan.id), host
        # The details of the first report, by topic and difference. They are not stored.
        self._found: dict[tuple[str, Difference], str] = {}
        self._had_offsets = committed_partitions(plan.offsets)
        self._keyed_topics: set[str] = set()

    @property
    def notice(self) -> str:
        shown = list(self._found.items())[:_WARNINGS_MAX]
        return "\n".join(difference.message(topic, detail) for (topic, difference), detail in shown)

    def report(self, difference: Difference, topic: str, detail: str = "") -> None:
        known = self._found.get((topic, difference))
        if known or (known is not None and not detail) or (difference in _ONLY_FOR_ROWS and not self.keeps_rows):
            return
        detail = " ".join(detail.split())[:_DETAIL_CHARACTERS_MAX]
        self._found = {**self._found, (topic, difference): detail}
        log.warning("a sink's target differs from its topic", extra={"task": self._task, "reason": difference.message(topic, detail)})

    def on_assigned(self, partitions: Collection[TopicPartition], committed: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        for partition in partitions:
            if partition in committed:
                stored = (committed[partition].metadata or "").split()
                for difference in Difference:
                    if _entry(difference, partition.topic) in stored:
                        self._found = {(partition.topic, difference): ""} | self._found
            elif partition in self._had_offsets:
                self.report(Difference.LOST_OFFSETS, partition.topic)

    def on_records(self, records: Sequence[ConsumerRecord]) -> None:
        if self.keeps_rows:
            self._keyed_topics |= {record.topic for record in records if record.key is not None}

    def metadata(self, partition: TopicPartition) -> str:
        """It has the form of the findings of `SinkCompleteness`."""
        return "".join(f" {_entry(difference, topic)}" for topic, difference in self._found if topic == partition.topic)

    async def on_committed(self, partitions: Collection[TopicPartition]) -> None:
        """If the store is unavailable, the next commit retries."""
        new = {partition for partition in partitions if partition.topic in self._keyed_topics} - self._had_offsets
        if new:
            with suppress(StoreFailed, TimeoutError):
                async with asyncio.timeout(_STORE_S_MAX):
                    await self._host.store_offsets([(partition_key(partition), COMMITTED) for partition in sorted(new)])
                self._had_offsets |= new


def _entry(difference: Difference, topic: str) -> str:
    return f"{value_name(difference.value, topic)}=1"
