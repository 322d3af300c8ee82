"""Finds the new rows of a table or query by an incrementing column, a timestamp, or both. Every call blocks.

With both, no row is skipped, whatever the batch size. With a timestamp alone, rows with the same timestamp belong together: the offset
passes a timestamp only with the last of its rows, so a restart repeats rows rather than losing them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from typing import TYPE_CHECKING, Any, Final, final

from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.data.logical_types import milliseconds_of, timestamp_of
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Connection

Row = Mapping[str, Any]
_SQLITE_FORMAT: Final = "%Y-%m-%d %H:%M:%f"
_ROUNDED: Final = "odradek_moment"


@dataclass(frozen=True, slots=True)
class Position:
    """The read position. The stored source offset uses the field names of Confluent's connector."""

    incrementing: int | None = None
    timestamp: datetime | None = None

    @classmethod
    def read(cls, stored: Mapping[str, Any]) -> Position:
        """Parse a stored source offset."""
        milliseconds, nanoseconds = stored.get("timestamp"), stored.get("timestamp_nanos")
        moment = None if milliseconds is None else timestamp_of(int(milliseconds))
        if moment is not None and nanoseconds is not None:
            moment = moment.replace(microsecond=int(nanoseconds) // 1_000)
        return cls(stored.get("incrementing"), moment)

    def as_json(self) -> dict[str, int]:
        """The source offset to store."""
        found = {} if self.incrementing is None else {"incrementing": self.incrementing}
        if self.timestamp is not None:
            found |= {"timestamp": milliseconds_of(self.timestamp), "timestamp_nanos": self.timestamp.microsecond * 1_000}
        return found


@final
class NewRows:
    """Queries the new rows of the table or query that `everything` selects."""

    def __init__(
        self,
        everything: Any,
        decode: Callable[[Sequence[Any]], dict[str, Any]],
        number: Any,
        moments: Sequence[Any],
        values: ColumnValues,
        *,
        count_max: int,
        delay: timedelta,
        is_sqlite: bool,
    ) -> None:
        """`number` is the incrementing column and `moments` are the timestamp columns, if the mode uses them."""
        self._everything = everything
        self._decode = decode
        self._is_sqlite = is_sqlite
        self._number = number
        self._moments = moments
        self._values = values
        self._count_max = count_max
        self._delay = delay
        if moments:
            self._moment = moments[0] if len(moments) == 1 else sqlalchemy.func.coalesce(*moments)
        if moments and is_sqlite:
            # SQLite stores timestamps as text in several formats, so SQLite itself must normalize and round them.
            self._moment = sqlalchemy.func.strftime(_SQLITE_FORMAT, self._moment, type_=sqlalchemy.String())
            self._everything = everything.add_columns(self._moment.label(_ROUNDED))

    def after(self, connection: Connection, position: Position, now: datetime) -> tuple[list[tuple[Row, Position]], bool]:
        """Return the next rows, each with the position after it, and whether more rows are available."""
        statement = self._everything
        if not self._moments:
            statement = statement.where(self._number.is_not(None)).order_by(self._number)
            if position.incrementing is not None:
                statement = statement.where(self._is_past(position.incrementing))
            rows = self._fetched(connection, statement.limit(self._count_max))
            return [(row, Position(int(row[self._number.name]))) for row in rows], len(rows) == self._count_max
        statement = statement.where(self._moment < self._bound(now - self._delay))
        found, is_more = (self._by_moment if self._number is None else self._by_both)(connection, statement, position)
        return [({name: value for name, value in row.items() if name != _ROUNDED}, behind) for row, behind in found], is_more

    def _by_both(self, connection: Connection, statement: Any, position: Position) -> tuple[list[tuple[Row, Position]], bool]:
        if position.timestamp is not None:
            last = self._bound(position.timestamp)
            is_later = sqlalchemy.true() if position.incrementing is None else self._is_past(position.incrementing)
            statement = statement.where(sqlalchemy.or_(sqlalchemy.and_(self._moment == last, is_later), self._moment > last))
        rows = self._fetched(connection, statement.order_by(self._moment, self._number).limit(self._count_max))
        return [(row, Position(int(row[self._number.name]), self._moment_of(row))) for row in rows], len(rows) == self._count_max

    def _by_moment(self, connection: Connection, statement: Any, position: Position) -> tuple[list[tuple[Row, Position]], bool]:
        if position.timestamp is not None:
            statement = statement.where(self._moment > self._bound(position.timestamp))
        rows = self._fetched(connection, statement.order_by(self._moment).limit(self._count_max))
        is_more = len(rows) == self._count_max
        if is_more:
            # More rows may have the last timestamp. Keep them together: defer them to the next batch, or fetch all of them now.
            last = self._moment_of(rows[-1])
            whole = [row for row in rows if self._moment_of(row) != last]
            rows = whole or self._fetched(connection, self._everything.where(self._moment == self._bound(last)))
        found, passed = [], position.timestamp
        for index, row in enumerate(rows):
            own = self._moment_of(row)
            if index + 1 == len(rows) or self._moment_of(rows[index + 1]) != own:
                passed = own
            found.append((row, Position(None, passed)))
        return found, is_more

    def _is_past(self, number: int) -> Any:
        return self._number > sqlalchemy.literal(number, sqlalchemy.BigInteger() if abs(number) < 1 << 63 else sqlalchemy.Numeric())

    def _fetched(self, connection: Connection, statement: Any) -> list[Row]:
        has_rounded = self._is_sqlite and bool(self._moments)
        return [self._decode(row) | ({_ROUNDED: row[-1]} if has_rounded else {}) for row in connection.execute(statement)]

    def _moment_of(self, row: Row) -> datetime:
        found = row[_ROUNDED] if self._is_sqlite else next(row[column.name] for column in self._moments if row[column.name] is not None)
        if isinstance(found, str):
            found = datetime.fromisoformat(found)
        if not isinstance(found, date):
            raise ConnectError(f"the timestamp column {self._moments[0].name} has a value that is not a finite timestamp")
        moment: datetime = self._values.from_column(found) if isinstance(found, datetime) else datetime.combine(found, time(), UTC)
        return moment

    def _bound(self, moment: datetime) -> Any:
        """A parameter to compare with the timestamp column. Its type must be the column's, or the server would apply its own time zone."""
        if self._is_sqlite:
            return self._values.fitted(moment, sqlalchemy.DateTime()).isoformat(" ", "milliseconds")
        column_type = self._moments[0].type
        if not isinstance(column_type, sqlalchemy.DateTime | sqlalchemy.Date):
            column_type = sqlalchemy.DateTime()
        return sqlalchemy.literal(self._values.fitted(moment, column_type), column_type)
