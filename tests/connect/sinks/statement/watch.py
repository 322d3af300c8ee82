"""Judges the copies while their sinks catch up with the last commit: RUNNING implies equal, and every other state ends.

A copy *claims* to be equal if its table is RUNNING and its sink has the last commit. The claim is checked at once, whatever the sink's
other tables do. For example, the owner restores an index at 12:00:00. Its claim is wrong, which is allowed for a minute. At 12:00:30 it
DIFFERS, and at 12:00:45 it claims to be equal again, which must now be true. A copy that the owner has not changed gets no such minute.

While tables have values at the limits of their types, a copy may instead report why it is not equal.
"""

import math
import time
from dataclasses import dataclass

from tests.support.polling import Deadline

EQUAL, REPORTED, STOPPED, SILENT = "equal", "reported", "STOPPED", "SILENT"
STATED_DELAY_S = 60
POLL_S = 2
# A wrong claim within the stated delay is checked again at this interval, or when the table's status changes.
REREAD_S = 15
# The start of the warning that a check is pending or overdue. It excuses only what the owner has changed, and has to end too.
UNCHECKED = "its check for a restore is "


@dataclass
class _Progress:
    """The times are those of the watch's clock."""

    # How long it has wrongly claimed to be equal, since the owner's last change.
    wrong_s: float = 0.0
    read_s: float = -math.inf
    read_table: dict | None = None
    difference: str = ""


class Watch:
    """`expected` has an `Expected` by query. `status` and `compare` take a sink."""

    def __init__(self, expected, owner, status, compare, clock, *, has_limits):
        self._expected, self._owner, self._status, self._compare = expected, owner, status, compare
        self._clock, self._has_limits = clock, has_limits
        self._written_ms = time.time() * 1_000
        # By sink, the job that was its last one before the requested comparison.
        self._earlier_jobs = {}
        self.longest_delay_s = 0.0

    def verdicts(self, copies, settle_s):
        """Yield each copy with its verdict and the details."""
        pending, deadline = {copy: _Progress() for copy in copies}, Deadline(settle_s)
        # The sinks without a fault, each with one of its copies.
        sound, polled_s = {copy.sink: copy for copy in copies}, self._clock.now_s()
        while pending:
            time.sleep(POLL_S)
            is_last, now_s = not deadline.is_ahead, self._clock.now_s()
            elapsed_s, polled_s = now_s - polled_s, now_s
            for sink in {copy.sink for copy in pending}:
                status = self._status(sink)
                for copy in [copy for copy in pending if copy.sink == sink]:
                    if (verdict := self._judge(copy, pending[copy], status, elapsed_s, is_last=is_last)) is None:
                        continue
                    if verdict in (STOPPED, SILENT):
                        sound.pop(sink, None)
                    shown = f"{status.get('phase')}: {_problem_of(copy, status) or status.get('problem')}"
                    yield copy, verdict, f"{pending.pop(copy).difference or 'equal'}. {shown}"
        for sink, copy in () if self._has_limits else sound.items():
            while not _is_running(status := self._status(sink)) and deadline.is_ahead:
                time.sleep(POLL_S)
            if not _is_running(status):
                yield copy, STOPPED, f"all tables were equal, but the sink is {status.get('phase')}: {status.get('problem')}"

    def _judge(self, copy, progress, status, elapsed_s, *, is_last):
        """None if it is too early for a verdict."""
        table = _table_of(copy, status)
        if self._has_limits and _problem_of(copy, status):
            return REPORTED
        if self._claims(copy, table, status):
            return self._judge_claim(copy, progress, status, elapsed_s, is_last=is_last)
        if not is_last and self._owner.follow_remedy(copy, _own_problem(copy, status)):
            progress.wrong_s = 0.0
            self._earlier_jobs.pop(copy.sink, None)
        elif self._has_limits or is_last:
            self._read(copy, progress, table)
            if self._has_limits and not progress.difference:
                return EQUAL
        return STOPPED if is_last else None

    def _claims(self, copy, table, status):
        if table is None or status["phase"] in ("starting", "blocked") or (status["complete_ms"] or 0) <= self._written_ms:
            return False
        problem = table["problem"] if copy.id in self._owner.unnoticed else _lasting_problem(table)
        return table["phase"] == "streaming" and not problem

    def _judge_claim(self, copy, progress, status, elapsed_s, *, is_last):
        table = _table_of(copy, status)
        if progress.difference:
            progress.wrong_s += elapsed_s
        is_excused = not is_last and self._is_excused(copy, progress, status)
        if is_excused and table == progress.read_table and self._clock.now_s() - progress.read_s < REREAD_S:
            return None
        self._read(copy, progress, table)
        if not progress.difference:
            if self._owner.administrators[copy.sink.kind].finds_rows:
                self.longest_delay_s = max(self.longest_delay_s, progress.wrong_s)
            self._owner.on_recovered(copy)
            return EQUAL
        # The sink can have withdrawn its claim before the rows were read.
        if is_excused or _table_of(copy, self._status(copy.sink)) != table:
            return None
        return SILENT

    def _is_excused(self, copy, progress, status):
        if copy.id not in self._owner.unnoticed:
            return False
        if progress.wrong_s <= STATED_DELAY_S:
            return True
        if self._owner.administrators[copy.sink.kind].finds_rows:
            return False
        # The stated delay is the interval of whole comparisons, which can be hours. A requested comparison counts as the next one.
        job = status["job"] or {}
        if copy.sink not in self._earlier_jobs:
            self._earlier_jobs[copy.sink] = job.get("id")
            self._owner.counts["requested comparison"] += 1
            self._compare(copy.sink)
        return job.get("id") == self._earlier_jobs[copy.sink] or job["state"] in ("waiting", "running")

    def _read(self, copy, progress, table):
        progress.difference = self._owner.difference(copy, self._expected[copy.query])
        progress.read_s, progress.read_table = self._clock.now_s(), table


def _is_running(status):
    """A table that is recreated and then renamed can leave a copy under its first name. That excuses no other copy."""
    reports = {f"{table['relation']}: {table['problem']}." for table in status.get("tables", ()) if table["phase"] == "dropped"}
    other_problems = status.get("problem", "").removesuffix(f"In all, {len(reports)} tables have problems.")
    for report in reports:
        other_problems = other_problems.replace(report, "")
    return status.get("phase") == "streaming" and not other_problems.strip()


def _lasting_problem(table):
    return "" if table["problem"].startswith(UNCHECKED) else table["problem"]


def _table_of(copy, status):
    tables = [table for table in status.get("tables", ()) if table["target"].rpartition(".")[2] == copy.name]
    return next((table for table in tables if table["phase"] != "dropped"), None)


def _own_problem(copy, status):
    """What the status reports about this copy. The problem of a whole sink counts only if it names the copy."""
    table, problem = _table_of(copy, status), status.get("problem", "")
    if table is not None and table["problem"]:
        return table["problem"]
    has_failed = problem.endswith("The sink retries.")
    return problem if has_failed and f"{copy.name} " in problem else ""


def _problem_of(copy, status):
    """A lasting problem of the copy's table, or of one that it waits for. A migration's problems pass, so they do not count."""
    table = _table_of(copy, status)
    if table is not None and table["phase"] in ("streaming", "differs", "blocked"):
        return _lasting_problem(table)
    return next((table["problem"] for table in status.get("tables", ()) if table["phase"] == "blocked"), "")
