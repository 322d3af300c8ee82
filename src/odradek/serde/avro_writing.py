"""Prepares a value for fastavro's writer: fills in defaults and chooses union branches.

fastavro writes a default in its JSON form, which is wrong for bytes. It also takes the first branch that accepts a value, so a large
integer loses digits in `["double", "long"]` and a datetime loses its time in a union that starts with a date.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, time
from numbers import Integral
from typing import Any, final

from odradek.serde.avro_defaults import Defaults
from odradek.serde.avro_fit import EXACT_INTEGER_MAX, TYPE_HINT, NamedBranch, branch_tests, is_time_type
from odradek.serde.losses import report_loss, time_loss

Prepare = Callable[[Any], Any]


def preparation(schema: Any, defaults: Defaults) -> Prepare | None:
    """None if fastavro writes every value of the parsed schema correctly. The function does not modify its argument."""
    return _Compiler(schema, defaults).of(schema)


@final
class _Compiler:
    def __init__(self, root: Any, defaults: Defaults) -> None:
        self._defaults = defaults
        self._strict_test = branch_tests(root, is_strict=True)
        self._lenient_test = branch_tests(root, is_strict=False)
        self._definitions: dict[str, Any] = {}
        self._records: dict[str, Prepare | None] = {}

    def of(self, schema: Any) -> Prepare | None:
        if isinstance(schema, str):
            return self._records.get(schema)
        if isinstance(schema, list):
            return self._union(schema)
        match schema["type"]:
            case "record" | "error":
                name = schema["name"]
                self._definitions[name] = schema
                # A record can contain itself, so other uses look up the finished function for each value.
                self._records[name] = lambda value: _applied(self._records[name], value)
                prepare = self._records[name] = self._record(schema)
                return prepare
            case "fixed":
                self._definitions[schema["name"]] = schema
            case "array":
                item = self.of(schema["items"])
                return item and (lambda values: [item(one) for one in values])
            case "map":
                each = self.of(schema["values"])
                return each and (lambda values: {key: each(one) for key, one in values.items()})
        return None

    def _record(self, schema: Mapping[str, Any]) -> Prepare | None:
        inner = {field["name"]: prepare for field in schema["fields"] if (prepare := self.of(field["type"])) is not None}
        defaults = {}
        for field in schema["fields"]:
            if "default" in field:
                default = self._defaults.of_field(schema["name"], field["name"])
                if default != field["default"] or field["name"] in inner:
                    defaults[field["name"]] = default
        if not inner and not defaults:
            return None

        def prepare_record(value: Any) -> Any:
            record = {**defaults, **value}
            for name, prepare in inner.items():
                if name in record:
                    record[name] = prepare(record[name])
            return record

        return prepare_record

    def _union(self, schemas: Sequence[Any]) -> Prepare | None:
        by_name = {one if isinstance(one, str) else one.get("name", one["type"]): one for one in schemas if one != "null"}
        inner = {name: self.of(one) for name, one in by_name.items()}
        if len(inner) < 2 and not any(inner.values()):
            return None
        branches = {name: self._definitions.get(name, one) for name, one in by_name.items()}
        tests = [{name: test(one) for name, one in by_name.items()} for test in (self._strict_test, self._lenient_test)]
        # Validation reports the losses of a single time type. Among several, only the chosen branch counts.
        times = {name: one["logicalType"] for name, one in by_name.items() if is_time_type(one)}

        def branch_of(value: Any) -> str | None:
            if len(inner) == 1:
                return str(next(iter(inner)))
            if isinstance(value, Mapping) and value.get(TYPE_HINT) in inner:
                return str(value[TYPE_HINT])
            # A branch that would drop fields is used only if no other fits.
            for by_branch in tests:
                if fitting := [name for name, fits in by_branch.items() if fits(value)]:
                    return str(min(fitting, key=lambda name: _loss(branches[name], value)))
            return None

        def prepare_union(value: Any) -> Any:
            if value is None:
                return None
            is_pair = type(value) in (tuple, NamedBranch) and len(value) == 2
            if is_pair and isinstance(value[0], str) and (value[0] in inner or value[0] == "null"):
                name, value = value
            elif (name := branch_of(value)) is None:
                return value
            if len(times) > 1 and name in times and (loss := time_loss(times[name], value)):
                report_loss(f"a union of {', '.join(times.values())}", loss)
            # fastavro's tuple notation selects the branch.
            return name, _applied(inner.get(name), value)

        return prepare_union


def _loss(schema: Any, value: Any) -> float:
    """Ranks the branches that accept a value. The lowest rank changes the value least."""
    kind, logical = (schema, None) if isinstance(schema, str) else (schema["type"], schema.get("logicalType"))
    if kind in ("record", "error"):
        rounds = any(_rounds(field["type"], value.get(field["name"])) for field in schema["fields"])
        return 1 + len(value.keys() - {field["name"] for field in schema["fields"]}) + rounds / 2
    if kind in ("float", "double"):
        # An integer that keeps all its digits ranks with the logical types, so the order of the union decides between them.
        if isinstance(value, Integral):
            return 1 if abs(int(value)) <= EXACT_INTEGER_MAX[kind] else 2 + (kind == "float")
        return int(kind == "float")
    if kind == "fixed" and logical not in (None, "decimal"):
        return 2  # its check accepts objects of any class
    if isinstance(value, datetime):
        return int(logical == "date")
    if isinstance(value, time):
        return int(logical == "time-millis" and value.microsecond % 1000 != 0)
    # A plain value would be read back as a date, a decimal or the like.
    return int(logical is not None and isinstance(value, int | str | bytes))


def _rounds(schema: Any, value: Any) -> bool:
    """Whether a float type changes a number in the value."""
    if isinstance(schema, list):
        return value is not None and all(_rounds(one, value) for one in schema if one != "null")
    if isinstance(schema, dict) and isinstance(value, Mapping):
        types = {field["name"]: field["type"] for field in schema.get("fields", ())}
        return any(_rounds(types.get(name, schema.get("values")), one) for name, one in value.items())
    if isinstance(schema, dict):
        return any(_rounds(schema.get("items"), one) for one in value) if isinstance(value, list) else _rounds(schema["type"], value)
    return schema in ("float", "double") and isinstance(value, int | float) and array(schema[0], [value])[0] != value


def _applied(prepare: Prepare | None, value: Any) -> Any:
    return value if prepare is None else prepare(value)
