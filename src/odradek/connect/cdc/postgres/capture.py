"""PostgreSQL's part of a repair. It needs no signal table, because its watermark is a logical decoding message."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, final

from odradek.changes.catalog import CatalogCollation, CatalogSequence, CatalogView
from odradek.changes.database_identity import postgresql_identity
from odradek.connect.cdc.common.capture import Capture, InThread, LogPosition, Shape, WholeTable, wait_briefly
from odradek.connect.cdc.common.column_chunks import NOT_VISIBLE, ColumnChunk, TableBusy
from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.incremental import KeyRange
from odradek.connect.cdc.common.row_ranges import RowRange
from odradek.connect.cdc.common.shown_columns import ShownColumns
from odradek.connect.cdc.common.signals import Request
from odradek.connect.cdc.postgres.chunks import PostgresChunks
from odradek.connect.cdc.postgres.collations import examine_collations
from odradek.connect.cdc.postgres.envelope import TableSource
from odradek.connect.cdc.postgres.large_values import LargeValues
from odradek.connect.cdc.postgres.offsets import lsn_text
from odradek.connect.cdc.postgres.publication import Publication
from odradek.connect.cdc.postgres.replica_identity import LISTED_TABLES_MAX
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.shapes import Shapes
from odradek.connect.cdc.postgres.structures import Structures
from odradek.connect.cdc.postgres.table_traits import TableTraits
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.cdc.postgres.visibility import Visibility
from odradek.connect.data.database_table import Table

if TYPE_CHECKING:
    from odradek.connect.cdc.postgres.wal_records import WalRecords
    from odradek.connect.cdc.postgres.wal_stream import WalStream

# The commit flushes the WAL, which the server does not send before that. The message itself is not streamed.
# Amazon Aurora can return an unrelated position for the message, so the position is queried after it.
_LOG_END: Final = """
    SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
        WHEN pg_logical_emit_message(true, 'odradek', ''::text) IS NOT NULL THEN pg_current_wal_insert_lsn() END
        - '0/0'::pg_lsn, set_config('synchronous_commit', 'local', true)"""
_FLUSHED_END: Final = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0'"
# The text of a standby's snapshot omits the running transactions.
_WAL_ENDS: Final = f"""
    SELECT CASE WHEN pg_is_in_recovery() THEN 0 ELSE pg_current_wal_insert_lsn() - '0/0' END, ({_FLUSHED_END}),
        CASE WHEN NOT pg_is_in_recovery() THEN txid_current_snapshot()::text END"""
_MAY_READ_SYSTEM_ID: Final = "SELECT has_function_privilege('pg_control_system()', 'EXECUTE')"
_SYSTEM_ID: Final = "SELECT system_identifier::text FROM pg_control_system()"
# No DDL but GRANT rewrites the row of a system column. A subtransaction has a higher ID than its parent.
_ANCESTORS_IF_NEW: Final = """
    SELECT relid::oid::bigint FROM pg_attribute a, pg_partition_ancestors(attrelid)
    WHERE attrelid = CAST(%s AS oid) AND attname = 'ctid' AND age(a.xmin) <= age(CAST(CAST(%s AS text) AS xid))"""
# DDL writes new versions of catalog rows, whereas VACUUM and ANALYZE update them in place.
_ROWS: Final = "SELECT count(*) || ' ' || coalesce(sum(x.xmin::text::bigint), 0) FROM"
_IN_RELATIONS: Final = "IN (SELECT oid FROM r)"
# Only the first column changes with TRUNCATE, and none with REFRESH MATERIALIZED VIEW or a temporary table.
_DEFINITIONS_VERSION: Final = f"""
    WITH r AS MATERIALIZED (
        SELECT oid, xmin, relkind, relname, relnamespace, reloptions FROM pg_class
        WHERE oid >= 16384 AND relpersistence <> 't' AND relnamespace <> 'pg_toast'::regnamespace)
    SELECT ({_ROWS} r x WHERE relkind IN ('r', 'p', 'f', 'c')),
        (SELECT sum(hashtext(concat(oid, relname, relnamespace, reloptions))) FROM r),
        ({_ROWS} pg_attribute x WHERE attnum > 0 AND attrelid >= 16384
            AND attrelid IN (SELECT oid FROM r WHERE relkind IN ('r', 'p', 'f', 'c', 'v', 'm'))),
        ({_ROWS} pg_index x WHERE indrelid IN (SELECT oid FROM r WHERE relkind IN ('r', 'p'))),
        ({_ROWS} pg_attrdef x WHERE adrelid {_IN_RELATIONS}), ({_ROWS} pg_constraint x WHERE contypid <> 0 OR conrelid {_IN_RELATIONS}),
        ({_ROWS} pg_rewrite x WHERE ev_class {_IN_RELATIONS}), ({_ROWS} pg_sequence x WHERE seqrelid {_IN_RELATIONS}),
        ({_ROWS} pg_description x WHERE objoid >= 16384), ({_ROWS} pg_type x WHERE oid >= 16384 AND typtype IN ('d', 'e', 'r')),
        ({_ROWS} pg_inherits x), ({_ROWS} pg_enum x), ({_ROWS} pg_policy x),
        ({_ROWS} pg_namespace x), ({_ROWS} pg_publication x), ({_ROWS} pg_publication_rel x)"""


@final
class PostgresCapture(Capture):
    """The source sets `stream` while it is connected."""

    settings: ChangesSettings

    def __init__(
        self, settings: ChangesSettings, tables: Tables, replication: Replication, publication: Publication, in_thread: InThread
    ) -> None:
        self._chunks = PostgresChunks(settings, tables, replication)
        super().__init__(settings, tables.selection, self._chunks, in_thread)
        self._tables, self._replication, self._publication = tables, replication, publication
        self.visibility = Visibility(replication)
        self.large_values = LargeValues(replication, self)
        self.partial_rows = self.large_values if settings.table_catalog else None
        self.stream: tuple[WalStream, WalRecords] | None = None
        # A key's schema lists its enum values, but the stream does not announce a new one. A new table can need the companion.
        self.must_reconnect = False
        self._key_labels: set[str] = set()
        self._omitted_columns: list[str] = []
        self._tables_by_id: dict[int, Table] = {}
        # The OIDs of the partitions whose first transaction has been streamed, with their tables.
        self._new_partitions: list[tuple[Table, int]] = []
        # By OID, the rows of each partition whose bounds can narrow a repair.
        self._partition_rows: dict[int, RowRange] = {}
        self._structures = Structures(replication, tables.selection)
        # The part of the last `definitions_version` that concerns them.
        self._structures_version: object = None

    @property
    def views(self) -> Mapping[str, CatalogView | None] | None:
        return self._structures.views

    @property
    def sequences(self) -> Mapping[str, CatalogSequence] | None:
        return self._structures.sequences

    @property
    def warnings(self) -> Sequence[str]:
        """A catalog has the problem of each table instead."""
        return () if self.settings.table_catalog else [*self._publication.warnings, *self._omitted_columns]

    def _with_omissions(self, shape: Shape, captured: CapturedTable) -> Shape:
        if any(table.id in self._publication.incomplete for table in captured.insert_only):
            problem = "its updates and deletes are not captured: add a primary key, or set REPLICA IDENTITY FULL"
            return shape._replace(problem=problem, is_incomplete=True)
        return shape

    def _note_omitted_columns(self, tables: Sequence[CapturedTable], shapes: Sequence[Shape]) -> None:
        """A migration can add a generated column that `create` would have rejected."""
        suspects = {shape.table for shape in shapes if shape.unlogged}
        omissions = []
        if suspects:
            own = [captured for captured in tables if captured.table in suspects]
            sends_stored = self._publication.sends_generated_columns()
            omissions = self._tables.omitted_columns(self._replication.connection, own, sends_stored=sends_stored)
        self._omitted_columns = list(map(str, omissions[:LISTED_TABLES_MAX]))

    def shapes(self) -> list[Shape]:
        captured = self._chunks.captured()
        if self.settings.topic_repair and self._publication.add_new(captured):
            captured = self._after_publishing(captured)
            self.must_reconnect = True
        if self.settings.table_catalog and self._publication.maintain(captured):
            captured = self._after_publishing(captured)
        has_unique_keys = self.settings.is_debezium and not self.settings.table_catalog
        shapes = Shapes(self._replication, self.selection, captured, has_unique_keys=has_unique_keys)
        if self.settings.table_catalog:
            found = self._described(shapes, captured)
            self._tables_by_id = {shape.table.id: shape.table for shape in found}
            self._partition_rows = dict(_narrowing_bounds(found))
        else:
            found = [self._with_omissions(shapes.of(one), one) for one in captured if not self.selection.is_signal_table(one.table)]
            found = list(map(shapes.with_dropped_count, found))
            if self.settings.has_generated_columns:
                self._note_omitted_columns(captured, found)
                # Snapshots have the same columns as changes, so a comparison can include all.
                found = [shape._replace(unlogged=()) for shape in found]
        self.must_reconnect |= self.settings.topic_repair and shapes.key_labels != self._key_labels
        self._key_labels = shapes.key_labels
        if set("cud") <= set(self._publication.definition().operations):
            return found
        return [one._replace(problem="the publication does not send inserts, updates and deletes") for one in found]

    def on_relation(self, streamed: Table, transaction_id: int) -> None:
        """In the catalog, a rename that was undone looks like a new owner, which needs no repair."""
        known = self._tables_by_id.get(streamed.id)
        if known is not None and known != streamed:
            self.needs_repair(known, "it had changes under another name")
        if known is None and self.settings.table_catalog:
            ancestors = [ancestor for (ancestor,) in self._replication.run(_ANCESTORS_IF_NEW, streamed.id, str(transaction_id))]
            self._new_partitions += [
                (self._tables_by_id[table_id], streamed.id) for table_id in ancestors if table_id in self._tables_by_id
            ]

    def note_unlogged_changes(self) -> None:
        """The transaction that creates a partition can truncate it without a trace: it keeps its file, and the stream omits that."""
        new_partitions, self._new_partitions = self._new_partitions, []
        for table, partition_id in new_partitions:
            rows = self._partition_rows.get(partition_id)
            self.news.note_changed_rows(table, rows, "a partition got rows in the transaction that created it")

    def logical_shapes(self) -> list[Shape]:
        tables = self._tables.captured(self._replication.connection)
        shapes = Shapes(self._replication, self.selection, tables, has_unique_keys=self.settings.is_debezium)
        return [shapes.logical(captured) for captured in tables if not self.selection.is_signal_table(captured.table)]

    def _after_publishing(self, before: Sequence[CapturedTable]) -> list[CapturedTable]:
        """List the tables again. A new partition may have had changes before it was published."""
        previous = {captured.table: (captured.published.keys(), captured.memberships) for captured in before}
        tables = self._chunks.captured()
        for captured in tables if self.settings.table_catalog else ():
            if previous.get(captured.table) != (captured.published.keys(), captured.memberships):
                self.needs_repair(captured.table, "its changes were not published for a while")
        return tables

    def _described(self, shapes: Shapes, tables: Sequence[CapturedTable]) -> list[Shape]:
        traits = TableTraits(self._replication.connection, self._tables, tables)
        exposures = self._tables.survey(self._replication.connection, tables)
        plain = {captured.table.id: shapes.of(captured) for captured in tables}
        shown = {}
        for captured in tables:
            table = captured.table
            is_exposed = bool(exposures.get(table.id))
            shown[table.id] = ShownColumns.of(table, captured.lineage, plain[table.id].columns, self.selection, is_exposed=is_exposed)
        self._structures.refresh(self._structures_version, shown)
        system_id = self._system_id()
        found = []
        for captured in tables:
            shape = plain[captured.table.id]
            obstacle = traits.obstacle(captured) or traits.ownership_obstacle(captured) or self._publication.obstacle(captured)
            details = shapes.details(captured.table)._replace(
                column_problems=traits.column_problems(captured.table),
                children=traits.children(captured.table),
                estimated_rows=traits.estimated_rows(captured),
                structure=self._structures.tables.get(captured.table.id),
                identity=None if system_id is None else shapes.identity(captured.table, system_id),
            )
            problem = exposures.get(captured.table.id) or str(obstacle or "")
            found.append(shapes.narrowable(shape, captured)._replace(problem=problem, details=details))
        return found

    def _system_id(self) -> str | None:
        """A short form, because the id of each label has it. None if the function is revoked, and views then follow names."""
        if not self._replication.run(_MAY_READ_SYSTEM_ID)[0][0]:
            return None
        return f"{zlib.crc32(self._replication.run(_SYSTEM_ID)[0][0].encode()):08x}"

    def definitions_version(self) -> object:
        wait_briefly(self.visibility.is_complete)
        storage, *others = self._replication.frequent_row(_DEFINITIONS_VERSION)
        self._structures_version = others
        return storage, *others, self.selection.guard.revision, self._structures.obstacles()

    def read_whole(self, table: Table, condition: str) -> WholeTable | None:
        return self._chunks.read_whole(table, condition) if wait_briefly(self.visibility.is_complete) else None

    def commit_end(self) -> LogPosition:
        """The server sends only flushed WAL. The rest may have an asynchronous commit, which `log_end` then flushes."""
        written, flushed, snapshot = self._replication.frequent_row(_WAL_ENDS)
        self.visible_commits = None if snapshot is None else (self.connection_count, snapshot)
        return (int(flushed),) if flushed >= written else self.log_end()

    def builder(self, table: Table) -> ChangeEvents:
        return self._chunks.builder(Request(table.schema, table.name))

    def log_end(self) -> LogPosition:
        return (int(self._replication.run(_LOG_END)[0][0]),)

    def durable_end(self) -> LogPosition:
        return (int(self._replication.run(_FLUSHED_END)[0][0]),)

    def stream_position(self) -> LogPosition | None:
        if self.stream is None:
            return None
        stream, wal = self.stream
        return (max(stream.sent_lsn, wal.end_lsn),)

    def position_text(self, position: LogPosition) -> str:
        return lsn_text(position[0])

    def snapshot_setback(self, offset: Mapping[str, Any]) -> str:
        if self._replication.has_slot():
            return ""
        return (
            f"the replication slot {self._replication.slot} was dropped or invalidated during the snapshot. "
            "Raise max_slot_wal_keep_size to the WAL that the database writes during a snapshot"
        )

    def time_zone(self) -> str:
        """This session has set another one."""
        return str(self._replication.run("SELECT reset_val FROM pg_settings WHERE name = 'TimeZone'")[0][0])

    def identity(self) -> str:
        return postgresql_identity(self._replication.run)

    def examine_collations(self, names: Collection[str], known: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
        return examine_collations(self._replication, names, known)

    def has_passed(self, position: LogPosition) -> bool:
        if self.stream is None:
            return False
        stream, wal = self.stream
        return not wal.is_in_transaction and (max(stream.sent_lsn, wal.end_lsn),) >= position

    def read_chunk(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        if not wait_briefly(self.visibility.is_complete):
            raise TableBusy(NOT_VISIBLE)
        return self._chunks.read(request, keys)

    def _source(self, table: Table, time_us: int) -> dict[str, Any]:
        assert self.stream is not None, "a position has just passed"
        stream, wal = self.stream
        return TableSource(self.settings, table).at(time_us, None, max(stream.sent_lsn, wal.end_lsn), wal.previous_lsn)


def _narrowing_bounds(shapes: Sequence[Shape]) -> Iterator[tuple[int, RowRange]]:
    for shape in shapes:
        for storage_id, storage in shape.storages.items():
            if storage.rows is not None and (not shape.key or storage.rows.column in shape.key):
                yield storage_id, storage.rows
