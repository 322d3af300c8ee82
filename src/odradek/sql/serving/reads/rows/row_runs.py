"""The state of one run of a row plan: where its rows come from, what it may cost, and what it has to report."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias, final

from odradek.sql.engines.adhoc.run import FAILED_EXPRESSIONS, Run
from odradek.sql.language.binder import tree
from odradek.sql.language.expressions.text_order import NumericTextWarning
from odradek.sql.language.types.sql_types import Row
from odradek.sql.serving.reads.lookups.access_paths import Access, KeyRead
from odradek.sql.serving.reads.lookups.index_reads import IndexPath, IndexRead

# What a plan may read from its tables, and produce in joins, table functions and recursions, before it needs another route.
ROWS_MAX: Final = 1_000
_CHECK_INTERVAL_S: Final = 0.001
# If the first rows of an index do not fill a LIMIT, the next attempt reads this many times as many, and at least the minimum.
_GROWTH: Final = 4
_REPEATED_ROWS_MIN: Final = 16

# Returns at least the rows of a read. The last argument is the most rows that the run accepts.
Fetch: TypeAlias = Callable[[Access, KeyRead | IndexRead, int], list[Row]]


class Page(NamedTuple):
    offset: int
    limit: int


class NotSmall(Exception):
    """The run has too many rows."""


class TooSlow(NotSmall):
    """The run has used up its CPU time, or has to do something slow."""


@final
class RowRun:
    """The run ends with TooSlow once it has used `cpu_s_max`, which is counted from the end of its first millisecond.

    Most runs end before that, and so never read the CPU clock, which takes a system call.
    """

    __slots__ = (
        "_cpu_deadline_s",
        "_cpu_s_max",
        "_fetch",
        "_next_check_s",
        "failure_count",
        "first_failure",
        "previous_rows",
        "rows_left",
        "text_kinds",
        "warnings",
    )

    def __init__(self, fetch: Fetch, cpu_s_max: float, rows_max: int = ROWS_MAX) -> None:
        self.rows_left = rows_max
        self.warnings: list[str] = []
        # How many expressions became NULL, and the message of the first one.
        self.failure_count = 0
        self.first_failure = ""
        # See `NumericText.warnings`.
        self.text_kinds: set[str] = set()
        self.previous_rows: dict[tree.PreviousRows, list[Row]] = {}
        self._fetch = fetch
        self._cpu_s_max = cpu_s_max
        self._cpu_deadline_s: float | None = None
        self._next_check_s = time.monotonic() + _CHECK_INTERVAL_S

    def read(self, access: Access, prefix: Row) -> list[Row]:
        if len(access.index_paths) <= 1:
            return self._rows(access, access.read(prefix))
        rows_left = self.rows_left
        for path in access.index_paths:
            self.rows_left = rows_left
            try:
                return self._rows(access, path.read(prefix))
            except TooSlow:
                raise
            except NotSmall:
                continue
        raise NotSmall

    def read_first(self, access: Access, prefix: Row, page: Page, results_of: Callable[[list[Row]], list[Row]]) -> list[Row]:
        """Return a query's results from as few of a table's first rows as fill its page. `results_of` applies the later clauses."""
        spent = self.rows_left, self.failure_count, self.first_failure
        for path in access.index_paths:
            try:
                return self._read_first(access, path, prefix, page, results_of, spent)
            except TooSlow:
                raise
            except NotSmall:
                continue
        raise NotSmall

    def _read_first(
        self,
        access: Access,
        path: IndexPath,
        prefix: Row,
        page: Page,
        results_of: Callable[[list[Row]], list[Row]],
        spent: tuple[int, int, str],
    ) -> list[Row]:
        """Each attempt starts from the first row, so the results come from a single read even if a view changes meanwhile."""
        row_count = page.offset + page.limit
        while True:
            self.rows_left, self.failure_count, self.first_failure = spent
            read = path.read(prefix, row_count if row_count <= self.rows_left else None)
            rows = self._rows(access, read)
            results = results_of(rows)
            if read is None or read.first is None or len(rows) < row_count or len(results) >= page.limit:
                return results
            row_count = max(_GROWTH * row_count, len(rows) + 1, _REPEATED_ROWS_MIN)

    def _rows(self, access: Access, read: KeyRead | IndexRead | None) -> list[Row]:
        if read is None:
            raise NotSmall
        rows = self._fetch(access, read, self.rows_left)
        self.spend(len(rows))
        return rows

    def spend(self, row_count: int) -> None:
        self.rows_left -= row_count
        if self.rows_left < 0:
            raise NotSmall

    def check_time(self) -> None:
        """Elapsed time must not end the run, or a busy machine would send small reads down a costlier route."""
        now_s = time.monotonic()
        if now_s < self._next_check_s:
            return
        self._next_check_s, cpu_s = now_s + _CHECK_INTERVAL_S, time.thread_time()
        if self._cpu_deadline_s is None:
            self._cpu_deadline_s = cpu_s + self._cpu_s_max
        elif cpu_s > self._cpu_deadline_s:
            raise TooSlow

    def evaluate(self, function: Callable[[Row], Row | None], rows: list[Row]) -> list[Row]:
        """Return the results that are not None."""
        results = []
        for row in rows:
            if time.monotonic() >= self._next_check_s:
                self.check_time()
            result = function(row)
            if result is not None:
                results.append(result)
        return results

    def failure_warnings(self, *, is_pull: bool) -> list[str]:
        """ksqlDB's pull queries and ad hoc queries word this differently."""
        if not self.failure_count:
            return []
        if is_pull:
            return [f"An expression failed and became NULL: {self.first_failure}"]
        counted = Run()
        counted.report(FAILED_EXPRESSIONS, self.first_failure, count=self.failure_count)
        return counted.warnings()


class _Current(threading.local):
    run: RowRun


# Compiled code outlives a run, so it finds the run here. A run never waits, so a thread has one at a time.
current: Final = _Current()


def report_to_current_run(message: str, cause: BaseException, row: Row) -> None:
    run = current.run
    if not isinstance(cause, NumericTextWarning):
        run.first_failure = run.first_failure or message
        run.failure_count += 1
    elif message not in run.warnings:
        run.warnings.append(message)
