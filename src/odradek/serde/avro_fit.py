"""Validates a value against an Avro schema and reports the path of the invalid part.

fastavro's writer is lenient: it writes 1.5 as 1 in an `int`, writes 2**40 into an `int` that Java cannot read, and drops an optional field
whose name is misspelled. So every value is validated first. Each schema is compiled once into nested functions.
"""

from __future__ import annotations

import datetime
import math
import sys
from array import array
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from numbers import Integral, Real
from typing import Any, Final, NamedTuple
from uuid import UUID

from odradek.serde.errors import UnfitValue
from odradek.serde.losses import report_loss, time_loss

# Raises `_Misfit`, or returns nothing.
Check = Callable[[Any], None]

# The key that selects the record of a union in fastavro.
TYPE_HINT: Final = "-type"
# Each floating-point type holds every integer up to this one.
EXACT_INTEGER_MAX: Final = {"float": 2**24, "double": 2**53}
_SHOWN_MAX: Final = 60
_FLOATS: Final = tuple(EXACT_INTEGER_MAX)
# The smallest number that rounds to infinity in 32 bits.
_FLOAT_OVERFLOW: Final = 2.0**128 - 2.0**103
_RANGES: Final = {"int": (-(2**31), 2**31 - 1), "long": (-(2**63), 2**63 - 1)}
_CLASSES: Final[Mapping[str, tuple[type, ...]]] = {
    "string": (str,),
    "bytes": (bytes, bytearray),
    "boolean": (bool,),
    "null": (type(None),),
}
_LOGICAL_CLASSES: Final[Mapping[str, type]] = {
    "date": datetime.date,
    "time-millis": datetime.time,
    "time-micros": datetime.time,
    "timestamp-millis": datetime.datetime,
    "timestamp-micros": datetime.datetime,
    "timestamp-nanos": datetime.datetime,
    "local-timestamp-millis": datetime.datetime,
    "local-timestamp-micros": datetime.datetime,
    "uuid": UUID,
}


class NamedBranch(NamedTuple):
    """A union value with its branch. Unlike fastavro's plain tuple, it cannot be mistaken for an array."""

    name: str
    value: Any


def without_branch_names(data: Any) -> Any:
    if type(data) is NamedBranch:
        return without_branch_names(data.value)
    if type(data) is dict:
        return {name: without_branch_names(one) for name, one in data.items()}
    return list(map(without_branch_names, data)) if type(data) is list else data


class _Misfit(Exception):
    """A validation error and its path, innermost part first."""

    def __init__(self, reason: str, *parts: str) -> None:
        self.reason = reason
        self.parts = list(parts)


def fit_check(schema: Any, *, is_strict: bool) -> Callable[[Any], None]:
    """Returns a validator that raises UnfitValue. `schema` was parsed by fastavro. A strict validator rejects unknown fields."""
    check = _Compiler(is_strict, "the value").check_of(schema)
    name = schema.get("name") if isinstance(schema, dict) else None

    def fits(value: Any) -> None:
        try:
            check(value)
        except _Misfit as misfit:
            path = "".join(reversed(misfit.parts)).removeprefix(".")
            raise UnfitValue(path, misfit.reason, name and name.rpartition(".")[2]) from None

    return fits


def branch_tests(schema: Any, *, is_strict: bool) -> Callable[[Any], Callable[[Any], bool]]:
    """A function that returns, for a part of the schema, a test of whether a value fits that part."""
    compiler = _Compiler(is_strict)
    compiler.check_of(schema)

    def test_of(part: Any) -> Callable[[Any], bool]:
        check = compiler.check_of(part)

        def fits(value: Any) -> bool:
            try:
                check(value)
            except _Misfit:
                return False
            return True

        return fits

    return test_of


class _Compiler:
    def __init__(self, is_strict: bool, where: str | None = None) -> None:
        # The field that is being compiled, for warnings. None disables them.
        self._where = where
        self._is_strict = is_strict
        self._named: dict[str, Check] = {}

    def check_of(self, schema: Any) -> Check:
        if isinstance(schema, str):
            if schema in self._named or schema not in (*_RANGES, *_CLASSES, *_FLOATS):
                # Looked up for each value, because a type may contain itself.
                return lambda value: self._named[schema](value)
            plain = _primitive(schema)
            return _reporting_rounding(schema, plain, self._where) if schema in _FLOATS and self._where else plain
        if isinstance(schema, Sequence):
            return self._union(schema)
        logical = schema.get("logicalType")
        match schema["type"]:
            case "record" | "error":
                return self._keep(schema, self._record(schema))
            case "enum":
                return self._keep(schema, _enum(schema["symbols"]))
            case "fixed":
                plain = _fixed(schema["size"])
                return self._keep(schema, _decimal(schema, plain) if logical == "decimal" else _logical_fixed(plain) if logical else plain)
            case "array":
                return _array(self.check_of(schema["items"]))
            case "map":
                return _map(self.check_of(schema["values"]))
            case inner:
                plain = self.check_of(inner)
                if logical == "decimal":
                    return _decimal(schema, plain)
                if (inner, logical) == ("string", "uuid"):
                    plain = _uuid_text(plain)
                elif (inner, logical) in (("int", "time-millis"), ("long", "time-micros")):
                    plain = _time_of_day(plain, 86_400_000 if inner == "int" else 86_400_000_000)
                return _logical(logical, plain, self._where) if logical in _LOGICAL_CLASSES else plain

    def _check_at(self, where: str | None, schema: Any) -> Check:
        outer, self._where = self._where, self._where and where
        check, self._where = self.check_of(schema), outer
        return check

    def _keep(self, schema: Mapping[str, Any], check: Check) -> Check:
        self._named[schema["name"]] = check
        return check

    def _record(self, schema: Mapping[str, Any]) -> Check:
        fields = [
            (field["name"], self._check_at(f"{schema['name']}.{field['name']}", field["type"]), "default" in field)
            for field in schema["fields"]
        ]
        names = {name for name, _, _ in fields}
        uuid_defaults = {field["name"]: field["default"] for field in schema["fields"] if _has_uuid_default(field)}
        is_strict = self._is_strict

        def check(value: Any) -> None:
            if type(value) is not dict and not isinstance(value, Mapping):
                raise _Misfit(f"{_shown(value)} is not a record; pass a mapping with {', '.join(sorted(names)) or 'no fields'}")
            count = 0
            name = ""
            try:
                for name, fits, has_default in fields:
                    if name in value:
                        count += 1
                        fits(value[name])
                    elif not has_default:
                        _check_absent(fits)
                    elif name in uuid_defaults:
                        fits(uuid_defaults[name])
            except _Misfit as misfit:
                misfit.parts.append(f".{name}")
                raise
            if is_strict and count < len(value) and (unknown := sorted(map(str, value.keys() - names - {TYPE_HINT}))):
                raise _Misfit(
                    f"the schema has no such field; it has {', '.join(sorted(names))} (validate.strict=false drops it)", f".{unknown[0]}"
                )

        return check

    def _union(self, branches: Sequence[Any]) -> Check:
        # Of several time or number types, the first that accepts a value need not be the one that is written.
        times = [one for one in branches if is_time_type(one)]
        numbers = [branch for branch in branches if branch in ("int", "long", *_FLOATS)]
        competing = [branch for group in (times, numbers) if len(group) > 1 for branch in group]
        checks = [self._check_at(None if branch in competing else self._where, branch) for branch in branches]
        names = [branch if isinstance(branch, str) else branch.get("name", branch["type"]) for branch in branches]
        others = [check for check, name in zip(checks, names, strict=True) if name != "null"]

        check_by_name = dict(zip(names, checks, strict=True))

        def check(value: Any) -> None:
            # The caller can select the branch with fastavro's tuple or `-type` notation.
            name, inner = None, value
            if type(value) in (tuple, NamedBranch) and len(value) == 2:
                name, inner = value
            elif type(value) is dict:
                name = value.get(TYPE_HINT)
            if isinstance(name, str) and name in check_by_name:
                check_by_name[name](inner)
                return
            last = None
            for fits in checks if value is None else others:
                try:
                    fits(value)
                    return
                except _Misfit as misfit:
                    last = misfit if fits in others else last
            if len(others) == 1 and last is not None and value is not None:
                raise last
            raise _Misfit(f"{_shown(value)} is not one of {', '.join(names)}")

        return check


def is_time_type(schema: Any) -> bool:
    return isinstance(schema, dict) and str(schema.get("logicalType")).startswith(("date", "time", "local"))


def _has_uuid_default(field: Mapping[str, Any]) -> bool:
    """Such a default needs a check, because registries accept any string for it, such as an empty one."""
    branches = field["type"] if isinstance(field["type"], list) else [field["type"]]
    return isinstance(field.get("default"), str) and any(isinstance(one, dict) and one.get("logicalType") == "uuid" for one in branches[:1])


def _check_absent(fits: Check) -> None:
    """A nullable field may be omitted."""
    try:
        fits(None)
    except _Misfit:
        raise _Misfit("is missing, and the schema has no default for it") from None


def _primitive(name: str) -> Check:
    if name in _RANGES:
        low, high = _RANGES[name]

        def check_integer(value: Any) -> None:
            # Nearly every number is an int, and the `Integral` check is slow.
            if type(value) is not int and (isinstance(value, bool) or not isinstance(value, Integral)):
                raise _Misfit(f"{_shown(value)} is not a valid {name}")
            if not low <= int(value) <= high:
                raise _Misfit(f"{value} is too large for an {name}" if name == "int" else f"{value} is too large for a {name}")

        return check_integer
    classes: tuple[type, ...] = _CLASSES.get(name, (float, int, Real))

    def check(value: Any) -> None:
        if not isinstance(value, classes) or (isinstance(value, bool) and name != "boolean"):
            raise _Misfit("null is not allowed" if value is None else f"{_shown(value)} is not a valid {name}")

    def check_float(value: Any) -> None:
        check(value)
        if _FLOAT_OVERFLOW <= abs(value) < math.inf:
            raise _Misfit(f"{value} is too large for a float")

    return check_float if name == "float" else check


def _enum(symbols: Sequence[str]) -> Check:
    known = frozenset(symbols)

    def check(value: Any) -> None:
        if not isinstance(value, str) or value not in known:
            raise _Misfit(f"{_shown(value)} is not one of {', '.join(symbols)}")

    return check


def _fixed(size: int) -> Check:
    def check(value: Any) -> None:
        if not isinstance(value, bytes | bytearray) or len(value) != size:
            raise _Misfit(f"{_shown(value)} is not {size} bytes")

    return check


def _logical_fixed(plain: Check) -> Check:
    """Whether fastavro can convert another object, such as a UUID, depends on its version and on the registered logical types."""

    def check(value: Any) -> None:
        if value is None or isinstance(value, bytes | bytearray | str | int | float | list | dict):
            plain(value)

    return check


def _array(fits: Check) -> Check:
    def check(value: Any) -> None:
        if type(value) is not list and (isinstance(value, str | bytes) or not isinstance(value, Sequence)):
            raise _Misfit(f"{_shown(value)} is not an array; pass a list")
        count = 0
        try:
            for one in value:
                fits(one)
                count += 1
        except _Misfit as misfit:
            misfit.parts.append(f"[{count}]")
            raise

    return check


def _map(fits: Check) -> Check:
    def check(value: Any) -> None:
        if type(value) is not dict and not isinstance(value, Mapping):
            raise _Misfit(f"{_shown(value)} is not a map; pass a dict")
        key = None
        try:
            for key, one in value.items():
                if not isinstance(key, str):
                    raise _Misfit("map keys must be strings")
                fits(one)
        except _Misfit as misfit:
            misfit.parts.append(f"[{key!r}]")
            raise

    return check


def _reporting_rounding(name: str, plain: Check, where: str) -> Check:
    """Warns of an integer that the floating-point type rounds, such as an id."""

    def check(value: Any) -> None:
        plain(value)
        if type(value) is int and abs(value) <= sys.float_info.max and array(name[0], [value])[0] != value:
            report_loss(where, f"a {name} rounds a large integer; use long or decimal")

    return check


def _logical(name: str, plain: Check, where: str | None) -> Check:
    """Accepts the Python class of a logical type, or a value of the underlying type."""
    accepted = _LOGICAL_CLASSES[name]

    def check(value: Any) -> None:
        if not isinstance(value, accepted):
            plain(value)
        elif where and (loss := time_loss(name, value)):
            report_loss(where, loss)

    return check


def _uuid_text(plain: Check) -> Check:
    def check(value: Any) -> None:
        plain(value)
        try:
            UUID(value)
        except ValueError:
            raise _Misfit(f"{_shown(value)} is not a UUID") from None

    return check


def _time_of_day(plain: Check, units_per_day: int) -> Check:
    def check(value: Any) -> None:
        plain(value)
        if not 0 <= value < units_per_day:
            raise _Misfit(f"{value} is not a time of day; the range is 0 to {units_per_day - 1}")

    return check


def _decimal(schema: Mapping[str, Any], plain: Check) -> Check:
    precision, scale = schema["precision"], schema.get("scale", 0)

    def check(value: Any) -> None:
        if not isinstance(value, Decimal):
            plain(value)
            # Readers round a number that exceeds the precision.
            if isinstance(value, bytes | bytearray) and abs(int.from_bytes(value, signed=True)) >= 10**precision:
                raise _Misfit(f"{_shown(value)} needs more than the {precision} digits that the schema keeps")
            return
        _, digits, exponent = value.as_tuple()
        if not isinstance(exponent, int):
            raise _Misfit(f"{value} is not a finite decimal")
        if -exponent > scale:
            raise _Misfit(f"{value} has {-exponent} decimal places, and the schema keeps {scale}: round it with quantize()")
        if value and len(digits) + exponent + scale > precision:
            raise _Misfit(f"{value} needs more than the {precision} digits that the schema keeps")

    return check


def _shown(value: Any) -> str:
    text = repr(value)
    return "null" if value is None else text if len(text) <= _SHOWN_MAX else f"{text[:_SHOWN_MAX]}..."
