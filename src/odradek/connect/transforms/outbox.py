"""Debezium's `EventRouter`, which turns the inserts into an outbox table into events on one topic per aggregate type."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any, ClassVar, Final, NamedTuple, final

from odradek.base.errors import SettingError
from odradek.base.long_numbers import LongNumber
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import milliseconds_of
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import BOOLEAN, FLOAT64, INT32, INT64, STRING, Schema, array_of, replace_schema, struct_of
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.part import Part
from odradek.connect.transforms.routing import RegexRouter, RegexRouterSettings

log = logging.getLogger("odradek.connect")

_UNITS_PER_MS: Final[Mapping[str | None, int]] = {"io.debezium.time.MicroTimestamp": 1_000, "io.debezium.time.NanoTimestamp": 1_000_000}
_PLACEMENTS: Final = ("header", "envelope", "partition")


@dataclass(frozen=True, kw_only=True)
class OutboxSettings:
    """The defaults match Debezium's example table."""

    table_field_event_id: str = setting("The column for the `id` header.", default="id")
    table_field_event_key: str = setting("The column for the record key.", default="aggregateid")
    table_field_event_payload: str = setting("The column for the record value.", default="payload")
    table_field_event_timestamp: str = setting("The column for the record timestamp; the change event's time if empty.", default="")
    table_field_event_schema_version: str = setting("The column for the version of the value's schema.", default="")
    table_fields_additional_placement: tuple[str, ...] = setting(
        "More columns, as COLUMN:PLACEMENT[:ALIAS]. The placement is header, envelope or partition.", default=()
    )
    table_fields_additional_error_on_missing: bool = setting("Whether a missing additional column is an error.", default=True)
    table_expand_json_payload: bool = setting("Parse a payload that is a JSON object into a struct.", default=False)
    table_json_payload_null_behavior: str = setting(
        "Whether null fields of an expanded payload are dropped or kept.", default="ignore", one_of=("ignore", "optional_bytes")
    )
    table_op_invalid_behavior: str = setting(
        "What an update of the table does: it is logged and skipped, or fails the task.", default="warn", one_of=("warn", "error", "fatal")
    )
    route_by_field: str = setting("The column that selects the topic.", default="aggregatetype")
    route_topic_regex: str = setting("The regular expression for that column's value.", default="(?<routedByValue>.*)")
    route_topic_replacement: str = setting("The topic; it can refer to groups.", default="outbox.event.${routedByValue}")
    route_tombstone_on_empty_payload: bool = setting("Whether a null or empty payload becomes a tombstone.", default=False)


class _Placement(NamedTuple):
    column: str
    place: str
    alias: str


@final
class EventRouter:
    """Deletes and tombstones are dropped, because they only clean the table. Records that are not change events pass unchanged."""

    settings_class: ClassVar = OutboxSettings

    def __init__(self, settings: OutboxSettings) -> None:
        self._settings = settings
        self._router = RegexRouter(RegexRouterSettings(regex=settings.route_topic_regex, replacement=settings.route_topic_replacement))
        self._placements = [_placement(text) for text in settings.table_fields_additional_placement]

    def apply(self, record: ConnectRecord) -> ConnectRecord | None:
        """The event. Raises DataError if the row lacks a configured column."""
        change, settings = record.value, self._settings
        if change is None:
            return None
        if not isinstance(change, dict) or not change.keys() >= {"op", "after"}:
            return record
        if change["op"] == "u":
            self._on_update(record.topic)
        if change["op"] not in ("c", "r"):
            return None
        row_schema = None if record.value_schema is None else record.value_schema.by_name["after"]
        schemas = {} if row_schema is None else row_schema.by_name
        row = {name: Part(value, schemas.get(name)) for name, value in change["after"].items()}
        if (route := _column(row, settings.route_by_field).value) is None:
            raise DataError(f"the outbox column {settings.route_by_field} is null, so the event has no topic")
        placed = [
            (one, _column(row, one.column))
            for one in self._placements
            if one.column in row or settings.table_fields_additional_error_on_missing
        ]
        headers = [ConnectHeader("id", *_column(row, settings.table_field_event_id))]
        headers += [ConnectHeader(one.alias, *part) for one, part in placed if one.place == "header"]
        namespace, dot, name = ((row_schema and row_schema.name) or "Value").rpartition(".")
        envelope = {one.alias: part for one, part in placed if one.place == "envelope"}
        value = self._value(row, envelope, f"{namespace}{dot}{route}.{name}")
        event = record.with_topic(str(route)).with_key(*_column(row, settings.table_field_event_key)).with_value(*value)
        event.headers = [*record.headers, *headers]
        event.partition = next((int(part.value) for one, part in placed if one.place == "partition" and part.value is not None), None)
        timestamp = settings.table_field_event_timestamp
        time_ms = _milliseconds(_column(row, timestamp)) if timestamp else None
        event.timestamp = change.get("ts_ms") if time_ms is None else time_ms
        return self._router.apply(event)

    def _on_update(self, topic: str) -> None:
        behavior = self._settings.table_op_invalid_behavior.lower()
        if behavior == "fatal":
            raise DataError(f"a row of the outbox table {topic} was updated, and table.op.invalid.behavior=fatal")
        log.log(
            logging.ERROR if behavior == "error" else logging.WARNING, "an update of an outbox table was skipped", extra={"topic": topic}
        )

    def _value(self, row: Mapping[str, Part], envelope: Mapping[str, Part], schema_name: str) -> Part:
        settings = self._settings
        payload = _column(row, settings.table_field_event_payload)
        if settings.route_tombstone_on_empty_payload and (payload.value is None or not str(payload.value).strip()):
            return Part(None)
        if settings.table_expand_json_payload and isinstance(payload.value, str):
            # As in Debezium, a payload that is not a JSON object, or has an array of mixed types, stays a string.
            with suppress(DataError, RecursionError):
                if isinstance(parsed := parsed_json(payload.value.encode(), keeps_digits=True), dict):
                    parsed = _without_nulls(parsed) if settings.table_json_payload_null_behavior.lower() == "ignore" else parsed
                    inferred = payload.schema and _json_schema(settings.table_field_event_payload, [parsed])
                    payload = Part(parsed if inferred is None else _with_all_fields(parsed, inferred), inferred)
        if not envelope:
            return payload
        parts = {"payload": payload, **envelope}
        schema: Schema | None = None
        if payload.schema is not None:
            schema = struct_of({name: part.schema for name, part in parts.items() if part.schema is not None}, name=schema_name)
            if settings.table_field_event_schema_version:
                schema = replace_schema(schema, version=_column(row, settings.table_field_event_schema_version).value)
        return Part({name: part.value for name, part in parts.items()}, schema)


def _placement(text: str) -> _Placement:
    column, *rest = text.split(":")
    if len(rest) not in (1, 2) or rest[0].lower() not in _PLACEMENTS:
        raise SettingError(f"table.fields.additional.placement has {text}, but needs COLUMN:{'|'.join(_PLACEMENTS)}[:ALIAS]")
    return _Placement(column, rest[0].lower(), rest[1] if len(rest) == 2 else column)


def _column(row: Mapping[str, Part], name: str) -> Part:
    if name not in row:
        raise DataError(f"the outbox table has no column {name}; it has {', '.join(row)}")
    return row[name]


def _milliseconds(part: Part) -> int | None:
    value = part.value
    try:
        if isinstance(value, str | datetime):
            return milliseconds_of(datetime.fromisoformat(value) if isinstance(value, str) else value)
        return None if value is None else int(value) // _UNITS_PER_MS.get(part.schema and part.schema.name, 1)
    except ValueError, TypeError:
        raise DataError("the column of table.field.event.timestamp does not hold a timestamp") from None


def _json_schema(name: str, values: Sequence[Any]) -> Schema:
    """The optional schema of all values at one path of a payload. Objects contribute all their fields, and are named after the path."""
    values = [one for one in values if one is not None]
    kinds = {type(one) for one in values}
    if kinds == {dict}:
        by_field: dict[str, list[Any]] = {}
        for one in values:
            for field, value in one.items():
                by_field.setdefault(field, []).append(value)
        return struct_of({field: _json_schema(f"{name}.{field}", found) for field, found in by_field.items()}, name=name, is_optional=True)
    if kinds == {list}:
        return array_of(_json_schema(name, [item for one in values for item in one]), is_optional=True)
    if kinds == {int}:
        bits = max((~one if one < 0 else one).bit_length() for one in values)
        if bits >= 64:
            raise DataError(f"{name} has an integer that does not fit 64 bits")
        return (INT32 if bits < 32 else INT64).as_optional()
    for allowed, schema in (({str}, STRING), ({bool}, BOOLEAN), ({int, float, LongNumber}, FLOAT64)):
        if kinds <= allowed:
            return schema.as_optional()
    raise DataError(f"{name} has values of several types")


def _with_all_fields(value: Any, schema: Schema) -> Any:
    """The value with null for the fields that only other objects of its array have."""
    if isinstance(value, dict):
        return {name: _with_all_fields(value.get(name), one) for name, one in schema.by_name.items()}
    return [_with_all_fields(one, schema.items) for one in value] if isinstance(value, list) and schema.items is not None else value


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _without_nulls(one) for name, one in value.items() if one is not None}
    return [_without_nulls(one) for one in value] if isinstance(value, list) else value
