"""Generates a record, which serves as key and value, and the settings of one of Kafka's transformations."""

import json
from base64 import b64encode

NAMES = ["a", "b", "c", "é"]
NUMBERS = ["0", "-7", "+5", "007", "300", "1.50", "1e3", " 4", "1_0", "NaN", "inf", "2f", "9223372036854775808"]
TEXTS = [*NUMBERS, "", "True", "null", 'q"\\', "中😀\n", "2021-03-28", "2021-03-28T02:30:00.250Z", "28/03/21 14:05"]
PATTERNS = ["yyyy-MM-dd", "yyyy-MM-dd'T'HH:mm:ss.SSSX", "dd/MM/yy HH:mm", "YYYY'W'ww-u", "EEE, d MMMM yyyy h a Z", "D.kk"]
PRIMITIVES = ["int8", "int16", "int32", "int64", "float32", "float64", "boolean", "string"]
DAY_MS = 86_400_000


def _integer(rng, bits):
    limit = 1 << bits - 1
    return rng.choice([0, 1, -limit, limit - 1, rng.randrange(-limit, limit) >> rng.randrange(bits)])


def _instant(rng):
    return rng.choice([0, rng.randrange(-20_000, 40_000) * DAY_MS, *(rng.randrange(-(10**11), 4 * 10**12) for _ in range(4))])


def _float(rng):
    return rng.choice([0.0, 0.5, -1.0, 1e7, 3e30, round(rng.uniform(-999, 999), 2), rng.random() * 10 ** rng.randint(-8, 20)])


SCALARS = {
    **{f"int{bits}": lambda rng, bits=bits: _integer(rng, bits) for bits in (8, 16, 32)},
    "int64": lambda rng: rng.choice([_integer(rng, 64), _instant(rng)]), "float": _float, "double": _float,
    "boolean": lambda rng: rng.random() < 0.5, "string": lambda rng: rng.choice(TEXTS),
    "bytes": lambda rng: b64encode(rng.randbytes(rng.randrange(4))).decode(),
    "Decimal": lambda rng: b64encode(rng.randbytes(rng.choice((1, 2, 10)))).decode(),
    "Date": lambda rng: _instant(rng) // DAY_MS, "Time": lambda rng: rng.randrange(DAY_MS), "Timestamp": _instant,
}  # fmt: skip
BASES = {"Decimal": "bytes", "Date": "int32", "Time": "int32", "Timestamp": "int64"}


def _schema(rng, depth, kind=None):
    kind = kind or rng.choice([*SCALARS, "string", "string", "int64", *(["struct", "struct", "array", "map"] if depth else [])])
    schema = {"type": BASES.get(kind, kind), "optional": rng.random() < 0.5}
    if kind == "struct":
        schema["fields"] = [_schema(rng, depth - 1) | {"field": name} for name in NAMES[: rng.randint(2, 4)]]
        schema |= rng.choice([{}, {"name": "shop.Order", "version": 3, "doc": "An order", "parameters": {"owner": "shop"}}])
    elif kind == "array":
        schema["items"] = _schema(rng, depth - 1)
    elif kind == "map":
        schema |= {"keys": {"type": "string", "optional": False}, "values": _schema(rng, depth - 1)}
    elif rng.random() < 0.2:
        schema["default"] = SCALARS[kind](rng)
    if kind in BASES:
        schema |= {"name": f"org.apache.kafka.connect.data.{kind}", "version": 1}
    return schema | ({"parameters": {"scale": rng.choice("029")}} if kind == "Decimal" else {})


def _value(rng, schema):
    if schema["optional"] and rng.random() < 0.2:
        return None
    match schema["type"]:
        case "struct":
            return {one["field"]: _value(rng, one) for one in schema["fields"]}
        case "array":
            return [_value(rng, schema["items"]) for _ in range(rng.randrange(3))]
        case "map":
            return {name: _value(rng, schema["values"]) for name in NAMES[: rng.randrange(3)]}
    return SCALARS[schema.get("name", schema["type"]).rpartition(".")[2]](rng)


def _some(rng, settings):
    return {name: text for name, text in settings.items() if rng.random() < 0.5}


def _transformation(rng, is_whole):
    """With `is_whole`, the record is a single value."""
    one, other = rng.sample(NAMES, 2) if rng.random() < 0.3 else rng.sample(NAMES[:2], 2)
    nulls = _some(rng, {"replace.null.with.default": rng.choice(["true", "false"])})
    times = {"target.type": rng.choice(["string", "unix", "Date", "Time", "Timestamp"]), "format": rng.choice(PATTERNS)}
    times |= _some(rng, {"unix.precision": rng.choice(["seconds", "microseconds", "nanoseconds"])})
    inserted = {f"{part}.field": part + rng.choice(["", "!", "?"]) for part in ("topic", "partition", "offset", "timestamp", "static")}
    of_values = [
        ("Cast$", {"spec": ("" if is_whole else f"{one}:") + rng.choice(PRIMITIVES), **nulls}),
        ("TimestampConverter$", {"field": "" if is_whole else one, **times, **nulls}),
    ]
    of_fields = [
        ("ExtractField$", rng.choice([{"field": one}, {"field": f"{one}.`{other}`", "field.syntax.version": "V2"}]) | nulls),
        ("Flatten$", _some(rng, {"delimiter": "__"})),
        ("HeaderFrom$", {"fields": f"{one},{other}", "headers": "a,x", "operation": rng.choice(["copy", "move"]), **nulls}),
        ("InsertField$", {"static.value": rng.choice(TEXTS), **_some(rng, inserted), **nulls}),
        ("MaskField$", {"fields": one, **_some(rng, {"replacement": rng.choice([*NUMBERS, "***"])}), **nulls}),
        ("ReplaceField$", _some(rng, {"include": f"{one},c", "exclude": other, "renames": f"{one}:z"}) | nulls),
        ("ValueToKey", {"fields": f"{one},{other}", **nulls}),
    ]
    of_any = [
        ("HoistField$", {"field": one}), ("DropHeaders", {"headers": one}), ("Filter", {}),
        ("SetSchemaMetadata$", _some(rng, {"schema.name": "Other", "schema.version": "7"}) | nulls),
        ("InsertHeader", {"header": one, "value.literal": rng.choice([*TEXTS, "[1, 2]", '{"k": true}'])}),
        ("TimestampRouter", _some(rng, {"timestamp.format": rng.choice(PATTERNS), "topic.format": "${timestamp}.${topic}"})),
        ("RegexRouter", {
            "regex": rng.choice([r"(\w+)\.(.+)", r"(?i)(DB)\..*", r"([^.]*+)(\..*)?", "(.*?)", r"(\p{Lower}+)-?\d*"]),
            "replacement": rng.choice(["$1", "$2-$1", r"\$$0", "$10", "all"]),
        }),
    ]  # fmt: skip
    name, settings = rng.choice(of_values * 4 + of_any + ([] if is_whole else of_fields * 2))
    return name.replace("$", rng.choice(["$Key", "$Value"])), settings


def generate(rng):
    is_whole, has_schema = rng.random() < 0.2, rng.random() < 0.7
    schema = _schema(rng, 0) if is_whole else _schema(rng, 2, "struct")
    value, (name, settings) = _value(rng, schema), _transformation(rng, is_whole)
    data = None if rng.random() < 0.03 else json.dumps({"schema": schema, "payload": value} if has_schema else value)
    converter = {"schemas.enable": str(has_schema)} | _some(rng, {"replace.null.with.default": "false", "decimal.format": "NUMERIC"})
    return {
        "type": f"org.apache.kafka.connect.transforms.{name}", "settings": settings, "converter": converter, "data": data,
        "topic": rng.choice(["db.public.orders", "orders", "logs-7"]), "time": abs(_instant(rng)),
    }  # fmt: skip
