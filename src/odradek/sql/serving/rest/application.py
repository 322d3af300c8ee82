"""The routes of the API, as a service behind `web.host`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Any, Final, final
from urllib.parse import parse_qs

import msgspec
from starlette.types import Receive, Scope, Send

from odradek import __version__
from odradek.base.prometheus import CONTENT_TYPE, at_hand, exposition
from odradek.base.sql_headers import OWN_CLIENT_HEADER
from odradek.client import ClientError
from odradek.config.value_text import given_text
from odradek.services.core.usage import USAGE_PATH
from odradek.sql.errors import SqlError
from odradek.sql.json_values import encode, field_json, row_to_json
from odradek.sql.language.syntax.statements import Print, QueryStatement
from odradek.sql.language.syntax.tokens import StatementText
from odradek.sql.results import ARROW_BATCHES, EARLY_PROGRESS, FEATURES_HEADER, POSITION_HEADER, Answer, Rows
from odradek.sql.runtime.running.peers import TableRead
from odradek.sql.runtime.running.view_metrics import view_families
from odradek.sql.runtime.running.visible_commits import await_local_commits
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.settings import CATCH_UP_MS, IDLE_TIMEOUT_S, SERVICE_ID, SESSION_POSITION, is_overridable
from odradek.sql.runtime.server.state import LATEST_RECORD_VERSION
from odradek.sql.runtime.server.usage import sql_usage
from odradek.sql.runtime.server.visibility import sees_query
from odradek.sql.serving.folders.export import export_folder
from odradek.sql.serving.folders.messages import Folder
from odradek.sql.serving.folders.planning import plan_folder
from odradek.sql.serving.folders.trial import with_trial
from odradek.sql.serving.reads.followers.row_transfers import PageRequest
from odradek.sql.serving.rest.exchange import DELIMITED, JSON, KSQL_JSON, PROTOBUF, Disconnected, Exchange, decoded
from odradek.sql.serving.rest.http_errors import BAD_REQUEST, COMMAND_TIMEOUT, QUERY_ENDPOINT, error_json, refusal
from odradek.sql.serving.rest.inserts import insert_stream
from odradek.sql.serving.rest.progress import Progress
from odradek.sql.serving.rest.request_sessions import RequestSession
from odradek.sql.serving.rest.row_streams import row_object, stream_rows
from odradek.sql.serving.rest.subscribing import SUBSCRIBE_PATH, subscribe
from odradek.sql.serving.sessions.engine import Engine
from odradek.sql.serving.sessions.session import EngineSession, runs_query, status_entity
from odradek.sql.serving.subscriptions.readers import Readers
from odradek.web.access.caller import Need
from odradek.web.refusal import HttpRefusal

# Clients choose features by this version, so it is that of the API and not of Odradek.
API_VERSION: Final = "8.0.0"
_PROBES: Final = ("/healthcheck", "/chc/live", "/chc/ready")
_PATHS_WITH_NAMES: Final = ("/status/", "/is_valid_property/", f"{SUBSCRIBE_PATH}/")
_HEALTH_S: Final = 5.0
_REASON_BYTES_MAX: Final = 123
_WRONG_ENDPOINT: Final = "The following statement types should be issued to the websocket endpoint '/query':\n\t* PRINT\n\t* SELECT"


class _Request(msgspec.Struct, rename="camel"):
    """The body of /ksql and /query, or of /query-stream."""

    ksql: str | None = None
    sql: str | None = None
    streams_properties: dict[str, Any] | None = None
    properties: dict[str, Any] | None = None
    session_variables: dict[str, Any] | None = None
    command_sequence_number: int | None = None


class _QueryId(msgspec.Struct, rename="camel"):
    query_id: str
    # Another server names the user who may end only their own queries.
    principal: str | None = None


class _Termination(msgspec.Struct, rename="camel"):
    delete_topic_list: list[str] = []


@final
class Application:
    """A handler returns the JSON of its response, or None if it has responded itself."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.subscriptions = Readers(engine)
        self._stall_s = engine.settings[IDLE_TIMEOUT_S]
        self._health: tuple[float, bool] = (-_HEALTH_S, False)
        self.routes: dict[tuple[str, str], tuple[Need, Callable[[Exchange], Awaitable[object]]]] = {
            **{("GET", path): (Need.NOTHING, self._healthcheck) for path in _PROBES},
            ("GET", "/metrics"): (Need.MONITOR, self._metrics),
            ("GET", "/"): (Need.READ, self._redirect),
            ("GET", "/info"): (Need.READ, self._info),
            ("GET", USAGE_PATH): (Need.READ, self._usage),
            ("GET", "/v1/metadata"): (Need.READ, self._metadata),
            ("GET", "/v1/metadata/id"): (Need.READ, self._metadata),
        }
        if not engine.is_headless:
            self.routes |= {
                ("POST", "/ksql"): (Need.READ, self._statements),
                ("POST", "/query"): (Need.READ, self._query),
                ("POST", "/query-stream"): (Need.READ, self._query),
                ("websocket", "/ws/query"): (Need.READ, self._websocket),
                ("GET", SUBSCRIBE_PATH): (Need.READ, partial(subscribe, engine, self.subscriptions)),
                ("POST", "/inserts-stream"): (Need.WRITE, partial(insert_stream, engine)),
                ("POST", "/close-query"): (Need.READ, self._close_query),
                ("POST", "/ksql/terminate"): (Need.ADMIN, self._terminate),
                ("POST", "/definitions/export"): (Need.READ, self._export_folder),
                ("POST", "/definitions/plan"): (Need.READ, self._plan_folder),
                ("GET", "/status"): (Need.READ, self._status),
                ("GET", "/clusterStatus"): (Need.READ, self._cluster_status),
                ("GET", "/is_valid_property"): (Need.READ, self._is_valid_property),
                ("POST", "/internal/read"): (Need.OWN_CHECK, self._read_for_peer),
                ("POST", "/internal/view-rows"): (Need.OWN_CHECK, self._view_rows_for_peer),
                ("POST", "/internal/commits"): (Need.OWN_CHECK, self._commits_for_peer),
                ("POST", "/internal/statuses"): (Need.OWN_CHECK, self._statuses_for_peer),
                ("POST", "/internal/view-usage"): (Need.OWN_CHECK, self._view_usage_for_peer),
                ("POST", "/internal/command-format"): (Need.OWN_CHECK, self._command_format_for_peer),
                ("POST", "/internal/stop"): (Need.OWN_CHECK, self._stop_for_peer),
            }

    def need(self, scope: Scope) -> Need:
        """A session authorizes each statement, so the routes for statements need only a user."""
        route = self.routes.get(_route_key(scope))
        return Need.READ if route is None else route[0]

    def problems(self) -> Sequence[str]:
        return self._engine.health.problems()

    async def reject(self, scope: Scope, receive: Receive, send: Send, refusal: HttpRefusal) -> None:
        exchange = Exchange(scope, receive, send, self._stall_s)
        with suppress(Disconnected):
            await exchange.while_connected(_respond_with_error(exchange, refusal))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        exchange = Exchange(scope, receive, send, self._stall_s)
        with suppress(Disconnected):
            try:
                if (data := await self._route(exchange)) is not None:
                    await exchange.respond(data, 200, KSQL_JSON if KSQL_JSON in exchange.headers.get("accept", "") else JSON)
            except Disconnected:
                raise
            except Exception as error:
                await exchange.while_connected(_respond_with_error(exchange, error))

    async def _route(self, exchange: Exchange) -> object:
        key = _route_key(exchange.scope)
        if key not in self.routes:
            if any(key[1] == known for _, known in self.routes):
                raise HttpRefusal(405, "HTTP 405 Method Not Allowed")
            raise HttpRefusal(404, "HTTP 404 Not Found" + (": a headless server accepts no statements" if self._engine.is_headless else ""))
        need, handler = self.routes[key]
        if need is Need.OWN_CHECK:
            with as_sql_errors():
                if (peers := self._engine.parts.peers) is None or not await peers.admits(exchange.headers):
                    raise HttpRefusal(403, "only a server with the same service id may call this route")
        return await handler(exchange)

    async def _session(self, exchange: Exchange, request: _Request) -> EngineSession:
        session = self._engine.session(exchange.caller, is_for_ksqldb=OWN_CLIENT_HEADER not in exchange.headers)
        services = self._engine.services
        if services.state.is_terminated:
            raise refusal(50304, "The server is shut down")
        given = (request.streams_properties or {}) | (request.properties or {})
        session.properties = {name: given_text(name, value) for name, value in given.items() if value is not None}
        session.continue_from(session.properties.pop(SESSION_POSITION.name, ""))
        session.continue_from(exchange.headers.get(POSITION_HEADER, ""))
        if (wait_ms := exchange.headers.get(OWN_CLIENT_HEADER, "0")) != "0":
            session.properties.setdefault(CATCH_UP_MS.name, wait_ms)
        session.variables = {name: str(value) for name, value in (request.session_variables or {}).items()}
        _ = session.settings
        if (number := request.command_sequence_number) is not None:
            try:
                async with asyncio.timeout(services.cluster.timeout_s):
                    await services.commands.wait_for_command(number)
            except ClientError, TimeoutError:
                message = f"Timed out while waiting for a previous command to execute. command sequence number: {number}"
                raise refusal(COMMAND_TIMEOUT, message) from None
        return session

    async def _statements(self, exchange: Exchange) -> object:
        request = await exchange.body(_Request)
        session, text = await self._session(exchange, request), request.ksql or ""
        entities: list[Any] = []
        listed = RequestSession(exchange, session)
        try:
            if len(pieces := await session.split(text)) > 1:
                await session.check_script(pieces)
            for piece in pieces:
                text = piece.text
                await asyncio.sleep(0)
                with listed.running(text):
                    statement = await session.parsed(piece)
                    text = statement.text
                    if isinstance(statement, QueryStatement | Print):
                        raise refusal(QUERY_ENDPOINT, _WRONG_ENDPOINT)
                    work = session.execute(statement)
                    # A change must finish even if its client has gone.
                    answer = await (exchange.while_connected(work) if runs_query(statement) else work)
                if isinstance(answer, Answer) and answer.entity is not None:
                    entities.append(answer.entity)
        except (SqlError, HttpRefusal) as error:
            await _respond_with_error(exchange, error, text, entities)
            return None
        return entities

    async def _plan_folder(self, exchange: Exchange) -> object:
        permissions = self._engine.session(exchange.caller).permissions
        return msgspec.json.encode(await with_trial(self._engine.services, permissions, await exchange.body(Folder), plan_folder))

    async def _export_folder(self, exchange: Exchange) -> object:
        permissions = self._engine.session(exchange.caller).permissions
        return msgspec.json.encode(await with_trial(self._engine.services, permissions, Folder({}), export_folder))

    async def _rows(self, session: EngineSession, text: str) -> Rows:
        # Splitting scans the text a second time, so it is skipped if only the end can have a semicolon.
        if ";" not in text.rstrip()[:-1]:
            statement = await session.parsed(StatementText(text))
        elif len(pieces := await session.split(text)) == 1:
            statement = await session.parsed(pieces[0])
        else:
            raise SqlError(f"Expected exactly one KSQL statement; found {len(pieces)} instead")
        if not isinstance(statement, QueryStatement | Print):
            raise SqlError(f"Statement type `{type(statement).__name__}' not supported for this resource", hint="Send it to /ksql.")
        rows = await session.execute(statement)
        assert isinstance(rows, Rows)
        return rows

    async def _query(self, exchange: Exchange) -> None:
        is_old = exchange.scope["path"].rstrip("/") == "/query"
        media_type = (
            exchange.accepted(KSQL_JSON, JSON, DELIMITED, PROTOBUF) if is_old else exchange.accepted(DELIMITED, JSON, KSQL_JSON, PROTOBUF)
        )
        media_type = KSQL_JSON if is_old and media_type == JSON else media_type
        request = await exchange.body(_Request)
        session, text = await self._session(exchange, request), request.sql or request.ksql or ""
        # An ad hoc query can run for a long time before its columns are known.
        await exchange.while_connected(self._send_rows(exchange, session, text, media_type, is_old=is_old))

    async def _send_rows(self, exchange: Exchange, session: EngineSession, text: str, media_type: str, *, is_old: bool) -> None:
        progress, is_own = Progress(exchange), OWN_CLIENT_HEADER in exchange.headers and media_type in (KSQL_JSON, PROTOBUF)
        features = exchange.headers.get(FEATURES_HEADER, "").split() if is_own and media_type == KSQL_JSON else []
        session.on_progress = progress.report if is_own else None
        session.shows_tombstones = media_type in (KSQL_JSON, PROTOBUF)
        listed = RequestSession(exchange, session)
        async with AsyncExitStack() as stack:
            stack.enter_context(listed.running(text))
            try:
                async with progress.waiting(is_enabled=EARLY_PROGRESS in features):
                    rows = await stack.enter_async_context(await self._rows(session, text))
            except Exception as error:
                listed.fail(error)
                if exchange.has_started:
                    await exchange.write(encode({"errorMessage": error_json(error, text)}) + b"]", is_last=True)
                else:
                    await _respond_with_error(exchange, error, text)
                return
            if rows.is_text and not is_old and media_type != DELIMITED:
                raise HttpRefusal(406, f"HTTP 406 Not Acceptable: PRINT responds with {DELIMITED}")
            position = session.permissions.versions.read_position
            accepts_arrow = ARROW_BATCHES in features
            failure = await stream_rows(exchange, rows, media_type, progress if is_own else None, position, accepts_arrow=accepts_arrow)
            if failure is not None:
                listed.fail(failure)

    async def _websocket(self, exchange: Exchange) -> None:
        await exchange.receive()
        await exchange.send({"type": "websocket.accept"})
        await exchange.while_connected(self._websocket_query(exchange))

    async def _websocket_query(self, exchange: Exchange) -> None:
        async def frame(data: object) -> None:
            await exchange.send({"type": "websocket.send", "text": encode(data).decode()})

        code, reason, warnings = 1000, "done", list[str]()
        try:
            (given, *_) = parse_qs(exchange.scope["query_string"].decode("latin-1")).get("request", ["{}"])
            request = decoded(given.encode(), _Request)
            session, text = await self._session(exchange, request), request.ksql or request.sql or ""
            async with AsyncExitStack() as stack:
                stack.enter_context(RequestSession(exchange, session).running(text))
                rows = await stack.enter_async_context(await self._rows(session, text))
                convert, warnings = row_to_json(rows.columns, rows.dialect.zone), rows.warnings
                if not rows.is_text:
                    await frame([field_json(column) for column in rows.shown_columns])
                async for batch in rows:
                    for row in batch:
                        await frame(row[0] if rows.is_text else row_object(convert(row)))
        except Disconnected:
            raise
        except Exception as error:
            code, reason = 1011, error_json(error)["message"]
        await frame({"error": reason, "warnings": warnings} if warnings else {"error": reason})
        await exchange.send(
            {"type": "websocket.close", "code": code, "reason": reason.encode()[:_REASON_BYTES_MAX].decode(errors="ignore")}
        )

    async def _close_query(self, exchange: Exchange) -> object:
        query_id = (await exchange.body(_QueryId)).query_id
        if not self._engine.services.activity.end(query_id, exchange.caller):
            raise refusal(BAD_REQUEST, f"No query with id {query_id}")
        return b""

    async def _terminate(self, exchange: Exchange) -> object:
        permissions = self._engine.session(exchange.caller).permissions
        outcome = await self._engine.terminate_cluster((await exchange.body(_Termination)).delete_topic_list, permissions)
        return [status_entity(outcome, -1) | {"statementText": "TERMINATE CLUSTER;", "warnings": []}]

    async def _redirect(self, exchange: Exchange) -> None:
        exchange.response_headers.append((b"location", b"/info"))
        await exchange.respond(b"", 307)

    @property
    def _state(self) -> str:
        services = self._engine.services
        return "TERMINATED" if services.state.is_terminated else "RUNNING" if services.failure is None else "DEGRADED"

    async def _info(self, exchange: Exchange) -> object:
        ids = {"kafkaClusterId": self._engine.cluster_id, "ksqlServiceId": self._engine.settings[SERVICE_ID]}
        return {"KsqlServerInfo": {"version": API_VERSION, **ids, "serverStatus": self._state, "odradekVersion": __version__}}

    async def _usage(self, exchange: Exchange) -> object:
        return sql_usage(self._engine.services, self._engine.cluster_id, exchange.caller)

    async def _metadata(self, exchange: Exchange) -> object:
        clusters = {"kafka-cluster": self._engine.cluster_id, "ksql-cluster": self._engine.settings[SERVICE_ID]}
        ids = {"scope": {"path": [], "clusters": clusters}, "id": ""}
        return ids if exchange.scope["path"].endswith("/id") else {"version": API_VERSION, "clusterId": ids}

    async def _healthcheck(self, exchange: Exchange) -> None:
        """It needs no credentials, so Kafka is probed at most every few seconds. Liveness does not depend on Kafka."""
        now_s, is_live = asyncio.get_running_loop().time(), exchange.scope["path"] == "/chc/live"
        if now_s - self._health[0] >= _HEALTH_S and not is_live:
            self._health, is_reachable = (now_s, self._health[1]), False
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_HEALTH_S):
                    is_reachable = bool((await self._engine.services.cluster.admin.describe_cluster()).brokers)
            self._health = now_s, is_reachable
        checks = {"metastore": True, "kafka": self._health[1], "commandRunner": self._state == "RUNNING"}
        if self._engine.health.stalled and exchange.scope["path"] == "/healthcheck":
            checks["progress"] = False
        is_healthy = is_live or all(checks.values())
        details = {name: {"isHealthy": found} for name, found in checks.items()}
        state = "READY" if self._state == "RUNNING" else self._state
        await exchange.respond({"isHealthy": is_healthy, "details": details, "serverState": state}, 200 if is_healthy else 503)

    async def _metrics(self, exchange: Exchange) -> None:
        engine = self._engine
        parts = (engine.health, engine.queries.freshness, engine.services.activity, engine.client_queries.open, self.subscriptions)
        sources = [at_hand(part.families) for part in parts]
        sources.append(partial(view_families, engine.queries))
        await exchange.respond(b"".join([part async for part in exposition(sources)]), 200, CONTENT_TYPE)

    async def _status(self, exchange: Exchange) -> object:
        caller, recent = exchange.caller, self._engine.services.statuses
        statuses = {name: one for name, (owner, one) in recent.items() if not caller.has_acls or caller.may_manage(owner)}
        if not (wanted := exchange.scope["path"].removeprefix("/status").strip("/")):
            return {"commandStatuses": {command_id: one["status"] for command_id, one in statuses.items()}}
        for command_id, status in statuses.items():
            if command_id == wanted or command_id.replace("`", "").upper() == wanted.upper():
                return status
        raise HttpRefusal(404, "Command not found")

    async def _cluster_status(self, exchange: Exchange) -> object:
        parts, now_ms = self._engine.parts, time.time_ns() // 1_000_000
        assert parts.peers is not None
        permissions = self._engine.session(exchange.caller).permissions
        alive = {host: found is not None for host, found in (await parts.descriptions(permissions).poll_servers()).items()}
        by_host: dict[str, dict[str, Any]] = {host: {} for host in (str(parts.peers.endpoint), *alive)}
        for query_id, runner in list(parts.queries.runners.items()):
            if (running := runner.running) is None or not sees_query(exchange.caller, runner.deployment):
                continue
            assignment, stores = (await running.instance.status())[0].assignment, sorted(running.instance.topology.stores)
            for role, partitions_by_host in (("active", assignment.active_by_host), ("standBy", assignment.standby_by_host)):
                for host, partitions in partitions_by_host.items():
                    empty: dict[str, Any] = {f"{one}{kind}": [] for one in ("active", "standBy") for kind in ("Stores", "Partitions")}
                    entry = by_host.setdefault(str(host), {}).setdefault(query_id, empty)
                    entry[f"{role}Stores"] = stores if partitions else []
                    entry[f"{role}Partitions"] = [{"topic": one.topic, "partition": one.partition} for one in sorted(partitions)]
        constant = {"lastStatusUpdateMs": now_ms, "hostStoreLags": {"stateStoreLags": {}, "updateTimeMs": 0}}
        hosts = {host: {"hostAlive": alive.get(host, True), "activeStandbyPerQuery": one, **constant} for host, one in by_host.items()}
        return {"clusterStatus": hosts}

    async def _is_valid_property(self, exchange: Exchange) -> object:
        name = exchange.scope["path"].removeprefix("/is_valid_property/")
        if not is_overridable(name):
            raise refusal(BAD_REQUEST, f"The property '{name}' does not exist, or cannot be overridden.")
        return True

    async def _read_for_peer(self, exchange: Exchange) -> object:
        return msgspec.json.encode(await self._engine.tables.read_for_peer(await exchange.body(TableRead)))

    async def _view_rows_for_peer(self, exchange: Exchange) -> object:
        transfers = self._engine.client_queries.current_rows.transfers
        return msgspec.json.encode(await transfers.next_page(await exchange.body(PageRequest)))

    async def _commits_for_peer(self, exchange: Exchange) -> object:
        request = await exchange.body(_QueryId)
        runner = self._engine.queries.runners.get(request.query_id)
        if runner is not None:
            await await_local_commits(runner)
        return True

    async def _statuses_for_peer(self, exchange: Exchange) -> object:
        return {query_id: runner.status for query_id, runner in self._engine.queries.runners.items()}

    async def _view_usage_for_peer(self, exchange: Exchange) -> object:
        return await self._engine.queries.local_view_usage()

    async def _command_format_for_peer(self, exchange: Exchange) -> object:
        return LATEST_RECORD_VERSION

    async def _stop_for_peer(self, exchange: Exchange) -> object:
        request = await exchange.body(_QueryId)
        return self._engine.services.activity.stop(request.query_id, request.principal)


def _route_key(scope: Scope) -> tuple[str, str]:
    path: str = scope["path"]
    route = "/" + path.split("/")[1] if path.startswith(_PATHS_WITH_NAMES) else path.rstrip("/") or "/"
    return scope["method"].upper() if scope["type"] == "http" else scope["type"], route


async def _respond_with_error(exchange: Exchange, error: Exception, text: str | None = None, entities: list[Any] | None = None) -> None:
    body = error_json(error, text, entities)
    if exchange.scope["type"] == "websocket":
        await exchange.send({"type": "websocket.close"})
    elif not exchange.has_started:
        if isinstance(error, HttpRefusal):
            exchange.response_headers += [(name.lower().encode(), value.encode()) for name, value in error.headers.items()]
        await exchange.respond(body, body["error_code"] // 100)
