"""The Connect requests for the connector of one database source."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from typing import Any, Final, NamedTuple, final

from odradek.changes.source_config import (
    CATALOG_DEFAULTS,
    PUBLISH_DEFAULTS,
    column_patterns,
    missing_column_problem,
    with_lifelong_settings,
)
from odradek.config.redaction import HIDDEN, secrets_of
from odradek.sql.catalog.databases import DatabaseSource
from odradek.sql.errors import SqlError
from odradek.sql.server.connectors import Connectors
from odradek.sql.server.errors import ConnectFailed, Unavailable
from odradek.sql.server.permissions import Permissions
from odradek.sql.server.settings import SqlSettings
from odradek.sql.sources.database_status import connector_state
from odradek.sql.syntax.statements import CreateDatabaseSource

_PASSWORD_SETTINGS: Final = ("database.password", "tls.key.password")
# A stored password must never reach another server, or be used for another user.
_LOGIN_SETTINGS: Final = ("database.hostname", "database.port", "database.other.hosts", "database.hostaddr", "database.user")
_OWNER_SETTING: Final = "odradek.owner"
# The worker waits for the database, and for a task to stop.
_TIMEOUT_S_MIN: Final = 120


class Prerequisites(NamedTuple):
    """`tables` has the collections that the source would capture."""

    tables: list[str]
    warnings: list[str]
    # What the source would change for the application and its DBA.
    effects: list[str]


@final
class SourceConnector:
    """The methods raise SqlError."""

    def __init__(self, database: DatabaseSource, settings: SqlSettings, permissions: Permissions) -> None:
        self._database, self._caller = database, permissions.caller
        self._connect = Connectors(settings, permissions, _TIMEOUT_S_MIN)

    async def _call(self, action: str, method: str, *path: str, query: str = "", body: object = None) -> Any:
        return await self._connect.call(action, method, "connectors", self._database.connector, *path, query=query, body=body)

    async def config(self) -> dict[str, str] | None:
        """None if the connector does not exist. The setting that once selected an owner is omitted: `owner` returns the current one."""
        with _unless_missing():
            config: dict[str, str] = await self._call("read the source's connector", "GET", "config")
            config.pop(_OWNER_SETTING, None)
            return config
        return None

    async def owner(self) -> str | None:
        """The principal whose ACLs the connector has. None if it has no owner, or if the caller cannot see the connector."""
        with _unless_missing():
            owner: str | None = (await self._call("read the owner of the source's connector", "GET", "owner")).get("owner")
            return owner
        return None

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
        with _hiding_secrets(config):
            path = ("connector-plugins", config["connector.class"], "config", "check")
            found = await self._connect.call("check the database", "POST", *path, body=config)
            # A name that the source has already is not a typo. A migration has outdated it.
            outdated = set(map(missing_column_problem, column_patterns(current or {})))
            problems = [item for item in found["problems"] if item["problem"] not in outdated]
            warnings = [*found["warnings"], *(item for item in found["problems"] if item["problem"] in outdated)]
            if problems:
                message = f"The source {self._database.name} cannot follow its database: " + "\n".join(item["problem"] for item in problems)
                raise SqlError(message, hint="\n".join(item["remedy"] for item in problems if item["remedy"]) or None)
        listed = [f"{schema}.{table}" for schema, table in self._database.selection or ()]
        if missing := [collection for collection in listed if collection not in found["tables"]]:
            hint = "Quote a name that has upper-case letters, and put the schema before a table outside the default one."
            raise SqlError(f"The database has no table {', '.join(missing)} that its user can see.", hint=hint)
        return Prerequisites(found["tables"], _sentences(warnings), _sentences(found.get("effects", [])))

    async def put(self, config: dict[str, str], owner: str | None) -> None:
        """`owner` is the principal of a new connector."""
        if owner not in (None, self._caller.principal):
            config = config | {_OWNER_SETTING: str(owner)}
        with _hiding_secrets(config):
            await self._call("configure the source's connector", "PUT", "config", body=config)

    async def transfer(self, owner: str) -> None:
        with _unless_missing():
            await self._call("transfer the source's connector", "PATCH", "config", body={_OWNER_SETTING: owner})

    async def state(self) -> tuple[str, str | None]:
        with _unless_missing():
            return connector_state(await self._call("query the source's connector", "GET", "status"))
        return "STARTING", None

    async def restart(self) -> None:
        await self._call("restart the source's connector", "POST", "restart", query="?includeTasks=true&onlyFailed=true")

    async def purge(self, *, force: bool) -> list[str] | None:
        """Delete the connector and its objects in the database. Return the SQL that remains to be run, or None without a connector."""
        state, _ = await self.state()
        try:
            with _unless_missing():
                result = await self._call("drop the source", "DELETE", query="?purge=true" + "&force=true" * force)
                self._caller.audit("DELETE", "CONNECTOR", self._database.connector)
                return list(result["remaining"])
        except ConnectFailed as error:
            if error.status != HTTPStatus.BAD_GATEWAY:
                raise
            if state not in ("STOPPED", "PAUSED"):
                with suppress(SqlError):
                    await self._call("resume the source's connector", "PUT", "resume")
            hint = f"Retry when the database is reachable. If it is gone for good, run DROP SOURCE {self._database.name} [CASCADE] FORCE."
            raise Unavailable(error.message, hint=hint) from error
        return None


def changes_password(current: dict[str, str] | None, wanted: dict[str, str]) -> bool:
    return current is not None and any(current.get(name) != wanted.get(name) for name in _PASSWORD_SETTINGS)


def _sentences(obstacles: list[dict[str, str]]) -> list[str]:
    return [f"{item['problem'].rstrip('.')}. {item['remedy']}".strip() for item in obstacles]


@contextmanager
def _unless_missing() -> Iterator[None]:
    try:
        yield
    except ConnectFailed as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise


@contextmanager
def _hiding_secrets(config: dict[str, str]) -> Iterator[None]:
    """Odradek's workers do that too, but another worker may quote a setting."""
    try:
        yield
    except ConnectFailed as error:
        for secret in secrets_of(config):
            error.message = error.message.replace(secret, HIDDEN)
        error.args = (error.message,)
        raise
