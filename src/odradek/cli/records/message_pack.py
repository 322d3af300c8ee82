"""MessagePack, as far as a reader needs it: whether bytes are an object or a list in it, and what that says.

Both begin with a byte that no text in UTF-8 begins with, or goes on from, so that nothing readable is taken for it.
"""

from __future__ import annotations

import struct
from datetime import UTC, datetime, timedelta
from typing import Any, Final, final

DEPTH_MAX: Final = 64
_TIMESTAMP: Final = -1
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
# The types of one fixed size: what `struct` reads there.
_NUMBERS: Final = {0xCA: ">f", 0xCB: ">d", 0xCC: ">B", 0xCD: ">H", 0xCE: ">I", 0xCF: ">Q", 0xD0: ">b", 0xD1: ">h", 0xD2: ">i", 0xD3: ">q"}
# Those whose size follows, in so many bytes.
_BYTES: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4}
_TEXTS: Final = {0xD9: 1, 0xDA: 2, 0xDB: 4}
_LISTS: Final = {0xDC: 2, 0xDD: 4}
_OBJECTS: Final = {0xDE: 2, 0xDF: 4}
_EXTENSIONS: Final = {0xC7: 1, 0xC8: 2, 0xC9: 4}
_FIXED_EXTENSIONS: Final = {0xD4: 1, 0xD5: 2, 0xD6: 4, 0xD7: 8, 0xD8: 16}
_CONSTANTS: Final = {0xC0: None, 0xC2: False, 0xC3: True}


class NoMessagePack(ValueError):
    """The bytes are something else."""


def unpacked(data: bytes) -> Any:
    """The object or list that `data` holds, and nothing behind it.

    Raises:
        NoMessagePack: it is something else.
    """
    if not data or not (0x80 <= data[0] <= 0x9F or data[0] in _LISTS or data[0] in _OBJECTS):
        raise NoMessagePack("it is no object and no list")
    reader = _Reader(data)
    try:
        found = reader.value(DEPTH_MAX)
    except (struct.error, UnicodeDecodeError, OverflowError) as error:
        raise NoMessagePack(str(error)) from error
    if reader.position != len(data):
        raise NoMessagePack("something follows it")
    return found


@final
class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self.position = 0

    def value(self, depth_left: int) -> Any:
        if depth_left == 0:
            raise NoMessagePack(f"it is nested more than {DEPTH_MAX} times")
        kind = self._take(1)[0]
        if kind <= 0x7F:
            return kind
        if kind >= 0xE0:
            return kind - 0x100
        if kind in _CONSTANTS:
            return _CONSTANTS[kind]
        if kind in _NUMBERS:
            (number,) = struct.unpack(_NUMBERS[kind], self._take(struct.calcsize(_NUMBERS[kind])))
            return number
        if kind <= 0x8F or kind in _OBJECTS:
            count = kind & 0x0F if kind <= 0x8F else self._size(_OBJECTS[kind])
            return {self._name(depth_left - 1): self.value(depth_left - 1) for _ in range(count)}
        if kind <= 0x9F or kind in _LISTS:
            count = kind & 0x0F if kind <= 0x9F else self._size(_LISTS[kind])
            return [self.value(depth_left - 1) for _ in range(count)]
        if kind <= 0xBF or kind in _TEXTS:
            return self._take(kind & 0x1F if kind <= 0xBF else self._size(_TEXTS[kind])).decode()
        if kind in _BYTES:
            return self._take(self._size(_BYTES[kind]))
        if kind in _EXTENSIONS or kind in _FIXED_EXTENSIONS:
            size = _FIXED_EXTENSIONS[kind] if kind in _FIXED_EXTENSIONS else self._size(_EXTENSIONS[kind])
            return self._extension(int.from_bytes(self._take(1), signed=True), self._take(size))
        raise NoMessagePack(f"no value begins with {kind:#x}")

    def _name(self, depth_left: int) -> str:
        name = self.value(depth_left)
        if isinstance(name, dict | list):
            raise NoMessagePack("the name of a field is an object")
        return name if isinstance(name, str) else str(name)

    def _extension(self, kind: int, data: bytes) -> Any:
        if kind != _TIMESTAMP:
            return {"type": kind, "data": data}
        match len(data):
            case 4:
                return _EPOCH + timedelta(seconds=int.from_bytes(data))
            case 8:
                number = int.from_bytes(data)
                return _EPOCH + timedelta(seconds=number & ((1 << 34) - 1), microseconds=(number >> 34) // 1000)
            case 12:
                return _EPOCH + timedelta(seconds=int.from_bytes(data[4:], signed=True), microseconds=int.from_bytes(data[:4]) // 1000)
        raise NoMessagePack("a timestamp has 4, 8 or 12 bytes")

    def _size(self, size_bytes: int) -> int:
        return int.from_bytes(self._take(size_bytes))

    def _take(self, count: int) -> bytes:
        taken = self._data[self.position : self.position + count]
        if len(taken) < count:
            raise NoMessagePack("it ends too soon")
        self.position += count
        return taken
