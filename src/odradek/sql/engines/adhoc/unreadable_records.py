"""Reports the records of a table that cannot be read. A query must not fail on one that a later record replaces."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.topics import location

_DEFERRED_KEYS_MAX: Final = 100


class Unreadable(NamedTuple):
    """Some records that cannot be read: where one of them is, with the reason, and their number."""

    detail: str
    record_count: int

    def report(self, table: str, run: Run) -> None:
        what = f"Records of {table} that cannot be read and were skipped"
        run.report_unreadable(table, what, self.detail)
        if self.record_count > 1:
            run.report(what, self.detail, count=self.record_count - 1)


@final
class UnreadableRecords:
    """Without `run`, nothing is reported. The caller then passes `remaining` to each reader."""

    def __init__(self, table: str, run: Run | None) -> None:
        self.count = 0
        self._table = table
        self._run = run
        # Where the last unreadable record of each key is, with the reason.
        self._deferred: dict[bytes | None, str] = {}
        self._others: Unreadable | None = None

    def add(self, record: ConsumerRecord, reason: str) -> None:
        self.count += 1
        detail = f"{location(record)}: {reason}"
        may_defer = self._run is None or self._run.rejects_faults
        if may_defer and record.key is not None and len(self._deferred) < _DEFERRED_KEYS_MAX:
            self._deferred[record.key] = detail
        else:
            self._report(detail)

    def replace(self, readable: ConsumerRecord) -> None:
        self._deferred.pop(readable.key, None)

    @property
    def deferred_keys(self) -> list[bytes | None]:
        """The keys for which `replace` has an effect."""
        return list(self._deferred)

    @property
    def remaining(self) -> Unreadable | None:
        """The records that were neither reported nor replaced."""
        if not self._deferred:
            return self._others
        other_count = 0 if self._others is None else self._others.record_count
        return Unreadable(next(iter(self._deferred.values())), len(self._deferred) + other_count)

    def finish(self) -> None:
        for detail in self._deferred.values():
            self._report(detail)

    def _report(self, detail: str) -> None:
        if self._run is not None:
            Unreadable(detail, 1).report(self._table, self._run)
        elif self._others is None:
            self._others = Unreadable(detail, 1)
        else:
            self._others = self._others._replace(record_count=self._others.record_count + 1)
