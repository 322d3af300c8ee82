"""The processing log: a topic with one JSON record for each record or expression that failed, in ksqlDB's layout.

Its readers need no permission for the queries' topics, so an entry has no value of a record unless `rows.include` is set.
The examples in memory do, and `query_warnings` shows them only to users who may read those topics.
"""

from __future__ import annotations

import asyncio
import base64
import logging
import re
import sys
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple, final

import msgspec

from odradek.client import ClientError, NewTopic, TopicPartition
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RecordPosition, summary_of
from odradek.sql.engines.unread_spans import OpenSpan
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.failure_marks import FailureMark
from odradek.sql.runtime.server.settings import LOG_INCLUDES_ROWS, LOG_PARTITIONS, LOG_REPLICAS, LOG_STREAM, LOG_TOPIC, SERVICE_ID
from odradek.sql.runtime.server.state_faults import RECOMPUTE
from odradek.sql.sqlstates import CONDITION_NAMES
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata

log = logging.getLogger("odradek.sql")

_COLUMNS: Final = (
    "logger STRING, level STRING, time BIGINT, message STRUCT<type INT, "
    "deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING, cause ARRAY<STRING>, `topic` STRING>, "
    "recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>, "
    "productionError STRUCT<errorMessage STRING>, "
    "serializationError STRUCT<target STRING, errorMessage STRING, record STRING, cause ARRAY<STRING>, `topic` STRING>, "
    "kafkaStreamsThreadError STRUCT<errorMessage STRING, threadName STRING, cause ARRAY<STRING>>>"
)
# The fields of a message, in the order of their type numbers.
_FIELDS: Final = ("deserializationError", "recordProcessingError", "productionError", "serializationError", "kafkaStreamsThreadError")
_TYPES: Final = {"deserialization": 0, "record": 1, "production": 2, "serialization": 3}
# These keep an entry below the default size limit of a record.
_TEXT_MAX: Final = 8_192
_DATA_BYTES_MAX: Final = 256 << 10
# Warnings show this many different failures of a query, among its own and the last entries of each partition.
_EXAMPLES_MAX: Final = 3
_EXAMPLE_LENGTH_MAX: Final = 800
FAILURE_PREFIX: Final = "rows or values may be missing (see the processing log): "
_EARLIER_FAILURE: Final = (
    f"{FAILURE_PREFIX}A record or an expression has failed on another server or in an earlier run. "
    f"CREATE OR REPLACE does not read the records again. {RECOMPUTE}"
)
# Failures that differ only in their offset and partition are of one kind.
_LOCATION: Final = re.compile(r"offset [0-9]+|-[0-9]+$")
# The reasons of this many unreadable records of a query stay in memory.
_REASONS_MAX: Final = 32
_RECENT_ENTRIES: Final = 1_000
_READ_INTERVAL_S: Final = 5.0
_READ_S_MAX: Final = 3.0


class Example(NamedTuple):
    """A failure or a warning of a query, as its readers see it."""

    text: str
    is_failure: bool
    is_in_expression: bool = False
    sqlstate: str | None = None


@final
class ProcessingLog:
    """Entries are written outside the queries' transactions, and are dropped if the producer's buffer is full."""

    def __init__(self, cluster: Cluster) -> None:
        settings = cluster.settings
        self.topic = settings[LOG_TOPIC] or f"{settings[SERVICE_ID]}ksql_processing_log"
        self.stream_statement = (
            f"CREATE STREAM IF NOT EXISTS {settings[LOG_STREAM]} ({_COLUMNS}) "
            f"WITH (KAFKA_TOPIC='{self.topic}', VALUE_FORMAT='JSON', KEY_FORMAT='KAFKA');"
        )
        self.exists = False
        # The number of failures by query id, and how many of them were in expressions.
        self.counts: Counter[str] = Counter()
        self.expression_counts: Counter[str] = Counter()
        self._cluster = cluster
        self._loop = asyncio.get_running_loop()
        # For each persistent query: when it was defined, and its first failure of each kind since then.
        self._watched: dict[str, tuple[int, dict[str, Example]]] = {}
        self._reasons: dict[str, dict[RecordPosition, str]] = {}
        # The mark that each query commits after a failure, and the queries whose mark was found.
        self._marks: dict[str, FailureMark] = {}
        self._marked: set[str] = set()
        self._read_until: dict[TopicPartition, int] = {}
        self._reading: asyncio.Task[None] | None = None
        self._read_s = float("-inf")

    async def open(self, *, create: bool) -> None:
        self.exists = bool(await self._cluster.partitions([self.topic]))
        if create and not self.exists:
            settings = self._cluster.settings
            await self._cluster.create_topic(self.topic, NewTopic(settings[LOG_PARTITIONS], settings[LOG_REPLICAS]))
            self.exists = True

    async def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.wait([self._reading])

    def watch(self, query_id: str, since_ms: int, mark: FailureMark | None) -> None:
        """Collect examples of a query's failures, without those of its earlier definitions."""
        self._watched[query_id] = since_ms, {}
        self._reasons.setdefault(query_id, {})
        self._marked.discard(query_id)
        if mark is not None:
            self._marks[query_id] = mark

    def forget(self, query_id: str) -> None:
        self._marked.discard(query_id)
        self._marks.pop(query_id, None)
        for by_query in (self._watched, self._reasons, self.counts, self.expression_counts):
            by_query.pop(query_id, None)

    def note_committed(self, query_id: str, committed: Iterable[Mapping[str, int]]) -> None:
        """`committed` has the values of each partition's offset metadata."""
        if query_id in self._marks and self._marks[query_id].is_in(committed):
            self._marked.add(query_id)

    def examples(self, query_id: str) -> list[Example]:
        found = list(self._watched[query_id][1].values()) if query_id in self._watched else []
        if query_id in self._marked and not any(example.is_failure for example in found):
            found.append(Example(_EARLIER_FAILURE, is_failure=True))
        return found

    def reason_of(self, query_id: str, spans: Sequence[OpenSpan]) -> str:
        """Why one of the records in these spans is unreadable, if that is still known."""
        for position, reason in self._reasons.get(query_id, {}).items():
            for subject, records, _, _ in spans:
                is_same_partition = (position.topic, position.partition) == (subject.topic, records.partition)
                if is_same_partition and records.first <= position.offset <= records.last:
                    return f"{reason.rstrip('.')}."
        return "The processing log has the details."

    def _add_reason(self, query_id: str, position: RecordPosition, reason: str) -> None:
        """Such a record is no example, because its query's spans decide whether it is still a fault."""
        reasons = self._reasons.get(query_id, {})
        reasons.setdefault(position, reason[:_EXAMPLE_LENGTH_MAX])
        if len(reasons) > _REASONS_MAX:
            del reasons[next(iter(reasons))]

    def _add_example(self, query_id: str, example: Example, time_ms: int) -> None:
        since_ms, examples = self._watched.get(query_id, (0, {}))
        # Warnings have a separate limit, so that they cannot displace failures.
        count = sum(other.is_failure == example.is_failure for other in examples.values())
        if time_ms >= since_ms and count < _EXAMPLES_MAX and (kind := _LOCATION.sub("", example.text.partition(": ")[0])) not in examples:
            prefix = FAILURE_PREFIX if example.is_failure else ""
            examples[kind] = example._replace(text=prefix + example.text[:_EXAMPLE_LENGTH_MAX])

    async def read_recent(self) -> None:
        """Learn of the failures on other servers and before this one started. Only a call after a pause waits for the result."""
        now_s = asyncio.get_running_loop().time()
        if (age_s := now_s - self._read_s) > _READ_INTERVAL_S and (self._reading is None or self._reading.done()):
            self._read_s, self._reading = now_s, asyncio.create_task(self._read(), name="read the processing log")
            if age_s > 2 * _READ_INTERVAL_S:
                await asyncio.wait([self._reading])

    async def _read(self) -> None:
        marked, _ = await asyncio.gather(self._read_marks(), self._read_entries())
        # A query may have been replaced meanwhile.
        self._marked.update(query_id for query_id, mark in marked.items() if self._marks.get(query_id) == mark)

    async def _read_marks(self) -> dict[str, FailureMark]:
        """Return the newly committed marks by query id."""
        unknown = {query_id: mark for query_id, mark in self._marks.items() if query_id not in self._marked}
        if not unknown:
            return {}
        try:
            async with asyncio.timeout(_READ_S_MAX):
                groups = [mark.group for mark in unknown.values()]
                offsets = (await self._cluster.admin.committed_offsets(groups)).all()
        except (ClientError, TimeoutError) as error:
            log.debug("the offsets of the queries cannot be read", extra={"reason": str(error)})
            return {}
        marked = {}
        for query_id, mark in unknown.items():
            committed = [decode_offset_metadata(offset.metadata or "")[1] for offset in offsets[mark.group].values()]
            if mark.is_in(committed):
                marked[query_id] = mark
        return marked

    async def _read_entries(self) -> None:
        if not self.exists:
            return
        cluster = self._cluster
        try:
            async with asyncio.timeout(_READ_S_MAX):
                ends = await cluster.end_offsets(await cluster.partitions([self.topic]))
                if not (changed := [one for one, end in ends.items() if end != self._read_until.get(one, 0)]):
                    return
                starts = await cluster.start_offsets(changed)
                async with cluster.new_consumer() as consumer:
                    await consumer.assign(changed)
                    for one in changed:
                        consumer.seek(one, max(starts[one], ends[one] - _RECENT_ENTRIES))
                    while any(consumer.positions().get(one, 0) < ends[one] for one in changed):
                        for record in await consumer.get_many(timeout_s=0.1):
                            self._on_entry(record.value or b"")
                self._read_until = ends
        except (ClientError, TimeoutError) as error:
            log.debug("the processing log cannot be read", extra={"reason": str(error)})

    def _on_entry(self, data: bytes) -> None:
        # Other programs can write to the topic too.
        with suppress(msgspec.DecodeError, LookupError, TypeError, AttributeError):
            entry = msgspec.json.decode(data)
            if (kind := entry["message"]["type"]) in _TYPES.values() and (
                logger := re.fullmatch(r"processing\.(.+)\.[^.]*", entry["logger"])
            ):
                text, sqlstate = entry["message"][_FIELDS[kind]]["errorMessage"], str(entry.get("sqlstate"))
                if "position" in entry:
                    # A warning with a position is that of a late record.
                    if entry.get("level") != "WARN":
                        self._add_reason(logger[1], msgspec.convert(entry["position"], RecordPosition), text)
                    return
                known_sqlstate = sqlstate if sqlstate in CONDITION_NAMES else None
                example = Example(text, entry.get("level") != "WARN", kind == _TYPES["record"], known_sqlstate)
                self._add_example(logger[1], example, entry["time"])

    def record_from_thread(self, query_id: str, failure: ProcessingFailure) -> None:
        self._loop.call_soon_threadsafe(self.record, query_id, failure)

    def record(self, query_id: str, failure: ProcessingFailure) -> None:
        """Write an entry. The server's own log gets a query's 1st, 2nd, 4th failure and so on."""
        includes_rows = self._cluster.settings[LOG_INCLUDES_ROWS]
        message = failure.message if includes_rows else failure.without_values
        if failure.is_warning:
            # A view's status has the count of its late records.
            if failure.record is None:
                self._add_example(query_id, Example(failure.message, is_failure=False), sys.maxsize)
            warning = {"errorMessage": message[:_TEXT_MAX], "record": None, "cause": ()}
            self._write(f"processing.{query_id}.{failure.step}", _TYPES[failure.kind], warning, "WARN", position=failure.record)
            return
        self.counts[query_id] = count = self.counts[query_id] + 1
        self.expression_counts[query_id] += failure.kind == "record"
        if failure.record is None:
            self._add_example(query_id, Example(failure.message, True, failure.kind == "record", failure.sqlstate), sys.maxsize)
        else:
            self._add_reason(query_id, failure.record, summary_of(failure.message, failure.causes[:1]))
        if count & (count - 1) == 0:
            log.info("a query could not process a record", extra={"query": query_id, "count": count, "reason": message})
        # A query over the log would otherwise feed on its own failures.
        if failure.topic == self.topic:
            return
        details: dict[str, Any] = {"errorMessage": message[:_TEXT_MAX]}
        data = None
        if includes_rows:
            data = failure.data if failure.row is None else msgspec.json.encode(failure.row)
            data = data and data[:_DATA_BYTES_MAX]
        if failure.kind != "production":
            details["cause"] = [cause[:_TEXT_MAX] for cause in failure.causes] if includes_rows else []
        if failure.kind == "deserialization":
            details["recordB64"] = None if data is None else base64.b64encode(data).decode()
        elif failure.kind != "production":
            details["record"] = None if data is None else data.decode(errors="replace")
        if failure.kind in ("deserialization", "serialization"):
            details |= {"target": "key" if failure.is_key else "value", "topic": failure.topic}
        self._write(
            f"processing.{query_id}.{failure.step}", _TYPES[failure.kind], details, sqlstate=failure.sqlstate, position=failure.record
        )

    def record_crash(self, query_id: str, message: str) -> None:
        details = {
            "errorMessage": "Unhandled exception caught in streams thread",
            "threadName": query_id,
            "cause": [message[:_TEXT_MAX] if self._cluster.settings[LOG_INCLUDES_ROWS] else f"EXPLAIN {query_id} shows the error."],
        }
        self._write(f"processing.{query_id}", _FIELDS.index("kafkaStreamsThreadError"), details)

    def _write(
        self,
        logger: str,
        kind: int,
        details: dict[str, Any],
        level: str = "ERROR",
        sqlstate: str | None = None,
        position: RecordPosition | None = None,
    ) -> None:
        if not self.exists:
            return
        message = {"type": kind, **dict.fromkeys(_FIELDS), _FIELDS[kind]: details}
        entry = {"level": level, "logger": logger, "time": time.time_ns() // 1_000_000, "message": message}
        # ksqlDB's layout lacks these fields.
        if sqlstate is not None:
            entry["sqlstate"] = sqlstate
        if position is not None:
            entry["position"] = position
        try:
            self._cluster.producer.send(self.topic, msgspec.json.encode(entry))
        except (ClientError, UnicodeError) as error:
            log.debug("an entry of the processing log was dropped", extra={"reason": str(error)})
