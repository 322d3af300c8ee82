"""Finds the new rows of a table or query by an incrementing column, a timestamp, or both. Every call blocks.

Rows can share a position, as those of a join do. Such rows come in one batch, and the offset passes the position only with the last of
them, so a restart repeats rows rather than losing them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final, final

from odradek.connect.connectors.jdbc.selections import Selection
from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.data.logical_types import milliseconds_of, timestamp_of
from odradek.connect.databases.library import sqlalchemy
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

    def __lt__(self, other: Position) -> bool:
        """For the positions of the rows of one table."""
        return (self.timestamp, self.incrementing) < (other.timestamp, other.incrementing)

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


def database_time(connection: Connection, zone: tzinfo) -> datetime:
    """The time by the clock that stamps the rows. If the worker's clock were ahead of it, rows could still appear before the offset."""
    if connection.dialect.name == "sqlite":
        return datetime.now(UTC)
    clocks: list[Any] = [sqlalchemy.func.current_timestamp()]
    if connection.dialect.name in ("mysql", "mariadb"):
        clocks.append(sqlalchemy.func.utc_timestamp())
    times: Sequence[datetime] = connection.execute(sqlalchemy.select(*clocks)).one()
    # If `db.timezone` is not the zone of a MySQL server, either clock may have stamped the rows. The earlier one is safe for both.
    return min(one.replace(tzinfo=one.tzinfo or default).astimezone(UTC) for one, default in zip(times, (zone, UTC), strict=False))


@final
class NewRows:
    """Queries the new rows of the table or query of a selection."""

    def __init__(
        self,
        selection: Selection,
        number: Any,
        moments: Sequence[Any],
        values: ColumnValues,
        *,
        count_max: int,
        delay: timedelta,
        is_sqlite: bool,
    ) -> None:
        """`number` is the incrementing column and `moments` are the timestamp columns, if the mode uses them."""
        self._selection = selection
        everything = self._everything = selection.everything
        self._position_selection = selection.only({column.name for column in (number, *moments) if column is not None})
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
            stored = self._moment
            self._moment = sqlalchemy.func.strftime(_SQLITE_FORMAT, stored, type_=sqlalchemy.String())
            self._unreadable = everything.where(stored != sqlalchemy.literal_column("''"), self._moment.is_(None)).exists().select()
            self._everything = everything.add_columns(self._moment.label(_ROUNDED))

    def has_unreachable_rows(self, connection: Connection) -> bool:
        """Whether a row has no position, so that it is never read."""
        columns = self._order()
        return connection.execute(self._everything.where(sqlalchemy.or_(*(one.is_(None) for one in columns))).limit(1)).first() is not None

    @property
    def incrementing_column(self) -> str | None:
        """Its name, if it alone determines the position."""
        return None if self._moments else str(self._number.name)

    @property
    def zoneless_column(self) -> str | None:
        """The name of a timestamp column whose values have no time zone."""
        return next((str(column.name) for column in self._moments if not getattr(column.type, "timezone", False)), None)

    def newest(self, connection: Connection, position: Position) -> Position | None:
        """The position of the last row that `after` would return now, in any batch."""
        statement = self._readable(connection).where(self._is_after(position))
        found = self._fetched(connection, statement.order_by(*(column.desc() for column in self._order())).limit(1))
        return found[0][1] if found else None

    def consecutive(self, connection: Connection, position: Position) -> tuple[list[tuple[Row, Position]], bool]:
        """Like `after`, but only up to the first gap in the incrementing column. No open transaction can have a row among those."""
        if self._moments or position.incrementing is None:
            return [], False
        batch, has_more = self.after(connection, position)
        previous = position.incrementing
        for index, (row, _) in enumerate(batch):
            number = self._number_of(row, connection.dialect.name)
            if number > previous + 1:
                return batch[:index], False
            previous = number
        return batch, has_more

    def count(self, connection: Connection, start: Position, end: Position) -> int:
        """The number of rows after `start`, up to and including `end`."""
        if start == end:
            return 0
        statement = self._between(start, end).with_only_columns(sqlalchemy.func.count(), maintain_column_froms=True)
        return int(connection.scalar(statement))

    def positions(self, connection: Connection, start: Position, end: Position, count_max: int) -> list[Position]:
        """The position of each row after `start`, up to and including `end`, in any order."""
        if start == end:
            return []
        columns = list(self._position_selection.everything.selected_columns)
        if self._moments and self._is_sqlite:
            columns.append(self._moment)
        found = connection.execute(self._between(start, end).with_only_columns(*columns).limit(count_max))
        return [self._position_of(self._position_selection.decode(raw), raw, connection.dialect.name) for raw in found]

    def at(self, connection: Connection, position: Position) -> list[Row]:
        return [row for row, _ in self._fetched(connection, self._everything.where(self._is_at(position)))]

    def _between(self, start: Position, end: Position) -> Any:
        has_position = (column.is_not(None) for column in self._order())
        return self._everything.where(*has_position, self._is_after(start), sqlalchemy.not_(self._is_after(end)))

    def _readable(self, connection: Connection) -> Any:
        statement = self._everything
        if self._number is not None:
            statement = statement.where(self._number.is_not(None))
        if self._moments:
            statement = statement.where(self._moment < self._bound(self._end(database_time(connection, self._values.zone))))
        return statement

    def _order(self) -> list[Any]:
        return ([self._moment] if self._moments else []) + ([] if self._number is None else [self._number])

    def after(self, connection: Connection, position: Position, until: Position | None = None) -> tuple[list[tuple[Row, Position]], bool]:
        """Return the next rows, each with the position after it, and whether more rows are available. `until` is inclusive."""
        statement, order = self._readable(connection), self._order()
        if until is not None and until.timestamp is not None:
            statement = statement.where(self._moment <= self._bound(until.timestamp))
        elif until is not None and until.incrementing is not None:
            statement = statement.where(self._number <= _number_parameter(until.incrementing))
        # One more row shows whether the batch would separate rows with the same position.
        found = self._fetched(connection, statement.where(self._is_after(position)).order_by(*order).limit(self._count_max + 1))
        # A column of Unix times matches no condition, so the task would run without ever reading a row.
        if not found and self._is_sqlite and self._moments and position.timestamp is None and connection.scalar(self._unreadable):
            raise ConnectError(
                f"the timestamp column {self._moments[0].name} has a value that is not in ISO 8601: "
                "convert it in a query or a view, for example with datetime(COLUMN, 'unixepoch')"
            )
        has_more = len(found) > self._count_max
        if has_more:
            # Defer the rows of the last position to the next batch, or fetch all of them if there are no others.
            last = found[-1][1]
            found = [one for one in found if one[1] != last] or self._fetched(connection, statement.where(self._is_at(last)))
        batch = []
        for index, (row, own) in enumerate(found):
            if index + 1 == len(found) or found[index + 1][1] != own:
                position = own
            batch.append((row, position))
        return batch, has_more

    def _end(self, now: datetime) -> datetime:
        """The earliest timestamp that a new row can still get. Only rows before it are read, so that the offset never passes a new row."""
        zone, column_type = self._values.zone, self._moments[0].type
        # Many columns hold whole seconds, so the current second is incomplete.
        end = (now - self._delay).replace(microsecond=0).astimezone(zone)
        if isinstance(column_type, sqlalchemy.Date):
            return datetime.combine(end.date(), time(), zone if self._is_sqlite else UTC)
        if getattr(column_type, "timezone", False):
            return end
        # Local times occur twice when daylight saving time ends. Their rows wait until the second occurrence is over.
        first, second = (end.replace(fold=fold).astimezone(UTC) for fold in (0, 1))
        return first - (second - first)

    def _is_after(self, position: Position) -> Any:
        is_past = sqlalchemy.true()
        if self._number is not None and position.incrementing is not None:
            is_past = self._number > _number_parameter(position.incrementing)
        if not self._moments:
            return is_past
        if position.timestamp is None:
            return sqlalchemy.true()
        last = self._bound(position.timestamp)
        if self._number is None:
            return self._moment > last
        return sqlalchemy.or_(sqlalchemy.and_(self._moment == last, is_past), self._moment > last)

    def _is_at(self, position: Position) -> Any:
        conditions = [] if position.incrementing is None else [self._number == _number_parameter(position.incrementing)]
        if position.timestamp is not None:
            conditions.append(self._moment == self._bound(position.timestamp))
        return sqlalchemy.and_(*conditions)

    def _fetched(self, connection: Connection, statement: Any) -> list[tuple[Row, Position]]:
        """The rows, each with its own position."""
        found: list[tuple[Row, Position]] = []
        for raw in connection.execute(statement):
            row = self._selection.decode(raw)
            found.append((row, self._position_of(row, raw, connection.dialect.name)))
        return found

    def _position_of(self, row: Row, raw: Sequence[Any], dialect: str) -> Position:
        number = None if self._number is None else self._number_of(row, dialect)
        return Position(number, self._moment_of(row, raw) if self._moments else None)

    def _number_of(self, row: Row, dialect: str) -> int:
        found = row[self._number.name]
        # Text sorts "10" before "9", which would skip rows. PostgreSQL rejects the comparison, except for types such as `oid`.
        is_text = isinstance(found, str | bytes) and dialect != "postgresql"
        if is_text or (isinstance(found, float | Decimal) and found != int(found)):
            raise ConnectError(f"the incrementing column {self._number.name} has a value that is not an integer")
        return int(found)

    def _moment_of(self, row: Row, raw: Sequence[Any]) -> datetime:
        found = raw[-1] if self._is_sqlite else next(row[column.name] for column in self._moments if row[column.name] is not None)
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


def _number_parameter(number: int) -> Any:
    return sqlalchemy.literal(number, sqlalchemy.BigInteger() if abs(number) < 1 << 63 else sqlalchemy.Numeric())
