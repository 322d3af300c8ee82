"""Keeps a row whose key changes to an equal value, such as from 1.0 to 1.00.

The two *spellings* are different record keys but one key of the target. Their records can be in different partitions, so the delete of the
former one can be read last. An index of the live rows, in a temporary file, turns such a delete into an upsert of the other spelling.
"""

from __future__ import annotations

import math
import pickle
import sqlite3
from decimal import Decimal
from typing import Any, Final, final

from odradek.changes.rows import Key, RowType, Table
from odradek.connect.copying.comparison import canonical
from odradek.connect.copying.decoding import Decoded

_TABLES: Final = """
    PRAGMA journal_mode = OFF;
    CREATE TABLE live (record_key BLOB PRIMARY KEY, key TEXT, change BLOB);
    CREATE INDEX by_key ON live (key)"""


def can_have_spellings(table: Table) -> bool:
    return any(_has_spellings(column.type.item or column.type) for column in table.key_columns)


def _has_spellings(row_type: RowType) -> bool:
    return row_type.kind == "float" or (row_type.kind == "decimal" and row_type.scale is None)


def has_padded_key(decoded: Decoded) -> bool:
    """Of two spellings, at least one has a trailing zero in its fraction, or a negative zero."""
    return any(_is_padded(key) for _, key, _ in decoded.changes)


def _is_padded(value: Any) -> bool:
    if isinstance(value, tuple | list):
        return any(map(_is_padded, value))
    if isinstance(value, Decimal):
        _, digits, exponent = value.as_tuple()
        return isinstance(exponent, int) and exponent < 0 and digits[-1] == 0
    return isinstance(value, float) and value == 0 and math.copysign(1, value) < 0


@final
class Spellings:
    """It must get all records of a topic, from its start. Every call blocks."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._database.executescript(_TABLES)

    def close(self) -> None:
        self._database.close()

    def resolve(self, decoded: Decoded) -> Decoded:
        """Replace the delete of each key that still has a row in another spelling."""
        self._database.executemany("DELETE FROM live WHERE record_key = ?", zip(decoded.record_keys))
        upserts = [(record_key, _identity(key), pickle.dumps((record_key, key, row))) for record_key, key, row in decoded.changes if row]
        self._database.executemany("INSERT INTO live VALUES (?, ?, ?)", upserts)
        changes = []
        for change in decoded.changes:
            _, key, row = change
            other = None if row else self._database.execute("SELECT change FROM live WHERE key = ?", (_identity(key),)).fetchone()
            changes.append(change if other is None else pickle.loads(other[0]))
        return decoded._replace(changes=changes)


def _identity(key: Key) -> str:
    return ascii(canonical(key))
