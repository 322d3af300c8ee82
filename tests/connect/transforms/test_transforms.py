"""Kafka's transformations and predicates, each with a schema and without one, and with nothing at all."""

from __future__ import annotations

from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest

from odradek.base import long_numbers
from odradek.base.errors import SettingError
from odradek.connect.converters.header_text import SimpleHeaderConverter
from odradek.connect.converters.json_converter import JsonConverter, JsonSettings
from odradek.connect.converters.json_payload import WideFloat
from odradek.connect.data import logical_types as logical
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import (
    BYTES,
    FLOAT32,
    FLOAT64,
    INT8,
    INT32,
    INT64,
    STRING,
    Schema,
    array_of,
    map_of,
    replace_schema,
    struct_of,
)
from odradek.connect.transforms.chain import chain_of

ORDER = struct_of({"id": INT32, "name": STRING, "total": FLOAT64.as_optional()}, name="Order")
ROW = {"id": 300, "name": "Ada", "total": 1.5}
NOON = datetime(2024, 2, 29, 12, 30, 5, 250_000, tzinfo=UTC)
NOON_MS = 1_709_209_805_250


def changed(record: ConnectRecord, type_: str, **settings: str) -> ConnectRecord | None:
    """One transformation as a configuration names it; `_` stands for a dot."""
    config = {"transforms": "x", "transforms.x.type": f"org.apache.kafka.connect.transforms.{type_}"}
    config |= {f"transforms.x.{name.rstrip('_').replace('_', '.')}": text for name, text in settings.items()}
    for step in chain_of(config):
        result = step.apply(record)
        if result is None:
            return None
        record = result
    return record


def value_after(value: Any, schema: Schema | None, type_: str, **settings: str) -> tuple[Any, Schema | None]:
    found = changed(ConnectRecord("t", value, value_schema=schema, partition=1, offset=42, timestamp=NOON_MS), f"{type_}$Value", **settings)
    assert found is not None
    return found.value, found.value_schema


@pytest.mark.parametrize(
    ("type_", "settings", "value", "schema", "plain"),
    [
        (
            "Cast",
            {"spec": "id:int16,total:string"},
            {"id": 300, "name": "Ada", "total": "1.5"},
            struct_of({"id": Schema(type="int16"), "name": STRING, "total": STRING.as_optional()}, name="Order"),
            {"id": 300, "name": "Ada", "total": "1.5"},
        ),
        ("ExtractField", {"field": "name"}, "Ada", STRING, "Ada"),
        ("HoistField", {"field": "row"}, {"row": ROW}, struct_of({"row": ORDER}), {"row": ROW}),
        (
            "InsertField",
            {"topic_field": "from", "timestamp_field": "at!", "offset_field": "o"},
            {**ROW, "from": "t", "o": 42, "at": NOON},
            struct_of(
                {**ORDER.by_name, "from": STRING.as_optional(), "o": INT64.as_optional(), "at": logical.TIMESTAMP},
                name="Order",
            ),
            {**ROW, "from": "t", "o": 42, "at": NOON_MS},
        ),
        ("InsertField", {"static_field": "name", "static_value": "x"}, {**ROW, "name": "x"}, None, {**ROW, "name": "x"}),
        ("MaskField", {"fields": "id,name,total"}, {"id": 0, "name": "", "total": 0.0}, ORDER, {"id": 0, "name": "", "total": 0.0}),
        ("MaskField", {"fields": "id,name", "replacement": "7"}, {**ROW, "id": 7, "name": "7"}, ORDER, {**ROW, "id": 7, "name": "7"}),
        (
            "ReplaceField",
            {"exclude": "total", "include": "id,total", "renames": "id:key"},
            {"key": 300},
            struct_of({"key": INT32}, name="Order"),
            {"key": 300},
        ),
        ("SetSchemaMetadata", {"schema_name": "New", "schema_version": "3"}, ROW, replace_schema(ORDER, name="New", version=3), None),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_transformation_changes_a_value(type_: str, settings: dict[str, str], value: Any, schema: Schema | None, plain: Any) -> None:
    found, found_schema = value_after(ROW, ORDER, type_, **settings)
    assert found == value
    assert schema is None or found_schema == schema
    if plain is not None:
        assert value_after(ROW, None, type_, **settings) == (plain, None)


@pytest.mark.parametrize(
    ("type_", "settings", "result"),
    [
        ("Cast", {"spec": "int8"}, None),
        ("ExtractField", {"field": "a"}, None),
        ("Flatten", {}, None),
        ("HeaderFrom", {"fields": "a", "headers": "b", "operation": "move"}, DataError),
        ("HoistField", {"field": "f"}, {"f": None}),
        ("InsertField", {"topic_field": "t"}, None),
        ("MaskField", {"fields": "a"}, DataError),
        ("ReplaceField", {"exclude": "a"}, None),
        ("SetSchemaMetadata", {"schema_name": "a"}, None),
        ("TimestampConverter", {"target_type": "unix"}, None),
    ],
)
def test_transformation_treats_a_tombstone_as_kafka_does(type_: str, settings: dict[str, str], result: Any) -> None:
    if result is DataError:
        with pytest.raises(DataError, match="RecordIsTombstone"):
            value_after(None, None, type_, **settings)
    else:
        assert value_after(None, None, type_, **settings) == (result, None)


@pytest.mark.parametrize(
    ("value", "spec", "result"),
    [
        (-1.9, "int32", -1),
        (127, "int8", 127),
        (-128.9, "int8", -128),
        (float("inf"), "float32", float("inf")),
        ("-Infinity", "float64", float("-inf")),
        ("12", "int16", 12),
        (True, "int32", 1),
        (True, "string", "true"),
        (12345678.9, "string", "1.23456789E7"),
        ("TRUE", "boolean", True),
        (b"\x00", "string", "AA=="),
        (Decimal("1.50"), "string", "1.50"),
        ("x", "int8", DataError),
        ("300", "int8", DataError),
        (b"\x00", "int8", DataError),
        ([1], "string", DataError),
    ],
)
def test_cast_makes_of_a_value_what_java_makes_of_it(value: Any, spec: str, result: Any) -> None:
    if result is DataError:
        with pytest.raises(DataError):
            value_after(value, None, "Cast", spec=spec)
    else:
        assert value_after(value, None, "Cast", spec=spec) == (result, None)


@pytest.mark.parametrize(
    ("value", "spec"),
    [
        (128, "int8"),
        (-129.0, "int8"),
        (2**31, "int32"),
        (Decimal(2**63), "int64"),
        (1e300, "int32"),
        (float("nan"), "int64"),
        (float("inf"), "int64"),
        (long_numbers.loads("3000000000.00000000001"), "int32"),
        (long_numbers.loads("1.00000000000000000001e400"), "int32"),
        (long_numbers.loads("1.00000000000000000001e400"), "float64"),
        (1e300, "float32"),
        ("-1e39", "float32"),
        (Decimal("1e400"), "float64"),
    ],
)
def test_cast_rejects_a_number_that_is_out_of_range(value, spec):
    with pytest.raises(DataError, match=f"out of range for requested data type {spec}; cast it to a larger type"):
        value_after(value, None, "Cast", spec=spec)


def test_mask_rejects_a_replacement_that_is_out_of_range():
    with pytest.raises(DataError, match="replacement=3000000000 is not a number that fits the field n"):
        value_after({"n": 1}, struct_of({"n": INT32}), "MaskField", fields="n", replacement="3000000000")


@pytest.mark.parametrize(("spec", "result"), [("string", "12345678901234567.89"), ("int64", 12345678901234567)])
def test_cast_uses_all_digits_of_a_long_decimal(spec, result):
    assert value_after(long_numbers.loads("12345678901234567.89"), None, "Cast", spec=spec) == (result, None)


def test_flatten_joins_names_and_hands_down_what_is_optional() -> None:
    inner = struct_of({"b": INT32, "c": array_of(STRING)}, is_optional=True)
    flat = struct_of({"a_b": INT32.as_optional(), "a_c": array_of(STRING, is_optional=True), "d": STRING})
    outer = struct_of({"a": inner, "d": STRING})

    assert value_after({"a": {"b": 1, "c": ["x"]}, "d": "y"}, outer, "Flatten", delimiter="_") == ({"a_b": 1, "a_c": ["x"], "d": "y"}, flat)
    assert value_after({"a": None, "d": "y"}, outer, "Flatten", delimiter="_") == ({"a_b": None, "a_c": None, "d": "y"}, flat)
    assert value_after({"a": {"b": {"c": None}}, "d": [1]}, None, "Flatten") == ({"a.b.c": None, "d": [1]}, None)
    with pytest.raises(DataError, match="m is a map"):
        value_after({"m": {"a": "b"}}, struct_of({"m": map_of(STRING, STRING)}), "Flatten")


def test_extracted_field_may_be_a_path_when_its_syntax_says_so() -> None:
    value = {"a": {"b.c": 1}, "a.`b.c`": 2}
    assert value_after(value, None, "ExtractField", field="a.`b.c`", field_syntax_version="V2") == (1, None)
    assert value_after(value, None, "ExtractField", field="a.`b.c`") == (2, None)
    with pytest.raises(DataError, match="no field x; it has id, name, total"):
        value_after(ROW, ORDER, "ExtractField", field="x")


@pytest.mark.parametrize(
    ("value", "schema", "settings", "result", "result_schema"),
    [
        (NOON, logical.TIMESTAMP, {"target_type": "string", "format": "yyyy-MM-dd'T'HH:mm:ss.SSSXXX"}, "2024-02-29T12:30:05.250Z", STRING),
        ("29 Feb 2024", STRING, {"target_type": "Date", "format": "dd MMM yyyy"}, date(2024, 2, 29), logical.DATE),
        ("20240229 0130 PM +0100", None, {"target_type": "unix", "format": "yyyyMMdd hhmm a Z"}, 1_709_209_800_000, None),
        (
            1_709_209_805,
            INT64,
            {"target_type": "Timestamp", "unix_precision": "seconds"},
            datetime(2024, 2, 29, 12, 30, 5, tzinfo=UTC),
            logical.TIMESTAMP,
        ),
        (NOON, None, {"target_type": "unix", "unix_precision": "microseconds"}, NOON_MS * 1_000, None),
        (None, STRING.as_optional(), {"target_type": "unix"}, None, INT64.as_optional()),
    ],
)
def test_moment_changes_its_form(
    value: Any, schema: Schema | None, settings: dict[str, str], result: Any, result_schema: Schema | None
) -> None:
    assert value_after(value, schema, "TimestampConverter", **settings) == (result, result_schema)
    if schema is None:
        assert value_after({"at": value, "b": 1}, None, "TimestampConverter", field="at", **settings) == ({"at": result, "b": 1}, None)


def test_moment_is_refused_when_it_does_not_match_its_pattern() -> None:
    with pytest.raises(DataError, match=r"value \(x\) does not match pattern \(yyyy\)"):
        value_after("x", None, "TimestampConverter", target_type="unix", format="yyyy")


def test_value_becomes_key_and_headers() -> None:
    record = ConnectRecord("t", ROW, value_schema=ORDER, headers=[ConnectHeader("old", "x")])

    keyed = changed(record, "ValueToKey", fields="id")
    assert keyed is not None
    assert (keyed.key, keyed.key_schema) == ({"id": 300}, struct_of({"id": INT32}))

    moved = changed(record, "HeaderFrom$Value", fields="id,name", headers="a,b", operation="move")
    assert moved == record.with_headers(
        [ConnectHeader("old", "x"), ConnectHeader("a", 300, INT32), ConnectHeader("b", "Ada", STRING)]
    ).with_value({"total": 1.5}, struct_of({"total": FLOAT64.as_optional()}, name="Order"))


def test_headers_are_added_and_dropped() -> None:
    record = ConnectRecord("t", 1, headers=[ConnectHeader("a", 1), ConnectHeader("b", 2)])
    assert changed(record, "DropHeaders", headers="a,c") == record.with_headers([ConnectHeader("b", 2)])
    assert changed(record, "InsertHeader", header="n", value_literal="7") == record.with_headers(
        [*record.headers, ConnectHeader("n", 7, INT8)]
    )


@pytest.mark.parametrize(
    ("type_", "settings", "topic"),
    [
        ("RegexRouter", {"regex": "(?<kind>[a-z]+)-(.*)", "replacement": "$2.${kind}"}, "v1.orders"),
        ("RegexRouter", {"regex": "orders", "replacement": "x"}, "orders-v1"),
        ("TimestampRouter", {}, "orders-v1-20240229"),
        ("TimestampRouter", {"topic_format": "${timestamp}/${topic}", "timestamp_format": "yyyy'y'MM"}, "2024y02/orders-v1"),
    ],
)
def test_record_is_routed_to_another_topic(type_: str, settings: dict[str, str], topic: str) -> None:
    found = changed(ConnectRecord("orders-v1", 1, timestamp=NOON_MS), type_, **settings)
    assert found is not None
    assert (found.topic, found.original_topic) == (topic, "orders-v1")


@pytest.mark.parametrize(
    ("predicate", "is_dropped"),
    [
        ({"type": "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"}, [True, False]),
        ({"type": "HasHeaderKey", "name": "h"}, [False, True]),
        ({"type": "TopicNameMatches", "pattern": "o.*"}, [False, True]),
    ],
)
@pytest.mark.parametrize("negate", ["false", "true"])
def test_filter_drops_what_its_predicate_lets_in(predicate: dict[str, str], is_dropped: list[bool], negate: str) -> None:
    config = {"transforms": "f", "transforms.f.type": "org.apache.kafka.connect.transforms.Filter", "transforms.f.predicate": "p"}
    config |= {"transforms.f.negate": negate, "predicates": "p", **{f"predicates.p.{name}": text for name, text in predicate.items()}}
    (step,) = chain_of(config)
    records = [ConnectRecord("t", None), ConnectRecord("orders", 1, headers=[ConnectHeader("h")])]
    assert [step.apply(record) is None for record in records] == [one is (negate == "false") for one in is_dropped]


@pytest.mark.parametrize(
    ("config", "told"),
    [
        ({"transforms": "a"}, 'Missing required configuration "transforms.a.type"'),
        ({"transforms": "a", "transforms.a.type": "org.apache.kafka.connect.transforms.MaskFeld$Value"}, "did you mean MaskField"),
        ({"transforms": "a", "transforms.a.type": "org.apache.kafka.connect.transforms.MaskField"}, r"use .*MaskField\$Key or"),
        ({"transforms": "a", "transforms.a.type": "MaskField$Value"}, 'transforms.a: .*"fields"'),
        ({"transforms": "a", "transforms.a.type": "Filter", "transforms.a.predicate": "p"}, "predicate=p is not one of"),
        (
            {"transforms": "a", "transforms.a.type": "TimestampRouter", "transforms.a.timestamp.format": "yyyyb"},
            "b is not a pattern letter",
        ),
        ({"transforms": "a,a"}, "duplicate name"),
        ({"transforms": "a", "transforms.a.type": "io.confluent.connect.transforms.Filter$Value"}, "filter.condition"),
        ({"transforms": "a", "transforms.a.type": "io.debezium.transforms.Filter"}, "is not supported"),
        ({"transforms": "a", "transforms.a.type": "com.example.ReplaceField$Value"}, "is not supported"),
    ],
)
def test_chain_is_refused_with_the_setting_that_is_wrong(config: dict[str, str], told: str) -> None:
    with pytest.raises(SettingError, match=told):
        chain_of(config)


def change(op: str, before: Any, after: Any, schema: Schema | None = None) -> ConnectRecord:
    value = {"before": before, "after": after, "op": op, "source": {"table": "orders", "ts_ms": 5}}
    return ConnectRecord("shop.orders", value, {"id": 1}, value_schema=schema)


@pytest.mark.parametrize(
    ("mode", "deleted", "tombstone"),
    [
        ("tombstone", None, None),
        ("drop", None, None),
        ("rewrite", {"id": 1, "__deleted": "true"}, None),
        ("rewrite-with-tombstone", {"id": 1, "__deleted": "true"}, "passes"),
    ],
)
def test_row_is_taken_out_of_a_change(mode: str, deleted: Any, tombstone: str | None) -> None:
    def after(record: ConnectRecord) -> ConnectRecord | None:
        return changed(record, "ExtractNewRecordState", delete_tombstone_handling_mode=mode, add_fields="op,table,source.ts_ms")

    added = {"__op": "c", "__table": "orders", "__source_ts_ms": 5}
    marked = {"__deleted": "false"} if mode.startswith("rewrite") else {}
    created = after(change("c", None, {"id": 1}))
    assert created is not None
    assert created.value == {"id": 1, **added, **marked}
    gone = after(change("d", {"id": 1}, None))
    assert (gone is None) is (mode == "drop")
    assert (gone and gone.value) == (deleted and {**deleted, **added, "__op": "d"})
    assert (after(ConnectRecord("t", None)) is None) is (tombstone is None)
    assert after(ConnectRecord("t", {"id": 1})) == ConnectRecord("t", {"id": 1})


def test_row_of_a_change_has_the_schema_of_its_table() -> None:
    row = struct_of({"id": INT32}, name="Value", is_optional=True)
    source = struct_of({"table": STRING, "ts_ms": INT64})
    envelope = struct_of({"before": row, "after": row, "op": STRING, "source": source}, name="Envelope")
    found = changed(change("u", {"id": 1}, {"id": 2}, envelope), "ExtractNewRecordState", add_fields="table")
    assert found is not None
    assert (found.value, found.value_schema) == (
        {"id": 2, "__table": "orders"},
        struct_of({"id": INT32, "__table": STRING.as_optional()}, name="Value"),
    )


def test_tables_come_into_one_topic_and_their_keys_stay_apart() -> None:
    found = changed(change("c", None, {}), "ByLogicalTableRouter", topic_regex=r"(.*)\..*", topic_replacement="$1.all")
    assert found is not None
    assert (found.topic, found.key) == ("shop.all", {"id": 1, "__dbz__physicalTableIdentifier": "shop.orders"})


@pytest.mark.parametrize(("replaces", "expected"), [("true", 7), ("false", None)])
@pytest.mark.parametrize(
    ("kind", "settings", "read"),
    [
        ("Cast$Value", {"spec": "n:int32"}, lambda one: one.value["n"]),
        ("ExtractField$Value", {"field": "n"}, lambda one: one.value),
        ("HeaderFrom$Value", {"fields": "n", "headers": "h", "operation": "copy"}, lambda one: one.headers[0].value),
        ("InsertField$Value", {"topic_field": "topic"}, lambda one: one.value["n"]),
        ("MaskField$Value", {"fields": "id"}, lambda one: one.value["n"]),
        ("ReplaceField$Key", {"renames": "n:m"}, lambda one: one.key["m"]),
        ("SetSchemaMetadata$Value", {"schema_name": "x"}, lambda one: one.value["n"]),
        ("TimestampConverter$Value", {"field": "n", "target_type": "unix"}, lambda one: one.value["n"]),
        ("ValueToKey", {"fields": "n"}, lambda one: one.key["n"]),
    ],
)
def test_null_is_replaced_with_the_default_as_configured(kind, settings, read, replaces, expected):
    schema, value = struct_of({"id": INT32, "n": replace_schema(INT64, is_optional=True, default=7)}), {"id": 1, "n": None}
    record = ConnectRecord("t", value, value, key_schema=schema, value_schema=schema)
    assert read(changed(record, kind, replace_null_with_default=replaces, **settings)) == expected


def test_one_field_can_become_two_headers():
    found = changed(ConnectRecord("t", {"n": 1}), "HeaderFrom$Value", fields="n,n", headers="a,b", operation="move")
    assert [(one.key, one.value) for one in found.headers] == [("a", 1), ("b", 1)]


def test_timestamp_converter_passes_structs_without_the_field():
    found = changed(ConnectRecord("t", ROW, value_schema=ORDER), "TimestampConverter$Value", field="at", target_type="unix")
    assert (found.value, found.value_schema) == (ROW, ORDER)


@pytest.mark.parametrize("type_", ["MaskField$Value", "ValueToKey"])
def test_empty_list_of_fields_is_rejected(type_: str) -> None:
    with pytest.raises(SettingError, match="fields"):
        changed(ConnectRecord("t", ROW), type_, fields="")


def test_infinite_date_is_not_converted_as_unix_time() -> None:
    value, schema = {"day": logical.INFINITE_DATES["infinity"]}, struct_of({"day": logical.DATE})

    with pytest.raises(DataError, match="infinite"):
        value_after(value, schema, "TimestampConverter", field="day", target_type="string", format="yyyy-MM-dd")


def test_numbers_and_bytes_have_the_text_that_java_writes():
    assert value_after(0.1, None, "Cast", spec="float32") == (0.1, None)
    converter = JsonConverter(JsonSettings(schemas_enable=False))
    assert [converter.write("t", kind(0.10000000149011612), FLOAT32, []) for kind in (float, WideFloat)] == [b"0.1", b"0.10000000149011612"]
    schema = struct_of({"a": FLOAT64, "b": logical.decimal_schema(2), "c": BYTES})
    header = SimpleHeaderConverter(None).write("t", "h", {"a": 1e-5, "b": Decimal("1.50"), "c": b"\xff"}, schema)
    assert header == b'{"a":1.0E-5,"b":1.50,"c":"/w=="}'


def test_a_path_into_a_value_without_fields_is_an_error():
    with pytest.raises(DataError, match="cannot read the field b"):
        value_after({"a": 1}, None, "ExtractField", field="a.b", field_syntax_version="V2")
