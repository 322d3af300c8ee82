"""Debezium's CloudEvents converter and time zone transformation."""

import json
from datetime import UTC, datetime

import pytest

from odradek.base.errors import SettingError
from odradek.connect.converters.choice import converter_for
from odradek.connect.data.debezium_types import DATE, MICRO_TIMESTAMP, ZONED_TIME, ZONED_TIMESTAMP
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import INFINITE_TIMESTAMPS, TIMESTAMP
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT32, INT64, STRING, struct_of
from odradek.connect.transforms.chain import transformation_of
from tests.serde.scripted_registry import ScriptedRegistry

SOURCE = {"connector": "postgresql", "name": "shop", "ts_ms": 1_500, "db": "sales", "table": "orders", "txId": 7, "lsn": 2**40}
SOURCE_SCHEMA = struct_of({name: INT64 if isinstance(value, int) else STRING for name, value in SOURCE.items()}, name="Source")


def change_event(row, schemas):
    row_schema = struct_of(schemas, name="shop.orders.Value", is_optional=True)
    fields = {"before": row_schema, "after": row_schema, "source": SOURCE_SCHEMA, "op": STRING}
    return {"before": None, "after": row, "source": SOURCE, "op": "c"}, struct_of(fields, name="shop.orders.Envelope")


def cloud_events(settings):
    config = {f"value.converter.{name}": text for name, text in settings.items()}
    return converter_for("value", config | {"value.converter": "io.debezium.converters.CloudEventsConverter"}, {})


def test_json_event_has_debeziums_attributes():
    written = cloud_events({"json.schemas.enable": "false"}).write("t", *change_event({"id": 1}, {"id": INT32}), [])

    assert json.loads(written) == {
        "id": "name:shop;lsn:1099511627776;txId:7;sequence:null", "source": "/debezium/postgresql/shop", "specversion": "1.0",
        "type": "io.debezium.connector.postgresql.DataChangeEvent", "time": "1970-01-01T00:00:01.500Z",
        "datacontenttype": "application/json", "iodebeziumop": "c", "iodebeziumconnector": "postgresql", "iodebeziumname": "shop",
        "iodebeziumtsms": "1500", "iodebeziumdb": "sales", "iodebeziumtable": "orders", "iodebeziumtxId": "7",
        "iodebeziumlsn": "1099511627776", "iodebeziumtxid": None, "iodebeziumtxtotalorder": None,
        "iodebeziumtxdatacollectionorder": None, "data": {"before": None, "after": {"id": 1}},
    }  # fmt: skip


@pytest.mark.parametrize(("event_format", "data_format"), [("json", "json"), ("json", "avro"), ("avro", "avro")])
def test_sink_reads_the_data_that_the_source_wrote(event_format, data_format):
    row = {"id": 1, "at": datetime(2026, 1, 2, tzinfo=UTC)}
    with ScriptedRegistry() as registry:
        formats = {"serializer.type": event_format, "data.serializer.type": data_format}
        converter = cloud_events(formats | ({"avro.schema.registry.url": registry.url} if data_format == "avro" else {}))
        event, _ = converter.read("t", converter.write("t", *change_event(row, {"id": INT32, "at": TIMESTAMP}), []), ())

    assert (event["data"], event["datacontenttype"]) == ({"before": None, "after": row}, f"application/{data_format}")


def test_event_does_not_publish_the_registry_password():
    with ScriptedRegistry() as registry:
        converter = cloud_events({"data.serializer.type": "avro", "avro.schema.registry.url": registry.url.replace("//", "//me:secret@")})
        event = json.loads(converter.write("t", *change_event({"id": 1}, {"id": INT32}), []))

    assert event["dataschema"] == f"{registry.url}/schemas/ids/1"


def test_other_values_are_kept_and_other_settings_rejected():
    converter = cloud_events({"json.schemas.enable": "false"})

    assert converter.write("t", {"ts_ms": 1}, struct_of({"ts_ms": INT64}), []) == b'{"ts_ms":1}'
    with pytest.raises(DataError, match="not a CloudEvent"):
        converter.read("t", b'{"ts_ms":1}', ())
    for settings in ({"metadata.source": "header"}, {"serializer.type": "avro"}, {"json.nonsense": "1"}):
        with pytest.raises(SettingError, match=next(iter(settings))):
            cloud_events(settings)


def moved(row, schemas, **settings):
    settings = {name.replace("_", "."): text for name, text in settings.items()}
    value, schema = change_event(row, schemas)
    record = ConnectRecord("shop.orders", value, value_schema=schema)
    return transformation_of("io.debezium.transforms.TimezoneConverter", settings, "").apply(record).value


@pytest.mark.parametrize(
    ("zone", "schema", "value", "expected"),
    [
        ("+05:30", ZONED_TIMESTAMP, "2011-01-11T16:40:30.123456789Z", "2011-01-11T22:10:30.123456789+05:30"),
        ("Europe/Berlin", ZONED_TIMESTAMP, "2026-03-29T01:30:00Z", "2026-03-29T03:30:00+02:00"),
        ("+05:30", ZONED_TIMESTAMP, "infinity", "infinity"),
        ("-02:00", ZONED_TIME, "01:15:30.5Z", "23:15:30.5-02:00"),
        ("+01:00", MICRO_TIMESTAMP, 3_600_000_001, 1),
        ("+01:00", MICRO_TIMESTAMP, INFINITE_TIMESTAMPS["infinity"], INFINITE_TIMESTAMPS["infinity"]),
        ("+01:00", TIMESTAMP, datetime(2026, 1, 1, 1, tzinfo=UTC), datetime(2026, 1, 1, tzinfo=UTC)),
        ("+01:00", DATE, 5, 5),
    ],
)
def test_time_field_is_moved_to_the_zone(zone, schema, value, expected):
    assert moved({"at": value}, {"at": schema}, converted_timezone=zone)["after"] == {"at": expected}


@pytest.mark.parametrize(
    ("rules", "converted"),
    [
        ({"include_list": "source:orders:a"}, "a"),
        ({"include_list": "topic:shop.orders"}, "ab"),
        ({"include_list": "source:other"}, ""),
        ({"exclude_list": "orders:after.a"}, "b"),
        ({"exclude_list": "source:orders"}, ""),
        ({"exclude_list": "topic:other"}, "ab"),
    ],
)
def test_rules_select_the_fields(rules, converted):
    value = moved({"a": 0, "b": 0}, {"a": MICRO_TIMESTAMP, "b": MICRO_TIMESTAMP}, converted_timezone="+01:00", **rules)

    assert ("".join(name for name, micros in value["after"].items() if micros), value["source"]) == (converted, SOURCE)
