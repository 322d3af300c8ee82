"""Counts what makes a view differ from the intended result. The counts are committed with the offsets, so they survive restarts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, MutableMapping, Sequence
from functools import lru_cache
from hashlib import blake2b
from typing import Final, final

from odradek.changes.differences import Cause, Difference, most_serious
from odradek.services.core import completeness
from odradek.services.core.offset_values import value_name
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, row_error_handler
from odradek.sql.engines.unread_spans import SPAN_PREFIX, UNREADABLE_RECORDS, spanned_count
from odradek.sql.engines.views.event_time.late_records import late_warnings
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.expressions.text_order import KEEP_ORDER_HINT, NumericTextWarning
from odradek.sql.language.formats.key_checks import AMBIGUOUS_KEYS
from odradek.sql.language.rows.change_rows import copy_warnings
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import CONDITION_NAMES, DATA_EXCEPTION, sqlstate_of
from odradek.streams.context import TaskContext
from odradek.streams.runtime.positions.offset_metadata import RESET, SKIPPED, decode_offset_metadata

FAILED: Final = "view:failed"
# The unreadable records that have no span: those of a view, and those that release 0.7 or earlier has counted.
UNREADABLE: Final = "view:unreadable"
UNWRITABLE: Final = "view:unwritable"
OVERSIZED: Final = "view:oversized"
OVERSIZED_IN_WINDOW: Final = "view:oversized-in-window"
LATE: Final = "view:late"
REREAD: Final = "view:reread"
ZONES_CHANGED: Final = "view:zones-changed"
OVER_LIMIT: Final = "view:over-limit"
NUMBERS_AS_TEXT: Final = "view:numbers-as-text"
AMBIGUOUS_KEY: Final = "view:misread-key"
# The ambiguous keys that release 0.7 has counted.
_EARLIER_AMBIGUOUS_KEY: Final = "view:ambiguous-key"
# The time up to which a compute task has applied its conditions on NOW().
_CLOCK: Final = "view:clock"
_CLOCK_AHEAD: Final = "view:clock-ahead"
_CLOCK_AHEAD_MS_MAX: Final = 30_000
# With the id of a step that has a retention, the start of the newest window that has reached it.
NEWEST_WINDOW: Final = "view:newest "
# 1 if a compute task has stored work, and otherwise 0.
PENDING: Final = "view:pending"
# 1 while a compute task keeps changes of its result out of the view's topic.
HELD: Final = "view:held"
# While a compute task has stored work, the rows that wait for its steps, and their highest number since it last had none.
ROWS_WAITING: Final = "view:backlog"
ROWS_WAITING_MAX: Final = "view:backlog-max"
# In a view with whole transactions: the oldest and the newest queued arrival, and the start of a name that ends with a warning.
_QUEUED_FROM: Final = "view:queued"
_QUEUED_UNTIL: Final = "view:queued-until"
_WAITING: Final = "view:waiting "
# Starts the name of a difference from a source table. The step, the table, the cause and the column follow, each after a NUL.
_DIFFERENCE: Final = "view:differs"
# Brokers limit the size of the metadata. Beyond this much for all differences, a table gets one entry without names.
_DIFFERENCES_BYTES_MAX: Final = 1_000
_NAME_LENGTH_MAX: Final = 64
_COUNT_MAX: Final = (1 << 63) - 1
# Starts the name of the number of failed expressions with one SQLSTATE.
_FAILED_WITH: Final = "view:failed:"
# Starts the name of the number of unreadable records with one key of a table. The metadata of an offset has space for only a few.
_UNREADABLE_KEY: Final = "view:key:"
_UNREADABLE_KEYS_MAX: Final = 20
# The offsets of the first and the last unreadable record of a reader task, from which a replacement infers its columns.
_FIRST_UNREADABLE: Final = "view:first-unreadable"
_LAST_UNREADABLE: Final = "view:last-unreadable"
# These do not hold back the view's topic. A late record belongs to no row that the view still has.
_PUBLISHED: Final = (LATE, _EARLIER_AMBIGUOUS_KEY, _CLOCK_AHEAD)
NO_COMMIT_YET: Final = "The view is empty until it reaches a commit of the database."
UNMARKED: Final = (
    "The newest changes have no transaction metadata, so the view may show a part of a transaction. "
    "Set the connector's provide.transaction.metadata=true."
)
_RECOVERS: Final = (
    "Correct or delete the rows that cause this if they are in a table, and the view recovers. "
    "A stream keeps its records, so run CREATE OR REPLACE with a query that avoids the cause."
)
_REMEDIES: Final = {
    FAILED: f"{_RECOVERS} TRY_CAST returns NULL for a value that does not fit, and NULLIF(divisor, 0) avoids a division by zero.",
    UNREADABLE: f"The view recovers when up to {_UNREADABLE_KEYS_MAX} keys of a table's partition are written again. "
    "Otherwise run CREATE OR REPLACE, which reads the records again, or give a stream or table ON_ERROR = 'SKIP'.",
    OVERSIZED: f"{_RECOVERS} If you raise max.message.bytes instead, create the view again.",
    OVERSIZED_IN_WINDOW: _RECOVERS,
    OVER_LIMIT: _RECOVERS,
    UNWRITABLE: f"{_RECOVERS} If the cause is not in the rows, correct it and create the view again.",
    SKIPPED: "Then create the view again.",
    AMBIGUOUS_KEY: "Then create the view again.",
    _EARLIER_AMBIGUOUS_KEY: "Then create the view again.",
}
_SEE_LOG: Final = "The processing log has the details."
_RECREATE: Final = "Drop the view and create it again."
_TEXTS: Final = {
    FAILED: ("Expressions that failed and became NULL", _SEE_LOG),
    UNREADABLE: (UNREADABLE_RECORDS, _SEE_LOG),
    UNWRITABLE: ("Changes that cannot be serialized and are missing from the view's topic", _SEE_LOG),
    OVERSIZED: ("Rows that are too large for a record and are missing from the view", _SEE_LOG),
    OVERSIZED_IN_WINDOW: ("Rows that are too large for a window and are missing from its results", "EXPLAIN shows the limit."),
    SKIPPED: ("Offsets that were deleted before the view could read them", "Increase the retention of its source topics."),
    RESET: ("Partitions whose offsets were reset, so records may be missing or counted twice", _RECREATE),
    REREAD: ("Partitions that were read again after their offsets were deleted, so records may be counted twice", _RECREATE),
    ZONES_CHANGED: ("Tasks whose time zone rules have changed, so rows at the affected times may be wrong", _RECREATE),
    OVER_LIMIT: ("Results that are NULL because their window or group has too many rows", "EXPLAIN shows the limit."),
    _CLOCK_AHEAD: ("Tasks whose NOW() is ahead of the server's clock, which has stepped back", "Wait, or create the view again."),
    **dict.fromkeys(
        (AMBIGUOUS_KEY, _EARLIER_AMBIGUOUS_KEY),
        (AMBIGUOUS_KEYS, "Declare the source again with a KEY_FORMAT, which is 'KAFKA' for binary numbers."),
    ),
    NUMBERS_AS_TEXT: (
        "Operands that are text with only numbers or durations, and were ordered alphabetically",
        f"Replace the view with one that casts them. {KEEP_ORDER_HINT}",
    ),
    LATE: ("Records that arrived after the retention had deleted their window", "A longer retention would keep those windows."),
}


def error_counts(values: Mapping[str, int], topics: Iterable[str]) -> dict[str, int]:
    """Select the counts that make the result of a view over these topics wrong."""
    names = _error_names(tuple(topics))
    return {name: count for name, count in values.items() if name in names or name.startswith((_DIFFERENCE, SPAN_PREFIX))}


@lru_cache(maxsize=1_024)
def _error_names(topics: tuple[str, ...]) -> frozenset[str]:
    missed = {value_name(cause.value, topic) for topic in topics for cause in completeness.Cause}
    return frozenset(missed | (_TEXTS.keys() - _PUBLISHED))


def total_counts(metadata: Iterable[str]) -> Counter[str]:
    """Add up the counts in the metadata of a view's committed offsets."""
    counts: Counter[str] = Counter()
    for text in metadata:
        counts.update(decode_offset_metadata(text)[1])
    return counts


def warnings_of(counts: Counter[str]) -> list[str]:
    """Return a view's warnings, given the counts of all its tasks. A span counts even if it is not open."""
    counts = counts.copy()
    counts[UNREADABLE] += spanned_count(counts)
    found = [f"{what}: {counts[name]:,}. {hint}" for name, (what, hint) in _TEXTS.items() if counts[name] > 0]
    found += [name.removeprefix(_WAITING) for name in counts if name.startswith(_WAITING)]
    return found + late_warnings(counts) + _differences(counts)


def faults_of(counts: Counter[str]) -> list[Finding]:
    """Return what is known to make a view wrong or incomplete, with the remedies."""
    found = []
    for name, (what, hint) in _TEXTS.items():
        if counts[name] > 0 and name != LATE:
            codes = [code for code in CONDITION_NAMES if name == FAILED and counts[_FAILED_WITH + code] > 0]
            causes = f" ({', '.join(CONDITION_NAMES[code] for code in codes)})" if codes else ""
            text = f"{what}: {counts[name]:,}{causes}. {hint} {_REMEDIES.get(name, '')}".rstrip()
            found.append(Finding(text, next(iter(codes), DATA_EXCEPTION if name == FAILED else INCOMPLETE)))
    of_commits = [name.removeprefix(_WAITING) for name in counts if name.startswith((_WAITING + NO_COMMIT_YET, _WAITING + UNMARKED))]
    return found + [Finding(text, INCOMPLETE) for text in (*of_commits, *_differences(counts))]


def unreadable_offsets(metadata: str) -> list[int]:
    values = decode_offset_metadata(metadata)[1]
    return sorted({values[name] for name in (_FIRST_UNREADABLE, _LAST_UNREADABLE) if name in values})


def _differences(counts: Counter[str]) -> list[str]:
    found = []
    for name in sorted(one for one in counts if one.startswith(_DIFFERENCE)):
        _, _, table, cause, column = name.split("\0", 4)
        found += copy_warnings(table or "Another table", {(Cause(cause), column): counts[name]})
    return found


def arrivals_end(metadata: str, offset: int) -> int:
    """Return the number after those of the records that a task has received. Without a queue, or before release 0.5, that is an offset."""
    return decode_offset_metadata(metadata)[1].get(_QUEUED_UNTIL, offset - 1) + 1


def has_stored_work(metadata: str, end: int) -> bool:
    """Return whether some arrivals before `end` have not had their full effect yet, although their offsets are committed."""
    values = decode_offset_metadata(metadata)[1]
    return bool(values.get(PENDING)) or values.get(_QUEUED_FROM, end) < end


def note_waiting(context: TaskContext, queued_from: int | None, received: int, warning: str) -> None:
    values = context.offset_metadata
    wanted = {} if queued_from is None else {_QUEUED_FROM: queued_from, _QUEUED_UNTIL: received}
    if warning:
        wanted[_WAITING + warning] = 1
    for name in [name for name in values if name.startswith((_QUEUED_FROM, _WAITING)) and name not in wanted]:
        del values[name]
    values.update(wanted)


def waiting_rows(values: Mapping[str, int]) -> int:
    return values.get(ROWS_WAITING, 0)


def note_backlog(context: TaskContext, rows: int) -> None:
    values = context.offset_metadata
    if rows:
        values[ROWS_WAITING] = rows
        values[ROWS_WAITING_MAX] = max(rows, values.get(ROWS_WAITING_MAX, 0))
    elif ROWS_WAITING in values:
        del values[ROWS_WAITING], values[ROWS_WAITING_MAX]


def note_clocks(clocks_ms: Sequence[int], context: TaskContext) -> None:
    if clocks_ms:
        context.offset_metadata[_CLOCK] = min(clocks_ms)
        context.offset_metadata[_CLOCK_AHEAD] = int(max(clocks_ms) > context.now_ms() + _CLOCK_AHEAD_MS_MAX)


def slowest_clock_ms(tasks: Iterable[Mapping[str, int]]) -> int:
    """The time that NOW() has reached in all tasks."""
    return min((values[_CLOCK] for values in tasks if _CLOCK in values), default=0)


def committed_clock_ms(metadata: str) -> int:
    return decode_offset_metadata(metadata)[1].get(_CLOCK, 0)


def key_digest(key: bytes) -> str:
    return blake2b(key, digest_size=8).hexdigest()


def _key_name(step_id: str, key: bytes) -> str:
    return f"{_UNREADABLE_KEY}{step_id}:{key_digest(key)}"


class RowProblems:
    """Counts the rows for which one step fails."""

    def __init__(self, counts: MutableMapping[str, int], log: Callable[[ProcessingFailure], None], step_id: str) -> None:
        # The weight of the row that is being evaluated. Removing a row fails again, which cancels its count.
        self.weight = 1
        # Whether the text may be that of an inferred column, whose alphabetical order no user has chosen.
        self.rejects_numbers_as_text = False
        self._counts = counts
        self._log = log
        self._step_id = step_id

    def count(self, name: str, amount: int) -> None:
        self._counts[name] = max(-_COUNT_MAX, min(self._counts.get(name, 0) + amount, _COUNT_MAX))

    def note_newest_window(self, start: int) -> None:
        self._counts[NEWEST_WINDOW + self._step_id] = start

    def on_error(self, message: str, cause: BaseException | None, row: Row | None) -> None:
        is_warning = isinstance(cause, NumericTextWarning)
        if is_warning and self.rejects_numbers_as_text:
            self.count(NUMBERS_AS_TEXT, 1)
        if not is_warning:
            self.count(FAILED, self.weight)
            if sqlstate := sqlstate_of(cause):
                self.count(_FAILED_WITH + sqlstate, self.weight)
        if is_warning or self.weight > 0:
            row_error_handler(self._log, self._step_id)(message, cause, row)


@final
class Problems(RowProblems):
    """Reports the problems of one step in one task."""

    def __init__(self, context: TaskContext, log: Callable[[ProcessingFailure], None], step_id: str) -> None:
        super().__init__(context.offset_metadata, log, step_id)
        self._unreadable_keys = {name for name in self._counts if name.startswith(f"{_UNREADABLE_KEY}{step_id}:")}

    def note_unreadable_offset(self, offset: int) -> None:
        self._counts.setdefault(_FIRST_UNREADABLE, offset)
        self._counts[_LAST_UNREADABLE] = offset

    def note_unreadable_key(self, key: bytes) -> None:
        name = _key_name(self._step_id, key)
        if name in self._unreadable_keys or sum(known.startswith(_UNREADABLE_KEY) for known in self._counts) < _UNREADABLE_KEYS_MAX:
            self._unreadable_keys.add(name)
            self.count(name, 1)

    def on_readable_key(self, key: bytes) -> None:
        """A table's record replaces the earlier ones with its key, so those no longer matter."""
        if self._unreadable_keys and (name := _key_name(self._step_id, key)) in self._unreadable_keys:
            self._unreadable_keys.remove(name)
            self.count(UNREADABLE, -self._counts.pop(name))

    def log(self, failure: ProcessingFailure) -> None:
        self._log(failure._replace(step=self._step_id))

    def set_differences(self, table: str, found: Mapping[Difference, int]) -> None:
        """Replace the differences of this step's Debezium table from its source."""
        prefix, table = f"{_DIFFERENCE}\0{self._step_id}\0", table[:_NAME_LENGTH_MAX].replace("\0", "")
        for name in [one for one in self._counts if one.startswith(prefix)]:
            del self._counts[name]
        for index, (cause, column) in enumerate(most_serious(found)):
            if sum(len(one.encode()) for one in self._counts if one.startswith(_DIFFERENCE)) < _DIFFERENCES_BYTES_MAX:
                self.count(f"{prefix}{table}\0{cause}\0{column[:_NAME_LENGTH_MAX]}", found[cause, column])
            elif not index:
                self.count(f"{prefix}\0{cause}\0...", found[cause, column])
