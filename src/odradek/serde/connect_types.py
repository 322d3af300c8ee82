"""Reads the Avro types that Debezium and Connect mark only with `connect.name` as the times and numbers that a reader declares.

To Avro they are plain numbers, strings and records, so its resolution would apply the reader's unit to the writer's number.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from datetime import datetime
from functools import lru_cache, partial
from typing import Any, Final, final

from odradek.base.time_of_day import parse_time_of_day
from odradek.changes.column_types import connect_name, exact_decimal, logical_type
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER
from odradek.serde.resolution import branches, closest_branch, marked_unit_change, time_conversion
from odradek.values.conversion import Convert, chained
from odradek.values.model import TIME_KINDS, Type
from odradek.values.scalars import to_python

log = logging.getLogger("odradek.serde")

_MARK_PREFIXES: Final = ("io.debezium.time.", "io.debezium.data.", "org.apache.kafka.connect.data.")
_BITS: Final = "io.debezium.data.Bits"
# By the writer's mark and the reader's kind.
_PARSERS: Final[dict[tuple[str, str], Convert]] = {
    ("io.debezium.time.ZonedTimestamp", "timestamp"): datetime.fromisoformat,
    ("io.debezium.time.ZonedTime", "time"): parse_time_of_day,
    (_BITS, "int"): partial(int.from_bytes, byteorder="little"),
}


@final
class UnreadableColumn(ValueError):
    """The declared type cannot represent a value of a marked type."""


def marked_conversion(written: Type, wanted: Type) -> Convert | None:
    """Return the conversion of a non-null value, or None if Avro's rules apply. The conversion raises UnreadableColumn."""
    closest = closest_branch(written, wanted)
    if written.encoding == "string" and closest is not None and closest.type.kind == "decimal":
        # Avro promotes text to bytes, which would then be read as an unscaled number.
        return partial(_reject, "text", wanted)
    mark = connect_name(written)
    if not mark.startswith(_MARK_PREFIXES) or "logicalType" in written.properties:
        return None
    if closest is not None and not _is_reinterpreted(mark, closest.type):
        rescale = marked_unit_change(written, closest.type)
        return rescale and partial(_converted, rescale, mark, logical_type(closest.type))
    # A date prefers a date to a timestamp.
    meaning = logical_type(written)
    for branch in sorted(branches(wanted), key=lambda branch: branch.type.kind != meaning.kind):
        if convert := _PARSERS.get((mark, branch.type.kind)) or _logical_conversion(meaning, branch.type):
            return partial(_converted, convert, mark, branch.type)
    return partial(_reject, mark, wanted)


def report_placeholders(topic: str, event: Any) -> None:
    """Warn about each column of a change event that has the placeholder for an unchanged TOASTed value."""
    if isinstance(event, dict) and isinstance(row := event.get("after"), dict):
        for column in DEFAULT_PLACEHOLDER.columns(row):
            _warn_once(topic, column)


@lru_cache(maxsize=1_000)
def _warn_once(topic: str, column: str) -> None:
    log.warning(
        "a change event has a placeholder instead of an unchanged large value; set REPLICA IDENTITY FULL on the table",
        extra={"topic": topic, "column": column},
    )


def _is_reinterpreted(mark: str, wanted: Type) -> bool:
    """Whether the reader gives the value a meaning, instead of taking its encoded form."""
    if wanted.kind in (*TIME_KINDS, "decimal"):
        return "logicalType" in wanted.properties
    return mark == _BITS and wanted.kind == "string"


def _logical_conversion(meaning: Type, wanted: Type) -> Convert | None:
    if meaning.kind == wanted.kind == "decimal":
        return partial(exact_decimal, scale=meaning.scale)
    is_same_time = meaning.kind in TIME_KINDS and meaning.kind == wanted.kind
    if is_same_time or (meaning.kind, wanted.kind) == ("date", "timestamp"):
        python_type = replace(wanted, unit="us")
        return chained(time_conversion(meaning, python_type), to_python(python_type))
    return None


def _converted(convert: Convert, mark: str, wanted: Type, value: Any) -> Any:
    try:
        return convert(value)
    except (ValueError, OverflowError) as error:
        raise UnreadableColumn(f"the {mark} {value!r} is outside the range of a Python {wanted.kind}") from error


def _reject(mark: str, wanted: Type, _value: Any) -> Any:
    expected = " or ".join(branch.type.kind for branch in branches(wanted))
    raise UnreadableColumn(f"{mark} was written, and the reader expects {expected}")
