"""Compares `_avro_decoding.c` with fastavro, on valid and damaged payloads of generated schemas."""

import io
import json

import fastavro

from odradek.serde.avro_decoder import program_of
from odradek.serde.avro_layout import layout_of
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.avro_serde import encoded
from odradek.serde.errors import SerdeError
from tests.serde.test_avro_encoder import random_case, record_of

OUTCOMES = {"avro equal", "avro declined"}
NOISE = (b"", b"\0", b"\1", b"\2", b"\x7f", b"\x80", b"\x80\0", b"\xff" * 5 + b"\1", b"\xff" * 9 + b"\1", b"\xff" * 9 + b"\2", b"\xff" * 11)


def valid_payloads(parsed, values):
    for value in values:
        row = {"f0": value}
        try:
            parsed.check(row)
            yield encoded(parsed, row)
        except SerdeError, ValueError, TypeError, ArithmeticError:
            continue


def damaged(rng, payload):
    position = rng.randrange(len(payload) + 1)
    noise = rng.choice((*NOISE, rng.randbytes(1)))
    return payload[:position] + noise + payload[position + rng.choice((0, 1, len(payload))) :]


def outcome(read, *arguments):
    """As text, which distinguishes types, the order of keys and -0.0, and makes NaN equal."""
    try:
        return repr(read(*arguments))
    except (ArithmeticError, TypeError) as error:
        return repr(error)


def compare_schema(rng, decode):
    """Yields the outcome of each payload of one schema."""
    schema, values = random_case(rng, rng.randrange(5), [])
    try:
        parsed = parse_avro(json.dumps(record_of(schema)), {}, is_strict=True)
    except SerdeError:
        return
    payloads = list(valid_payloads(parsed, values))
    payloads += [damaged(rng, payload) for payload in payloads]
    form = rng.choice((parsed.schema, layout_of(parsed.root, parsed.types)))
    program = program_of(form, {})
    for payload in payloads:
        try:
            found = outcome(decode, program, payload)
        except ValueError:
            yield "avro declined"
            continue
        assert found == outcome(fastavro.schemaless_reader, io.BytesIO(payload), form, None), (schema, payload)
        yield "avro equal"
