"""What the definitions of both engines have in common: the choice of columns, and the types that hold their values."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator
from typing import Final

from msgspec.structs import replace

from odradek.changes.record_layout import Encoding, LayoutColumn, RecordLayout
from odradek.changes.rows import RowType, StructField
from odradek.cli.problems import CommandFailed, ExitCode

# Every decimal gets the most digits that the engines have, so that a running job survives a wider column.
PRECISION: Final = 38
# For a numeric whose values each have their own scale.
ROUNDED_SCALE: Final = 18
# Neither engine has infinite dates.
LATEST_DAY: Final = "9999-12-31"
EARLIEST_DAY: Final = "0001-01-01"
# The end of a time in UTC, as a regular expression.
UTC_SUFFIX: Final = "(Z|[+]00:00)$"

_SCALED: Final = RowType(
    "struct",
    fields=(StructField("scale", "scale", RowType("int", bits=32)), StructField("value", "value", RowType("decimal", scale=0))),
)
_STORED_TYPES: Final = {
    Encoding.DAYS: RowType("int", bits=32),
    Encoding.MILLISECONDS: RowType("int"),
    Encoding.MICROSECONDS: RowType("int"),
    Encoding.TEXT: RowType("string"),
    Encoding.SCALED: _SCALED,
}


def unreadable(column: LayoutColumn, why: str) -> CommandFailed:
    return CommandFailed(f"the column {column.name!r} cannot be read", why=why, help_line=f"add --omit {shlex.quote(column.name)}")


def without_columns(layout: RecordLayout, omitted: Collection[str]) -> RecordLayout:
    """Raises CommandFailed unless the remaining columns can be read."""
    names = [column.name for column in layout.columns]
    for name in omitted:
        if name not in names:
            why = f"its columns are {', '.join(map(repr, names))}"
            raise CommandFailed(f"{layout.name} has no column {name!r}", why=why, code=ExitCode.WRONG_USAGE)
    columns = tuple(column for column in layout.columns if column.name not in omitted)
    if not columns:
        raise CommandFailed("--omit leaves no column", help_line="keep at least one", code=ExitCode.WRONG_USAGE)
    for column in columns:
        if column.problem:
            raise unreadable(column, column.problem)
        if any(max(part.precision or 0, part.scale or 0) > PRECISION for part in parts_of(column.type)):
            raise unreadable(column, f"Flink and Spark hold only {PRECISION} digits. A view can cast it to text or to a narrower numeric")
    return replace(layout, columns=columns)


def parts_of(declared: RowType) -> Iterator[RowType]:
    """The type and all that it contains."""
    yield declared
    for part in (declared.item, *(field.type for field in declared.fields)):
        if part is not None:
            yield from parts_of(part)


def stored_type(column: LayoutColumn) -> RowType:
    """The type as which an engine's format must decode the column's field."""
    if column.encoding is Encoding.PLAIN:
        return column.type
    leaf = _STORED_TYPES[column.encoding]
    return leaf if column.type.item is None else RowType("list", item=leaf)


def scale_of(decimal: RowType) -> int:
    return ROUNDED_SCALE if decimal.scale is None else decimal.scale


def unused_name(name: str, taken: Collection[str]) -> str:
    folded = {other.lower() for other in taken}
    while name in folded:
        name += "_"
    return name


def notes(layout: RecordLayout) -> list[str]:
    """How the values differ from the database's."""
    parts = [part for column in layout.columns for part in parts_of(column.type)]
    lines = []
    if any(part.kind == "decimal" and part.scale is None for part in parts):
        lines.append(f"A numeric without a fixed scale is rounded to {ROUNDED_SCALE} decimal places.")
    if any(part.kind in ("date", "timestamp", "timestamptz") for part in parts):
        lines.append(f"The dates and timestamps infinity and -infinity become {LATEST_DAY} and {EARLIEST_DAY}.")
    if any(part.kind == "time" for part in parts):
        lines.append("A time of day is text with six decimal places.")
    return lines
