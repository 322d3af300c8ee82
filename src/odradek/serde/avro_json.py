"""Values of an Avro schema out of JSON or CSV, as people write them: times in ISO 8601, decimals as numbers or text, bytes as text.

A value of a union is written as it is, or under the name of its branch as Avro's own JSON has it: `"Ada"` or `{"string": "Ada"}`. What
does not fit is left as it came, for `avro_fit` to say which part that is.
"""

from __future__ import annotations

import base64
import datetime
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal, InvalidOperation
from typing import Any, Final, final

from odradek.serde.avro_fit import TYPE_HINT

# What a part becomes, and whether it fits.
Converted = tuple[Any, bool]

_MOMENTS: Final[Mapping[str, Callable[[str], object]]] = {
    "date": datetime.date.fromisoformat,
    "time-millis": datetime.time.fromisoformat,
    "time-micros": datetime.time.fromisoformat,
    **dict.fromkeys(("timestamp-millis", "timestamp-micros", "timestamp-nanos"), lambda text: _with_zone(text)),
    **dict.fromkeys(("local-timestamp-millis", "local-timestamp-micros"), datetime.datetime.fromisoformat),
}
_BOOLEANS: Final = {"true": True, "false": False}


@final
class AvroFromJson:
    """`schema` was parsed by fastavro. With `is_text`, all that comes is text, as the cells of a CSV file are: "12" is a number where the
    schema has one, and an empty cell is null where that is allowed.
    """

    def __init__(self, schema: Any, *, is_text: bool = False) -> None:
        self._schema = schema
        self._is_text = is_text
        self._named: dict[str, Any] = {}
        self._gather(schema)

    def value(self, data: Any) -> Any:
        """What `AvroSerde` writes."""
        return self._converted(self._schema, data)[0]

    def _gather(self, schema: Any) -> None:
        """Types are defined where they stand first, and have only their name everywhere else."""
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
                    return ({**found, TYPE_HINT: name} if isinstance(found, dict) and name in self._named else found), fits
        found, last = None, data
        for branch in branches:
            found, fits = self._converted(branch, data)
            if fits:
                return found, True
            last = last if branch == "null" else found
        return last, False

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
    """As `odradek consume` prints them: text, or what is none in base64."""
    if isinstance(data, dict) and list(data) == ["base64"] and isinstance(data["base64"], str):
        try:
            return base64.b64decode("".join(data["base64"].split()), validate=True), True
        except ValueError:
            return data, False
    return (data.encode(), True) if isinstance(data, str) else (data, False)


def _logical(schema: Mapping[str, Any], data: Any) -> Converted | None:
    """None where the type is written as what lies below it."""
    kind = str(schema.get("logicalType"))
    try:
        if kind == "decimal" and isinstance(data, str | int | float) and not isinstance(data, bool):
            # The text of a float has the digits that somebody has typed.
            return Decimal(str(data)), True
        if kind in _MOMENTS and isinstance(data, str):
            return _MOMENTS[kind](data), True
    except (ValueError, InvalidOperation):
        pass
    return None


def _with_zone(text: str) -> datetime.datetime:
    moment = datetime.datetime.fromisoformat(text)
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=datetime.UTC)
