"""Compares the rows of one copy with those of its topic, in a temporary file. Every call blocks.

Add the target's rows first, and then the topic's records in order. A key with a record from the start of the comparison on is *changed*.
The sink writes it anyway, so it is neither reported nor repaired. An extra row is *foreign* unless the topic has deleted its key.
"""

from __future__ import annotations

import json
import pickle
import sqlite3
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from hashlib import blake2b
from typing import Any, Final, NamedTuple, final

from odradek.changes.copy_status import TableComparison
from odradek.changes.row_text import decode_json, encode_json, json_conversion
from odradek.changes.rows import Key, Row, RowType, Table
from odradek.connect.copying.decoding import Change, Decoded
from odradek.values.conversion import Convert, nullable

SHOWN_KEYS_MAX: Final = 10
_KEY_CHARACTERS_MAX: Final = 200
_TABLES: Final = """
    PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -8192;
    CREATE TABLE stored (key BLOB PRIMARY KEY, digest BLOB, change BLOB) WITHOUT ROWID;
    CREATE TABLE expected (key BLOB PRIMARY KEY, digest BLOB, change BLOB);
    CREATE TABLE changed (key BLOB PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE known (key BLOB PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE differences (kind TEXT, key BLOB, change BLOB)"""
# Only a row that differs is kept.
_EXPECT: Final = "REPLACE INTO expected SELECT ?1, ?2, CASE WHEN ?2 IS NOT (SELECT digest FROM stored WHERE key = ?1) THEN ?3 END"
# Extra rows come first, because one can have a unique value that another row needs. A repair can keep many such files open.
_FIND_DIFFERENCES: Final = """
    INSERT INTO differences SELECT 'foreign', key, change FROM stored
        WHERE key NOT IN (SELECT key FROM expected) AND key NOT IN changed AND key NOT IN known;
    INSERT INTO known SELECT key FROM expected WHERE digest IS NULL AND key NOT IN known;
    DELETE FROM expected WHERE digest IS NULL OR key IN changed;
    INSERT INTO differences SELECT 'extra', key, change FROM known JOIN stored USING (key)
        WHERE key NOT IN (SELECT key FROM expected) AND key NOT IN changed;
    INSERT INTO differences SELECT CASE WHEN stored.key IS NULL THEN 'missing' ELSE 'different' END, key, expected.change
        FROM expected LEFT JOIN stored USING (key) WHERE expected.digest IS NOT stored.digest;
    PRAGMA cache_size = -128; PRAGMA shrink_memory"""
_FOREIGN: Final = "foreign"
_EXTRA_KINDS: Final = ("extra", _FOREIGN)
# The digest of a row that cannot be decoded or stored. It equals no other.
_UNWRITABLE: Final = b""


class Unexplained(NamedTuple):
    """The numbers of differing rows that an automatic repair would fix, and of those that it would leave."""

    own: int = 0
    foreign: int = 0


def canonical(value: Any) -> Any:
    """Equal values have the same `repr` afterwards."""
    kind = type(value)
    if kind is str or kind is int or value is None:
        return value
    if isinstance(value, list | tuple):
        return [canonical(item) for item in value]
    if isinstance(value, dict):
        return {name: canonical(value[name]) for name in sorted(value)}
    if isinstance(value, float):
        return value + 0.0
    if isinstance(value, Decimal) and value.is_finite():
        return _number(value)
    return value


def _number(number: Decimal) -> Any:
    """A whole number of a usual size becomes an int, because JSON does not distinguish 1.0 from 1."""
    sign, digits, exponent = number.as_tuple()
    text = "".join(map(str, digits)).rstrip("0")
    if not text:
        return 0
    power = int(exponent) + len(digits) - len(text)
    if power >= 0 and power + len(text) <= _KEY_CHARACTERS_MAX:
        return int(number)
    return (sign, text, power)


def _digest(value: Any) -> bytes:
    return blake2b(ascii(canonical(value)).encode(), digest_size=16).digest()


def _parsed(text: str) -> Any:
    try:
        return (decode_json(text),)
    except ValueError, ArithmeticError, RecursionError:
        return text


def _json_parser(row_type: RowType) -> Convert | None:
    if row_type.item is not None and row_type.item.kind == "json":
        return lambda items: [None if item is None else _parsed(item) for item in items] if isinstance(items, list) else items
    return _parsed if row_type.kind == "json" else None


def with_parsed_json(types: Sequence[RowType]) -> Callable[[Row], Any]:
    """A database can store JSON in another spelling."""
    parsers = [nullable(_json_parser(row_type)) for row_type in types]
    if not any(map(_json_parser, types)):
        return lambda values: values
    return lambda values: [parse(value) for parse, value in zip(parsers, values, strict=False)]


@final
class Comparison:
    """`stored_form` is that of the target."""

    def __init__(self, table: Table, stored_form: Callable[[Row], Any] | None) -> None:
        self._table = table
        comparable_row = with_parsed_json([column.type for column in table.columns])
        self._expected_form = stored_form or comparable_row
        self._found_form = comparable_row if stored_form is None else lambda form: form
        self._key_form = with_parsed_json([column.type for column in table.key_columns])
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.executescript(_TABLES)
        self._taken = 0

    def close(self) -> None:
        self._database.close()

    def interrupt(self) -> None:
        """End a `find_differences` in another thread."""
        self._database.interrupt()

    def _id(self, key: Key) -> bytes:
        """Nearby keys mostly have nearby ids, which keeps the writes to the file together."""
        text = ascii(canonical(self._key_form(key))).encode()
        return len(text).to_bytes(4) + text

    def add_stored(self, rows: Iterable[tuple[Key, Any]]) -> None:
        entries = [(self._id(key), _digest(self._found_form(form)), pickle.dumps((b"", key, None))) for key, form in rows]
        self._database.executemany("REPLACE INTO stored VALUES (?, ?, ?)", entries)

    def add_expected(self, decoded: Decoded) -> None:
        entries: list[tuple[bytes, bytes | None, bytes | None]] = []
        for change in decoded.changes:
            _, key, row = change
            entries.append((self._id(key), None, None) if row is None else (self._id(key), self._row_digest(row), pickle.dumps(change)))
        failed = [(record_key, key, None) for record_key, key, _ in decoded.failures if key is not None]
        entries += [(self._id(change[1]), _UNWRITABLE, pickle.dumps(change)) for change in failed]
        self._database.executemany(_EXPECT, entries)

    def add_known(self, keys: Iterable[Key]) -> None:
        """The keys of records that `add_expected` cannot get, such as those of a former topic. Their rows are not foreign."""
        self._database.executemany("INSERT OR IGNORE INTO known VALUES (?)", [(self._id(key),) for key in keys])

    def _row_digest(self, row: Row) -> bytes:
        try:
            return _digest(self._expected_form(row))
        except ValueError:
            return _UNWRITABLE

    def add_changed(self, decoded: Decoded) -> None:
        keys = [*(key for _, key, _ in decoded.changes), *(failure.key for failure in decoded.failures if failure.key is not None)]
        self._database.executemany("INSERT OR IGNORE INTO changed VALUES (?)", [(self._id(key),) for key in keys])

    def find_differences(self, relation: str, topic: str) -> TableComparison:
        """It can take long, and can run in another thread."""
        database = self._database
        database.executescript(_FIND_DIFFERENCES)
        counts = dict(database.execute("SELECT kind, count(*) FROM differences GROUP BY kind"))
        first = database.execute("SELECT kind, change FROM differences ORDER BY rowid LIMIT ?", (SHOWN_KEYS_MAX,)).fetchall()
        ((rows, changed),) = database.execute("SELECT (SELECT count(*) FROM expected), (SELECT count(*) FROM changed)")
        shown = [("extra" if kind == _FOREIGN else kind, self._shown(pickle.loads(change)[1])) for kind, change in first]
        keys = tuple(f"{kind} {key:.{_KEY_CHARACTERS_MAX}}" for kind, key in shown)
        foreign = counts.get(_FOREIGN, 0)
        extra = counts.get("extra", 0) + foreign
        return TableComparison(
            relation, topic, rows, counts.get("missing", 0), extra, counts.get("different", 0), changed, keys, foreign=foreign
        )

    def count_unexplained(self, is_withheld: Callable[[Change], bool]) -> Unexplained:
        """After `find_differences`. It omits the rows that the sink could not write, and reports already."""
        own_count = foreign_count = 0
        for kind, pickled in self._database.execute("SELECT kind, change FROM differences"):
            change = pickle.loads(pickled)
            if kind == _FOREIGN:
                foreign_count += not is_withheld(change)
            else:
                own_count += (kind == "extra" or change[2] is not None) and not is_withheld(change)
        return Unexplained(own_count, foreign_count)

    def reflects(self, changes: Iterable[Change], rows: Iterable[tuple[Key, Any]]) -> bool:
        """Whether the target's rows for the keys of a few changes show those changes. It needs no other call."""
        stored = {self._id(key): _digest(self._found_form(form)) for key, form in rows}
        return all(stored.get(self._id(key)) == (None if row is None else self._row_digest(row)) for _, key, row in changes)

    def _shown(self, key: Key) -> str:
        try:
            pairs = zip(self._table.key_columns, key, strict=True)
            return encode_json({column.name: nullable(json_conversion(column.type))(value) for column, value in pairs}).decode()
        except ValueError, TypeError, AttributeError, KeyError, ArithmeticError:
            # Another writer's key need not have the columns' types.
            return json.dumps(":".join(map(str, key)))

    def take_fixes(self, count: int, *, deletes_foreign: bool) -> list[Change] | None:
        """The next writes that make the copy equal, apart from those whose keys have changed since. None after the last."""
        query = "SELECT kind, change, key IN changed FROM differences WHERE rowid > ? ORDER BY rowid LIMIT ?"
        page = self._database.execute(query, (self._taken, count)).fetchall()
        if not page:
            return None
        self._taken += len(page)
        changes = [(kind, pickle.loads(change)) for kind, change, has_changed in page if not has_changed]
        changes = [(kind, change) for kind, change in changes if deletes_foreign or kind != _FOREIGN]
        # A row whose record cannot be decoded stays as it is.
        return [change for kind, change in changes if kind in _EXTRA_KINDS or change[2] is not None]
