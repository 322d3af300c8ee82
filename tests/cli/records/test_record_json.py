"""`consume -o json | produce --format records` restores every byte, and JSON input is read as a stream."""

import io
import json
import tracemalloc

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from odradek.base.errors import InvalidInput
from odradek.cli.records.produce import key_delimiter_of
from odradek.cli.records.record_output import printer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.records.record import Header
from odradek.toolkit.files import json_values, record_input
from odradek.toolkit.files.record_input import CSV, JSON, RECORDS, field_of, records_in

DOCUMENTS = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["base64", "value", "ü"]), inner),
    max_leaves=6,
)
SERIALIZED = st.builds(lambda value, indent: json.dumps(value, indent=indent).encode(), DOCUMENTS, st.sampled_from([None, 2]))
BYTES = st.none() | st.binary(max_size=8) | st.text(max_size=8).map(str.encode) | SERIALIZED


def printed(value, key=None, headers=()):
    return printer("json", None, is_terminal=False)(ConsumerRecord("orders", 0, 5, 1_000, key, value, list(headers)))


def read(data, format_):
    return list(records_in(io.BytesIO(data), "file", format_))


@given(BYTES, BYTES, st.lists(st.builds(Header, st.sampled_from(["via", "", "ü"]), BYTES), max_size=3))
@example(b"null", b"null", [Header("via", b"a"), Header("via", None)])
@example(b"19.90", b"", [])
@example(b'{"amount": 0.1234567890123456789, "big": 1e400, "a": 1, "a": 2}', None, [])
@example(b'{"base64":"dGVh"}', None, [])
@example(b'{"text":"cut \\ud83d"}\r\n', None, [])
@example(b"[" * 900 + b"]" * 900, None, [])
@example(b"[" + b"9" * 5_000 + b"]", None, [])
def test_printed_record_is_strict_json_and_is_read_back_byte_for_byte(value, key, headers):
    line = printed(value, key, headers)

    json.loads(line, parse_constant=pytest.fail)
    (record,) = read(line, RECORDS)
    assert (record.value, record.key, list(record.headers), record.timestamp_ms) == (value, key, headers, 1_000)


def test_edited_value_and_headers_win_over_the_raw_ones():
    members = json.loads(printed(b'{"id": 1}\n', headers=[Header("via", b"a"), Header("via", b"b")]))
    assert members["raw_value"] == '{"id": 1}\n'

    (record,) = read(json.dumps(members | {"value": {"id": 2}, "headers": {"via": "c"}}).encode(), RECORDS)

    assert (record.value, record.headers) == (b'{"id": 2}', [Header("via", b"c")])


@pytest.mark.parametrize("line", [b'{"value":{"base64":"?"}}', b'{"value":"\\ud83d"}', b'{"value":"a","headers":["odd"]}'])
def test_record_that_has_no_bytes_is_rejected_with_its_line(line):
    with pytest.raises(InvalidInput, match="line 1: is not a valid printed record"):
        read(line, RECORDS)


@pytest.fixture
def small_windows(monkeypatch):
    monkeypatch.setattr(record_input, "BLOCK_BYTES", 7)
    monkeypatch.setattr(json_values, "_CHUNK_BYTES", 7)
    monkeypatch.setattr(json_values, "LOOKAHEAD_BYTES", 16)


@pytest.mark.usefixtures("small_windows")
@pytest.mark.parametrize("indent", [None, 1])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_values_are_the_same_wherever_chunks_end(indent, encoding):
    objects = [{"n": -1.5e-7 * n, "text": "ü😀\n" * n, "flags": [True, False, None]} for n in range(30)]
    values = [*objects, *(1.25e30 * n for n in range(20))]

    assert [one.fields for one in read(json.dumps(objects, indent=indent).encode(encoding), JSON)] == objects
    text = "\n".join(json.dumps(one, indent=indent, ensure_ascii=False) for one in values)
    assert [one.fields for one in read(text.encode(encoding), JSON)] == values


@pytest.mark.usefixtures("small_windows")
@pytest.mark.parametrize(
    ("end", "message"),
    [(b"", "Expecting ',' delimiter, column 89"), (b",", "Expecting value"), (b",7]", "not an object"), (b"]\n[]", "line 2: more JSON")],
)
def test_long_array_that_is_cut_or_mixed_is_an_error(end, message):
    with pytest.raises(InvalidInput, match=message):
        read(b"[" + b",".join([b'{"a":1}'] * 11) + end, JSON)


def test_memory_does_not_grow_with_the_length_of_an_array(monkeypatch):
    monkeypatch.setattr(record_input, "BLOCK_BYTES", 1 << 14)
    monkeypatch.setattr(json_values, "_CHUNK_BYTES", 1 << 14)
    monkeypatch.setattr(json_values, "LOOKAHEAD_BYTES", 1 << 16)
    file = io.BytesIO(json.dumps([{"text": "x" * 1_000}] * 5_000).encode())
    tracemalloc.start()
    try:
        assert sum(1 for _ in records_in(file, "file", JSON)) == 5_000
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()


def test_key_delimiter_may_be_any_text_with_escapes():
    assert [key_delimiter_of(text) for text in ("§", r"\t", r"→\x1f", "\\")] == ["§".encode(), b"\t", "→\x1f".encode(), b"\\"]


def test_key_comes_from_a_column_whose_name_has_a_dot():
    (row,) = read(b"customer.id,name\n7,Ada\n", CSV)

    assert field_of(row, "customer.id") == b"7"
