"""A circuit view as a persistent query of this server. Its circuit and its publication do the work, so it needs no task of its own."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Final, final

from odradek.sql.engines.columnar.block_files import BlockFile
from odradek.sql.engines.views.problems import faults_of
from odradek.sql.faults import INCOMPLETE, Finding, IncompleteResult
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.runtime.circuits.circuits import Circuits
from odradek.sql.runtime.running.circuit_progress import CircuitProgress
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.view_progress import BEHIND_S
from odradek.sql.runtime.running.view_usage import ViewUsage, directory_bytes
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment

_RECOVERY_POLL_S: Final = 0.1
# How long a read waits for a view that has no rows since the server's start.
RESTART_WAIT_S: Final = 5.0


@final
class CircuitRunner(Runner):
    is_in_circuit = True
    view: CircuitProgress

    def __init__(
        self,
        services: Services,
        circuits: Circuits,
        database: DatabaseSource,
        deployment: Deployment,
        is_paused: Callable[[], bool],
        *,
        is_embedded: bool,
    ) -> None:
        super().__init__(services, deployment, is_paused)
        self.circuit, self.publication, self.view_output = circuits.add(database, deployment)
        self.member = member = self.view_output.view
        self.view = CircuitProgress(services.cluster, database, self.circuit, self.publication, self.view_output)
        # Its first read waits for a version anyway.
        self.is_warm = not member.is_remote
        self._circuits, self._is_embedded = circuits, is_embedded
        self._failed_s = 0.0
        self._started_s = services.loop.time()
        # An embedded engine computes a view only for a statement, which therefore has to wait.
        self._predates_server = circuits.is_starting and not is_embedded
        # An engine that cannot enforce the ACLs has to learn first whether a server does.
        self._checks_owner = deployment.record.owner is not None and not member.is_remote
        member.check_owner, member.on_failure = self._update_denial, self._on_failure

    @property
    def has_failed(self) -> bool:
        return self.member.failure is not None or self.view_output.failure is not None

    @property
    def runs_elsewhere(self) -> bool:
        return self._is_embedded and bool(self.publication.servers)

    @property
    def reports_status(self) -> bool:
        return self.publication.is_elected and self.view_output.is_checked

    @property
    def has_joined(self) -> bool:
        return self.publication.is_checked and self.publication.member_count > 0

    @property
    def has_taken_over(self) -> bool:
        """Whether the view's own topic has got a result of the circuit."""
        return self.member.is_live and self.member.was_published and self.view_output.is_checked and self.view_output.failure is None

    def _update_denial(self) -> None:
        self._checks_owner |= self.member.is_remote and self.publication.is_checked
        super().check_owner()
        self.member.denial = self.denial

    def check_owner(self) -> None:
        denial = self.member.denial
        self._update_denial()
        if self.denial != denial:
            self.circuit.wake()

    def _on_failure(self, error: Exception) -> None:
        self._failed_s = self._services.loop.time()
        self._report_failure(error, str(error) or repr(error))

    def follow_rename(self, deployment: Deployment) -> None:
        self.deployment = deployment

    def stop(self) -> None:
        if not self._stopping.is_set():
            self._circuits.remove(self.member)
        super().stop()

    async def run(self) -> None:
        try:
            if self._checks_owner and self._missing_permissions():
                # Another server may have authorized the query with newer ACLs.
                await self._services.access.refresh()
                self.check_owner()
        finally:
            await self._stopping.wait()
            await self._circuits.close_view(self.publication, self.view_output)

    async def recover(self, since_s: float) -> bool:
        if self.member.is_remote and not self.publication.is_checked:
            await self.publication.wait_until(self.view_output, lambda: self.publication.is_checked)
            self.check_owner()
        if self.has_failed and self._failed_s < since_s:
            self.circuit.retry(self.member)
            self.publication.retry(self.view_output)
        while self.has_failed and self._failed_s < since_s and self.member.lasting_obstacle() is None and not self._stopping.is_set():
            await asyncio.sleep(_RECOVERY_POLL_S)
        return self.is_active

    async def catch_up(self, *, awaits_topic: bool) -> None:
        """Wait until the view has the records that exist now, unless it cannot advance."""

        async def pause() -> bool:
            if self.member.is_remote:
                self.check_owner()
            return self.is_active

        if awaits_topic or self.member.is_remote:
            await self.view.catch_up(pause)
        else:
            await self.view.compute(lambda: not self._stopping.is_set())

    async def await_earlier_rows(self) -> bool:
        """Wait briefly for a view that had rows before this server started. Raises IncompleteResult with the progress.

        Return False if the reader has to wait for a backfill instead, or can get the error of a failed view from a refresh.
        """
        if not self._predates_server:
            return False
        clock, output = self._services.loop.time, self.view_output
        deadline_s = clock() + RESTART_WAIT_S
        while self.member.state is None:
            was_never_published = output.is_position_known and output.own_position is None
            if was_never_published or self.has_failed or not self.view.is_backfilling or self._stopping.is_set():
                return False
            if clock() >= deadline_s:
                raise IncompleteResult(self._restart_progress())
            await self.circuit.changed(_RECOVERY_POLL_S)
        return True

    def _restart_progress(self) -> str:
        member, views = self.member, self.circuit.views
        elapsed_s = self._services.loop.time() - self._started_s
        ready_count = sum(view.state is not None for view in views)
        return (
            f"The view {member.name} has no rows on this server yet, because {member.obstacle()}. "
            f"The server started {elapsed_s:.0f} s ago, and {ready_count} of the source's {len(views)} views have rows. "
            f"Run the query again, or wait with REFRESH MATERIALIZED VIEW {quoted_if_needed(member.name)}."
        )

    async def await_stopped_output(self, is_wanted: Callable[[], bool]) -> None:
        """Wait until its publisher has applied the commands so far, and has stopped for a replacement."""
        output, count = self.view_output, self._services.state.command_count

        def has_stopped() -> bool:
            position = output.own_position
            return not is_wanted() or (position is not None and (position.stopped_at or 0) >= count)

        await self.publication.wait_until(output, has_stopped)

    async def leads_replacement(self) -> bool:
        return self.publication.is_elected and self.is_active and self.view_output.own_position is not None

    async def update_warnings(self) -> None:
        self.warnings = self._warnings()

    def _warnings(self) -> list[str]:
        view, found = self.view, [*self.view.problems, *self._retyped_inputs()]
        if self._is_paused() or self.denial is not None:
            return found
        advice = f"REFRESH MATERIALIZED VIEW {quoted_if_needed(view.name)} waits until it has caught up."
        if view.is_backfilling:
            return [f"the view is still backfilling, so it may not show the latest commit. {advice}", *found]
        obstacle = None if self.member.is_stopped else self.member.lasting_obstacle()
        if obstacle is not None:
            return [f"the view does not advance, because {obstacle}.", *found]
        if view.is_behind:
            return [f"the view has not caught up for more than {BEHIND_S:g} s, because {self._cause_of_delay()}. {advice}", *found]
        return found

    def _cause_of_delay(self) -> str:
        if self.member.frame is self.circuit.front:
            return f"its tables wait for {self.circuit.follower.obstacle()}"
        return self.member.obstacle()

    async def faults(self, since_s: float = math.inf) -> list[Finding]:
        counts = self.view.counts
        found = self._stop_faults(has_failed=self.member.failure is not None) + (faults_of(counts) if counts else [])
        found += [finding for finding in self.member.table_findings if finding.sqlstate is not None]
        return found + [Finding(text, INCOMPLETE) for text in self._retyped_inputs()]

    def _retyped_inputs(self) -> list[str]:
        mismatch = self.member.mismatch
        of_values = [] if mismatch is None else [f"the view no longer follows its input: {mismatch.rstrip('.')}. {self.remedy()}"]
        return super()._retyped_inputs() or of_values

    def evidence(self) -> object | None:
        """Each small read calls this, which keeps the view awake."""
        member = self.member
        if not self.circuit.note_read([member]):
            return None
        if self.has_failed or self.view.is_backfilling or member.is_remote or member.is_outdated or member.mismatch:
            return None
        return self.denial, dict(self.view.counts), tuple(member.table_findings), tuple(self.warnings)

    def usage(self) -> ViewUsage:
        directories = list(self.member.work.directories.values())
        # A small block stays in memory until the server stops.
        state = self.member.state
        blocks = () if state is None else state.snapshot.blocks
        held_bytes = sum(block.size_bytes for block in blocks if not isinstance(block.content, BlockFile))
        return ViewUsage(self.member.cpu_s, sum(directory_bytes(directory.path) for directory in directories) + held_bytes)

    def detachment(self) -> str | None:
        """Why the view is at an earlier commit than its source, if it is."""
        member = self.member
        if member.is_remote or self.circuit.is_attached(member):
            return None
        return member.lasting_obstacle() if member.has_rested else member.obstacle()
