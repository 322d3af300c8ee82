"""Derives the `before` of a repair's update from the row that the topic has, which a migration may have given other columns and types."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from decimal import MAX_PREC, ROUND_HALF_UP, Context, Decimal
from typing import Any, Final

from odradek.changes.column_types import type_label
from odradek.values.model import Type

_ROUNDING: Final = Context(prec=MAX_PREC, rounding=ROUND_HALF_UP)


def column_labels(row: Type) -> dict[str, str]:
    """The `type_label` of each field. Empty for a row without a schema."""
    return {field.name: type_label(field.type) for field in row.fields}


def former_row(
    old: Mapping[str, Any], new: Mapping[str, Any], old_labels: Mapping[str, str], new_labels: Mapping[str, str], masked: Collection[str]
) -> dict[str, Any]:
    """It has the fields of `new`. A column that is new, masked or of another kind has its new value, so that it shows no change."""
    row = dict(new)
    for name in new.keys() & old.keys():
        if name not in masked:
            row[name] = _former_value(old[name], new[name], old_labels.get(name, ""), new_labels.get(name, ""))
    return row


def _former_value(old: Any, new: Any, old_label: str, new_label: str) -> Any:
    if old is None or (old_label == new_label and (new_label or new is None or type(old) is type(new))):
        return old
    old_kind, new_kind = old_label.partition(" ")[0], new_label.partition(" ")[0]
    if old_kind == new_kind == "int":
        return old
    if old_kind in ("int", "decimal") and new_kind == "decimal" and isinstance(old, int | Decimal) and isinstance(new, Decimal | None):
        return _rounded(Decimal(old), new_label.partition(" ")[2])
    return new


def _rounded(number: Decimal, scale: str) -> Decimal:
    """PostgreSQL and MySQL round a tie away from zero."""
    return number.quantize(Decimal(1).scaleb(-int(scale)), context=_ROUNDING) if scale else number
