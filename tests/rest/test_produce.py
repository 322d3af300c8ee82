"""Plain, v2 and v3 produce requests, and what their responses report."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.rest.produce.v3 import ObjectSplitter
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import RegistryClient, Schema, SchemaReference
from odradek.testing import Kafka
from tests.rest.proxy import running, take
from tests.support.odradek_node import free_port
from tests.support.patient_loop import PatientLoop

EXACT = '{"n":123456789012345678901234567890.123456789012345678901,"s":"é\u2028"}'
LINE = {"type": "record", "name": "Line", "fields": [{"name": "count", "type": "long"}]}
AVRO = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "line", "type": LINE}]})
SCHEMAS = [
    Schema(AVRO),
    Schema(json.dumps({"properties": {"line": {"properties": {"count": {"type": "integer"}}}}}), SchemaType.JSON),
    Schema('syntax = "proto3"; message Order { message Line { int64 count = 1; } Line line = 1; }', SchemaType.PROTOBUF),
]


def values(topic):
    return [one.value for one in topic.records()]


def outcome(response, *names):
    return response.status_code, *(response.json().get(name) for name in names)


@pytest.mark.parametrize(
    "body",
    [
        f"{EXACT}\n{{}}",
        f"\ufeff\r\n{EXACT}\r\n\r\n \r\n{{}}\r\n",
        f"{EXACT}{{}}",
        f"[\n {EXACT},\n {{\n }}\n]",
    ],
    ids=["ndjson", "bom-crlf-blank", "curl-d", "array"],
)
def test_plain_json_is_stored_exactly(proxy, topic, body):
    response = proxy.post(f"/topics/{topic}", content=body, headers={"content-type": "application/x-www-form-urlencoded"})
    assert [one["offset"] for one in response.json()["offsets"]] == [0, 1]
    assert values(topic) == [EXACT.encode(), b"{}"]


@pytest.mark.parametrize(("encoding", "line"), [("cp1252", 2), ("utf-16", 1), ("utf-16-le", 1)])
def test_body_in_another_encoding_is_rejected_with_its_line(proxy, topic, encoding, line):
    response = proxy.post(f"/topics/{topic}", content='{}\n"5 €"'.encode(encoding))
    assert response.status_code == 400
    assert f"line {line} of the body is not valid UTF-8" in response.text


def test_null_in_an_array_of_objects_is_a_tombstone(proxy, topic):
    for body in ("[{}, null]", "[null]", "[{},1]"):
        assert proxy.post(f"/topics/{topic}", content=body).status_code == 200
    assert values(topic) == [b"{}", None, b"[null]", b"[{},1]"]


@pytest.mark.parametrize(
    ("query", "body", "expected"),
    [
        ("", '{}\n{"a":', (400, 1)),
        ("", "{}\nNaN", (400, 1)),
        ("", "007", (400, 1)),
        pytest.param("", "[" * 100_000, (400, 0), id="deep"),
        pytest.param("", f'{{}} "{"x" * 2**20}"', (413, 1), id="large"),
        ("", b'"\xff"', (400, None)),
        ("", " ", (422, None)),
        ("", '{"records": [{"value": 1}]}', (415, None)),
        ("key_from=a", '{"a": 1} {}', (400, 1)),
        ("partition=1", "{}", (404, 0)),
        ("kye=a", "{}", (400, None)),
    ],
)
def test_invalid_plain_request_writes_nothing(proxy, topic, query, body, expected):
    assert outcome(proxy.post(f"/topics/{topic}?{query}", content=body), "record") == expected
    assert values(topic) == []


@pytest.mark.parametrize("schema", SCHEMAS, ids=lambda one: one.schema_type)
def test_plain_json_uses_a_schema_as_soon_as_it_is_registered(proxy, registry, topic, schema):
    good = {"line": {"count": 2**63 - 1}}
    assert outcome(proxy.post(f"/topics/{topic}", json=good), "value_schema_id") == (200, None)
    with RegistryClient(registry) as client:
        schema_id = client.register(f"{topic}-value", schema).id
        client.register(f"{topic}-key", Schema('"long"'))
    rejected = proxy.post(f"/topics/{topic}", json=[good, {"line": {"count": "many"}}])
    assert outcome(rejected, "record", "field", "written") == (400, 1, "value.line.count", [])
    assert outcome(proxy.post(f"/topics/{topic}?key=7", json=good), "value_schema_id") == (200, schema_id)
    assert values(topic)[1][:5] == schema_id.to_bytes(5)
    with proxy.events(topic) as events:
        assert [(one["data"]["key"], one["data"]["value"]) for one in take(events, 2)] == [(None, good), (7, good)]


def test_protobuf_integer_with_a_point_or_an_exponent_is_not_rounded(proxy, registry, topic):
    with RegistryClient(registry) as client:
        client.register(
            f"{topic}-value", Schema('syntax = "proto3"; message M { repeated int64 n = 1; double d = 2; }', SchemaType.PROTOBUF)
        )
    assert outcome(proxy.post(f"/topics/{topic}", content='{"n": [9007199254740993.5]}'), "field") == (400, "value.n")
    for body in ('{"n": [-9007199254740993.0], "d": 9007199254740993.5}', '{"n": [123456789012345e4], "d": 1e300}'):
        assert proxy.post(f"/topics/{topic}", content=body).status_code == 200
    with proxy.events(topic) as events:
        expected = [{"n": [-9007199254740993], "d": 9007199254740993.5}, {"n": [1234567890123450000], "d": 1e300}]
        assert [one["data"]["value"] for one in take(events, 2)] == expected


def test_decimal_may_have_more_trailing_zeros_than_its_scale(proxy, registry, topic):
    with RegistryClient(registry) as client:
        client.register(f"{topic}-value", Schema('{"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 0}'))
    assert outcome(proxy.post(f"/topics/{topic}", content="5.0 5.10"), "record") == (400, 1)
    assert proxy.post(f"/topics/{topic}", content=f'5.0 "-1200.00" 0.0 {"9" * 38}.0').status_code == 200
    assert [int.from_bytes(one[6:], signed=True) for one in values(topic)] == [5, -1200, 0, 10**38 - 1]


def test_unavailable_registry_does_not_mean_that_there_is_no_schema(kafka, topic):
    topic.send(b"\0\0\0\0\1\2")
    with running(kafka.bootstrap, {"schema.registry.url": f"http://127.0.0.1:{free_port()}", "schema.registry.max.retries": "0"}) as proxy:
        assert proxy.post(f"/topics/{topic}", json={}).status_code == 503
        assert '"error_code":503' in proxy.get(f"/topics/{topic}/events?from=earliest").text
    assert len(values(topic)) == 1


@pytest.mark.parametrize(
    ("format_", "records", "members", "expected"),
    [
        ("json", [], {}, (422, 422, None)),
        ("json", [{}, {"valu": 1}], {}, (422, 422, "valu")),
        ("json", [{}, {"partition": 3}], {}, (404, 40402, "partition")),
        ("binary", [{"key": "a b"}], {}, (400, 400, "key")),
        ("avro", [{"key": 1}], {}, (422, 42201, "key")),
        ("avro", [{"value": 1}], {}, (422, 42202, "value")),
        ("avro", [{"value": 1}], {"value_schema_id": 999}, (422, 42207, None)),
        *((name, [{"value": 1}], {"value_schema": "{"}, (422, 42205, None)) for name in ("avro", "jsonschema", "protobuf")),
        ("xml", [{}], {}, (415, 415, None)),
    ],
)
def test_invalid_envelope_writes_nothing(proxy, topic, format_, records, members, expected):
    assert outcome(proxy.produce(topic, records, format_, **members), "error_code", "field") == expected
    assert values(topic) == []


def test_unacknowledged_record_is_reported_as_unknown(kafka, topic):
    with running(kafka.bootstrap, {"producer.delivery.timeout.ms": "1500"}, loop_factory=PatientLoop) as proxy:
        with kafka.faults.lose_response("Produce"):
            assert outcome(proxy.produce(topic, [{"value": 1}]), "error_code", "written", "unknown") == (500, 50003, [], [0])
        assert 'odradek_rest_records_total{result="unknown"} 1' in proxy.get("/metrics").text
    assert values(topic) == [b"1"]


@pytest.mark.parametrize(("bad", "status"), [({"value": "no key"}, 400), ({"key": 0, "value": "x" * 3_000}, 413)])
def test_record_that_the_broker_rejects_does_not_fail_its_batch(kafka, proxy, bad, status):
    topic = kafka.create_topic(settings={"cleanup.policy": "compact", "max.message.bytes": 2_000})
    response = proxy.produce(topic, [{"key": 1, "value": 1}, bad, {"key": 2, "value": 2}])
    assert outcome(response, "record", "written", "unknown") == (status, 1, [0, 2], [])
    assert values(topic) == [b"1", b"2"]
    assert "record 0" not in response.text
    with ThreadPoolExecutor(8) as pool:
        responses = pool.map(lambda number: proxy.produce(topic, [bad if number % 2 else {"key": number}]), range(16))
        assert [(one.status_code, one.json().get("unknown")) for one in responses] == [(200, None), (status, [])] * 8


def test_record_without_a_schema_id_is_named_by_position_and_field(registry):
    with Kafka({"confluent.schema.registry.url": registry}) as kafka, running(kafka.bootstrap, {}) as proxy:
        topic = kafka.create_topic(settings={"confluent.key.schema.validation": "true"})
        response = proxy.produce(topic, [{"value": 1}, {"key": 2}])
    assert outcome(response, "record", "field", "written") == (400, 1, "key", [0])
    assert response.json()["message"].startswith("record 1: the key has no schema id")


def test_v3_reports_each_record(proxy, topic):
    order = {"line": {"count": 1}}
    records = [
        {"key": {"type": "STRING", "data": "é"}, "headers": [{"name": "a", "value": "aGk="}], "timestamp": "2021-02-05T19:14:42.001Z"},
        {"value": {"type": "BINARY", "data": 1}},
        {"value": {"type": "AVRO", "schema": AVRO, "subject_name_strategy": "RECORD_NAME", "data": order}},
        {"value": {"subject": "Order", "data": order}},
        {"value": {"subject": "Order", "schema_version": 1, "data": order}},
    ]
    response = proxy.post(proxy.v3_path(topic), content="".join(map(json.dumps, records)))
    reports = list(map(json.loads, response.text.splitlines()))
    assert [(one["error_code"], one.get("offset")) for one in reports] == [(200, 0), (400, None), (200, 1), (200, 2), (200, 3)]
    assert (response.status_code, reports[0]["timestamp"]) == (400, records[0]["timestamp"])
    assert {(one["value"]["subject"], one["value"]["schema_version"], one["value"]["size"]) for one in reports[2:]} == {("Order", 1, 6)}
    assert (topic.records()[0].key, dict(topic.records()[0].headers)) == ("é".encode(), {"a": b"hi"})
    assert proxy.post(f"/v3/clusters/other/topics/{topic}/records", json={}).status_code == 404


def test_v3_stream_is_answered_before_it_ends(proxy, topic):
    with proxy.raw(f"POST {proxy.v3_path(topic)} HTTP/1.1\nHost: localhost\nTransfer-Encoding: chunked\n\n") as connection:
        reports = (json.loads(line) for line in connection.makefile() if line.startswith("{"))
        for offset in range(2):
            connection.sendall(b"2\r\n{}\r\n")
            assert next(reports)["offset"] == offset
        connection.sendall(b"1\r\n{\r\n0\r\n\r\n")
        assert next(reports)["error_code"] == 400


def test_objects_are_split_wherever_the_chunks_end():
    objects = [rb'{"a":"}\"{\\","b":{}}', b"\r\n{}"]
    data = b"".join(objects)
    for size in range(1, len(data)):
        splitter = ObjectSplitter()
        assert [one for at in range(0, len(data), size) for one in splitter.feed(data[at : at + size], is_last=False)] == objects


def test_topics_are_described(proxy, topic):
    topic.send("1")
    partition = {"partition": 0, "leader": 1, "replicas": [{"broker": 1, "leader": True, "in_sync": True}]}
    assert topic in proxy.get("/topics").json()
    assert proxy.get("/brokers").json() == {"brokers": [1]}
    assert outcome(proxy.get(f"/topics/{topic}"), "name", "partitions") == (200, topic, [partition])
    assert proxy.get(f"/topics/{topic}/partitions/0/offsets").json() == {"beginning_offset": 0, "end_offset": 1}
    assert [proxy.get(f"/topics/{one}/partitions/1").json()["error_code"] for one in ("absent", topic)] == [40401, 40402]


def test_schema_with_references_is_written_and_read(proxy, registry, topic):
    with RegistryClient(registry) as client:
        client.register("line", Schema('syntax = "proto3"; message Line { int32 count = 1; }', SchemaType.PROTOBUF))
        text = 'syntax = "proto3"; import "line.proto"; message Order { Line line = 1; } message Other {}'
        found = client.register(f"{topic}-value", Schema(text, SchemaType.PROTOBUF, (SchemaReference("line.proto", "line", 1),)))
    order = {"line": {"count": 1}}
    proxy.produce(topic, [{"value": order}], "protobuf", value_schema_id=found.id).raise_for_status()
    assert [proxy.post(f"/topics/{topic}?{query}", json=order).status_code for query in ("", "message=Order")] == [400, 200]
    assert [one["value"] for one in proxy.read(proxy.subscribe(topic, "protobuf"), 2)] == [order, order]


def test_a_record_that_exceeds_the_time_limit_of_a_pattern_is_rejected(proxy, registry, topic):
    with RegistryClient(registry) as client:
        client.register(f"{topic}-value", Schema(json.dumps({"pattern": "^(?!b)(a|aa)+$"}), SchemaType.JSON))
    response = proxy.post(f"/topics/{topic}", content=f'"aa"\n"{"a" * 40}!"')
    assert (*outcome(response, "record", "field"), "limit of 1 s" in response.text) == (400, 1, "value", True)
    assert (proxy.post(f"/topics/{topic}", content='"aaa"').status_code, len(values(topic))) == (200, 1)
