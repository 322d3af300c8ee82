"""Deletes the connectors of the sinks that a statement drops, directly or with CASCADE.

That happens before the command is written. So a sink never runs without being listed, and running the statement again completes it.
"""

from __future__ import annotations

import asyncio

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.sinks import Sink
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.managed_connector import ManagedConnector
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.runtime.server.state import State


async def delete_connectors(
    before: State, after: State, settings: SqlSettings, permissions: Permissions, *, force: bool, timeout_s: float
) -> list[str]:
    """Return warnings. Raises SqlError."""

    async def delete(sink: Sink) -> str | None:
        try:
            async with asyncio.timeout(timeout_s):
                deletion = await ManagedConnector(sink.connector, "sink", settings, permissions).delete()
        except (SqlError, TimeoutError) as error:
            reason = error.message if isinstance(error, SqlError) else f"Connect has not deleted its connector within {timeout_s:g} s"
            if force:
                return f"The connector {sink.connector} may still run. Delete it with `odradek connect delete`. {reason}"
            if isinstance(error, SqlError) and not isinstance(error, Unavailable):
                raise
            hint = f"Run the statement again. If that Connect cluster is gone for good, run DROP SINK {sink.name} FORCE."
            raise Unavailable(f"The sink {sink.name} cannot be dropped. {reason}", hint=hint) from error
        if deletion is None and permissions.caller.has_acls:
            return f"The sink {sink.name} had no connector that you can see. If {sink.connector} has another owner, it still runs."
        return None

    dropped = [sink for name, sink in before.catalog.sinks.items() if name not in after.catalog.sinks]
    warnings = []
    for result in await asyncio.gather(*map(delete, dropped), return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        if result is not None:
            warnings.append(result)
    return warnings
