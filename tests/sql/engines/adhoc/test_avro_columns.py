"""Bulk Avro decoding must equal the shared reader, for generated schemas and damaged records. ODRADEK_SQL_SCHEMAS lengthens the search."""

import io
import itertools
import json
import os
import random

import fastavro

from odradek.client import ConsumerRecord
from odradek.serde.registered_schema import Schema
from odradek.sql.engines.adhoc.raw_records import raw_batch
from odradek.sql.engines.adhoc.registered_columns import RegisteredColumns
from odradek.sql.engines.adhoc.stream_columns import _bulk_decoder
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.rows.source_rows import record_reader
from odradek.sql.testing.engine import MemoryEngine

LONGS = [0, -1, 63, 64, -8193, 2**56, 2**63 - 1, -(2**63)]
DECIMALS = [b"\x00", b"\xff", b"\x00\x80", b"\x80\x01\x02"]
SCALARS = [
    ({"type": "boolean"}, [True, False]),
    ({"type": "int"}, [0, -64, 2**31 - 1, -(2**31)]),
    ({"type": "long"}, LONGS),
    ({"type": "float"}, [0.1, float("inf"), -0.0]),
    ({"type": "double"}, [0.1, float("nan"), -1e308]),
    ({"type": "string"}, ["", "a", "ü😀\0", "x" * 200]),
    ({"type": "bytes"}, [b"", b"\xff\x00"]),
    ({"type": "int", "logicalType": "date"}, [-1, 20_000]),
    ({"type": "int", "logicalType": "time-millis"}, [0, 1, 86_399_999]),
    ({"type": "long", "logicalType": "timestamp-millis"}, LONGS),
    ({"type": "long", "logicalType": "timestamp-micros"}, LONGS),
    ({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, DECIMALS),
    ({"type": "bytes", "logicalType": "decimal", "precision": 60, "scale": 9}, DECIMALS),
    ({"type": "fixed", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 1}, [b"\xff\x00", b"\x01\x02"]),
    ({"type": "fixed", "size": 3}, [b"abc"]),
    ({"type": "enum", "symbols": ["A", "B", "C"]}, ["A", "C"]),
]
NAMES = (f"T{number}" for number in itertools.count())


def encoded(schema, value):
    fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
    return output.getvalue()


def record(fields, **attributes):
    """Like the next function, return a schema and a function that encodes a random value of it."""
    schema = {"type": "record", "name": next(NAMES), "fields": [{"name": name, "type": one} for name, (one, _) in fields.items()]}
    return schema | attributes, lambda: b"".join(write() for _, write in fields.values())


def generated(rng, depth, kinds=("scalar", "union", "union", "array", "map", "entries", "record")):
    kind = rng.choice(kinds) if depth else "scalar"
    if kind == "scalar":
        schema, values = rng.choice(SCALARS)
        schema = schema | ({"name": next(NAMES)} if schema["type"] in ("fixed", "enum") else {})
        choices = [encoded(schema, one) for one in values]
        return schema, lambda: rng.choice(choices)
    if kind == "record":
        return record({name: generated(rng, depth - 1) for name in "xy"})
    if kind == "union":
        branches = [generated(rng, depth, [one]) for one in rng.sample(["scalar", "array", "map", "record"], rng.choice([1, 1, 2]))]
        if rng.random() < 0.8:
            branches.insert(rng.randrange(2), ("null", bytes))
        return [one for one, _ in branches], lambda: bytes([2 * (index := rng.randrange(len(branches)))]) + branches[index][1]()
    item = generated(rng, depth - 1)
    entry = record({"key": ("string", lambda: rng.choice([b"\x02a", b"\x00"])), "value": item}, **{"connect.internal.type": "MapEntry"})
    items, write = item if kind == "array" else entry

    def block():
        count = rng.randint(1, 2)
        data = b"".join(write() for _ in range(count))
        return rng.choice([bytes([2 * count]), bytes([2 * count - 1]) + encoded("long", len(data))]) + data

    schema = {"type": "map", "values": item[0]} if kind == "map" else {"type": "array", "items": items}
    return schema, lambda: b"".join(block() for _ in range(rng.randrange(3))) + b"\0"


def damaged(rng, data):
    at = rng.randrange(len(data))
    return rng.choice([None, data[:at], data + b"\0", *[data[:at] + bytes([one]) + data[at + 1 :] for one in (1, 4, 128, 255)]])


def outcome(formats, columns, used, values):
    misfits = []
    reader = RegisteredColumns(
        formats, format_spec("AVRO"), columns, "t", used, is_key=False, on_misfit=lambda *misfit: misfits.append(misfit)
    )
    records = raw_batch([ConsumerRecord("t", 0, 0, 0, None, one) for one in [b"skipped", *values]]).slice(1)
    try:
        return [(one.type, repr(one.to_pylist())) for one in reader.decode(records)], len(misfits)
    except SqlError as error:
        return error.message


def test_bulk_decoding_equals_the_shared_reader(monkeypatch):
    for seed in range(int(os.environ.get("ODRADEK_SQL_SCHEMAS") or 40)):
        rng, formats = random.Random(seed), Formats(MemoryRegistry())
        fields = {name: generated(rng, rng.randrange(3)) for name in "abcd"}
        versions = [{name: fields[name] for name in names} for names in ("abc", "dba")] + [{"a": generated(rng, 1), "b": fields["b"]}]
        values = []
        for subject, (schema, write) in zip(("t-value", "older", "other"), map(record, versions), strict=True):
            prefix = formats.registry.register(subject, Schema(json.dumps(schema))).to_bytes(5, "big")
            values += [prefix + write() for _ in range(5)]
        columns, _ = formats.infer(format_spec("AVRO"), "t", False)
        used, regular = sorted(rng.sample(range(3), rng.randint(1, 3))), rng.sample(values[:10], 10)
        for batch in (regular, values, *([*values[:at], damaged(rng, values[at]), *values[at + 1 : 5]] for at in range(5))):
            with monkeypatch.context() as patch:
                patch.setattr(RegisteredColumns, "_in_bulk", lambda *_: ())
                expected = outcome(formats, columns, used, batch)
            with monkeypatch.context() as patch:
                if batch is regular:
                    patch.setattr("odradek.sql.engines.adhoc.avro_cursor._READS_MIN", 10**6)
                    patch.delattr(RegisteredColumns, "_one_by_one")
                assert outcome(formats, columns, used, batch) == expected, f"seed {seed}"


def test_time_outside_its_day_makes_only_its_record_unreadable(monkeypatch):
    monkeypatch.setattr("odradek.sql.engines.adhoc.avro_cursor._READS_MIN", 10**6)
    formats = Formats(MemoryRegistry())
    schema, _ = record({"t": ({"type": "int", "logicalType": "time-millis"}, None)})
    prefix = formats.registry.register("t-value", Schema(json.dumps(schema))).to_bytes(5, "big")
    columns, _ = formats.infer(format_spec("AVRO"), "t", False)

    for invalid in (-1, 86_400_000):
        _, misfit_count = outcome(formats, columns, [0], [prefix + encoded("int", count) for count in (0, invalid, 86_399_999)])
        assert misfit_count == 1


def test_bulk_decoding_of_a_stream_equals_the_shared_reader(monkeypatch):
    """The declared type, the schema at the time of the declaration and the writer's schema are chosen independently."""
    monkeypatch.setattr("odradek.sql.engines.adhoc.avro_cursor._READS_MIN", 10**6)
    types = ("BOOLEAN", "INT", "BIGINT", "DOUBLE", "STRING", "BYTES", "DATE", "TIMESTAMP", "DECIMAL(9, 2)")
    scalars = [*SCALARS, ({"type": "enum", "symbols": ["A"]}, ["A"]), ({"type": "long", "logicalType": "timestamp-nanos"}, LONGS)]
    cases = list(itertools.product(types, scalars, scalars))
    bulk_count = 0
    for declared, pinned, written in cases if os.environ.get("ODRADEK_SQL_SCHEMAS") else cases[::29]:
        engine = MemoryEngine(registry=MemoryRegistry(checks_compatibility=False))
        for scalar, _ in (pinned, written):
            fields = [{"name": "n", "type": "long"}, {"name": "v", "type": scalar | {"name": "V"}}]
            schema_id = engine.registry.register("t-value", Schema(json.dumps({"type": "record", "name": "R", "fields": fields})))
            if not engine.catalog.sources:
                engine.run(f"CREATE STREAM s (n BIGINT, v {declared}) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO')")
        source = engine.catalog.sources["S"]
        values = [schema_id.to_bytes(5, "big") + b"\2" + encoded(written[0] | {"name": "V"}, value) for value in written[1]]
        records = [ConsumerRecord("t", 0, 0, 0, None, value) for value in values]
        for index, column in enumerate(source.schema.values):
            arrays = _bulk_decoder(source, [column], engine.formats).decode(raw_batch(records)["value"])
            if arrays is not None:
                bulk_count += 1
                expected = storage_of(column.type).array([row[index] for row in map(record_reader(source, engine.formats), records)])
                assert repr(arrays[0].to_pylist()) == repr(expected.to_pylist()), (declared, pinned, written)
    assert bulk_count
