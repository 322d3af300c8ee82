"""The blocking part of a circuit view: its maintainer, its stored rows and its files."""

from __future__ import annotations

import logging
import shutil
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, final

from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.columnar.block_files import CopyDirectory, DamagedCopy
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.columnar.view_results import ResultMismatch
from odradek.sql.engines.columnar.view_writer import ViewWriter
from odradek.sql.engines.maintenance.contract import Changed, ChangedInParts
from odradek.sql.engines.maintenance.maintainer import Maintainer
from odradek.sql.engines.maintenance.saved_state import StateMismatch
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.plan import ResultStep, ViewPlan
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.circuits.inputs import SharedChanges, ViewInput
from odradek.sql.runtime.circuits.threads import Cancellation
from odradek.sql.runtime.circuits.view_checkpoint import History, Reopened, Subject, ViewCheckpoint
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.versions import TableState
from odradek.streams.errors import StoreError
from odradek.streams.processors.pacer import Pacer

log = logging.getLogger("odradek.sql")


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkSettings:
    """`key` names the view's directory. `functions` may block."""

    key: str
    plan: ViewPlan
    functions: Callable[[], Functions]
    directories: TableDirectories
    log: Callable[[ProcessingFailure], None]
    user: str


class Computed(NamedTuple):
    """`table_findings` concern the columns that the view reads from tables."""

    snapshot: TableSnapshot
    problem_counts: Counter[str]
    table_findings: Sequence[Finding]


def used_columns(plan: ViewPlan) -> dict[str, frozenset[str]]:
    """By the name of an input."""
    used: dict[str, frozenset[str]] = {}
    for step in read_steps(plan):
        used[step.source.name] = used.get(step.source.name, frozenset()).union(column.name for column in step.columns)
    return used


def scratch_key(key: str) -> str:
    return f"{key} scratch"


@final
class ViewWork:
    """Call `open` first. The methods block. After an exception, the next `advance` must have no `before`.

    One thread at a time may call them, except that others may follow a running `save` once `captured` is set.
    """

    def __init__(self, settings: WorkSettings) -> None:
        self.cancellation = Cancellation()
        self.maintainer: Maintainer | None = None
        self.writer: ViewWriter | None = None
        # Whether the maintainer's state is usable, and belongs to the rows.
        self.is_intact = False
        # The caller of `save` clears it.
        self.captured = threading.Event()
        self.captured.set()
        self.directories: dict[str, CopyDirectory] = {}
        # The input rows that it has processed.
        self.change_count = 0
        self._settings = settings
        self._used = used_columns(settings.plan)
        self._inputs: dict[str, ViewInput] = {}
        self._checkpoint: ViewCheckpoint | None = None
        # It grows with each change of the maintainer's state. A restored state has 0.
        self._state_number = 0

    @property
    def is_resumable(self) -> bool:
        """Whether the next `advance` continues with the state of an earlier process."""
        return self._checkpoint is not None and self._checkpoint.is_resumable

    @property
    def has_checkpoint(self) -> bool:
        return self._checkpoint is not None and self._checkpoint.exists

    def open(self, sink: Source, has_histories: Callable[[Sequence[History]], bool]) -> Reopened | None:
        """Return what an earlier process has saved, if that is still valid."""
        settings = self._settings
        step, directory = settings.plan.steps[-1], self._open_directory(settings.key)
        assert isinstance(step, ResultStep), "it ends each plan"
        self._checkpoint = ViewCheckpoint(directory, settings.plan, settings.functions(), self._used)
        writer = ViewWriter(sink, step, directory, settings.directories.index_builder)
        reopened = self._checkpoint.read(writer, has_histories)
        self.writer = writer
        return reopened

    def advance(
        self, sink: Source, before: Mapping[str, TableState] | None, after: Mapping[str, TableState], shared: SharedChanges, now_ms: int
    ) -> Computed:
        writer = self._open_writer(sink)
        findings = [finding for name, state in after.items() for finding in _table_findings(state, self._used[name])]
        was_intact, self.is_intact = self.is_intact, False
        current = {name: state.snapshot for name, state in after.items()}
        if self.is_resumable:
            is_applied = self._resume(writer, current, now_ms)
        elif was_intact and before is not None and all(before[name].build_number == state.build_number for name, state in after.items()):
            is_applied = self._apply(writer, {name: state.snapshot for name, state in before.items()}, current, shared, now_ms)
        else:
            is_applied = False
        if not is_applied:
            self._recompute(writer, current, now_ms)
        assert self.maintainer is not None, "it has computed the rows"
        if writer.hidden_count:
            findings.append(Finding(f"Rows that are missing because another row has the same key: {writer.hidden_count:,}.", INCOMPLETE))
        computed = Computed(self.tidy(sink), Counter(self.maintainer.problem_counts), findings)
        self.is_intact = True
        return computed

    def _resume(self, writer: ViewWriter, current: Mapping[str, TableSnapshot], now_ms: int) -> bool:
        """Return False if the view has to be recomputed."""
        assert self._checkpoint is not None, "it is resumable"
        try:
            earlier = self._checkpoint.resume(self._open_maintainer(), current)
            return self._apply(writer, earlier, current, SharedChanges(), now_ms)
        except (StateMismatch, DamagedCopy, StoreError, OSError) as error:
            log.info("the checkpoint of a view is discarded", extra={"view": writer.snapshot.source.name, "reason": str(error)})
            return False

    def _apply(
        self,
        writer: ViewWriter,
        before: Mapping[str, TableSnapshot],
        after: Mapping[str, TableSnapshot],
        shared: SharedChanges,
        now_ms: int,
    ) -> bool:
        """Return False if the view has to be recomputed."""
        maintainer = self._open_maintainer()
        changes = {name: self._inputs[name].change(before[name], snapshot, shared) for name, snapshot in after.items()}
        changed_count = sum(change.changed_count for change in changes.values())
        self.change_count += changed_count
        if not changed_count and not maintainer.is_due(now_ms):
            return True
        self._state_number += 1
        try:
            result = maintainer.advance(changes, now_ms)
            if isinstance(result, Changed):
                writer.apply(result.changes, now_ms)
            elif isinstance(result, ChangedInParts):
                writer.apply_parts(result.parts, now_ms)
            else:
                writer.replace(self.cancellation.paced(result.batches), now_ms)
        except ResultMismatch, OverBudget:
            return False
        return True

    def _recompute(self, writer: ViewWriter, inputs: Mapping[str, TableSnapshot], now_ms: int) -> None:
        maintainer = self._open_maintainer()
        self._state_number += 1
        self.change_count += sum(snapshot.row_count for snapshot in inputs.values())
        relations = {name: self._inputs[name].relation(snapshot) for name, snapshot in inputs.items()}
        writer.replace(self.cancellation.paced(maintainer.recompute(relations, now_ms).batches), now_ms)

    def _open_maintainer(self) -> Maintainer:
        settings = self._settings
        if self.maintainer is None:
            scratch = self._open_directory(scratch_key(settings.key))
            # A process that was killed has left its files.
            shutil.rmtree(scratch.path, ignore_errors=True)
            self.maintainer = Maintainer(
                settings.plan, settings.functions(), directory=scratch.path, log=settings.log, pacer=self.cancellation, user=settings.user
            )
            sources = {step.source.name: step.source for step in read_steps(settings.plan)}
            self._inputs = {name: ViewInput(source, self._used[name]) for name, source in sources.items()}
        return self.maintainer

    def save(self, subject: Subject | None, pacer: Pacer) -> None:
        """Replace the checkpoint. Without a subject, remove it. Raises SqlError, StoreError and OSError."""
        checkpoint = self._checkpoint
        try:
            assert checkpoint is not None, "it is open"
            if subject is None or self.writer is None:
                checkpoint.remove()
                return
            capture = checkpoint.capture(subject, self.writer, self.maintainer, self._state_number)
        except StoreError:
            # The state's database has closed itself.
            self.is_intact = False
            raise
        finally:
            self.captured.set()
        checkpoint.write(capture, pacer)

    def forget_saved_state(self) -> None:
        """This does not block."""
        if self._checkpoint is not None:
            self._checkpoint.forget_state()

    def tidy(self, sink: Source) -> TableSnapshot:
        """Give the stored rows this definition, and the indexes that have been built."""
        writer = self._open_writer(sink)
        if writer.has_index_changes:
            writer.commit_indexes()
        return writer.snapshot

    def load(self, sink: Source, pages: Iterable[Sequence[tuple[Row, Row | None, int]]]) -> TableSnapshot:
        """Replace the rows with those of the view's topic."""
        writer = self._open_writer(sink)
        self.discard()
        try:
            for page in self.cancellation.paced(pages):
                writer.write(page)
        except BaseException:
            # An upkeep job must not find a part of the rows.
            writer.discard()
            raise
        return writer.snapshot

    def discard(self) -> None:
        self.forget_saved_state()
        if self.writer is not None:
            self.writer.discard()

    def _open_writer(self, sink: Source) -> ViewWriter:
        writer = self.writer
        assert writer is not None, "it is open"
        if writer.snapshot.source is not sink:
            writer.redefine(sink)
        return writer

    def _open_directory(self, key: str) -> CopyDirectory:
        if key not in self.directories:
            directory = self._settings.directories.open(key)
            if directory is None:
                raise SqlError("Its previous run is still in a call that has not returned.")
            self.directories[key] = directory
        return self.directories[key]

    def stop(self) -> None:
        """Release everything but the directories."""
        if self.maintainer is not None:
            self.maintainer.close()
        while self._inputs:
            self._inputs.popitem()[1].close()
        if self.writer is not None:
            self.writer.close()
        self.maintainer = self.writer = self._checkpoint = None

    def close(self, *, keeps_checkpoint: bool = False) -> None:
        key = self._settings.key
        is_open = self.writer is not None
        self.stop()
        if is_open and keeps_checkpoint:
            # Files that only a reader still refers to can have rows that were deleted since.
            self.directories[key].remove_unlisted()
        while self.directories:
            name, directory = self.directories.popitem()
            self._settings.directories.close(name, directory, keeps_files=keeps_checkpoint and name == key)


def _table_findings(state: TableState, used: frozenset[str]) -> list[Finding]:
    """Raises IncompleteChange if the table's rows would be meaningless."""
    if state.snapshot.source.view is not None or state.is_faultless:
        return []
    run = Run()
    state.report(used, run)
    risks = {finding.text: finding for finding in state.findings}
    return [risks.get(text, Finding(text, INCOMPLETE)) for text in run.warnings()]
