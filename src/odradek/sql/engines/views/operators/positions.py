"""The state keys of a window's rows, which sort by partition, then by the window's order, and then by the row's bytes."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import blake2b
from typing import final

from odradek.sql.engines.views.encoding import Change, consolidator, key_getter, order_encoder, pack, with_tail
from odradek.sql.engines.views.plan import ROW_BYTES, WINDOW_ROW_BYTES_MAX, TileStep, WindowStep
from odradek.sql.engines.views.problems import OVERSIZED_IN_WINDOW, RowProblems
from odradek.sql.language.types.sql_types import Row


@final
class Positions:
    def __init__(self, step: WindowStep | TileStep, prefix: bytes, problems: RowProblems) -> None:
        rows = step.inputs[0]
        self._prefix = prefix
        self._has_time_first = any(closing and closing.kind == "groups" for closing in step.closings)
        self._problems = problems
        self._consolidate = consolidator(rows.types)
        self._key_of = key_getter(rows.keys)
        self._order = order_encoder(step.order, rows.columns)

    def of(self, changes: list[Change]) -> Iterator[tuple[bytes, bytes, int]]:
        """Yield the partition, the position within it, and the weight of each distinct row.

        An oversized row is only counted. Its removal has the same size, and so ends the warning.
        """
        for row, weight in self._consolidate(changes):
            if len(data := pack(row)) > WINDOW_ROW_BYTES_MAX:
                self._problems.count(OVERSIZED_IN_WINDOW, weight)
            else:
                yield self.partition_of(row), with_tail(self._order(row), data), weight

    def partition_of(self, row: Row) -> bytes:
        """Partitions need no order, so a hash replaces a long key. A time by which they close stays first."""
        key = pack(columns := self._key_of(row))
        if len(key) <= ROW_BYTES:
            return self._prefix + key
        digest = blake2b(key, digest_size=16).digest()
        return self._prefix + pack((columns[0], *[digest] * (len(columns) - 1)) if self._has_time_first else digest)
