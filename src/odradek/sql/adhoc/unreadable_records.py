"""Reports the records of a table that cannot be read. A query must not fail on one that a later record replaces."""

from __future__ import annotations

from typing import Final, final

from odradek.client import ConsumerRecord
from odradek.sql.adhoc.run import Run
from odradek.sql.adhoc.topics import location

_DEFERRED_KEYS_MAX: Final = 100


@final
class UnreadableRecords:
    def __init__(self, table: str, run: Run) -> None:
        self.count = 0
        self._table = table
        self._run = run
        # Where the last unreadable record of each key is, with the reason.
        self._deferred: dict[bytes | None, str] = {}

    def add(self, record: ConsumerRecord, reason: str) -> None:
        self.count += 1
        detail = f"{location(record)}: {reason}"
        if self._run.rejects_faults and record.key is not None and len(self._deferred) < _DEFERRED_KEYS_MAX:
            self._deferred[record.key] = detail
        else:
            self._report(detail)

    def replace(self, readable: ConsumerRecord) -> None:
        self._deferred.pop(readable.key, None)

    @property
    def deferred_keys(self) -> list[bytes | None]:
        """The keys for which `replace` has an effect."""
        return list(self._deferred)

    def finish(self) -> None:
        for detail in self._deferred.values():
            self._report(detail)

    def _report(self, detail: str) -> None:
        self._run.report_unreadable(self._table, f"Records of {self._table} that cannot be read and were skipped", detail)
