"""Validates a statement that changes the catalog, performs its side effects, and commits it to the command topic.

Topics are created and schemas registered inside the transaction, and only by the server that received the statement. Replay does neither.
"""

from __future__ import annotations

import asyncio
import random
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias, final

import msgspec

from odradek.base.errors import SettingError
from odradek.client import ClientError, NewTopic
from odradek.client.history.core.divergence import LogDiverged
from odradek.sql.engines.streaming.environment import (
    EXACT_PLAN,
    FOLLOWS_INPUT_TYPES,
    HAS_NEW_FORMAT,
    HAS_SKIPS,
    HAS_STANDARD_ENCODING,
    HAS_WATERMARK,
    MOVES_VIEW,
    QUERY_DEFAULTS,
    VIEW_PLAN,
    Environment,
)
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.sinks import TargetTables
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.statements import (
    ControlQuery,
    CreateAsSelect,
    CreateDatabaseSource,
    CreateIndex,
    CreateSink,
    CreateView,
    DropSink,
    InsertSelect,
    Statement,
    TransferOwner,
)
from odradek.sql.runtime.ddl.commands import VIEW_STATEMENTS
from odradek.sql.runtime.ddl.database_sources import is_database_statement, with_kept_exclusions
from odradek.sql.runtime.ddl.schema_names import check_source_name
from odradek.sql.runtime.ddl.sink_commands import is_sink_statement
from odradek.sql.runtime.ddl.sink_options import stored_sink
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.acl_edits import end_grants
from odradek.sql.runtime.server.change_rules import audit_change, audit_transfer, authorized_outcome, authorized_transfer
from odradek.sql.runtime.server.cluster import Cluster, as_sql_errors
from odradek.sql.runtime.server.command_log import is_fenced
from odradek.sql.runtime.server.dropped_sinks import delete_connectors
from odradek.sql.runtime.server.earlier_grants import grant_notices
from odradek.sql.runtime.server.errors import Unavailable
from odradek.sql.runtime.server.other_readers import blocking_readers, with_detached
from odradek.sql.runtime.server.ownership import check_owner_acls, check_owner_exists, check_owners_kept, intended_owner, recorded_owner
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.query_start import QueryStart
from odradek.sql.runtime.server.settings import (
    EXACTLY_ONCE,
    GUARANTEE,
    INTERNAL_PREFIX,
    OFFSET_RESET,
    PERSISTENT_MAX,
    QUERIES_FILE,
    READ_ONLY_TOPICS,
    VIEW_SETTINGS,
    SqlSettings,
    ignored_by_circuit,
    normalized,
)
from odradek.sql.runtime.server.sink_cycles import check_no_new_cycle
from odradek.sql.runtime.server.sink_warnings import sink_warnings
from odradek.sql.runtime.server.state import (
    DATABASE_RECORD_VERSION,
    DEFAULTS_RECORD_VERSION,
    ENCODING_RECORD_VERSION,
    EXACT_RECORD_VERSION,
    OWNED_RECORD_VERSION,
    RECORD_VERSION,
    REPLAN_RECORD_VERSION,
    SINK_RECORD_VERSION,
    SKIP_RECORD_VERSION,
    SOURCE_NAMES_RECORD_VERSION,
    STORED_PLAN_RECORD_VERSION,
    TABLE_INDEX_RECORD_VERSION,
    TERMINATE_CLUSTER,
    TRANSFER_RECORD_VERSION,
    VIEW_RECORD_VERSION,
    CommandRecord,
    Deployment,
    Outcome,
    State,
    check_readers,
    decide,
    replanned_statement,
    replay,
    written_topic,
)
from odradek.sql.runtime.server.termination import with_left_faults
from odradek.web.access.caller import principal_of

if TYPE_CHECKING:
    from odradek.sql.runtime.server.services import Services

# Surrounds a wait during which a statement has had no effect yet, and may end it with an error.
Interruptible: TypeAlias = Callable[[], AbstractAsyncContextManager[None]]

# Query ids in a trial run use numbers that no real command has.
TRIAL_NUMBERS: Final = 1 << 40
_ATTEMPTS_MAX: Final = 20
_BACKOFF_S: Final = 0.05
# Among the defaults of a headless server's query: it runs exactly once.
RUNS_EXACTLY_ONCE: Final = "exactly-once"
DETACHED_NOTICE: Final = "Views or queries of other users read this. They now fail with the reason, until their owners recreate them."


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A statement to write. Without `statement`, it terminates the cluster. `overrides` are the session's properties."""

    statement: Statement | None
    text: str
    settings: SqlSettings
    permissions: Permissions
    overrides: dict[str, str] = field(default_factory=dict)
    # A trial can precede the ACLs that another owner needs.
    checks_owner_acls: bool = True
    # See `CommandRecord.replanned`.
    replanned: str | None = None
    sink_target: TargetTables | None = None
    id: str = field(default_factory=lambda: uuid.uuid4().hex)


@dataclass(frozen=True, slots=True)
class Written:
    """`offset` is None if IF [NOT] EXISTS made the statement do nothing."""

    outcome: Outcome
    offset: int | None
    warnings: list[str] = field(default_factory=list)


def plan_change(state: State, change: Change, number: int, environment: Environment) -> tuple[CommandRecord, Outcome]:
    """Plan without side effects. This blocks on the registry. Raises SqlError."""
    settings, caller = change.settings, change.permissions.caller
    is_scoped = caller.has_acls and isinstance(change.statement, ControlQuery) and change.statement.query_id is None
    # A query can have the id CLUSTER, and its termination must not be replayed as that of the whole service.
    text = "TERMINATE `CLUSTER`;" if change.text == TERMINATE_CLUSTER else change.text
    if isinstance(change.statement, CreateDatabaseSource):
        check_source_name(change.statement.name, state.catalog)
        stored = with_kept_exclusions(change.statement, state.catalog)
        change = replace(change, statement=stored)
        # This text has no password.
        text = format_statement(stored)
    if isinstance(change.statement, CreateSink):
        without_secrets = stored_sink(change.statement)
        change, text = replace(change, statement=without_secrets), format_statement(without_secrets)
    # Another server may have planned the view again, or a user may have replaced it.
    replanned = None if change.replanned is None else state.deployments.get(change.replanned)
    if change.replanned is not None:
        if replanned is None:
            raise SqlError("The view has changed meanwhile.")
        change = replace(change, statement=replanned_statement(state, change.replanned))
    owner = recorded_owner(change.statement, state, settings, change.permissions)
    is_transfer = isinstance(change.statement, TransferOwner)
    version = OWNED_RECORD_VERSION if caller.has_acls or owner is not None else RECORD_VERSION
    if is_transfer:
        version = TRANSFER_RECORD_VERSION
    if is_database_statement(change.statement):
        version = DATABASE_RECORD_VERSION
    if isinstance(change.statement, CreateDatabaseSource) and change.statement.scope.approved_columns:
        version = SOURCE_NAMES_RECORD_VERSION
    if isinstance(change.statement, CreateIndex) and "." in change.statement.view:
        version = TABLE_INDEX_RECORD_VERSION
    if is_sink_statement(change.statement):
        version = SINK_RECORD_VERSION
    record = CommandRecord(
        odradek_version=version,
        id=change.id,
        sequence=state.command_count,
        number=number,
        statement=text if change.statement is not None else TERMINATE_CLUSTER,
        streams_properties=_streams_properties(change, environment),
        original_properties=settings.planning,
        owner=owner,
        query_ids=[name for name, one in state.deployments.items() if caller.may_manage(one.record.owner)] if is_scoped else None,
        sink_target=change.sink_target,
    )
    if replanned is not None:
        if replanned.record.owner is not None and principal_of(replanned.record.owner) != caller.principal:
            raise SqlError("The view has another owner now.")
        # The owner's stored identity stays, because the owner has not made this request.
        record = msgspec.structs.replace(
            record, odradek_version=REPLAN_RECORD_VERSION, owner=replanned.record.owner, replanned=change.replanned
        )
    if change.statement is not None:
        plan = partial(decide, statement=change.statement, record=record, environment=environment, prefix=settings.topic_prefix, facts=None)
        readers = blocking_readers(change.statement, state, caller, plan)
        before = with_detached(state, *readers)
        if caller.has_acls and not is_transfer:
            outcome = authorized_outcome(change.permissions, change.statement, before, settings, plan)
        elif caller.has_acls and not caller.is_admin:
            outcome = authorized_transfer(change.permissions, before, plan)
        else:
            outcome = plan(before)
        check_readers(outcome.state)
        check_owners_kept(change.statement, before, outcome.state, settings, change.permissions.access)
        if change.checks_owner_acls:
            check_owner_exists(principal_of(owner), change.permissions.access)
            check_owner_acls(before, outcome.state, change.permissions)
        if outcome.command is not None:
            if outcome.command.warning is not None:
                return record, replace(outcome, state=state)
            _check_limits(state, outcome, settings)
            if outcome.command.start is not None or isinstance(change.statement, CreateSink | CreateDatabaseSource):
                check_no_new_cycle(state, outcome.state, change.permissions.visible(outcome.state), change.permissions.source_identity)
            version = EXACT_RECORD_VERSION if EXACT_PLAN in outcome.command.facts else RECORD_VERSION
            if (created := outcome.command.created) is not None and created.is_view_or_captured:
                version = VIEW_RECORD_VERSION
                if any(one.is_debezium and one.uses_registry and not one.reader_id for one in (created.key_format, created.value_format)):
                    # An older server would look for the missing schema during its replay.
                    version = STORED_PLAN_RECORD_VERSION
                if created.view:
                    _check_view_settings(change)
            if isinstance(change.statement, VIEW_STATEMENTS) or getattr(change.statement, "cascade", False):
                version = STORED_PLAN_RECORD_VERSION
            if FOLLOWS_INPUT_TYPES in outcome.command.facts:
                version = SOURCE_NAMES_RECORD_VERSION
            if MOVES_VIEW in outcome.command.facts:
                version = REPLAN_RECORD_VERSION
            if isinstance(change.statement, CreateView) and created is not None and _has_new_encoding(change.statement, created):
                version = ENCODING_RECORD_VERSION
            if HAS_NEW_FORMAT in outcome.command.facts:
                version = ENCODING_RECORD_VERSION
            if HAS_SKIPS in outcome.command.facts or HAS_WATERMARK in outcome.command.facts:
                version = SKIP_RECORD_VERSION
            if QUERY_DEFAULTS in outcome.command.facts or HAS_STANDARD_ENCODING in outcome.command.facts.get(VIEW_PLAN, ()):
                version = DEFAULTS_RECORD_VERSION
            record = msgspec.structs.replace(record, odradek_version=max(version, record.odradek_version), facts=outcome.command.facts)
            notices = grant_notices(before, outcome, owner, change.permissions)
            if not readers.is_empty:
                version = max(TRANSFER_RECORD_VERSION, record.odradek_version)
                record = msgspec.structs.replace(record, odradek_version=version, detached=readers.definitions, suspended=readers.queries)
                record = msgspec.structs.replace(record, detached_sinks=readers.sinks)
                notices.append(DETACHED_NOTICE)
            outcome = replace(outcome, command=replace(outcome.command, notices=(*outcome.command.notices, *notices)))
    # A record that cannot be replayed would stop every server, so it is tried in its serialized form first.
    record = msgspec.json.decode(msgspec.json.encode(record), type=CommandRecord)
    replayed = replay(state, record, environment, settings.topic_prefix)
    return record, replayed if change.statement is None else replace(replayed, command=outcome.command)


def _streams_properties(change: Change, environment: Environment) -> dict[str, str]:
    """The session's settings, and the guarantee of a new query. A query that has recorded none runs at least once by default."""
    properties = {name: text for name, text in normalized(change.overrides).items() if not name.startswith("ksql.")}
    if not isinstance(change.statement, CreateAsSelect | InsertSelect) or GUARANTEE in change.settings.given:
        return properties
    if environment.query_defaults is not None and RUNS_EXACTLY_ONCE not in environment.query_defaults:
        return properties
    try:
        SqlSettings(change.settings.given | EXACTLY_ONCE)
    except SettingError as error:
        hint = f"Remove that setting. Or, to accept duplicates after a crash, run SET '{GUARANTEE}' = 'at_least_once'; first."
        raise SqlError(f"The query cannot run exactly once: {error}", hint=hint) from None
    return properties | EXACTLY_ONCE


def _has_new_encoding(statement: CreateView, view: Source) -> bool:
    formats = view.key_format, view.value_format
    return "ENCODING" in statement.properties or any(spec.has_standard_encoding or spec.precisions for spec in formats)


def _check_view_settings(change: Change) -> None:
    if normalized(change.overrides).get("processing.guarantee", "").lower() == "at_least_once":
        message = "A materialized view always runs exactly once, because a repeated change would stay in its result."
        raise SqlError(message, hint="Run UNSET 'processing.guarantee'; first.")
    # This rejects the client settings that transactions cannot have.
    SqlSettings(change.settings.given | VIEW_SETTINGS)


def _check_limits(state: State, outcome: Outcome, settings: SqlSettings) -> None:
    command = outcome.command
    assert command is not None
    if len(outcome.state.deployments) > max(settings[PERSISTENT_MAX], len(state.deployments)):
        raise LimitExceeded(
            "Not executing statement(s) as it would cause the number of active, persistent queries to exceed the configured limit. "
            f"Configured limit: {settings[PERSISTENT_MAX]}.",
            hint=f"TERMINATE a query, or increase {PERSISTENT_MAX.name}.",
        )
    sink = None if command.start is None or command.start.sink is None else written_topic(command.start, command.catalog)
    if sink is not None and command.start is not None and command.start.kind != "SOURCE_TABLE":
        check_writable(settings, sink, "insert into")
    if command.create_topic is not None:
        check_writable(settings, command.create_topic.name, "create")
    for topic in command.delete_topics:
        check_writable(settings, topic, "delete")


def check_writable(settings: SqlSettings, topic: str, action: str) -> None:
    """The engine's own topics are protected whatever `ksql.readonly.topics` has."""
    if topic.startswith(INTERNAL_PREFIX) or settings.matches(READ_ONLY_TOPICS, topic):
        raise SqlError(f"Cannot {action} read-only topic: {topic}")


@final
class Writer:
    """Writes the commands of one engine, one at a time."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._lock = services.commands.lock

    async def write(self, change: Change, interruptible: Interruptible = nullcontext) -> Written:
        """Return once this engine has applied the command. Raises SqlError."""
        (written,) = await self.write_all([change], interruptible)
        return written

    async def write_all(self, changes: Sequence[Change], interruptible: Interruptible = nullcontext) -> list[Written]:
        """Write the commands of one caller in one transaction."""
        services, caller = self._services, changes[0].permissions.caller
        owners = (intended_owner(change.statement, services.state, change.settings, change.permissions) for change in changes)
        if any(owner != caller.principal for owner in owners):
            # The owner and its ACLs may have been created just now.
            await services.access.refresh()
        with as_sql_errors(), self._hiding_dropped_topics(changes):
            async with AsyncExitStack() as stack:
                async with interruptible():
                    await stack.enter_async_context(self._lock)
                views_before = services.state.catalog.plain_views
                results = await self._write_with_retries(changes, interruptible)
            for written in results:
                if written.offset is not None:
                    await services.on_written(written.outcome)
            if (views := results[-1].outcome.state.catalog.plain_views) is not views_before:
                await end_grants(services, view_ids={view.id for view in views_before.values()} - {view.id for view in views.values()})
        commands = [written.outcome.command for written in results]
        deleted = {topic for command in commands if command is not None for topic in command.delete_topics}
        results[-1].warnings.extend(await sink_warnings(services.cluster, deleted, changes[0].settings, changes[0].permissions))
        return results

    @contextmanager
    def _hiding_dropped_topics(self, changes: Sequence[Change]) -> Iterator[None]:
        """`_attempt` notes the topics before it commits. Until they are deleted, a query would read them as undeclared topics."""
        try:
            yield
        finally:
            for change in changes:
                self._services.dropped_topics.pop(change.id, None)

    async def delete_topic(self, topic: str, subjects: Sequence[str]) -> None:
        """Delete the topic of a dropped source, unless a later statement has declared a source over it. Raises SqlError."""
        services = self._services
        with as_sql_errors():
            async with self._lock:
                async with asyncio.timeout(services.cluster.timeout_s):
                    await services.commands.catch_up()
                if services.failure is not None:
                    raise Unavailable(f"The server is degraded: {services.failure}")
                if users := services.state.catalog.users_of(topic):
                    raise SqlError(f"Refusing to delete topic. Found other data sources ({', '.join(users)}) using topic {topic}")
                await services.cluster.delete_topics([topic])
                await end_grants(services, topics=[topic])
                await services.cluster.delete_subjects(subjects)

    async def _write_with_retries(self, changes: Sequence[Change], interruptible: Interruptible) -> list[Written]:
        attempts: list[list[Written]] = []
        for attempt in range(_ATTEMPTS_MAX):
            try:
                async with asyncio.timeout(self._services.cluster.timeout_s):
                    return await self._attempt(changes, attempts)
            except (ClientError, TimeoutError) as error:
                if is_fenced(error) or isinstance(error, LogDiverged):
                    async with nullcontext() if attempts else interruptible():
                        await asyncio.sleep(random.uniform(0, _BACKOFF_S * (attempt + 1)))
                elif attempts:
                    hint = "It may still take effect: check with SHOW STREAMS or SHOW QUERIES before you repeat it."
                    raise Unavailable(f"Could not write the statement into the command topic: {error or 'timed out'}", hint=hint) from error
                else:
                    raise
        raise Unavailable("Could not write the statement into the command topic: other servers keep writing to it.")

    async def _attempt(self, changes: Sequence[Change], attempts: list[list[Written]]) -> list[Written]:
        """`attempts` collects those whose commit was requested, because a commit can succeed although it reports an error."""
        services = self._services
        async with services.commands.appending() as append:
            if attempts and any(change.id in services.recent_ids for change in changes):
                return attempts[-1]
            services.check_health()
            state, number = services.state, append.number
            results: list[Written] = []
            for change in changes:
                environment = change.permissions.environment(change.settings)
                record, outcome = await asyncio.to_thread(plan_change, state, change, number, environment)
                if outcome.command is not None and outcome.command.warning is not None:
                    results.append(Written(outcome, None))
                    continue
                services.summaries.retired_ids.check_new_query(outcome)
                if isinstance(change.statement, TransferOwner):
                    audit_transfer(change.permissions, state, outcome.state)
                else:
                    audit_change(change.permissions, state, outcome)
                record, outcome = await with_left_faults(services, record, state, outcome)
                warnings = await self._delete_connectors(state, outcome.state, change)
                await append.send(outcome.command_id, msgspec.json.encode(record))
                warnings += await perform(services, state, outcome, change)
                results.append(Written(outcome, number, warnings))
                state, number = outcome.state, number + 1
            if number == append.number:
                return results
            attempts.append(results)
            for change, written in zip(changes, results, strict=True):
                if written.offset is not None and written.outcome.command is not None:
                    services.dropped_topics[change.id] = frozenset(written.outcome.command.delete_topics)
            await append.commit()
        await services.commands.reached(number)
        return results

    async def _delete_connectors(self, before: State, after: State, change: Change) -> list[str]:
        """It leaves a part of the attempt's time for the command."""
        force = isinstance(change.statement, DropSink) and change.statement.force
        timeout_s = self._services.cluster.timeout_s * 2 / 3
        return await delete_connectors(before, after, change.settings, change.permissions, force=force, timeout_s=timeout_s)


async def perform(services: Services, before: State, outcome: Outcome, change: Change) -> list[str]:
    """Create what a command needs before it takes effect, and return warnings."""
    command, cluster, settings = outcome.command, services.cluster, change.settings
    if command is None:
        return []
    is_view = command.start is not None and command.start.kind in ("VIEW", "REPLACEMENT")
    if command.start and (command.start.kind == "VIEW" or MOVES_VIEW in command.facts) and command.created:
        await _check_view_topic(cluster, command.created.topic, outcome.state.deployments[command.start.id])
    is_new_query = command.start is not None and command.start.id not in before.deployments
    # A headless server runs its statements again at each start.
    if command.start is not None and is_new_query and not services.settings[QUERIES_FILE]:
        await QueryStart(cluster, change.permissions.formats, outcome.state.catalog).check(command.start, settings.persistent_start)
    await asyncio.to_thread(command.register_schemas, change.permissions.formats, dry_run=True)
    if (topic := command.create_topic) is not None:
        # An earlier topic of this name may have been deleted without SQL.
        await end_grants(services, topics=[topic.name])
        await cluster.create_topic(topic.name, NewTopic(topic.partitions, topic.replicas or -1, topic.settings))
    await asyncio.to_thread(command.register_schemas, change.permissions.formats)
    warnings = [*command.notices, *_format_warnings(command.created)]
    view_plan = view_plan_of(command.start) if is_view and command.start is not None else None
    if view_plan is not None and view_plan.database is not None:
        if ignored := ", ".join(ignored_by_circuit(change.overrides)):
            warnings.append(f"These settings have no effect on a view of one source, which is not a Streams application: {ignored}.")
    elif view_plan is not None and view_plan.view.transactions:
        warnings += [
            f"A view with CONSISTENCY = 'TRANSACTION' always has {name}={value}, although it is set to {settings.given[name]}."
            for name, value in (("state.backend", "sqlite"), ("num.stream.threads", "1"))
            if str(settings.given.get(name, value)) != value
        ]
    elif is_view and str(settings.given.get("num.stream.threads", 1)) != "1":
        warnings.append("With num.stream.threads above 1, a view does not keep a wrong result out of its topic.")
    if is_view:
        asks_for_latest = settings.starts_at_latest and "auto.offset.reset" in settings.given
        return warnings + ["A view reads its sources from the beginning, although auto.offset.reset is latest."] * asks_for_latest
    if command.start is not None and is_new_query and settings.persistent_start == "latest":
        skipped = await _start_at_latest(services, outcome.state, outcome.state.deployments[command.start.id])
        if skipped and OFFSET_RESET not in settings.given:
            warnings.append(
                f"As in ksqlDB, the query skips the records that are already in {', '.join(skipped)}. "
                "To include them, run SET 'auto.offset.reset' = 'earliest'; before the statement."
            )
    return warnings


async def _check_view_topic(cluster: Cluster, topic: str, deployment: Deployment) -> None:
    """An existing topic must hold exactly the view's rows. A headless server finds its own rows there after a restart."""
    partitions, hint = await cluster.partitions([topic]), "Delete that topic, choose another name, or set KAFKA_TOPIC."
    has_run = await _has_run(cluster, deployment)
    if not partitions:
        if has_run:
            raise SqlError(f"The view's topic {topic} was deleted, so it would lack the existing rows.", hint="Give the view a new name.")
        return
    if not has_run and await cluster.start_offsets(partitions) != await cluster.end_offsets(partitions):
        raise SqlError(f"The topic {topic} already has records, which would mix with the view's rows.", hint=hint)
    if view_plan_of(deployment.query).sink.has_expiring_rows:
        return
    if (policy := (await cluster.retention_settings(topic, ["cleanup.policy"])).get("cleanup.policy", "compact")) != "compact":
        raise SqlError(f"The topic {topic} has cleanup.policy={policy}, so it would lose the view's rows.", hint=hint)


async def has_started(cluster: Cluster, deployment: Deployment) -> bool:
    return bool(await cluster.committed_offsets(deployment.application_id)) or await _has_run(cluster, deployment)


async def _has_run(cluster: Cluster, deployment: Deployment) -> bool:
    """Unlike its offsets, a query's internal topics never expire."""
    return any(name.startswith(f"{deployment.application_id}-") for name in await cluster.topic_names())


def _format_warnings(sink: Source | None) -> list[str]:
    if sink is None or not sink.is_derived or "nullableRepresentation" in sink.value_format.properties:
        return []
    text = "Protobuf writes NULL as 0 or ''. To keep it, set VALUE_PROTOBUF_NULLABLE_REPRESENTATION = 'OPTIONAL'."
    return [text] if sink.value_format.name.startswith("PROTOBUF") else []


async def _start_at_latest(services: Services, state: State, deployment: Deployment) -> list[str]:
    """Commit the current ends of the source streams, so that "latest" means the time of the statement, whenever the query first runs.

    Tables are always read from the start. Returns the topics whose records are skipped.
    """
    cluster, sources = services.cluster, [state.catalog.sources[name] for name in deployment.query.sources]
    topics = {one.topic for one in sources if one.kind == "STREAM"} - {one.topic for one in sources if one.kind == "TABLE"}
    # A headless server runs its statements again at each start.
    if not topics or await has_started(cluster, deployment):
        return []
    partitions = await cluster.partitions(topics)
    starts, ends = await cluster.start_offsets(partitions), await cluster.end_offsets(partitions)
    skipped = sorted({one.topic for one in partitions if ends[one] > starts[one]})
    # Without committed offsets, the next start of a headless server would skip the records that arrived while it was down.
    if not skipped and not services.settings[QUERIES_FILE]:
        return []
    if not await cluster.member_client_ids(deployment.application_id):
        for error in (await cluster.admin.commit_offsets(deployment.application_id, ends)).values():
            if error is not None:
                raise error
    return skipped
