"""Converts keys, values and headers to bytes, and encodes them for a batch. mypyc compiles this module; it also runs interpreted."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from librt.strings import BytesWriter
from mypy_extensions import i64, u8

from odradek.base.errors import Misuse
from odradek.records.plain_batch import varint_size, write_varint
from odradek.records.record import Header

Headers = Mapping[str, bytes | str | None] | Sequence[tuple[str, bytes | None]]

NO_HEADERS: Final[tuple[Header, ...]] = ()
# Makes a right shift by 7 of a 64-bit number unsigned.
_SHIFTED_MASK: Final[i64] = (1 << 57) - 1
# The varint -1, which means null.
_NULL: Final[u8] = 1
# The lengths of a header's name and value.
_HEADER_OVERHEAD_MAX: Final = 10


def as_bytes(data: Any) -> bytes | None:
    """Return bytes unchanged, and encode text as UTF-8.

    Raises:
        Misuse: `data` is neither bytes nor text.
    """
    if data is None or isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytearray | memoryview):
        return bytes(data)
    raise Misuse(f"{type(data).__name__} is neither bytes nor str: pass a serializer, or encode it, as with json.dumps(...)")


def headers_of(headers: Headers) -> Sequence[Header]:
    """Return a copy of the headers, with text values encoded as UTF-8.

    Raises:
        Misuse: a name is not text, or a value is neither bytes nor text.
    """
    # Typed as Any, because compiled code would otherwise raise its own TypeError for a wrong type.
    pairs: Iterable[Any] = headers.items() if isinstance(headers, Mapping) else headers
    found: list[Header] = []
    for pair in pairs:
        if isinstance(pair, (str, bytes)):
            # Text of two characters would unpack as a name and a value.
            raise Misuse(f"headers must be a dict or a list of (name, value) pairs, but one item is {pair!r}")
        name, content = pair
        if not isinstance(name, str):
            raise Misuse(f"a header name must be a str, not {type(name).__name__}")
        found.append(Header(name, as_bytes(content)))
    return tuple(found)


def encode_headers(headers: Sequence[Header]) -> bytes:
    """Encode the header count, followed by each name and value.

    Raises:
        Misuse: a name cannot be encoded.
    """
    out = BytesWriter()
    write_varint(out, len(headers))
    for name, value in headers:
        try:
            write_part(out, name.encode("utf-8", "surrogateescape"))
        except UnicodeEncodeError as error:
            raise Misuse(f"the header key {name!r} cannot be encoded") from error
        write_part(out, value)
    return out.getvalue()


def headers_size_max(headers: Sequence[Header]) -> int:
    """An upper bound of the bytes that the headers add to a record."""
    size = 0
    for name, value in headers:
        size += _HEADER_OVERHEAD_MAX + (len(name) if name.isascii() else 4 * len(name)) + (0 if value is None else len(value))
    return size


def part_size(data: bytes | None) -> i64:
    """Return the encoded size of a key or value, including its length prefix."""
    return 1 if data is None else varint_size(len(data)) + len(data)


def write_part(out: BytesWriter, data: bytes | None) -> None:
    """Append a key or value with its length prefix."""
    if data is None:
        out.append(_NULL)
    else:
        write_varint(out, len(data))
        out.write(data)


def zigzag_size(value: i64) -> i64:
    """Return the size of a 64-bit number as a signed varint."""
    rest: i64 = (value << 1) ^ (value >> 63)
    size: i64 = 1
    while rest & ~0x7F != 0:
        rest = (rest >> 7) & _SHIFTED_MASK
        size += 1
    return size


def write_zigzag(out: BytesWriter, value: i64) -> None:
    """Append a 64-bit number as a signed varint."""
    rest: i64 = (value << 1) ^ (value >> 63)
    while rest & ~0x7F != 0:
        out.append(u8((rest & 0x7F) | 0x80))
        rest = (rest >> 7) & _SHIFTED_MASK
    out.append(u8(rest))
