"""Stored rows with their weights, which can be found by the values of some columns."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import final

from odradek.sql.engines.maintenance.keys import Positions, key_function, scale_normalizer
from odradek.sql.engines.views.encoding import END, Change, pack, row_decoder, tail_of, unpack, with_tail
from odradek.sql.engines.views.relations import Variable
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import Row


@final
class Arrangement:
    def __init__(self, section: Section, columns: Sequence[Variable], by: Positions) -> None:
        self.section = section
        self.row_count = 0
        self._key_of = key_function(columns, by)
        self._normalize = scale_normalizer(columns, by)
        self._decode = row_decoder(column.type for column in columns)

    def add(self, changes: Iterable[Change]) -> None:
        prefix, key_of, normalize = self.section.prefix, self._key_of, self._normalize
        deltas: dict[bytes, int] = {}
        for row, weight in changes:
            entry = with_tail(prefix + pack(normalize(key_of(row))), pack(row))
            deltas[entry] = deltas.get(entry, 0) + weight
        self.row_count += sum(deltas.values())
        self.section.add_weights(deltas)

    def find(self, keys: Collection[Row], rows_max: int) -> list[Change]:
        """Return the rows with these keys. If there are more than `rows_max`, return one more than that."""
        starts = sorted(self.section.prefix + pack(self._normalize(key)) for key in keys)
        return self._decoded(self.section.synced().scan_many([(start, start + END) for start in starts], rows_max + 1))

    def batches(self, size: int, key: Row | None = None) -> Iterator[list[Change]]:
        """Yield all rows, or those with one key."""
        start = self.section.prefix if key is None else self.section.prefix + pack(self._normalize(key))
        end = start + END
        while page := self.section.synced().scan(start, end, size):
            yield self._decoded(page)
            start = page[-1][0] + b"\0"

    def _decoded(self, entries: list[tuple[bytes, bytes]]) -> list[Change]:
        decode = self._decode
        return [(decode(tail_of(entry)), unpack(weight)) for entry, weight in entries]
