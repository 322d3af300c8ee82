"""What a sink connector implements to keep copies of relations. Its class method `row_target` returns a `RowTarget`.

A sink has one task, which never calls two methods concurrently. After any exception other than `CannotAlter`, it closes the target, and
later opens a new one and continues from the stored states. So every method must be safe to repeat after a crash at any point.

Other programs can write the same target. A write changes only the columns or fields of its table, in the rows with its keys.

Every outside call needs a deadline. Raise `RetriableError` for an outage, and `ConnectError` with a remedy for anything else.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, ClassVar, NamedTuple

from odradek.changes.rows import Key, Row, RowBatch, Table, TableChange, TableName
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.prerequisites import Obstacle


class CannotAlter(ConnectError):
    """The target cannot make a change in place, and has changed nothing. The sink calls `rebuild` instead."""


class TableFailed(ConnectError):
    """`flush` has failed because of one table. The sink blocks that table, and writes the others without it."""

    def __init__(self, table: TableName, problem: str) -> None:
        super().__init__(problem)
        self.table = table


class StoredCopy(NamedTuple):
    """A table, an index or a key prefix that exists in the target. `state` is None unless a sink has stored one with it."""

    state: str | None
    has_rows: bool
    # Whether constraints tie it to other tables, so that even its first copy has to be part of one transaction with theirs.
    is_linked: bool = False
    # The target's ids of this table and of those that its constraints tie it to. Without them, all linked tables count as one group.
    links: frozenset[int] = frozenset()


class Rejection(NamedTuple):
    """A row that was not written, because the target cannot store one of its values. `problem` names the column, but quotes no value."""

    key: Key
    problem: str


class LateRejection(NamedTuple):
    """A change that `flush` could not apply. `batch` counts the table's batches since the last flush, from 0.

    `position` is its index in that batch's `deletes` or `upserts`.
    """

    batch: int
    is_delete: bool
    position: int
    problem: str


class RebuildLoss(NamedTuple):
    """A rebuild would delete the rows of `table`, or clear values in all of them. It would lose the values of `added_columns` too."""

    table: Table
    added_columns: Sequence[str] = ()


class RowTarget(ABC):
    """A copy's *state* is ASCII text of a few kilobytes, which has its owner, its columns and its offsets. Only the sink reads it."""

    # Whether `commit` makes all writes since the last one visible together. Such a target gets whole source transactions.
    is_transactional: ClassVar[bool] = False
    # False for a target that has neither states nor rows to read back. Connect then stores the states, and `inspect` is not called.
    is_readable: ClassVar[bool] = True
    # Whether it implements `find`. Otherwise, only a whole comparison reveals a restore that has kept the state.
    finds_rows: ClassVar[bool] = False
    # Whether `alter` gives the existing rows the `defaults` of added columns. Otherwise, the sink writes all rows again.
    fills_added_columns: ClassVar[bool] = False
    # The minimum time between two commits. The sink continues to write meanwhile, unless the target is transactional.
    commit_interval_s: ClassVar[float] = 1.0

    async def open(self) -> None:  # noqa: B027
        """Called once, before any other method except `location`. It must not change the target."""

    async def close(self) -> None:  # noqa: B027
        """Called once, even if `open` has failed. It may discard the writes since the last commit."""

    @abstractmethod
    def location(self, name: TableName) -> str:
        """The copy's name in the target, for messages. Two tables with the same location conflict."""

    async def identity(self) -> str:
        """For a database that a source can follow, the same text as `CatalogSource.identity`."""
        return ""

    @abstractmethod
    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        """Why these tables could not be created or written, such as a missing privilege or a type that the target lacks.

        It runs before the sink is created, and leaves nothing behind. Some of the tables may exist; the caller decides about those.
        """

    @abstractmethod
    async def inspect(self, name: TableName) -> StoredCopy | None:
        """None if nothing has this name. The sink also calls it every few seconds, to notice a copy that was dropped or emptied."""

    async def other_columns(self, table: Table) -> list[str]:
        """The columns of an existing table that its relation lacks, if a takeover would keep their values."""
        return []

    async def column_problem(self, table: Table) -> str:
        """Which column of a copy would now change the values that the sink writes, with the remedy. The sink checks that regularly."""
        return ""

    @abstractmethod
    async def create(self, table: Table, state: str) -> None:
        """Create an empty copy together with its state."""

    @abstractmethod
    async def take_over(self, table: Table, state: str) -> None:
        """Make an existing table able to store these rows, and store the state. The sink then writes all rows, and deletes the others."""

    async def alter(self, change: TableChange, state: str) -> None:
        """Rename the table, or add, drop, rename or widen columns, and store the state. The key has the same columns."""
        raise CannotAlter("the target cannot alter a table")

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        """None if `rebuild` keeps all rows. Otherwise the sink calls it only if the copy has no data of another program."""
        return RebuildLoss(change.old, await self.other_columns(change.old))

    def field_names(self, table: Table) -> list[str]:
        """The names under which the target stores the columns."""
        return [column.name for column in table.columns]

    @abstractmethod
    async def rebuild(self, change: TableChange, state: str) -> None:
        """Give the copy any other name, columns and key, and store the state. It may lose any rows, because the sink writes all again."""

    @abstractmethod
    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        """Apply or buffer the changes, after those of the earlier batches. The sink reports and retries a rejected row."""

    async def flush(self) -> Mapping[TableName, Sequence[LateRejection]]:
        """Called before each `commit`. A transactional target can apply its buffered changes, and return those that do not fit."""
        return {}

    @abstractmethod
    async def commit(self, states: Mapping[TableName, str]) -> None:
        """Make all writes durable and visible to `scan`, and then store the states that have changed.

        If another task has replaced one of those states since this object has read or stored it, raise RetriableError.
        """

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        """Yield batches of keys with their stored rows, in any order. `write` must accept each key as a delete.

        The sink writes and commits between two batches. A key that it does not write meanwhile must occur at least once.
        """
        raise ConnectError("the target cannot be read")
        yield

    async def scan_keys(self, table: Table) -> AsyncGenerator[Sequence[Key]]:
        """The keys that `scan` yields."""
        async with aclosing(self.scan(table)) as batches:
            async for rows in batches:
                yield [key for key, _ in rows]

    def can_find(self, table: Table) -> bool:
        """Whether `find` supports this table's key."""
        return self.finds_rows

    async def find(self, table: Table, keys: Sequence[Key]) -> Sequence[tuple[Key, Any]]:
        """What `scan` would yield for a few dozen keys, without reading the other rows. All writes are committed."""
        raise ConnectError("the target cannot find rows by key")

    def stored_form(self, table: Table) -> Callable[[Row], Any] | None:
        """From a row to what `scan` yields for it. With None, `scan` yields rows.

        Forms consist of scalars, lists, tuples and dicts. Decimals are compared by value, and dicts regardless of their order.
        The function raises ValueError for a row that `write` would reject.
        """
        return None
