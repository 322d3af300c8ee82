"""Decides which columns of a result a chart shows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.console.charts.column_types import is_number_type, is_time_type
from odradek.console.errors import Failure

ALL_NUMBERS: Final = "*"
NO_SPLIT: Final = "-"
# These BIGINT columns hold milliseconds since 1970.
_MILLISECOND_NAMES: Final = ("ROWTIME", "WINDOWSTART", "WINDOWEND")


class Column(NamedTuple):
    position: int
    name: str
    type: str

    @property
    def is_milliseconds(self) -> bool:
        return self.type.startswith("BIGINT") and self.name.upper() in _MILLISECOND_NAMES

    @property
    def is_time(self) -> bool:
        return is_time_type(self.type) or self.is_milliseconds

    @property
    def is_number(self) -> bool:
        return is_number_type(self.type) and not self.is_milliseconds


class Choice(NamedTuple):
    """`x` labels the rows. Each column of `values` is a series, once for each value of `split`."""

    x: Column
    values: Sequence[Column]
    split: Column | None


def choose(
    columns: Sequence[Column], x_name: str = "", value_name: str = "", split_name: str = "", rows: Sequence[Sequence[object]] = ()
) -> Choice:
    """A name that the result lacks gets its default, because the user may have edited the query. Raises Failure."""
    by_name = {column.name: column for column in columns}
    numbers = [column for column in columns if column.is_number]
    if not numbers:
        raise Failure("A chart needs a column of numbers", "Select one, such as count(*), or show the result as a table.")
    times = [column for column in columns if column.is_time]
    texts = [column for column in columns if not column.is_number and not column.is_time]
    x = by_name.get(x_name) or (times or texts or numbers)[0]
    values = [column for column in numbers if column != x] or numbers
    if value_name != ALL_NUMBERS:
        values = [column for column in numbers if column.name == value_name] or values[-1:]
    split = by_name.get(split_name)
    other_texts = [column for column in texts if column != x]
    has_repeated_x = len({row[x.position] for row in rows}) < len(rows)
    if split is None and split_name != NO_SPLIT and has_repeated_x and len(other_texts) == 1:
        split = other_texts[0]
    return Choice(x, values, split)
