"""Compares the generated Avro encoder with the general path.

Callers use the general path for every value that the encoder declines. So the bytes and errors are equal if the encoder never raises, and
the general path writes the same bytes, without a warning, for every value that the encoder accepts.
"""

import io
import json
import math
from datetime import UTC, date, datetime, time
from decimal import Decimal
from random import Random
from typing import Any
from uuid import UUID

import fastavro
import pytest

from odradek.serde import avro_fit
from odradek.serde.avro_encoder import DECLINES_MAX, DEPTH_MAX, TYPES_MAX, fast_encoder
from odradek.serde.avro_layout import layout_of
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.avro_serde import encoded
from odradek.serde.errors import SerdeError

CODE = "'\"]\nraise SystemExit  # {0}\\"
INTEGERS = [sign * 2**bits + step for sign in (1, -1) for bits in (0, 6, 13, 24, 31, 53, 63) for step in (-1, 0, 1)]
FLOATS = [-0.0, 0.1, 1e-46, 3.4028235e38, 2.0**128 - 2.0**103, math.inf, math.nan, 7, 2**24 + 1]
TIMESTAMPS = [5, datetime(1960, 1, 2, tzinfo=UTC), datetime(2020, 1, 2, 3, 4, 5, 6, UTC), datetime.fromisoformat("2020-01-02")]
DECIMALS = [b"\0\0\1", b"\x7f\0\0", *map(Decimal, ("1.28", "-1.28", "-0", "1E+2", "1E+9", "0.001", "NaN"))]
SCALARS: list[tuple[Any, list[Any]]] = [
    ("null", [None]),
    ("boolean", [True, False]),
    ("int", INTEGERS),
    ("long", INTEGERS),
    ("float", FLOATS),
    ("double", FLOATS),
    ("string", ["", "x" * 63, "é" * 32, "\0", "\ud800", CODE]),
    ("bytes", [b"", b"\xff" * 64]),
    ({"type": "enum", "symbols": ["A", "B"]}, ["A", "B"]),
    ({"type": "fixed", "size": 2}, [b"ab"]),
    ({"type": "fixed", "size": 3, "logicalType": "decimal", "precision": 5, "scale": 2}, DECIMALS),
    ({"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}, DECIMALS),
    ({"type": "string", "logicalType": "uuid"}, [UUID(int=1), str(UUID(int=2)), ""]),
    ({"type": "string", "logicalType": CODE}, ["text"]),
    ({"type": "int", "logicalType": "date"}, [date(1969, 1, 1), "2020-01-01", *TIMESTAMPS]),
    ({"type": "int", "logicalType": "time-millis"}, [time(1), time(1, 2, 3, 4), 9, 86_400_000]),
    ({"type": "long", "logicalType": "time-micros"}, [time(1, 2, 3, 4), time(1, tzinfo=UTC), -1]),
    *(({"type": "long", "logicalType": name}, TIMESTAMPS) for name in ("timestamp-millis", "local-timestamp-micros", "timestamp-nanos")),
]
ANY_VALUES = [*(values for _, values in SCALARS), [[], {}, (1, 2), ("string", "a"), bytearray(b"ab"), {1: 2}, {"-type": "null"}]]
DEFAULTS: list[Any] = [None, 3, True, "A", "ab", CODE, [], 0.5]
VALUES_PER_SCHEMA = 30


def random_case(rng: Random, depth: int, named: list[tuple[Any, list[Any]]]) -> tuple[Any, list[Any]]:
    """A schema with valid and invalid values."""
    kind = rng.choice(["scalar", "record", "record", "array", "map", "union", "union", "named"]) if depth else "scalar"
    samples = range(VALUES_PER_SCHEMA)
    if kind == "named" and named:
        return rng.choice(named)
    schema, values = rng.choice(SCALARS)
    if kind == "record":
        cases = {f"f{index}": random_case(rng, depth - 1, named) for index in range(rng.randrange(4))}
        extras: list[dict[str, Any]] = [{}, {}, {}, {"aliases": ["f0"]}, *({"default": default} for default in DEFAULTS)]
        schema = {"type": "record", "fields": [{"name": name, "type": case[0], **rng.choice(extras)} for name, case in cases.items()]}
        values = [{name: rng.choice(case[1]) for name, case in cases.items() if rng.random() < 0.9} for _ in samples]
        values[0][rng.choice(["unknown", "-type"])] = "null"
    elif kind in ("array", "map", "union"):
        inner, items = random_case(rng, depth - 1, named)
        values = [rng.choices(items, k=rng.randrange(3)) for _ in samples]
        schema = {"type": "array", "items": inner}
        if kind == "map":
            schema = {"type": "map", "values": inner}
            values = [dict(zip("aé", value, strict=False)) for value in values]
        elif kind == "union":
            unions = [["null", inner], [inner, "null"]] * 5 + [[inner, "double"]]
            schema = inner if isinstance(inner, list) else rng.choice(unions)
            values = [None] * 5 + items
    values = [rng.choice(values if rng.random() < 0.93 else rng.choice(ANY_VALUES)) for _ in samples]
    if isinstance(schema, dict) and schema["type"] in ("record", "enum", "fixed"):
        schema = {**schema, "name": f"{rng.choice('ab')}.Type{len(named)}"}
        named.append((schema["name"], values))
    return schema, values


def record_of(*types: Any) -> Any:
    return {"type": "record", "name": "Row", "fields": [{"name": f"f{index}", "type": type_} for index, type_ in enumerate(types)]}


@pytest.mark.parametrize("seed", range(5))
def test_accepted_values_have_the_bytes_of_the_general_path(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    print("seed", seed)
    monkeypatch.setattr(avro_fit, "report_loss", lambda _, loss: pytest.fail(f"the encoder hid a warning: {loss}"))
    rng = Random(seed)
    accepted = declined = 0
    for _ in range(300):
        schema, values = random_case(rng, rng.randrange(5), [])
        try:
            parsed = parse_avro(json.dumps(record_of(schema)), {}, is_strict=True)
        except SerdeError:
            continue
        layout = layout_of(parsed.root, parsed.types)
        encode_layout = fast_encoder(layout)
        for value in values:
            row = {"f0": value}
            if (payload := parsed.fast_encode(row)) is None:
                declined += 1
            else:
                accepted += 1
                parsed.check(row)
                assert payload == encoded(parsed, row), (schema, value)
            if (payload := encode_layout({"value": row})) is not None:
                fastavro.schemaless_writer(output := io.BytesIO(), layout, {"value": row})
                assert payload == output.getvalue(), (schema, value)
    assert accepted > 3_000
    assert declined > 1_000


def test_names_and_defaults_stay_data() -> None:
    field = {"name": CODE, "type": {"type": "enum", "name": CODE * 2, "symbols": ["A", CODE]}, "default": CODE}
    encode = fast_encoder({"type": "record", "name": CODE, "fields": [field]})
    assert encode({}) == b"\2"
    assert encode({CODE: "A"}) == b"\0"


def test_deep_wide_and_recursive_schemas_use_the_general_path() -> None:
    deepest: Any = "int"
    for _ in range(DEPTH_MAX - 1):
        deepest = ["null", {"type": "array", "items": deepest}]
    assert fast_encoder(deepest)([]) == b"\2\0"
    assert fast_encoder({"type": "array", "items": deepest})([]) is None
    for width, expected in ((TYPES_MAX - 1, b""), (TYPES_MAX, None)):
        assert fast_encoder(record_of(*["null"] * width))({f"f{index}": None for index in range(width)}) == expected
    assert fast_encoder(record_of(["null", "Row"], ["null", "Row"]))({}) is None


def test_the_encoder_backs_off_after_many_declined_values_and_recovers() -> None:
    encode = fast_encoder("int")
    for _ in range(DECLINES_MAX + 1):
        assert encode("text") is None
    assert [encode(1) for _ in range(DECLINES_MAX + 1)] == [None] * (DECLINES_MAX - 1) + [b"\2", b"\2"]
