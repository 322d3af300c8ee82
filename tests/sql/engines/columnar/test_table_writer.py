"""Decoding in bulk equals decoding record by record, and blocks hold what a dictionary would."""

import json
import random
from collections import Counter
from decimal import Decimal

import numpy as np
import pytest

from odradek.changes.channels import REPAIR_HEADER
from odradek.changes.missing_values import MissingValue
from odradek.changes.order import supersedes
from odradek.changes.placeholders import UNAVAILABLE_VALUE
from odradek.changes.versions import Versions
from odradek.client import ConsumerRecord
from odradek.records.record import Header
from odradek.sql.engines.adhoc.raw_records import raw_batch
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.engines.columnar import block_rows, blocks, bulk_events, table_writer
from odradek.sql.engines.columnar.block_rows import HAS_ROW, KEY
from odradek.sql.engines.columnar.blocks import TIMESTAMP
from odradek.sql.engines.columnar.merging import FAN_IN
from odradek.sql.engines.columnar.table_layout import ALL_KEYS, PARTITION, POSITION, TAG, TableLayout, captured_names
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import MISSING_VALUES, FormatSpec
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.sql.language.rows.source_rows import source_columns
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column, Schema
from tests.sampling import random_seed
from tests.sql.engines.columnar.avro_events import Events, named, record_type

DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": 2}
NUMERIC = record_type("Numeric", {"scale": "int", "value": "bytes"}, **{"connect.name": "io.debezium.data.VariableScaleDecimal"})
AMOUNTS = [Decimal("0.00"), Decimal("-1.28"), Decimal("9999.99")]
TIMES = ["2024-02-29T01:02:03.456789Z", "1969-12-31T23:59:59.5Z", "9999-12-31T00:00:00Z"]
# The Avro type, the declared type, usual values, and values that are unusual or do not fit.
COLUMNS = {
    "id": ("long", t.INTEGER, [*range(-40, 40), 2**31 - 1], [2**31]),
    "big": ("long", t.BIGINT, [-(2**63), 0, 2**63 - 1], []),
    "text": ("string", t.STRING, ["", "a", "a\0", "é😀" * 40], [UNAVAILABLE_VALUE]),
    "data": ("bytes", t.BYTES, [b"", b"\0\xff"], [UNAVAILABLE_VALUE.encode()]),
    "flag": ("boolean", t.BOOLEAN, [True, False], []),
    "single": ("float", t.DOUBLE, [0.1, float("inf")], []),
    "double": ("double", t.DOUBLE, [-0.0, 1e300, float("nan")], []),
    "amount": (DECIMAL, t.DecimalType(6, 2), AMOUNTS, [Decimal("10000.00"), Decimal("1e50")]),
    "wide": (DECIMAL, t.DecimalType(64, 2), AMOUNTS, [Decimal("1e50")]),
    "rescaled": (DECIMAL, t.DecimalType(9, 3), AMOUNTS, []),
    "number": (NUMERIC, t.NUMERIC, [{"scale": 3, "value": b"\xff\x01"}], []),
    "day": (named("int", "time.Date"), t.DATE, [-1, 20_000, 2**31 - 1], []),
    "clock": (named("long", "time.MicroTime"), t.TIME_US, [0, 86_400_000_000], []),
    "millis": (named("long", "time.Timestamp"), t.TIMESTAMP_US, [-1, 10**12], [9223372036825200000]),
    "micros": (named("long", "time.MicroTimestamp"), t.TIMESTAMP_US, [-1, 10**15], [-9223372036832400000]),
    "zoned": (named("string", "time.ZonedTimestamp"), t.TIMESTAMP_TZ, TIMES, ["infinity", "2023-02-29T00:00:00Z", "0001-01-01T00:00:00Z"]),
    "span": (named("long", "time.MicroDuration"), t.INTERVAL, [1, -(10**12)], []),
    "document": (named("string", "data.Json"), t.JSONB, ['{"a": [1.50, null]}', "null"], [UNAVAILABLE_VALUE]),
    "amounts": ({"type": "array", "items": ["null", DECIMAL]}, t.ArrayType(t.DecimalType(6, 2)), [[], [None, *AMOUNTS]], []),
    "words": ({"type": "array", "items": "string"}, t.ArrayType(t.STRING), [["a", ""]], [[UNAVAILABLE_VALUE]]),
    "pairs": ({"type": "map", "values": ["null", "string"]}, t.MapType(t.STRING, t.STRING), [{}, {"a": None, "b": "c"}], []),
    "added": ("int", t.INTEGER, [1], []),
}


def source_of(types, key):
    columns = [Column(name.upper(), sql_type, "key" if name in key else "value") for name, sql_type in types.items()]
    properties = {MISSING_VALUES: json.dumps({"ADDED": MissingValue('"int"', b"\x0e").text})}
    formats = FormatSpec("AVRO", is_debezium=True), FormatSpec("AVRO", properties, is_debezium=True)
    return Source("T", "TABLE", Schema(tuple(columns)), "t", *formats)


def new_writer(source, registry, partition_count=1, store=lambda batch: batch):
    starts = dict.fromkeys(range(partition_count), 0)
    empty = TableSnapshot(TableLayout(source, captured_names(source)), [], Progress(offsets=starts, record_ends=starts))
    return table_writer.TableWriter(empty, store, Formats(registry), partition_count)


def apply(writer, records):
    writer.apply_raw(records[0].partition, raw_batch(records), UnreadableRecords("T", Run()))
    return writer.commit()


def changes_of(snapshot):
    """By key, the row, the stamp without its offset, and the tag."""
    columns, found = source_columns(snapshot.source), []
    stored_names = [snapshot.layout.stored_names[column.name] for column in columns]
    stamp_names = [TIMESTAMP, POSITION, PARTITION, TAG, HAS_ROW, KEY]
    tags = list(snapshot._relevant_tags([column.name for column in columns]).values())
    for block in snapshot.blocks:
        batch = block.only_live(snapshot.layout.select(block.read(), list(dict.fromkeys(stamp_names + stored_names))), 0)
        values = [storage_of(column.type).values(batch.column(name)) for column, name in zip(columns, stored_names, strict=True)]
        stamps = [batch.column(name).to_pylist() for name in stamp_names]
        for row, *stamp, tag_number, has_row, stored_key in zip(zip(*values, strict=True), *stamps, strict=True):
            tag = tags[tag_number]
            odd_key = stored_key.startswith(b"\0") and stored_key[1:]
            found.append((odd_key or row[: len(snapshot.source.schema.keys)], (row if has_row else None, tuple(stamp), tag)))
    return found


def generated_records(rng, versions, key, partition, offset, unusual):
    """`unusual` has the values for one of the rows."""
    records, time_ms = [], rng.randrange(100)
    for events in rng.choices(versions, k=2):
        for _ in range(20):
            row = {name: rng.choice(values + [None] * (name not in key)) for name, (_, _, values, _) in COLUMNS.items()}
            offset += rng.choice((1, 1, 1, 2, 3))
            time_ms += 1
            record = events.record(
                row | unusual if len(records) == 38 else row,
                "u" if len(records) % 2 == 0 else rng.choice(("c", "r", "d", None)),
                offset=offset,
                time_ms=time_ms,
                partition=partition,
                position=rng.choice((None, 1 << 40)),
                snapshot=rng.choice((None, "true", "false", "incremental")),
                headers=rng.choice(((), [Header(REPAIR_HEADER, b"")])),
            )
            records.append(record)
    return records


@pytest.mark.parametrize(
    ("key", "database", "partition_count"),
    [(("id",), "postgresql", 1), (("big", "text", "data", "flag"), "mysql", 2), (("amount", "day", "zoned"), "postgresql", 2)],
)
def test_bulk_decoding_equals_the_reader_of_single_records(monkeypatch, key, database, partition_count):
    monkeypatch.setattr(bulk_events, "RECORDS_MIN", 4)
    monkeypatch.setattr(blocks, "BLOCK_ROWS", 16)
    rng, registry = random.Random(random_seed()), MemoryRegistry(checks_compatibility=False)
    written = {name: kind if name in key else ["null", kind] for name, (kind, *_) in COLUMNS.items()}
    versions = [Events(registry, "t", dict(list(written.items())[:end]), key, database) for end in (-1, None)]
    source = source_of({name: sql_type for name, (_, sql_type, *_) in COLUMNS.items()}, key)
    writer, reader = (
        new_writer(source, registry, partition_count),
        ChangeRows(source, Formats(registry), captured_names(source), lambda *_: 0),
    )
    reader.events.next_offsets = dict(writer.offsets)
    latest = {}
    for unusual in [{}] * 4 + [{name: value} for name, (*_, values) in COLUMNS.items() for value in values]:
        partition = rng.randrange(partition_count)
        records = generated_records(rng, versions, key, partition, writer.offsets[partition], unusual)
        for row_key, row, stamp, tag in map(reader.read, records):
            if row_key not in latest or supersedes(stamp, latest[row_key][1]):
                latest[row_key] = row, stamp[:3], tag
        with monkeypatch.context() as patch:
            if not unusual:
                patch.delattr(ChangeRows, "read")
            snapshot = apply(writer, records)
        expected = [(row_key, change) for row_key, change in latest.items() if change[2] or partition_count > 1]
        assert sorted(map(repr, changes_of(snapshot))) == sorted(map(repr, expected)), unusual
        assert snapshot.tag_counts == Counter(tag for *_, tag in latest.values() if tag)
        assert vars(Versions(snapshot.versions)) == vars(reader.events.versions)


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-1], lambda data: b"\0\0\0\0\x09" + data[5:], lambda data: b"", lambda data: data[:-1] + b"x"]
)
def test_unreadable_record_is_reported_among_many_readable_ones(damage):
    registry, run = MemoryRegistry(), Run()
    events, writer = Events(registry, "t", {"id": "int"}), new_writer(source_of({"id": t.INTEGER}, ["id"]), registry)
    records = [events.record({"id": number}, offset=number) for number in range(1_100)]
    records[700] = ConsumerRecord("t", 0, 700, 0, records[700].key, damage(records[700].value))
    writer.apply_raw(0, raw_batch(records), UnreadableRecords("T", run))
    snapshot = writer.commit()
    assert (snapshot.row_count, snapshot.progress.unreadable_from) == (1_099, {0: 700})
    assert "skipped: 1. First: partition 0, offset 700" in str(run.warnings())


@pytest.mark.parametrize("has_collisions", [False, True])
def test_random_keys_are_rewritten_a_few_times_and_found_in_a_few_blocks(monkeypatch, has_collisions):
    monkeypatch.setattr(blocks, "BLOCK_ROWS", 32)
    if has_collisions:
        monkeypatch.setattr(block_rows, "key_hashes", lambda keys: np.zeros(len(keys), np.uint64))
    rng, registry, written, latest = random.Random(random_seed()), MemoryRegistry(), [], {}
    events, source = Events(registry, "t", {"id": "int", "n": "int"}), source_of({"id": t.INTEGER, "n": t.INTEGER}, ["id"])
    writer = new_writer(source, registry, store=lambda batch: written.append(len(batch)) or batch)
    change_count = 0
    for step in range(120):
        keys = rng.sample(range(4_000), rng.choice((1, 30, 130)))
        snapshot = apply(writer, [events.record({"id": key, "n": step}) for key in keys])
        latest |= dict.fromkeys(keys, step)
        change_count += len(keys)
    assert sum(written) < 4 * change_count
    assert sum(block.row_count for block in snapshot.blocks) < 2.1 * len(latest)
    assert max(sum(other.first <= block.first <= other.last for other in snapshot.blocks) for block in snapshot.blocks) < 4 * FAN_IN
    apply(writer, [events.record({"id": key}, None) for key in range(2_000)])
    (batch,) = snapshot.select(["ID", "N"], ALL_KEYS)
    assert list(zip(*(array.to_pylist() for array in batch.arrays), strict=True)) == sorted(latest.items())
    for key in rng.sample(range(4_000), 100):
        assert writer.snapshot.get((key,), ["N"], may_verify=True) == ([(latest[key],)] if key in latest and key >= 2_000 else [])
