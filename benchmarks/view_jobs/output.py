"""Decides when an engine has finished its work, without asking the engine.

Suppose that DuckDB's result is `("a", 2)`. The engine commits `("a", 1)` and then `("a", 2)` with the same key. After the second record,
its topic equals the result. The measurement ends when the engine is then idle, because its last records may not change the result.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import Any, Final, TypeAlias

import msgspec

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.streams import working_cpu_s
from benchmarks.topics import end_offsets
from odradek.client import TopicPartition
from odradek.client.blocking import Consumer

SILENCE_S_MAX: Final = 120.0
# An engine is idle if it uses less than this share of a core for this long.
IDLE_CORE_SHARE: Final = 0.2
IDLE_S: Final = 0.2
_READING: Final = {
    "isolation.level": "read_committed",
    "auto.offset.reset": "earliest",
    "allow.auto.create.topics": False,
    "max.poll.records": 10_000,
}

Row: TypeAlias = tuple[Any, ...]


class Output:
    """The latest committed row of each key in a result topic."""

    def __init__(self, topic: str, consumer: Consumer, time_columns: Sequence[int] = ()) -> None:
        self._time_columns = time_columns
        self._topic = topic
        self._consumer = consumer
        self._rows: dict[bytes | None, Row] = {}

    def await_rows(self, expected: Counter[Row], on_row: Callable[[Row], None] | None = None) -> None:
        """Read until the topic has exactly these rows. Raises NotMeasurable if the engine stops writing before that."""
        missing = dict(expected)

        def count(row: Row, weight: int) -> None:
            if rest := missing.pop(row, 0) - weight:
                missing[row] = rest

        for row in self._rows.values():
            count(row, 1)
        deadline_s = time.monotonic() + SILENCE_S_MAX
        while missing:
            if time.monotonic() > deadline_s:
                raise NotMeasurable(f"{len(missing)} rows of {self._topic} are wrong, such as {next(iter(missing))}")
            if records := self._consumer.get_many(timeout_s=0.5):
                deadline_s = time.monotonic() + SILENCE_S_MAX
            for record in records:
                if (old_row := self._rows.pop(record.key, None)) is not None:
                    count(old_row, -1)
                if record.value is not None:
                    row = self._rows[record.key] = self._decode(record.value)
                    count(row, 1)
                    if on_row is not None:
                        on_row(row)

    def _decode(self, value: bytes) -> Row:
        """The engines write a time in different formats."""
        row = list(msgspec.json.decode(value).values())
        for index in self._time_columns:
            row[index] = datetime.fromisoformat(row[index]).replace(tzinfo=None)
        return tuple(row)


@contextmanager
def output(broker: Broker, topic: str, partition_count: int, time_columns: Sequence[int] = ()) -> Iterator[Output]:
    """The topic need not exist yet."""
    with Consumer(broker.address, _READING) as consumer:
        consumer.assign([TopicPartition(topic, number) for number in range(partition_count)])
        yield Output(topic, consumer, time_columns)


def key_count(broker: Broker, topic: str) -> int:
    """The number of keys that have a value in a topic with one partition."""
    partition, keys = TopicPartition(topic, 0), set[bytes | None]()
    (end,) = end_offsets(broker, topic, 1)
    with Consumer(broker.address, _READING) as consumer:
        consumer.assign([partition])
        while consumer.position(partition) < end:
            for record in consumer.get_many(timeout_s=0.5):
                if record.value is None:
                    keys.discard(record.key)
                else:
                    keys.add(record.key)
    return len(keys)


def cpu_s(process_ids: Sequence[int]) -> float:
    return sum(map(working_cpu_s, process_ids))


def cpu_s_when_idle(process_ids: Sequence[int]) -> float:
    while True:
        used_s = cpu_s(process_ids)
        time.sleep(IDLE_S)
        if cpu_s(process_ids) - used_s < IDLE_CORE_SHARE * IDLE_S * len(process_ids):
            return used_s
