"""Converts hand-written JSON or CSV to Avro values: times in ISO 8601, decimals as numbers or strings, and bytes as strings.

A union value is either plain or tagged with its branch, as in Avro's JSON encoding: `"Ada"` or `{"string": "Ada"}`. Invalid parts are left
unchanged, so that `avro_fit` can report their path.
"""

from __future__ import annotations

import base64
import datetime
import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal, InvalidOperation
from typing import Any, Final, final

from odradek.base.time_of_day import parse_time_of_day
from odradek.serde.avro_fit import TYPE_HINT, NamedBranch

# The converted value, and whether it matches the schema.
Converted = tuple[Any, bool]

_MOMENTS: Final[Mapping[str, Callable[[str], object]]] = {
    "date": datetime.date.fromisoformat,
    "time-millis": parse_time_of_day,
    "time-micros": parse_time_of_day,
    **dict.fromkeys(("timestamp-millis", "timestamp-micros"), lambda text: _with_zone(text)),
    "timestamp-nanos": lambda text: _nanos(_with_zone(text), text),
    "local-timestamp-nanos": lambda text: _nanos(_with_zone(text).replace(tzinfo=datetime.UTC), text),
    **dict.fromkeys(("local-timestamp-millis", "local-timestamp-micros"), datetime.datetime.fromisoformat),
}
_NUMERIC: Final = re.compile(r"\d+(?:[.,]\d*)?")
_AFTER_MICROS: Final = re.compile(r"[.,]\d{6}(\d{1,3})")
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_BOOLEANS: Final = {"true": True, "false": False}


@final
class AvroFromJson:
    """`schema` was parsed by fastavro. With `is_text`, all input values are strings, as in CSV: "12" becomes a number in a numeric field,
    and an empty cell becomes null in a nullable field.
    """

    def __init__(self, schema: Any, *, is_text: bool = False) -> None:
        self._schema = schema
        self._is_text = is_text
        self._named: dict[str, Any] = {}
        self._gather(schema)

    def value(self, data: Any) -> Any:
        """Returns the value to pass to `AvroSerde`."""
        return self._converted(self._schema, data)[0]

    def _gather(self, schema: Any) -> None:
        """Collects the named types. Each is defined at its first use and referred to by name elsewhere."""
        if isinstance(schema, list):
            for branch in schema:
                self._gather(branch)
        elif isinstance(schema, dict):
            if "name" in schema:
                self._named[schema["name"]] = schema
            for part in (schema["type"], schema.get("items"), schema.get("values"), *(one["type"] for one in schema.get("fields", ()))):
                self._gather(part)

    def _converted(self, schema: Any, data: Any) -> Converted:
        if isinstance(schema, str):
            return self._converted(self._named[schema], data) if schema in self._named else self._primitive(schema, data)
        if isinstance(schema, list):
            return self._of_union(schema, data)
        match schema["type"]:
            case "record" | "error":
                return self._record(schema, data)
            case "enum":
                return data, data in schema["symbols"]
            case "array":
                if not isinstance(data, list):
                    return data, False
                members = [self._converted(schema["items"], one) for one in data]
                return [one for one, _ in members], all(fits for _, fits in members)
            case "map":
                if not isinstance(data, dict):
                    return data, False
                values = {name: self._converted(schema["values"], one) for name, one in data.items()}
                return {name: one for name, (one, _) in values.items()}, all(fits for _, fits in values.values())
            case inner:
                return _logical(schema, data) or self._converted("bytes" if inner == "fixed" else inner, data)

    def _record(self, schema: Mapping[str, Any], data: Any) -> Converted:
        if not isinstance(data, dict):
            return data, False
        type_by_name = {field["name"]: field["type"] for field in schema["fields"]}
        parts = {name: self._converted(type_by_name[name], one) if name in type_by_name else (one, False) for name, one in data.items()}
        missing = [field for field in schema["fields"] if field["name"] not in data and "default" not in field]
        fits = all(fits for _, fits in parts.values()) and all(self._converted(field["type"], None)[1] for field in missing)
        return {name: one for name, (one, _) in parts.items()}, fits

    def _of_union(self, branches: Sequence[Any], data: Any) -> Converted:
        if self._is_text and data == "" and "null" in branches:
            return None, True
        if isinstance(data, dict) and len(data) == 1:
            ((name, inner),) = data.items()
            for branch in branches:
                if _name_of(branch) == name:
                    found, fits = self._converted(branch, inner)
                    if (not fits or name == "null") and any(self._converted(one, data)[1] for one in branches):
                        break  # not a tag, but a key or field with the name of the branch
                    if isinstance(found, dict) and name in self._named:
                        return {**found, TYPE_HINT: name}, fits
                    return self._in_branch(branch, branches, found, inner), fits
        found, last = None, data
        for branch in branches:
            found, fits = self._converted(branch, data)
            if fits:
                # A double would round a large integer.
                if isinstance(found, float) and "long" in branches:
                    whole, is_whole = self._primitive("long", data)
                    if is_whole and whole != found and abs(whole) < 2**63:
                        return whole, True
                is_nanos = isinstance(branch, dict) and isinstance(data, str) and str(branch.get("logicalType")).endswith("-nanos")
                return self._in_branch(branch, branches, found, found) if is_nanos else found, True
            last = last if branch == "null" else found
        return last, False

    def _in_branch(self, branch: Any, branches: Sequence[Any], value: Any, data: Any) -> Any:
        """Names the branch if another branch also accepts `data`."""
        is_ambiguous = any(self._converted(one, data)[1] for one in branches if one not in (branch, "null"))
        return NamedBranch(_name_of(branch), value) if is_ambiguous else value

    def _primitive(self, name: str, data: Any) -> Converted:
        match name:
            case "bytes":
                return _bytes(data)
            case "null":
                return data, data is None
            case "string":
                return data, isinstance(data, str)
            case "boolean":
                data = _BOOLEANS.get(data.strip().lower(), data) if self._is_text and isinstance(data, str) else data
                return data, isinstance(data, bool)
            case "int" | "long":
                data = _number(int, data) if self._is_text else data
                return data, isinstance(data, int) and not isinstance(data, bool)
            case _:
                data = _number(float, data) if self._is_text else data
                return data, isinstance(data, int | float) and not isinstance(data, bool)


def _name_of(branch: Any) -> str:
    return branch if isinstance(branch, str) else str(branch.get("name", branch["type"]))


def _number(kind: Callable[[str], object], data: Any) -> Any:
    try:
        return kind(data) if isinstance(data, str) else data
    except ValueError:
        return data


def _bytes(data: Any) -> Converted:
    """Accepts what `odradek consume` prints: a string, or `{"base64": ...}` for binary data."""
    if isinstance(data, dict) and list(data) == ["base64"] and isinstance(data["base64"], str):
        try:
            return base64.b64decode("".join(data["base64"].split()), validate=True), True
        except ValueError:
            return data, False
    return (data.encode(), True) if isinstance(data, str) else (data, False)


def _without_excess_zeros(number: Decimal, scale: int) -> Decimal:
    """`5.0` fits a scale of 0. Unlike `quantize`, this does not depend on the context's precision."""
    sign, digits, exponent = number.as_tuple()
    if isinstance(exponent, int) and (excess := -exponent - scale) > 0 and not any(digits[-excess:]):
        return Decimal((sign, digits[:-excess] or (0,), -scale))
    return number


def _logical(schema: Mapping[str, Any], data: Any) -> Converted | None:
    """Returns None if the value should be converted as the underlying type."""
    kind = str(schema.get("logicalType"))
    try:
        if kind == "decimal" and isinstance(data, str | int | float) and not isinstance(data, bool):
            # `str` gives the digits that the user typed, not the float's binary expansion.
            return _without_excess_zeros(Decimal(str(data)), schema.get("scale", 0)), True
        if kind in _MOMENTS and isinstance(data, str):
            # `fromisoformat` would read 1712120512000 as the year 1712, and 1000 as 10:00.
            if _NUMERIC.fullmatch(data.strip()):
                return _compact_date(data.strip()) if kind == "date" else None
            return _MOMENTS[kind](data), True
    except ValueError, InvalidOperation:
        pass
    return None


def _compact_date(digits: str) -> Converted | None:
    """Eight digits are YYYYMMDD, because that many days would be after the year 9999."""
    try:
        return (datetime.date.fromisoformat(digits), True) if len(digits) == len("YYYYMMDD") else None
    except ValueError:
        return digits, False


def _nanos(parsed: datetime.datetime, text: str) -> int:
    """A datetime has no nanoseconds, so the last three digits come from the text."""
    rest = _AFTER_MICROS.search(text)
    return (parsed - _EPOCH) // datetime.timedelta(microseconds=1) * 1_000 + (int(rest[1].ljust(3, "0")) if rest else 0)


def _with_zone(text: str) -> datetime.datetime:
    moment = datetime.datetime.fromisoformat(text)
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=datetime.UTC)
