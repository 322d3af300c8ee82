"""An Iceberg table holds each record once, whoever writes it and whatever is lost on the way."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path

import pytest

pytest.importorskip("pyarrow")
pytest.importorskip("pyiceberg")
pytest.importorskip("sqlalchemy")

import pyarrow as pa
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import CommitStateUnknownException
from sqlalchemy import Engine, event

from odradek.base.errors import Misuse
from odradek.records.record import Record
from odradek.tables.catalog import CATALOG_NAME, catalog_properties
from odradek.tables.iceberg_table import TIMESTAMP_MS_MAX, AnotherTopic, IcebergTable, OffsetsMoved
from odradek.tables.layout import Form, Layout
from odradek.tables.log_position import LogPosition
from odradek.tables.profile_file_io import ProfileFileIO
from odradek.tables.table_positions import OFFSETS_SUMMARY
from tests.support import duckdb_iceberg
from tests.tables.test_layout import raw, valued


def opened(warehouse: Path, *, topic_id: str = "first") -> IcebergTable:
    return IcebergTable(catalog_properties(str(warehouse), "", {}), "kafka", "orders", topic_id)


def rows(*values: bytes) -> pa.Table:
    records = valued(*values)
    return Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[records]).arranged(records)


def next_offsets(table: IcebergTable) -> dict[int, int]:
    return {partition: position.next_offset for partition, position in table.positions().items()}


def ids(table: IcebergTable) -> list[int]:
    assert table.table is not None
    return sorted(row["value"]["id"] for row in table.table.scan().to_arrow().to_pylist())


def test_offsets_are_committed_with_the_rows(tmp_path: Path) -> None:
    table = opened(tmp_path)
    assert next_offsets(table) == {}

    table.append(rows(b'{"id": 1}', b'{"id": 2}'), {}, {0: LogPosition(2)})
    table.append(rows(b'{"id": 3}'), {}, {1: LogPosition(8)})

    again = opened(tmp_path)
    assert next_offsets(again) == {0: 2, 1: 8}
    assert ids(again) == [1, 2, 3]
    assert again.table is not None
    summaries = [snapshot.summary[OFFSETS_SUMMARY] for snapshot in again.table.snapshots() if snapshot.summary is not None]
    assert [json.loads(one or "") for one in summaries] == [{"0": 2}, {"0": 2, "1": 8}]


def test_directory_names_its_latest_metadata(tmp_path: Path) -> None:
    """DuckDB's `iceberg_scan` reads a directory by it."""
    table = opened(tmp_path)
    table.append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})

    metadata = tmp_path / "kafka" / "orders" / "metadata"
    assert table.table is not None
    assert table.table.metadata_location == f"file://{metadata}/{(metadata / 'version-hint.text').read_text()}.metadata.json"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_duckdb_reads_the_table_from_its_files_alone(tmp_path: Path) -> None:
    """As docs/tables.md has it. pip may have to bring DuckDB and its extension."""
    if reason := duckdb_iceberg.missing_reason():
        pytest.skip(reason)
    table = opened(tmp_path)
    table.append(rows(b'{"id": 1, "amount": 2}', b'{"id": 2, "amount": 3}'), {}, {0: LogPosition(2)})
    table.append(rows(b'{"id": 1, "amount": 5}'), {}, {1: LogPosition(8)})

    query = f"select value.id, cast(sum(value.amount) as int) from iceberg_scan('{tmp_path}/kafka/orders') group by all order by all"
    assert duckdb_iceberg.query(query) == [[1, 7], [2, 3]]


def test_second_writer_of_a_partition_is_refused_and_of_another_is_not(tmp_path: Path) -> None:
    """An old leader and a new one have both read the offsets before either commits."""
    old, new, other = opened(tmp_path), opened(tmp_path), opened(tmp_path)
    old.append(rows(b'{"id": 0}'), {}, {0: LogPosition(1)})
    for table in (old, new, other):
        table.positions()

    new.append(rows(b'{"id": 1}'), {0: LogPosition(1)}, {0: LogPosition(2)})
    with pytest.raises(OffsetsMoved):
        old.append(rows(b'{"id": 1}'), {0: LogPosition(1)}, {0: LogPosition(2)})
    other.append(rows(b'{"id": 2}'), {}, {1: LogPosition(1)})

    assert ids(other) == [0, 1, 2]
    assert next_offsets(old) == {0: 2, 1: 1}


@pytest.mark.parametrize("is_carried_out", [True, False])
def test_commit_without_an_answer_neither_doubles_nor_loses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_carried_out: bool
) -> None:
    table = opened(tmp_path)
    table.append(rows(b'{"id": 0}'), {}, {0: LogPosition(1)})
    catalog = type(table._catalog)
    commit = catalog.commit_table

    def lose_answer(*arguments: object) -> object:
        monkeypatch.setattr(catalog, "commit_table", commit)
        if is_carried_out:
            commit(*arguments)
        raise CommitStateUnknownException("the connection was lost")

    monkeypatch.setattr(catalog, "commit_table", lose_answer)
    try:
        table.append(rows(b'{"id": 1}'), {0: LogPosition(1)}, {0: LogPosition(2)})
    except OffsetsMoved:
        assert is_carried_out

    assert next_offsets(table) == {0: 2}
    assert ids(table) == [0, 1]


def test_new_fields_become_columns_and_old_rows_have_none(tmp_path: Path) -> None:
    table = opened(tmp_path)
    table.append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})
    records = valued(b'{"id": 2, "at": {"city": "Prague"}}', b'{"id": "three"}')
    assert table.layout is not None
    layout = table.layout.grown(table.layout.arranged(records))

    table.append(layout.arranged(records), {0: LogPosition(1)}, {0: LogPosition(3)})

    assert next_offsets(opened(tmp_path)) == {0: 3}
    assert table.table is not None
    found = table.table.scan().to_arrow().to_pylist()
    assert sorted(
        ({"id": 0, "at": row["value_bytes"]} if row["value_bytes"] else row["value"] for row in found), key=lambda value: value["id"]
    ) == [
        {"id": 0, "at": b'{"id": "three"}'},
        {"id": 1, "at": None},
        {"id": 2, "at": {"city": "Prague"}},
    ]


def test_table_of_a_deleted_topic_is_left_alone(tmp_path: Path) -> None:
    opened(tmp_path).append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})

    with pytest.raises(AnotherTopic, match="rename or drop the table"):
        opened(tmp_path, topic_id="second").positions()


def test_dropped_table_is_created_again(tmp_path: Path) -> None:
    opened(tmp_path).append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})
    table = opened(tmp_path, topic_id="second")
    with pytest.raises(AnotherTopic):
        table.positions()

    load_catalog(CATALOG_NAME, **catalog_properties(str(tmp_path), "", {})).drop_table("kafka.orders")
    assert table.positions() == {}
    table.append(rows(b'{"id": 2}'), {}, {0: LogPosition(1)})

    assert ids(table) == [2]


def test_every_file_is_flushed_before_the_catalog_points_to_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    warehouse = tmp_path / "warehouse"
    flushed_sizes: dict[int, int] = {}
    flushed_names: set[tuple[int, str]] = set()
    fsync = os.fsync

    def record_fsync(descriptor: int) -> None:
        fsync(descriptor)
        status = os.fstat(descriptor)
        flushed_sizes[status.st_ino] = status.st_size
        if stat.S_ISDIR(status.st_mode):
            flushed_names.update((status.st_ino, name) for name in os.listdir(descriptor))

    unflushed_at_commits = []

    def record_commit(_: object) -> None:
        paths = [warehouse, *(path for path in warehouse.rglob("*") if not path.name.startswith("catalog.db"))]
        unflushed = [path for path in paths if (path.parent.stat().st_ino, path.name) not in flushed_names]
        unflushed += [path for path in paths if path.is_file() and flushed_sizes.get(path.stat().st_ino) != path.stat().st_size]
        unflushed_at_commits.append((len(list(warehouse.rglob("*.parquet"))), unflushed))

    monkeypatch.setattr(os, "fsync", record_fsync)
    event.listen(Engine, "commit", record_commit)
    try:
        opened(warehouse).append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})
    finally:
        event.remove(Engine, "commit", record_commit)

    assert unflushed_at_commits[-1] == (1, [])
    assert not any(unflushed for _, unflushed in unflushed_at_commits)


def test_timestamp_after_the_year_9999_is_null(tmp_path: Path) -> None:
    records = raw([Record(timestamp=timestamp, value=b"a") for timestamp in (1, TIMESTAMP_MS_MAX, TIMESTAMP_MS_MAX + 1, 1 << 62)])
    table = opened(tmp_path)

    table.append(Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[records]).arranged(records), {}, {0: LogPosition(4)})

    assert table.table is not None
    assert [one and one.year for one in table.table.scan().to_arrow().column("timestamp").to_pylist()] == [1970, 9999, None, None]


def test_catalog_follows_from_two_settings() -> None:
    keys = {"AWS_ENDPOINT_URL": "http://127.0.0.1:9000", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}

    assert catalog_properties("/tables", "", {}) == {
        "warehouse": "file:///tables",
        "type": "sql",
        "uri": "sqlite:////tables/catalog.db?timeout=30",
    }
    assert catalog_properties("s3://lake/kafka", "https://catalog/api", keys) == {
        "warehouse": "s3://lake/kafka",
        "type": "rest",
        "uri": "https://catalog/api",
        "s3.endpoint": "http://127.0.0.1:9000",
        "s3.access-key-id": "id",
        "s3.secret-access-key": "secret",
    }
    hosted = {"AWS_ENDPOINT_URL": "https://store.example", "AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true"}
    assert catalog_properties("s3://lake", "https://catalog/api", hosted)["s3.force-virtual-addressing"] == "true"
    assert catalog_properties("s3://lake", "postgresql://host/db", {})["type"] == "sql"
    for warehouse in ("", "s3://lake/kafka"):
        with pytest.raises(Misuse):
            catalog_properties(warehouse, "", {})


def test_s3_calls_time_out_in_seconds_and_get_the_retries_of_an_export(tmp_path, monkeypatch):
    table = opened(tmp_path)
    table.append(rows(b'{"id": 1}'), {}, {0: LogPosition(1)})
    monkeypatch.setattr("pyarrow.fs.S3FileSystem", dict)
    given = ProfileFileIO(table.table.io.properties | {"s3.region": "unused"}).fs_by_scheme("s3", "bucket")
    assert (given["request_timeout"], given["retry_strategy"].max_attempts) == (16, 10)
