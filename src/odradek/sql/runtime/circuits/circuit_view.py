"""One materialized view of a circuit, or one replacement: its definition, its latest result, and why it does not advance."""

from __future__ import annotations

import itertools
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, TypeVar, final

from odradek.changes.readability import Condition, table_condition
from odradek.sql.engines.columnar.column_copy import UnstorableValue
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.problems import faults_of
from odradek.sql.faults import Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.functions.registry import Functions
from odradek.sql.runtime.circuits.schedule import Frame, Member
from odradek.sql.runtime.circuits.view_checkpoint import History, Reopened, SavedResult
from odradek.sql.runtime.circuits.view_work import Computed, ViewWork, WorkSettings, used_columns
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog
from odradek.sql.runtime.ddl.view_migrations import is_outdated
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.followed.read_positions import ReadPosition
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.table_set import FollowedTable
from odradek.sql.runtime.followed.versions import TableState
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment, Phase, State

T = TypeVar("T")

_BUILD_NUMBERS: Final = itertools.count(1)
_DIFFERENT: Final = "a table that it reads differs from its database"
_OUTDATED: Final = "its inputs have changed, and it needs a new plan"


class _Table(NamedTuple):
    source: Source
    collection: str
    used: frozenset[str]


def directory_key(deployment: Deployment) -> str:
    return f"{deployment.application_id} {deployment.record.owner}"


@final
class CircuitView(Member):
    """The event loop owns it. `check_owner` updates `denial`, and `on_failure` receives each new error."""

    def __init__(self, services: Services, deployment: Deployment, directories: TableDirectories) -> None:
        super().__init__()
        self.id = deployment.query.id
        self.deployment = deployment
        self.plan = view_plan_of(deployment.query).view
        self.sink = view_plan_of(deployment.query).sink
        # The phase of the view's pending replacement, if it has one or is one.
        self.phase: Phase = "LIVE"
        # The views and the tables that feed it, directly or not.
        self.ancestors: list[CircuitView] = []
        self.table_names: set[str] = set()
        self.check_owner: Callable[[], None] = lambda: None
        self.on_failure: Callable[[Exception], None] = lambda _: None
        self.is_published_elsewhere: Callable[[], bool] = lambda: False
        self.denial: str | None = None
        # Whether this engine leaves the view to the servers, because it cannot enforce its owner's ACLs.
        self.is_remote = deployment.record.owner is not None and not services.access.owner(deployment.record.owner).has_acls
        # The error of its last job, and whether the next one has to wait.
        self.failure: Exception | None = None
        self.is_backing_off = False
        self.is_outdated = False
        # Why its plan could not read an input, although the catalog allows that.
        self.mismatch: str | None = None
        # Whether its rows are to be loaded from its topic, because it cannot compute any.
        self.needs_rows = False
        self.was_published = self.has_empty_topic = False
        # Whether its next job has to discard the stored rows first.
        self.is_damaged = False
        # Whether it has read its checkpoint, and what that had, until its output takes it.
        self.is_open = False
        self.reopened: Reopened | None = None
        self.is_saving = False
        # Whether this process has computed any of its rows, instead of only loading them.
        self._has_computed = False
        # It grows whenever its checkpoint becomes outdated.
        self.revision = 0
        # It is called after the removal of the view, once the view is no longer busy.
        self.on_job_end: Callable[[], None] = lambda: None
        self.problem_counts: Counter[str] = Counter()
        self.table_findings: Sequence[Finding] = ()
        # The clock of the last frame that has changed its rows.
        self.changed_ms = 0
        # What its rows are known to include. See `Frame`.
        self.read_position: ReadPosition | None = None
        self.checked_ms = 0
        # The number of the frame that gave `checked_ms`. A later one has a smaller time if the clock was set back.
        self._checked_number = 0
        self.complete_ms: int | None = None
        self.released_offsets = 0
        self.cpu_s = 0.0
        # How long its last change has taken.
        self.duration_s = 0.0
        self._services = services
        self._used = used_columns(self.plan)
        self._uses_clock = self.plan.uses_clock
        self._tables: dict[str, _Table] = {}
        self._views: dict[str, CircuitView] = {}
        self._catalog: SourceCatalog | None = None
        self._copies: Mapping[str, FollowedTable] = {}
        self._build_number = next(_BUILD_NUMBERS)
        settings = WorkSettings(
            key=directory_key(deployment),
            plan=self.plan,
            functions=self._functions,
            directories=directories,
            log=self.log_failure,
            user=deployment.record.owner or "",
        )
        self.work = ViewWork(settings)

    def _functions(self) -> Functions:
        return self._services.functions.with_settings(self.deployment.record.original_properties, self.plan.function_revision)

    def log_failure(self, failure: ProcessingFailure) -> None:
        """Any thread may call this."""
        self._services.processing_log.record_from_thread(self.id, failure)

    def measured(self, work: Callable[[], T]) -> T:
        """Do some of its work in this thread, and count the CPU time."""
        started_s = time.thread_time()
        try:
            return work()
        finally:
            self.cpu_s += time.thread_time() - started_s

    @property
    def name(self) -> str:
        return self.sink.name

    @property
    def is_busy(self) -> bool:
        return self.job is not None or self.is_saving

    @property
    def is_live(self) -> bool:
        return self.deployment.phase == "LIVE"

    @property
    def topic(self) -> str:
        """The one that it publishes to."""
        return self.sink.topic if self.is_live else self.deployment.staging_topic

    @property
    def uses_clock(self) -> bool:
        return self._uses_clock

    @property
    def tables(self) -> list[Source]:
        """Those that it reads itself."""
        return [table.source for table in self._tables.values()]

    def find_ancestors(self) -> None:
        """Call this after all views have been defined."""
        self.ancestors = found = list(dict.fromkeys(self._views.values()))
        for view in found:
            found += [parent for parent in dict.fromkeys(view._views.values()) if parent not in found]
        self.table_names = {table.name for view in (self, *found) for table in view.tables}

    def define(self, state: State, live: Mapping[str, CircuitView], catalog: SourceCatalog, copies: Mapping[str, FollowedTable]) -> None:
        """Follow a command. `live` has the views of the circuit by name."""
        self.deployment = deployment = state.deployments[self.id]
        plan, sources = view_plan_of(deployment.query), state.catalog.sources
        self.sink = sources[str(deployment.query.sink)] if self.is_live else plan.sink
        self.phase = state.phase_of(deployment.query.sink)
        self._catalog, self._copies, self._tables, self._views = catalog, copies, {}, {}
        for name, planned in plan.planned_inputs.items():
            current = sources.get(name)
            if planned.name not in self._used:
                continue
            if name in live:
                self._views[planned.name] = live[name]
            elif current is not None and current.upstream is not None and not current.upstream.problem:
                self._tables[planned.name] = _Table(current, current.upstream.collection, self._used[planned.name])
        self.parents, self.mismatch = list(self._views.values()), None
        self.is_outdated = len(self._tables) + len(self._views) < len(self._used) or is_outdated(deployment.query, state.catalog)

    @property
    def stop_reason(self) -> str | None:
        if self.denial is not None or self.is_remote:
            return "it is suspended"
        if self.deployment.is_paused:
            return "it is paused"
        if self.is_outdated or self.mismatch is not None:
            return _OUTDATED
        return "it has failed" if self.is_backing_off else None

    @property
    def is_stopped(self) -> bool:
        return self.stop_reason is not None

    @property
    def may_rest(self) -> bool:
        """Any server may have to check the result of a pending replacement.

        After a restart, the view first catches up. A read would wait for a resting view instead of getting its saved rows.
        """
        return self._has_computed and self.state is not None and self.phase == "LIVE" and self.is_published_elsewhere()

    @property
    def has_rested(self) -> bool:
        """Whether it may be at an earlier commit only because this server has not needed it."""
        return self.is_resting or self.is_returning

    @property
    def table_problem(self) -> str | None:
        """Why a table that it reads needs the help of a user."""
        if any(isinstance(failure, UnstorableValue | NoSpace) for failure in self._copy_failures()):
            return "the server cannot store its copy of a table that the view reads"
        return self._table_obstacle(Condition.DIFFERENT, _DIFFERENT)

    def _copy_failures(self) -> list[Exception]:
        copies = (self._copies.get(table.source.name) for table in self._tables.values())
        return [copy.failure for copy in copies if copy is not None and copy.failure is not None]

    def lasting_obstacle(self) -> str | None:
        """Why it will not advance without the help of a user, a retry or a new plan."""
        for view in (self, *self.ancestors):
            reason = view.stop_reason or view.table_problem
            if reason is not None:
                return reason if view is self else "a view that it reads has stopped"
        return None

    def obstacle(self) -> str:
        """Why it is not at the latest commit. It names no input, because a reader may be allowed to see only the view."""
        if (reason := self.lasting_obstacle()) is not None:
            return reason
        for view in (self, *self.ancestors):
            if view._copy_failures():
                return "the server cannot update its copy of a table that the view reads; the server's log has the reason"
            if reason := view._table_obstacle(Condition.SETTLING, "a table that it reads is being loaded or repaired"):
                return reason
        if self.inputs is None:
            return "it is catching up after a restart" if self.work.is_resumable else "it is being computed"
        if self.has_rested:
            return "it is catching up on this server, where it has not been read lately"
        return "it is slower than its source"

    def _table_obstacle(self, condition: Condition, reason: str) -> str | None:
        catalog = self._catalog
        if catalog is None or not catalog.is_listed:
            return None
        conditions = (table_condition(catalog.table(table.collection), table.used) for table in self._tables.values())
        return reason if condition in conditions else None

    def inputs_in(self, frame: Frame) -> Mapping[str, TableState] | None:
        if not self.is_open:
            return None
        inputs = {}
        for name, view in self._views.items():
            if view not in frame.results:
                return None
            inputs[name] = frame.results[view]
        for name, table in self._tables.items():
            state = frame.version.tables.get(table.source.name)
            if state is None or state.snapshot.source is not table.source or not frame.version.has(table.source.name, table.used):
                return None
            if self._catalog is None or self._catalog.has_undeclared_migration(table.collection, table.used):
                return None
            inputs[name] = state
        return inputs

    def is_due(self, now_ms: int) -> bool:
        maintainer = self.work.maintainer
        if not self._uses_clock or maintainer is None:
            return False
        # While another thread captures the state, or after that has failed, only a job may read it.
        return not (self.work.captured.is_set() and self.work.is_intact) or maintainer.is_due(now_ms)

    @property
    def needs_upkeep(self) -> bool:
        if self.state is None:
            return self.needs_rows
        writer = self.work.writer
        return self.state.snapshot.source is not self.sink or (writer is not None and writer.has_index_changes)

    def accept(self, computed: Computed, frame: Frame, inputs: Mapping[str, TableState]) -> None:
        """Enter a frame with the result of a job."""
        self.problem_counts, self.table_findings = computed.problem_counts, computed.table_findings
        own = [finding._replace(text=f"{self.id}: {finding.text}") for finding in self.faults()]
        inherited = [finding for state in inputs.values() if state.snapshot.source.view is not None for finding in state.findings]
        if self.state is None or self.state.snapshot is not computed.snapshot:
            self.changed_ms = frame.now_ms
        self.set_rows(computed.snapshot, tuple(dict.fromkeys([*inherited, *own])))
        self.inputs, self.failure, self.needs_rows = inputs, None, False
        self._has_computed = True
        self.revision += 1
        self.enter(frame)

    def show_saved_rows(self, rows: TableSnapshot, saved: SavedResult) -> None:
        """Until it has a result. The rows must include all that its topic has."""
        self.problem_counts, self.table_findings = Counter(saved.problem_counts), saved.table_findings
        self.read_position, self.checked_ms = saved.read_position or self.read_position, saved.checked_ms
        self.complete_ms = max(filter(None, (saved.complete_ms, self.complete_ms)), default=None)
        self.released_offsets = saved.progress.input_offsets
        self.set_rows(rows, tuple(saved.findings))

    def histories(self) -> list[History]:
        """Those of the tables behind its frame. It is empty without a frame, or if the copy of a table has been discarded since."""
        found = []
        for name in sorted(self.table_names):
            state = None if self.frame is None else self.frame.version.tables.get(name)
            stored = self._copies[name].stored if name in self._copies else None
            table_log = None if stored is None else stored.log
            if state is None or stored is None or table_log is None or stored.build_count != state.build_number:
                return []
            topic = state.snapshot.source.topic
            found += [History(topic, partition, *position) for partition, position in dict(table_log.state.histories).items()]
        return found

    def set_rows(self, snapshot: TableSnapshot, findings: Sequence[Finding]) -> None:
        """The state stays the same object if nothing has changed, so that the views that read it do no work."""
        if self.state is None or self.state.snapshot is not snapshot or self.state.findings != findings:
            self.state = TableState(snapshot, self._services.formats, findings, build_number=self._build_number)

    def note_coverage(self, front: Frame) -> None:
        """A view that has stopped does not become stale until its source has another transaction."""
        frame = self.frame
        if frame is not None and (frame.checked_ms >= self.checked_ms or (frame.checked_ms and frame.number >= self._checked_number)):
            self._checked_number = frame.number
            self.read_position, self.checked_ms, self.complete_ms = frame.read_position, frame.checked_ms, frame.complete_ms
        if self.read_position == front.read_position and self.state is not None and not self._uses_clock:
            self._checked_number, self.checked_ms, self.complete_ms = front.number, front.checked_ms, front.complete_ms

    def note_topic(self, read_position: ReadPosition, complete_ms: int | None) -> None:
        """Until it has computed any rows, it can only have those of its topic."""
        self.read_position, self.complete_ms = read_position, complete_ms

    def release(self) -> None:
        """Let go of its inputs, whose files it would otherwise keep. It then has to be recomputed."""
        if self.frame is not None:
            self.released_offsets = self.input_offsets(self.frame)
            self.revision += 1
        self.frame = self.inputs = None

    def discard(self) -> None:
        """Forget its rows, whose files are damaged. The views that read it are then recomputed too."""
        self.release()
        self.state, self.is_damaged, self._build_number = None, True, next(_BUILD_NUMBERS)

    def faults(self) -> list[Finding]:
        """Those of its latest result, apart from those of the views that it reads."""
        of_counts = faults_of(self.problem_counts) if self.problem_counts else []
        return of_counts + [finding for finding in self.table_findings if finding.sqlstate is not None]

    def input_offsets(self, frame: Frame) -> int:
        """A number that grows with each record of the tables behind it, and is the same on all servers."""
        states = filter(None, map(frame.version.tables.get, self.table_names))
        return sum(sum(state.snapshot.progress.record_ends.values()) for state in states)
