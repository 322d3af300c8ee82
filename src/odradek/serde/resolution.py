"""Schema resolution: converts the values of a writer's type to a reader's type, by the rules of Avro and Protobuf.

Avro matches fields by name or alias, promotes numbers and fills in defaults. Protobuf matches fields and enum values by number. A mismatch
is an error only for the values that have the mismatched part. Unlike the formats' own libraries, resolution never wraps a number, and it
converts a time or a decimal whose unit or scale has changed.
"""

from __future__ import annotations

import logging
import struct
from collections.abc import Mapping, Sequence
from copy import deepcopy
from decimal import Decimal
from typing import Any, Final, final

from odradek.changes.column_types import logical_type
from odradek.schema.positional_numbers import is_shifted
from odradek.values.conversion import Convert, chained
from odradek.values.defaults import default_value
from odradek.values.model import NULL, PER_SECOND, TIME_KINDS, Field, Type
from odradek.values.scalars import decimal_from_bytes, decimal_to_bytes, unscaled

log = logging.getLogger("odradek.serde")

_PROMOTIONS: Final[Mapping[str | None, tuple[str, ...]]] = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}
_FLOAT32: Final = struct.Struct("f")


@final
class SchemaMismatch(ValueError):
    """The reader's schema cannot represent a value that was written."""


def closeness(written: Type, wanted: Type) -> int:
    """Return 2 for the same type, 1 for one that the written type also resolves to, and 0 for any other. Parts are not compared."""
    if written.encoding != wanted.encoding:
        return int(wanted.encoding in _PROMOTIONS.get(written.encoding, ()))
    if written.size != wanted.size or (written.encoding is None and written.kind != wanted.kind):
        return 0
    return 2 if written.names[:1] == wanted.names[:1] else int(simple_names(written)[0] in simple_names(wanted))


def simple_names(type_: Type) -> list[str]:
    return [name.rpartition(".")[2] for name in type_.names or [type_.name or ""]]


def branches(type_: Type) -> Sequence[Field]:
    """Return the non-null branches. Any type but a union is its own only branch."""
    return type_.fields if type_.kind == "union" else [Field("", type_)]


def closest_branch(written: Type, wanted: Type) -> Field | None:
    best = max(branches(wanted), key=lambda one: closeness(written, one.type))
    return best if closeness(written, best.type) else None


def has_stable_numbers(written: Type, wanted: Type) -> bool:
    """Whether numbers identify the fields of two messages. Converters number columns by position, so a new one shifts the others."""
    old, new = ({one.name: one.number for one in type_.fields if one.number} for type_ in (written, wanted))
    return bool(old and new) and not is_shifted(old, new)


def matched_fields(written: Type, wanted: Type) -> dict[str, Field]:
    """Return the writer's field for each of the reader's field names that has one."""
    by_name, is_by_number = {one.name: one for one in written.fields}, has_stable_numbers(written, wanted)
    if moved := [one.name for one in wanted.fields if one.number and by_name.get(one.name, one).number not in (None, one.number)]:
        details = {"schema": wanted.name, "fields": ", ".join(moved), "matched_by": "number" if is_by_number else "name"}
        log.warning("Protobuf fields have different numbers in two schema versions", extra=details)
    if is_by_number:
        by_number = {one.number: one for one in written.fields}
        return {one.name: by_number[one.number] for one in wanted.fields if one.number in by_number}
    matches = {one.name: by_name.pop(one.name) for one in wanted.fields if one.name in by_name}
    for one in wanted.fields:
        if one.name not in matches and (alias := next((name for name in one.aliases if name in by_name), None)):
            matches[one.name] = by_name.pop(alias)
    return matches


def changes_repetition(written: Type, wanted: Type) -> bool:
    """Whether one of two Protobuf fields is the repeated form of the other."""
    single, repeated = (written, wanted) if wanted.kind == "list" else (wanted, written)
    return repeated.encoding == "repeated" and bool(closeness(single, repeated.item))


class Resolver:
    """Resolves exact values. For another representation, a subclass overrides `scalar`, `default` and `branch`."""

    def __init__(self, *, keeps_written_order: bool = False) -> None:
        self._keeps_written_order = keeps_written_order
        self._structs: dict[tuple[int, int], Convert | None] = {}

    def resolution(self, written: Type, wanted: Type) -> Convert | None:
        """Return the conversion, which accepts null and may reuse its argument, or None if nothing changes. It raises ValueError."""
        present = None if written.kind == "null" else (self._union if written.kind == "union" else self._present)(written, wanted)
        if not written.is_nullable or (wanted.is_nullable and present is None):
            return present
        null = None if wanted.is_nullable else _mismatch(NULL, wanted)
        return lambda value: value if (convert := null if value is None else present) is None else convert(value)

    def fields(self, written: Type, wanted: Type) -> dict[str, Field]:
        return matched_fields(written, wanted)

    def default(self, struct_type: Type, field: Field) -> Any:
        return default_value(field.type, field.default)

    def branch(self, union: Type, branch: Field) -> Convert | None:
        return lambda value: {branch.name: value}

    def scalar(self, written: Type, wanted: Type) -> Convert | None:
        if written.kind in TIME_KINDS and wanted.kind in TIME_KINDS:
            return time_conversion(written, wanted)
        if written.kind == wanted.kind == "int" and (rescale := marked_unit_change(written, wanted)):
            return rescale
        if written.kind == wanted.kind == "decimal":
            scale = wanted.scale
            return None if scale is None or scale == written.scale else lambda value: Decimal(f"{unscaled(value, scale)}E{-scale}")
        if wanted.kind == "float" and written.kind != "float":
            return float if wanted.bits == 64 else lambda number: _FLOAT32.unpack(_FLOAT32.pack(number))[0]
        if wanted.kind == "int" and written.kind == "int" and not holds_integers(wanted, written):
            numbers = _integers(wanted)
            return lambda number: number if number in numbers else _failing(f"{number} is out of range for the reader's type")(number)
        if written.kind == wanted.kind or {written.kind, wanted.kind} == {"string", "uuid"}:
            return None
        return chained(_to_wire(written), _from_wire(wanted))

    def _union(self, written: Type, wanted: Type) -> Convert:
        converts = {one.name: self._present(one.type, wanted) for one in written.fields}

        def convert_branch(union: dict[str, Any]) -> Any:
            ((name, value),) = union.items()
            return value if (convert := converts[name]) is None else convert(value)

        return convert_branch

    def _present(self, written: Type, wanted: Type) -> Convert | None:
        if changes_repetition(written, wanted):
            return self._repetition(written, wanted)
        if (branch := closest_branch(written, wanted)) is None:
            return _mismatch(written, wanted)
        return chained(self._matched(written, branch.type), self.branch(wanted, branch) if wanted.kind == "union" else None)

    def _repetition(self, written: Type, wanted: Type) -> Convert:
        if wanted.kind == "list":
            item = self._matched(written, wanted.item)
            # A field without presence does not write its zero value.
            return lambda value: [value if item is None else item(value)] if value or written.is_nullable else []
        item, zero = self._matched(written.item, wanted), self.default(wanted, Field("", wanted))

        def only_item(items: list[Any]) -> Any:
            if len(items) > 1:
                raise SchemaMismatch(f"{len(items)} values were written, and the reader's field is not repeated")
            return zero if not items else items[0] if item is None else item(items[0])

        return only_item

    def _matched(self, written: Type, wanted: Type) -> Convert | None:
        if written.kind == "struct":
            identity = id(written.fields), id(wanted.fields)
            if identity not in self._structs:
                # A struct can contain itself, so inner uses look up the finished function for each value.
                self._structs[identity] = lambda value: (self._structs[identity] or dict)(value)
                self._structs[identity] = self._struct(written, wanted)
            return self._structs[identity]
        if written.kind == "list":
            item = self.resolution(written.item, wanted.item)
            return item and (lambda items: list(map(item, items)))
        if written.kind == "map":
            each = self.resolution(written.item, wanted.item)
            return each and (lambda entries: {key: each(one) for key, one in entries.items()})
        return _enum(written, wanted) if written.symbols or wanted.symbols else self.scalar(written, wanted)

    def _struct(self, written: Type, wanted: Type) -> Convert | None:
        matches = self.fields(written, wanted)
        if required := [one.name for one in wanted.fields if one.name not in matches and not one.has_default]:
            return _failing(f"No default value for field {required[0]} in {wanted.name}")
        steps = [(one.name, *self._field(wanted, matches.get(one.name), one)) for one in wanted.fields]
        if self._keeps_written_order:
            positions = {one.name: index for index, one in enumerate(written.fields)}
            steps.sort(key=lambda step: positions.get(step[1] or "", len(positions)))
        if [one.name for one in written.fields] != [name if name == source else None for name, source, _ in steps]:
            return lambda value: {name: value.get(old) if convert is None else convert(value.get(old)) for name, old, convert in steps}
        converts = [(name, convert) for name, _, convert in steps if convert]

        def convert_in_place(value: dict[str, Any]) -> dict[str, Any]:
            for name, convert in converts:
                value[name] = convert(value.get(name))
            return value

        return convert_in_place if converts else None

    def _field(self, struct_type: Type, written: Field | None, wanted: Field) -> tuple[str | None, Convert | None]:
        """Return the name of the writer's field, and the conversion of its value."""
        if written is None:
            default = self.default(struct_type, wanted)
            return None, (lambda _: deepcopy(default)) if isinstance(default, list | dict | tuple) else lambda _: default
        convert = self.resolution(written.type, wanted.type)
        if convert is None or struct_type.encoding == "record" or not written.type.is_nullable:
            return written.name, convert
        # In Protobuf, null means that the field is absent.
        return written.name, lambda value: self.default(struct_type, wanted) if value is None else convert(value)


def time_conversion(written: Type, wanted: Type) -> Convert | None:
    """Convert a date, time or timestamp to another unit or kind. The first value that loses digits logs a warning.

    The conversion raises ValueError between a time of day and a date.
    """
    old, new = (1 if one.kind == "date" else 86_400 * PER_SECOND[one.unit] for one in (written, wanted))
    is_possible, has_warned = (written.kind == "time") == (wanted.kind == "time"), False

    def convert(count: int) -> int:
        nonlocal has_warned
        if not is_possible:
            raise ValueError(f"a {written.kind} was written, which cannot be read as a {wanted.kind}")
        whole, rest = divmod(count * new, old)
        if rest and not has_warned:
            has_warned = True
            log.warning(
                "times are truncated to the reader's unit",
                extra={
                    "unit": "days" if wanted.kind == "date" else wanted.unit,
                    "help": "in SQL, declare the column as BIGINT to keep all digits",
                },
            )
        return whole

    return None if is_possible and old == new else convert


def marked_unit_change(written: Type, wanted: Type) -> Convert | None:
    """Convert between two times that only `connect.name` marks. A migration can change a column's unit between schema versions."""
    old, new = logical_type(written), logical_type(wanted)
    return time_conversion(old, new) if old.kind in TIME_KINDS and new.kind in TIME_KINDS else None


def _integers(type_: Type) -> range:
    return range(2**type_.bits) if type_.is_unsigned else range(-(2 ** (type_.bits - 1)), 2 ** (type_.bits - 1))


def holds_integers(wanted: Type, written: Type) -> bool:
    return _integers(written)[0] in _integers(wanted) and _integers(written)[-1] in _integers(wanted)


def _to_wire(type_: Type) -> Convert | None:
    """Convert a value to the number or the bytes that encode it."""
    if type_.symbols:
        numbers = {name: number for number, name in type_.symbols.items()}
        return lambda symbol: numbers[symbol] if symbol in numbers else int(symbol)
    if type_.kind == "decimal":
        return lambda value: decimal_to_bytes(value, type_.scale or 0, type_.size)
    return int if type_.kind == "boolean" else str.encode if type_.kind in ("string", "uuid") and type_.size is None else None


def _from_wire(type_: Type) -> Convert | None:
    if symbols := type_.symbols:
        return lambda number: symbols.get(number) or str(number)
    if type_.kind == "decimal":
        return lambda data: decimal_from_bytes(data, type_.scale or 0)
    return bool if type_.kind == "boolean" else bytes.decode if type_.kind in ("string", "uuid") and type_.size is None else None


def _enum(written: Type, wanted: Type) -> Convert | None:
    if written.encoding != "enum":
        return None if written.symbols == wanted.symbols else chained(_to_wire(written), _from_wire(wanted))
    known = frozenset((wanted.symbols or {}).values())

    def convert(symbol: str) -> str:
        if symbol in known:
            return symbol
        if wanted.default_symbol is None:
            raise SchemaMismatch(f"{_name(wanted)} has no symbol {symbol} and no default")
        return wanted.default_symbol

    return None if known.issuperset((written.symbols or {}).values()) else convert


def _name(type_: Type) -> str:
    return type_.names[0] if type_.names else {"list": "an array", "map": "a map"}.get(type_.kind) or type_.encoding or type_.kind


def _mismatch(written: Type, wanted: Type) -> Convert:
    names = dict.fromkeys(["null"] * wanted.is_nullable + [_name(one.type) for one in branches(wanted)])
    return _failing(f"{_name(written)} was written, and the reader expects {' or '.join(names)}")


def _failing(reason: str) -> Convert:
    def fail(_: Any) -> Any:
        raise SchemaMismatch(reason)

    return fail
