"""The S3 sink writes the values of a followed table, and reports the deletes that it skips."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import duckdb
import pytest
from pyarrow import parquet

from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import array_of, struct_of
from odradek.connect.data.target_differences import Difference, reporting_differences
from tests.connect.connectors.test_s3_sink import objects, record, sink

ROW = struct_of({
    "day": debezium.DATE, "price": debezium.VARIABLE_SCALE_DECIMAL, "at": debezium.ZONED_TIMESTAMP, "local": debezium.MICRO_TIMESTAMP,
    "time": debezium.MICRO_TIME, "days": array_of(debezium.DATE),
})  # fmt: skip
ENCODED = {
    "day": 20517, "price": debezium.variable_scale_struct(Decimal("19.99")), "at": "2026-03-05T03:04:05.120000Z",
    "local": 1_772_679_845_000_001, "time": 86_400_000_000, "days": [20517],
}  # fmt: skip


def written(directory, value, schema, **settings):
    sink(directory, [record(0, value, value_schema=schema)], flush_size="1", **settings)
    ((path, content),) = objects(directory).items()
    return path, content


def test_parquet_has_dates_and_timestamps(tmp_path):
    _, content = written(tmp_path, {"after": ENCODED}, struct_of({"after": ROW}), format_class="ParquetFormat")
    assert parquet.read_table(io.BytesIO(content))["after"].to_pylist() == [{
        "day": date(2026, 3, 5), "price": "19.99", "at": datetime(2026, 3, 5, 3, 4, 5, 120_000, UTC),
        "local": datetime.fromisoformat("2026-03-05T03:04:05.000001"), "time": "24:00:00", "days": [date(2026, 3, 5)],
    }]  # fmt: skip


@pytest.mark.parametrize(("text", "literal"), [("infinity", "infinity"), ("+12026-03-05T03:04:05Z", "12026-03-05 03:04:05+00")])
def test_parquet_keeps_values_that_python_lacks(tmp_path, text, literal):
    value = ENCODED | {"at": text, "day": -2_147_472_692, "local": debezium.INFINITE_MICROSECONDS["-infinity"]}
    path, _ = written(tmp_path, value, ROW, format_class="ParquetFormat")
    query = """select "at" = ?::timestamptz, day = 'infinity', local = '-infinity' from read_parquet(?)"""
    assert duckdb.execute(query, [literal, str(tmp_path / "bucket" / path)]).fetchall() == [(True, True, True)]


@pytest.mark.parametrize(("decodes", "day", "price"), [("true", "2026-03-05", 19.99), ("false", 20517, {"scale": 2, "value": "B88="})])
def test_json_and_folders_are_decoded_unless_that_is_disabled(tmp_path, decodes, day, price):
    by_day = {"partitioner_class": "FieldPartitioner", "partition_field_name": "day"}
    path, content = written(tmp_path, ENCODED, ROW, decode_debezium_types=decodes, **by_day)
    assert (path.split("/")[2], json.loads(content)["day"], json.loads(content)["price"]) == (f"day={day}", day, price)


def test_folder_of_a_timestamp_in_microseconds(tmp_path):
    by_time = {"partitioner_class": "DailyPartitioner", "timestamp_extractor": "RecordField", "timestamp_field": "local"}
    assert "/year=2026/month=03/day=05/" in written(tmp_path, ENCODED, ROW, **by_time)[0]


@pytest.mark.parametrize(("previous", "expected"), [("d", []), ("u", [Difference.SKIPPED_DELETE])])
def test_tombstone_without_its_delete_event_is_reported(tmp_path, previous, expected):
    event, found = record(0, {"op": previous, "before": None}, key="a"), []
    with reporting_differences(lambda difference, *_: found.append(difference)):
        sink(tmp_path, [event, ConnectRecord("t", None, key="a", partition=0, offset=1)], behavior_on_null_values="ignore")
    assert found == expected
