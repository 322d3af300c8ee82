"""What a statement returns: rows that are still being produced, or a finished answer."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, final

from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding, reject_faults
from odradek.sql.language.dialect import KSQLDB
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row

if TYPE_CHECKING:
    from odradek.sql.language.catalog.shown_names import ShownNames

# Odradek's library lists in this header what it accepts from /query, in addition to what earlier releases do.
FEATURES_HEADER: Final = "x-odradek-features"
# Progress lines, and then also an error, before the result's header.
EARLY_PROGRESS: Final = "early-progress"
# Arrow batches in place of an ad hoc query's rows. The number must change if `duck.storage` changes a type.
ARROW_BATCHES: Final = "arrow-1"
# In a request and in the response to a query: the session's `ksql.session.position`. An earlier release ignores it.
POSITION_HEADER: Final = "x-odradek-position"
_NUMBER: Final = re.compile(r"[0-9,]+")


class Tombstone(tuple[Any, ...]):
    """A row of a push query that deletes its key from a table. Its other columns are None."""

    __slots__ = ()


class _Stopped(SqlError):
    """Ends the work on a batch of a push query that was stopped without an error."""


class Batches(Protocol):
    def __anext__(self) -> Awaitable[list[Row]]: ...

    def aclose(self) -> Awaitable[None]: ...


@final
class Rows:
    """The result of SELECT or PRINT, in batches. The query advances only while it is read, so a slow reader costs no memory.

    A push query yields an empty batch about once a second while it is idle. `warnings` is complete after the last batch.
    """

    def __init__(
        self,
        columns: Sequence[Column],
        batches: AsyncGenerator[list[Row]],
        query_id: str = "",
        is_push: bool = False,
        warnings: list[str] | None = None,
    ) -> None:
        self.columns = tuple(columns)
        self.dialect = KSQLDB
        self.query_id = query_id
        self.is_push = is_push
        self.warnings = [] if warnings is None else warnings
        # PRINT has a single column, whose values are lines of text.
        self.is_text = False
        self.may_have_tombstones = False
        # Set by a protocol that cannot show tombstones. They are then omitted, and the first one is a fault with this text.
        self.tombstone_fault: str | None = None
        # All rows, if they were known from the start.
        self.complete: list[Row] | None = None
        # The text with which ksqlDB's HTTP API ends this query's result, if any.
        self.final_message: str | None = None
        self.on_close: list[Callable[[], object]] = []
        # An ad hoc query sets these. The first implements `settle`. After a call of the second, each batch holds one Arrow table
        # with the types of `duck.storage`. The third interrupts the work on a batch.
        self.find_columns: Callable[[], Awaitable[Sequence[Column]]] | None = None
        self.use_arrow: Callable[[], None] | None = None
        self.interrupt: Callable[[], None] = lambda: None
        # Also for an ad hoc query: computes the start of the result, and returns the warnings up to there.
        self.look_ahead: Callable[[], Awaitable[list[str]]] | None = None
        # Whether any batch may hold one such table instead of rows.
        self.accepts_tables = False
        # Raises SqlError once the user may no longer read the result.
        self.authorize: Callable[[], None] = lambda: None
        # Only in the standard dialect. It applies to the errors, and to the warnings that are taken.
        self.shown_names: ShownNames | None = None
        # Whether a fault is an error.
        self.rejects_faults = False
        # Reports the findings about the sources. It runs after the last batch, and after each one of a push query.
        self.verify: Callable[[], Awaitable[None]] | None = None
        self._batches: Batches = batches
        self._taken_warnings = 0
        self.is_stopped = self._is_reading = False
        self._error: Exception | None = None

    @classmethod
    def of(cls, columns: Sequence[Column], rows: list[Row], query_id: str = "") -> Rows:
        """Wrap a finished result."""

        async def batches() -> AsyncGenerator[list[Row]]:
            yield rows

        result = cls(columns, batches(), query_id)
        result.complete = rows
        return result

    def replace_batches(self, batches: Batches) -> Batches:
        """Return the previous source of the batches."""
        previous, self._batches = self._batches, batches
        return previous

    def accept_tables(self) -> None:
        """For a reader that handles both kinds of batch."""
        self.accepts_tables = True
        if self.use_arrow is not None:
            self.use_arrow()

    async def settle(self) -> None:
        """Read ahead, so that inferred types can widen. Call this before using `columns`; otherwise a narrow type is an error."""
        find, self.find_columns = self.find_columns, None
        try:
            self.columns = self.columns if find is None else tuple(await find())
        except BaseException as error:
            await self._close_after(error)
            raise

    async def _close_after(self, error: BaseException) -> None:
        if self.shown_names is not None and isinstance(error, SqlError):
            self.shown_names.in_error(error)
        await self.close()

    @property
    def shown_columns(self) -> tuple[Column, ...]:
        """The columns under their dialect's names. JSON objects and data frames need unique ones, so a repeated name gets a suffix."""
        return unique_standard_names(self.columns) if self.dialect.is_standard else self.columns

    def report(self, findings: Sequence[Finding]) -> None:
        """Add the findings to the warnings. Raises IncompleteResult for a fault, unless the reader accepts those."""
        if self.rejects_faults:
            reject_faults(findings)
        # A push query reports again and again, so its warnings appear once even if their numbers change.
        shown = {_NUMBER.sub("", text) if self.is_push else text for text in self.warnings}
        for finding in findings:
            if (_NUMBER.sub("", finding.text) if self.is_push else finding.text) not in shown:
                self.warnings.append(finding.text)

    def take_warnings(self) -> list[str]:
        """Return the warnings that were added since the last call."""
        new, self._taken_warnings = self.warnings[self._taken_warnings :], len(self.warnings)
        return new if self.shown_names is None else list(map(self.shown_names.in_text, new))

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> list[Row]:
        try:
            if self.is_stopped:
                raise self._error or StopAsyncIteration
            self._is_reading = True
            try:
                batch = await anext(self._batches, None)
                if self.verify is not None and (batch is None or self.is_push):
                    await self.verify()
                if batch is None:
                    raise StopAsyncIteration
                self.authorize()
                return self._without_unshown_tombstones(batch)
            except SqlError as error:
                raise self._error or (StopAsyncIteration if isinstance(error, _Stopped) else error) from error.__cause__
            finally:
                self._is_reading = False
        except BaseException as error:
            await self._close_after(error)
            raise

    def _without_unshown_tombstones(self, batch: list[Row]) -> list[Row]:
        if self.tombstone_fault is None or not self.is_push:
            return batch
        shown = [row for row in batch if not isinstance(row, Tombstone)]
        if len(shown) < len(batch):
            self.report([Finding(self.tombstone_fault, INCOMPLETE)])
        return shown

    def check(self) -> None:
        """Raise the error with which the result was stopped. Stop it first if its user has lost access."""
        try:
            if self._error is None:
                self.authorize()
        except SqlError as error:
            self.stop(error)
        if self._error is not None:
            raise self._error

    def check_running(self) -> None:
        """A query calls this during a long batch, to end it early."""
        if self.is_stopped:
            raise _Stopped("The query was stopped.")

    def stop(self, error: Exception | None = None) -> None:
        """End the result after the current batch, with `error` if that is given. Any task may call this."""
        self.is_stopped, self._error = True, error
        self.interrupt()

    async def close(self) -> None:
        """Cancel the query and release its resources. If another task is waiting for a batch, that task releases them."""
        self.is_stopped = True
        if self._is_reading:
            return
        self._is_reading = True
        try:
            await self._batches.aclose()
        finally:
            self._is_reading = False
            while self.on_close:
                self.on_close.pop()()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def unique_standard_names(columns: Sequence[Column]) -> tuple[Column, ...]:
    labels = {column.standard_name for column in columns}
    shown: dict[str, Column] = {}
    for column in columns:
        name, suffix = column.standard_name, 0
        while name in shown or (suffix and name in labels):
            suffix += 1
            name = f"{column.standard_name}_{suffix}"
        shown[name] = replace(column, name=name)
    return tuple(shown.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The result of any other statement. `entity` is ksqlDB's JSON, and `columns` and `rows` present it as a table."""

    tag: str
    entity: dict[str, Any] | None = None
    message: str = ""
    columns: tuple[Column, ...] = ()
    rows: list[Row] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
