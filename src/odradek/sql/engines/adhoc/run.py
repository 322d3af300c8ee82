"""The state of one execution of a query: cancellation, progress, memory, and the problems to report with its result."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from operator import itemgetter
from typing import Any, Final, TypeAlias, final

from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.faults import INCOMPLETE, IncompleteResult
from odradek.sql.language.expressions.text_order import NumericTextWarning
from odradek.sql.language.types.sql_types import Row

Batch: TypeAlias = list[Row]

SPILL_BYTES_DEFAULT: Final = 8 << 30
MEMORY_BYTES_DEFAULT: Final = 256 << 20
# The most rows in a batch. A query notices its cancellation between two batches.
FAILED_EXPRESSIONS: Final = "Expressions that failed and became NULL"
BATCH_ROWS: Final = 4096
# Sizes are estimated from this many members of a collection.
_SAMPLED: Final = 16
_DETAIL_LENGTH_MAX: Final = 300


class QueryCancelled(SqlError):
    """The query was cancelled before it finished."""


@dataclass(slots=True)
class _Problem:
    first: str
    hint: str
    count: int = 0


@final
class Run:
    """Any thread may call `cancel` and `progress_text`. Everything else belongs to the query's thread."""

    def __init__(
        self, memory_bytes: int = MEMORY_BYTES_DEFAULT, *, is_strict: bool = False, is_preview: bool = False, rejects_faults: bool = False
    ) -> None:
        # Whether the query only shows a few records, which does not justify a scan of the whole topic for their types.
        self.is_preview = is_preview
        self.memory_bytes = memory_bytes
        # Whether the query can be planned again with other column types, because its client has seen nothing yet.
        self.may_restart = False
        # Whether the query uses all columns of some source, as `*` does.
        self.has_star = True
        self._is_strict = is_strict
        self.rejects_faults = rejects_faults
        self._is_cancelled = False
        # Grows with each problem, and with each batch that may change an inferred type.
        self.irregular_count = 0
        self.reset()

    def reset(self) -> None:
        self.offsets_total = 0
        self.offsets_done = 0
        self._reserved_bytes = 0
        self._problems: dict[str, _Problem] = {}
        self._warnings: dict[str, None] = {}

    def cancel(self) -> None:
        self._is_cancelled = True

    def check(self) -> None:
        """Raises QueryCancelled if `cancel` was called."""
        if self._is_cancelled:
            raise QueryCancelled("The query was cancelled.")

    def progress_text(self) -> str:
        """Format the progress of the scans that have started. Offsets without a visible record count as done."""
        done, total = self.offsets_done, self.offsets_total
        return f"scanned {done:,} of {total:,} records ({done * 100 // total}%)" if total else "scanning"

    def reserve(self, size_bytes: int, purpose: str, hint: str) -> None:
        """Account for memory that a scan holds outside DuckDB. A negative size releases memory.

        Raises:
            LimitExceeded: the scans of the query together hold more than its limit.
        """
        self._reserved_bytes += size_bytes
        if size_bytes > 0 and self._reserved_bytes > self.memory_bytes:
            raise self.memory_error(purpose, hint)

    def memory_error(self, purpose: str, hint: str) -> LimitExceeded:
        message = f"{purpose} needs more than the {self.memory_bytes / (1 << 20):g} MiB of memory that a query may use."
        return LimitExceeded(message, hint=f"{hint} The limit is ksql.query.adhoc.max.bytes.")

    def report_unreadable(
        self, source: str, what: str, detail: str, hint: str = "", *, remedy: str = "", sqlstate: str | None = None
    ) -> None:
        """Like `report`, but a strict query raises SqlError. Its error also has `remedy`."""
        message = f"A record of {source} cannot be read: {detail[:_DETAIL_LENGTH_MAX].rstrip('.')}."
        if self._is_strict:
            raise SqlError(message, hint="With ksql.query.adhoc.strict=false, the query continues with a warning.")
        advice = f"{hint} {remedy}".strip() or "Correct the record or the declaration."
        self.check_fault(f"{message} {advice}", sqlstate)
        self.report(what, detail, hint)

    def check_fault(self, text: str, sqlstate: str | None = None) -> None:
        """Raises IncompleteResult, unless the reader accepts a result that is known to be wrong."""
        if self.rejects_faults:
            raise IncompleteResult(text, sqlstate or INCOMPLETE)

    def report_fault(self, text: str) -> None:
        self.check_fault(text)
        self.warn(text)

    def report(self, what: str, detail: str, hint: str = "", count: int = 1) -> None:
        """Count a problem that does not stop the query. Only the first `detail` of each `what` is kept."""
        problem = self._problems.get(what)
        if problem is None:
            problem = self._problems[what] = _Problem(detail[:_DETAIL_LENGTH_MAX].rstrip("."), hint)
        problem.count += count
        self.irregular_count += 1

    def warn(self, text: str) -> None:
        """Add a warning about the result as a whole."""
        self._warnings[text] = None
        self.irregular_count += 1

    def on_expression_error(self, message: str, cause: BaseException, row: Row) -> None:
        if isinstance(cause, NumericTextWarning):
            self.warn(message)
        else:
            self.report(FAILED_EXPRESSIONS, message)

    def warnings(self) -> list[str]:
        counted = [f"{what}: {one.count:,}. First: {one.first}. {one.hint}".rstrip() for what, one in self._problems.items()]
        return [*counted, *self._warnings]


def size_of(value: Any) -> int:
    """Estimate the bytes of memory that a value holds."""
    size = sys.getsizeof(value)
    if isinstance(value, tuple):
        return size + sum(map(size_of, value))
    if isinstance(value, list):
        return size + size_of_all(value)
    if isinstance(value, dict | set) and value:
        sample = list(islice(value.items() if isinstance(value, dict) else value, _SAMPLED))
        return size + sum(map(size_of, sample)) * len(value) // len(sample)
    return 0 if value is None else size


def size_of_all(values: Sequence[Any]) -> int:
    """Estimate the bytes of memory that these values hold, from an evenly spaced sample."""
    if not values:
        return 0
    sample = values[:: max(1, len(values) // _SAMPLED)]
    return sum(map(size_of, sample)) * len(values) // len(sample)


def picker(indexes: Sequence[int]) -> Callable[[Row], Any]:
    """Return a function that selects these positions of a row into a tuple."""
    if len(indexes) > 1:
        return itemgetter(*indexes)
    return itemgetter(slice(indexes[0], indexes[0] + 1) if indexes else slice(0))


def in_batches(values: list[Any]) -> Iterator[list[Any]]:
    for start in range(0, len(values), BATCH_ROWS):
        yield values[start : start + BATCH_ROWS]
