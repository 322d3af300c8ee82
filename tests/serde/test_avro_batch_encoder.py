"""The batch encoder writes the bytes of the general path, and declines only the values that need it."""

import json
from decimal import Decimal
from random import Random

import pytest

from odradek.serde.avro_batch_encoder import BATCH_MIN, BatchEncoder, RecordColumns
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.avro_serde import encoded
from odradek.serde.errors import SerdeError
from tests.sampling import random_seed
from tests.serde.test_avro_encoder import random_case, record_of


def encoder_of(*types):
    parsed = parse_avro(json.dumps(record_of(*types)), {}, is_strict=True)
    return parsed, BatchEncoder(parsed.schema, parsed.fast_encode)


def test_accepted_values_have_the_bytes_of_the_general_path():
    print("seed", seed := random_seed())
    rng, accepted = Random(seed), 0
    for _ in range(400):
        schema, values = random_case(rng, rng.randrange(5), [])
        try:
            parsed, encoder = encoder_of(schema)
        except SerdeError:
            continue
        # A column takes its own loop only if all of its values are regular.
        for distinct in (1, 2, 3, len(values)):
            rows = [{"f0": value} for value in rng.choices(rng.sample(values, distinct), k=BATCH_MIN)]
            for row, data in zip(rows, encoder.encode(b"id", rows), strict=True):
                if data is not None:
                    accepted += 1
                    parsed.check(row)
                    assert data == b"id" + encoded(parsed, row), (schema, row)
    assert accepted > 2_000


@pytest.mark.parametrize("scale", [0, 2, 9])
def test_numbers_of_every_length_are_accepted(scale):
    parsed, encoder = encoder_of("long", {"type": "bytes", "logicalType": "decimal", "precision": 64, "scale": scale})
    numbers = [sign * 2**bits + step for bits in range(63) for sign in (1, -1) for step in (-1, 0, 1)]
    rows = [{"f0": number, "f1": Decimal(number).scaleb(-scale)} for number in numbers]
    for batch in (rows, *(rows[start : start + BATCH_MIN] for start in range(0, len(rows), 3))):
        assert encoder.encode(b"", batch) == [encoded(parsed, row) for row in batch]


def test_an_invalid_value_affects_only_its_row():
    _, encoder = encoder_of("int", ["null", "string"], "string")
    columns = RecordColumns(5, {"f0": [1, 2**31, True, 2, 3], "f1": ["a", "b", "c", "\ud800", None]}, {"f2": "z"})
    assert encoder.encode(b"", columns) == [b"\2\2\2a\2z", None, None, None, b"\6\0\2z"]


def test_column_of_booleans_accepts_no_number():
    _, encoder = encoder_of("boolean")
    assert encoder.encode(b"", RecordColumns(2, {"f0": [True, False]})) == [b"\1", b"\0"]
    assert encoder.encode(b"", RecordColumns(2, {"f0": [True, 0]})) == [b"\1", None]
