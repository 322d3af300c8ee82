"""Marks the decimals, times and durations in a pydantic model's JSON Schema. `odradek.values.typed_text` explains the keywords."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Any

from odradek.serde.losses import report_loss
from odradek.values import json_schema, typed_text
from odradek.values.conversion import Convert, conversion
from odradek.values.model import Type, TypeTooLarge
from odradek.values.typed_text import PRECISION_KEYWORD, SCALE_KEYWORD, TYPE_KEYWORD


def decimal_marks(precision: int | None, scale: int | None) -> dict[str, Any]:
    marks = {TYPE_KEYWORD: "decimal", PRECISION_KEYWORD: precision, SCALE_KEYWORD: scale}
    return {keyword: value for keyword, value in marks.items() if value is not None}


@cache
def marking_generator() -> type:
    """Return a `schema_generator` for pydantic. Only a program with a pydantic model calls this."""
    from pydantic.json_schema import GenerateJsonSchema

    class MarkingGenerator(GenerateJsonSchema):
        def decimal_schema(self, schema: Any) -> dict[str, Any]:
            return _marked(super().decimal_schema(schema), decimal_marks(schema.get("max_digits"), schema.get("decimal_places")))

        def datetime_schema(self, schema: Any) -> dict[str, Any]:
            name = "local-timestamp" if schema.get("tz_constraint") == "naive" else "timestamp"
            return _marked(super().datetime_schema(schema), {TYPE_KEYWORD: name})

        def date_schema(self, schema: Any) -> dict[str, Any]:
            return _marked(super().date_schema(schema), {TYPE_KEYWORD: "date"})

        def time_schema(self, schema: Any) -> dict[str, Any]:
            return _marked(super().time_schema(schema), {TYPE_KEYWORD: "time"})

        def timedelta_schema(self, schema: Any) -> dict[str, Any]:
            return _marked(super().timedelta_schema(schema), {TYPE_KEYWORD: "duration"})

    return MarkingGenerator


def _marked(schema: dict[str, Any], marks: dict[str, Any]) -> dict[str, Any]:
    if "anyOf" in schema:
        return {**schema, "anyOf": [_marked(branch, marks) for branch in schema["anyOf"]]}
    return {**schema, **marks} if schema.get("type") == "string" else schema


def marked_values(schema: dict[str, Any], class_name: str) -> Convert | None:
    """Return the conversion of a JSON value before it is written. It warns about times that a typed column would change."""

    def rule(type_: Type) -> Convert | None:
        marked = typed_text.marked_type(type_)
        if marked is typed_text.DURATION:
            return typed_text.without_years
        if marked is typed_text.INSTANT:
            return partial(_reported, _lacks_offset, class_name, "SQL and exports read a datetime without a time zone as UTC")
        if marked is typed_text.LOCAL_TIME:
            return partial(_reported, _has_offset, class_name, "SQL drops the time zone of a time, and exports have null for it")
        return None

    try:
        convert = conversion(json_schema.type_of(schema, {}), rule, has_unions=False)
    except TypeTooLarge:
        return None
    return None if convert is None else partial(_converted, convert)


def _converted(convert: Convert, value: Any) -> Any:
    """A field serializer can write a value that does not match the schema. The validator reports that, if it is enabled."""
    try:
        return convert(value)
    except TypeError, AttributeError:
        return value


def _lacks_offset(text: str) -> bool:
    return typed_text.time_type_of(text) is typed_text.LOCAL_TIMESTAMP


def _has_offset(text: str) -> bool:
    return any(sign in text for sign in "Z+-")


def _reported(is_lossy: Callable[[str], bool], class_name: str, reason: str, text: Any) -> Any:
    if isinstance(text, str) and is_lossy(text):
        report_loss(class_name, reason)
    return text
