"""Generates two compatible versions of a schema, and a record of each. It imports nothing from Odradek.

fastavro and the Protobuf runtime read each record with the second version. A renamed field gets the suffix `_new`.
"""

import io
import json
import random
from datetime import timedelta
from decimal import Decimal

import fastavro
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.values.matrix.generator import EPOCH, TEXTS, Generator
from tests.values.matrix.oracle import Header, Record, _compiled, _filled


class Changes(Generator):
    """A method for a type returns both versions, and the function that draws a value of version 0 or 1."""

    def __init__(self, rng):
        super().__init__(rng)
        self.changes_types = rng.random() < 0.6

    def names(self):
        name = self.name("field")
        return name, name + self.rng.choice(["", "_new"])

    def pair(self, kinds):
        index = self.rng.randrange(len(kinds))
        return kinds[index], self.rng.choice(kinds[index:]) if self.changes_types else kinds[index]

    def some(self, draw, is_map):
        def draw_all(version):
            entries = {key: draw(version) for key in self.rng.sample(TEXTS, self.rng.randrange(3))}
            return entries if is_map else list(entries.values())

        return draw_all


class AvroChanges(Changes):
    def record(self, depth):
        versions = [], []
        for index in range(self.rng.randint(1, 6 - depth)):
            (old, new, draw), (name, renamed) = self.any(depth + 1), self.names()
            if index and self.rng.random() < 0.15:
                versions[0].append(({"name": self.name("removed"), "type": old}, draw))
                continue
            versions[0].append(({"name": name, "type": old}, draw))
            versions[1].append(({"name": renamed, "type": new} | ({"aliases": [name]} if renamed != name else {}), draw))
        versions[1].extend(self.added() for _ in range(self.rng.randrange(3)))
        self.rng.shuffle(versions[1])
        name = self.name("Record")
        old, new = ({"type": "record", "name": name, "fields": [field for field, _ in one]} for one in versions)
        if self.rng.random() < 0.2:
            new |= {"name": f"New{name}", "aliases": [name]}
        return old, new, lambda version: {field["name"]: draw(version) for field, draw in versions[version]}

    def added(self):
        inner = {"type": "record", "name": self.name("Inner"), "fields": [{"name": "count", "type": "int"}]}
        kind, default, value = self.rng.choice(
            [
                ("string", "EUR", "CZK"),
                ("long", 0, 2**63 - 1),
                ("boolean", False, True),
                ("double", 1.5, 0.1),
                (["null", "int"], None, 1),
                (["string", "null"], "", None),
                ({"type": "array", "items": "int"}, [1, 2], []),
                (inner, {"count": 7}, {"count": 8}),
            ]
        )
        return {"name": self.name("added"), "type": kind, "default": default}, lambda _: value

    def any(self, depth):
        old, new, draw = self.present(depth)
        match self.rng.randrange(6):
            case 0:
                return ["null", old], self.rng.sample(["null", new], 2), lambda version: self.rng.choice([None, draw(version)])
            case 1:
                return old, ["null", new], draw
        return old, new, draw

    def present(self, depth):
        match self.rng.randrange(9) if depth < 3 else self.rng.randrange(3, 9):
            case 0:
                return self.record(depth)
            case 1 | 2 as shape:
                (old, new, draw), (kind, part) = self.any(depth + 1), ("array", "items") if shape == 1 else ("map", "values")
                return {"type": kind, part: old}, {"type": kind, part: new}, self.some(draw, kind == "map")
            case 3:
                enum, symbols = {"type": "enum", "name": self.name("Enum")}, ("ABC", "DBA")
                old, new = enum | {"symbols": list(symbols[0])}, enum | {"symbols": list(symbols[1]), "default": "B"}
                return old, new, lambda version: self.rng.choice(symbols[version])
            case 4:
                kinds = self.pair(self.rng.sample(["string", "bytes"], 2))
                return *kinds, lambda version: (str.encode if kinds[version] == "bytes" else str)(self.rng.choice(TEXTS))
            case 5:
                units = self.pair(self.rng.sample(["millis", "micros"], 2))
                old, new = ({"type": "long", "logicalType": f"timestamp-{one}"} for one in units)
                return old, new, lambda _: EPOCH + timedelta(milliseconds=self.between(-62_135_596_800_000, 253_402_300_799_999))
            case 6:
                old, new = ({"type": "bytes", "logicalType": "decimal", "precision": one, "scale": 2} for one in self.pair([9, 20]))
                return old, new, lambda _: Decimal(self.between(1 - 10**9, 10**9 - 1)).scaleb(-2)
        kinds = self.pair(["int", "long", "float", "double"])
        draws = {"int": (self.integer, 32), "long": (self.integer, 64), "float": (self.number, 32), "double": (self.number, 64)}
        return *kinds, lambda version: draws[kinds[version]][0](draws[kinds[version]][1])


class ProtobufChanges(Changes):
    def __init__(self, rng):
        super().__init__(rng)
        paid = "SETTLED" if self.changes_types else "PAID"
        self.files = ["enum State { NEW = 0; PAID = 5; }"], [f"enum State {{ NEW = 0; {paid} = 5; }}"]

    def message(self, depth):
        name, versions = self.name("Message"), ([], [])
        for index in range(self.rng.randint(1, 6 - depth)):
            (*kinds, draw), number = self.field(depth), next(self.numbers)
            names = self.rng.choice([self.names()] * 3 + [(f"removed{number}", None), (None, f"added{number}")] * bool(index))
            for fields, kind, field in zip(versions, kinds, names, strict=True):
                fields += [[kind, field, number, draw]] if field else []
        if self.changes_types and self.rng.random() < 0.2:
            first, last = versions[1][0], versions[1][-1]
            first[1], last[1] = last[1], first[1]
        self.rng.shuffle(versions[1])
        for file, fields in zip(self.files, versions, strict=True):
            file.append(f"message {name} {{ {' '.join(f'{kind} {field} = {number};' for kind, field, number, _ in fields)} }}")
        return name, name, lambda version: {field: draw(version) for _, field, _, draw in versions[version]}

    def field(self, depth):
        old, new, draw = self.message(depth + 1) if depth < 2 and self.rng.random() < 0.2 else self.scalar()
        match self.rng.randrange(6):
            case 0:
                return f"repeated {old}", f"repeated {new}", self.some(draw, False)
            case 1 if old == new:
                return f"map<string, {old}>", f"map<string, {new}>", self.some(draw, True)
            case 2:
                return f"optional {old}", f"optional {new}", draw
            case 3 if self.changes_types and old.startswith(("string", "bytes", "Message")):
                return old, f"repeated {new}", lambda version: [draw(1), draw(1)] if version else draw(0)
        return old, new, draw

    def scalar(self):
        families = ["bool", "int32", "int64"], ["uint32", "int64"], ["sint32", "sint64"], ["string", "bytes"], ["bytes", "string"]
        kinds = self.pair(self.rng.choice([*families, ["State", "int32"], ["double"]]))
        draws = {
            "bool": lambda: self.rng.random() < 0.5,
            "uint32": lambda: self.between(0, 2**32 - 1),
            "string": lambda: self.rng.choice(TEXTS),
            "bytes": lambda: self.rng.choice(TEXTS).encode(),
            "State": lambda: self.rng.choice([0, 5]),
            "double": lambda: self.number(special=()),
        }
        return *kinds, lambda version: draws[kind]() if (kind := kinds[version]) in draws else self.integer(int(kind[-2:]))


def message_value(message):
    def item(field, value):
        if field.enum_type:
            return field.enum_type.values_by_number[value].name
        return message_value(value) if field.message_type else value

    def whole(field, value):
        if field.message_type and field.message_type.GetOptions().map_entry:
            return {key: item(field.message_type.fields[1], one) for key, one in value.items()}
        if field.is_repeated:
            return [item(field, one) for one in value]
        return None if field.has_presence and not message.HasField(field.name) else item(field, value)

    return {one.name: whole(one, getattr(message, one.name)) for one in message.DESCRIPTOR.fields}


class EvolvedCase:
    """Each call of `write` registers the next version."""

    is_key, part = False, "value"

    def __init__(self, seed, client, folder):
        self.rng, self.client, self.records = random.Random(seed), client, []
        self.seed, self.topic, self.format = seed, f"evolved{seed}", "PROTOBUF" if seed % 3 == 1 else "AVRO"
        if self.format == "AVRO":
            source, self.message = AvroChanges(self.rng), None
            *self.schema, self.draw = source.record(0)
        else:
            source = ProtobufChanges(self.rng)
            (self.message, _, self.draw), self.schema = source.message(0), source.files
            self.classes = [_compiled("\n".join(one), self.message, folder) for one in source.files]
        self.changes_types = source.changes_types
        if self.message and self.changes_types:
            # The registry takes a field with a new name and a new type for a reused number.
            client.set_compatibility(f"{self.topic}-value", "NONE")

    def write(self):
        version, in_header = len(self.records), self.rng.random() < 0.3
        value, context = self.draw(version), SerializationContext(self.topic, MessageField.VALUE, [])
        settings = {"schema.id.serializer": header_schema_id_serializer} if in_header else {}
        if self.message:
            message = _filled(self.classes[version](), value)
            data = ProtobufSerializer(self.classes[version], self.client, settings)(message, context)
            views = {"latest": message_value(self.classes[1].FromString(message.SerializeToString())), "own": message_value(message)}
        else:
            data = AvroSerializer(self.client, json.dumps(self.schema[version]), conf=settings)(value, context)
            views = {"latest": fastavro.schemaless_reader(io.BytesIO(data[0 if in_header else 5 :]), self.schema[version], self.schema[1])}
            # fastavro does not round an integer that it promotes to a 32-bit float, but it does when it writes the result.
            fastavro.schemaless_writer(again := io.BytesIO(), self.schema[1], views["latest"])
            views |= {"unrounded": views["latest"], "latest": fastavro.schemaless_reader(io.BytesIO(again.getvalue()), self.schema[1])}
            views["own"] = value
        self.records.append(Record(data, [Header(*one) for one in context.headers], in_header, views, set()))
