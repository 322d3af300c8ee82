"""Runs the statements of one client, and holds its properties and variables."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import final

from odradek.base.sql_labels import unfolded
from odradek.client import BufferFull, Delivery
from odradek.security.acl import AclOperation
from odradek.sql.answers import DIALECT_KEY, Entity, answer_of
from odradek.sql.engines.streaming.environment import TopicInfo
from odradek.sql.engines.streaming.insert_values import InsertRecord, insert_records, writable_source
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.names import matching
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.shown_names import ShownNames
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.queries import AllColumns, Query, Select, SourceRef
from odradek.sql.language.syntax.secrets import masked
from odradek.sql.language.syntax.tokens import StatementText, split_statements
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import SqlType
from odradek.sql.results import Answer, Rows
from odradek.sql.runtime.databases.database_sources import DatabaseSources
from odradek.sql.runtime.databases.database_status import DatabaseStatus
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog, SourceCatalogs
from odradek.sql.runtime.ddl.command import shown_name
from odradek.sql.runtime.ddl.commands import COMMAND_STATEMENTS
from odradek.sql.runtime.ddl.database_sources import DATABASE_STATEMENTS, is_database_statement
from odradek.sql.runtime.ddl.sink_commands import SINK_STATEMENTS, is_sink_statement
from odradek.sql.runtime.followed.read_positions import parse_read_positions
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.activity import Session
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.errors import Forbidden
from odradek.sql.runtime.server.permissions import Permissions, Reads, check_login
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import (
    ALLOW_INCOMPLETE,
    ALLOW_MIXED_COMMITS,
    CATCH_UP_MS,
    DENIED_OVERRIDES,
    DIALECT,
    HIDDEN_TOPICS,
    INSERTS_ENABLED,
    LOG_STREAM,
    OWN_WRITES,
    OWN_WRITES_POSITION,
    OWN_WRITES_TIMEOUT_MS,
    ROLE,
    SESSION_POSITION,
    SUBSTITUTION,
    TIME_ZONE,
    SqlSettings,
    normalized,
)
from odradek.sql.runtime.server.state import Outcome, State, find_deployment
from odradek.sql.runtime.server.visibility import visible_types
from odradek.sql.runtime.server.writer import TRIAL_NUMBERS, Change, Interruptible, Writer, check_writable, plan_change
from odradek.sql.runtime.sinks.sink_statements import SinkStatements
from odradek.sql.runtime.sinks.sink_status import SinkStatus
from odradek.sql.serving.reads.client_queries import ClientQueries
from odradek.sql.serving.reads.followers.following import with_weight
from odradek.sql.serving.reads.fresh_reads import check_position
from odradek.sql.serving.sessions.access_statements import ACL_STATEMENTS, AccessStatements
from odradek.sql.serving.sessions.assertions import assert_schema, assert_topic
from odradek.sql.serving.sessions.definitions import Definitions
from odradek.sql.serving.sessions.descriptions import Descriptions
from odradek.sql.serving.sessions.drop_plans import explain_drop
from odradek.sql.serving.sessions.transaction import Transaction
from odradek.sql.user_threads import SHORT_TEXT_MAX
from odradek.streams.query.model import StoreUnavailable
from odradek.web.access.caller import Caller

_REFRESH_TIMEOUT_S = 300
_CHANGING = (
    *COMMAND_STATEMENTS,
    *DATABASE_STATEMENTS,
    *SINK_STATEMENTS,
    *ACL_STATEMENTS,
    s.ReassignOwned,
    s.ControlSink,
    s.InsertValues,
    s.ControlQuery,
    s.TransferOwner,
    s.AlterSystem,
    s.CreateConnector,
    s.DropConnector,
)
# A statement that is in neither list is rejected.
_READING = (s.QueryStatement, s.Print, s.Show, s.Describe, s.Explain, s.RefreshView, s.AssertTopic, s.AssertSchema, s.SetProperty, s.Define)
# The properties of a reader that apply to the query of a shared view. Others could change which rows it selects.
_FOR_SHARED_VIEWS = {
    setting.name
    for setting in (DIALECT, TIME_ZONE, OWN_WRITES, OWN_WRITES_POSITION, OWN_WRITES_TIMEOUT_MS, CATCH_UP_MS, ALLOW_MIXED_COMMITS)
}
_OPEN_QUERY_ID = re.compile(r"transient_.*|(query|print)_[0-9]+", re.IGNORECASE)
_QUERY_START = re.compile(r"(?:\s|/\*.*?\*/|--.*+)*+(?:select|with)\b", re.IGNORECASE)
_FIXED_TAGS = {
    s.InsertValues: "INSERT",
    s.InsertSelect: "INSERT",
    s.SetProperty: "SET",
    s.Define: "SET",
    s.Explain: "EXPLAIN",
    s.CreateView: "CREATE MATERIALIZED VIEW",
    s.CreatePlainView: "CREATE VIEW",
    s.CreateIndex: "CREATE INDEX",
    s.CreateDatabaseSource: "CREATE SOURCE",
    s.CreateSink: "CREATE SINK",
    s.RefreshView: "REFRESH MATERIALIZED VIEW",
}


@dataclass(frozen=True, slots=True)
class Parts:
    """The parts of an engine that its sessions use."""

    services: Services
    writer: Writer
    queries: PersistentQueries
    clients: ClientQueries
    peers: Peers | None
    catalogs: SourceCatalogs

    def descriptions(self, permissions: Permissions) -> Descriptions:
        return Descriptions(self.services, self.queries, self.clients, self.peers, permissions)


class StatementFailed(SqlError):
    """The check of a script found an error in the statement with this text. `__cause__` is that error."""

    def __init__(self, error: SqlError, text: str) -> None:
        super().__init__(error.message, error.position, error.hint)
        self.text = text


@final
class EngineSession:
    """The methods raise SqlError. `on_progress` receives status lines of long ad hoc queries."""

    def __init__(self, parts: Parts, caller: Caller, *, shows_tombstones: bool = True, is_for_ksqldb: bool = False) -> None:
        """`is_for_ksqldb` selects the defaults of ksqlDB's REST clients and of headless files."""
        self.shows_tombstones = shows_tombstones
        self._is_for_ksqldb = is_for_ksqldb
        # Whether a query waits for the backfill of its views, as it always does in the standard dialect.
        self.needs_complete_views = False
        self.variables: dict[str, str] = {}
        self._properties: dict[str, str] = {}
        self.on_progress: Callable[[str], None] | None = None
        # The result of `now()` in a query that ends.
        self.now_us: Callable[[], int] = lambda: time.time_ns() // 1000
        self.interruptible: Interruptible = nullcontext
        # The entry in the server's register, if a front end has made one.
        self.registered: Session | None = None
        self.activity = parts.services.activity
        self._parts = parts
        self._services = parts.services
        self.permissions = Permissions(parts.services, caller)
        self.permissions.versions.position = lambda: self.properties.get(OWN_WRITES_POSITION.name, "")
        self.permissions.open_shared_view = self._open_shared_view
        self.access = AccessStatements(parts.services, self.permissions)
        self.reads = parts.clients
        # Set while a statement runs whose front end has already waited for the session's writes.
        self._own_writes_deadline_s: float | None = None

    @property
    def properties(self) -> dict[str, str]:
        return self._properties

    @properties.setter
    def properties(self, properties: dict[str, str]) -> None:
        """The role is a property, so that a request can have one, and a rollback restores it."""
        self.permissions.act_as(normalized(properties).get(ROLE.name, "") if properties else "")
        self._properties = properties

    @property
    def catalog(self) -> Catalog:
        return self.permissions.visible().catalog

    @property
    def settings(self) -> SqlSettings:
        return self._settings_with(self.properties)

    def _settings_with(self, properties: dict[str, str]) -> SqlSettings:
        """A position changes with every commit, so the settings lack it. Their plans and clearances then stay valid."""
        position = properties.get(OWN_WRITES_POSITION.name)
        if position:
            check_position(position, self._services.settings)
            properties = {name: value for name, value in properties.items() if name != OWN_WRITES_POSITION.name}
            properties[OWN_WRITES.name] = "true"
        overridden = self._services.overridden_for_ksqldb if self._is_for_ksqldb else self._services.overridden
        return overridden(tuple(properties.items()))

    def parse(self, text: str | StatementText, state: State | None = None) -> s.Statement:
        piece = StatementText(text) if isinstance(text, str) else text
        settings, types = self.settings, self._types(state or self._services.state)
        # Without variables and custom types, the tree depends only on the text and the dialect.
        if len(piece.text) <= SHORT_TEXT_MAX and _QUERY_START.match(piece.text) and "${" not in piece.text and not types:
            return self._parts.clients.parse(piece, settings.dialect, self.permissions.caller.principal)
        variables = {name.upper(): value for name, value in self.variables.items()} if settings[SUBSTITUTION] else None
        return parse_statement(piece, variables, types, dialect=settings.dialect)

    async def split(self, text: str) -> list[StatementText]:
        return await self.permissions.thread.parse(text, split_statements, text, is_standard=self.settings.dialect.is_standard)

    async def parsed(self, piece: StatementText, state: State | None = None) -> s.Statement:
        """Like `parse`, but a long statement does not block the event loop."""
        return await self.permissions.thread.parse(piece.text, self.parse, piece, state)

    @property
    def types(self) -> Mapping[str, SqlType]:
        return self._types(self._services.state)

    def _types(self, state: State) -> Mapping[str, SqlType]:
        return visible_types(self.permissions.caller, state, self._services.access)

    async def topics(self, among: Collection[str] | None = None) -> list[str]:
        with as_sql_errors():
            names = filter(self.permissions.sees_topic, await self._services.cluster.topic_names(among))
            deleted = self.permissions.draft.deleted_topics if self.permissions.draft else ()
            return [name for name in names if name not in deleted and not self.settings.matches(HIDDEN_TOPICS, name)]

    def processing_log_names(self) -> list[str]:
        """The name of the processing log's topic, and that of the stream which the server has declared for it."""
        topic = self._services.processing_log.topic
        stream = self._services.state.catalog.sources.get(self._services.settings[LOG_STREAM].upper())
        return [topic, stream.name] if stream is not None and stream.topic == topic else [topic]

    def source_catalog(self, name: str) -> SourceCatalog | None:
        """None if the source is gone."""
        return self._parts.catalogs.named(name)

    async def source_time_zone(self, source: DatabaseSource) -> str | None:
        """The time zone of a source's database, or None if its connector has not reported one."""
        catalog = self._parts.catalogs.of(source)
        if catalog.time_zone is None:
            with as_sql_errors():
                await catalog.catch_up()
        return catalog.time_zone

    async def columns_of(self, statement: s.Statement) -> tuple[Column, ...] | None:
        if isinstance(statement, s.QueryStatement):
            async with self.showing_names(statement):
                with self.activity.new_query(statement, self.permissions.login, self.registered), as_sql_errors():
                    return await self._parts.clients.columns(self._query(statement), self.settings, Reads(self.permissions), settles=True)
        if not isinstance(statement, s.Show | s.Describe | s.Explain | s.Print):
            return None
        result = await self.execute(statement)
        if isinstance(result, Rows):
            await result.close()
        return result.columns

    async def execute(self, statement: s.Statement) -> Rows | Answer:
        """A statement whose tree was changed after parsing must have an empty `text`."""
        self._admit(statement)
        try:
            if not runs_query(statement):
                return await self._execute(statement)
            with self.activity.new_query(statement, self.permissions.login, self.registered) as query:
                result = await self._execute(statement)
                if isinstance(result, Rows):
                    query.keep(result)
                return result
        except SqlError as error:
            await self.permissions.thread.parse(statement.text, self._report_failure, statement, error)
            raise

    def shown_names(self, statement: s.Statement, catalog: Catalog | None = None) -> ShownNames | None:
        """None in ksqlDB's dialect, which shows the stored names."""
        return ShownNames(lambda: catalog or self.catalog, [statement], statement.text) if self.settings.dialect.is_standard else None

    @asynccontextmanager
    async def showing_names(self, statement: s.Statement) -> AsyncIterator[None]:
        """For the errors of work on a statement outside `execute`."""
        try:
            yield
        except SqlError as error:
            await self.permissions.thread.parse(statement.text, self._show_names, statement, error)
            raise

    def _show_names(self, statement: s.Statement, error: SqlError) -> None:
        if (names := self.shown_names(statement)) is not None:
            names.in_error(error)

    def _report_failure(self, statement: s.Statement, error: SqlError) -> None:
        self.permissions.note_hidden(statement, error)
        self._show_names(statement, error)

    async def defer(self, statement: s.Statement, definitions: Definitions, description: str | None) -> Answer:
        """Check a definition, and keep it for the commit."""
        self._admit(statement)
        text = statement.text or format_statement(statement)
        tag, permissions = _tag(statement, text), self.permissions.with_current_role()
        change = Change(statement=statement, text=text, settings=self.settings, permissions=permissions, overrides=self.properties)
        before = self._catalog_before(statement)
        try:
            await self._await_migrations(statement)
            outcome = await definitions.add(change, description or f"{tag} {unfolded(getattr(statement, 'name', ''))}")
        except SqlError as error:
            await self.permissions.thread.parse(text, self._report_failure, statement, error)
            raise
        assert outcome.command is not None
        shown = str if (names := self.shown_names(statement, before)) is None else names.in_text
        return Answer(tag=tag, message=shown(outcome.command.warning or ""), warnings=list(map(shown, outcome.command.notices)))

    def _catalog_before(self, statement: s.Statement) -> Catalog | None:
        """The report of a CASCADE names what the catalog no longer has afterwards."""
        return self.catalog if getattr(statement, "cascade", False) else None

    async def _await_migrations(self, statement: s.Statement) -> None:
        """A session that reads its own writes can use a new table or column in a view."""
        settings = self.settings
        if isinstance(statement, s.CreateView | s.CreatePlainView) and settings[OWN_WRITES]:
            await self._await_own_writes(statement.query, settings)

    async def _await_own_writes(self, query: Query, settings: SqlSettings, searched: Sequence[DatabaseSource] = ()) -> float:
        """Return the loop's time at which the rest of the wait ends."""
        if self._own_writes_deadline_s is not None:
            return self._own_writes_deadline_s
        with as_sql_errors():
            async with self.interruptible():
                return await self._parts.clients.fresh.await_sources(query, self.permissions, settings, searched)

    @asynccontextmanager
    async def after_own_writes(self, query: Query, searched: Sequence[DatabaseSource]) -> AsyncIterator[None]:
        """Wait before names are resolved in the `searched` sources, which may have new tables. The block does not wait again."""
        check_login(self.permissions.caller)
        self._own_writes_deadline_s = await self._await_own_writes(query, self.settings, searched)
        try:
            yield
        finally:
            self._own_writes_deadline_s = None

    async def await_all_own_writes(self, query: Query, searched: Sequence[DatabaseSource], sources: Sequence[Source]) -> None:
        """Wait as a query does, for a caller that runs its plan itself. `sources` are those of the plan."""
        settings, state, fresh = self.settings, self._services.state, self._parts.clients.fresh
        deadline_s = await self._await_own_writes(query, settings, searched)
        views = [source for source in sources if source.upstream is None]
        are_current = await fresh.await_circuits(views, self.permissions.versions)
        # A command may have moved a view into a circuit whose follower was not awaited.
        if views and not (are_current and state is self._services.state):
            with as_sql_errors():
                await fresh.await_rows(query, self.permissions, settings, deadline_s)

    def _admit(self, statement: s.Statement) -> None:
        check_login(self.permissions.caller)
        if isinstance(statement, _READING):
            return
        if not isinstance(statement, _CHANGING):
            raise SqlError("This statement works only in the shell or in a test script.", statement.position)
        if self.permissions.is_read_only:
            name = getattr(statement, "name", None) or getattr(statement, "query_id", None)
            self.permissions.caller.audit(_tag(statement, statement.text or format_statement(statement)), "STATEMENT", name, allowed=False)
            raise Forbidden("This user may only run queries, and this statement needs the Write permission.")

    async def _execute(self, statement: s.Statement) -> Rows | Answer:
        settings = self.settings
        with as_sql_errors():
            if self._services.commands.is_outdated:
                await asyncio.wait_for(self._services.commands.wait_until_current(), self._services.cluster.timeout_s)
            if isinstance(statement, s.QueryStatement):
                return await self._select(statement, settings)
            if isinstance(statement, s.Print):
                return await self._parts.clients.print(statement, self.permissions)
            text = statement.text or format_statement(statement)
            await self._await_migrations(statement)
            before = self._catalog_before(statement)
            entity = await self._entity(statement, text, settings)
        if entity is not None:
            entity = {"@type": entity["@type"], "statementText": masked(text), "warnings": [], **entity}
            if (names := self.shown_names(statement, before)) is not None:
                entity = names.in_entity(entity) | {DIALECT_KEY: "standard"}
        return answer_of(_tag(statement, text), entity)

    async def _select(self, statement: s.QueryStatement, settings: SqlSettings) -> Rows:
        deadline_s = await self._await_own_writes(statement.query, settings) if settings[OWN_WRITES] else None
        rows = await self._parts.clients.select(
            self._query(statement),
            settings,
            self.permissions,
            await_sources=partial(self._await_sources, statement, settings, deadline_s),
            on_progress=self.on_progress,
            now_us=self.now_us(),
        )
        rows.dialect, rows.shown_names = settings.dialect, self.shown_names(statement)
        if settings[TIME_ZONE] != settings.dialect.zone_name:
            rows.warnings.append(f"{TIME_ZONE.name} has no effect, because ksqlDB's dialect uses UTC. Set {DIALECT.name} to standard.")
        return rows

    async def _open_shared_view(self, name: str) -> Rows:
        """Start a plain view's query as its owner, within this session's transaction and limits."""
        reader = self.permissions
        owner = self._services.access.owner(self._services.state.source_owners[name])
        owner.via = reader.login.principal
        session = EngineSession(self._parts, owner, is_for_ksqldb=self._is_for_ksqldb)
        session.properties = {key: value for key, value in normalized(self.properties).items() if key in _FOR_SHARED_VIEWS}
        session.now_us, session.interruptible, session.needs_complete_views = self.now_us, self.interruptible, True
        session.permissions.user, session.permissions.versions = reader.user, reader.versions
        session.permissions.before_read = reader.before_read
        return await session._select(s.QueryStatement(Select((AllColumns(),), SourceRef(name, schema=""))), session.settings)

    async def _await_sources(self, statement: s.QueryStatement, settings: SqlSettings, own_writes_deadline_s: float | None) -> None:
        allows_incomplete: bool = settings[ALLOW_INCOMPLETE]
        if own_writes_deadline_s is not None:
            async with self.interruptible():
                await self._parts.clients.fresh.await_rows(statement.query, self.permissions, settings, own_writes_deadline_s)
        else:
            await self._parts.clients.databases.prepare(statement.query, self.permissions, settings)
        if statement.query.emit is None and not allows_incomplete:
            is_strict = self.needs_complete_views or settings.dialect.is_standard
            if is_strict:
                async with self.interruptible():
                    await self._parts.clients.await_backfills(statement.query, settings, self.permissions)
            backfilling = await self._parts.clients.backfilling_views(statement.query, self.permissions, is_strict=is_strict)
            for name in backfilling:
                async with self.interruptible():
                    has_rows = await self._parts.queries.await_earlier_rows(name)
                if not has_rows:
                    await self._refresh(s.RefreshView(name))
            if backfilling:
                await self._parts.clients.databases.prepare(statement.query, self.permissions, settings)

    def _query(self, statement: s.QueryStatement) -> Query:
        return (
            statement.query
            if self.shows_tombstones or not statement.query.emit
            else with_weight(statement.query, self.catalog, self._services.functions)
        )

    async def _entity(self, statement: s.Statement, text: str, settings: SqlSettings) -> Entity | None:
        cluster, parts = self._services.cluster, self._parts
        if isinstance(statement, s.Explain | s.ControlQuery) and statement.query_id is not None:
            self.permissions.require_query_of_view(statement.query_id)
        match statement:
            case s.SetProperty() | s.Define():
                if statement.name == ROLE.name:
                    # The role may have been created or assigned just now.
                    await self._services.access.refresh()
                self._set(statement)
                return None
            case s.CreateRole() | s.DropRole() | s.ChangeMembers() | s.ChangePrivileges():
                return await self.access.run(statement, settings)
            case s.ReassignOwned():
                return await self.access.reassign(statement, settings, self._execute)
            case s.Explain(statement=s.ReassignOwned() as explained):
                return await self.access.reassign(explained, settings, None)
            case s.Explain(statement=s.DropSource() | s.DropDatabaseSource() as drop):
                trial = Change(statement=drop, text=drop.text or format_statement(drop), settings=settings, permissions=self.permissions)
                return await explain_drop(self._services.state, trial)
            case s.InsertValues():
                self.check_insert(statement.name)
                records = await self.permissions.thread.run(insert_records, statement, self.catalog, self.permissions.environment(settings))
                async with asyncio.timeout(cluster.timeout_s):
                    for delivery in [await self.send(record) for record in records]:
                        await delivery
                return None
            case s.Show(what="VARIABLES"):
                return {"@type": "variables", "variables": [{"name": name, "value": value} for name, value in self.variables.items()]}
            case s.Show(what="SOURCES"):
                return await DatabaseStatus(parts.catalogs, settings, self.permissions).show() | {"extended": statement.extended}
            case s.Describe(what="DATABASE", name=str(name)):
                return await DatabaseStatus(parts.catalogs, settings, self.permissions).describe(name) | {"extended": statement.extended}
            case s.Show(what="SINKS"):
                return await SinkStatus(settings, self.permissions).show() | {"extended": statement.extended}
            case s.Describe(what="SINK", name=str(name)):
                return await SinkStatus(settings, self.permissions).describe(name)
            case s.Describe(what="RECORDS"):
                from odradek.sql.serving.sessions.record_layouts import describe_records

                return await describe_records(statement, parts.catalogs, self.permissions)
            case s.Show():
                return await parts.descriptions(self.permissions).show(statement, settings)
            case s.Describe():
                return await parts.descriptions(self.permissions).describe(statement, settings)
            case s.Explain():
                return await parts.descriptions(self.permissions).explain(statement, settings)
            case s.RefreshView():
                return await self._refresh(statement)
            case s.AssertTopic():
                return await assert_topic(cluster, statement, settings, self.permissions)
            case s.AssertSchema():
                return await assert_schema(cluster, statement, settings, self.permissions)
            case s.CreateConnector():
                return await Connectors(settings, self.permissions).create(statement)
            case s.DropConnector():
                return await Connectors(settings, self.permissions).drop(statement)
            case s.AlterSystem():
                raise SqlError("Cannot alter system configs when KSQL_SHARED_RUNTIME_ENABLED is turned off.", hint="Use SET.")
            case s.ControlQuery(action="TERMINATE", query_id=str(query_id)) if _OPEN_QUERY_ID.fullmatch(query_id):
                if find_deployment(self.permissions.visible(), query_id) is None:
                    return await self._terminate_push(query_id)
        change = Change(statement=statement, text=text, settings=settings, permissions=self.permissions, overrides=self.properties)
        if is_database_statement(statement):
            written = await DatabaseSources(self._services, parts.writer, parts.catalogs, change).run(self.interruptible)
        elif is_sink_statement(statement):
            written = await SinkStatements(self._services, parts.writer, change, parts.queries.check_servers).run(self.interruptible)
        else:
            # Other statements can be one of several steps, as in TRUNCATE, which must not stop halfway.
            written = await parts.writer.write(change, self.interruptible if isinstance(statement, s.CreateView) else nullcontext)
        warnings = [{"message": warning} for warning in written.warnings]
        if written.offset is None:
            return {"@type": "warning_entity", "message": written.outcome.message, "warnings": warnings}
        return status_entity(written.outcome, written.offset) | {"warnings": warnings}

    async def _refresh(self, statement: s.RefreshView) -> Entity:
        name, warnings = statement.name, self._parts.clients.warnings
        await self._services.commands.catch_up()
        if (source := self.catalog.source(name, statement.position)).view is None:
            raise SqlError(f"{name} is a {source.noun}, not a materialized view.", statement.position)
        await self.permissions.read(source.topic)
        timeout_s = statement.timeout.ms / 1_000 if statement.timeout else _REFRESH_TIMEOUT_S
        try:
            await asyncio.wait_for(self._parts.queries.refresh(name, self.permissions), timeout_s)
        except TimeoutError:
            hint = "SHOW VIEWS has its progress. To wait longer, add a clause such as TIMEOUT 1 HOUR."
            raise SqlError(f"The view {name} did not catch up within {timeout_s:g} s.", hint=hint) from None
        await warnings.refresh([name], force=True)
        of_origins = await warnings.of_origins([name], (), self.permissions.caller, force=True)
        found = [{"message": text} for text in (*warnings.of_sources([name], self.permissions.caller), *(one.text for one in of_origins))]
        return {
            "@type": "view_refreshed",
            "message": f"The view {shown_name(name, self.settings.dialect)} has caught up.",
            "warnings": found,
        }

    def _set(self, statement: s.SetProperty | s.Define) -> None:
        if isinstance(statement, s.Define):
            self.variables = {name: value for name, value in self.variables.items() if name.upper() != statement.name.upper()}
            if statement.value is not None:
                self.variables[statement.name] = statement.value
            return
        self.set_property(statement.name, statement.value)

    def set_property(self, name: str, value: str | None) -> None:
        (name,) = normalized({name: ""})
        if name == SESSION_POSITION.name:
            self.continue_from(value or "")
            return
        properties = {key: value for key, value in normalized(self.properties).items() if key != name}
        if value is not None:
            properties[name] = value
        self._settings_with(properties)
        if name == ROLE.name and value:
            self.permissions.check_role(value)
        self.properties = properties

    def continue_from(self, position: str) -> None:
        """Read no earlier commit than the session with this `ksql.session.position` has. No rollback or RESET undoes that."""
        settings, positions = self._services.settings, parse_read_positions(position)
        if positions and SESSION_POSITION.name in settings[DENIED_OVERRIDES]:
            settings.with_overrides({SESSION_POSITION.name: position})
        if positions is None:
            hint = f"Use the result of SHOW {SESSION_POSITION.name}. For an LSN or a GTID, set {OWN_WRITES_POSITION.name}."
            raise SqlError(f"Invalid property: {SESSION_POSITION.name} is not the position of a session.", hint=hint)
        self.permissions.versions.continue_from(positions)

    def new_transaction(self) -> Transaction:
        return Transaction(self._services, self._parts.queries, self._parts.writer, self.permissions)

    async def has_topic(self, topic: str) -> bool:
        with as_sql_errors():
            return self.permissions.sees_topic(topic) and bool(await self._services.cluster.partitions([topic]))

    async def delete_unused_topic(self, topic: str) -> None:
        self.permissions.require(AclOperation.DELETE, topic)
        self.permissions.caller.audit("DELETE", "TOPIC", topic)
        await self._parts.writer.delete_topic(topic, ())

    async def await_backfill(self, view: str) -> None:
        """Like REFRESH, but without a timeout."""
        async with self.showing_names(s.RefreshView(view)):
            with as_sql_errors():
                await self._parts.queries.refresh(view, self.permissions)

    async def insert_target(self, name: str) -> Source:
        """Authorize and audit an insert."""
        statement = s.InsertValues(name, (), ())
        self._admit(statement)
        self.check_insert(name)
        try:
            return writable_source(name, self.catalog)
        except SqlError as error:
            if self.catalog.noun(name) is None and matching(name, await self.topics()):
                error.hint = "Declare the topic's columns and format with CREATE STREAM first, or use `odradek produce`."
            self.permissions.note_hidden(statement, error)
            raise

    async def insert_records(self, statement: s.InsertValues) -> list[InsertRecord]:
        await self.insert_target(statement.name)
        with as_sql_errors():
            return await self.permissions.thread.run(insert_records, statement, self.catalog, self.permissions.environment(self.settings))

    def check_insert(self, name: str) -> None:
        self._services.check_health()
        if not self.settings[INSERTS_ENABLED]:
            raise SqlError("The server has disabled INSERT INTO ... VALUES functionality.", hint=f"Set {INSERTS_ENABLED.name}=true.")
        if (source := self.catalog.sources.get(name)) is not None:
            check_writable(self.settings, source.topic, "insert values into")
            self.permissions.require(AclOperation.WRITE, source.topic)
            self.permissions.caller.audit("WRITE", "TOPIC", source.topic)

    async def send(self, record: InsertRecord) -> Delivery:
        producer = self._services.cluster.producer
        while True:
            check_login(self.permissions.caller)
            self.permissions.require(AclOperation.WRITE, record.topic)
            with suppress(BufferFull):
                return producer.send(record.topic, record.value, key=record.key, timestamp_ms=record.timestamp)
            await producer.wait_for_buffer_space()

    async def _terminate_push(self, query_id: str) -> Entity:
        if not self._services.activity.end(query_id, self.permissions.login) and not await self._stop_elsewhere(query_id):
            raise SqlError(f"Failed to terminate query with query ID: '{query_id}'")
        return {"@type": "terminate_query", "queryId": query_id, "wasTerminated": True}

    async def _stop_elsewhere(self, query_id: str) -> bool:
        peers, caller = self._parts.peers, self.permissions.login
        body = {"queryId": query_id, "principal": None if caller.is_admin else caller.principal}
        for host in await self._parts.descriptions(self.permissions).other_servers():
            with suppress(StoreUnavailable):
                if peers is not None and await peers.post(host, "stop", body, bool):
                    caller.audit("TERMINATE", "QUERY", query_id)
                    return True
        return False

    async def check_script(self, pieces: Sequence[StatementText]) -> None:
        """Try a script on a copy of the state, so that a mistake in it is found before any of it runs. Raises StatementFailed.

        Planning ends at the first statement that depends on what only a real run creates: a registered schema or a connector's topic.
        """
        trial = EngineSession(self._parts, self.permissions.login, is_for_ksqldb=self._is_for_ksqldb)
        trial.variables, trial.properties = dict(self.variables), dict(self.properties)
        permissions, state, is_planning = trial.permissions, self._services.state, True
        created: dict[str, TopicInfo | None] = {}
        for piece in pieces:
            await asyncio.sleep(0)
            statement = None
            try:
                statement = await trial.parsed(piece, state)
                self._admit(statement)
                # An earlier statement can create a role, or change what it may do.
                is_planning &= not isinstance(statement, (*ACL_STATEMENTS, s.ReassignOwned))
                if isinstance(statement, s.SetProperty) and statement.name == ROLE.name:
                    if not is_planning:
                        continue
                    await self._services.access.refresh()
                if isinstance(statement, s.SetProperty | s.Define):
                    trial._set(statement)
                is_planning &= not isinstance(statement, (s.CreateConnector, s.AssertTopic, s.AssertSchema, *DATABASE_STATEMENTS))
                is_planning &= not isinstance(statement, SINK_STATEMENTS)
                if isinstance(statement, s.CreateType | s.DropType) or (is_planning and isinstance(statement, COMMAND_STATEMENTS)):
                    real = permissions.environment(trial.settings)
                    environment = replace(real, topic=lambda name, real=real: created[name] if name in created else real.topic(name))  # type: ignore[misc]
                    change = Change(
                        statement=statement, text=statement.text, settings=trial.settings, permissions=permissions, checks_owner_acls=False
                    )
                    with as_sql_errors():
                        _, outcome = await permissions.thread.run(
                            plan_change, state, change, TRIAL_NUMBERS + state.command_count, environment
                        )
                    state, is_planning = outcome.state, is_planning and _note_effects(outcome, created)
                is_planning &= not isinstance(statement, s.ControlQuery | s.TransferOwner)
            except SqlError as error:
                if statement is not None:
                    await permissions.thread.parse(piece.text, permissions.note_hidden, statement, error)
                    await permissions.thread.parse(piece.text, trial._show_names, statement, error)
                raise StatementFailed(error, piece.text) from error


def runs_query(statement: s.Statement) -> bool:
    """Whether a statement needs a slot. It only reads, so it can be cancelled at any time."""
    if isinstance(statement, s.Explain):
        return isinstance(statement.statement, s.QueryStatement)
    return isinstance(statement, s.QueryStatement | s.Print)


def _tag(statement: s.Statement, text: str) -> str:
    if isinstance(statement, s.ChangePrivileges | s.ChangeMembers):
        return ("GRANT" if statement.is_grant else "REVOKE") + " ROLE" * isinstance(statement, s.ChangeMembers)
    tag = _FIXED_TAGS.get(type(statement)) or " ".join(text.upper().rstrip(";").split()[: 2 if isinstance(statement, _CHANGING) else 1])
    tag += " VIEW" * tag.endswith(" MATERIALIZED")
    return f"CREATE {statement.kind}" if isinstance(statement, s.CreateSource | s.CreateAsSelect) else tag


def _note_effects(outcome: Outcome, created: dict[str, TopicInfo | None]) -> bool:
    """Return whether later statements can still be planned without the real effects of this one."""
    command = outcome.command
    assert command is not None
    if (topic := command.create_topic) is not None:
        created[topic.name] = TopicInfo(topic.partitions, topic.replicas or 1)
    created.update(dict.fromkeys(command.delete_topics))
    return command.created is None or not (command.created.key_format.uses_registry or command.created.value_format.uses_registry)


def status_entity(outcome: Outcome, offset: int) -> Entity:
    status = {"status": "SUCCESS", "message": outcome.message, "queryId": outcome.query_id}
    return {"@type": "currentStatus", "commandId": outcome.command_id, "commandStatus": status, "commandSequenceNumber": offset}
