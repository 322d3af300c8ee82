"""Collects why the results of persistent queries may be incomplete, for everything that shows or describes those results."""

from __future__ import annotations

import asyncio
import math
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from itertools import permutations
from typing import Final, NamedTuple, TypeAlias, final

from odradek.changes.readability import Action, Verdict, action_of
from odradek.client import ClientError, TopicPartition
from odradek.services.upstream.table_watch import stored_warnings
from odradek.sql.engines.unread_spans import spans_in
from odradek.sql.engines.views.problems import faults_of, warnings_of
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.runtime.circuits.circuit import Circuit, ReturnDeadline
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.databases.source_health import Origin, SourceHealth, finding_of
from odradek.sql.runtime.ddl.view_migrations import replan_cause
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.running.runner import QueryRunner
from odradek.sql.runtime.server.feeders import feeders_of, feeding_topics, left_faults_of
from odradek.sql.runtime.server.left_faults import LeftFaults, describe_faults
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment
from odradek.sql.runtime.server.state_faults import RECOMPUTE
from odradek.sql.runtime.server.termination import settle
from odradek.sql.runtime.server.visibility import reads_all, sees_query
from odradek.streams.errors import StreamsError
from odradek.web.access.caller import Caller

# Warnings that need a request or a snapshot of the tasks can be this old, so that they cost a lookup by key nothing.
_AGE_S_MAX: Final = 1.0
# A lookup this close to that age refreshes them in the background, so that no later one has to wait.
_EARLY_REFRESH_S: Final = 0.4
# How long a read waits for a view that is over its staleness limit.
_STALE_WAIT_S: Final = 10.0
# How long a read waits for a terminated query to stop.
_ENDING_WAIT_S: Final = 5.0
_UNSETTLED: Final = (
    "A terminated query that has fed the result has not stopped on every server, or its group cannot be read, so its last errors are "
    "unknown. Repeat the statement later: a server that is down leaves the group after session.timeout.ms."
)
_HIDDEN: Final = "The result may be incomplete or outdated: a query that feeds it {}. Its owner sees the reason in SHOW QUERIES."
_HIDDEN_SOURCE: Final = "The result may be incomplete or outdated: a topic that feeds it is behind its database. Ask the owner of the view."
_HIDDEN_LEFT: Final = "The result is incomplete: a terminated query that fed it had errors. Its owner sees the reason in DESCRIBE."
_APART: Final = (
    "The result may combine different commits of a database: {} does not advance together with the statement's other tables and views. "
    "To read one commit, use only one source's tables and the views that read nothing else, or one view with CONSISTENCY = 'TRANSACTION'."
)
_CORRECT_QUERY: Final = f"The query must handle such records. {RECOMPUTE}"
_PAUSED: Final = "the view is paused, so its rows may be outdated."
_PAUSED_QUERY: Final = "the query is paused, so its result may be outdated."

_TaskCounts: TypeAlias = dict[TopicPartition, dict[str, int]]
# A kind of name, and the name. Two topics that share a mark have the changes of one database.
_DatabaseMark: TypeAlias = tuple[str, str]


class _Relation(NamedTuple):
    name: str
    databases: set[_DatabaseMark]
    advances_alone: bool


@final
class QueryWarnings:
    def __init__(self, services: Services, queries: PersistentQueries) -> None:
        self._services = services
        self._queries = queries
        self._now_s = asyncio.get_running_loop().time
        self._state = services.state
        self._feeders: dict[str, list[str]] = {}
        self._origins: dict[str, list[Origin]] = {}
        self._due_s: dict[str, float] = {}
        self._early_refreshes: dict[str, asyncio.Task[None]] = {}
        self._faults_by_counts: dict[str, tuple[_TaskCounts, object]] = {}
        # For a topic that was created again after an ended query had left faults in it: its former id.
        self._former_ids: dict[str, str] = {}
        self._health = SourceHealth(services.cluster, queries.catalogs)

    def undeclared(self, sources: Sequence[str], topics: Collection[str]) -> list[str]:
        """Those of a statement's topics that it does not read through these sources."""
        declared = self._services.state.catalog.sources
        of_sources = {declared[name].topic for name in sources if name in declared}
        return sorted(topic for topic in topics if topic not in of_sources)

    async def refresh(self, sources: Sequence[str], topics: Sequence[str] = (), *, force: bool = False) -> None:
        """Call this before `of_sources` and `faults`. In all three, `topics` are `undeclared`."""
        writers = self._services.state.writers_by_topic
        if written := [str(query.sink) for topic in topics for query in writers.get(topic, ())]:
            # An embedded engine knows the faults of only the queries that it has started.
            self._queries.demand(written)
        if unsettled := self._unsettled(sources, topics):
            with suppress(ClientError, SqlError, TimeoutError):
                async with asyncio.timeout(_ENDING_WAIT_S):
                    for application_id in unsettled:
                        await settle(self._services, application_id)
        if left := left_faults_of(self._services.state, sources, topics):
            await self._find_recreated_topics(left)
        for query_id in self._feeding(sources, topics):
            if force or self._now_s() >= self._due_s.get(query_id, 0):
                self._due_s[query_id] = self._now_s() + _AGE_S_MAX
                await self.of_query(query_id)

    async def _find_recreated_topics(self, left: Mapping[str, LeftFaults]) -> None:
        with suppress(ClientError):
            for topic, topic_id in (await self._services.cluster.topic_ids(left)).items():
                if left[topic].topic_id not in ("", topic_id):
                    self._former_ids[topic] = left[topic].topic_id

    async def close(self) -> None:
        refreshes = list(self._early_refreshes.values())
        for refresh in refreshes:
            refresh.cancel()
        await asyncio.gather(*refreshes, return_exceptions=True)

    def _refresh_early(self, query_id: str) -> None:
        if query_id not in self._early_refreshes:
            refresh = asyncio.create_task(self._extend_due_time(query_id), name=f"refresh the warnings of {query_id}")
            self._early_refreshes[query_id] = refresh
            refresh.add_done_callback(lambda _: self._early_refreshes.pop(query_id))

    async def _extend_due_time(self, query_id: str) -> None:
        """After a failure the time stays, so a read soon repeats the refresh and gets the error."""
        due_times_s, started_s = self._due_s, self._now_s()
        with suppress(ClientError, SqlError, StreamsError, TimeoutError):
            await self.of_query(query_id)
            due_times_s[query_id] = max(due_times_s.get(query_id, 0), started_s + _AGE_S_MAX)

    async def wake_views(self, sources: Sequence[str], deadline: ReturnDeadline) -> None:
        """The faults of a view that has rested on this server are those of an earlier commit."""
        by_circuit: defaultdict[Circuit, list[CircuitView]] = defaultdict(list)
        for runner in map(self._queries.runners.get, self._feeding(sources)):
            if isinstance(runner, CircuitRunner):
                by_circuit[runner.circuit].append(runner.member)
        # The circuits catch up concurrently, so that a slow one does not use up the time of the others.
        waits = [circuit.wake_views(views, deadline) for circuit, views in by_circuit.items() if not circuit.note_read(views)]
        if waits:
            await asyncio.gather(*waits)

    async def await_stale_views(self, sources: Sequence[str]) -> None:
        """Check a view that seems too stale again. Its last check may only be old, as after an outage of its source."""
        if not self._services.state.catalog.databases:
            return
        await self._health.refresh([origin for origin in self._origins_of(sources) if origin.upstream is not None])
        if action_of(self._view_verdicts(sources)) is Action.WAIT:
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_STALE_WAIT_S):
                    await self._queries.catch_up(sources)

    def _view_verdicts(self, sources: Sequence[str]) -> list[Verdict]:
        verdicts: list[Verdict] = []
        if not self._services.state.catalog.databases:
            return verdicts
        for runner in map(self._queries.runners.get, self._feeding(sources)):
            if runner is None or runner.view is None:
                continue
            view = runner.view
            name = f"The view {view.name}" if view.name in sources else "A view that feeds the result"
            for origin in self._origins_of((view.name,)):
                complete_ms = None if origin.upstream is None else view.has_commits_until_ms(origin.upstream.database)
                if complete_ms is not None:
                    verdicts += self._health.view_verdicts(origin, name, complete_ms)
        return verdicts

    def evidence(self, source: str) -> list[object] | None:
        """What the findings about a source derive from, other than the catalog. None if a read has to wait for some of it."""
        if left_faults_of(self._services.state, (source,)) or self._unsettled((source,)):
            return None
        origins = self._origins_of((source,))
        found: list[object] = [self._health.findings(origin) for origin in origins]
        found += [self._health.connector(origin) for origin in origins if origin.upstream is None]
        found += self._view_verdicts((source,))
        for query_id in self._feeding((source,)):
            runner, due_s = self._queries.runners.get(query_id), self._due_s.get(query_id, 0)
            if runner is None or runner.has_failed or runner.denial or self._now_s() >= due_s:
                return None
            if self._now_s() >= due_s - _EARLY_REFRESH_S:
                self._refresh_early(query_id)
            found += (due_s, tuple(runner.warnings), self._services.processing_log.examples(query_id), runner.unread_messages())
            if runner.is_in_circuit and (of_circuit := runner.evidence()) is not None:
                found.append(of_circuit)
                continue
            if runner.running is None or not isinstance(runner, QueryRunner):
                return None
            found.append(runner.running.instance)
            if runner.view is not None:
                counts: _TaskCounts = {}
                for worker in runner.running.instance.loop_workers():
                    counts.update(worker.offset_values())
                if runner.view.is_backfilling or not runner.view.is_local(counts):
                    return None
                found.append(self._counted_faults(runner.deployment, counts))
        return found

    def _counted_faults(self, deployment: Deployment, counts: _TaskCounts) -> object:
        """The counts also have positions, which change with each commit."""
        known = self._faults_by_counts.get(deployment.query.id)
        if known is None or known[0] != counts:
            total: Counter[str] = Counter()
            for values in counts.values():
                total.update(values)
            faults = faults_of(total), warnings_of(total), stored_warnings(deployment.query.plan.topics, total), set(spans_in(total))
            known = self._faults_by_counts[deployment.query.id] = counts, faults
        return known[1]

    def visibility(self, sources: Sequence[str], caller: Caller) -> list[bool]:
        """Which details of the findings about these sources a user with ACLs may see."""
        deployments = [self._state.deployments[query_id] for query_id in self._feeding(sources)]
        found = [sees(caller, deployment) for deployment in deployments for sees in (sees_query, _sees_details)]
        return found + [reads_all(caller, [origin.topic]) for origin in self._origins_of(sources)]

    def of_combination(self, sources: Sequence[str], undeclared_topics: Collection[str]) -> list[str]:
        """Report if a statement reads one database through several relations, and one of them advances independently.

        Call `of_origins` first, which finds the connectors of the topics.
        """
        if len(sources) + len(undeclared_topics) < 2:
            return []
        relations = [_Relation(name, self._databases_of(name), self._advances_alone(name)) for name in sources]
        relations += [
            _Relation(f"the topic {topic}", self._databases_of_origin(Origin(topic)), advances_alone=True)
            for topic in sorted(undeclared_topics)
        ]
        for relation, other in permutations(relations, 2):
            if relation.advances_alone and relation.databases & other.databases:
                return [_APART.format(relation.name)]
        return []

    def _databases_of(self, source: str) -> set[_DatabaseMark]:
        origins = self._origins_of((source,))
        # A view can also read topics without a declaration.
        topics = {topic for query_id in self._feeding((source,)) for topic in self._state.deployments[query_id].query.plan.topics}
        origins += map(Origin, topics - {origin.topic for origin in origins})
        return {mark for origin in origins for mark in self._databases_of_origin(origin)}

    def _databases_of_origin(self, origin: Origin) -> set[_DatabaseMark]:
        if origin.upstream is not None:
            return {("source", origin.upstream.database)}
        databases = self._services.state.catalog.databases.values()
        if followed := {("source", database.name) for database in databases if origin.topic in database.table_topics}:
            return followed
        connector = self._health.connector(origin)
        marks = set() if connector is None else {("connector", connector)}
        if origin.is_debezium or connector is not None:
            # A CDC topic is named PREFIX.SCHEMA.TABLE. Topics with other names may all be of one database.
            prefix, *schema_and_table = origin.topic.rsplit(".", 2)
            marks.add(("prefix", prefix if schema_and_table else ""))
        return marks

    def _advances_alone(self, name: str) -> bool:
        source = self._services.state.catalog.sources.get(name)
        if source is not None and not (source.upstream or source.is_derived or source.view):
            return True
        runners = map(self._queries.runners.get, self._feeding((name,)))
        return any(runner is not None and not runner.is_in_circuit for runner in runners)

    def staleness_limit_ms(self, sources: Sequence[str]) -> int | None:
        """The shortest limit of the tables behind these sources."""
        return min(
            (origin.staleness_limit_ms for origin in self._origins_of(sources) if origin.staleness_limit_ms is not None), default=None
        )

    async def of_origins(self, sources: Sequence[str], topics: Collection[str], caller: Caller, *, force: bool = False) -> list[Finding]:
        """What the connectors behind these sources report. `topics` may add some that are read without a declaration."""
        origins = self._origins_of(sources)
        if topics:
            origins = [*origins, *map(Origin, self.undeclared(sources, topics))]
        await self._health.refresh(origins, force=force)
        found = []
        for origin in origins:
            for finding in self._health.findings(origin):
                is_hidden = caller.has_acls and not reads_all(caller, [origin.topic])
                found.append(finding._replace(text=_HIDDEN_SOURCE) if is_hidden else finding)
        found += map(finding_of, self._view_verdicts(sources))
        return list(dict.fromkeys(found))

    async def captured_without_barrier(self, sources: Sequence[str], topics: Collection[str]) -> list[str]:
        """The topics behind a query that are known to have a database's changes, other than the tables of database sources."""
        catalog = self._services.state.catalog
        names = [*sources, *(read for deployment in self._queries.upstream(sources) for read in deployment.query.sources)]
        inputs = [catalog.sources[name] for name in names if name in catalog.sources]
        by_hand = [source for source in inputs if not (source.upstream or source.is_derived or source.view)]
        if captured := [source.topic for source in by_hand if source.value_format.is_debezium]:
            return captured
        undeclared = {*topics, *(topic for deployment in self._queries.upstream(sources) for topic in deployment.query.plan.topics)}
        undeclared -= {source.topic for source in inputs}
        undeclared -= {database.transaction_topic for database in catalog.databases.values()}
        origins = [Origin(topic) for topic in sorted(undeclared.union(source.topic for source in by_hand))]
        await self._health.refresh(origins)
        of_databases = {topic for database in catalog.databases.values() for topic in database.table_topics}
        return [origin.topic for origin in origins if origin.topic in of_databases or self._health.has_source(origin)]

    async def faults(self, sources: Sequence[str], caller: Caller, topics: Sequence[str] = (), since_s: float = math.inf) -> list[Finding]:
        """The faults of all queries that feed these sources, directly or not. See `Runner.faults` for `since_s`."""
        found = [Finding(text, INCOMPLETE) for text in self._left(sources, caller, topics)]
        for query_id in self._feeding(sources, topics):
            if (runner := self._queries.runners.get(query_id)) is None:
                continue
            # A view further upstream has kept its wrong rows out of its topic.
            is_read = runner.deployment.query.sink in sources
            faults = await runner.faults(since_s if is_read else math.inf)
            if runner.view is not None and (plan_fault := view_plan_of(runner.deployment.query).plan_warning):
                faults.append(Finding(plan_fault, INCOMPLETE))
            # A view counts its failures, so that they can end. Any other query has lost those rows for good.
            if faults or runner.view is None:
                faults += self._failures(query_id, is_view=runner.view is not None)
            if not faults or _sees_details(caller, runner.deployment):
                found += [fault._replace(text=f"{query_id}: {fault.text}") for fault in faults]
            elif runner.denial is None:
                found.append(Finding(_HIDDEN.format("has errors"), INCOMPLETE))
            elif sees_query(caller, runner.deployment):
                # It names ACLs that the query needs, and quotes no record.
                found.append(Finding(f"{query_id}: {runner.denial}", INCOMPLETE))
            else:
                found.append(Finding(_HIDDEN.format("is not running"), INCOMPLETE))
        return found

    def _failures(self, query_id: str, *, is_view: bool) -> list[Finding]:
        failures = [example for example in self._services.processing_log.examples(query_id) if example.is_failure]
        if is_view:
            return [Finding(failure.text, INCOMPLETE) for failure in failures]
        found = [Finding(failure.text, failure.sqlstate or INCOMPLETE) for failure in failures]
        if found and not any("DELETE TOPIC" in finding.text for finding in found):
            # An error shows only the first few faults.
            found[0] = found[0]._replace(text=f"{found[0].text}\n{_CORRECT_QUERY}")
        return found

    def shown_faults(self, view: str, faults: Sequence[Finding], caller: Caller) -> list[Finding]:
        """Hide the faults of a view's version as `faults` does. Each starts with the id of a query that feeds the view."""
        if not faults or not caller.has_acls:
            return list(faults)
        feeding = self._feeding((view,))
        prefixes = tuple(f"{query_id}: " for query_id in feeding if _sees_details(caller, self._state.deployments[query_id]))
        hidden = Finding(_HIDDEN.format("has errors"), INCOMPLETE)
        return [fault if fault.text.startswith(prefixes) else hidden for fault in faults]

    def is_stopped(self, view: str) -> bool:
        """Whether the readers of a view get a warning that it, or a query that feeds it, does not run."""
        runners = map(self._queries.runners.get, self._feeding((view,)))
        return any(runner is not None and (runner.has_failed or runner.denial or runner.status == "PAUSED") for runner in runners)

    async def of_query(self, query_id: str) -> list[str]:
        await self._services.processing_log.read_recent()
        if (runner := self._queries.runners.get(query_id)) is not None:
            await runner.update_warnings()
        return self._known(query_id)

    def of_sources(self, sources: Sequence[str], caller: Caller, topics: Sequence[str] = ()) -> list[str]:
        """The warnings and errors of all queries that feed these sources, directly or not."""
        found = self._left(sources, caller, topics)
        for query_id in self._feeding(sources, topics):
            runner, own = self._queries.runners.get(query_id), [f"{query_id}: {one}" for one in self._known(query_id)]
            if runner is not None and runner.has_failed:
                own.insert(0, f"The result may be outdated: {query_id} failed: {runner.errors[-1]['errorMessage']}")
            if runner is not None and runner.view is None and runner.status == "PAUSED":
                own.insert(0, f"{query_id}: {_PAUSED_QUERY}")
            if own and caller.has_acls:
                deployment = self._state.deployments[query_id]
                is_visible = sees_query(caller, deployment)
                if not _sees_details(caller, deployment):
                    hidden = _HIDDEN.format("has warnings" if runner and runner.is_active else "is not running")
                    own = [f"{query_id}: {runner.denial}" if is_visible and runner and runner.denial else hidden]
            found += own
        return found

    def _left(self, sources: Sequence[str], caller: Caller, topics: Sequence[str]) -> list[str]:
        """What terminated queries have left. The details name the result and its inputs."""
        state = self._services.state
        found = [_UNSETTLED] if self._unsettled(sources, topics) else []
        for topic, faults in self._left_faults(sources, topics).items():
            name = feeding_topics(state, sources, topics)[topic]
            undeclared_topic = None if name in state.catalog.sources else topic
            is_shown = not caller.has_acls or reads_all(caller, [topic, *(span.subject.topic for span in faults.spans)])
            found += describe_faults(name, faults, undeclared_topic) if is_shown else [_HIDDEN_LEFT]
        return found

    def _left_faults(self, sources: Sequence[str], topics: Sequence[str]) -> dict[str, LeftFaults]:
        """A recreated topic has lost the wrong rows, but a query that has read the former topic still has them."""
        state = self._services.state
        if not (found := left_faults_of(state, sources, topics)):
            return found
        inputs = {topic for feeder in feeders_of(state, sources, topics) for topic in feeder.query.plan.topics}
        return {topic: faults for topic, faults in found.items() if topic in inputs or faults.topic_id != self._former_ids.get(topic)}

    def _unsettled(self, sources: Sequence[str], topics: Sequence[str] = ()) -> list[str]:
        """The application ids of the ended queries that have fed these sources, and whose last faults may be unknown."""
        state = self._services.state
        if not (endings := self._services.unsettled_endings.among(state.leftovers.endings)):
            return []
        feeding = feeding_topics(state, sources, topics)
        return [application_id for application_id, ending in endings.items() if ending.topic in feeding]

    def _known(self, query_id: str) -> list[str]:
        state = self._services.state
        deployment = state.deployments.get(query_id)
        if deployment is None or (replacement := state.replacements.get(deployment.query.sink)) is None:
            return self._of_replan(deployment) + self._of_runner(query_id)
        problem = self._queries.replacement_problem(replacement)
        if deployment is replacement:
            return [f"the replacement cannot finish: {problem}"] if problem else []
        progress = "cannot finish. SHOW VIEWS has the reason" if problem else "has not caught up yet"
        if replacement.record.replanned is not None and not problem:
            return self._of_replan(deployment) + self._of_runner(query_id)
        return [f"these are the rows of the view's previous query, because its replacement {progress}.", *self._of_runner(query_id)]

    def _of_replan(self, deployment: Deployment | None) -> list[str]:
        if deployment is None or deployment.query.kind != "VIEW":
            return []
        status = self._queries.replanner.status(str(deployment.query.sink))
        cause = status and replan_cause(deployment.query, self._services.state.catalog)
        return [f"{cause}, and the view {status}."] if cause else []

    def _of_runner(self, query_id: str) -> list[str]:
        runner = self._queries.runners.get(query_id)
        if runner is not None and runner.denial is not None:
            return [runner.denial]
        examples = self._services.processing_log.examples(query_id)
        if runner is not None and runner.view is not None:
            # A view counts its failures itself, so their examples end when the rows are corrected.
            if not runner.view.problems:
                examples = [example for example in examples if not example.is_failure]
            if not runner.view.has_failed_expressions:
                examples = [example for example in examples if not (example.is_failure and example.is_in_expression)]
            texts = [example.text for example in examples]
            if plan_warning := view_plan_of(runner.deployment.query).plan_warning:
                texts.append(plan_warning)
            return [_PAUSED] * (runner.status == "PAUSED") + runner.warnings + runner.unread_messages() + texts
        return [*(() if runner is None else runner.warnings + runner.unread_messages()), *(example.text for example in examples)]

    def _follow_state(self) -> None:
        if self._state is not self._services.state:
            self._state, self._feeders, self._origins, self._due_s = self._services.state, {}, {}, {}
            self._faults_by_counts = {}

    def _origins_of(self, sources: Sequence[str]) -> list[Origin]:
        self._follow_state()
        declared = self._state.catalog.sources
        for name in sources:
            if name in declared and name not in self._origins:
                names = [name, *(read for deployment in self._queries.upstream([name]) for read in deployment.query.sources)]
                inputs = [declared[read] for read in names if read in declared]
                self._origins[name] = [Origin.of(source) for source in inputs if not (source.is_derived or source.view)]
        return [origin for name in sources for origin in self._origins.get(name, ())]

    def _feeding(self, sources: Sequence[str], topics: Sequence[str] = ()) -> list[str]:
        self._follow_state()
        if len(sources) != 1 or topics:
            return [feeder.query.id for feeder in feeders_of(self._state, sources, topics)]
        if sources[0] not in self._feeders:
            self._feeders[sources[0]] = [one.query.id for one in self._queries.upstream(sources)]
        return self._feeders[sources[0]]


def _sees_details(caller: Caller, deployment: Deployment) -> bool:
    """Warnings and errors quote the records of the query's sources."""
    return not caller.has_acls or (sees_query(caller, deployment) and reads_all(caller, deployment.query.plan.topics))
