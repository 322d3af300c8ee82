"""The Connect requests for the connector of one database source."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from http import HTTPStatus
from typing import Final, NamedTuple, final

from odradek.changes.source_config import (
    CATALOG_DEFAULTS,
    PUBLISH_DEFAULTS,
    column_patterns,
    missing_column_problem,
    with_lifelong_settings,
)
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.syntax.statements import CreateDatabaseSource
from odradek.sql.runtime.server.errors import ConnectFailed, Unavailable
from odradek.sql.runtime.server.managed_connector import Deletion, ManagedConnector, hiding_secrets, sentences
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.sqlstates import UNREADABLE_TABLE

_PASSWORD_SETTINGS: Final = ("database.password", "tls.key.password")
# A stored password must never reach another server, or be used for another user.
_LOGIN_SETTINGS: Final = ("database.hostname", "database.port", "database.other.hosts", "database.hostaddr", "database.user")
# A worker gives a task 5 seconds to stop by default, and checks an abandoned one every 5 seconds.
APPLIED_S_MAX: Final = 15.0
_POLL_S: Final = 0.05


class Prerequisites(NamedTuple):
    """`tables` has the collections that the source would capture."""

    tables: list[str]
    warnings: list[str]
    # What the source would change for the application and its DBA.
    effects: list[str]


@final
class SourceConnector(ManagedConnector):
    def __init__(self, database: DatabaseSource, settings: SqlSettings, permissions: Permissions) -> None:
        super().__init__(database.connector, "source", settings, permissions)
        self._database = database

    def wanted_config(self, statement: CreateDatabaseSource, current: dict[str, str] | None) -> dict[str, str]:
        """A statement without a password keeps the current one of the same user and server, so that an export applies unchanged."""
        config = self._database.connector_config(statement.password, statement.key_password)
        if current is not None:
            config = with_lifelong_settings(config, current)
        if self._database.publishes_defaults:
            config.pop(PUBLISH_DEFAULTS, None)
        elif self._database.publishes_defaults is not None:
            config |= {CATALOG_DEFAULTS: "true", PUBLISH_DEFAULTS: "false"}
        if current is None or any(current.get(name) != config.get(name) for name in _LOGIN_SETTINGS):
            return config
        return {name: current[name] for name in _PASSWORD_SETTINGS if name in current} | config

    async def check(self, config: dict[str, str], current: dict[str, str] | None) -> Prerequisites:
        """Check the database, and change nothing."""
        with hiding_secrets(config):
            path = ("connector-plugins", config["connector.class"], "config", "check")
            found = await self._connect.call("check the database", "POST", *path, body=config)
            # A name that the source has already is not a typo. A migration has outdated it.
            outdated = set(map(missing_column_problem, column_patterns(current or {})))
            problems = [item for item in found["problems"] if item["problem"] not in outdated]
            warnings = [*found["warnings"], *(item for item in found["problems"] if item["problem"] in outdated)]
            if problems:
                message = f"The source {self._database.name} cannot follow its database: " + "\n".join(item["problem"] for item in problems)
                hint = "\n".join(item["remedy"] for item in problems if item["remedy"])
                raise SqlError(message, hint=hint or None, sqlstate=UNREADABLE_TABLE if found.get("has_unreadable_tables") else None)
        listed = [f"{schema}.{table}" for schema, table in self._database.selection or ()]
        if missing := [collection for collection in listed if collection not in found["tables"]]:
            hint = "Quote a name that has upper-case letters, and put the schema before a table outside the default one."
            raise SqlError(f"The database has no table {', '.join(missing)} that its user can see.", hint=hint)
        return Prerequisites(found["tables"], sentences(warnings), sentences(found.get("effects", [])))

    async def await_earlier_tasks(self) -> list[str]:
        """Wait until no task with an earlier configuration can write. Return a warning if Connect does not confirm that in time."""
        cause = "A task may be slow to stop, or its worker may be down."
        try:
            async with asyncio.timeout(APPLIED_S_MAX):
                while not (await self._call("query the source's connector", "GET", "applied")).get("applied"):
                    await asyncio.sleep(_POLL_S)
            return []
        except TimeoutError:
            pass
        except SqlError as error:
            cause = f"{error.message.rstrip('.')}."
        return [
            f"The definition of the source {self._database.name} is stored, but Connect has not confirmed that its earlier task has "
            f"stopped. That task can still publish newly excluded columns and removed tables. {cause} Check or restart the Connect "
            "worker, and repeat CREATE OR REPLACE SOURCE until it returns without this warning."
        ]

    async def purge(self, *, force: bool) -> Deletion | None:
        """Delete the connector and its objects in the database. Return None without a connector."""
        state, _ = await self.state()
        try:
            return await self.delete(force=force)
        except ConnectFailed as error:
            if error.status != HTTPStatus.BAD_GATEWAY:
                raise
            if state not in ("STOPPED", "PAUSED"):
                with suppress(SqlError):
                    await self._call("resume the source's connector", "PUT", "resume")
            hint = f"Retry when the database is reachable. If it is gone for good, run DROP SOURCE {self._database.name} [CASCADE] FORCE."
            raise Unavailable(error.message, hint=hint) from error


def changes_password(current: dict[str, str] | None, wanted: dict[str, str]) -> bool:
    return current is not None and any(current.get(name) != wanted.get(name) for name in _PASSWORD_SETTINGS)
