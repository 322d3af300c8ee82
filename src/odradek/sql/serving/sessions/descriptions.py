"""The JSON of SHOW, DESCRIBE and EXPLAIN."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Iterable
from typing import Any, final

from odradek.client.admin.any_type import describe_reading_groups
from odradek.security.acl import AclOperation, ResourceKind
from odradek.sql.answers import Entity
from odradek.sql.errors import NotFound, SqlError, nearest
from odradek.sql.json_values import field_json, type_json
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import QueryPlan
from odradek.sql.language.syntax.formatting import format_statement, format_watermark
from odradek.sql.language.syntax.sql_names import sql_name
from odradek.sql.language.syntax.statements import CreateAsSelect, CreateView, Describe, Explain, InsertSelect, QueryStatement, Show
from odradek.sql.runtime.circuits.explanation import explain_in_circuit
from odradek.sql.runtime.circuits.membership import circuit_of
from odradek.sql.runtime.circuits.publication import publication_group
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.freshness import view_staleness_s
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.retirement import unless_retired
from odradek.sql.runtime.running.runner import Running
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.runtime.running.view_times import watermark_status
from odradek.sql.runtime.running.view_usage import ViewUsage
from odradek.sql.runtime.server.activity import OpenQuery
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.permissions import Permissions, Reads
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import HIDDEN_TOPICS, SqlSettings, is_overridable
from odradek.sql.runtime.server.state import Deployment, find_deployment
from odradek.sql.runtime.sinks.sink_status import SinkStatus
from odradek.sql.serving.reads.client_queries import ClientQueries
from odradek.sql.serving.reads.plans import Route
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.query.model import StoreUnavailable
from odradek.streams.runtime.status import dropped_by_reason, input_records
from odradek.web.access.caller import Identity


@final
class Descriptions:
    """Describes the engine for one statement. The methods raise SqlError and ClientError."""

    def __init__(
        self, services: Services, queries: PersistentQueries, clients: ClientQueries, peers: Peers | None, permissions: Permissions
    ) -> None:
        self._services = services
        self._state = permissions.visible()
        self._catalog = self._state.catalog
        self._permissions = permissions
        self._queries = queries
        self._clients = clients
        self._peers = peers
        self._host = "embedded:0" if peers is None else str(peers.endpoint)
        # The status of each query by server. None marks a server that did not answer.
        self._remote: dict[str, dict[str, str] | None] = {}
        self._usages: asyncio.Task[dict[str, ViewUsage]] | None = None

    async def other_servers(self) -> set[HostInfo]:
        """The servers that have tasks of a persistent query."""
        return await self._queries.other_servers()

    async def poll_servers(self) -> dict[str, dict[str, str] | None]:
        async def poll(peers: Peers, host: HostInfo) -> None:
            try:
                self._remote[str(host)] = await peers.post(host, "statuses", {}, dict[str, str])
            except StoreUnavailable:
                self._remote[str(host)] = None

        if self._peers is not None:
            await asyncio.gather(*(poll(self._peers, host) for host in await self.other_servers()))
        return self._remote

    async def show(self, statement: Show, settings: SqlSettings) -> Entity:
        match statement.what:
            case "STREAMS" | "TABLES" if statement.extended:
                return await self._all_sources(statement.what, is_extended=True)
            case "STREAMS" | "TABLES":
                return {"@type": statement.what.lower(), statement.what.lower(): list(map(_summary, self._sources(statement.what)))}
            case "VIEWS":
                await self.poll_servers()
                # During a backfill, each request to the brokers waits for a batch of work, so the views' requests must overlap.
                visible = [one for one in self._services.state.deployments.values() if one.query.sink in self._catalog.sources]
                views = [view for view in await asyncio.gather(*map(self._view, visible)) if view]
                views.sort(key=lambda view: view["name"])
                listed_views = {"views": views, "plainViews": sorted(self._catalog.plain_views), "extended": statement.extended}
                warnings = await self._warnings(view["queryId"] for view in views if view["queryId"] in self._state.deployments)
                for view, fault in zip(views, await asyncio.gather(*map(self._fault_of, views)), strict=True):
                    view["fault"] = fault
                return {"@type": "views"} | listed_views | warnings
            case "INDEXES":
                indexes = [
                    {"name": name, "view": one.view, "columns": list(one.columns)} for name, one in sorted(self._catalog.indexes.items())
                ]
                return {"@type": "indexes", "indexes": indexes}
            case "TOPICS":
                return await self._topics(statement, settings)
            case "QUERIES":
                return await self._all_queries(is_extended=statement.extended) | await self._warnings(
                    self._queries.runners.keys() & self._state.deployments.keys()
                )
            case "TYPES":
                return {"@type": "type_list", "types": {name: type_json(one) for name, one in sorted(self._catalog.types.items())}}
            case "FUNCTIONS":
                functions = sorted(self._services.functions.all(), key=lambda one: one.name)
                listed = [{"name": one.name, "type": one.kind.name, "category": one.category} for one in functions]
                return {"@type": "function_names", "functions": listed}
            case "CONNECTORS":
                return await Connectors(settings, self._permissions).list(statement.scope)
            case "CONNECTOR PLUGINS":
                return await Connectors(settings, self._permissions).plugins()
        return self._properties(settings)

    async def describe(self, statement: Describe, settings: SqlSettings) -> Entity:
        name = statement.name
        if name is None:
            return await self._all_sources(statement.what, is_extended=statement.extended)
        if statement.what == "FUNCTION":
            return _function(self._services.functions.get(name))
        if statement.what == "CONNECTOR":
            entity = await Connectors(settings, self._permissions).describe(name)
            sources = [one for one in self._catalog.sources.values() if one.topic in entity["topics"]]
            return entity | {"sources": [await self._source(one, is_extended=False) for one in sources]}
        if (view := self._catalog.plain_views.get(name)) is not None:
            return {"@type": "plain_view", "name": name, "fields": list(map(field_json, view.columns)), "definition": view.definition}
        if name not in self._catalog.sources and name in self._catalog.sinks:
            return await SinkStatus(settings, self._permissions).describe(name)
        if name not in self._catalog.sources:
            raise NotFound(
                name, f"Could not find STREAM/TABLE '{name}' in the Metastore", statement.position, self._catalog.suggestion(name)
            )
        source = await self._source(self._catalog.sources[name], is_extended=statement.extended)
        warnings = await self._warnings(one["id"] for one in source["writeQueries"])
        return {"@type": "sourceDescription", "sourceDescription": source} | warnings

    async def explain(self, statement: Explain, settings: SqlSettings) -> Entity:
        described = await self._explained(statement, settings)
        found = await self._warnings([described["id"]] if statement.query_id else [])
        if statement.missing_details:
            found["warnings"].append({"message": f"Plans have no further details for {', '.join(statement.missing_details)}."})
        return {"@type": "queryDescription", "queryDescription": described} | found

    async def _warnings(self, query_ids: Iterable[str]) -> Entity:
        """The warnings of persistent queries, in the field that ksqlDB's clients print."""
        names = sorted(query_ids)
        found = await asyncio.gather(*map(self._query_warnings, names))
        return {"warnings": [{"message": f"{name}: {one}"} for name, warnings in zip(names, found, strict=True) for one in warnings]}

    async def _fault_of(self, view: Entity) -> str | None:
        """Why the rows of a view are known to be wrong or incomplete. Call `_warnings` first, which refreshes that."""
        if view["state"].startswith("REPLACEMENT"):
            return None
        faults = await self._clients.warnings.faults([view["name"]], self._permissions.caller)
        return " ".join(fault.text for fault in faults) or None

    async def _query_warnings(self, query_id: str) -> list[str]:
        """Warnings and errors quote records, so they need Read on the query's sources."""
        if (deployment := self._state.deployments.get(query_id)) is None:
            return []
        runner, found = self._queries.runners.get(query_id), await self._clients.warnings.of_query(query_id)
        if not found and isinstance(runner, CircuitRunner) and runner.circuit.is_long_detached(runner.member):
            found = [f"the view shows an earlier commit, because {runner.detachment()}."]
        if found and await self._permissions.may_read(deployment.query.plan.topics):
            return found
        return [runner.denial] if runner and runner.denial else []

    async def _explained(self, statement: Explain, settings: SqlSettings) -> Entity:
        inner, environment, reads = statement.statement, self._permissions.environment(settings), Reads(self._permissions)
        if (query_id := statement.query_id) is not None:
            if (found := (await self._open_queries()).get(query_id)) is not None:
                return self._open(found)
            if (deployment := find_deployment(self._state, query_id)) is None:
                message = f"Query with id:{query_id} does not exist, use SHOW QUERIES to view the full set of queries."
                raise SqlError(message, hint=nearest(query_id, self._state.deployments))
            await self.poll_servers()
            return await self._persistent(deployment)
        if isinstance(inner, QueryStatement) and inner.query.emit is None:
            columns = await self._clients.columns(inner.query, settings, reads)
            route, text = await self._clients.explain(inner.query, settings, reads, analyze=statement.analyze)
            return _description("", inner.text, None) | {
                "fields": list(map(field_json, columns)),
                "executionPlan": f"Route: {route}\n{text}",
            }
        if isinstance(inner, QueryStatement):
            route, plan = await self._clients.explain_push(inner.query, settings, reads)
            description = _description("", inner.text, plan)
            # Clients compare the text of ksqlDB's own plans.
            if route is Route.FOLLOW:
                description["executionPlan"] = f"Route: {route}\n{description['executionPlan']}"
            return description
        if isinstance(inner, CreateAsSelect | CreateView | InsertSelect):
            text = inner.text or format_statement(inner)
            if query := (await self._permissions.thread.run(plan_command, inner, text, self._catalog, environment, 0)).start:
                described = _description(query.id, text, query.plan) | _circuit_plan(query.plan, None)
                return described | {"sinks": [query.sink], "queryType": "PERSISTENT"}
        raise SqlError("The provided statement does not run a ksql query", statement.position)

    def _sources(self, what: str) -> list[Source]:
        return [one for _, one in sorted(self._catalog.sources.items()) if f"{one.kind}S" == what]

    async def _all_sources(self, what: str, *, is_extended: bool) -> Entity:
        described = [await self._source(one, is_extended=is_extended) for one in self._sources(what)]
        return {"@type": "source_descriptions", "sourceDescriptions": described}

    async def _source(self, source: Source, *, is_extended: bool) -> Entity:
        topic = await self._services.cluster.topic(source.topic) if is_extended and self._permissions.sees_topic(source.topic) else None
        readers, writers = (
            [self._state.deployments[query.id] for query in queries]
            for queries in (self._catalog.readers(source.name), self._catalog.writers(source.name))
        )
        failures = sum(self._services.processing_log.counts[one.query.id] for one in writers)
        return {
            **{key: value for key, value in _summary(source).items() if key != "isWindowed"},
            "windowType": source.window and source.window.type,
            "readQueries": list(map(self._listed, readers)),
            "writeQueries": list(map(self._listed, writers)),
            "fields": list(map(field_json, source.visible_columns)),
            "timestamp": source.timestamp.column if source.timestamp else "",
            **({"watermark": format_watermark(source.watermark.clause, sql_name)} if source.watermark else {}),
            "statistics": "",
            "errorStats": f"failed-messages: {failures}" if is_extended and failures else "",
            "extended": is_extended,
            "partitions": topic.partitions if topic else 0,
            "replication": topic.replicas if topic else 0,
            "statement": source.statement,
            "queryOffsetSummaries": [await self._offsets(one) for one in writers if is_extended],
            "sourceConstraints": self._catalog.dependents(source.name),
            **({"sinks": sinks} if (sinks := [sink.name for sink in self._catalog.sinks_of([source.name])]) else {}),
            "clusterStatistics": [],
            "clusterErrorStats": [],
        }

    async def _offsets(self, deployment: Deployment) -> Entity:
        cluster = self._services.cluster
        partitions = await cluster.partitions(filter(self._permissions.sees_topic, deployment.query.plan.topics))
        starts, ends = await cluster.start_offsets(partitions), await cluster.end_offsets(partitions)
        runner = self._queries.runners.get(deployment.query.id)
        committed = runner.view.input_offsets() if isinstance(runner, CircuitRunner) else None
        if committed is None:
            committed = await cluster.committed_offsets(deployment.application_id)
        by_topic: dict[str, list[Entity]] = {}
        for one in partitions:
            offsets = {"logStartOffset": starts[one], "logEndOffset": ends[one], "consumerOffset": committed.get(one, 0)}
            by_topic.setdefault(one.topic, []).append({"partition": one.partition, **offsets})
        summaries = [{"kafkaTopic": topic, "offsets": offsets} for topic, offsets in by_topic.items()]
        return {"groupId": deployment.application_id, "topicSummaries": summaries}

    async def _topics(self, statement: Show, settings: SqlSettings) -> Entity:
        admin = self._services.cluster.admin
        topics: dict[str, Entity] = {
            name: {"name": name, "replicaInfo": [len(one.replica_ids) for one in topic.partitions.values()]}
            for name, topic in sorted((await admin.describe_topics(None)).topics.items())
            if self._permissions.sees_topic(name) and (statement.scope == "ALL" or not settings.matches(HIDDEN_TOPICS, name))
        }
        if not statement.extended:
            return {"@type": "kafka_topics", "topics": list(topics.values())}
        consumers, groups = Counter[str](), Counter[str]()
        for group in await describe_reading_groups(admin):
            if not self._permissions.caller.allows(AclOperation.DESCRIBE, ResourceKind.GROUP, group.group_id):
                continue
            read = [topic for member in group.members for topic in {one.topic for one in member.assignment}]
            consumers.update(read)
            groups.update(set(read))
        extended = [one | {"consumerCount": consumers[name], "consumerGroupCount": groups[name]} for name, one in topics.items()]
        return {"@type": "kafka_topics_extended", "topics": extended}

    def _properties(self, settings: SqlSettings) -> Entity:
        values, server = settings.visible(), self._services.settings.visible()
        properties = [
            {
                "name": name,
                "scope": "KSQL",
                "value": text,
                "editable": is_overridable(name),
                "level": "QUERY" if is_overridable(name) else "SERVER",
            }
            for name, text in values.items()
        ]
        overwritten = [name for name, text in values.items() if server.get(name) != text]
        defaults = [name for name in values if name.removeprefix("ksql.streams.") not in settings.given]
        return {"@type": "properties", "properties": properties, "overwrittenProperties": overwritten, "defaultProperties": defaults}

    async def _all_queries(self, *, is_extended: bool) -> Entity:
        await self.poll_servers()
        deployments, opened = self._state.deployments.values(), await self._open_queries()
        if is_extended:
            persistent = [await self._persistent(one) for one in deployments]
            return {"@type": "query_descriptions", "queryDescriptions": [*persistent, *map(self._open, opened.values())]}
        constant = {"sinks": [], "sinkKafkaTopics": [], "statusCount": {"RUNNING": 1}}
        listed = [{"id": query.id, "queryString": query.text(), **constant, **self._origin(query)} for query in opened.values()]
        return {"@type": "queries", "queries": [*map(self._listed, deployments), *listed]}

    async def _open_queries(self) -> dict[str, OpenQuery]:
        queries = self._services.activity.visible_queries(self._permissions.login)
        if queries:
            # Each query keeps its text, which can be too long to format on the event loop.
            await asyncio.to_thread(lambda: [query.text() for query in queries.values()])
        return queries

    def _statuses(self, deployment: Deployment) -> dict[str, str]:
        query_id = deployment.query.id
        runner = self._queries.runners.get(query_id)
        own = runner.status if runner is not None else "PAUSED" if deployment.is_paused else "RUNNING"
        others = {host: "UNRESPONSIVE" if found is None else found.get(query_id, own) for host, found in self._remote.items()}
        return {self._host: own, **others}

    def _state_of(self, deployment: Deployment) -> str:
        return "ERROR" if "ERROR" in self._statuses(deployment).values() else "PAUSED" if deployment.is_paused else "RUNNING"

    def _listed(self, deployment: Deployment) -> Entity:
        query = deployment.query
        sinks = [query.sink] if query.sink else []
        return {
            "queryString": query.statement,
            "sinks": sinks,
            "sinkKafkaTopics": [topic for operation, topic in deployment.needs if operation is AclOperation.WRITE],
            **_owner(deployment),
            "id": query.id,
            "statusCount": dict(Counter(self._statuses(deployment).values())),
            "queryType": "PERSISTENT",
            "state": self._state_of(deployment),
        }

    async def _persistent(self, deployment: Deployment) -> Entity:
        query = deployment.query
        runner = self._queries.runners.get(query.id)
        running = None if runner is None else runner.running
        may_read = await self._permissions.may_read(query.plan.topics)
        described = _description(query.id, query.statement, query.plan, running and running.query.counts())
        described |= _circuit_plan(query.plan, runner)
        if isinstance(runner, CircuitRunner):
            described |= await self._of_circuit(runner)
        # The watermark is the time of a record.
        if may_read and (watermark := await watermark_status(self._services, deployment)):
            described["watermark"] = watermark
        return {
            **described,
            "sinks": [query.sink] if query.sink else [],
            "topology": running.query.app.describe() if running else "",
            "overriddenProperties": deployment.record.streams_properties,
            "ksqlHostQueryStatus": self._statuses(deployment),
            "queryType": "PERSISTENT",
            "queryErrors": [one for one in runner.errors if may_read or one["errorMessage"] == runner.denial] if runner else [],
            **_owner(deployment),
            "queryWarnings": await self._query_warnings(query.id),
            "state": self._state_of(deployment),
            "consumerGroupId": described["consumerGroupId"] or deployment.application_id,
            "recordCounts": described.get("recordCounts") if running is None else await self._record_counts(query.id, running),
            **({"view": view} if (view := await self._view(deployment)) else {}),
        }

    async def _of_circuit(self, runner: CircuitRunner) -> Entity:
        log = self._services.processing_log
        counts = {"processed": runner.member.work.change_count, "processingLogTopic": log.topic if log.exists else None}
        return {"consumerGroupId": runner.publication.group, "recordCounts": counts | await runner.view.record_counts()}

    async def _view(self, deployment: Deployment) -> Entity | None:
        """The progress of a query that maintains a materialized view."""
        query, group, cluster = deployment.query, deployment.application_id, self._services.cluster
        if not isinstance(plan := query.plan, ViewQueryPlan):
            return None
        runner, state = self._queries.runners.get(query.id), self._state_of(deployment)
        progress = (runner and runner.view) or ViewProgress(cluster, group, plan)
        database = circuit_of(self._services.state.catalog, query)
        if database is not None:
            group = publication_group(self._services, database, deployment)
        topics = [one for one in plan.topics if query.id in self._state.deployments or self._permissions.sees_topic(one)]
        # An embedded engine knows the lag of a circuit view only while it computes that.
        is_measured = runner is not None or database is None
        if (measured := await unless_retired(self._services, deployment, progress.measure()) if is_measured else (None, 100)) is None:
            return None
        lag, percent = measured
        is_switching = self._services.state.phase_of(query.sink) == "SWITCHING"
        if state == "RUNNING" and runner is None and not is_switching and not await cluster.member_client_ids(group):
            state = "STOPPED"
        elif state == "RUNNING" and runner is not None and progress.is_backfilling:
            state, percent = "BACKFILLING", min(percent, 99)
        if deployment.phase != "LIVE":
            is_failed = state != "PAUSED" and self._queries.replacement_problem(deployment)
            state = f"REPLACEMENT {'ERROR' if is_failed else 'SWITCHING' if state == 'RUNNING' else state}"
        names = {"name": query.sink, "topic": plan.sink.topic, "queryId": query.id, "sourceTopics": topics}
        # These figures tell how much data the view's inputs have.
        sees_inputs = all(map(self._permissions.sees_topic, plan.topics))
        usage = await self._usage(query.id) if sees_inputs else None
        return names | {
            "state": state,
            "lag": lag if sees_inputs else None,
            "backfillPercent": percent,
            "stalenessSeconds": view_staleness_s(progress),
            "stalenessLimitSeconds": None if database is None else database.staleness_limit_ms / 1_000,
            "delaySeconds": None if runner is None else progress.delay.seconds,
            "cpuSeconds": None if usage is None else round(usage.cpu_s, 2),
            "stateBytes": None if usage is None else usage.state_bytes,
            "consistency": "TRANSACTION" if plan.view.transactions or plan.database else "EVENTUAL",
            "detached": runner.detachment() if isinstance(runner, CircuitRunner) else None,
        }

    async def _usage(self, query_id: str) -> ViewUsage | None:
        """One request to each server serves all views of a statement."""
        self._usages = self._usages or asyncio.create_task(self._queries.view_usage())
        return (await self._usages).get(query_id)

    async def _record_counts(self, query_id: str, running: Running) -> Entity:
        """What this server's tasks have processed and dropped since they started. ksqlDB has no such field."""
        log, runner = self._services.processing_log, self._queries.runners.get(query_id)
        tasks = [task for worker in await running.instance.status() for task in worker.tasks]
        return {
            "processed": input_records(tasks, running.instance.topology),
            "dropped": dropped_by_reason(tasks),
            "expressionErrors": log.expression_counts[query_id],
            "processingLogTopic": log.topic if log.exists else None,
            **(await runner.view.record_counts() if runner and runner.view else {}),
        }

    def _open(self, query: OpenQuery) -> Entity:
        push = self._clients.push.get(query.id)
        built = push.query if push else None
        described = _description(query.id, query.text(), push.plan if push else None, built and built.counts())
        return described | self._origin(query) | {"ksqlHostQueryStatus": {self._host: "RUNNING"}}

    def _origin(self, query: OpenQuery) -> Entity:
        """ksqlDB's clients read the state from `statusCount`, and know neither QUEUED nor IDLE."""
        state = "RUNNING"
        if query.is_queued:
            state = "QUEUED"
        elif query.is_buffered:
            state = "IDLE"
        owner = {"owner": query.caller.principal} if self._services.access.needs_login else {}
        return {
            "queryType": "PUSH" if query.is_push else "PULL",
            "state": state,
            **owner,
            "user": query.user,
            "ageSeconds": round(time.monotonic() - query.started_s, 1),
            "pid": None if query.session is None else query.session.process_id,
        }


def _circuit_plan(plan: QueryPlan, runner: Runner | None) -> Entity:
    if not isinstance(plan, ViewQueryPlan) or plan.database is None:
        return {}
    return {"executionPlan": explain_in_circuit(plan, runner.member if isinstance(runner, CircuitRunner) else None)}


def _owner(deployment: Deployment) -> Entity:
    if deployment.record.owner is None:
        return {}
    principal = Identity.decode(deployment.record.owner).principal
    return {"owner": principal, "user": principal.removeprefix("User:")}


def _summary(source: Source) -> Entity:
    formats = {"keyFormat": source.key_format.name, "valueFormat": source.value_format.name, **({"isView": True} if source.view else {})}
    return {"type": source.kind, "name": source.name, "topic": source.topic, **formats, "isWindowed": source.window is not None}


def _description(query_id: str, text: str, plan: QueryPlan | None, counts: Any = None) -> Entity:
    return {
        "id": query_id,
        "statementText": text,
        "windowType": plan.window.type if plan and plan.window else None,
        "fields": list(map(field_json, plan.columns)) if plan else [],
        "sources": list(plan.sources) if plan else [],
        "sinks": [],
        "topology": "",
        "executionPlan": plan.explain(counts) if plan else "",
        "overriddenProperties": {},
        "ksqlHostQueryStatus": {},
        "queryType": "PUSH" if plan else "PULL",
        "queryErrors": [],
        "tasksMetadata": [],
        "state": None,
        "consumerGroupId": "",
    }


def _function(function: Any) -> Entity:
    signatures = [
        {
            "arguments": [
                {"name": one.name, "type": one.type, "description": one.description, "isVariadic": one.is_variadic}
                for one in signature.arguments
            ],
            "returnType": signature.return_type,
            "description": signature.description,
        }
        for signature in function.signatures
    ]
    details = {name: getattr(function, name) for name in ("name", "description", "author", "version", "path")}
    return {"@type": "describe_function", **details, "functions": signatures, "type": function.kind.name}
