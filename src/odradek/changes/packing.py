"""MessagePack for any integer and any text. The bytes are part of the stored format of views."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

# MessagePack extension types, for integers beyond 64 bits and for text with half a surrogate pair.
_LARGE_INTEGER: Final = 1
_INVALID_TEXT: Final = 2
_SIGN: Final = 1 << 63
_encode: Final = msgspec.msgpack.Encoder().encode


def pack(value: object) -> bytes:
    try:
        return _encode(value)
    except UnicodeEncodeError, OverflowError:
        return _encode(_extended(value))


def pack_all(values: Sequence[object]) -> list[bytes]:
    try:
        return list(map(_encode, values))
    except UnicodeEncodeError, OverflowError:
        return list(map(pack, values))


def _extended(value: object) -> object:
    if isinstance(value, int) and not -_SIGN <= value < 2 * _SIGN:
        return msgspec.msgpack.Ext(_LARGE_INTEGER, b"%d" % value)
    if isinstance(value, str) and (data := value.encode(errors="surrogatepass")) != value.encode(errors="ignore"):
        return msgspec.msgpack.Ext(_INVALID_TEXT, data)
    if isinstance(value, dict):
        # An extension value is not hashable, so it cannot be the key of a dict.
        entries = b"".join(pack(key) + pack(item) for key, item in value.items())
        return msgspec.Raw(b"\xdf" + len(value).to_bytes(4) + entries)
    return list(map(_extended, value)) if isinstance(value, list | tuple) else value


def _from_extension(code: int, data: memoryview) -> int | str:
    return int(bytes(data)) if code == _LARGE_INTEGER else bytes(data).decode(errors="surrogatepass")


def typed_decoder(annotation: Any) -> Callable[[bytes], Any]:
    return msgspec.msgpack.Decoder(annotation, ext_hook=_from_extension).decode


unpack: Final = typed_decoder(Any)
