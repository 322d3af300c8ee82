"""Recognizes and decodes record values that are a MessagePack map or array.

Their first byte cannot start ordinary UTF-8 text, and the whole value must parse, so text is not mistaken for MessagePack.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

DEPTH_MAX: Final = 64
# fixmap and fixarray, then array 16, array 32, map 16 and map 32.
_CONTAINER_MARKERS: Final = frozenset((*range(0x80, 0xA0), *range(0xDC, 0xE0)))
_TIMESTAMPS_AS_DATETIME: Final = 3


class NoMessagePack(ValueError):
    """The bytes are not a MessagePack map or array."""


def unpacked(data: bytes) -> Any:
    """Decode `data`, which must hold exactly one map or array. Map keys become strings.

    Raises:
        NoMessagePack: it holds something else.
    """
    if not data or data[0] not in _CONTAINER_MARKERS:
        raise NoMessagePack("not a map or an array")
    import msgpack

    try:
        value = msgpack.unpackb(
            data,
            strict_map_key=False,
            timestamp=_TIMESTAMPS_AS_DATETIME,
            object_pairs_hook=_with_string_keys,
            ext_hook=lambda code, content: {"type": code, "data": content},
        )
    except (ValueError, OverflowError, msgpack.UnpackException) as error:
        raise NoMessagePack(str(error)) from error
    _check_depth(value)
    return value


def _with_string_keys(pairs: Iterable[tuple[object, object]]) -> dict[str, object]:
    found = {}
    for key, value in pairs:
        if isinstance(key, dict | list):
            raise NoMessagePack("a map key is a map or an array")
        found[str(key)] = value
    return found


def _check_depth(value: object) -> None:
    """The code that prints a value is recursive."""
    level = [value]
    for _ in range(DEPTH_MAX):
        level = [child for one in level if isinstance(one, dict | list) for child in (one.values() if isinstance(one, dict) else one)]
        if not level:
            return
    raise NoMessagePack(f"nested more than {DEPTH_MAX} levels deep")
