"""The worker-level routes: server info, health, plugins, logging, and internal requests from other workers."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final, final

from starlette.requests import Request

from odradek.base.json_value import JsonObject, JsonValue
from odradek.base.kafka_version import KAFKA_VERSION
from odradek.client.connection.broker_connection import VERSION
from odradek.connect.access.rights import WRITE, Use, first_denial
from odradek.connect.connectors.files import FileSource
from odradek.connect.core.config_infos import definitions_json
from odradek.connect.core.configs import Config, LevelRequest, level_record
from odradek.connect.core.connector_settings import SinkSettings, SourceSettings
from odradek.connect.core.isolation import calls_in_process
from odradek.connect.core.owners import OWNER
from odradek.connect.dry_run import preview_rows
from odradek.connect.error_redaction import with_texts_changed
from odradek.connect.launching.task_process import call_in_process
from odradek.connect.plugin.catalog import ConnectorClass, UnknownConnector, canonical_name
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.settings import definitions_of
from odradek.connect.routes.plugins import other_definitions, other_plugins
from odradek.connect.routes.route import FORWARD, Endpoint, body_of, forwarded, texts_in
from odradek.connect.worker import signing
from odradek.connect.worker.connectors import Connectors
from odradek.connect.worker.fencing import Fencing
from odradek.connect.worker.isolated import isolated
from odradek.connect.worker.log_levels import LogLevels, is_level
from odradek.connect.worker.recent_logs import RecentLogs
from odradek.connect.worker.refusals import invalid
from odradek.connect.worker.validation import CLASS
from odradek.web.access.caller import Need
from odradek.web.application import Reply
from odradek.web.host import caller_of
from odradek.web.json_body import parsed
from odradek.web.refusal import HttpRefusal

# The timeout for fetching log lines from another worker, whose host may be down.
OTHERS_LOGS_S: Final = 5.0
DRY_RUN_S: Final = 30.0
DRY_RUN_RECORDS: Final = 10


@final
class ServerRoutes:
    """The routes that are not part of connector management."""

    def __init__(self, connectors: Connectors, logs: RecentLogs, levels: LogLevels, fencing: Fencing) -> None:
        self._connectors = connectors
        self._fencing = fencing
        self._logs = logs
        self._levels = levels

    def routes(self) -> list[Endpoint]:
        plugin = "/connector-plugins/{plugin:segment}/config"
        return [
            Endpoint("GET", "/", self.root, Need.READ),
            Endpoint("GET", "/health", self.health, Need.READ),
            Endpoint("GET", "/connector-plugins", self.plugins, Need.READ),
            Endpoint("GET", plugin, self.definitions, Need.READ),
            Endpoint("PUT", f"{plugin}/validate", self.validate, Need.WRITE, is_costly=True),
            # An Odradek extension.
            Endpoint("POST", f"{plugin}/try", self.dry_run, Need.WRITE, is_costly=True),
            Endpoint("GET", "/admin/loggers", self.loggers, Need.MONITOR),
            Endpoint("GET", "/admin/loggers/{logger:segment}", self.logger, Need.MONITOR),
            Endpoint("PUT", "/admin/loggers/{logger:segment}", self.set_level, Need.ADMIN),
            Endpoint("POST", "/connectors/{connector:segment}/tasks", self.publish, Need.OWN_CHECK),
            Endpoint("PUT", "/connectors/{connector:segment}/fence", self.fence, Need.OWN_CHECK),
            # An Odradek extension. Kafka users have to search the log of every worker instead.
            Endpoint("GET", "/connectors/{connector:segment}/logs", self.recent, Need.READ),
        ]

    async def root(self, _: Request) -> object:
        return {"version": KAFKA_VERSION, "commit": f"odradek-{VERSION}", "kafka_cluster_id": self._connectors.store.cluster_id}

    async def health(self, _: Request) -> object:
        if not self._connectors.membership.place.leader_url:
            return Reply(b'{"status":"starting","message":"Worker is still starting up."}', 503)
        return {"status": "healthy", "message": "Worker has completed startup and is ready to handle requests."}

    # Plugins

    async def plugins(self, request: Request) -> object:
        connectors = [
            {"class": canonical_name(one), "type": "sink" if issubclass(one, SinkConnector) else "source", "version": one.version}
            for one in self._connectors.catalog.all()
        ]
        if request.query_params.get("connectorsOnly", "true").lower() != "false":
            return connectors
        return connectors + [{"class": name, "type": kind, "version": KAFKA_VERSION} for kind, name in other_plugins()]

    def _plugin(self, request: Request) -> ConnectorClass:
        name = request.path_params["plugin"]
        try:
            return self._connectors.catalog.find(name)
        except UnknownConnector as error:
            raise HttpRefusal(404, f"Unknown plugin {name}. {error}") from error

    async def definitions(self, request: Request) -> object:
        try:
            connector = self._plugin(request)
        except HttpRefusal:
            if (found := other_definitions(request.path_params["plugin"])) is None:
                raise
            return definitions_json(found)
        common = SinkSettings if issubclass(connector, SinkConnector) else SourceSettings
        return definitions_json([*definitions_of(common), *definitions_of(connector.settings_class)])

    async def validate(self, request: Request) -> object:
        connector = self._plugin(request)
        config = texts_in(body_of(request))
        config.setdefault(CLASS, canonical_name(connector))
        await self._connectors.admission.refresh_for(caller_of(request), config)
        owned = self._connectors.admission.owned(caller_of(request), config)
        checks_acls = request.query_params.get("permissions") == "true" and "name" in owned
        if checks_acls:
            self._connectors.admission.require_place(caller_of(request), owned)
            await self._connectors.admission.require_rights(caller_of(request), owned)
        found = await self._connectors.validated_change(owned, caller_of(request), checks_acls=checks_acls)
        if found.connector is not connector:
            raise HttpRefusal(400, f"Included connector type {config[CLASS]} does not match request type {request.path_params['plugin']}")
        infos = found.infos(config)
        # Only on request: Java clients that parse the response strictly reject an unknown field.
        if request.query_params.get("warnings") == "true":
            warnings: list[JsonValue] = [
                {"name": name, "message": message, "is_unknown": name in found.unknown_settings} for name, message in found.warnings.items()
            ]
            if not found.problems and (message := await self._connectors.compaction_warning(connector, owned, caller_of(request))):
                warnings.append({"name": "topic.repair", "message": message, "is_unknown": False, "needs_confirmation": True})
            infos["warnings"] = warnings
        return infos

    async def dry_run(self, request: Request) -> object:
        """Return the first records as the connector would convert and transform them, without writing them."""
        connector, providers = self._plugin(request), self._connectors.providers
        caller, admission = caller_of(request), self._connectors.admission
        config = texts_in(body_of(request))
        if self._connectors.catalog.of(config) is not connector:
            config[CLASS] = canonical_name(connector)
        config = dict(admission.owned(caller, config))
        await admission.require_rights(caller, config)
        caller.audit("TRY", "CONNECTOR", config.get("name"))
        found = await self._connectors.validated(config)
        if found.problems:
            raise invalid(found.problems)
        if connector is FileSource and not config.get("file"):
            raise HttpRefusal(400, "A dry run would consume the worker's standard input: set `file`")
        try:
            rows = await self._preview(connector, config)
        except Exception as error:  # any error of the connector
            raise HttpRefusal(400, providers.hidden(f"The dry run failed: {str(error) or type(error).__name__}", config)) from error
        # A transformation can copy a setting into a record.
        return [{name: with_texts_changed(one, partial(providers.hidden, config=config)) for name, one in row.items()} for row in rows]

    async def _preview(self, connector: ConnectorClass, config: Config) -> list[dict[str, object]]:
        rights, worker = self._connectors.admission.rights, self._connectors.defaults
        is_sink = issubclass(connector, SinkConnector)
        readable = await rights.readable_topics(config) if is_sink and OWNER in config else None
        call = partial(preview_rows, connector, worker, self._connectors.effective(config), DRY_RUN_RECORDS, readable=readable)
        if calls_in_process(connector, config, worker):
            rows = await call_in_process(call, DRY_RUN_S)
        else:
            rows = await isolated(lambda: asyncio.wait_for(call(), DRY_RUN_S), DRY_RUN_S, "")
        for row in () if is_sink else rows:
            if "topic" in row and (denial := first_denial(rights.owner(config), [Use(WRITE, str(row["topic"]))])):
                row["problem"] = f"the connector's owner may not {denial.what}"
        return rows

    # Logging

    async def loggers(self, _: Request) -> object:
        return {name: self._levels.shown(name) for name in self._levels.known()}

    async def logger(self, request: Request) -> object:
        name = request.path_params["logger"]
        found = self._levels.shown(name)
        if found is None:
            raise HttpRefusal(404, f"Logger {name} not found.")
        return found

    async def recent(self, request: Request) -> object:
        """Return a connector's recent log lines from all workers that run it or its tasks, oldest first."""
        name, own = request.path_params["connector"], self._connectors.membership.url.partition("://")[2]
        self._connectors.config(name)
        lines: list[JsonObject] = [{**one, "worker_id": own} for one in self._logs.lines(name)]
        if request.query_params.get(FORWARD) is None:
            statuses = self._connectors.store.state.statuses.by_task
            others = {status.worker for task, status in statuses.items() if task.connector == name} - {own}
            for found in await asyncio.gather(*(self._recent_of(worker, request) for worker in sorted(others))):
                lines += found
        return sorted(lines, key=lambda one: int(str(one["time_ms"])))

    async def _recent_of(self, worker: str, request: Request) -> list[JsonObject]:
        """Fetch another worker's log lines. An unreachable worker contributes none."""
        try:
            reply = await forwarded(request, self._connectors.address_of(worker), self._connectors.peer_tls, timeout_s=OTHERS_LOGS_S)
            found = parsed(reply.body) if reply.status == 200 else None
            return [one for one in found if isinstance(one, dict)] if isinstance(found, list) else []
        except HttpRefusal:
            return []

    async def set_level(self, request: Request) -> object:
        """Set a log level on this worker, or on all workers with `scope=cluster`."""
        wanted = body_of(request).get("level")
        if not wanted:
            raise HttpRefusal(400, "Desired 'level' parameter was not specified in request.")
        if not is_level(str(wanted)):
            raise HttpRefusal(404, f"invalid log level '{wanted}'.")
        change = LevelRequest(request.path_params["logger"], str(wanted).upper())
        if request.query_params.get("scope", "worker").lower() != "cluster":
            return self._levels.change(change)
        await self._connectors.write([level_record(change)])
        return Reply(status=204)

    # Internal requests from other workers

    async def publish(self, request: Request) -> object:
        """Write the task configurations sent by the worker that runs the connector."""
        body: bytes = request.state.body
        signing.check(self._connectors.store.state.configs.session_key, request.headers, body)
        await self._connectors.lead()
        configs = parsed(body)
        if not isinstance(configs, list):
            raise HttpRefusal(400, "the request must be a list of configurations")
        name, tasks = request.path_params["connector"], [texts_in(one) for one in configs]
        # The signature does not cover the path.
        if any(one.get("name", name) != name for one in tasks):
            raise HttpRefusal(403, "Internal request was signed for another connector.")
        await self._connectors.publish(name, tasks)
        return Reply(status=200)

    async def fence(self, request: Request) -> object:
        """Fence a source's previous tasks before another worker starts the new ones."""
        signing.check(self._connectors.store.state.configs.session_key, request.headers, request.state.body)
        await self._fencing.carry_out(request.path_params["connector"])
        return Reply(status=204)
