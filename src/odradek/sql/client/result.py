"""The result of a statement in the library."""

from __future__ import annotations

import threading
import warnings
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, tzinfo
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Self, final

from odradek.base.errors import Misuse
from odradek.base.install_hint import import_hint
from odradek.sql.errors import SqlError
from odradek.sql.json_values import row_to_python
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Answer, Tombstone

if TYPE_CHECKING:
    import pyarrow as pa

# The shell's JSON output has the same key.
_TOMBSTONE: Final = "_tombstone"


@final
class Result:
    """Iterate over it once for its rows, which are tuples. A query runs only while it is read, and `close` cancels it.

    `message` and `entity` are the text and ksqlDB's JSON for a statement that is not a query. `warnings` is complete after the last row.
    """

    def __init__(
        self,
        columns: Sequence[Column],
        batches: Iterator[list[Row]],
        *,
        close: Callable[[], None] = lambda: None,
        interrupt: Callable[[], None] | None = None,
        warnings: list[str] | None = None,
        is_push: bool = False,
        is_text: bool = False,
        use_arrow: Callable[[], None] | None = None,
        zone: tzinfo = UTC,
    ) -> None:
        self.columns = tuple(columns)
        self.warnings = [] if warnings is None else warnings
        self.is_push = is_push
        self.is_text = is_text
        self.zone = zone
        self.message = ""
        self.entity: dict[str, Any] | None = None
        self._use_arrow = use_arrow
        self._batches = batches
        self._close: Callable[[], None] | None = close
        # Ends the wait for a batch, if `close` must not run during it.
        self._interrupt = interrupt
        # It is reentrant because a signal handler may call `close`.
        self._lock = threading.RLock()
        self._is_reading = self._is_closed = False

    @classmethod
    def of(cls, answer: Answer) -> Result:
        result = cls(answer.columns, iter([answer.rows]), warnings=answer.warnings)
        result.message, result.entity = answer.message, answer.entity
        return result

    @property
    def names(self) -> list[str]:
        return [column.name for column in self.columns]

    def raw_batches(self) -> Iterator[list[Row]]:
        """Yield rows in the engine's representation, where times are numbers. A batch of a push query can be empty."""
        try:
            while (batch := self._next_batch()) is not None:
                yield batch
        finally:
            self.close()

    def _next_batch(self) -> list[Row] | None:
        with self._lock:
            if self._is_closed:
                return None
            self._is_reading = True
        try:
            batch = next(self._batches, None)
        except SqlError:
            if not self._is_closed:
                raise
            batch = None
        finally:
            with self._lock:
                self._is_reading = False
        if self._is_closed and not self.is_push:
            raise SqlError("The result was closed while it was being read, so it is incomplete.")
        return batch

    def __iter__(self) -> Iterator[Row]:
        """A row that deletes a table's key is a `Tombstone`."""
        convert = row_to_python(self.columns, self.zone)
        for batch in self.raw_batches():
            yield from map(convert, batch)

    def fetchall(self) -> list[Row]:
        """Return all rows. For a push query, this returns only at its LIMIT."""
        return list(self)

    def dicts(self) -> Iterator[dict[str, Any]]:
        """Yield each row as a dictionary. A row that deletes a table's key also has `"_tombstone": True`."""
        names = self.names
        for row in self:
            values = dict(zip(names, row, strict=True))
            if len(values) < len(names) and any(values[name] != value for name, value in zip(names, row, strict=True)):
                warnings.warn("several columns have the same name, and dicts() keeps only the last; rename them with AS", stacklevel=2)
            if type(row) is Tombstone:
                values[self._tombstone_name()] = True
            yield values

    def _tombstone_name(self) -> str:
        if _TOMBSTONE in self.names:
            raise Misuse(f"the column {_TOMBSTONE} hides the mark of a deleted row; rename it with AS")
        return _TOMBSTONE

    def to_arrow(self, *, tombstones: bool | None = None) -> pa.Table:
        """Return all rows. This needs pyarrow.

        With `tombstones=True`, the boolean column `_tombstone` marks the rows that delete a key. Otherwise they are omitted, with a
        warning unless `tombstones` is False.
        """
        with import_hint("to_arrow", "tables"):
            import pyarrow as pa

            from odradek.sql.engines.duck.arrow_results import from_rows, from_storage, result_table

        is_tombstone: list[bool] = []
        if self._use_arrow is not None:
            self._use_arrow()
            tables = [from_storage(one, self.columns) for batch in self.raw_batches() for one in batch]
            is_tombstone = [False] * sum(map(len, tables)) if tombstones else []
        else:
            tables = []
            for batch in filter(None, self.raw_batches()):
                tables.append(from_rows(batch, self.columns))
                is_tombstone += (type(row) is Tombstone for row in batch)
        table = result_table(tables, self.columns, self.zone)
        if tombstones:
            return table.append_column(pa.field(self._tombstone_name(), pa.bool_()), pa.array(is_tombstone, pa.bool_()))
        if not any(is_tombstone):
            return table
        if tombstones is None:
            warnings.warn("the result omits the rows that delete a key; pass tombstones=True to keep them, or False", stacklevel=2)
        return table.filter([not is_removal for is_removal in is_tombstone])

    def to_pandas(self, *, tombstones: bool | None = None) -> Any:
        """Return all rows as a pandas DataFrame with Arrow's types, so that integers stay exact beside NULLs. This needs pandas."""
        return self.to_arrow(tombstones=tombstones).to_pandas(types_mapper=import_module("pandas").ArrowDtype)

    def to_polars(self, *, tombstones: bool | None = None) -> Any:
        """Return all rows as a Polars DataFrame. This needs Polars."""
        with import_hint("to_polars", "tables"):
            from odradek.sql.engines.duck.arrow_results import without_wide_decimals

        return import_module("polars").from_arrow(without_wide_decimals(self.to_arrow(tombstones=tombstones)))

    def close(self) -> None:
        """Cancel the query. If another thread is waiting for rows, a push query ends there, and any other raises SqlError."""
        with self._lock:
            self._is_closed = True
            if self._is_reading and self._interrupt is not None:
                # The reader releases the connection.
                self._interrupt()
                return
            close, self._close = self._close, None
        if close is not None:
            close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
