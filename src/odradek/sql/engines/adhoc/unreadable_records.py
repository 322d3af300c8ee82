"""Reports the records of a table that cannot be read. A query must not fail on one that a later record replaces."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from odradek.client import ConsumerRecord
from odradek.sql.engines.adhoc.omissions import Omissions
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.topics import location
from odradek.sql.language.catalog.skips import SkipDecisions

_DEFERRED_KEYS_MAX: Final = 100


class Unreadable(NamedTuple):
    """Some records that cannot be read: where one of them is, with the reason, and their number."""

    detail: str
    record_count: int
    remedy: str = ""
    sqlstate: str | None = None

    def report(self, table: str, run: Run) -> None:
        what = f"Records of {table} that cannot be read and were skipped"
        run.report_unreadable(table, what, self.detail, self.remedy, sqlstate=self.sqlstate)
        if self.record_count > 1:
            run.report(what, self.detail, count=self.record_count - 1)


@final
class UnreadableRecords:
    """Without `run`, nothing is reported. The caller then passes `remaining` to each reader."""

    def __init__(self, table: str, run: Run | None, omissions: Omissions | SkipDecisions | None = None) -> None:
        self.count = 0
        self._omissions = omissions
        self._table = table
        self._run = run
        # The last unreadable record of each key.
        self._deferred: dict[bytes | None, Unreadable] = {}
        self._others: Unreadable | None = None

    def add(self, record: ConsumerRecord, reason: str, sqlstate: str | None = None) -> bool:
        """Return whether the record makes the table wrong."""
        if self._omissions is not None and self._omissions.allows(record):
            return False
        self.count += 1
        remedy = "" if self._omissions is None else self._omissions.remedy(record)
        found = Unreadable(f"{location(record)}: {reason}", 1, remedy, sqlstate)
        may_defer = self._run is None or self._run.rejects_faults
        if may_defer and record.key is not None and len(self._deferred) < _DEFERRED_KEYS_MAX:
            self._deferred[record.key] = found
        else:
            self._report(found)
        return True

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
        return next(iter(self._deferred.values()))._replace(record_count=len(self._deferred) + other_count)

    def finish(self) -> None:
        for found in self._deferred.values():
            self._report(found)

    def _report(self, found: Unreadable) -> None:
        if self._run is not None:
            found.report(self._table, self._run)
        elif self._others is None:
            self._others = found
        else:
            self._others = self._others._replace(record_count=self._others.record_count + 1)
