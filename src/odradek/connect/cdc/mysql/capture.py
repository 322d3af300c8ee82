"""MySQL's and MariaDB's part of a repair. It writes nothing, because its watermark is the end of the binlog."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, final

from odradek.changes.catalog import CatalogCollation
from odradek.changes.database_identity import mysql_identity
from odradek.connect.cdc.common.capture import Capture, Details, InThread, LogPosition, Shape, WholeTable, wait_briefly
from odradek.connect.cdc.common.column_chunks import NOT_VISIBLE, ColumnChunk, TableBusy
from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.incremental import KeyRange, UnreadableTable
from odradek.connect.cdc.common.row_ranges import RowRange, ValueKind
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.signals import Request
from odradek.connect.cdc.mysql.cascades import Cascade, Cascades
from odradek.connect.cdc.mysql.chunks import MySqlChunks
from odradek.connect.cdc.mysql.collations import examine_collations
from odradek.connect.cdc.mysql.migrations import Migrations
from odradek.connect.cdc.mysql.name_changes import name_changes
from odradek.connect.cdc.mysql.partition_bounds import PARTITIONS
from odradek.connect.cdc.mysql.position import file_number
from odradek.connect.cdc.mysql.records import Records
from odradek.connect.cdc.mysql.server import Server, pymysql, quoted
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.cdc.mysql.table_traits import TableTraits
from odradek.connect.data.database_table import Table
from odradek.connect.databases.mysql_errors import DENIED, UNKNOWN

if TYPE_CHECKING:
    from odradek.connect.cdc.mysql.binlog import Binlog

_COMMITS_WAIT_S: Final = 0.1
_UNREADABLE: Final = "the connector's user needs SELECT on the whole table, because the binlog has all of its columns"
_INTEGER_TYPE: Final = re.compile(r"(?:small|medium|big)?int\b")
_PRIVILEGES: Final = "SELECT COLUMN_NAME, PRIVILEGES FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = %s AND TABLE_NAME = %s"
# MariaDB shows the default NULL as text.
_COLUMNS: Final = """
    SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, COLUMN_KEY = 'PRI', COLUMN_TYPE, COLUMN_DEFAULT,
        IS_NULLABLE = 'YES' AND COALESCE(COLUMN_DEFAULT, 'NULL') = 'NULL' AND EXTRA = '',
        CONCAT_WS(' ', CHARACTER_SET_NAME, CRC32(NULLIF(GENERATION_EXPRESSION, ''))), IS_NULLABLE = 'NO'
    FROM information_schema.COLUMNS WHERE TABLE_SCHEMA IN %s ORDER BY ORDINAL_POSITION"""


@final
class MySqlCapture(Capture):
    """The source sets `binlog` while it is connected, and adds the tables that have changes to `seen`."""

    def __init__(
        self,
        settings: MySqlSettings,
        selection: Selection,
        server: Server,
        records: Records,
        captured: Callable[[], Sequence[Table]],
        in_thread: InThread,
    ) -> None:
        self._chunks = MySqlChunks(settings, server, records, captured)
        super().__init__(settings, selection, self._chunks, in_thread)
        self._server, self._records = server, records
        self.binlog: Binlog | None = None
        self.seen: set[Table] = set()
        # By table and lower-case name, the names of the integer columns.
        self._integer_columns: dict[tuple[Table, str], str] = {}
        self.cascades = Cascades(is_enabled=settings.table_catalog)
        self._migrations = Migrations(self.news)
        self.follows_renames = settings.table_catalog
        # The connection whose positions the known bounds of partitions have.
        self._bounds_connection = 0
        # The end of the binlog after the guard's last survey.
        self._survey_end: LogPosition | None = None

    def shapes(self) -> list[Shape]:
        tables = [one for one in self._chunks.tables() if not self.selection.is_signal_table(one)]
        columns = defaultdict(list)
        for schema, name, *column in self._server.listing(_COLUMNS, (tuple({one.schema for one in tables}),), tables) if tables else ():
            columns[schema, name].append(column)
        # The catalog hides what the user may not read.
        hidden = [one for one in sorted(self.seen.difference(tables)) if not self.selection.is_signal_table(one) and self._is_denied(one)]
        self.seen = {*tables, *hidden}
        readable = [self._shape(one, columns[one.schema, one.name]) for one in tables]
        unreadable = [Shape(one, (), (), (), (), problem=_UNREADABLE) for one in hidden]
        if not self.settings.table_catalog:
            return readable + unreadable
        traits = TableTraits(self._server, self.selection, tables)
        self.cascades.foreign_keys = traits.foreign_keys
        self._integer_columns = {
            (key.child, name.lower()): name
            for key in traits.foreign_keys
            for name, _, declared, *_ in columns[key.child.schema, key.child.name]
            if _INTEGER_TYPE.match(declared)
        }
        self._migrations.on_shapes(readable)
        self._read_bounds([shape for shape in readable if traits.is_partitioned(shape.table)])
        exposures = self._survey(traits)
        structures = traits.structures({table for table, problem in exposures.items() if problem})
        described = [traits.described(shape, structures[shape.table]) for shape in readable]
        described = [shape._replace(problem=exposures.get(shape.table) or shape.problem) for shape in described]
        return [*self._with_identities(described), *(shape._replace(details=Details({}, "")) for shape in unreadable)]

    def _with_identities(self, shapes: Sequence[Shape]) -> Iterator[Shape]:
        """Two tables whose names differ only in case have none, because statements are followed in lower case."""
        renames, counts = self.renames, Counter(str(shape.table).lower() for shape in shapes)
        for shape in shapes:
            assert shape.details is not None, "the source has a catalog"
            identity = renames.identity(str(shape.table), shape.columns) if counts[str(shape.table).lower()] == 1 else None
            yield shape._replace(details=shape.details._replace(identity=identity))

    def follow_names(self, statement_id: str, sql: str, database: str) -> None:
        """Call it for every statement."""
        if self.follows_renames:
            renames = self.renames.after(statement_id, name_changes(sql, database))
            if renames is not self.renames:
                self.renames = renames
                self.news.note_ddl()

    def _survey(self, traits: TableTraits) -> dict[Table, str]:
        """Follow the excluded columns. Returns why a table could reveal one."""
        guard = self.selection.guard
        if not guard.is_enabled:
            return {}
        versions = traits.versions()
        uncaptured = {str(table).lower() for table in self._server.tables() if self.selection.target([table]) is None}
        self._survey_end = self.log_end()
        guard.survey(list(versions.values()), uncaptured)
        return {table: guard.check(version).problem for table, version in versions.items()}

    def survey_after_gap(self) -> None:
        """Let the guard see what the skipped DDL has done, before later DDL seems to explain it."""
        guard = self.selection.guard
        if guard.is_enabled:
            guard.forget_logged()
            tables = [table for table in self._chunks.tables() if not self.selection.is_signal_table(table)]
            self._survey(TableTraits(self._server, self.selection, tables))

    def _read_bounds(self, shapes: Sequence[Shape]) -> None:
        if self._bounds_connection != self.connection_count:
            self._migrations.bounds.forget()
            self._bounds_connection = self.connection_count
        for shape in shapes:
            partitions = self._server.query(PARTITIONS, (shape.table.schema, shape.table.name))
            types = {name: declared.type for name, declared in shape.declarations.items()}
            self._migrations.bounds.add(shape.table, types, partitions, self.log_end())

    def explains(self, captured: Table | None, sql: str) -> bool:
        """Call it for all DDL, with the first table if that is captured. Returns whether its effect on rows has been reported."""
        assert self.binlog is not None, "it has returned the statement"
        if captured is None or self._bounds_connection != self.connection_count:
            self._migrations.bounds.forget()
        return captured is not None and self._migrations.on_statement(captured, sql, self.binlog.reached)

    def definitions_version(self) -> object:
        if self._survey_end is not None and self.has_passed(self._survey_end):
            self._survey_end = None
            self.selection.guard.resolve_doubts()
        return self.connection_count, self.selection.guard.revision

    def note_unlogged_changes(self) -> None:
        self._migrations.note_retyped()
        for cascade in self.cascades.take():
            key, rows = cascade.key, self._cascaded_rows(cascade)
            reason = f"a foreign key may have cascaded a change of {key.parent}, which the binlog omits"
            if rows is None and not cascade.only_deletes:
                self.needs_repair(key.child, reason)
            else:
                self.news.note_changed_rows(key.child, rows, reason)

    def _cascaded_rows(self, cascade: Cascade) -> RowRange | None:
        column = self._integer_columns.get((cascade.key.child, cascade.key.columns[0]))
        # Both `quoted` and a chunk's query would escape a percent sign.
        if column is None or not cascade.values or "%" in column:
            return None
        condition = f"t.{quoted(column)} IN ({', '.join(map(str, sorted(cascade.values)))})"
        if cascade.sets_null:
            condition += f" OR t.{quoted(column)} IS NULL"
        return RowRange(column, ValueKind.INTEGER, condition, cascade.values, has_null=cascade.sets_null, is_deleted=cascade.only_deletes)

    def read_whole(self, table: Table, condition: str) -> WholeTable | None:
        binlog = self.binlog
        if binlog is None or (self._server.is_mariadb and not wait_briefly(lambda: self._is_visible(binlog))):
            return None
        if self._is_denied(table):
            raise UnreadableTable(_UNREADABLE)
        batches = self._server.whole_table(table, condition)
        definition, position = next(batches)
        end, connection_count = (file_number(position.file), position.pos), self.connection_count

        def includes(source: Mapping[str, Any]) -> bool:
            if self.connection_count != connection_count:
                raise UnreadableTable("the connection was lost while it was read, and another server would have other positions")
            return (file_number(source["file"]), source["pos"]) < end

        return WholeTable(self._records.of_table(table, definition), batches, includes)

    def _is_denied(self, table: Table) -> bool:
        name = f"{quoted(table.schema)}.{quoted(table.name)}"
        if not self._denies(f"SELECT * FROM {name} LIMIT 0"):
            return False
        if not self.selection.guard.is_enabled or self._denies(f"SHOW CREATE TABLE {name}"):
            return True
        # With a privilege on the whole table, the catalog also lists the columns that the user may not select.
        columns = self._server.query(_PRIVILEGES, (table.schema, table.name))
        denied = [column for column, privileges in columns if "select" not in privileges]
        return not denied or any(self.selection.needs_privilege([table], column) for column in denied)

    def _denies(self, sql: str) -> bool:
        try:
            self._server.query(sql, ())
        except pymysql.MySQLError as error:
            if error.args[0] not in DENIED | UNKNOWN:
                raise
            return error.args[0] in DENIED
        return False

    def _shape(self, table: Table, columns: Sequence[Sequence[Any]]) -> Shape:
        names = [one[0] for one in columns]
        key = self.selection.key_columns([table], names) or [name for name, is_primary, *_ in columns if is_primary]
        facts, additions = [f"key {key}"], list[str]()
        for name, _, declared, default, starts_as_null, *_ in columns:
            if name in key:
                facts.append(f"{name} {declared} {default}")  # the schema is part of a key's bytes
            elif self.selection.has_column([table], name):
                (additions if starts_as_null else facts).append(f"{name} {declared}")
        reformatted = [name for name, _, declared, *_ in columns if declared == "json"]
        column_facts = {name: [f"{name} {declared}"] for name, _, declared, *_ in columns}
        declarations = {
            name: Declaration(declared, conversions=conversions, is_required=bool(is_required))
            for name, _, declared, _, _, conversions, is_required in columns
            if self.selection.has_column([table], name)
        }
        shape = Shape(table, names, key, facts, additions, reformatted=reformatted, column_facts=column_facts, declarations=declarations)
        return shape._replace(hidden_columns=[name for name in names if self.selection.hides([table], name)])

    def builder(self, table: Table) -> ChangeEvents:
        return self._records.of_table(table, self._server.definition(table))

    def log_end(self) -> LogPosition:
        file, pos, *_ = self._server.binlog_status()
        return file_number(file), pos

    def stream_position(self) -> LogPosition | None:
        return None if self.binlog is None else self.binlog.reached

    def position_text(self, position: LogPosition) -> str:
        number, offset = position
        return f"{number:06}:{offset}"

    def snapshot_setback(self, offset: Mapping[str, Any]) -> str:
        if any(file == offset["file"] for file, *_ in self._server.query("SHOW BINARY LOGS")):
            return ""
        return f"the server has deleted the binlog {offset['file']} during the snapshot. Retain binlogs for longer than a snapshot takes"

    def time_zone(self) -> str:
        ((configured, of_system),) = self._server.query("SELECT @@GLOBAL.time_zone, @@GLOBAL.system_time_zone")
        return str(of_system if configured == "SYSTEM" else configured)

    def identity(self) -> str:
        return mysql_identity(self._server.query)

    def examine_collations(self, names: Collection[str], known: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
        return examine_collations(self._server, names, known)

    def has_passed(self, position: LogPosition) -> bool:
        return self.binlog is not None and self.binlog.is_between_transactions and self.binlog.reached >= position

    def _prepare_chunk(self) -> bool:
        """Whether the next chunk will include every streamed change."""
        if (binlog := self.binlog) is None:
            return False
        is_tracked = self._server.is_mariadb or bool(binlog.position.gtids)
        # Without GTIDs or a pause between commits, only its locks show that a transaction in MySQL's binlog is not visible yet.
        self._chunks.checks_locks = not (is_tracked or self._server.await_commits(_COMMITS_WAIT_S))
        return not is_tracked or wait_briefly(lambda: self._is_visible(binlog))

    def read_chunk(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        if not self._prepare_chunk():
            raise TableBusy(NOT_VISIBLE)
        if self._chunks.checks_locks and keys.limit is not None:
            # A window reads one more row than it holds.
            keys = keys._replace(limit=min(keys.limit, self.settings.incremental_snapshot_chunk_size + 1))
        chunk = self._chunks.read(request, keys)
        if self._is_denied(Table(0, request.schema, request.name)):
            raise UnreadableTable(_UNREADABLE)
        return chunk

    def _is_visible(self, binlog: Binlog) -> bool:
        if not self._server.is_mariadb:
            return bool(self._server.query("SELECT GTID_SUBSET(%s, @@GLOBAL.gtid_executed)", (binlog.position.gtids,))[0][0])
        status = {name.lower(): value for name, value in self._server.query("SHOW STATUS LIKE 'binlog_snapshot_%'")}
        return (file_number(status["binlog_snapshot_file"]), int(status["binlog_snapshot_position"])) >= binlog.reached

    def _source(self, table: Table, time_us: int) -> dict[str, Any]:
        assert self.binlog is not None, "a position has just passed"
        return self._records.source(table.schema, table.name, self.binlog.position, time_us)
