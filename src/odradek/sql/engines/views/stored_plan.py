"""The stored form of a view's plan, from which it runs without the planner.

It is a compressed JSON list of objects. Each has the name of its class and its fields, and refers to earlier objects by their index.
Only the classes in `CLASSES` can be loaded. After a release, their names there and the names of their fields are fixed, and a new field
needs a default that keeps the old behaviour.
"""

from __future__ import annotations

import base64
import dataclasses
import json
import zlib
from collections.abc import Mapping
from decimal import Decimal
from functools import cache
from typing import Any, Final

from odradek.sql.engines.views import plan, relations
from odradek.sql.engines.views.event_time.steps import FinalStep, IntervalJoinStep, RetentionStep, SessionStep
from odradek.sql.engines.views.plan import FORMAT_VERSION, ViewPlan
from odradek.sql.engines.views.sources import ViewSource
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog import model
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION
from odradek.sql.language.syntax import expressions
from odradek.sql.language.types import schema, sql_types

# Dataclasses and named tuples, by their stored names.
CLASSES: Final[Mapping[str, type]] = {
    # Types and sources
    "Primitive": sql_types.Primitive,
    "DecimalType": sql_types.DecimalType,
    "ArrayType": sql_types.ArrayType,
    "MapType": sql_types.MapType,
    "StructType": sql_types.StructType,
    "Field": sql_types.Field,
    "Column": schema.Column,
    "Schema": schema.Schema,
    "Source": model.Source,
    "WindowInfo": model.WindowInfo,
    "TimestampColumn": model.TimestampColumn,
    "ViewInfo": model.ViewInfo,
    "Watermark": model.Watermark,
    "FormatSpec": FormatSpec,
    "ViewSource": ViewSource,
    # Expressions
    "Literal": expressions.Literal,
    "ColumnRef": expressions.ColumnRef,
    "LambdaVariable": expressions.LambdaVariable,
    "Lambda": expressions.Lambda,
    "IntervalUnit": expressions.IntervalUnit,
    "Interval": expressions.Interval,
    "FunctionCall": expressions.FunctionCall,
    "Unary": expressions.Unary,
    "Arithmetic": expressions.Arithmetic,
    "Comparison": expressions.Comparison,
    "Logical": expressions.Logical,
    "Not": expressions.Not,
    "IsNull": expressions.IsNull,
    "Between": expressions.Between,
    "InList": expressions.InList,
    "Like": expressions.Like,
    "Cast": expressions.Cast,
    "When": expressions.When,
    "Case": expressions.Case,
    "Subscript": expressions.Subscript,
    "Dereference": expressions.Dereference,
    "ArrayConstructor": expressions.ArrayConstructor,
    "MapConstructor": expressions.MapConstructor,
    "StructConstructor": expressions.StructConstructor,
    "Variable": relations.Variable,
    "SingleValue": relations.SingleValue,
    # Steps
    "SortKey": relations.SortKey,
    "Call": relations.Call,
    "Retention": relations.Retention,
    "Stage": plan.Stage,
    "Flow": plan.Flow,
    "Input": plan.Input,
    "Step": plan.Step,
    "ReadStep": plan.ReadStep,
    "TableStep": plan.TableStep,
    "ExplodeStep": plan.ExplodeStep,
    "StoredCallStep": StoredCallStep,
    "AggregateStep": plan.AggregateStep,
    "JoinStep": plan.JoinStep,
    "TopStep": plan.TopStep,
    "Frame": relations.Frame,
    "WindowCall": relations.WindowCall,
    "WindowStep": plan.WindowStep,
    "TileStep": plan.TileStep,
    "ClockStep": plan.ClockStep,
    "ResultStep": plan.ResultStep,
    "Closing": plan.Closing,
    "FinalStep": FinalStep,
    "RetentionStep": RetentionStep,
    "IntervalJoinStep": IntervalJoinStep,
    "SessionStep": SessionStep,
    "TransactionLog": plan.TransactionLog,
    "ViewPlan": ViewPlan,
}
_NOT_STORED: Final[Mapping[type, tuple[str, ...]]] = {
    model.Source: ("is_detached", "staleness_limit_ms", "has_source_order", "upstream", "other_topics", "skips_errors", "skipped"),
    schema.Column: ("source_type", "has_all_labels", "narrow_type", "is_required"),
    expressions.Cast: ("is_text", "is_varchar", "size"),
    expressions.ColumnRef: ("may_be_row",),
}
# These fields are stored only with another value, so that a release without them can run a plan that does not need them.
_OMITTED_DEFAULTS: Final[Mapping[str, object]] = {
    "function_revision": FIRST_REVISION,
    "checks_keys": False,
    "checks_numbers": False,
    "likely_format": "",
    "closings": (),
    "is_final": False,
    "has_expiring_rows": False,
    "partition_count": 1,
    "time": None,
    "watermark": None,
}
_NAMES: Final = {cls: name for name, cls in CLASSES.items()}
_COLLECTIONS: Final = {"tuple": tuple, "list": list, "frozenset": frozenset, "dict": dict}


def dump_plan(view: ViewPlan) -> dict[str, Any]:
    """Return the plan as JSON data. It keeps its fingerprint, even if a later release computes those differently."""
    encoder = _Encoder()
    try:
        encoder.encode(dataclasses.replace(view, stored_fingerprint=view.fingerprint))
    except RecursionError:
        raise plan.too_many_steps() from None
    return {"version": FORMAT_VERSION, "objects": base64.b64encode(zlib.compress(json.dumps(encoder.objects).encode())).decode()}


def load_plan(stored: Mapping[str, Any]) -> ViewPlan:
    """Raises SqlError if the plan has anything that this release does not know."""
    if stored["version"] != FORMAT_VERSION:
        raise _too_new(f"the format {stored['version']}")
    objects: list[Any] = []
    for name, fields in json.loads(zlib.decompress(base64.b64decode(stored["objects"]))):
        objects.append(_instance(name, {field: _decoded(value, objects) for field, value in fields.items()}))
    view: ViewPlan = objects[-1]
    if view.function_revision > LATEST_REVISION:
        raise _too_new(f"revision {view.function_revision} of the functions")
    return view


@cache
def stored_fields(cls: Any) -> dict[str, bool]:
    """The names of the fields, and whether the constructor takes each. What only planning or a read needs is not stored."""
    if issubclass(cls, tuple):
        return dict.fromkeys(cls._fields, True)
    skipped = _NOT_STORED.get(cls, ())
    if issubclass(cls, expressions.Node):
        skipped += ("position",)
    return {field.name: field.init for field in dataclasses.fields(cls) if field.name not in skipped}


class _Encoder:
    """An object that is used twice is stored once, because steps are compared by identity."""

    def __init__(self) -> None:
        self.objects: list[tuple[str, dict[str, Any]]] = []
        self._indexes: dict[int, int] = {}

    def encode(self, value: Any) -> Any:
        cls: type = type(value)
        if value is None or cls in (bool, int, str):
            return value
        if cls in (float, bytes, Decimal):
            return [cls.__name__, str(value) if cls is Decimal else value.hex()]
        if cls in _COLLECTIONS.values():
            return [cls.__name__, list(map(self.encode, value.items() if cls is dict else value))]
        if cls not in _NAMES:
            raise TypeError(f"{cls.__qualname__} cannot be part of a plan, because stored_plan.CLASSES does not list it")
        if id(value) not in self._indexes:
            fields = {name: self.encode(getattr(value, name)) for name in stored_fields(cls)}
            for name in fields.keys() & _OMITTED_DEFAULTS.keys():
                if getattr(value, name) == _OMITTED_DEFAULTS[name]:
                    del fields[name]
            self._indexes[id(value)] = len(self.objects)
            self.objects.append((_NAMES[cls], fields))
        return ["object", self._indexes[id(value)]]


def _decoded(value: Any, objects: list[Any]) -> Any:
    match value:
        case ["object", index]:
            return objects[index]
        case ["float", text]:
            return float.fromhex(text)
        case ["bytes", text]:
            return bytes.fromhex(text)
        case ["Decimal", text]:
            return Decimal(text)
        case [kind, items]:
            if kind not in _COLLECTIONS:
                raise _too_new(f"a {kind} value")
            return _COLLECTIONS[kind](_decoded(item, objects) for item in items)
    return value


def _instance(name: str, fields: dict[str, Any]) -> object:
    if name not in CLASSES:
        raise _too_new(name)
    is_argument = stored_fields(CLASSES[name])
    if unknown := fields.keys() - is_argument.keys():
        raise _too_new(f"{name}.{min(unknown)}")
    instance = CLASSES[name](**{field: value for field, value in fields.items() if is_argument[field]})
    for field, value in fields.items():
        if not is_argument[field]:
            setattr(instance, field, value)
    return instance


def _too_new(feature: str) -> SqlError:
    return SqlError(f"the view's stored plan has {feature}, which this release does not know; upgrade this server")
