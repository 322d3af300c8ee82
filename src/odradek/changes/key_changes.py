"""After a table's key has changed, a repair deletes all rows of the former key. Those deletes name the new key in a header.

A copy that declares the former key cannot store the rows that follow, so it stops before the first such delete. It continues if the topic
has a later event with its key and without the header, because the migration has then been reverted.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from odradek.changes.channels import NEW_KEY_HEADER

_SEPARATOR: Final = ", "


def new_key_value(columns: Iterable[str]) -> bytes:
    return _SEPARATOR.join(columns).encode()


def new_key_of(headers: Iterable[Sequence[Any]]) -> list[str]:
    """The columns of the table's new key, or none. A sink's converter may have decoded the header."""
    for name, value, *_ in headers:
        if name == NEW_KEY_HEADER:
            text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
            return text.split(_SEPARATOR)
    return []
