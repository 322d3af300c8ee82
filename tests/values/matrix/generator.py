"""Generates schemas and values, with the value that each tool must return. It imports nothing from Odradek.

A sample is a dict by view. `given` is the input of confluent-kafka's serializer, and `from_sql` and `from_connect` are what its
deserializer must read after those tools wrote the record again.
"""

import itertools
import json
import struct
from base64 import b64encode
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import numpy

VIEWS = ("given", "shown", "text", "connect", "sql", "parquet", "iceberg", "from_sql", "from_connect")
LISTED = {line.partition(":")[0] for line in (Path(__file__).parents[3] / "tools/data_types.txt").read_text().splitlines()}
ABSENT = object()
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TEXTS = ("", "a", "null", "12", 'quote " \\ \n', "žluťoučký 東京 🙂", "\0", " 2024-02-29 ")


def listed(name, value):
    assert name in LISTED, f"{name} is not a listed difference"
    return value


def in_microseconds(kind, nanos):
    """The matrix does not widen columns, so a finer time is a misfit."""
    return listed("iceberg-nanoseconds", None) if nanos % 1_000 else (kind, nanos)


def sample(given, table=ABSENT, **views):
    return dict.fromkeys(VIEWS, given) | ({} if table is ABSENT else {"parquet": table, "iceberg": table}) | views


def struct_of(fields):
    def of(view):
        return {name.upper() if view == "sql" else name: one[view] for name, one in fields.items() if one[view] is not ABSENT}

    return {view: of(view) for view in VIEWS}


def union_of(names, chosen, value):
    wide = listed("union-struct", struct_of({name: value if name == chosen else sample(None) for name in names}))
    return value | {view: wide[view] for view in ("sql", "parquet", "iceberg")}


class Generator:
    """Each method for a type returns its schema and the function that draws a sample."""

    def __init__(self, rng):
        self.rng, self.numbers = rng, itertools.count(1)
        # The listed differences that affect the whole schema, or the last record.
        self.effects = set()

    def name(self, prefix):
        return f"{prefix}{next(self.numbers)}"

    def between(self, low, high):
        return self.rng.choice([low, high, 0, max(low, -1), self.rng.randint(low, high), self.rng.randint(low, high)])

    def integer(self, bits):
        return self.between(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)

    def number(self, bits=64, special=(float("inf"), float("nan"))):
        value = self.rng.choice([0.0, 0.1, -19.99, 1e-30, 3.4e38, 2.0**53, self.rng.uniform(-1e9, 1e9), *special])
        return value if bits == 64 else struct.unpack("f", struct.pack("f", value))[0]

    def boolean(self):
        return sample(self.rng.random() < 0.5)

    def string(self):
        return sample(self.rng.choice(TEXTS))

    def data(self):
        return self.rng.choice([b"", b"abc", b"\0\xff", self.rng.randbytes(9)])

    def day(self):
        days = self.between(-719_162, 2_932_896)
        return days, date(1970, 1, 1) + timedelta(days)

    def list_of(self, draw):
        items = [draw() for _ in range(self.rng.randrange(3))]
        return {view: [one[view] for one in items] for view in VIEWS}

    def map_of(self, draw, keys=TEXTS):
        items = {key: draw() for key in self.rng.sample(keys, self.rng.randrange(3))}
        return {view: {str(key) if view in ("sql", "shown", "text") else key: one[view] for key, one in items.items()} for view in VIEWS}

    def maybe(self, draw, null):
        return lambda: null if self.rng.random() < 0.3 else draw()


class Avro(Generator):
    def root(self):
        self.records = []
        return self.record(0)

    def record(self, depth):
        name, parts = self.name("shop.Record"), {self.name("field"): self.any(depth + 1) for _ in range(self.rng.randint(1, 6 - depth))}
        schema = {"type": "record", "name": name, "fields": [{"name": field, "type": one} for field, (one, _) in parts.items()]}
        self.records.append((name, lambda: struct_of({field: draw() for field, (_, draw) in parts.items()})))
        return schema, self.records[-1][1]

    def any(self, depth):
        if depth < 3 and self.rng.random() < 0.06:
            return self.union(depth) if self.rng.random() < 0.7 else self.chain()
        schema, draw = self.present(depth)
        return (self.rng.sample(["null", schema], 2), self.maybe(draw, sample(None))) if self.rng.random() < 0.3 else (schema, draw)

    def present(self, depth):
        match self.rng.randrange(12) if depth < 3 else None:
            case 0:
                return self.record(depth)
            case 1:
                items, draw = self.any(depth + 1)
                return {"type": "array", "items": items}, lambda: self.list_of(draw)
            case 2:
                values, draw = self.any(depth + 1)
                return {"type": "map", "values": values}, lambda: self.map_of(draw)
            case 3 if self.records:
                return self.rng.choice(self.records)
        return self.rng.choice([self.plain, self.plain, self.decimal, self.time])()

    def union(self, depth):
        self.effects.add(listed("schemaless", "schemaless"))
        record, draw_record = self.record(depth + 1)
        draws = {"boolean": self.boolean, "long": lambda: sample(self.integer(64)), "string": self.string}
        names = self.rng.sample(list(draws), 2)
        schema, draws = ["null", *names, record], {name: draws[name] for name in names} | {record["name"].split(".")[1]: draw_record}
        return schema, self.maybe(lambda: union_of(draws, chosen := self.rng.choice(list(draws)), draws[chosen]()), sample(None))

    def chain(self):
        self.effects.add(listed("schemaless", "schemaless"))
        name, rest = self.name("shop.Link"), {"id": 2, "next": None}
        link = listed("recursion", sample(rest, json.dumps(rest), sql=ABSENT, from_sql=None))
        fields = [{"name": "id", "type": "int"}, {"name": "next", "type": ["null", name]}]
        return {"type": "record", "name": name, "fields": fields}, lambda: struct_of({"id": sample(1), "next": link})

    def plain(self):
        def binary(data):
            text = b64encode(data).decode()
            is_text = data.decode(errors="ignore").encode() == data
            return sample(data, text=text, shown=data.decode() if is_text else {"base64": text})

        def day():
            days, value = self.day()
            return sample(value, sql=days, shown=value.isoformat(), text=value.isoformat())

        def uuid():
            value = UUID(int=self.rng.getrandbits(128))
            return sample(str(value), value, from_sql=value) | {"given": value}

        return self.rng.choice(
            [
                ("boolean", self.boolean),
                ("string", self.string),
                ("int", lambda: sample(self.integer(32))),
                ("long", lambda: sample(self.integer(64))),
                ("float", lambda: sample(value := self.number(32), shown=float(str(numpy.float32(value))))),
                ("double", lambda: sample(self.number())),
                ("bytes", lambda: binary(self.data())),
                ({"type": "fixed", "name": self.name("Fixed"), "size": 3}, lambda: binary(self.rng.randbytes(3))),
                ({"type": "enum", "name": self.name("Enum"), "symbols": ["A", "B"]}, lambda: sample(self.rng.choice("AB"))),
                ({"type": "int", "logicalType": "date"}, day),
                ({"type": "string", "logicalType": "uuid"}, uuid),
            ]
        )

    def decimal(self):
        precision = self.rng.choice([1, 9, 18, 29, 38])
        scale = self.rng.randint(0, precision)

        def draw():
            value = Decimal(f"{self.between(1 - 10**precision, 10**precision - 1)}E-{scale}")
            return sample(value, shown=f"{value:f}", text=str(value))

        base = self.rng.choice([{"type": "bytes"}, {"type": "fixed", "name": self.name("Money"), "size": 17}])
        return base | {"logicalType": "decimal", "precision": precision, "scale": scale}, draw

    def time(self):
        kind = self.rng.choice(["time", "timestamp", "local-timestamp"])
        unit = self.rng.choice(["millis", "micros"] + ["nanos"] * (kind != "time"))
        step = 1_000 if unit == "millis" else 1

        def draw():
            if unit == "nanos":
                count = self.integer(64)
                return sample(count, parquet=(kind, count), iceberg=in_microseconds(kind, count))
            low, high = (0, 86_400) if kind == "time" else (-62_135_596_800, 253_402_300_800)
            count = self.between(low * 10**6 // step, high * 10**6 // step - 1)
            instant = EPOCH + timedelta(microseconds=count * step)
            value = {"time": instant.time(), "timestamp": instant, "local-timestamp": instant.replace(tzinfo=None)}[kind]
            rewritten = (value if kind == "time" else instant).replace(microsecond=instant.microsecond // 1_000 * 1_000)
            texts = {"shown": value.isoformat().replace("+00:00", "Z"), "text": value.isoformat()}
            table = (kind, count * step * 1_000)
            return sample(value, table, sql=listed("sql-bigint", count), from_connect=listed("connect-writes", rewritten), **texts)

        return {"type": "int" if (kind, unit) == ("time", "millis") else "long", "logicalType": f"{kind}-{unit}"}, draw


class JsonSchema(Generator):
    def root(self):
        self.definitions, self.is_composed = {}, self.rng.random() < 0.3
        schema, draw = self.record(0)
        if self.is_composed:
            self.effects.add(listed("schemaless", "schemaless"))
            schema["allOf"] = [{"type": "object"}]
        return schema | {"title": "Root", "definitions": self.definitions}, draw

    def record(self, depth):
        properties, draws, required = {}, {}, []
        absent = sample(ABSENT, None, sql=None, from_connect=None, connect=ABSENT if self.is_composed else None)
        for _ in range(self.rng.randint(1, 6 - depth)):
            name, (schema, draw), presence = self.name(self.rng.choice(["field", "naïve "])), self.any(depth + 1), self.rng.randrange(4)
            if presence == 0:
                schema, draw = {"oneOf": [{"type": "null"}, schema]}, self.maybe(draw, sample(None))
            properties[name], draws[name] = schema, self.maybe(draw, absent) if presence == 1 else draw
            required += [name] * (presence != 1)
        schema = {"type": "object", "properties": properties, "required": required}
        return schema, lambda: struct_of({name: draw() for name, draw in draws.items()})

    def any(self, depth):
        draws = {"boolean": self.boolean, "string": self.string, "integer": lambda: sample(self.integer(64))}
        match self.rng.randrange(12) if depth < 3 else None:
            case 0:
                return self.record(depth)
            case 1:
                items, draw = self.any(depth + 1)
                return {"type": "array", "items": items}, lambda: self.list_of(draw)
            case 2:
                values, draw = self.any(depth + 1)
                return {"type": "object", "additionalProperties": values}, lambda: self.map_of(draw)
            case 3 if self.is_composed:
                name = self.name("part")
                self.definitions[name], draw = self.any(depth + 1)
                return {"$ref": f"#/definitions/{name}"}, draw
            case 4 if self.is_composed:
                kinds = {f"connect_union_field_{index}": kind for index, kind in enumerate(self.rng.sample(list(draws), 2))}
                return {"type": list(kinds.values())}, lambda: union_of(kinds, one := self.rng.choice(list(kinds)), draws[kinds[one]]())
            case 5:
                return {"type": "string", "format": "date-time"}, lambda: sample("2024-10-27T02:30:00.123456789+02:00")
        kind, draw = self.rng.choice([*draws.items(), ("number", lambda: sample(self.number(special=())))])
        return {"type": kind}, draw


class Protobuf(Generator):
    """`given` has the arguments of the message class. The Protobuf runtime supplies `shown` and `text`."""

    def root(self):
        self.messages = ["enum State { NEW = 0; PAID = 5; }"]
        name, draw = self.message(0)
        return ("\n".join(self.rng.sample(self.messages, len(self.messages))), name), draw

    def message(self, depth):
        name, lines, draws, unset = self.name("Message"), [], {}, sample(ABSENT, None, sql=None, connect=None)
        for _ in range(self.rng.randint(1, 6 - depth)):
            number = next(self.numbers)
            spelled, draws[f"field_{number}"], options = self.field(depth, unset)
            lines.append(f"{spelled} field_{number} = {number}{options};")
        if has_oneof := self.rng.random() < 0.3:
            lines.append("oneof choice { string word = 1001; bool flag = 1002; }")
        self.messages.append(f"message {name} {{ {' '.join(lines)} }}")

        def draw():
            fields = {field: one() for field, one in draws.items()}
            if not has_oneof:
                return struct_of(fields)
            chosen = self.rng.choice([{}, {"word": self.string()}, {"flag": self.boolean()}])
            choice = {"word": unset, "flag": unset} | chosen
            grouped = listed("union-struct", {"CHOICE_0": struct_of(choice)["sql"] if chosen else None})
            return struct_of(fields | choice) | {"sql": grouped | struct_of(fields)["sql"]}

        return name, draw

    def field(self, depth, unset):
        options, label = "", self.rng.randrange(6)
        if depth < 2 and self.rng.random() < 0.12:
            kind, draw = self.message(depth + 1)
        elif label and self.rng.random() < 0.1:
            scale = self.rng.randrange(10)
            options = f' [(confluent.field_meta) = {{params: [{{key: "precision", value: "30"}}, {{key: "scale", value: "{scale}"}}]}}]'
            kind, draw = "confluent.type.Decimal", lambda: self.decimal(scale)
        else:
            kind, draw = self.scalar()
        if label == 0:
            key, keys = self.rng.choice([("string", TEXTS), ("int64", (0, -1, 2**63 - 1))])
            return f"map<{key}, {kind}>", lambda: self.map_of(draw, keys), options
        if label == 1:
            return f"repeated {kind}", lambda: self.list_of(draw), options
        return (f"optional {kind}", self.maybe(draw, unset), options) if label == 2 else (kind, draw, options)

    def decimal(self, scale):
        number = self.between(1 - 10**30, 10**30 - 1)
        size = next(size for size in itertools.count(1) if -(256**size) <= 2 * number < 256**size)
        message, value = {"value": number.to_bytes(size, signed=True), "scale": scale}, Decimal(f"{number}E-{scale}")
        return sample(message, value, sql=value, connect=value, from_sql=message | {"precision": 30})

    def time(self, kind):
        def message(nanos):
            seconds, nanos = divmod(nanos, 10**9)
            clock = {"hours": seconds // 3_600, "minutes": seconds // 60 % 60, "seconds": seconds % 60}
            return (clock if kind == "time" else {"seconds": seconds}) | {"nanos": nanos}

        nanos = self.between(0, 86_400 * 10**9 - 1) if kind == "time" else self.integer(64)
        instant = listed("connect-microseconds", EPOCH + timedelta(microseconds=nanos // 1_000))
        return sample(
            message(nanos),
            parquet=(kind, nanos),
            iceberg=in_microseconds(kind, nanos),
            sql=listed("sql-milliseconds", nanos // 10**6),
            from_sql=message(nanos - nanos % 10**6),
            connect=instant.time() if kind == "time" else instant,
            from_connect=message(nanos - nanos % 1_000),
        )

    def scalar(self):
        def unsigned():
            value = self.between(0, 2 ** self.rng.choice([63, 63, 64]) - 1)
            if value >= 2**63:
                self.effects.add(listed("sql-unsigned", "sql-unsigned"))
            return sample(value, Decimal(value))

        def day():
            days, value = self.day()
            return sample({"year": value.year, "month": value.month, "day": value.day}, value, sql=days, connect=value)

        def wrapped(value):
            return sample({"value": value}, value, sql=value, connect=value)

        return self.rng.choice(
            [
                ("bool", self.boolean),
                ("string", self.string),
                ("bytes", lambda: sample(self.data())),
                (self.rng.choice(["int32", "sint32", "sfixed32"]), lambda: sample(self.integer(32))),
                (self.rng.choice(["int64", "sint64", "sfixed64"]), lambda: sample(self.integer(64))),
                (self.rng.choice(["uint32", "fixed32"]), lambda: sample(self.between(0, 2**32 - 1))),
                (self.rng.choice(["uint64", "fixed64"]), unsigned),
                ("float", lambda: sample(self.number(32))),
                ("double", lambda: sample(self.number())),
                ("State", lambda: self.rng.choice([sample(n, s, sql=s, connect=s) for n, s in ((0, "NEW"), (5, "PAID"), (7, "7"))])),
                ("google.protobuf.Timestamp", lambda: self.time("timestamp")),
                ("google.type.TimeOfDay", lambda: self.time("time")),
                ("google.type.Date", day),
                ("google.protobuf.StringValue", lambda: wrapped(self.rng.choice(TEXTS))),
                ("google.protobuf.Int64Value", lambda: wrapped(self.integer(64))),
            ]
        )
