"""What a CDC source offers to `odradek.connect.cdc.repair`: the definitions of its tables, their rows, and its position in the log.

Nothing here is used during a poll, except by that poll.
"""

from __future__ import annotations

import logging
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Generator, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from odradek.changes.catalog import CatalogCollation, CatalogIndex, CatalogSequence, CatalogView, TableIdentity
from odradek.changes.structure import Structure
from odradek.connect.cdc.common.column_chunks import ColumnChunk, TableBusy
from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.common.envelope import ChangeEvents, UnconvertibleValue, Values
from odradek.connect.cdc.common.incremental import ChunkSource, KeyRange, UnreadableTable, Window, Windows
from odradek.connect.cdc.common.log_news import LogNews
from odradek.connect.cdc.common.partial_rows import PartialRows
from odradek.connect.cdc.common.poll_control import LogPosition as LogPosition
from odradek.connect.cdc.common.poll_control import PollControl
from odradek.connect.cdc.common.renames import Renames
from odradek.connect.cdc.common.row_ranges import RowRange
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.signals import Progress, Request
from odradek.connect.data.database_table import Table
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

T = TypeVar("T")
VISIBILITY_WAIT_S: Final = 1.0
_VISIBILITY_RETRY_S: Final = 0.01
# With `table.catalog`, MySQL's poll notices `is_woken` within this time.
WAKE_S: Final = 0.025
STOP_REASON: Final = (
    "The task stops for all tables, because it could not make up for a skipped change. With topic.repair=true, "
    "it follows migrations, and suspends only the affected table if that has a primary key."
)


class TableStructure(NamedTuple):
    indexes: tuple[CatalogIndex, ...]
    structure: Structure


class Details(NamedTuple):
    """What the catalog topic shows of a table, apart from its schemas. Those can change only together with `version`."""

    # By column, in the table's order.
    declarations: Mapping[str, str]
    version: str
    # Why events lack a column, by its name.
    column_problems: Mapping[str, str] = {}
    children: Sequence[str] = ()
    estimated_rows: int | None = None
    # It can change without `version`. None if it could not be read yet.
    structure: TableStructure | None = None
    # It is by the names of all columns, and not by their fields.
    identity: TableIdentity | None = None


class Storage(NamedTuple):
    """A table or one of its partitions. `facts` are its part of a shape's facts and additions, which a new `owner` changes too."""

    facts: Collection[str]
    owner: int
    # It changes whenever rows may have changed without events.
    contents: str
    # None unless it is known to hold only these rows.
    rows: RowRange | None = None
    # Whether it belongs to the partition that holds the rows of no other.
    is_default: bool = False


class Shape(NamedTuple):
    """A table's definition. Existing rows may have changed if one of its `facts` appears or disappears, or an addition disappears.

    `key` has the columns of the record key, and `unlogged` those that only an initial snapshot has. `problem` rules out a repair.
    """

    table: Table
    columns: Collection[str]
    key: Sequence[str]
    facts: Collection[str]
    additions: Collection[str]
    unlogged: Collection[str] = ()
    problem: str = ""
    # The columns whose JSON text is formatted differently in the log and in a query.
    reformatted: Collection[str] = ()
    # Whether the log is known to omit changes of the table. Its readers are then warned, even if it has no key.
    is_incomplete: bool = False
    # Only with `table.catalog`.
    details: Details | None = None
    # Which facts and additions belong to each column, and by ID to each storage. With them, a repair can be narrowed.
    # The first fact of a column has its type.
    column_facts: Mapping[str, Collection[str]] = {}
    storages: Mapping[int, Storage] = {}
    declarations: Mapping[str, Declaration] = {}
    # Only PostgreSQL has these: the last number that a column got, and by column and storage, the text that older rows have in it.
    column_count: int = 0
    missing_texts: Mapping[str, Mapping[int, str | None]] = {}
    # The numbers of PostgreSQL's current columns, including excluded ones.
    column_numbers: Sequence[int] = ()
    # The excluded and the masked columns.
    hidden_columns: Collection[str] = ()

    @property
    def has_row_keys(self) -> bool:
        """See `ChangeEvents.has_row_keys`."""
        return self.details is not None and not self.key

    @property
    def has_record_keys(self) -> bool:
        return bool(self.key) or self.has_row_keys


class WholeTable(NamedTuple):
    """All rows of a table at one time. `batches` blocks, holds a connection until it is closed, and raises UnreadableTable.

    `includes` takes the `source` of a streamed event, and returns whether the rows have the effect of its transaction.
    """

    builder: ChangeEvents
    batches: Generator[Sequence[Values]]
    includes: Callable[[Mapping[str, Any]], bool]


class InThread(Protocol):
    def __call__(self, call: Callable[[], T], /) -> Awaitable[T]:
        """Run a call that uses the database. Raises RetriableError if the database is unavailable."""


def wait_briefly(is_visible: Callable[[], bool]) -> bool:
    """Whether the streamed transactions become visible in time."""
    end_s = time.monotonic() + VISIBILITY_WAIT_S
    while not is_visible():
        if time.monotonic() >= end_s:
            return False
        time.sleep(_VISIBILITY_RETRY_S)
    return True


class Capture(ABC):
    """Tables are named SCHEMA.TABLE. The methods that query the database block, and belong in `in_thread`."""

    def __init__(self, settings: CdcSettings, selection: Selection, chunks: ChunkSource, in_thread: InThread) -> None:
        self.settings, self.in_thread = settings, in_thread
        self._windows = Windows(settings, selection, chunks)
        self.selection: Final = selection
        self.news: Final = LogNews()
        self.control: Final = PollControl()
        # Only the source sets the following fields.
        self.starts_with_snapshot = False
        # Whether the last poll read from a snapshot.
        self.is_snapshotting = False
        self.connection_count = 0
        # That of the connected PostgreSQL server.
        self.timeline = 0
        # The number of DDL statements in the log so far.
        self.ddl_count = 0
        # `commit_end` may set this. Two equal values other than None mean that no transaction has become visible in between.
        self.visible_commits: object = None
        # Set if events can lack large values.
        self.partial_rows: PartialRows | None = None
        # Set for a database without ids of its own. `renames` is replaced with each change, because another thread may be reading it.
        self.follows_renames = False
        self.renames = Renames()
        self._window: Window | None = None
        self._busy_reason = ""

    async def query(self, call: Callable[[], T]) -> T:
        """Like `in_thread`, but TableBusy and UnreadableTable do not close the stream."""

        def attempt() -> T | TableBusy | UnreadableTable:
            try:
                return call()
            except (TableBusy, UnreadableTable) as error:
                return error

        found = await self.in_thread(attempt)
        if isinstance(found, TableBusy | UnreadableTable):
            raise found
        return found

    @property
    def window(self) -> Window | None:
        """The chunk that a repair holds, unless a change has invalidated it."""
        return self._window

    def hold(self, window: Window | None) -> None:
        """Apply the streamed changes to this chunk from now on."""
        self._window = window

    @property
    def warnings(self) -> Sequence[str]:
        """The source's lasting warnings, for the task's status."""
        return ()

    @property
    def views(self) -> Mapping[str, CatalogView | None] | None:
        """The database's views at the last call of `shapes`, by collection. None stands for what could not be read yet."""
        return {}

    @property
    def sequences(self) -> Mapping[str, CatalogSequence] | None:
        """The same for the sequences that no column owns."""
        return {}

    @abstractmethod
    def shapes(self) -> list[Shape]:
        """The captured tables, without the signal table."""

    def logical_shapes(self) -> list[Shape]:
        """Like `shapes`, but without the facts that TRUNCATE or routine maintenance changes."""
        return self.shapes()

    @abstractmethod
    def builder(self, table: Table) -> ChangeEvents:
        """The builder for a table's current definition. Raises ConnectError or UnreadableTable."""

    @abstractmethod
    def log_end(self) -> LogPosition:
        """A position after every transaction that a query has seen."""

    def commit_end(self) -> LogPosition:
        """Like `log_end`, but it leaves an idle database alone."""
        return self.log_end()

    def durable_end(self) -> LogPosition:
        """A position after every commit that the log has on disk. It never writes to the database."""
        return self.log_end()

    @abstractmethod
    def stream_position(self) -> LogPosition | None:
        """The polls have returned every transaction that committed before this position. None without a connection."""

    @abstractmethod
    def position_text(self, position: LogPosition) -> str: ...

    @abstractmethod
    def snapshot_setback(self, offset: Mapping[str, Any]) -> str:
        """Why streaming cannot continue from the running snapshot, with the remedy, if so. `offset` is that of one of its records."""

    @abstractmethod
    def time_zone(self) -> str:
        """The time zone in which the database's sessions start."""

    @abstractmethod
    def identity(self) -> str:
        """See `odradek.changes.database_identity`."""

    @abstractmethod
    def examine_collations(self, names: Collection[str], known: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
        """Describe those that are not `known` from this server. It blocks, but uses its own connection, and raises ConnectError."""

    @abstractmethod
    def definitions_version(self) -> object:
        """It changes with every DDL statement that does not appear in `news`, and is much cheaper than `shapes`."""

    @abstractmethod
    def read_whole(self, table: Table, condition: str) -> WholeTable | None:
        """Those that match any `condition`. They include every streamed change. None if one is not visible yet. Raises UnreadableTable."""

    def note_unlogged_changes(self) -> None:
        """Report the tables whose rows the last poll has changed through foreign keys or DDL, without events. It follows `shapes`."""
        return

    @abstractmethod
    def has_passed(self, position: LogPosition) -> bool:
        """Whether the polls have returned every change before the position, and no part of an unfinished transaction."""

    @abstractmethod
    def read_chunk(self, request: Request, keys: KeyRange) -> ColumnChunk | None:
        """Like `ChunkSource.read`, but the rows include every streamed change. It raises TableBusy while one is not visible yet."""

    def read_window(self, progress: Progress, size: int) -> tuple[Window, Progress] | None:
        """The next chunk, to be held. None if the table is busy. Raises UnreadableTable."""
        try:
            return self._windows.read(self.read_chunk, progress, size)
        except TableBusy as error:
            if str(error) != self._busy_reason:
                self._busy_reason = str(error)
                log.info("a repair is waiting for the database", extra={"table": str(progress.current), "reason": self._busy_reason})
            return None

    @abstractmethod
    def _source(self, table: Table, time_us: int) -> dict[str, Any]: ...

    def source(self, table: Table) -> dict[str, Any]:
        """The `source` of an event at the current position of the stream."""
        return self._source(table, time.time_ns() // 1_000)

    @property
    def is_awaited_passed(self) -> bool:
        if self.control.barrier is not None and self.has_passed(self.control.barrier):
            return True
        if self.control.snapshot_turn is not None and self.has_passed(self.control.snapshot_turn):
            return True
        return self.control.awaited is not None and self.has_passed(self.control.awaited)

    def needs_repair(self, table: Table, reason: str) -> None:
        """Report that rows have changed without events. Case is ignored, as MySQL may do in a statement."""
        self.news.note_reason(table, reason)

    def on_unconvertible(self, builder: ChangeEvents, error: UnconvertibleValue) -> None:
        """The caller skips the row if this returns, which leaves it to a repair. Raises UnconvertibleValue otherwise."""
        if not (self.control.can_suspend and builder.key_schema is not None):
            raise UnconvertibleValue(f"{error} {STOP_REASON}") from error
        count_loss(Loss.CHANGE)
        self.news.note_failure(str(builder.table), str(error))

    def on_undecodable(self, table: Table, error: ConnectError) -> None:
        """The caller skips the table's changes or rows if this returns, which leaves them to a repair. Raises the error otherwise."""
        if not self.settings.table_catalog:
            raise error
        count_loss(Loss.CHANGE)
        self.news.note_failure(str(table), str(error))

    def on_change(self, builder: ChangeEvents, operation: str, before: Values | None, after: Values | None) -> None:
        """Call it for each change while a `window` is held."""
        window = self._window
        if window is not None and window.holds(builder.table) and not window.apply(builder, operation, before, after):
            self._window = None

    def repairs_truncate(self, builder: ChangeEvents) -> bool:
        """Whether the deletes of a repair replace the table's TRUNCATE event, which has no key."""
        return self.settings.topic_repair and (builder.key_schema is not None or str(builder.table) in self.control.compacted)

    def withholds(self, keyless: ChangeEvents) -> bool:
        """Whether to leave a change without a key to a repair, because the table's topic would reject it."""
        if keyless.has_row_keys or str(keyless.table) not in self.control.compacted:
            return False
        count_loss(Loss.CHANGE)
        self.needs_repair(keyless.table, "it had no key")
        return True
