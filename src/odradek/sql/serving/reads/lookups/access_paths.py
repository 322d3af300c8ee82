"""Chooses how a plan reaches the rows of one table without a scan: by whole keys, or else through an index.

A small followed table can also be read whole.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, final

from odradek.sql.engines.views.indexes import IndexLayout
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax.expressions import Comparison
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, Row
from odradek.sql.serving.reads.lookups.index_reads import IndexPath, IndexRead, Wanted, choose_paths, whole_table_path
from odradek.sql.serving.reads.lookups.known_values import Condition, Known
from odradek.sql.serving.reads.lookups.lookup_keys import KeyPath, choose_keys


class StoredTable(NamedTuple):
    """A table that has state stores, or a copy: a database source's table, or a view in its circuit."""

    source: Source
    layouts: dict[str, IndexLayout]
    may_read_whole: bool = False
    has_copy: bool = False


class KeyRead(NamedTuple):
    """`times` is the inclusive range of window starts."""

    keys: list[Row]
    times: tuple[int | None, int | None] = (None, None)


@final
@dataclass(frozen=True, slots=True, eq=False)
class Access:
    """One mention of a table. The rows of a copy have the columns with these `names`, and those of a store have all columns."""

    source: Source
    names: Sequence[str]
    path: KeyPath | IndexPath
    # The bounds of WINDOWSTART. They only narrow the read, and the filter still applies.
    earliest: Known | None = None
    latest: Known | None = None
    # The indexes to try, starting with `path`. It is empty for whole keys.
    index_paths: Sequence[IndexPath] = ()
    has_copy: bool = False

    @property
    def label(self) -> str:
        if self.is_whole:
            return f"read all rows of the table {self.source.name}"
        labels = [f"{path.label} up to the limit" if path.is_ordered else path.label for path in self.index_paths] or [self.path.label]
        return f"read the {'view' if self.source.view else 'table'} {self.source.name} by {', or else by '.join(labels)}"

    @property
    def is_narrowed(self) -> bool:
        """Whether a condition narrows the read, and not only a LIMIT."""
        return isinstance(self.path, KeyPath) or bool(self.path.limited_names)

    @property
    def is_ordered(self) -> bool:
        return any(path.is_ordered for path in self.index_paths)

    @property
    def is_whole(self) -> bool:
        return not (self.is_narrowed or self.is_ordered)

    @property
    def is_exact(self) -> bool:
        return isinstance(self.path, KeyPath) and self.path.is_exact

    def read(self, prefix: Row) -> KeyRead | IndexRead | None:
        """Return None if the values of this run need a scan."""
        path = self.path
        if isinstance(path, IndexPath):
            return path.read(prefix)
        keys = path.keys(prefix)
        if keys is None:
            return None
        if self.earliest is None and self.latest is None:
            return KeyRead(keys)
        return KeyRead(keys, (_time(self.earliest, prefix), _time(self.latest, prefix)))


def choose_access(
    table: StoredTable, names: Sequence[str], conditions: Sequence[Condition], wanted: Wanted | None, *, compares_bytes: bool
) -> Access | None:
    source = table.source
    keys = choose_keys(source.schema.keys, conditions, compares_bytes=compares_bytes)
    if keys is not None and source.window is not None:
        return Access(source, names, keys, _window_start(conditions, ">"), _window_start(conditions, "<"))
    if keys is not None:
        return Access(source, names, keys, has_copy=table.has_copy)
    # A view's column scan already stops at a LIMIT without an order.
    is_served = wanted is not None and (wanted.keys or source.upstream is not None)
    paths = choose_paths(table.layouts, conditions, wanted if is_served else None)
    if not paths and table.may_read_whole:
        paths = [whole_table_path(table.layouts)]
    return Access(source, names, paths[0], index_paths=paths, has_copy=table.has_copy) if paths else None


def _window_start(conditions: Sequence[Condition], side: str) -> Known | None:
    """Return a value that WINDOWSTART equals, or is on this side of."""
    other_side = "<" if side == ">" else ">"
    for condition in conditions:
        test = condition.expression
        if not isinstance(test, Comparison):
            continue
        for column, value, sign in ((test.left, test.right, side), (test.right, test.left, other_side)):
            if condition.column_of(column) == "WINDOWSTART" and test.operator in ("=", sign, f"{sign}="):
                known = condition.known(value) if condition.is_given(value) else None
                if known is not None and known.type in (INTEGER, BIGINT):
                    return known
    return None


def _time(bound: Known | None, prefix: Row) -> int | None:
    value: int | None = None if bound is None else bound.evaluate(prefix)
    return None if value is None else max(value, 0)
