"""The JSON of SHOW SINKS and DESCRIBE SINK."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Final, NamedTuple, final

import msgspec

from odradek.base.sql_labels import sql_label
from odradek.changes.copy_status import CopyPhase, CopyStatus, TableCopyStatus
from odradek.config.redaction import HIDDEN
from odradek.sql.answers import Entity
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.sinks import Sink
from odradek.sql.language.syntax.sql_names import sql_name
from odradek.sql.runtime.ddl.sink_commands import find_sink
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.errors import ConnectFailed
from odradek.sql.runtime.server.managed_connector import connector_state
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.web.access.caller import principal_of

_REQUESTS_CONCURRENT_MAX: Final = 16


class _Condition(NamedTuple):
    state: str
    problem: str | None
    copy: CopyStatus | None = None


def _state_name(phase: str) -> str:
    """A source that follows its database is RUNNING too."""
    return "RUNNING" if phase == CopyPhase.STREAMING else phase.upper()


def _time_text(time_ms: int | None) -> str | None:
    return None if time_ms is None else f"{datetime.fromtimestamp(time_ms / 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}"


@final
class SinkStatus:
    """The methods raise SqlError."""

    def __init__(self, settings: SqlSettings, permissions: Permissions) -> None:
        self._permissions, self._state = permissions, permissions.visible()
        self._is_standard = settings.dialect.is_standard
        self._connect = Connectors(settings, permissions)
        self._requests = asyncio.Semaphore(_REQUESTS_CONCURRENT_MAX)

    async def show(self) -> Entity:
        sinks = [sink for _, sink in sorted(self._state.catalog.sinks.items())]
        conditions = await asyncio.gather(*map(self._condition, sinks))
        return {"@type": "sinks", "sinks": list(map(self._summary, sinks, conditions))}

    async def describe(self, name: str) -> Entity:
        sink = find_sink(name, self._state.catalog)
        condition = await self._condition(sink)
        tables = [self._table(table) for table in (condition.copy.tables if condition.copy else ())]
        return {"@type": "sink", "sink": self._summary(sink, condition) | {"statement": sink.statement, "tables": tables}}

    def _summary(self, sink: Sink, condition: _Condition) -> Entity:
        copy = condition.copy
        staleness_s = None if copy is None else copy.staleness_seconds
        return {
            "name": sink.name,
            "relation": sink.relation,
            "relationKind": sink.kind,
            "url": sink.url,
            "connector": sink.connector,
            "owner": principal_of(self._state.sink_owners.get(sink.name)),
            "state": condition.state,
            "stalenessSeconds": None if staleness_s is None else round(staleness_s, 1),
            "tableCount": None if copy is None else len(copy.tables),
            "lag": None if copy is None else sum(table.lag for table in copy.tables),
            "problem": condition.problem,
            "lastCheck": None if copy is None else _time_text(copy.checked_ms),
            "repairs": None if copy is None else sum(table.repairs for table in copy.tables),
        }

    def _table(self, table: TableCopyStatus) -> Entity:
        names = {"relation": table.relation, "topic": table.topic, "target": table.target, "lastCheck": _time_text(table.checked_ms)}
        return names | {
            "state": _state_name(table.phase),
            "lag": table.lag,
            "repairs": table.repairs,
            "problem": self._shown(table.problem),
        }

    def _shown(self, problem: str | None) -> str | None:
        """The worker has answered for the server's user, and a trace can quote any setting."""
        if not problem:
            return None
        return HIDDEN if self._permissions.is_read_only else problem

    async def _condition(self, sink: Sink) -> _Condition:
        name = sql_name(sink.name) if self._is_standard else sink.name
        if sink.problem is not None:
            # The reason is stored, and has the relation's stored name.
            reason = sink.problem.replace(sink.relation, sql_label(sink.relation) if self._is_standard else sink.relation, 1)
            return _Condition("DETACHED", f"It is no longer maintained, because {reason}. Run DROP SINK {name}.")
        path = ("connectors", sink.connector)
        try:
            async with self._requests:
                state, trace = connector_state(await self._connect.call("query the sink's connector", "GET", *path, "status"))
                copy = msgspec.convert(await self._connect.call("query the sink's copy", "GET", *path, "copy"), CopyStatus)
        except SqlError as error:
            if isinstance(error, ConnectFailed) and error.status == HTTPStatus.NOT_FOUND:
                return _Condition("INCOMPLETE", "The sink has no connector. Run its CREATE SINK again, or drop it.")
            return _Condition("UNKNOWN", f"{error.message} {error.hint or ''}".strip())

        if state == "RUNNING":
            return _Condition(_state_name(copy.phase), self._shown(copy.problem or trace), copy)
        if state == "FAILED":
            cause = (self._shown(trace or copy.problem) or "Its connector has failed").rstrip(".")
            return _Condition(state, f"{cause}. After fixing the cause, run RESUME SINK {name}.", copy)
        if state in ("PAUSED", "STOPPED"):
            return _Condition(state, f"The target is not updated. RESUME SINK {name} continues.", copy)
        return _Condition(state, self._shown(trace), copy)
