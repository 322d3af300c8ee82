"""Lets a small read skip the waits of `ReadCheck`, but none of its findings.

An ordinary read that found no fault leaves a *clearance* for its tables, with the warnings that it found. The clearance holds while
everything that those checks have read is unchanged, which each read compares, and at most until they would refresh it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Sequence
from typing import Final, NamedTuple, final

from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.results import Rows
from odradek.sql.runtime.followed.session_versions import SessionVersions
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import CATCH_UP_MS, SqlSettings
from odradek.sql.serving.reads.database_reads import DatabaseReads
from odradek.sql.serving.reads.local_table import LocalTable
from odradek.sql.serving.reads.plans import ReadPlan
from odradek.sql.serving.reads.query_warnings import QueryWarnings
from odradek.sql.serving.reads.read_check import ReadCheck
from odradek.sql.serving.reads.tables import Tables
from odradek.sql.serving.reads.versions_at_hand import VersionsAtHand
from odradek.web.access.caller import Caller

_CLEARANCES_MAX: Final = 1_024


class Clearance(NamedTuple):
    evidence: object
    warnings: Sequence[str]
    stores: dict[str, LocalTable]
    # The followed tables and the circuit views of each source.
    followed: Sequence[tuple[DatabaseSource, Sequence[Source]]]


_WITHOUT_SOURCES: Final = Clearance((), (), {}, ())


@final
class Clearances:
    def __init__(
        self, services: Services, queries: PersistentQueries, tables: Tables, warnings: QueryWarnings, databases: DatabaseReads
    ) -> None:
        self._services = services
        self._queries = queries
        self._versions = VersionsAtHand(queries, wall_clock_ms)
        self._tables = tables
        self._warnings = warnings
        self._databases = databases
        self._state = services.state
        self._clearances: dict[Hashable, Clearance] = {}

    def forget_outdated(self) -> None:
        if self._state is not self._services.state:
            self._state, self._clearances = self._services.state, {}

    def find(self, names: tuple[str, ...], settings: SqlSettings, permissions: Permissions) -> Clearance | None:
        """Return the clearance of the sources with these sorted names, if it still holds. It does not cover a session's own writes."""
        if not names:
            return _WITHOUT_SOURCES
        clearance = self._clearances.get(_key(names, settings, permissions))
        if clearance is None or self._state is not self._services.state:
            return None
        evidence = self._evidence(names, permissions.caller if clearance.warnings else None)
        return clearance if evidence == clearance.evidence else None

    def tables_of(
        self, clearance: Clearance, session: SessionVersions, *, needs_latest: bool
    ) -> dict[str, LocalTable | TableSnapshot] | None:
        """Return None unless each source has a version for the session in which its tables have no fault. Raises SqlError."""
        tables: dict[str, LocalTable | TableSnapshot] = {**clearance.stores}
        for database, sources in clearance.followed:
            follower = self._services.followers.of(database)
            version = self._versions.find(database, follower, sources, session, needs_latest=needs_latest)
            if version is None:
                return None
            for source in sources:
                state = None if source.name in version.detached else version.tables.get(source.name)
                if state is None or state.snapshot.source is not source or not (version.has(source.name, None) and state.is_faultless):
                    return None
                tables[source.name] = state.snapshot
            session.keep(follower, version)
        return tables

    async def checked(self, rows: Rows, check: ReadCheck, plan: ReadPlan, settings: SqlSettings, permissions: Permissions) -> Rows:
        """Attach the checks to the complete result of an ordinary read, and renew its clearance if they find no fault."""
        self.forget_outdated()
        clearances, names, caller = self._clearances, plan.names, permissions.caller
        is_current = all(self._state.catalog.sources.get(source.name) is source for source in plan.sources)
        needs_latest = settings[CATCH_UP_MS] > 0
        if needs_latest or not (names and is_current and plan.is_light) or self.find(names, settings, permissions) is not None:
            return await check.attach(rows)
        key, evidence, renewed = _key(names, settings, permissions), self._evidence(names, caller), None
        try:
            await check.attach(rows)
            if evidence is not None and check.lasting_warnings is not None:
                renewed = await self._new_clearance(plan, check.lasting_warnings, caller)
            if evidence != self._evidence(names, caller):
                renewed = None
        finally:
            clearances.pop(key, None)
            if renewed is not None:
                clearances[key] = renewed
            if len(clearances) > _CLEARANCES_MAX:
                del clearances[next(iter(clearances))]
        return rows

    async def _new_clearance(self, plan: ReadPlan, warnings: Sequence[str], caller: Caller) -> Clearance | None:
        """A captured table is cleared only if all its columns can be read."""
        stores = {}
        followed: defaultdict[str, list[Source]] = defaultdict(list)
        databases = self._services.state.catalog.databases
        for source in plan.sources:
            database = None if source.view is None else self._queries.circuits.serving(source.name)
            if database is not None:
                followed[database.name].append(source)
            elif source.upstream is None:
                table = await self._tables.local(source)
                if table is None:
                    return None
                stores[source.name] = table
            else:
                watch = self._databases.watch([source.name], caller, None)
                if watch is None or await watch.findings(is_push=False):
                    return None
                followed[source.upstream.database].append(source)
        by_source = [(databases[name], sources) for name, sources in followed.items()]
        return Clearance(self._evidence(plan.names, caller if warnings else None), warnings, stores, by_source)

    def _evidence(self, names: Sequence[str], reader: Caller | None) -> list[object] | None:
        """The text of a warning also depends on what its `reader` may see."""
        found: list[object] = []
        for name in names:
            of_queries = self._warnings.evidence(name)
            if of_queries is None:
                return None
            found += of_queries
            if self._state.catalog.databases:
                found += self._databases.evidence(name)
        if reader is not None and reader.has_acls:
            found += self._warnings.visibility(names, reader)
        return found


def _key(names: tuple[str, ...], settings: SqlSettings, permissions: Permissions) -> Hashable:
    """A read-only user must not read a topic that can contain secrets, which only an ordinary read finds out."""
    caller = permissions.caller
    return names, settings, caller.principal if caller.has_acls else permissions.is_read_only
