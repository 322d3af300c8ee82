"""Decides whether what is known about a query's sources fails the query or only warns its reader."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from functools import partial
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.faults import Finding, mixed_commits, reject_faults
from odradek.sql.results import Rows
from odradek.sql.runtime.circuits.circuit import ReturnDeadline
from odradek.sql.runtime.server.permissions import Reads
from odradek.sql.runtime.server.settings import ALLOW_INCOMPLETE, CATCH_UP_MS, OWN_WRITES, SqlSettings
from odradek.sql.runtime.server.visibility import reads_all
from odradek.sql.serving.reads.bound_queries import UsedColumns
from odradek.sql.serving.reads.database_reads import DatabaseReads
from odradek.sql.serving.reads.query_warnings import QueryWarnings

_NOT_SUPPORTED: Final = "0A000"


@final
class ReadCheck:
    """The methods raise IncompleteResult. A fault can appear or end during a read, so the sources are checked before and after it."""

    def __init__(
        self,
        warnings: QueryWarnings,
        databases: DatabaseReads,
        sources: Sequence[str],
        settings: SqlSettings,
        reads: Reads,
        used: UsedColumns | None = None,
    ) -> None:
        is_strict = settings.dialect.is_standard or warnings.staleness_limit_ms(sources) is not None
        self.rejects_faults = is_strict and not settings[ALLOW_INCOMPLETE]
        self._warnings, self._sources, self._reads = warnings, sources, reads
        self._caller = reads.permissions.caller
        self._needs_latest = settings[CATCH_UP_MS] > 0 or settings[OWN_WRITES]
        self._needs_own_writes = settings[OWN_WRITES]
        self._allows_mixed_commits = settings.allows_mixed_commits
        self._found: list[Finding] = []
        # When the check before the read has passed, on the loop's clock.
        self._checked_s = math.inf
        # After `attach`, the warnings that any read of these sources would get now. None if there is a fault, or this read had to wait.
        self.lasting_warnings: list[str] | None = None
        self.watch = databases.watch(sources, self._caller, used)
        self.return_deadline = ReturnDeadline()

    def add(self, findings: Sequence[Finding]) -> None:
        self._found += findings

    async def before_read(self) -> None:
        await self._warnings.wake_views(self._sources, self.return_deadline)
        if self.rejects_faults:
            await self._warnings.await_stale_views(self._sources)
        await self._warnings.refresh(self._sources, self._undeclared(), force=self._needs_latest)
        if self.rejects_faults:
            reject_faults([*await self._current(), *self._found])
            self._checked_s = asyncio.get_running_loop().time()

    async def attach(self, rows: Rows) -> Rows:
        """Give a result the findings so far, and let it report later ones."""
        rows.rejects_faults = self.rejects_faults
        try:
            if self._needs_own_writes:
                await self._check_barriers()
            rows.report(self._found)
            await self._verify(rows)
        except BaseException:
            await rows.close()
            raise
        if rows.complete is None:
            rows.verify = partial(self._verify, rows)
        return rows

    async def _check_barriers(self) -> None:
        """Only the tables of CREATE SOURCE have a barrier. A query knows its undeclared topics only once it has been planned."""
        topics = await self._warnings.captured_without_barrier(self._sources, self._reads.topics)
        if not topics:
            return
        what = f"the topic {topics[0]}" if reads_all(self._caller, topics[:1]) else "a topic that feeds it"
        error = SqlError(
            f"The query cannot wait for the latest writes: {what} has the changes of a database, but is not read as a table of a source.",
            hint=f"Follow the database with CREATE SOURCE, and read its tables. Or set {OWN_WRITES.name} to false.",
        )
        error.sqlstate = _NOT_SUPPORTED
        raise error

    def _undeclared(self) -> list[str]:
        """A query knows these topics only once it has been planned."""
        return self._warnings.undeclared(self._sources, self._reads.topics)

    async def _current(self, *, is_push: bool = False) -> list[Finding]:
        faults = [] if self.watch is None else await self.watch.findings(is_push=is_push)
        if self.rejects_faults:
            # A push query reads a view's topic, which gets no wrong rows.
            since_s = math.inf if is_push else self._checked_s
            faults += await self._warnings.faults(self._sources, self._caller, self._undeclared(), since_s)
        return faults + await self._warnings.of_origins(self._sources, self._reads.topics, self._caller)

    async def _verify(self, rows: Rows) -> None:
        undeclared = self._undeclared()
        if rows.is_push or undeclared:
            await self._warnings.refresh(self._sources, undeclared)
        of_queries = self._warnings.of_sources(self._sources, self._caller, undeclared)
        current = await self._current(is_push=rows.is_push)
        if not rows.is_push:
            apart = self._warnings.of_combination(self._sources, self._reads.undeclared)
            current += [mixed_commits(text, is_allowed=self._allows_mixed_commits) for text in apart]
        # The tasks of a query also report the status of their sources, but later.
        found = [finding for finding in current if self.rejects_faults or not any(finding.text in text for text in of_queries)]
        rows.report([*map(Finding, of_queries), *found])
        is_lasting = not self._found and all(finding.sqlstate is None for finding in found)
        self.lasting_warnings = [*of_queries, *(finding.text for finding in found)] if is_lasting else None
