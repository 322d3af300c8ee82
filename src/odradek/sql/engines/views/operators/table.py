"""Turns the records of a table into changes."""

from __future__ import annotations

from collections.abc import Callable
from itertools import compress, repeat
from operator import ne
from typing import Any

from odradek.sql.engines.views.encoding import pack_all, row_decoder, unpack
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.plan import TableStep


class Table(Operator):
    """An item is a packed key and a version: the timestamp, the source partition, and the packed row, which is empty for a deletion.

    A key keeps the last version from each partition, and the greatest of those is its row. Deletions are kept too, because an older
    record can still arrive from another partition.
    """

    def __init__(self, step: TableStep, resources: Resources) -> None:
        super().__init__(step)
        self.decoders = [unpack]
        self._versions = resources.section(0)
        self._decode = row_decoder(step.inputs[0].types)
        # Receives the previous and the new greatest version of each key.
        self.on_replaced: Callable[[Any, Any], None] | None = None

    def accept(self, side: int, items: list[Any]) -> None:
        prefix = self._versions.prefix
        updates = {prefix + key: [version] for key, version in items}
        if len(updates) < len(items):
            updates = {}
            for key, version in items:
                earlier = updates.get(entry := prefix + key)
                updates[entry] = [version] if earlier is None else _merged(earlier, [version])
        stored = self._versions.get_many(updates)
        old_versions = [None if data is None else unpack(data) for data in map(stored.get, updates)]
        new_versions = [new if old is None else _merged(old, new) for old, new in zip(old_versions, updates.values(), strict=True)]
        self._versions.writes.update(zip(updates, pack_all(new_versions), strict=True))
        if self.on_replaced:
            for old, new in zip(old_versions, new_versions, strict=True):
                self.on_replaced(old and old[-1], new[-1])
        old_rows = [b"" if versions is None else versions[-1][2] for versions in old_versions]
        new_rows = [versions[-1][2] for versions in new_versions]
        are_changed = list(map(ne, old_rows, new_rows))
        for rows, weight in ((old_rows, -1), (new_rows, 1)):
            self.output += zip(map(self._decode, filter(None, compress(rows, are_changed))), repeat(weight))


def _merged(earlier: list[Any], later: list[Any]) -> list[Any]:
    if len(earlier) == len(later) == 1 and earlier[0][1] == later[0][1]:
        return [successor(earlier[0], later[0])]
    by_partition = {version[1]: version for version in earlier}
    for version in later:
        by_partition[version[1]] = successor(by_partition.get(version[1]), version)
    return sorted(by_partition.values(), key=_order)


def successor(earlier: Any, later: Any) -> Any:
    """The version of a key's next record in one partition. It keeps the higher timestamp, so that it revives no row of another partition.

    A change event keeps its own timestamp, which `ChangeTable` compares with those of migrations.
    """
    if earlier is None or later[0] >= earlier[0] or len(later) > 3:
        return later
    return earlier[0], *later[1:]


def _order(version: Any) -> tuple[int, int, int]:
    """The start of a stamp; see `odradek.changes.order`. Only a change event has a log position."""
    return version[0], version[3] if len(version) > 3 else 0, version[1]
