"""The blocking part of a circuit view: its maintainer, its stored rows and its files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple, final

from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.columnar.block_files import CopyDirectory
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.columnar.view_results import ResultMismatch
from odradek.sql.engines.columnar.view_writer import ViewWriter
from odradek.sql.engines.maintenance.contract import Changed
from odradek.sql.engines.maintenance.maintainer import Maintainer
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.plan import ResultStep, ViewPlan
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.circuits.inputs import SharedChanges, ViewInput
from odradek.sql.runtime.circuits.threads import Cancellation
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.versions import TableState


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
    """One thread at a time may call the methods, which block. After an exception, the next `advance` must have no `before`."""

    def __init__(self, settings: WorkSettings) -> None:
        self.cancellation = Cancellation()
        self.maintainer: Maintainer | None = None
        self.writer: ViewWriter | None = None
        # The rows that the previous process has saved, with their note.
        self.checkpoint: tuple[TableSnapshot, bytes] | None = None
        self.directories: dict[str, CopyDirectory] = {}
        # The input rows that it has processed.
        self.change_count = 0
        self._settings = settings
        self._used = used_columns(settings.plan)
        self._inputs: dict[str, ViewInput] = {}

    def advance(
        self, sink: Source, before: Mapping[str, TableState] | None, after: Mapping[str, TableState], shared: SharedChanges, now_ms: int
    ) -> Computed:
        writer = self._open_writer(sink)
        findings = [finding for name, state in after.items() for finding in _table_findings(state, self._used[name])]
        is_continued = before is not None and all(before[name].build_number == state.build_number for name, state in after.items())
        if before is not None and is_continued:
            try:
                self._apply(writer, before, after, shared, now_ms)
            except ResultMismatch:
                self._recompute(writer, after, now_ms)
        else:
            self._recompute(writer, after, now_ms)
        assert self.maintainer is not None, "it has computed the rows"
        if writer.hidden_count:
            findings.append(Finding(f"Rows that are missing because another row has the same key: {writer.hidden_count:,}.", INCOMPLETE))
        return Computed(self.tidy(sink), Counter(self.maintainer.problem_counts), findings)

    def _apply(
        self, writer: ViewWriter, before: Mapping[str, TableState], after: Mapping[str, TableState], shared: SharedChanges, now_ms: int
    ) -> None:
        assert self.maintainer is not None, "it has computed the earlier rows"
        changes = {name: self._inputs[name].change(before[name].snapshot, state.snapshot, shared) for name, state in after.items()}
        changed_count = sum(change.changed_count for change in changes.values())
        self.change_count += changed_count
        if not changed_count and not self.maintainer.is_due(now_ms):
            return
        result = self.maintainer.advance(changes, now_ms)
        if isinstance(result, Changed):
            writer.apply(result.changes, now_ms)
        else:
            writer.replace(self.cancellation.paced(result.batches), now_ms)

    def _recompute(self, writer: ViewWriter, inputs: Mapping[str, TableState], now_ms: int) -> None:
        settings = self._settings
        if self.maintainer is None:
            scratch = self._open_directory(scratch_key(settings.key))
            self.maintainer = Maintainer(
                settings.plan, settings.functions(), directory=scratch.path, log=settings.log, pacer=self.cancellation, user=settings.user
            )
            sources = {step.source.name: step.source for step in read_steps(settings.plan)}
            self._inputs = {name: ViewInput(source, self._used[name]) for name, source in sources.items()}
        self.change_count += sum(state.snapshot.row_count for state in inputs.values())
        relations = {name: self._inputs[name].relation(state.snapshot) for name, state in inputs.items()}
        writer.replace(self.cancellation.paced(self.maintainer.recompute(relations, now_ms).batches), now_ms)

    def tidy(self, sink: Source) -> TableSnapshot:
        """Give the stored rows this definition, and the indexes that have been built."""
        writer = self._open_writer(sink)
        if writer.has_index_changes:
            writer.commit_indexes()
        return writer.snapshot

    def load(self, sink: Source, pages: Iterable[Sequence[tuple[Row, Row | None, int]]]) -> TableSnapshot:
        """Replace the rows with those of the view's topic."""
        writer = self._open_writer(sink)
        writer.discard()
        try:
            for page in self.cancellation.paced(pages):
                writer.write(page)
        except BaseException:
            # An upkeep job must not find a part of the rows.
            writer.discard()
            raise
        return writer.snapshot

    def discard(self) -> None:
        if self.writer is not None:
            self.writer.discard()

    def _open_writer(self, sink: Source) -> ViewWriter:
        settings, writer = self._settings, self.writer
        if writer is None:
            step, directory = settings.plan.steps[-1], self._open_directory(settings.key)
            assert isinstance(step, ResultStep), "it ends each plan"
            writer = ViewWriter(sink, step, directory, settings.directories.index_builder)
            note = writer.load()
            self.checkpoint = None if note is None else (writer.snapshot, note)
            # It would keep rows on the disk that have been erased since.
            directory.remove_checkpoint()
            self.writer = writer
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
        self.maintainer = self.writer = self.checkpoint = None

    def close(self, note: bytes | None) -> None:
        """With a note, the rows stay on the disk for the next process."""
        if self.writer is not None and note is not None:
            with suppress(SqlError):
                self.writer.save(note)
        self.stop()
        while self.directories:
            key, directory = self.directories.popitem()
            self._settings.directories.close(key, directory, keeps_files=note is not None and key == self._settings.key)


def _table_findings(state: TableState, used: frozenset[str]) -> list[Finding]:
    """Raises IncompleteChange if the table's rows would be meaningless."""
    if state.snapshot.source.view is not None or state.is_faultless:
        return []
    run = Run()
    state.report(used, run)
    risks = {finding.text: finding for finding in state.findings}
    return [risks.get(text, Finding(text, INCOMPLETE)) for text in run.warnings()]
