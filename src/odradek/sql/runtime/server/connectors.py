"""The connector statements, which call the REST API of any Connect worker."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl
from collections.abc import Mapping
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any, Final, final
from urllib.parse import quote, urlsplit

from odradek.config.properties_file import parse_properties_file
from odradek.config.redaction import HIDDEN
from odradek.net.default_tls import default_context
from odradek.net.loopback import is_private
from odradek.net.server_choice import choose_server, split_urls
from odradek.sql.answers import Entity
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.statements import CreateConnector, DropConnector
from odradek.sql.runtime.server.errors import ConnectFailed, Unavailable
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import (
    CONNECT_CA,
    CONNECT_CERTIFICATES,
    CONNECT_TIMEOUT_MS,
    CONNECT_TOKEN,
    CONNECT_URL,
    CONNECT_USER,
    CONNECT_USER_FILE,
    SqlSettings,
    hidden,
)
from odradek.web.clients.connect import connector_owners, kept_slot_warning
from odradek.web.exchange import exchanged

OWNER_SETTING: Final = "odradek.owner"


@final
class Connectors:
    """The methods raise SqlError."""

    def __init__(self, settings: SqlSettings, permissions: Permissions, timeout_s_min: float = 0) -> None:
        self._timeout_s = max(settings[CONNECT_TIMEOUT_MS] / 1_000, timeout_s_min)
        self._permissions = permissions
        self._settings = settings

    async def create(self, statement: CreateConnector) -> Entity:
        config = connector_config(statement)
        if self._permissions.caller is not self._permissions.login:
            config.setdefault(OWNER_SETTING, self._permissions.caller.principal)
        if not config.get("connector.class", "").strip():
            raise SqlError("Connector config contains no connector type", statement.position, "Set 'connector.class'.")
        if statement.if_not_exists and statement.name in await self.call("list connectors", "GET", "connectors"):
            return {"@type": "warning_entity", "message": f"Connector {statement.name} already exists"}
        name = {"name": statement.name}
        try:
            info = await self.call("create connector", "POST", "connectors", body={**name, "config": config})
        except ConnectFailed as error:
            if error.status != HTTPStatus.CONFLICT:
                raise
            if name | await self.call("create connector", "GET", "connectors", statement.name, "config") != name | config:
                raise
            return {"@type": "warning_entity", "message": f"Connector {statement.name} is unchanged."}
        self._permissions.caller.audit("CREATE", "CONNECTOR", statement.name)
        info["config"] = {name: hidden(name.lower(), text or "") for name, text in info["config"].items()}
        return {"@type": "connector_info", "info": info}

    async def drop(self, statement: DropConnector) -> Entity:
        slot_warning = kept_slot_warning(statement.name, await self._slot(statement.name))
        try:
            await self.call("drop connector", "DELETE", "connectors", statement.name)
        except ConnectFailed as error:
            if error.status != HTTPStatus.NOT_FOUND or not statement.if_exists:
                raise
            return {"@type": "warning_entity", "message": f"Connector '{statement.name}' does not exist."}
        self._permissions.caller.audit("DELETE", "CONNECTOR", statement.name)
        warnings = [{"message": slot_warning}] if slot_warning else []
        return {"@type": "drop_connector", "connectorName": statement.name, "warnings": warnings}

    async def _slot(self, connector: str) -> dict[str, Any]:
        """The replication slot of a PostgreSQL source. It is empty for another connector, and for a worker without the route."""
        try:
            return dict(await self.call("drop connector", "GET", "connectors", connector, "slot") or {})
        except ConnectFailed:
            return {}
        except Unavailable as error:
            # The database may hang while the worker responds.
            return {"problem": str(error)}

    async def list(self, scope: str | None) -> Entity:
        found = await self.call("list connectors", "GET", "connectors", query="?expand=status&expand=info")
        connectors = []
        for name, one in sorted(found.items()):
            status, kind = one["status"], one["info"].get("type") or "unknown"
            running = sum(task["state"] == "RUNNING" for task in status["tasks"])
            state = status["connector"]["state"]
            state = "WARNING" if state == "RUNNING" and status["tasks"] and not running else state
            summary = f"{state} ({running}/{len(status['tasks'])} tasks RUNNING)"
            if scope in (None, kind.upper()):
                connectors.append({"name": name, "type": kind, "className": one["info"]["config"].get("connector.class"), "state": summary})
        return {"@type": "connector_list", "connectors": connectors}

    async def owners(self) -> dict[str, str | None]:
        """The principal that owns each connector. It is empty without a configured worker."""
        if not self._settings.given.get(CONNECT_URL.name):
            return {}
        return await connector_owners(await self.call("list connectors", "GET", "connectors"), self._read_owner)

    async def _read_owner(self, *path: str) -> Any:
        try:
            return await self.call("read a connector's owner", "GET", *path)
        except ConnectFailed as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return {}

    async def plugins(self) -> Entity:
        found = await self.call("list connector plugins", "GET", "connector-plugins")
        plugins = [{"className": one["class"], "type": one["type"], "version": one.get("version")} for one in found]
        return {"@type": "connector_plugins_list", "connectorsPlugins": plugins}

    async def describe(self, name: str) -> Entity:
        """The caller adds the sources."""
        status = await self.call("query connector status", "GET", "connectors", name, "status")
        info = await self.call("describe connector", "GET", "connectors", name)
        topics = (await self.call("list the connector's topics", "GET", "connectors", name, "topics"))[name]["topics"]
        for part in (status["connector"], *status["tasks"]):
            # The worker has answered for the server's user, and a trace can quote any setting.
            if part.get("trace") and self._permissions.is_read_only:
                part["trace"] = HIDDEN
        return {
            "@type": "connector_description",
            "connectorClass": info["config"].get("connector.class"),
            "status": status,
            "topics": topics,
        }

    async def call(self, action: str, method: str, *path: str, query: str = "", body: object = None) -> Any:
        settings = self._settings
        url = settings[CONNECT_URL]
        if not url:
            raise Unavailable(f"Failed to {action}: this cluster's Connect worker is not known.", hint="Pass --connect URL.")
        try:
            headers = {"Content-Type": "application/json", **self._authorization()}
            tls = connect_tls(settings)
            if len(split_urls(url)) > 1:
                url = await asyncio.to_thread(choose_server, url, tls)
            target = urlsplit(url).path.rstrip("/") + "".join(f"/{quote(one, safe='')}" for one in path) + query
            data = b"" if body is None else json.dumps(body).encode()
            reply = await exchanged(url, method, target, data, headers, timeout_s=self._timeout_s, tls=tls)
            answer = json.loads(reply.body or b"null") if "json" in (reply.media_type or "") else None
        except (OSError, HTTPException, ValueError) as error:
            hint = f"Start a worker with `odradek connect`, or set {CONNECT_URL.name}."
            raise Unavailable(
                f"Failed to {action}: the Connect worker at {hidden('', url)} is not available: {error}", hint=hint
            ) from error
        if reply.status >= HTTPStatus.MULTIPLE_CHOICES:
            reason = answer.get("message") if isinstance(answer, dict) else f"HTTP {reply.status}"
            resource = answer.get("resource", "") if isinstance(answer, dict) else ""
            raise ConnectFailed(f"Failed to {action}: {reason}", reply.status, str(resource))
        return answer

    def _authorization(self) -> Mapping[str, str]:
        if (caller := self._permissions.caller).has_acls:
            if not all(map(is_private, split_urls(self._settings[CONNECT_URL]))):
                raise SqlError(f"Your credentials go to Connect only over TLS or loopback, so {CONNECT_URL.name} must use https.")
            if caller.authorization is None:
                raise self._permissions.denial("DESCRIBE", "CONNECTOR", None, "use connector statements through another service")
            return {"Authorization": caller.authorization}
        settings, user = self._settings, self._settings[CONNECT_USER]
        if path := settings[CONNECT_USER_FILE]:
            try:
                found = parse_properties_file(path, Path(path).read_bytes()).properties
            except ValueError as error:
                raise SqlError(f"{path} cannot be read: {error}.") from error
            user = f"{found.get('username', '')}:{found.get('password', '')}"
        if token := settings[CONNECT_TOKEN]:
            return {"Authorization": f"Bearer {token}"}
        return {"Authorization": f"Basic {base64.b64encode(user.encode()).decode()}"} if user else {}


def connect_tls(settings: SqlSettings) -> ssl.SSLContext | None:
    """The context that verifies the Connect worker, or None for the system's CAs. Raises OSError."""
    if not settings[CONNECT_CA] and not settings[CONNECT_CERTIFICATES]:
        return None
    return default_context(settings[CONNECT_CA] or None, settings[CONNECT_CERTIFICATES] or None)


def connector_config(statement: CreateConnector) -> dict[str, str]:
    """As in ksqlDB, the JDBC source's `key` property becomes the two transforms that move that column into the record key."""
    values = ((name, literal.value) for name, literal in statement.properties.items())
    config = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in values if value is not None}
    if config.get("connector.class", "").endswith("JdbcSourceConnector"):
        config.setdefault("tasks.max", "1")
        if (key := config.pop("key", None)) is not None:
            config |= {
                "transforms": ",".join(filter(None, [config.get("transforms"), "ksqlCreateKey", "ksqlExtractString"])),
                "transforms.ksqlCreateKey.type": "org.apache.kafka.connect.transforms.ValueToKey",
                "transforms.ksqlCreateKey.fields": key,
                "transforms.ksqlExtractString.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
                "transforms.ksqlExtractString.field": key,
            }
            config.setdefault("key.converter", "org.apache.kafka.connect.storage.StringConverter")
    return config
