"""JSON type aliases and a compact encoder."""

from __future__ import annotations

import json
from typing import Final, TypeAlias

JsonValue: TypeAlias = "bool | int | float | str | list[JsonValue] | dict[str, JsonValue] | None"
JsonObject: TypeAlias = dict[str, JsonValue]

# Shared, because `json.dumps` creates a new encoder for every call with non-default options.
_COMPACT: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


def compact_json(value: object) -> bytes:
    """Encode as UTF-8 JSON without whitespace or escapes for non-ASCII characters.

    Raises:
        UnicodeEncodeError: a string contains a lone surrogate.
    """
    return _COMPACT.encode(value).encode()
