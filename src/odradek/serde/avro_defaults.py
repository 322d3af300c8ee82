"""Converts the defaults of Avro fields from their JSON form to Python values."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, final

from fastavro.read import LOGICAL_READERS

from odradek.schema.avro.defaults import Fitting
from odradek.schema.avro.nodes import (
    ArrayType,
    EnumType,
    FixedType,
    MapType,
    NamedTypes,
    Node,
    Primitive,
    RecordType,
    ResolvedType,
    UnionType,
    resolved,
)


def is_named(branches: Iterable[ResolvedType]) -> bool:
    """Whether a class needs the name of a record in this union, because several branches are read as dictionaries."""
    return sum(isinstance(one, RecordType | MapType) for one in branches) > 1


@final
class Defaults:
    """With `is_logical`, the values are dates, decimals and so on, like the values that are read. For `names_records`, see `is_named`."""

    def __init__(self, types: NamedTypes, *, is_logical: bool, names_records: bool = False) -> None:
        self._names_records = names_records
        self._types = types
        self._is_logical = is_logical
        self._fitting = Fitting(types)
        records = (one for one in types.values() if isinstance(one, RecordType))
        self._fields = {(str(record.name), field.name): field for record in records for field in record.fields}

    def of_field(self, record: str, name: str) -> Any:
        """Raises ValueError if the default contains itself."""
        field = self._fields[record, name]
        try:
            return self._value(field.default, field.type)
        except RecursionError:
            raise ValueError(f"the default of {record}.{name} contains itself") from None

    def _value(self, value: Any, node: Node) -> Any:
        match found := resolved(node, self._types):
            case UnionType():
                branch = next(one for one in found.branches if self._fitting.fits(value, one))
                chosen, converted = resolved(branch, self._types), self._value(value, branch)
                if (
                    self._names_records
                    and isinstance(chosen, RecordType)
                    and is_named(resolved(one, self._types) for one in found.branches)
                ):
                    return str(chosen.name), converted
                return converted
            case ArrayType():
                return [self._value(one, found.items) for one in value]
            case MapType():
                return {name: self._value(one, found.values) for name, one in value.items()}
            case RecordType():
                known = (one for one in found.fields if one.name in value or one.has_default)
                return {one.name: self._value(value.get(one.name, one.default), one.type) for one in known}
            case EnumType():
                return value
        return self._scalar(value, found)

    def _scalar(self, value: Any, found: Primitive | FixedType) -> Any:
        kind = found.name.value if isinstance(found, Primitive) else "fixed"
        if kind in ("bytes", "fixed"):
            value = value.encode("iso-8859-1")
        elif kind in ("float", "double"):
            value = float(value)
        convert = LOGICAL_READERS.get(f"{kind}-{found.attributes.get('logicalType')}") if self._is_logical else None
        if convert is not None:
            # A default such as "" for a UUID has no logical value, and stays as it is.
            with suppress(ValueError, TypeError, LookupError, ArithmeticError):
                return convert(value, dict(found.attributes), None)
        return value
