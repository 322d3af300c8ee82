"""Finds the transaction topic of a new view, and checks in the newest records that its sources have usable metadata."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.changes.channels import REPAIR_HEADER, default_transaction_topic
from odradek.changes.transactions import collection_of
from odradek.client import ConsumerRecord, partition_of_key
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.views.plan import ReadStep, TransactionLog, ViewPlan
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.spec import FormatSpec

NewestRecords: TypeAlias = Callable[[str], Sequence[ConsumerRecord]]

ONE_PARTITION: Final = "Create a topic with one partition, and name it in the connector's topic.transaction and in TRANSACTION_TOPIC."
_OPTION: Final = "CONSISTENCY = 'TRANSACTION'"
_ENABLE: Final = "Set the connector's provide.transaction.metadata=true, and commit a change to a captured table."
_NEW_TOPIC: Final = (
    "The topic {topic} has few or no transactions so far. If a connector without exactly-once is killed during its first ones, the view "
    "can briefly show a part of one. To rule that out, read the tables of a CREATE SOURCE."
)
_CONNECTORS: Final = ("postgresql", "mysql", "mariadb")
# A new view counts the transactions of this period before the newest one, because their events may still be on their way.
_COUNTED_MS: Final = 60_000


class _Origin(NamedTuple):
    """The times are those of a topic's newest event, and of its newest change without transaction metadata."""

    prefix: str
    collection: str
    newest_ms: int = -1
    unmarked_ms: int = -1


def with_transaction_log(plan: ViewPlan, topic: str | None, facts: Facts) -> ViewPlan:
    """Raises SqlError. Adds no log without a cluster, as in `odradek sql test`, where each statement is applied whole anyway."""
    sources = [step.source.definition for step in plan.steps if isinstance(step, ReadStep)]
    if other := next((one for one in sources if not one.value_format.is_debezium), None):
        hint = "Use that view's query as a CTE instead." if other.view else "Declare it with ENVELOPE = 'DEBEZIUM', or remove the option."
        raise SqlError(f"{_OPTION} needs Debezium tables, but {other.name} is not one.", hint=hint)
    if (newest := facts.newest_records) is None:
        return plan
    origins = {one.topic: _origin(one, facts.formats, newest) for one in sources}
    if len(prefixes := sorted({one.prefix for one in origins.values()})) > 1:
        raise SqlError(f"{_OPTION} needs the tables of one connector, but these come from {' and '.join(prefixes)}.")
    topic = topic or default_transaction_topic(prefixes[0])
    if (info := facts.topic(topic)) is None:
        hint = f"{_ENABLE} If the topic has another name, set TRANSACTION_TOPIC."
        raise SqlError(f"{_OPTION} needs transaction metadata, but the topic {topic} does not exist.", hint=hint)
    records, spec = newest(topic), FormatSpec(sources[0].value_format.name)
    last = max(records, key=lambda record: record.timestamp_ms, default=None)
    if last is not None and not any(value.get("status") in ("BEGIN", "END") for _, value in _decoded([last], spec, facts.formats)):
        raise SqlError(f"The topic {topic} does not have transaction metadata in {spec.name}.", hint="Set TRANSACTION_TOPIC.")
    for name, origin in origins.items():
        if origin.unmarked_ms > (last.timestamp_ms if last else -1):
            raise SqlError(f"{_OPTION} needs transaction metadata, but the newest changes in {name} have none.", hint=_ENABLE)
    history_ms = last.timestamp_ms - _COUNTED_MS if last else max(one.newest_ms for one in origins.values())
    history_ms = max(history_ms, _unordered_until_ms(records, info.partitions))
    collections = {name: origin.collection for name, origin in origins.items()}
    # CREATE SOURCE never configures another topic.
    is_original = all(source.upstream is not None for source in sources)
    is_topic_new = not records or any(record.offset == 0 and record.timestamp_ms > history_ms for record in records)
    if is_topic_new and not is_original:
        plan = replace(plan, notices=(*plan.notices, _NEW_TOPIC.format(topic=topic)))
    return replace(plan, transactions=TransactionLog(topic, spec, collections, history_ms, is_original))


def _decoded(records: Sequence[ConsumerRecord], spec: FormatSpec, formats: Formats) -> Iterator[tuple[ConsumerRecord, dict[str, Any]]]:
    if records:
        decode = formats.part_reader(spec, records[0].topic, False)
        for record in records:
            with suppress(FormatError):
                if record.value is not None and isinstance(value := decode(record.value, record.headers)[1], dict):
                    yield record, value


def _origin(table: Source, formats: Formats, newest: NewestRecords) -> _Origin:
    records = sorted(newest(table.topic), key=lambda record: record.timestamp_ms)
    if table.upstream is not None:
        return _Origin(table.topic.partition(".")[0], table.upstream.collection, records[-1].timestamp_ms if records else -1)
    events = [(record, value) for record, value in _decoded(records, table.value_format, formats) if isinstance(value.get("source"), dict)]
    prefix, *names = table.topic.rsplit(".", 2)
    if not events:
        if len(names) < 2:
            raise SqlError(f"{_OPTION} cannot find the connector of {table.name}.", hint=f"Wait for the first event in {table.topic}.")
        return _Origin(prefix, ".".join(names))
    last, source = events[-1][0], events[-1][1]["source"]
    if source.get("connector") not in (None, *_CONNECTORS):
        raise SqlError(f"{_OPTION} supports PostgreSQL, MySQL and MariaDB, but {table.name} comes from {source['connector']}.")
    if len(collections := sorted({collection_of(value["source"]) for _, value in events})) > 1:
        raise SqlError(f"{_OPTION} needs a topic for each table, but {table.topic} has {collections[0]} and {collections[1]}.")
    unmarked = (
        record.timestamp_ms
        for record, value in events
        if value.get("op") != "r" and not value.get("transaction") and all(header.key != REPAIR_HEADER for header in record.headers)
    )
    return _Origin(str(source.get("name") or prefix), collections[0], last.timestamp_ms, max(unmarked, default=-1))


def _unordered_until_ms(records: Sequence[ConsumerRecord], partition_count: int) -> int:
    """Odradek's sources write to partition 0, but earlier releases partitioned by key. A key of another partition shows the upgrade."""
    until_ms = max((record.timestamp_ms for record in records if record.partition), default=-1)
    later_keys = (record.key for record in records if record.timestamp_ms > until_ms and record.key)
    if until_ms >= 0 and not any(partition_of_key(key, partition_count) for key in later_keys):
        message = f"{_OPTION} needs the order of commits, but the connector spreads {records[0].topic} over {partition_count} partitions."
        raise SqlError(message, hint=ONE_PARTITION)
    return until_ms
