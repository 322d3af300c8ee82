"""Encodes the partitions of a DescribeLogDirs response directly, because monitoring tools request all of them regularly.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from librt.strings import BytesWriter, write_i32_be, write_i64_be
from mypy_extensions import i32

from odradek.base.identifiers import TopicPartition
from odradek.broker.requests.large_responses import EncodedArray
from odradek.protocol.field_versions import DESCRIBE_LOG_DIRS_FLEXIBLE_SINCE
from odradek.storage.log.log import Log


@final
class _Topic:
    __slots__ = ("count", "out")

    def __init__(self) -> None:
        self.count = 0
        self.out = BytesWriter()


@final
class LogSizes:
    """The encoded partitions of one log directory. If `wanted` is set, other partitions are skipped."""

    __slots__ = ("_is_flexible", "_topics", "_wanted")

    def __init__(self, version: int, wanted: set[tuple[str, int]] | None) -> None:
        self._is_flexible = version >= DESCRIBE_LOG_DIRS_FLEXIBLE_SINCE
        self._wanted = wanted
        self._topics: dict[str, _Topic] = {}

    def add_logs(self, logs: list[Log], current: Mapping[TopicPartition, Log]) -> None:
        """Add the logs that are still among the node's `current` ones."""
        for log in logs:
            name = log.topic_partition
            if current.get(name) is log:
                self.add(name.topic, name.partition, log.size, max(log.high_watermark - log.log_end_offset, 0), is_future=False)

    def add(self, topic: str, index: int, size: int, offset_lag: int, *, is_future: bool) -> None:
        if self._wanted is not None and (topic, index) not in self._wanted:
            return
        encoded = self._topics.get(topic)
        if encoded is None:
            encoded = self._topics[topic] = _Topic()
        encoded.count += 1
        out = encoded.out
        write_i32_be(out, i32(index))
        write_i64_be(out, size)
        write_i64_be(out, offset_lag)
        out.append(1 if is_future else 0)
        if self._is_flexible:
            out.append(0)

    def by_topic(self) -> dict[str, EncodedArray]:
        return {name: EncodedArray(topic.count, bytearray(topic.out.getvalue())) for name, topic in self._topics.items()}
