"""A small sample of the changes that a sink has recently written to one copy.

A restore from any backup undoes the last writes before it, so reading a few of them back reveals the restore without a scan. A busy sink
writes more rows before the next check, so the sample also keeps the last changes before the previous check, and some from in between.
A write after the restore makes its row equal again, so the sample is larger after writes. It outlasts a session for the same reason.

    recent.add(changes)    # after each write
    recent.changes         # at most 108, each the last change of its key
    recent.on_checked()
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, final

from odradek.changes.rows import Table
from odradek.connect.copying.decoding import Change
from odradek.connect.copying.withheld import EXTRA_ROW_PREFIX

# The latest keys, and those before the last check, are at most this many each.
PART_KEYS_MAX: Final = 48
# The limit for the keys from in between, and for the whole sample if nothing was written since the last check.
FEW_KEYS_MAX: Final = 12
_KEYS_PER_WRITE: Final = PART_KEYS_MAX // 2


@final
class RecentRows:
    def __init__(self) -> None:
        # When the copy's latest change was written. Before the task's first write, that is the time of its last record.
        self.written_ms = 0
        self._table: Table | None = None
        self.clear()

    def use_table(self, table: Table) -> None:
        """Forget changes with other columns. Another task can have migrated the copy between two sessions."""
        if table != self._table:
            self._table = table
            self.clear()

    def clear(self) -> None:
        # The three parts are record keys.
        self._latest: deque[bytes] = deque(maxlen=PART_KEYS_MAX)
        self._by_record_key: dict[bytes, Change] = {}
        self.on_checked()

    def on_checked(self) -> None:
        self._earlier = list(self._latest)
        # It has a key of every `_stride`th write since the last check.
        self._spread: list[bytes] = []
        self._stride, self._write_count = 1, 0
        self._forget_others()

    @property
    def changes(self) -> list[Change]:
        if not self._write_count:
            return [self._by_record_key[key] for key in self._earlier[-FEW_KEYS_MAX:]]
        return list(self._by_record_key.values())

    def add(self, changes: Sequence[Change]) -> None:
        step = max(len(changes) // _KEYS_PER_WRITE, 1)
        # A repair deletes an extra row without its record key, so a later insert of that row would not replace it here.
        picked = [change for change in changes[::-step][:_KEYS_PER_WRITE] if not change[0].startswith(EXTRA_ROW_PREFIX)]
        known = self._by_record_key
        for change in reversed(picked):
            known[change[0]] = change
            if change[0] in self._latest:
                self._latest.remove(change[0])
            self._latest.append(change[0])
        known.update({change[0]: change for change in changes if change[0] in known})
        if not picked:
            return
        if self._write_count % self._stride == 0:
            self._spread.append(self._latest[-1])
        self._write_count += 1
        if len(self._spread) > FEW_KEYS_MAX:
            self._spread, self._stride = self._spread[::2], self._stride * 2
        self._forget_others()

    def _forget_others(self) -> None:
        self._by_record_key = {key: self._by_record_key[key] for key in (*self._earlier, *self._spread, *self._latest)}
