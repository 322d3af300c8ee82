"""A keyed table equals its source, as pyiceberg and DuckDB read it."""

import json
import random
import time
from decimal import Decimal

import pytest

from odradek.base.errors import OdradekError
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.records.record import Record
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.registry_client import RegistryClient
from odradek.tables import recent_deletes
from odradek.tables.catalog import catalog_properties
from odradek.tables.file_compaction import FileCompaction
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Form
from odradek.tables.log_position import LogPosition
from odradek.tables.maintenance import Maintenance
from odradek.tables.snapshot_expiry import MAX_AGE_PROPERTY, MIN_COUNT_PROPERTY
from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer
from tests.sampling import random_seed
from tests.support import duckdb_iceberg
from tests.tables.test_iceberg_table import opened
from tests.tables.test_layout import raw

UNCHANGED = "__debezium_unavailable_value"


class Writer:
    def __init__(self, folder, values=None, form=Form.AUTO, *, has_one_partition=True):
        retention = {MAX_AGE_PROPERTY: "0", MIN_COUNT_PROPERTY: "2"}
        self.table = IcebergTable(catalog_properties(str(folder), "", {}), "kafka", "orders", "first", is_keyed=True, defaults=retention)
        self.reports = []
        self.keeping = TopicKeeping("orders", None, None, self.table, None, values, form, self.reports.append)
        self.keeping._has_one_partition = has_one_partition
        self.positions = self.table.positions()

    def commit(self, *pairs, partition=0, timestamp=1):
        records = [Record(timestamp=timestamp, key=encoded(key), value=encoded(value)) for key, value in pairs]
        end = {partition: LogPosition(self.positions.get(partition, LogPosition(0)).next_offset + len(records))}
        self.keeping._append([raw(records, partition)], self.positions, end)
        self.positions |= end

    def values(self):
        rows = self.table.table.refresh().scan().to_arrow().to_pylist()
        return sorted((row["value"] for row in rows), key=lambda value: value["id"])


def encoded(value):
    return value if value is None or isinstance(value, bytes) else json.dumps(value).encode()


def event(operation, after=None):
    return {"before": None, "after": after, "source": {"table": "orders"}, "op": operation}


def random_changes(rng, source, count):
    for _ in range(count):
        key, chance = rng.randrange(300), rng.random()
        row = {"id": key, "text": rng.choice(["", "žluť", str(chance)]), "lines": [{"n": rng.randrange(9)}]}
        if chance < 0.0005:
            source.clear()
            yield None, {"op": "t", "source": {}}
        elif chance < 0.2:
            source.pop(key, None)
            yield from rng.sample([({"id": key}, event("d")), ({"id": key}, None)], rng.randint(1, 2))
        elif chance < 0.6 and key in source:
            source[key] = row | {"text": source[key]["text"]}
            yield {"id": key}, event("u", row | {"text": UNCHANGED})
        else:
            source[key] = row
            yield {"id": key}, rng.choice([row, event("c", row), event("r", row)])


@pytest.mark.parametrize("has_envelope", [False, True])
def test_table_equals_its_source_through_restarts_and_maintenance(tmp_path, has_envelope, caplog):
    print("seed", seed := random_seed())
    rng, source = random.Random(seed), {}

    def wrapped(part):
        return {"schema": {"type": "struct", "version": rng.randrange(3)}, "payload": part} if has_envelope and part else part

    for _ in range(16):
        writer = Writer(tmp_path)
        writer.commit(*((wrapped(key), wrapped(value)) for key, value in random_changes(rng, source, rng.choice([1, 5, 40, 400]))))
        if rng.random() < 0.3:
            Maintenance().run_if_due(writer.table.table, time.time_ns() // 1_000_000)
        assert writer.values() == [source[key] for key in sorted(source)]
    assert not caplog.messages


@pytest.mark.timeout(600)
def test_duckdb_applies_the_deletes_before_and_after_a_compaction(tmp_path):
    if reason := duckdb_iceberg.missing_reason():
        pytest.skip(reason)
    writer, query = Writer(tmp_path), f"select value.id, value.n from iceberg_scan('{tmp_path}/kafka/orders') order by all"
    writer.commit(*((key, {"id": key, "n": 0}) for key in range(4)))
    writer.commit((1, {"id": 1, "n": 1}))
    writer.commit((2, None))
    for deletes_count in ("1", "0"):
        assert writer.table.table.current_snapshot().summary["total-delete-files"] == deletes_count
        assert duckdb_iceberg.query(query) == [[0, 0], [1, 1], [3, 0]]
        FileCompaction().run(writer.table.table)


def test_table_can_start_with_a_tombstone_and_be_truncated(tmp_path):
    writer = Writer(tmp_path)
    writer.commit((1, None))
    writer.commit((1, {"id": 1}), (2, {"id": 2}))
    writer.commit((1, None))
    writer.commit((3, {"id": 3}), (None, event("t")), (4, {"id": 4}))
    assert writer.values() == [{"id": 4}]


def test_row_that_only_resembles_an_event_is_kept(tmp_path):
    writer = Writer(tmp_path)
    writer.commit((1, row := {"id": 1, "op": "d", "source": "web"}))
    assert writer.values() == [row]


def test_concurrent_compaction_neither_revives_nor_hides_rows(tmp_path):
    writer = Writer(tmp_path)
    writer.commit(*((key, {"id": key}) for key in range(5)))
    writer.commit((0, None), (1, None))
    other = Writer(tmp_path)
    for key in (2, 3):
        writer.commit((key, None))
        # The first run has planned on the snapshot before the delete, and the second makes the writer's snapshot stale.
        FileCompaction().run(other.table.table)
        FileCompaction().run(other.table.table)
        assert other.values() == [{"id": one} for one in range(key + 1, 5)]


def test_changes_that_cannot_be_applied_exactly_are_reported(tmp_path, caplog):
    writer = Writer(tmp_path, has_one_partition=False)
    writer.commit((1, {"id": 1, "text": "new"}), (2, {"id": 2, "text": "old"}), timestamp=5)
    writer.commit((1, {"id": 1, "text": "old"}), partition=1, timestamp=4)
    caplog.clear()
    writer.commit((2, None), (None, {"id": 3}), (None, event("t")), (4, event("u", {"id": 4, "text": UNCHANGED})), partition=1, timestamp=6)
    assert writer.values() == [{"id": 1, "text": "new"}, {"id": 3, "text": None}, {"id": 4, "text": None}]
    assert (len(set(caplog.messages)), writer.reports[-1]["unapplied"]) == (4, 4)


def test_timestamp_after_the_year_9999_is_reported_as_a_misfit(tmp_path, caplog):
    writer, nanoseconds = Writer(tmp_path), time.time_ns()
    with pytest.raises(OdradekError, match="offset 0 has a timestamp after the year 9999"):
        writer.commit((1, {"id": 1}), timestamp=nanoseconds)
    writer.keeping.keeps_misfits = True
    writer.commit((1, {"id": 1}), timestamp=nanoseconds)
    writer.commit((2, {"id": 2}))
    assert writer.table.table.scan().to_arrow().sort_by("key")["timestamp_ms"].to_pylist() == [nanoseconds, None]
    assert (writer.table.properties["odradek.misfits"], [one.fields for one in caplog.records]) == ("1", ["'timestamp' (1)"])


def test_mode_of_a_table_cannot_change(tmp_path):
    Writer(tmp_path).commit((1, {"id": 1}))
    with pytest.raises(OdradekError, match=r"another odradek\.iceberg\.mode"):
        opened(tmp_path).positions()


def test_avro_events_keep_their_keys_when_the_schemas_change(tmp_path):
    def record(name, **fields):
        optional = [{"name": one, "type": ["null", kind], "default": None} for one, kind in fields.items()]
        return {"type": "record", "name": name, "fields": optional}

    def change(id_type, columns, key, operation, **after):
        row = record("Value", id=id_type, text="string", **columns)
        envelope = record("Envelope", before=row, after="Value", source=record("Source", table="string"), op="string")
        value = AvroSerde(registry, envelope).serialize("orders", event(operation, {"id": key, **after} if after else None))
        return AvroSerde(registry, record("Key", id=id_type)).serialize("keys", {"id": key}), value

    added = {"price": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as server, RegistryClient(server.url) as registry:
        for form, price in ((Form.SCHEMA, Decimal("1.50")), (Form.AUTO, "1.50")):
            writer = Writer(tmp_path / form, RegisteredValues(registry, unwraps_events=True), form)
            writer.commit(*(change("int", {}, key, "r", text=f"text {key}") for key in range(3)))
            writer.commit(change("long", added, 0, "d"), change("long", added, 1, "u", text=UNCHANGED, price=Decimal("1.50")))
            assert writer.values() == [{"id": 1, "text": "text 1", "price": price}, {"id": 2, "text": "text 2", "price": None}]
        avro_key, _ = change("long", added, 1, "d")
    with pytest.raises(OdradekError, match="created with a registry"):
        Writer(tmp_path / Form.AUTO).commit((avro_key, None))


def test_latest_change_wins_in_whatever_order_the_partitions_are_read(tmp_path):
    print("seed", seed := random_seed())
    rng, source, logs = random.Random(seed), {}, [[], [], []]
    for timestamp in range(1, 10):
        pairs = [(key, rng.choice([None, {"id": key, "n": timestamp}])) for key in rng.sample(range(100), 40)]
        logs[timestamp % 3].append((timestamp, pairs))
        source.update(pairs)
    for partition in rng.sample(range(3), 3):
        writer = Writer(tmp_path, has_one_partition=False)
        for timestamp, pairs in logs[partition]:
            writer.commit(*pairs, partition=partition, timestamp=timestamp)
    assert writer.values() == [source[key] for key in sorted(source) if source[key]]


def test_writer_that_loses_a_race_sees_the_deletes_of_the_winner(tmp_path):
    first = Writer(tmp_path, has_one_partition=False)
    first.commit((0, {"id": 0}), (1, None), timestamp=5)
    second = Writer(tmp_path, has_one_partition=False)
    first.commit((2, None), timestamp=5)
    second.commit((1, {"id": 1}), (2, {"id": 2}), (3, None), partition=1, timestamp=4)
    assert (second.values(), second.reports[-1]["unapplied"]) == ([{"id": 0}], 2)
    assert len(list(tmp_path.rglob("*recent-deletes*"))) == 1


@pytest.mark.parametrize("is_file_removed", [False, True])
def test_row_that_is_older_than_a_forgotten_delete_is_reported(tmp_path, monkeypatch, caplog, is_file_removed):
    monkeypatch.setattr(recent_deletes, "DELETES_MAX", 2 if is_file_removed else 1)
    writer = Writer(tmp_path, has_one_partition=False)
    writer.commit((1, None), (2, None), timestamp=5)
    if is_file_removed:
        next(tmp_path.rglob("*recent-deletes*")).unlink()
    for timestamp in (6, 4):
        writer.commit((timestamp, {"id": timestamp}), partition=1, timestamp=timestamp)
        assert ("older than the deletes" in caplog.text) == (timestamp == 4)


def test_compatible_versions_of_a_key_schema_find_the_same_row(tmp_path):
    def record(*fields):
        return {"type": "record", "name": "Key", "fields": list(fields)}

    def content(schema, key):
        return key if isinstance(schema, str) else {schema["fields"][0]["name"]: key}

    old, region = {"name": "id", "type": "int"}, {"name": "region", "type": ["null", "string"], "default": None}
    evolutions = [
        (record(old), record({"name": "number", "type": "int", "aliases": ["id"]}, region)),
        ("int", "long"),
    ]
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as server, RegistryClient(server.url) as registry:
        registry.ask("PUT", "/config", {"compatibility": "NONE"})
        for index, (before, after) in enumerate(evolutions):
            writer = Writer(tmp_path / str(index), RegisteredValues(registry, unwraps_events=True))
            for schema, changes in ((before, {1: {"id": 1}, 2: {"id": 2}}), (after, {1: {"id": 8}, 2: None}), (before, {1: {"id": 9}})):
                serde = AvroSerde(registry, json.dumps(schema))
                writer.commit(*((serde.serialize("orders", content(schema, key), is_key=True), value) for key, value in changes.items()))
            assert writer.values() == [{"id": 9}]
