"""The circuits and the publications of one engine. Each exists while it has a view."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any, Final, final

from odradek.base.errors import OdradekError
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.circuits.checkpoint_turns import CheckpointTurns
from odradek.sql.runtime.circuits.circuit import Circuit
from odradek.sql.runtime.circuits.circuit_view import CircuitView, directory_key
from odradek.sql.runtime.circuits.election import servers_among
from odradek.sql.runtime.circuits.membership import circuit_of, runs_in_circuit
from odradek.sql.runtime.circuits.publication import Publication, publication_group
from odradek.sql.runtime.circuits.threads import Threads
from odradek.sql.runtime.circuits.view_output import ViewOutput
from odradek.sql.runtime.circuits.view_work import ViewWork
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.followed.table_directories import TableDirectories
from odradek.sql.runtime.followed.versions import PIN_MS_MAX
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment, State
from odradek.streams.assignment.task_id import HostInfo

# A view that keeps its files may finish its job within this time. Cancelling the job leaves only its previous checkpoint.
_JOB_GRACE_S: Final = 1.0
# A view that stops gets this long to end its job. After that, its files stay until the next start.
_JOB_END_S: Final = 3.0
_POLL_S: Final = 0.02


@final
class Circuits:
    """Call the methods in the event loop. The engine sets `directories` and `keeps_files` before it adds a view."""

    def __init__(self, services: Services, catalogs: SourceCatalogs, endpoint: HostInfo | None) -> None:
        self.directories: TableDirectories
        self.keeps_files = False
        # Whether the engine is still adding the views that existed before its start.
        self.is_starting = True
        # By group.
        self.publications: dict[str, Publication] = {}
        self._services, self._catalogs, self._endpoint = services, catalogs, endpoint
        self._threads = Threads()
        self._turns = CheckpointTurns(self._threads, services.loop.time)
        # By the id of the source.
        self._circuits: dict[str, Circuit] = {}
        self._views: dict[CircuitView, tuple[DatabaseSource, Publication]] = {}
        self._defined: State | None = None
        # Statements may still read the rows of a replaced view. Each file is deleted with its last reader, and the rest by this timer.
        self._replaced: dict[ViewWork, asyncio.TimerHandle] = {}
        self._closing: set[asyncio.Task[None]] = set()

    def serving(self, view_name: str) -> DatabaseSource | None:
        """The source whose circuit has this view's rows in this engine, if any."""
        state = self._services.state
        database, query = runs_in_circuit(state.catalog, view_name), state.catalog.materializing(view_name)
        if database is None or query is None:
            return None
        owner = state.deployments[query.id].record.owner
        return database if owner is None or self._services.access.has_acls else None

    def find(self, database: DatabaseSource) -> Circuit | None:
        return self._circuits.get(database.id)

    def of(self, database: DatabaseSource) -> Circuit:
        """An embedded engine must have demanded a view. Raises SqlError."""
        circuit = self._circuits.get(database.id)
        if circuit is None:
            raise SqlError(f"The views of the source {database.name} were dropped, or the server is stopping.")
        return circuit

    def add(self, database: DatabaseSource, deployment: Deployment) -> tuple[Circuit, Publication, ViewOutput]:
        """Call `define` afterwards."""
        services = self._services
        self._turns.is_enabled = self.keeps_files
        if database.id not in self._circuits:
            self._circuits[database.id] = Circuit(services, database, self._catalogs.of(database), self._threads)
        circuit, group = self._circuits[database.id], publication_group(services, database, deployment)
        if group not in self.publications:
            self.publications[group] = Publication(services, circuit, self._threads, self._turns, database, deployment, self._endpoint)
        view, publication = CircuitView(services, deployment, self.directories), self.publications[group]
        self._views[view], self._defined = (database, publication), None
        return circuit, publication, publication.add(view)

    def remove(self, view: CircuitView) -> None:
        """Call `define` afterwards, and then `close_view`."""
        self._views.pop(view)[1].remove(view)
        if not self._is_kept(view):
            view.work.cancellation.cancel()
        self._defined = None

    def _is_kept(self, view: CircuitView) -> bool:
        current = self._services.state.deployments.get(view.id)
        return self.keeps_files and current is not None and directory_key(current) == directory_key(view.deployment)

    def define(self, *, is_closing: bool = False) -> None:
        """Follow the commands, and the views that were added or removed."""
        state = self._services.state
        self.is_starting = False
        if state is self._defined:
            return
        self._defined = state
        for group in [group for group, publication in self.publications.items() if not publication.outputs]:
            self._close_later(self.publications.pop(group).close(is_dropped=not is_closing and self._services.failure is None))
        for source_id, circuit in list(self._circuits.items()):
            views = {view: database for view, (database, _) in self._views.items() if database.id == source_id}
            if views:
                circuit.define(state.catalog.databases[next(iter(views.values())).name], views)
            else:
                del self._circuits[source_id]
                self._close_later(circuit.close())

    def _close_later(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work, name="close a part of a circuit")
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)

    async def close_view(self, publication: Publication, output: ViewOutput) -> None:
        """Return when a removed view writes nothing any more. Unless it was dropped, it is saved for the next process."""
        view, services = output.view, self._services
        grace_end_s = services.loop.time() + _JOB_GRACE_S
        await publication.finish([output])
        deadline_s = services.loop.time() + _JOB_END_S
        while view.is_busy and services.loop.time() < deadline_s:
            if services.loop.time() > grace_end_s:
                view.work.cancellation.cancel()
            await asyncio.sleep(_POLL_S)
        current, sources = services.state.deployments.get(view.id), services.state.catalog.sources.values()
        is_kept = self._is_kept(view)
        is_replaced = current is None and any(
            source.topic == view.sink.topic or view.sink.topic in source.other_topics for source in sources
        )
        if view.is_busy:
            view.work.cancellation.cancel()
            view.on_job_end = lambda: view.work.close(keeps_checkpoint=is_kept)
        elif is_replaced:
            view.work.stop()
            self._replaced[view.work] = services.loop.call_later(PIN_MS_MAX / 1_000, self._close_replaced, view.work)
        else:
            if is_kept:
                self._turns.save_at_stop(output)
            view.work.close(keeps_checkpoint=is_kept)
        view.release()
        view.state = view.reopened = None
        output.result = output.published = output.outdated = output.unshown = output.rejected = None

    def _close_replaced(self, work: ViewWork) -> None:
        self._replaced.pop(work).cancel()
        work.close()

    async def remove_unused_files(self) -> None:
        """Those of the views that were dropped while this server was down."""
        state = self._services.state
        keys = [directory_key(deployment) for deployment in state.deployments.values() if circuit_of(state.catalog, deployment.query)]
        # A view reports an unusable directory when it is opened.
        with suppress(OdradekError, OSError):
            await asyncio.to_thread(self.directories.remove_others, keys)

    async def servers(self) -> set[HostInfo]:
        """The servers that take part in a publication. Raises ClientError."""
        if not self.publications:
            return set()
        groups: Sequence[str] = list(self.publications)
        described = await self._services.cluster.admin.describe_groups(groups)
        return servers_among([member.client_id for group in described.done.values() for member in group.members])

    async def close(self) -> None:
        """Call this after all views were removed and closed."""
        if self._closing:
            await asyncio.wait(self._closing)
        for work in list(self._replaced):
            self._close_replaced(work)
        self._threads.close()
