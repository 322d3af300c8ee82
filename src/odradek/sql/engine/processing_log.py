"""The processing log: a topic with one JSON record for each record or expression that failed, in ksqlDB's layout."""

from __future__ import annotations

import base64
import logging
import time
from collections import Counter
from typing import Any, Final, final

import msgspec

from odradek.client import ClientError, NewTopic
from odradek.sql.engine.cluster import Cluster
from odradek.sql.engine.settings import LOG_INCLUDES_ROWS, LOG_PARTITIONS, LOG_REPLICAS, LOG_STREAM, LOG_TOPIC, SERVICE_ID
from odradek.sql.planner.processing_log import ProcessingFailure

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

    async def open(self, *, create: bool) -> None:
        self.exists = bool(await self._cluster.partitions([self.topic]))
        if create and not self.exists:
            settings = self._cluster.settings
            await self._cluster.create_topic(self.topic, NewTopic(settings[LOG_PARTITIONS], settings[LOG_REPLICAS]))
            self.exists = True

    def record(self, query_id: str, failure: ProcessingFailure) -> None:
        """Write an entry. The server's own log gets a query's 1st, 2nd, 4th failure and so on."""
        self.counts[query_id] = count = self.counts[query_id] + 1
        self.expression_counts[query_id] += failure.kind == "record"
        if count & (count - 1) == 0:
            log.info("a query could not process a record", extra={"query": query_id, "count": count, "reason": failure.message})
        # A query over the log would otherwise feed on its own failures.
        if failure.topic == self.topic:
            return
        details: dict[str, Any] = {"errorMessage": failure.message[:_TEXT_MAX]}
        data = None
        if self._cluster.settings[LOG_INCLUDES_ROWS]:
            data = failure.data if failure.row is None else msgspec.json.encode(failure.row)
            data = data and data[:_DATA_BYTES_MAX]
        if failure.kind != "production":
            details["cause"] = [cause[:_TEXT_MAX] for cause in failure.causes]
        if failure.kind == "deserialization":
            details["recordB64"] = None if data is None else base64.b64encode(data).decode()
        elif failure.kind != "production":
            details["record"] = None if data is None else data.decode(errors="replace")
        if failure.kind in ("deserialization", "serialization"):
            details |= {"target": "key" if failure.is_key else "value", "topic": failure.topic}
        self._write(f"processing.{query_id}.{failure.step}", _TYPES[failure.kind], details)

    def record_crash(self, query_id: str, error: BaseException) -> None:
        details = {
            "errorMessage": "Unhandled exception caught in streams thread",
            "threadName": query_id,
            "cause": [str(error)[:_TEXT_MAX]],
        }
        self._write(f"processing.{query_id}", _FIELDS.index("kafkaStreamsThreadError"), details)

    def _write(self, logger: str, kind: int, details: dict[str, Any]) -> None:
        if not self.exists:
            return
        message = {"type": kind, **dict.fromkeys(_FIELDS), _FIELDS[kind]: details}
        entry = {"level": "ERROR", "logger": logger, "time": time.time_ns() // 1_000_000, "message": message}
        try:
            self._cluster.producer.send(self.topic, msgspec.json.encode(entry))
        except (ClientError, UnicodeError) as error:
            log.debug("an entry of the processing log was dropped", extra={"reason": str(error)})
