"""Streams and tables, and the columns that every record has."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from odradek.base.units import span_words
from odradek.changes.catalog import ROW_KEY
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.skips import SkipDecisions, Skips, SkipSubject
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.watermarks import WatermarkClause
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT, INTEGER

WindowType: TypeAlias = Literal["TUMBLING", "HOPPING", "SESSION"]

ROWTIME: Final = Column("ROWTIME", BIGINT)
PSEUDO_COLUMNS: Final = (ROWTIME, Column("ROWPARTITION", INTEGER), Column("ROWOFFSET", BIGINT))
WINDOW_COLUMNS: Final = (Column("WINDOWSTART", BIGINT), Column("WINDOWEND", BIGINT))
PSEUDO_NAMES: Final = frozenset(column.name for column in PSEUDO_COLUMNS)
WINDOW_NAMES: Final = frozenset(column.name for column in WINDOW_COLUMNS)
RESERVED_NAMES: Final = PSEUDO_NAMES | WINDOW_NAMES
# The hidden key of a database source's table without a primary key.
ROW_KEY_NAME: Final = ROW_KEY.upper()
# The stored statement of a table that a PostgreSQL client has created without WITH starts with this text, so it must not change.
CREATE_PLAIN_TABLE: Final = "CREATE /* DROP TABLE deletes its topic */"


@dataclass(frozen=True)
class WindowInfo:
    """The kind of window in a record's key. Session windows have no size."""

    type: WindowType
    size_ms: int | None = None


@dataclass(frozen=True)
class TimestampColumn:
    """The column that supplies a record's timestamp. A STRING column needs `format`, a Java date pattern."""

    column: str
    format: str | None = None


@dataclass(frozen=True)
class Watermark:
    """A record is late if its `column` is more than `lateness_ms` before that of an earlier record."""

    column: str
    lateness_ms: int
    # For a view: its other time columns, each with the least and the most microseconds by which it follows `column`.
    related: tuple[tuple[str, int, int | None], ...] = ()
    # For a view: the most by which `column` of a row that it has yet to write precedes the watermark of its inputs.
    lag_ms: int = 0

    @property
    def clause(self) -> WatermarkClause:
        return WatermarkClause(self.column, span_words(self.lateness_ms, separator="") if self.lateness_ms else None)


@dataclass(frozen=True)
class ViewInfo:
    """A materialized view's query, and its columns in the order of that query. Its schema may also have a hidden key."""

    definition: str
    columns: tuple[Column, ...]
    is_renamed: bool = False
    # EMIT ON WINDOW CLOSE.
    is_final: bool = False
    # A final view with a RETENTION. Its topic deletes records by their age, and has no tombstones.
    has_expiring_rows: bool = False


@dataclass(frozen=True)
class Upstream:
    """Where a table of CREATE SOURCE comes from. `collection` is SCHEMA.TABLE, and `problem` is why it no longer follows that table."""

    database: str
    collection: str
    problem: str | None = None
    # The names of the tables that inherit from it. A query reads their rows too.
    children: tuple[str, ...] = ()
    # Each column that the events lack or that cannot be stored, with the reason.
    missing_columns: tuple[tuple[str, str], ...] = ()
    is_mysql: bool = False


@dataclass(frozen=True)
class Source:
    """A stream or a table. A materialized view is a read-only table."""

    name: str
    kind: Literal["STREAM", "TABLE"]
    schema: Schema
    topic: str
    key_format: FormatSpec
    value_format: FormatSpec
    window: WindowInfo | None = None
    timestamp: TimestampColumn | None = None
    # Declared by CREATE SOURCE, or written only by a view or by Debezium.
    is_read_only: bool = False
    # Created by CREATE ... AS SELECT.
    is_derived: bool = False
    statement: str = ""
    # How the topic's producers place keys.
    partitioner: str = "murmur2"
    # Whether a table is loaded before the streams that join it.
    is_preloaded: bool = False
    view: ViewInfo | None = None
    # In either dialect, reading it or its views fails if its connector has been stopped or disconnected for longer, has yet to
    # finish its snapshot, or if the result has any other fault. Heartbeats are 5 s apart, so the limit must be well above that.
    staleness_limit_ms: int | None = None
    # Whether `*` has the columns in the order of the schema, which is the source database's, instead of the key first.
    has_source_order: bool = False
    # Whether another user has deleted its topic, which this declaration did not prevent.
    is_detached: bool = False
    upstream: Upstream | None = None
    # For a view: the topics that it has left, or to which a replacement was to move it. They are deleted with the view.
    other_topics: frozenset[str] = frozenset()
    # ON_ERROR = 'SKIP', and the records of SKIP UNREADABLE RECORDS, which are not a part of the declaration.
    skips_errors: bool = False
    skipped: Skips = field(default=Skips(), compare=False)
    # Whether its statement has PARTITIONER, and whether it has PRELOAD.
    states_partitioner: bool = False
    states_preload: bool = False
    # A view has one if it writes final rows in the order of their time.
    watermark: Watermark | None = None

    @property
    def event_time(self) -> Column | None:
        """The column that decides whether a record is late. ROWTIME stands for the TIMESTAMP column."""
        if self.watermark is None:
            return None
        is_rowtime = self.timestamp is not None and self.timestamp.column == self.watermark.column
        return ROWTIME if is_rowtime else self.schema.column(self.watermark.column) or ROWTIME

    @property
    def database(self) -> str | None:
        """The name of the database source that it belongs to."""
        return None if self.upstream is None else self.upstream.database

    @property
    def subjects(self) -> tuple[str, ...]:
        parts = (("key", self.key_format), ("value", self.value_format))
        return tuple(f"{self.topic}-{part}" for part, spec in parts if spec.uses_registry)

    @property
    def noun(self) -> str:
        return "materialized view" if self.view else "Debezium table" if self.value_format.is_debezium else self.kind.lower()

    @property
    def is_view_or_captured(self) -> bool:
        """Whether ksqlDB has no such source, so that every query over it follows standard SQL."""
        return self.view is not None or self.value_format.is_debezium

    @property
    def skips(self) -> Skips:
        return Skips(covers_any_topic=True) if self.skips_errors else self.skipped

    @property
    def skip_subject(self) -> SkipSubject | None:
        """None for a view, which must have every record of its query."""
        return None if self.view is not None else SkipSubject(self.kind, self.name, self.topic)

    def skip_decisions(self, topic_id: str) -> SkipDecisions | None:
        """`topic_id` is the `short_topic_id` of the topic that is read."""
        return None if (subject := self.skip_subject) is None else SkipDecisions(subject, self.skips, topic_id)

    @property
    def is_plain_table(self) -> bool:
        """Whether its topic was created for it, and is deleted with it."""
        return self.statement.startswith(CREATE_PLAIN_TABLE)

    @property
    def needs_every_key(self) -> bool:
        """Whether its topic must keep the latest record of each key. Windows are meant to expire."""
        return self.kind == "TABLE" and self.window is None and not self.has_expiring_rows

    @property
    def has_expiring_rows(self) -> bool:
        return self.view is not None and self.view.has_expiring_rows

    @property
    def visible_columns(self) -> tuple[Column, ...]:
        if self.upstream is not None:
            return tuple(column for column in self.schema.columns if column.name != ROW_KEY_NAME)
        return self.view.columns if self.view else self.schema.columns

    def check_captured(self, used: Collection[str]) -> None:
        """Raises SqlError if the events lack one of these columns."""
        for name, problem in () if self.upstream is None else self.upstream.missing_columns:
            if name in used:
                raise SqlError(f"The column {name} of {self.name} cannot be read: {problem}", hint="Select the other columns by name.")
