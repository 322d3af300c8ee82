"""ExtractNewRecordState and EventRouter, where Debezium's source defines the result."""

import json

from odradek.connect.converters.json_converter import JsonConverter, LenientValues
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT32, INT64, STRING, struct_of
from odradek.connect.transforms.chain import transformation_of

ROW = {"id": "1", "aggregatetype": "order", "aggregateid": "7", "payload": "{}", "at": None}


def applied(name, record, **settings):
    return transformation_of(name, {name.replace("_", "."): text for name, text in settings.items()}, "").apply(record)


def routed(payload, **settings):
    row = struct_of(dict.fromkeys(ROW, STRING) | {"at": INT64.as_optional()}, name="db.public.outbox.Value")
    value = {"op": "c", "after": ROW | {"payload": payload}, "ts_ms": 5}
    return applied("EventRouter", ConnectRecord("t", value, value_schema=struct_of({"after": row})), **settings)


def test_a_delete_is_routed_to_the_topic_of_its_row():
    delete = ConnectRecord("t", {"op": "d", "before": {"id": 1, "to": "eu"}, "after": None}, {"id": 1})
    tombstone = applied("ExtractNewRecordState", delete, route_by_field="to")
    assert (tombstone.topic, tombstone.value) == ("eu", None)


def test_a_tombstone_gets_the_operation_header():
    settings = {"delete_tombstone_handling_mode": "rewrite-with-tombstone", "add_headers": "op,table"}
    assert [one[:2] for one in applied("ExtractNewRecordState", ConnectRecord("t", None), **settings).headers] == [("__op", "d")]


def test_objects_of_an_array_may_have_different_fields():
    event = routed(json.dumps({"lines": [{"id": 1}, {"id": 2, "note": "x"}]}), table_expand_json_payload="true")
    assert event.value == {"lines": [{"id": 1, "note": None}, {"id": 2, "note": "x"}]}
    fields = {"id": INT32.as_optional(), "note": STRING.as_optional()}
    assert event.value_schema.by_name["lines"].items == struct_of(fields, name="payload.lines", is_optional=True)


def test_an_expanded_payload_keeps_the_digits_of_a_long_decimal():
    payload = '{"prices":[0.10000000000000000001,0.5,1]}'
    event = routed(payload, table_expand_json_payload="true")
    assert LenientValues().write("t", event.value, event.value_schema, []) == payload.encode()
    converter = JsonConverter(JsonConverter.settings_class())
    assert b"[0.10000000000000000001,0.5," in converter.write("t", event.value, event.value_schema, [])


def test_outbox_defaults():
    assert routed("{}", table_field_event_timestamp="at").timestamp == 5
    assert routed(" ", route_tombstone_on_empty_payload="true").value is None
    assert routed("{}", table_fields_additional_placement="id:envelope").value_schema.name == "db.public.outbox.order.Value"


def test_no_tombstone_is_written_if_tombstones_are_dropped():
    delete = ConnectRecord("t", {"op": "d", "before": {"id": 1}, "after": None}, {"id": 1})
    assert applied("ExtractNewRecordState", delete, drop_tombstones="true") is None
    assert applied("ExtractNewRecordState", delete, drop_tombstones="false").value is None
    assert applied("ExtractNewRecordState", delete, drop_tombstones="true", delete_tombstone_handling_mode="tombstone").value is None


def test_the_added_key_field_can_be_a_part_of_the_topic():
    settings = {"topic_regex": "(.*)_shard.*", "topic_replacement": "$1", "key_field_name": "shard"}
    settings |= {"key_field_regex": r".*_shard(\d)", "key_field_replacement": "$1"}
    records = [applied("ByLogicalTableRouter", ConnectRecord(topic, {}, {"id": 1}), **settings) for topic in ("t_shard2", "t_shardx")]
    assert [(one.topic, one.key["shard"]) for one in records] == [("t", "2"), ("t", "t_shardx")]
