"""The shared decoder gives fastavro's values and errors. `tests/system/fuzz/avro_decoding.py` compares them on generated input."""

import io
import tracemalloc
from contextlib import suppress

import fastavro
import pytest

from odradek.serde.avro_decoder import avro_decoder
from tests.serde.test_avro_encoder import record_of

NUMBERS = {"type": "array", "items": "int"}


def decoder_of(*types):
    return avro_decoder(fastavro.parse_schema(record_of(*types)))


@pytest.mark.parametrize("depth", [3, 150])
def test_recursive_value_is_decoded_at_any_depth(depth):
    expected = {"f0": None}
    for _ in range(depth):
        expected = {"f0": expected}
    assert decoder_of(["null", "Row"])(b"\2" * depth + b"\0") == expected


def test_blocks_with_a_size_and_items_without_bytes_are_decoded():
    decode = decoder_of(NUMBERS, {"type": "array", "items": "null"})
    assert decode(b"\3\4\2\4\0" + b"\x0a\0") == {"f0": [1, 2], "f1": [None] * 5}


@pytest.mark.parametrize("payload", [b"", b"\2\x08ab", b"\2\2\xff", b"\x08"])
def test_damaged_payload_raises_the_error_of_fastavro(payload):
    schema = fastavro.parse_schema(record_of(["null", "string"]))
    with pytest.raises((EOFError, ValueError, IndexError)) as expected:
        fastavro.schemaless_reader(io.BytesIO(payload), schema, None)
    with pytest.raises(expected.type) as found:
        avro_decoder(schema)(payload)
    assert str(found.value) == str(expected.value)


def test_whole_and_truncated_payloads_leak_nothing():
    decode = decoder_of({"type": "map", "values": NUMBERS}, {"type": "int", "logicalType": "date"}, "string")
    payload = b"\2\4ab\2\x80\x10\0\0" + b"\x80\x10" + b"\4cd"
    tracemalloc.start()
    try:
        for size in list(range(len(payload) + 1)) * 500:
            with suppress(EOFError, IndexError):
                decode(payload[:size])
        own_allocations = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/avro_decoder.py")])
    finally:
        tracemalloc.stop()
    assert len(own_allocations.traces) < 400
