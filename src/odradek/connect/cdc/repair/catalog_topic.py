"""Keeps the records of `odradek.changes.catalog` equal to the watch's tables. Its methods need the turn."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, TypeAlias, final

from msgspec.structs import replace

from odradek.changes.catalog import (
    Catalog,
    CatalogColumn,
    CatalogSource,
    CatalogTable,
    TableIdentity,
    TableStatus,
    catalog_record,
    catalog_topic,
    sequence_key,
    view_key,
)
from odradek.changes.source_state import CATCHING_UP, TableFacts, becomes_ready, with_ready_offsets
from odradek.connect.cdc.common.capture import Details, Shape, TableStructure
from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.cdc.common.transactions import transaction_topic
from odradek.connect.cdc.repair.added_columns import AddedColumns
from odradek.connect.cdc.repair.collations import CollationRecords
from odradek.connect.cdc.repair.first_snapshots import FirstSnapshots
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.odd_values import OddValues
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.cdc.repair.state import OWN_TOPIC
from odradek.connect.cdc.repair.structure_limits import fitted_table, fitted_view
from odradek.connect.cdc.repair.topics import next_records
from odradek.connect.converters.avro_converter import AvroConverter
from odradek.connect.converters.avro_schemas import avro_of
from odradek.connect.core.offset_entries import partition_of
from odradek.connect.data.errors import DataError
from odradek.connect.error_redaction import error_redactor
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.host import TaskPlan
from odradek.security.acl import AclOperation

PROGRESS_INTERVAL_S: Final = 1.0
# Compaction skips the active segment, and each new reader has to read all progress records in it.
SEGMENT_MS: Final = 1_800_000

# A key and a value.
_Record: TypeAlias = tuple[bytes, bytes | None]


class _Description(NamedTuple):
    """The part of a record that depends only on the table's definition. `version` is None if DDL has overtaken the check."""

    version: object
    table: CatalogTable


@final
class CatalogTopic:
    """`snapshot_rows` has the progress of the initial snapshot, by topic."""

    def __init__(self, plan: TaskPlan, parts: Parts, odd_values: OddValues, progress: Progress, snapshots: FirstSnapshots) -> None:
        self._odd_values, self._snapshots = odd_values, snapshots
        self._parts, self._watch, self._capture = parts, parts.watch, parts.capture
        self._progress, self._state = progress, progress.state
        settings = parts.capture.settings
        self._topic = catalog_topic(settings.topic_prefix)
        self._source = CatalogSource(plan.id.connector, settings.database_kind, transaction_topic(settings))
        self._redacted = error_redactor(plan.connector, plan.config, plan.providers)
        self._published = Catalog()
        self._collations = CollationRecords(parts.capture, self._redacted)
        self._descriptions: dict[str, _Description] = {}
        self.snapshot_rows: dict[str, int] = {}
        # The revision of the watch, `is_settled` and `tables_ahead` that the topic shows. None while a record is held back.
        self._shown: tuple[int, bool, frozenset[str]] | None = None
        self._progress_due_s = 0.0
        # The number of the connection in which the time zone was read.
        self._zone_connection: int | None = None

    async def start(self) -> None:
        """Raises AccessDenied and ClientError."""
        topics = self._parts.topics
        topic = await topics.create(self._topic, is_compacted=True, partitions=1)
        await self._parts.host.authorize(AclOperation.READ, self._topic)
        await topics.limit_segments(self._topic, SEGMENT_MS)
        ends = await topics.ends(topic)
        async with topics.reader(dict.fromkeys(ends, 0)) as consumer:
            while records := await next_records(consumer, ends):
                for record in records:
                    # An invalid record is replaced.
                    with suppress(ValueError):
                        self._published.apply(record.key, record.value)
        if self._published.source is not None:
            self._source = replace(self._source, time_zone=self._published.source.time_zone, identity=self._published.source.identity)
        if not self._capture.starts_with_snapshot:
            self.snapshot_rows = {table.topic: table.rows for table in self._published.tables.values()}
        await self._progress.use_catalog(self._published)
        await self.publish(may_become_ready=False)

    async def publish(self, *, may_become_ready: bool) -> bool:
        """Returns whether the topic is up to date, apart from progress. With `may_become_ready`, it can make the watch check the tables."""
        is_progress_due = time.monotonic() >= self._progress_due_s
        # It also changes between turns.
        tables_ahead = self._state.tables_ahead
        is_shown = self._shown == (self._watch.revision, self._state.is_settled, tables_ahead)
        if is_shown and not (is_progress_due and self._capture.is_snapshotting) and not self._collations.is_due:
            return True
        await self._read_time_zone()
        tables = await self._tables()
        if collations := await self._collations.changed(tables, self._published.collations):
            await self._send(list(map(catalog_record, collations)))
        if may_become_ready and any(map(self._becomes_ready, tables)):
            # DDL during the last chunk of a repair would otherwise be noticed only by the next probe.
            may_become_ready = await self._watch.verify()
            tables = await self._tables()
        held = [] if may_become_ready else list(filter(self._becomes_ready, tables))
        tables = [self._held_back(table) if table in held else table for table in tables if table.filling or table not in held]
        changed = [table for table in tables if self._differs(table, with_progress=is_progress_due)]
        await self._write(await self._with_ready_offsets(changed))
        is_complete = not held and not self._undescribed()
        self._shown = (self._watch.revision, self._state.is_settled, tables_ahead) if is_complete else None
        if is_progress_due:
            self._progress_due_s = time.monotonic() + PROGRESS_INTERVAL_S
        return is_complete

    async def _read_time_zone(self) -> None:
        if self._zone_connection == self._capture.connection_count:
            return
        # The polls report an outage.
        with suppress(RetriableError):
            self._source = replace(self._source, time_zone=await self._capture.in_thread(self._capture.time_zone))
            self._source = replace(self._source, identity=await self._capture.in_thread(self._capture.identity))
            self._zone_connection = self._capture.connection_count

    def _becomes_ready(self, table: CatalogTable) -> bool:
        return becomes_ready(self._published.tables.get(table.collection), table)

    def _held_back(self, table: CatalogTable) -> CatalogTable:
        """A fill is announced immediately, but without making any column ready."""
        published = self._published.tables.get(table.collection)
        if published is None or not published.filling:
            # Readers must wait for the other columns of a table with odd values, and not fail.
            return replace(table, filling=(), status=table.status if table.is_settling else TableStatus.CATCHING_UP)
        return replace(table, filling=tuple(sorted({*published.filling, *table.filling})))

    def _differs(self, table: CatalogTable, *, with_progress: bool) -> bool:
        published = self._published.tables.get(table.collection)
        if published is not None and not (with_progress and table.is_settling):
            table = replace(table, rows=published.rows, estimated_rows=published.estimated_rows)
            table = replace(table, seconds_left=published.seconds_left if table.is_settling else None)
        return table != published

    async def _with_ready_offsets(self, tables: Sequence[CatalogTable]) -> list[CatalogTable]:
        ready = {table.collection: self._watch.topic_infos[table.collection] for table in tables if self._becomes_ready(table)}
        if not ready:
            return list(tables)
        await self._parts.output.flush()
        # A reader with a staleness limit rejects a ready table whose source has not reported its progress.
        await self._progress.report_progress()
        ends = await self._parts.topics.ends(*ready.values())
        offsets = {name: tuple(ends[partition] for partition in topic.partitions) for name, topic in ready.items()}
        published = self._published.tables
        return [
            with_ready_offsets(published.get(table.collection), table, offsets[table.collection]) if table.collection in offsets else table
            for table in tables
        ]

    async def _write(self, tables: Sequence[CatalogTable]) -> None:
        records: list[_Record] = [catalog_record(table) for table in tables]
        is_listed = self._watch.shapes.keys() <= self._descriptions.keys()
        if self._published.source != self._source and is_listed:
            records.append(catalog_record(self._source))
        # A reader takes a topic that starts with only views and sequences for an application's (`TableRecord`).
        if is_listed or self._published.source is not None:
            records += [*self._changed_views(), *self._changed_sequences()]
        if records:
            await self._send(records)

    def _changed_views(self) -> list[_Record]:
        views, published = self._capture.views, self._published.views
        if views is None:
            return []
        fitted = (fitted_view(view) for view in views.values() if view is not None)
        records: list[_Record] = [catalog_record(view) for view in fitted if view != published.get(view.collection)]
        return records + [(view_key(collection), None) for collection in published.keys() - views.keys()]

    def _changed_sequences(self) -> list[_Record]:
        sequences, published = self._capture.sequences, self._published.sequences
        if sequences is None:
            return []
        records: list[_Record] = [catalog_record(sequence) for name, sequence in sequences.items() if sequence != published.get(name)]
        return records + [(sequence_key(collection), None) for collection in published.keys() - sequences.keys()]

    async def _send(self, records: Sequence[_Record]) -> None:
        rows = [(key, value, 0, None, ()) for key, value in records]
        await self._parts.output.send_serialized(self._topic, rows, partition_of(OWN_TOPIC, self._topic), {"is_used": True})
        await self._parts.output.flush()
        for key, value in records:
            self._published.apply(key, value)

    async def _tables(self) -> list[CatalogTable]:
        """The records that the topic should have. A new table is omitted until it has a topic and a description."""
        watch = self._watch
        if undescribed := [*self._undescribed(), *self._without_columns()]:
            # The polls report an outage.
            with suppress(RetriableError):
                self._descriptions |= await self._capture.in_thread(lambda: self._describe(undescribed))
        tables = []
        for name in sorted(watch.shapes.keys() | self._published.tables.keys()):
            published = self._published.tables.get(name)
            if name not in watch.shapes:
                assert published is not None, "the name is one of the two"
                self._descriptions.pop(name, None)
                problem = "it was dropped or renamed, or is no longer captured"
                dropped = replace(published, status=TableStatus.DROPPED, problem=problem, filling=(), is_retried=False)
                tables.append(replace(dropped, indexes=(), structure=None, identity=None))
            elif name in self._descriptions and name in watch.topic_infos:
                tables.append(self._with_status(self._descriptions[name], published))
            elif published is not None:
                tables.append(replace(published, status=TableStatus.CATCHING_UP, problem=CATCHING_UP, filling=()))
        return tables

    def _with_status(self, description: _Description, published: CatalogTable | None) -> CatalogTable:
        shape, state = self._watch.shapes[description.table.collection], self._watch.states[description.table.collection]
        table = _with_structure(description.table, _details(shape).structure, published)
        rows = state.rows if state.is_pending else self._snapshots.row_counts.get(table.collection, self.snapshot_rows.get(table.topic, 0))
        facts = TableFacts(
            previous=None if published is None else published.status,
            obstacle=shape.problem or self._redacted(table.problem or state.problem),
            repair_reason=self._redacted(state.reason) if state.is_pending else None,
            is_described=description.version == self._version(shape),
            is_ahead=table.collection in self._state.tables_ahead,
        )
        status, problem = self._state.table_status(facts)
        is_only_repairing = status is TableStatus.REPAIRING and self._state.is_settled and facts.is_described
        filling = state.filling if is_only_repairing else frozenset()
        odd_columns = self._odd_values.columns(table.collection)
        if odd_columns and (filling or status is TableStatus.READY):
            filling |= {column.lower() for column in odd_columns}
            if status is TableStatus.READY:
                status, problem = TableStatus.BLOCKED, self._odd_values.problem(table.collection)
        setback = self._redacted(self._snapshots.setback(table.collection))
        # A snapshot always leaves a table without a key to a repair.
        if self._capture.is_snapshotting and facts.repair_reason and not (facts.obstacle or shape.has_row_keys or state.first_snapshot):
            setback = f"it will be read again after the snapshot, because {facts.repair_reason}"
        return replace(
            table,
            status=status,
            problem=problem,
            ready_offsets=published.ready_offsets if published else (),
            filled_offsets=published.filled_offsets if published else {},
            base_offsets=published.base_offsets if published else None,
            filling=tuple(sorted(filling)),
            columns=_with_missing_values(table.columns, state.added),
            unpublished=tuple(sorted(state.added.unpublished)),
            rows=rows,
            is_retried=status is TableStatus.BLOCKED and state.is_pending and not shape.problem,
            setback=setback,
            seconds_left=self._snapshots.seconds_left.get(table.collection),
            estimated_rows=_details(shape).estimated_rows,
            topic_id=self._watch.topic_infos[table.collection].topic_id.hex(),
        )

    def _version(self, shape: Shape) -> object:
        """MySQL's shape is the same after a column is dropped and added again, but a description from in between lacks the column."""
        details = _details(shape)
        alteration_count = self._watch.alteration_counts[str(shape.table).lower()]
        definition = details.version, details.identity, details.children, details.column_problems
        return shape.table.id, definition, shape.key, shape.problem, alteration_count

    def _undescribed(self) -> list[Shape]:
        known = self._descriptions
        return [shape for name, shape in self._watch.shapes.items() if name not in known or known[name].version != self._version(shape)]

    def _without_columns(self) -> list[Shape]:
        """A table may have been missing while it was described, and then have been replaced by one with the same definition."""
        empty = {name for name, description in self._descriptions.items() if not description.table.columns}
        return [shape for name, shape in self._watch.shapes.items() if name in empty and not shape.problem]

    def _describe(self, shapes: Collection[Shape]) -> dict[str, _Description]:
        """It blocks."""
        descriptions = {}
        for shape in shapes:
            name, version = str(shape.table), self._version(shape)
            table = CatalogTable(shape.table.schema, shape.table.name, self._watch.topic_of[name], TableStatus.SNAPSHOTTING)
            table = replace(table, identity=_identity(_details(shape), ()))
            try:
                builder = self._capture.builder(shape.table)
                table = _with_columns(table, _details(shape), builder, self._key_schema(builder))
            except (ConnectError, DataError, UnreadableTable) as error:
                table = replace(table, problem=str(error))
            else:
                is_outdated = not builder.positions.keys() <= _details(shape).declarations.keys()
                version = None if is_outdated and not shape.problem else version
            descriptions[name] = _Description(version, table)
        return descriptions

    def _key_schema(self, builder: ChangeEvents) -> str:
        """A sink takes a key with any other schema for a former key, so even a decimal's precision must be that of the records."""
        converter, _ = self._parts.outlet.converters
        assert isinstance(converter, AvroConverter), "a catalog requires it"
        assert builder.key_schema is not None, "a table without a primary key has row keys"
        return json.dumps(converter.written_schema(builder.topic, builder.key_schema))


def _with_structure(table: CatalogTable, current: TableStructure | None, published: CatalogTable | None) -> CatalogTable:
    """The published one stays while the current one is unknown."""
    if current is not None:
        return fitted_table(replace(table, indexes=current.indexes, structure=current.structure))
    return table if published is None else replace(table, indexes=published.indexes, structure=published.structure)


def _with_missing_values(columns: Sequence[CatalogColumn], added: AddedColumns) -> tuple[CatalogColumn, ...]:
    texts = {name: constant.missing_value for name, constant in added.constants.items()}
    return tuple(replace(column, missing_value=texts.get(column.name, "")) for column in columns)


def _details(shape: Shape) -> Details:
    assert shape.details is not None, "the source has a catalog"
    return shape.details


def _with_columns(table: CatalogTable, details: Details, builder: ChangeEvents, key_schema: str) -> CatalogTable:
    assert builder.key_schema is not None, "a table without a primary key has row keys"
    columns = [
        CatalogColumn(
            name,
            builder.field_names.get(name, name),
            declaration,
            details.column_problems.get(name, ""),
            is_not_null=name in builder.not_null_columns,
        )
        for name, declaration in details.declarations.items()
        if name in builder.field_names or name in details.column_problems
    ]
    return replace(
        table,
        problem=builder.exposure,
        columns=tuple(columns),
        key=tuple(field.name for field in builder.key_schema.fields),
        key_schema=key_schema,
        value_schema=json.dumps(avro_of(builder.schema)),
        source_types=builder.source_types(),
        children=tuple(details.children),
        identity=_identity(details, columns),
    )


def _identity(details: Details, columns: Sequence[CatalogColumn]) -> TableIdentity | None:
    """It covers only these columns, because the catalog must not reveal an excluded one."""
    if (whole := details.identity) is None:
        return None
    column_ids = {column.field: whole.columns[column.name] for column in columns if column.name in whole.columns}
    label_ids = {column.field: whole.labels[column.name] for column in columns if column.name in whole.labels}
    return TableIdentity(whole.table, column_ids, label_ids)
