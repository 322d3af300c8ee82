"""Generates a stream and a table in JSON or Avro: their declarations, and records of which a few do not fit."""

import base64
import io
import json
import math
import struct
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import NamedTuple

import fastavro

from odradek.client import Header, partition_of_key
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.frame import VALUE_HEADER
from odradek.serde.registered_schema import Schema

START_MS = 1_600_000_000_000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TIMES_MS = (0, 999, START_MS, START_MS + 59_999, START_MS + 60_000, 1_616_893_199_999, 1_616_893_200_000, 1_635_640_200_000)


class Column(NamedTuple):
    """`rare` has the values that make some expression fail, or that some part of the column path leaves to rows."""

    sql_type: str
    avro_type: object
    usual: tuple
    rare: tuple = ()


COLUMNS = {
    "i": Column("INT", "int", (1, 2, 3, -1, -7, 40), (0, 2**31 - 1, -(2**31))),
    "b": Column("BIGINT", "long", (*range(-20, 200, 3), 2**31, -5_000_000_000), (0, 2**62)),
    "w": Column("BIGINT", "long", (0, -1, 2**53, 2**53 + 1, 2**63 - 1, -(2**63), 2**32)),
    "s": Column("STRING", "string", ("x", "xy", "", "X", "x\0", "null", "é'\"", "ß", "\uffff", "😀", "a\nb", "x" * 300)),
    "n": Column("STRING", "string", ("1", "2", "9", "10", "100", "-3"), ("", "abc", "99999999999")),
    "d": Column("DOUBLE", "double", (0.0, -0.0, 1.0, 0.1, 0.2, 0.5, -1.25, 19.99, -19.99, 1e-7, 1e15, 3e17), (1e-40, 1e300)),
    "x": Column("DOUBLE", "double", (0.0, -0.0, 0.1, -5e-324, 1e-310, 1.7976931348623157e308), (math.inf, -math.inf, math.nan)),
    "f": Column("BOOLEAN", "boolean", (True, False)),
    "t": Column("TIMESTAMP", {"type": "long", "logicalType": "timestamp-millis"}, TIMES_MS, (-1, -60_000_000_000_000)),
    "a": Column("DATE", {"type": "int", "logicalType": "date"}, (0, -1, 18_321, 18_322, 20_000), (-700_000,)),
    "m": Column(
        "DECIMAL(24, 2)",
        {"type": "bytes", "logicalType": "decimal", "precision": 24, "scale": 2},
        tuple(map(Decimal, ("0.00", "1.00", "0.50", "-0.01", "-10.10", "92233720368547758.07"))),
        (Decimal("9999999999999999999999.99"),),
    ),
    "y": Column("BYTES", "bytes", (b"", b"\0", b"\0\1", b"\xff", b"abc")),
    # Usually the time of the record, so that a source can have it as its TIMESTAMP.
    "e": Column("BIGINT", "long", (), (-1, None)),
}
# Each takes the text of a record without its closing brace.
JSON_FAULTS = (
    *(
        lambda text, end=end: text + end
        for end in (b"", b"}}", b",}", b', "new": {"deep": [1, {"a": null}]}}', b', "\\u0069": 5}', b"} \n")
    ),
    *(lambda text, name=name: text + b', "%b": null}' % name for name in (b"i", b"I", b"s", "ſ".encode())),
    *(lambda _, whole=whole: whole for whole in (b"", b"null", b"[]", b"5", b"{}", b"\xff\xfe")),
    *(lambda text, odd=odd: text.replace(b'"s": "', b'"s": "' + odd) + b"}" for odd in (b"\xff", b"\\ud800", b"\\x", b"\t")),
    lambda text: b"\xef\xbb\xbf" + text + b"}",
    lambda text: text.replace(b'"b"', b'"B"') + b"}",
)
WRONG_VALUES = ("5", "abc", 1.5, 2.0, 7, -1, 2**31, 2**63, -(2**63) - 1, 10**400, True, [], {"a": 1}, "2021-02-30", "2021-03-28T24:00:00Z")
WRONG_VALUES += ("2021-03-28 01:00", "2021-02-29T00:00:00Z", "2021-03-28T01:00:00.1234567Z", "2021-03-28T01:00:00+23:59", "infinity")
# A pair selects the branch of a union, which keeps fastavro from checking the value.
OUT_OF_RANGE = (("t", 300_000_000_000_000), ("t", 2**62), ("t", -(2**63)), ("a", 2**31 - 1), ("a", 2**40), ("i", 2**40))
# The declaration of a stream's key column, and its format.
KEYS = (None, None, ("STRING", "KAFKA"), ("BIGINT", "KAFKA"), ("STRING", "JSON"), ("BIGINT", "AVRO"))


class Topic(NamedTuple):
    """A record has a partition, a timestamp, a key, a value and headers."""

    name: str
    declaration: str
    partitions: int
    records: list


class Values:
    """Writes the values of one topic. The last two of its Avro schemas are earlier versions."""

    def __init__(self, rng, topic, value_format, types, registry, fault_chance):
        self._rng, self._format, self._types, self._fault_chance = rng, value_format, types, fault_chance
        self._null_chance = rng.choice((0, 0.1, 0.3))
        self._domains = {
            name: rng.sample(column.usual, rng.randint(min(2, len(column.usual)), len(column.usual))) for name, column in COLUMNS.items()
        }
        self._zone, self._separator = rng.choice((None, UTC, timezone(timedelta(minutes=-210)))), rng.choice("T ")
        self._has_versions = rng.random() < 0.5
        current = {name: column.avro_type for name, column in COLUMNS.items()}
        reordered = {"extra": "string"} | {name: current[name] for name in reversed(current) if name != "f"}
        versions = (current, reordered, current | {"b": "int", "d": "float"}, current | {"i": "string"})
        self._schemas = [self._registered(registry, topic, fields) for fields in versions[::-1]][::-1] if value_format == "AVRO" else []

    def _registered(self, registry, topic, fields):
        listed = [{"name": name, "type": ["null", kind], "default": None} for name, kind in fields.items()]
        schema = {"type": "record", "name": "Row", "fields": listed}
        return registry.register(f"{topic}-value", Schema(json.dumps(schema), SchemaType.AVRO)), fastavro.parse_schema(schema)

    def draw(self, time_ms):
        """Return a value and its headers."""
        rng = self._rng
        row = {
            name: None if not domain or rng.random() < self._null_chance else rng.choice(domain) for name, domain in self._domains.items()
        }
        row["e"] = time_ms
        for name, column in COLUMNS.items():
            if column.rare and rng.random() < self._fault_chance:
                row[name] = rng.choice(column.rare)
        headers = (Header("trace", b"1"),) * (rng.random() < 0.2)
        if rng.random() < 0.02:
            return None, headers
        is_faulty = rng.random() < self._fault_chance
        return self._avro(row, headers, is_faulty) if self._schemas else (self._json(row, is_faulty), headers)

    def _json(self, row, is_faulty):
        rng = self._rng
        # Whether invalid text in an unused field is an error depends on whether a reader has seen the field since its start.
        fields = {
            name: self._json_value(name, value) for name, value in row.items() if value is not None or name == "s" or rng.random() < 0.5
        }
        if is_faulty and rng.random() < 0.5:
            fields[rng.choice(list(COLUMNS))], is_faulty = rng.choice(WRONG_VALUES), False
        text = json.dumps(fields, ensure_ascii=rng.random() < 0.5).encode()
        return rng.choice(JSON_FAULTS)(text[:-1]) if is_faulty else text

    def _json_value(self, name, value):
        if value is not None and self._types[name] in ("TIMESTAMPTZ", "TIMESTAMP WITHOUT TIME ZONE"):
            time = (EPOCH + timedelta(milliseconds=value)).astimezone(self._zone or UTC).replace(tzinfo=self._zone)
            return time.isoformat(self._separator, self._rng.choice(("auto", "milliseconds"))).replace("+00:00", "Z")
        if value is not None and name == "a" and self._types["t"] != "TIMESTAMP":
            return (EPOCH + timedelta(days=value)).date().isoformat()
        if isinstance(value, float) and not math.isfinite(value):
            return json.dumps(value)
        return base64.b64encode(value).decode() if isinstance(value, bytes) else float(value) if isinstance(value, Decimal) else value

    def _avro(self, row, headers, is_faulty):
        rng = self._rng
        fault = rng.choice(("short", "long", "id", "header", "narrow", "text", "utf-8", "empty", "range", "range")) if is_faulty else None
        if fault == "range":
            name, value = rng.choice(OUT_OF_RANGE)
            row = row | {name: value}
        version = {"narrow": 2, "text": 3}.get(fault, int(self._has_versions and rng.random() < 0.3))
        schema_id, schema = self._schemas[version]
        if fault == "range" and value == 2**40:
            # fastavro rejects such an int, but a long has the same encoding.
            fields = [field | {"type": ["null", "long"]} if field["name"] == name else field for field in schema["fields"]]
            schema = {"type": "record", "name": "Row", "fields": fields}
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schema, row | {2: {"b": 5, "d": 0.1}, 3: {"i": "5"}}.get(version, {}))
        payload, prefix = out.getvalue(), struct.pack(">bi", 0, 999 if fault == "id" else schema_id)
        if fault == "header":
            return payload, (*headers, Header(VALUE_HEADER, prefix))
        damaged = {"short": payload[:-2], "long": payload + b"\0", "utf-8": payload.replace(b"x", b"\xff"), "empty": b""}
        return prefix + damaged.get(fault, payload), headers


def generate_topics(rng, registry, count, *, is_standard):
    """Return the stream `events` with `count` records, and the smaller table `items`, whose key is like the column `s`."""
    types = {name: column.sql_type for name, column in COLUMNS.items()}
    if is_standard:
        types |= {"t": rng.choice(("TIMESTAMPTZ", "TIMESTAMP WITHOUT TIME ZONE")), "d": "DOUBLE PRECISION", "x": "DOUBLE PRECISION"}
    fault_chance = rng.choice((0, 1, 3, 10)) / count
    return [_stream(rng, registry, types, count, fault_chance), _table(rng, registry, types, count // 3, fault_chance)]


def _stream(rng, registry, types, count, fault_chance):
    value_format, key, partitions = rng.choice(("JSON", "JSON", "AVRO")), rng.choice(KEYS), rng.choice((1, 2, 3))
    values = Values(rng, "events", value_format, types, registry, fault_chance)
    key_id = registry.register("events-key", Schema('"long"', SchemaType.AVRO)) if key and key[1] == "AVRO" else 0
    records = []
    for number in range(count):
        time_ms = START_MS + 100 * number - rng.randrange(3_000)
        data = b"\xff\xfe\xfd" if rng.random() < fault_chance else None if rng.random() < 0.05 else _key(key, rng.randrange(9), key_id)
        records.append((rng.randrange(partitions), time_ms, data, *values.draw(time_ms)))
    columns = [f"k {key[0]} KEY"] if key else []
    properties = f"VALUE_FORMAT='{value_format}', KEY_FORMAT='{key[1] if key else 'NONE'}'" + ", TIMESTAMP='e'" * (rng.random() < 0.25)
    return Topic("events", _declaration("STREAM", "events", columns, types, properties), partitions, records)


def _key(key, number, schema_id):
    match key:
        case "BIGINT", "KAFKA":
            return number.to_bytes(8)
        case _, "AVRO":
            return struct.pack(">bib", 0, schema_id, 2 * number)
        case _, "JSON":
            return json.dumps(f"é{number}").encode()
    return f"é{number}".encode()


def _table(rng, registry, types, count, fault_chance):
    value_format, partitions = rng.choice(("JSON", "JSON", "AVRO")), rng.choice((1, 2))
    values = Values(rng, "items", value_format, types, registry, fault_chance)
    records = []
    for number in range(count):
        key = rng.choice((None, b"\xff")) if rng.random() < fault_chance else rng.choice(COLUMNS["s"].usual).encode()
        time_ms = START_MS + 100 * number
        value, headers = (None, ()) if rng.random() < 0.1 else values.draw(time_ms)
        records.append((partition_of_key(key or b"", partitions), time_ms, key, value, headers))
    properties = f"VALUE_FORMAT='{value_format}', KEY_FORMAT='KAFKA'"
    return Topic("items", _declaration("TABLE", "items", ["id STRING PRIMARY KEY"], types, properties), partitions, records)


def _declaration(kind, name, keys, types, properties):
    columns = ", ".join([*keys, *(f"{column} {sql_type}" for column, sql_type in types.items())])
    return f"CREATE {kind} {name} ({columns}) WITH (KAFKA_TOPIC='{name}', {properties})"
