"""Compares `_json_fields.c` with the Python decoders of topics and streams. It may decline a batch, but not one that is plain."""

import ctypes
import json
import struct
from functools import cache
from types import SimpleNamespace

import pyarrow as pa

from odradek.sql.engines.adhoc import json_fields
from odradek.sql.engines.adhoc.json_columns import Shape
from odradek.sql.engines.adhoc.json_decoding import FieldParser
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.formats.json_coercion import NO_RULES
from odradek.sql.language.formats.json_format import json_reader
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, INTEGER, STRING

OUTCOMES = ("decoded JSON", "declined JSON")
TYPES = {"B": BOOLEAN, "ID": BIGINT, "D": DOUBLE, "SS": STRING, "Mixed": STRING, "N": INTEGER}
ODD_KEYS = (*TYPES, "id", "Id", "\u0131d", "ß", "ss", "mixed", "MIXED", "", "é")
CHARACTERS = 'ab /"\\\b\f\n\r\t\0\x1f\x7f\x80\u07ff\u0800\ud7ff\ue000\uffff\U00010000\U0010ffff'
NOISE = (
    *(bytes([byte]) for byte in b'{}[],:"\\ \t\n\r\f\0-+.eE019'), b"", b"null", b"true", b"NaN",
    b"\\u", b"\\ud800", b"\\uDC00", b"\\u00E9", b"\\/",
    b"\xc0\x80", b"\xe0\x9f\xbf", b"\xed\xa0\x80", b"\xf0\x8f\xbf\xbf", b"\xf4\x90\x80\x80", b"\xef\xbb\xbf", b"\xc3",
    b"[" * 2000, b"9" * 50,
)  # fmt: skip


def use_module(module):
    """Pass the data in a block of its exact size, so that the sanitizer notices a read past its end."""

    def decode(data, *arguments):
        return module.decode((ctypes.c_char * len(data)).from_buffer_copy(data), *arguments)

    json_fields._C = SimpleNamespace(decode=decode)


def plain_value(rng, sql_type):
    if rng.random() < 0.1:
        return None
    if sql_type == STRING:
        return "".join(rng.choices(CHARACTERS, k=rng.choice((0, 1, 3, 20))))
    if sql_type == DOUBLE:
        (any_double,) = struct.unpack("d", struct.pack("Q", rng.randrange(0x7FF << 52)))
        return rng.choice((any_double, round(rng.uniform(-999, 999), rng.randrange(14)), -0.0, 5e-324, rng.getrandbits(70)))
    if sql_type == BOOLEAN:
        return rng.random() < 0.5
    limit = 2**31 if sql_type == INTEGER else 2**63
    return rng.choice((0, -limit, limit - 1, rng.randrange(-limit, limit), rng.randrange(100)))


def nested_value(rng):
    if rng.random() < 0.6:
        return plain_value(rng, rng.choice(list(TYPES.values())))
    items = [nested_value(rng) for _ in range(rng.randrange(3))]
    return rng.choice((items, {rng.choice(ODD_KEYS): item for item in items}))


def odd_number(rng):
    whole = rng.choice((0, 2**31, 2**53, 2**63, 2**64, rng.getrandbits(rng.randrange(1, 140)))) + rng.randrange(2)
    fraction = rng.choice(("", "", ".0", f".{rng.getrandbits(rng.randrange(1, 70)):03}"))
    exponent = rng.choice(("", "", f"e{rng.randrange(-25, 25)}", f"E{rng.randrange(-350, 350):+}"))
    return f"{rng.choice(('', '-'))}{whole}{fraction}{exponent}"


def document(rng, names, is_plain):
    def text(value):
        return json.dumps(value, ensure_ascii=rng.random() < 0.5)

    members = {name: text(plain_value(rng, TYPES[name]) if name in TYPES else nested_value(rng)) for name in names if rng.random() < 0.8}
    change = None if is_plain else rng.choice(("number", "key", "bytes"))
    if change == "number":
        members[rng.choice(("D", "D", "ID", "N", "other"))] = odd_number(rng)
    pairs = list(members.items())
    if change == "key":
        pairs.append((rng.choice(ODD_KEYS), text(nested_value(rng))))
    rng.shuffle(pairs)
    space = rng.choice(("", "", " ", "\r\n\t"))
    body = ",".join(space.join(("", text(key), ":", value, "")) for key, value in pairs)
    data = bytearray(f"{space}{{{body}}}{space}".encode())
    if change == "bytes":
        position = rng.randrange(len(data) + 1)
        data[position : position + rng.choice((0, 0, 1, 1, len(data)))] = rng.choice((*NOISE, rng.randbytes(1)))
    return bytes(data)


@cache
def topic_parser(names, finds_new_keys):
    return FieldParser({name: Shape(TYPES[name], None, is_plain=True).annotation for name in names}, finds_new_keys=finds_new_keys)


def compare_json(rng):
    is_stream, is_plain = rng.random() < 0.5, rng.random() < 0.2
    declines_other_keys = not is_stream and rng.random() < 0.3
    # A topic has no INTEGER columns.
    fields = {name: sql_type for name, sql_type in TYPES.items() if rng.random() < 0.7 and (is_stream or sql_type != INTEGER)}
    names = list(fields) if declines_other_keys else [*TYPES, "other"]
    values = [document(rng, names, True) for _ in range(rng.choice((0, 0, 0, 1, 9)))]
    values.insert(rng.randint(0, len(values)), document(rng, names, is_plain))
    sliced = pa.array([b"skipped", *values], pa.binary())[1:]

    found = json_fields.decode_fields(sliced, fields, folds_case=is_stream, declines_other_keys=declines_other_keys)

    if found is None:
        assert not is_plain, (fields, values)
        return "declined JSON"
    for value in values:
        json.loads(value.decode())
    if is_stream:
        read = json_reader([Column(*field) for field in fields.items()], None, lambda error: AssertionError(error, values), NO_RULES)
        expected = [list(column) for column in zip(*map(read, values), strict=True)]
    else:
        arrays = topic_parser(tuple(fields), declines_other_keys).parse_usual(values, list(map(storage_of, fields.values())))
        assert arrays is not None, (fields, values)
        expected = [array.to_pylist() for array in arrays]
    # Unlike `==`, the text distinguishes 0.0 from -0.0.
    assert repr([array.to_pylist() for array in found]) == repr(expected), (fields, values, expected)
    return "decoded JSON"
