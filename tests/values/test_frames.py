"""Data frames and Parquet files go into a topic, and come out of `topic export` unchanged."""

import asyncio
import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyarrow import parquet

from odradek.base.errors import Misuse
from odradek.client import ClientError, Producer
from odradek.client.frames.json_rows import json_rows
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import AvroSerde, FrameSerializer, Schema
from odradek.serde.errors import SerdeError
from tests.console.harness import Session, console
from tests.values.test_across_tools import bootstrap, consumed, record, registry, run, url  # noqa: F401

pytestmark = pytest.mark.usefixtures("registry")
AT = datetime(2026, 3, 29, 1, 30, 0, 123456, UTC)
ROW = {
    "id": 7,
    "price": Decimal("19.90"),
    "wide": Decimal("12345678901234567890.123456789"),
    "at": AT,
    "local": AT.replace(tzinfo=None),
    "day": date(1969, 12, 31),
    "opens": time(8, 30, 0, 1),
    "ratio": float("inf"),
    "data": b"\0\xff",
    "note": 'a "b"\n東京',
    "lines": [{"sku": "a", "net": Decimal("0.10")}],
}
TABLE = pa.Table.from_pylist([ROW, {"id": 8}])


@pytest.fixture
def send(request):
    async def send_frame(topic, frame, producer_options=None, **options):
        async with Producer(request.getfixturevalue("bootstrap"), **producer_options or {}) as producer:
            return await producer.send_frame(topic, frame, **options)

    return lambda *arguments, **options: asyncio.run(send_frame(*arguments, **options))


@pytest.fixture
def address(request):
    return request.getfixturevalue("url")


def exported(topic, options=""):
    run(f"topic export {topic} --to {topic}.parquet {options}")
    return parquet.read_table(f"{topic}.parquet")


@pytest.mark.parametrize("source", ["arrow", "pandas", "polars", "file"])
def test_types_and_nulls_survive_the_round_trip_with_a_schema(send, address, source):
    if source == "file":
        parquet.write_table(TABLE, "in.parquet")
        run("produce file in.parquet --values schema --key-from id --time-from at")
    else:
        frame = {"arrow": TABLE, "pandas": TABLE.to_pandas().set_index("id"), "polars": pl.from_arrow(TABLE)}[source]
        assert send(source, frame, key="id", timestamp="at", serializer=FrameSerializer(address)) == 2
    found = exported(source, f"--registry {address} --values schema")
    assert found["value"].to_pylist() == TABLE.to_pylist()
    assert (found["key"].to_pylist(), found["timestamp"][0].as_py()) == (["7", "8"], AT.replace(microsecond=123_000))
    run(f"produce {source}-again {source}.parquet --values schema")
    assert exported(f"{source}-again", f"--registry {address} --values schema") == found


def test_json_keeps_every_digit(send):
    send("plain", TABLE)
    texts = {"opens": "08:30:00.000001"}
    others = {"price": 19.9, "ratio": "Infinity", "data": "AP8=", "lines": [{"sku": "a", "net": 0.1}]}
    assert exported("plain")["value"].to_pylist() == [ROW | texts | others, dict.fromkeys(ROW) | {"id": 8}]


def test_existing_protobuf_and_json_schemas_are_used(send, address, request):
    files = ("confluent/type/decimal", "google/protobuf/timestamp", "google/type/date")
    fields = "int64 id = 1; confluent.type.Decimal price = 2; google.protobuf.Timestamp at = 3; google.type.Date day = 4;"
    text = 'syntax = "proto3";' + "".join(f'import "{one}.proto";' for one in files) + f"message Row {{ {fields} }}"
    client = request.getfixturevalue("registry")
    client.register("proto-value", Schema(text, SchemaType.PROTOBUF))
    client.register("closed-value", Schema(json.dumps({"type": "object", "properties": {"n": {"type": "integer"}}}), SchemaType.JSON))
    send("proto", TABLE.select(["id", "price", "at", "day"]), serializer=FrameSerializer(address))
    send("closed", pd.DataFrame({"n": [1, None]}), serializer=FrameSerializer(address))
    first = exported("proto", f"--registry {address} --values schema")["value"][0].as_py()
    assert first == {"id": 7, "price": "19.9", "at": AT, "day": ROW["day"]}
    assert consumed("closed") == [(None, {"n": 1}), (None, {})]


def test_rows_and_keys_reach_other_serializers_as_python_values(send, address):
    serde = AvroSerde(address, record(id="long"))
    send("serdes", TABLE.select(["id"]), {"key_serializer": AvroSerde(address, "long"), "value_serializer": serde}, key="id")
    send("serdes", TABLE.select(["id"]), serializer=serde)
    assert consumed("serdes") == [(7, {"id": 7}), (8, {"id": 8}), (None, {"id": 7}), (None, {"id": 8})]


def test_frame_larger_than_a_block_and_the_buffer_arrives_in_order(send):
    assert send("large", pl.DataFrame({"n": range(45_000)}), {"settings": {"buffer.memory": 200_000}}) == 45_000
    assert exported("large").flatten()["value.n"].to_pylist() == list(range(45_000))


@pytest.mark.parametrize("row", [0, 7, 20_000, 20_009])
@pytest.mark.parametrize("has_headers", [False, True])
def test_oversized_row_is_named(send, row, has_headers):
    class Notes:
        def serialize(self, topic, data, *, is_key, headers):
            return data["note"].encode()

    frame = pa.table({"note": ["x" * 30_000 if index == row else "" for index in range(20_010)]})
    options = {"settings": {"max.request.size": 20_000}, "value_serializer": Notes() if has_headers else None}
    with pytest.raises(Misuse, match=rf"^row {row} of the frame \(counted from 0\): the record is \d+ bytes, but max.request.size"):
        send("oversized", frame, options, key="note")


def test_mistakes_and_failed_records_raise(send):
    for options, message in [
        ({"key": "nope"}, "no column 'nope'"),
        ({"timestamp": "note"}, "needs a time"),
        ({"timestamp": "day"}, "1970"),
    ]:
        with pytest.raises(Misuse, match=message):
            send("wrong", TABLE, **options)
    with pytest.raises(Misuse, match="list cannot be read"):
        send("wrong", [ROW])
    with pytest.raises(Misuse, match="'id' holds Python objects"):
        send("wrong", pl.DataFrame({"id": [object()]}))
    with pytest.raises(Misuse, match="shop, already exists"):
        send("wrong", pd.DataFrame({"shop": ["a"]}).groupby("shop").agg({"shop": "count"}))
    assert send("indexed", pd.DataFrame({"shop": ["a", None], "n": [1, 1]}).set_index(["shop", "n"], drop=False)) == 2
    run("topic create tiny --set max.message.bytes=100")
    with pytest.raises(ClientError):
        send("tiny", TABLE)


def test_column_name_that_avro_rejects_is_named(send, address, request):
    with pytest.raises(SerdeError, match="unlike 'Net Sales'"):
        send("spaced", pa.table({"Net Sales": [1]}), serializer=FrameSerializer(address))
    request.getfixturevalue("registry").register("spaced-value", Schema('{"type": "object"}', SchemaType.JSON))
    parquet.write_table(pa.table({"Net Sales": [1]}), "in.parquet")
    run("produce spaced in.parquet --values schema")
    assert consumed("spaced") == [(None, {"Net Sales": 1})]


def test_export_with_java_keys_and_repeated_headers_is_restored():
    run("produce java -K = --keys long -H via=leeds -H via=york", "4711=a\n-200=b\n")
    found = exported("java", "--keys long")
    run("produce java-again java.parquet")
    assert (found["key"].to_pylist(), len(found["headers"][0])) == ([4711, -200], 2)
    assert exported("java-again", "--keys long") == found


def test_produce_suggests_and_applies_type_inference():
    assert "--infer-types" in run("produce cells -f csv", "zip,amount\n01,9\n").err
    assert run("produce cells -f csv --infer-types --key-from amount", "zip,amount\n01,9\n").err == ""
    assert consumed("cells") == [(None, {"zip": "01", "amount": "9"}), ("9", {"zip": "01", "amount": 9})]


@pytest.mark.parametrize(
    ("days", "setting", "warning"),
    [
        (30, "cleanup.policy=delete", None),
        (0, "retention.bytes=1000000", "retention.bytes=-1"),
    ],
)
def test_loaders_warn_when_retention_is_about_to_delete_their_records(send, caplog, days, setting, warning):
    topic, now = f"history-{days}", datetime.now(UTC)
    table = pa.table({"id": [1, 2], "at": [now, now - timedelta(days)], "note": ["x" * 600_000] * 2})
    parquet.write_table(table, "in.parquet")
    run(f"topic create {topic} --partitions 1 --set {setting}")
    run(f"topic create {topic}-source --set retention.ms=-1")
    for name in (f"{topic}-source", topic):
        send(name, table, key="id", timestamp="at")
    outputs = [
        caplog.text,
        run(f"produce {topic} in.parquet --key-from id --time-from at").err,
        run(f"topic copy {topic}-source {topic}").err,
    ]
    assert [one.count(warning or "retention") for one in outputs] == [bool(warning)] * 3


@pytest.mark.parametrize("has_schema", [False, True])
def test_bins_and_periods_are_sent(send, address, has_schema):
    frame = pd.DataFrame({"bin": pd.cut([20, 500], [0, 9, 100]), "month": pd.PeriodIndex(["2026-01", None], freq="M")})
    send(f"binned-{has_schema}", frame, serializer=FrameSerializer(address) if has_schema else None)
    values = exported(f"binned-{has_schema}", f"--registry {address} --values schema" * has_schema)["value"].to_pylist()
    assert values == [{"bin": {"left": 9, "right": 100}, "month": "2026-01"}, {"bin": None, "month": None}]


@pytest.mark.parametrize(
    ("frame", "warnings"),
    [
        (pd.DataFrame({"n": [1, 2]}, index=[2021, 2022]), ["index has no name"]),
        (pd.DataFrame({"size": pd.cut([1, 20], [0, 9, 100], labels=["small", "large"])}), ["categories of 'size' lose their order"]),
        (pl.DataFrame({"size": ["large"]}, {"size": pl.Enum(["small", "large"])}), ["categories of 'size' lose their order"]),
        (pd.DataFrame({"grade": pd.Categorical(["b", "a"], ordered=True)}, index=[1, 5]), []),
    ],
)
def test_frame_warns_of_what_its_records_cannot_hold(send, caplog, frame, warnings):
    send("lossy", frame)
    assert all(text in message for text, message in zip(warnings, caplog.messages, strict=True))


def test_console_import_infers_types_and_reports_skipped_lines(request, tmp_path):
    run("topic create uploaded")
    with console(tmp_path, "-b", request.getfixturevalue("bootstrap")) as base:
        session = Session(f"{base}/c/local/")
        response = session.post("topic/uploaded/import", {"format": "csv", "cells": "typed", "file": "Sales\nzip;amount\n01;9,5\n"})
        run("topic create backdated")
        backdated = session.post("topic/backdated/import", {"format": "records", "file": '{"value": "a", "timestamp": 5}'})
        session.client.close()
    assert "Imported 1 record into backdated" in backdated.text
    assert consumed("uploaded") == [(None, {"zip": "01", "amount": 9.5})]
    assert "skipped the lines above the header" in response.text


NUMBERS = st.none() | st.floats(allow_nan=False, allow_infinity=False)
ITEMS = st.none() | st.fixed_dictionaries({'a"': st.none() | st.text(), "b": st.none() | st.dictionaries(st.text(), NUMBERS, max_size=2)})
ITEM_TYPE = pa.struct({'a"': pa.large_string(), "b": pa.map_(pa.string(), pa.float64())})


@given(st.lists(st.none() | st.lists(ITEMS, max_size=3), min_size=2, max_size=5))
def test_json_of_a_sliced_nested_column_parses_to_its_values(cells):
    batch = pa.record_batch({"x": pa.array(cells, pa.list_(ITEM_TYPE))}).slice(1)
    assert [json.dumps(json.loads(one)["x"], sort_keys=True) for one in json_rows(batch)] == [
        json.dumps(one, sort_keys=True) for one in cells[1:]
    ]
