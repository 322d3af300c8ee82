"""Converts the keys of window and session stores, whose layout `SegmentedStore` describes. mypyc compiles this module."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from librt.strings import read_i64_be

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import Windowed

_SEGMENT_BYTES: Final = 8
_TERMINATOR_BYTES: Final = 2
# The window's start and a sequence number.
_WINDOW_SUFFIX_BYTES: Final = 12
# This takes half the time of a named tuple's constructor.
_new_tuple: Final[Any] = tuple.__new__


def changelog_key_reader(suffix_bytes: int) -> Callable[[bytes], bytes]:
    """Return the function from a backend key to its changelog key."""

    def changelog_key(backend_key: bytes) -> bytes:
        suffix_start = len(backend_key) - suffix_bytes
        return backend_key[_SEGMENT_BYTES : suffix_start - _TERMINATOR_BYTES].replace(b"\0\xff", b"\0") + backend_key[suffix_start:]

    return changelog_key


def window_key_reader(decode_key: Callable[[bytes], Any], size_ms: int) -> Callable[[bytes], Any]:
    """Return the function from a window store's changelog key to a `Windowed`."""
    windowed: Any = Windowed

    def window_key(changelog_key: bytes) -> Any:
        key_end = len(changelog_key) - _WINDOW_SUFFIX_BYTES
        start: int = read_i64_be(changelog_key, key_end)
        return _new_tuple(windowed, (decode_key(changelog_key[:key_end]), start, min(start + size_ms, TIME_MAX)))

    return window_key
