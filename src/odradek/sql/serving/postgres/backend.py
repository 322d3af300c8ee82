"""The state of one authenticated client, and the execution of its statements. `connection` moves the bytes."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar, final

from odradek.changes.structure import DataType
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.expressions.standard_casts import UntypedParameter
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.text_forms import type_name
from odradek.sql.language.syntax import statements
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.parameters import StatementT, bind, nodes_of, with_fixed_calls, with_fixed_clock
from odradek.sql.language.syntax.parser import StatementText, split_statements
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.syntax.tokens import scan
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, STRING, TIMESTAMP_TZ, ArrayType, SqlType
from odradek.sql.results import Answer, Rows
from odradek.sql.runtime.ddl.table_types import check_insertable
from odradek.sql.runtime.server.settings import OWN_WRITES, SESSION_POSITION
from odradek.sql.runtime.server.writer import Interruptible
from odradek.sql.serving.postgres import commands
from odradek.sql.serving.postgres.commands import (
    SNAPSHOT_HINT,
    CatalogQuery,
    CopyIn,
    CopyOut,
    Declare,
    EngineCommand,
    Fetch,
    Release,
    SetSetting,
    ShowSetting,
    TransactionCommand,
)
from odradek.sql.serving.postgres.copy_in import CopyLoader
from odradek.sql.serving.postgres.declared_types import DeclaredTypes
from odradek.sql.serving.postgres.definitions import SessionDefinitions
from odradek.sql.serving.postgres.differences import difference_notices
from odradek.sql.serving.postgres.enum_casts import has_unknown_cast, with_enum_casts
from odradek.sql.serving.postgres.guarded_casts import without_unreachable_casts
from odradek.sql.serving.postgres.home_source import HomeSource
from odradek.sql.serving.postgres.parameter_uses import (
    inference_queries,
    text_parameters,
    unnested_parameters,
    with_typed_results,
    with_typed_unnest,
)
from odradek.sql.serving.postgres.portal import Portal, Prepared
from odradek.sql.serving.postgres.prepare_statements import Execute, Prepare
from odradek.sql.serving.postgres.search_path import SearchPath, collation_of, source_named
from odradek.sql.serving.postgres.settings import KSQLDB_DATABASE, REPORTED, STANDARD_DATABASE, Settings
from odradek.sql.serving.postgres.source_views import SourceViews
from odradek.sql.serving.postgres.system_catalog.catalog import query_catalog
from odradek.sql.serving.postgres.system_catalog.catalog_activity import process_id_oids
from odradek.sql.serving.postgres.system_catalog.catalog_cache import CatalogCache
from odradek.sql.serving.postgres.system_catalog.catalog_functions import Identity
from odradek.sql.serving.postgres.system_catalog.catalog_relations import source_columns
from odradek.sql.serving.postgres.system_catalog.catalog_roles import role_of
from odradek.sql.serving.postgres.system_catalog.source_relations import shown_schemas
from odradek.sql.serving.postgres.tables import PlainTables
from odradek.sql.serving.postgres.temporary_views import TemporaryViews
from odradek.sql.serving.postgres.transactions import Transactions
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.messages import PostgresError
from odradek.sql.serving.postgres.wire.parameter_values import (
    BIGINT_OID,
    BOOLEAN_OID,
    INET_OID_BY_TEXT_OID,
    TEXT_OID,
    UNSPECIFIED,
    cast_oids,
    decode_parameter,
    inferred_oids,
    placeholder,
    standard_parameter,
    truth_of,
    widened,
)
from odradek.sql.serving.postgres.wire.result_values import postgres_type
from odradek.sql.serving.sessions.session import EngineSession
from odradek.sql.serving.sessions.transaction import UncommittedRows

T = TypeVar("T")

STATEMENTS_MAX: Final = 1000
_QUERY_WORDS: Final = ("SELECT", "WITH", "VALUES", "TABLE")
PORTALS_MAX: Final = 32
# The limit on the text of the prepared statements and the parameters of the portals together.
KEPT_BYTES_MAX: Final = 16 << 20

_QUERIES: Final = (statements.QueryStatement, statements.Print)
_WITH_ROWS: Final = (*_QUERIES, statements.Show, statements.Describe, statements.Explain)
_WITH_OWN_WRITES: Final = (statements.QueryStatement, statements.CreateView, statements.CreatePlainView)
_READ_ONLY: Final = (
    *_WITH_ROWS,
    statements.SetProperty,
    statements.Define,
    statements.AssertTopic,
    statements.AssertSchema,
    statements.RefreshView,
)
# Some statements with these first words are not in the engine's grammar, so they are parsed only when they run.
_DEFINITION_WORDS: Final = ("CREATE", "DROP", "TRUNCATE")
_PSEUDO_COLUMNS: Final = {"ROWTIME": BIGINT, "ROWOFFSET": BIGINT, "ROWPARTITION": INTEGER, "WINDOWSTART": BIGINT, "WINDOWEND": BIGINT}


@final
class Backend:
    """`send` queues a message for the client. The methods raise PostgresError and SqlError."""

    def __init__(self, session: EngineSession, identity: Identity, send: Callable[[bytes], None]) -> None:
        self.thread = session.permissions.thread
        self.settings = Settings(session, self.warn)
        self.transactions = Transactions(session.new_transaction(), self.settings, self.warn)
        self.statements: dict[str, Prepared] = {}
        self.portals: dict[str, Portal] = {}
        self.catalog_cache = CatalogCache()
        # The text of the unnamed statement if a reused plan has answered its Parse message, and a statement of the same shape.
        self.skipped_parse: tuple[str, Prepared] | None = None
        self._session = session
        self._login = identity
        self._send = send
        self._definitions = SessionDefinitions(session, self.transactions)
        self._tables = PlainTables(session, self.transactions, self._definitions, self.warn)
        self._temporary = TemporaryViews(session, self._engine_columns)
        self._reported: dict[str, str] = {}
        # The source that the connection's database names.
        self._home: HomeSource | None = None
        self._source_views: SourceViews | None = None
        self._declared_types = DeclaredTypes(session)
        session.now_us = self.transactions.start_us

    async def apply_startup(self, parameters: dict[str, str]) -> None:
        """Apply the startup message. Its parameters take precedence over what the database's name implies."""
        database = self._identity.database.lower()
        source = None if database == STANDARD_DATABASE else source_named(self._session, self._identity.database)
        if source is None:
            self.settings.start(parameters, database if database in (STANDARD_DATABASE, KSQLDB_DATABASE) else None)
            return
        self._home = HomeSource(self._session, source)
        self._source_views = SourceViews(self._session, self._home)
        self._declared_types = DeclaredTypes(self._session, self._home, self._source_views)
        zone = await self._session.source_time_zone(source)
        self.settings.start_in_source(parameters, zone, collation_of(self._session, source))

    @property
    def _identity(self) -> Identity:
        permissions = self._session.permissions
        return self._login if permissions.caller is permissions.login else replace(self._login, role=role_of(permissions.caller.principal))

    @property
    def _search_path(self) -> SearchPath:
        return SearchPath(self._session, self.settings.get("search_path"), self._identity.current_user, self._home)

    @property
    def session(self) -> EngineSession:
        return self._session

    def report_settings(self) -> None:
        """Send the settings that clients track, if they have changed."""
        for name in REPORTED:
            if (value := self.settings.get(name)) != self._reported.get(name):
                self._reported[name] = value
                self._send(messages.parameter_status(name, value))

    async def classify(self, piece: StatementText) -> commands.Command:
        command = await self.thread.parse(piece.text, commands.classify, piece, self._identity.database)
        self.transactions.admit(command)
        return commands.for_standard(command) if self.settings.dialect.is_standard else command

    def _short_command(self, text: str) -> commands.Command | None:
        """Return None unless the text is one statement."""
        is_standard = self.settings.dialect.is_standard
        pieces = split_statements(text)
        if len(pieces) != 1 or (is_standard and commands.with_plain_strings(text) != text):
            return None
        command = commands.classify(pieces[0], self._identity.database)
        return commands.for_standard(command) if is_standard else command

    def binding_context(self) -> object:
        """Everything that binding a statement without variables depends on, other than the user's ACLs."""
        return self._names_version(), self._session.settings, self.settings.without_modes, tuple(self._temporary.views)

    def result_columns(self, query: Query, columns: Sequence[Column]) -> tuple[Column, ...]:
        """The columns of a query as the client sees them."""
        return self._declared_types.applied(query, columns)

    def repeatable_query(self, text: str, values: Sequence[Expression], oids: Sequence[int]) -> Query | None:
        """Return the query of a short text, unless it needs a notice, or depends on the session beyond `binding_context`."""
        command = self._short_command(text)
        if not isinstance(command, EngineCommand):
            return None
        written, statement = self._parse(command, None), self._parse(command, values, oids)
        if not isinstance(statement, statements.QueryStatement) or _call_count(statement) < _call_count(written):
            return None
        if not self.settings.dialect.is_standard and difference_notices(statement, self._session.catalog.sources, text):
            return None
        # The literals of a view have positions in another text.
        if self._source_views is not None and self._source_views.used_by(statement):
            return None
        return None if any(name.upper() in text.upper() for name in self._temporary.views) else statement.query

    async def await_own_writes(self, query: Query, sources: Sequence[Source]) -> None:
        """For a result of `repeatable_query`. This can change the `binding_context`."""
        searched = self._searched_sources(statements.QueryStatement(query))
        await self._session.await_all_own_writes(query, searched, sources)

    # Prepared statements and portals

    def forget_unnamed(self) -> None:
        self.statements.pop("", None)
        self.skipped_parse = None

    def statement(self, name: str) -> Prepared:
        if not name and self.skipped_parse is not None:
            (text, similar), self.skipped_parse = self.skipped_parse, None
            self.statements[""] = Prepared(text, self._short_command(text), list(similar.oids), similar.inferred, list(similar.described))
        if name not in self.statements:
            raise PostgresError(messages.UNKNOWN_STATEMENT, f'prepared statement "{name}" does not exist')
        return self.statements[name]

    def portal(self, name: str) -> Portal:
        if name not in self.portals:
            raise PostgresError(messages.UNKNOWN_CURSOR, f'cursor "{name}" does not exist')
        return self.portals[name]

    def add_statement(self, name: str, prepared: Prepared) -> None:
        if name and name in self.statements:
            raise PostgresError(messages.DUPLICATE_STATEMENT, f'prepared statement "{name}" already exists')
        if name:
            self._check_limits(len(self.statements), STATEMENTS_MAX, "prepared statements", len(name) + _size(prepared))
        self.statements[name] = prepared

    async def add_portal(self, name: str, portal: Portal) -> None:
        if name and name in self.portals:
            raise PostgresError(messages.DUPLICATE_CURSOR, f'cursor "{name}" already exists')
        await self.close_portal(name)
        if name:
            self._check_limits(len(self.portals), PORTALS_MAX, "cursors", len(name) + portal.size_bytes + _size(portal.prepared))
        self.portals[name] = portal

    def _check_limits(self, count: int, count_max: int, what: str, size_bytes: int) -> None:
        size_bytes += sum(len(name) + _size(one) for name, one in self.statements.items())
        size_bytes += sum(len(name) + one.size_bytes + _size(one.prepared) for name, one in self.portals.items())
        if count >= count_max or size_bytes > KEPT_BYTES_MAX:
            message = f"a connection may have {count_max:,} {what}, and {KEPT_BYTES_MAX >> 20} MiB of statements and parameters"
            raise PostgresError(messages.LIMIT_EXCEEDED, message, hint="Close those that you no longer need.")

    async def close_portal(self, name: str) -> None:
        if (portal := self.portals.pop(name, None)) is not None:
            await portal.close()

    async def close_portals(self, *, keep_held: bool) -> None:
        for name in [name for name, portal in self.portals.items() if not (keep_held and portal.is_held)]:
            await self.close_portal(name)

    async def prepare(self, text: str, piece: StatementText | None, given: Sequence[int]) -> Prepared:
        """Check a statement's syntax, and choose a type for each parameter that the client left open."""
        command = None if piece is None else await self.classify(piece)
        if isinstance(command, Prepare):
            # The parameters in the text are those of the statement that it prepares.
            return Prepared(text, command)
        oids = [*given, *[0] * (await self.thread.parse(text, commands.parameter_count, text) - len(given))]
        if len(oids) > 0xFFFF:
            raise PostgresError(messages.LIMIT_EXCEEDED, "a statement may have 65,535 parameters")
        unspecified = frozenset(number for number, oid in enumerate(oids, 1) if oid in UNSPECIFIED)
        inferred = await self.thread.parse(text, _count_oids, text)
        query = command.query if isinstance(command, Declare | CopyOut) else command
        if isinstance(query, EngineCommand) and query.first_word not in _DEFINITION_WORDS:
            statement = await self._parsed(query, None)
            if unspecified and (isinstance(statement, statements.InsertValues) or not self.settings.dialect.is_standard):
                inferred |= inferred_oids(statement, await self._column_types(statement))
            elif unspecified and isinstance(statement, statements.QueryStatement):
                inferred |= await self._unnested_oids(statement, oids)
        elif isinstance(query, CatalogQuery):
            inferred |= process_id_oids(query.text) | cast_oids(query.text)
        oids = [inferred.get(number, TEXT_OID) if number in unspecified else oid for number, oid in enumerate(oids, 1)]
        return Prepared(text, command, oids, unspecified)

    async def _unnested_oids(self, statement: statements.QueryStatement, oids: Sequence[int]) -> dict[int, int]:
        """The array types that the other places of `unnest`'s parameters imply. A client need not describe its statement."""
        unnested = unnested_parameters(statement)
        if not unnested:
            return {}
        untyped = {number: UntypedParameter(f"${number}") for number in range(1, len(oids) + 1)}
        values = [Literal(parameter, STRING) for parameter in untyped.values()]
        for query in inference_queries(statement.query):
            # Without its type, `unnest` returns text, which later parts of the query may reject.
            with suppress(SqlError):
                await self._columns_of(bind(self._with_enum_casts(statements.QueryStatement(query)), values))
            if all(untyped[number].inferred for number in unnested & untyped.keys()):
                break
        return {
            number: postgres_type(parameter.inferred, is_uuid=parameter.is_uuid and not self._search_path.is_default).oid
            for number, parameter in untyped.items()
            if number in unnested and isinstance(parameter.inferred, ArrayType)
        }

    def parameter(self, prepared: Prepared, number: int, data: bytes | None, *, is_binary: bool) -> Expression:
        oid, is_typed, dialect = prepared.oids[number - 1], number not in prepared.inferred, self.settings.dialect
        query = prepared.command.query if isinstance(prepared.command, Declare | CopyOut) else prepared.command
        if dialect.is_standard and isinstance(query, EngineCommand):
            return standard_parameter(data, oid, dialect, is_binary=is_binary, is_typed=is_typed, number=number)
        try:
            return decode_parameter(data, oid, is_binary=is_binary, number=number)
        except PostgresError:
            if is_binary or is_typed:
                raise
            # The inferred type was a guess. ROWTIME, for example, also compares with an ISO timestamp in a string.
            return decode_parameter(data, TEXT_OID, is_binary=False, number=number)

    async def _column_types(self, statement: statements.Statement) -> dict[str, SqlType]:
        sources = {node.full_name: node for node in nodes_of(statement) if isinstance(node, SourceRef)}
        if isinstance(statement, statements.InsertValues):
            sources = {statement.name: SourceRef(statement.name)}
        types: dict[str, SqlType] = {}
        for source in sources.values():
            # The name may be that of a CTE. If it is wrong, running the statement reports it.
            with suppress(SqlError):
                types |= {column.name.upper(): column.type for column in await source_columns(self._session, replace(source, alias=None))}
        return types | _PSEUDO_COLUMNS

    async def _parsed(self, command: EngineCommand, values: Sequence[Expression] | None, oids: Sequence[int] = ()) -> statements.Statement:
        return await self.thread.parse(command.text.text, self._parse, command, values, oids)

    def _parse(self, command: EngineCommand, values: Sequence[Expression] | None, oids: Sequence[int] = ()) -> statements.Statement:
        """Parse a statement, and bind its parameters unless `values` is None."""
        text = self._text_of(command).text
        for number, start, end in reversed(commands.count_parameters(text)):
            if values is None:
                count = "0" if commands.is_whole_count(text, start, end) else "NULL"
            else:
                value = values[number - 1] if 1 <= number <= len(values) else None
                is_condition = commands.is_count_condition(text, start, end)
                count = _condition(value, number) if is_condition else _count(value, number, allows_null=self.settings.dialect.is_standard)
            text = f"{text[:start]} {count:<{max(0, end - start - 1)}}{text[end:]}"
        piece = command.text._replace(text=text)
        statement = self._search_path.resolve(self._session.parse(piece), piece, command.qualified, self._temporary.views)
        statement = self._temporary.expanded(statement)
        if values is None:
            return statement
        if not self.settings.dialect.is_standard:
            return bind(statement, widened(statement, values, oids))
        if isinstance(statement, statements.InsertValues):
            statement = with_fixed_clock(_with_statement_time(statement, piece), self.transactions.start_us())
        elif isinstance(statement, statements.QueryStatement):
            fixed = with_fixed_calls(statement if statement.query.emit else _with_statement_time(statement, piece), self._session_value)
            statement = statement if fixed is statement else replace(fixed, text="")
        if isinstance(statement, statements.QueryStatement | statements.Explain):
            statement = self._with_enum_casts(with_typed_results(with_typed_unnest(statement, oids), values))
            # A description needs every cast, to infer the types of the parameters.
            if not any(isinstance(value, Literal) and isinstance(value.value, UntypedParameter) for value in values):
                statement = without_unreachable_casts(statement, values, self._functions)
        return bind(statement, values)

    def _functions(self) -> Functions:
        environment = self._session.permissions.environment(self._session.settings)
        return environment.functions.with_settings(self.settings.dialect.settings)

    def _with_enum_casts(self, statement: StatementT) -> StatementT:
        if self._home is None or self._source_views is None or not has_unknown_cast(statement):
            return statement
        types: list[DataType] = [described for view in self._source_views.used_by(statement) for described in view.structure.types]
        for node in nodes_of(statement):
            table = self._session.catalog.sources.get(node.full_name) if isinstance(node, SourceRef) else None
            described = None if table is None else self._home.described(table)
            if described is not None and described.structure is not None:
                types += described.structure.types
        return with_enum_casts(statement, types)

    def _session_value(self, call: FunctionCall) -> tuple[object, SqlType] | None:
        match call:
            case FunctionCall("CURRENT_SETTING", (Literal(str(name)),)):
                return self.settings.get(name), STRING
            case FunctionCall(name, ()):
                results = self._identity.function_results(shown_schemas(self._search_path))
                if (key := name.lower()) in results:
                    return results[key], INTEGER if isinstance(results[key], int) else STRING
        return None

    def _text_of(self, command: EngineCommand) -> StatementText:
        return command.text if self.settings.dialect.is_standard else command.ksqldb_text

    # Execution

    async def describe(self, prepared: Prepared) -> Sequence[Column] | None:
        """Return the columns of a statement whose parameters have no values yet."""
        if isinstance(prepared.command, Execute):
            return await self.describe(self._executed(prepared.command))
        portal = Portal(prepared, [placeholder(oid) for oid in prepared.oids])
        if isinstance(prepared.command, EngineCommand):
            if not self.is_query(portal):
                return None
            if self.settings.dialect.is_standard:
                return await self._describe_standard(prepared, prepared.command)
            statement = await self._parsed(prepared.command, portal.values, prepared.oids)
            return await self._columns_of(statement) if isinstance(statement, _WITH_ROWS) else None
        if isinstance(prepared.command, CatalogQuery):
            # Unlike an empty string, this text also compares with a number or a boolean.
            values = [Literal("0", STRING) if one == Literal("", STRING) else one for one in portal.values]
            return (await self._query_catalog(prepared.command, values, only_describes=True))[0].columns
        return await self.columns(portal)

    async def _describe_standard(self, prepared: Prepared, command: EngineCommand) -> Sequence[Column] | None:
        """The binder also chooses the types of untyped parameters. A client needs them only if it describes the statement."""
        places = commands.count_parameters(prepared.text)
        counts = {number: b"0" if commands.is_whole_count(prepared.text, start, end) else None for number, start, end in places}
        untyped = {number: UntypedParameter(f"${number}") for number in prepared.inferred - counts.keys()}
        values = [
            Literal(untyped[number], STRING) if number in untyped else self.parameter(prepared, number, counts.get(number), is_binary=False)
            for number in range(1, len(prepared.oids) + 1)
        ]
        parse = partial(self._parsed, command, values, prepared.oids)
        try:
            columns = await self._columns_of(await parse())
        except SqlError:
            # The database may have just got the table or the column. Describing a valid statement needs no wait.
            statement = await parse()
            if not (self._session.settings[OWN_WRITES] and isinstance(statement, _WITH_OWN_WRITES)):
                raise
            async with self._session.after_own_writes(statement.query, self._searched_sources(statement)):
                columns = await self._columns_of(await parse())
        # Release 0.4 described a uuid as text, but its sessions could not search a source.
        has_uuids = not self._search_path.is_default
        texts: set[int] = set()
        if any(prepared.text.count(f"${number}") > 1 for number in untyped):
            texts = text_parameters(await self._parsed(command, None))
        for number, parameter in untyped.items():
            if number in texts:
                prepared.oids[number - 1] = TEXT_OID
                continue
            prepared.oids[number - 1] = postgres_type(parameter.inferred or STRING, is_uuid=parameter.is_uuid and has_uuids).oid
            if parameter.is_address and self._home is not None:
                prepared.oids[number - 1] = INET_OID_BY_TEXT_OID.get(prepared.oids[number - 1], prepared.oids[number - 1])
        return columns

    async def _columns_of(self, statement: statements.Statement) -> Sequence[Column] | None:
        await self._definitions.before_read(statement)
        columns = await self._engine_columns(statement)
        if columns is not None and isinstance(statement, statements.QueryStatement):
            return self.result_columns(statement.query, columns)
        return columns

    async def _engine_columns(self, statement: statements.Statement) -> Sequence[Column] | None:
        return await self._with_source_views(statement, self._session.columns_of)

    async def _with_source_views(self, statement: statements.Statement, run: Callable[[statements.Statement], Awaitable[T]]) -> T:
        return await (run(statement) if self._source_views is None else self._source_views.run(statement, run))

    async def _query_catalog(
        self, query: CatalogQuery, values: Sequence[Expression], *, only_describes: bool = False
    ) -> tuple[Answer, list[SetSetting]]:
        return await query_catalog(
            query.text,
            values,
            self._session,
            self._identity,
            self.settings.values,
            self._search_path,
            self._temporary.views,
            self.catalog_cache,
            only_describes=only_describes,
        )

    async def columns(self, portal: Portal) -> Sequence[Column] | None:
        """Return the columns of a portal. This starts it if it only reads, so that the columns are those of the actual result."""
        command = portal.prepared.command
        if isinstance(command, Fetch):
            return await self.columns(self.portal(command.name))
        if not portal.is_started and self.is_query(portal) and not isinstance(command, CopyOut | Declare):
            await self.start(portal)
        return None if portal.rows is None or isinstance(command, CopyOut) else portal.rows.columns

    def interrupt_waits_with(self, interruptible: Interruptible) -> None:
        self._session.interruptible = interruptible

    def is_query(self, portal: Portal) -> bool:
        """Return whether a portal only reads. Such a portal can be started early and interrupted."""
        command = portal.prepared.command
        if isinstance(command, CopyOut):
            command = command.query
        if isinstance(command, Execute):
            command = self._executed(command).command
        if isinstance(command, EngineCommand):
            return command.first_word in (*_QUERY_WORDS, "(", "PRINT", "SHOW", "LIST", "DESCRIBE", "EXPLAIN", "REFRESH")
        return isinstance(command, CatalogQuery | ShowSetting | Fetch | Declare)

    async def start(self, portal: Portal) -> None:
        """Run a portal's statement, unless it has started. Its rows are read later."""
        if portal.is_started:
            return
        command = portal.prepared.command
        result = await self._result(command.query if isinstance(command, CopyOut) else command, portal)
        portal.is_started = True
        if isinstance(result, Rows):
            portal.rows = result
            return
        for warning in result.warnings:
            self.notify(warning, is_warning=True)
        if result.columns:
            portal.rows = Rows.of(result.columns, result.rows)
        elif result.message:
            self.notify(result.message, is_warning=False)
        portal.tag = None if result.tag == "SELECT" else result.tag

    def warn(self, text: str) -> None:
        self.notify(text, is_warning=True)

    def notify(self, text: str, *, is_warning: bool) -> None:
        if self.shows_notices(are_warnings=is_warning):
            self._send(messages.notice(text, is_warning=is_warning))

    def shows_notices(self, *, are_warnings: bool) -> bool:
        return self.settings.get("client_min_messages") not in (("error",) if are_warnings else ("error", "warning"))

    async def _result(self, command: commands.Command | None, portal: Portal) -> Rows | Answer:
        if isinstance(command, EngineCommand | CatalogQuery):
            await self.transactions.rows.definitions.follow_catalog()
        match command:
            case EngineCommand():
                return await self._run_in_engine(command, portal)
            case CatalogQuery():
                answer, assignments = await self._query_catalog(command, portal.values)
                for one in assignments:
                    self.settings.set(one.name, one.value, is_local=one.is_local)
                return answer
            case ShowSetting("all"):
                return Answer(tag="SHOW", columns=(Column("name", STRING), Column("setting", STRING)), rows=[*self.settings.values.items()])
            case ShowSetting(SESSION_POSITION.name as name):
                # It changes with each read, so `current_setting` must not put it into a plan.
                return Answer(tag="SHOW", columns=(Column(name, STRING),), rows=[(self._session.permissions.versions.read_position,)])
            case ShowSetting(name):
                return Answer(tag="SHOW", columns=(Column(name, STRING),), rows=[(self.settings.get(name),)])
            case SetSetting("all", None):
                self.settings.reset(with_properties=self.settings.dialect.is_standard)
                return Answer(tag="RESET")
            case SetSetting(name, value, is_local, tag):
                if name == "role":
                    # The role may have been created or assigned just now.
                    await self._session.permissions.access.refresh()
                self.settings.set(name, value, is_local=is_local)
                is_lost = is_local and not (self.transactions.is_in_block or self.transactions.has_several_statements)
                return Answer(tag=tag, warnings=["SET LOCAL can only be used in transaction blocks"] * is_lost)
            case TransactionCommand():
                if command.tag in ("COMMIT", "ROLLBACK") and command.savepoint is None:
                    await self.close_portals(keep_held=True)
                new_views = self._definitions.new_views()
                tag = await self.transactions.run(command)
                if tag == "COMMIT" and new_views:
                    portal.finish = partial(self._await_backfills, new_views)
                return Answer(tag=tag)
            case Prepare():
                return await self._prepare_named(command)
            case Execute():
                return await self._execute_named(command)
            case Release():
                return await self._release(command)
            case Declare(name, query, is_binary, is_held):
                return await self._declare(
                    name,
                    Portal(
                        Prepared(portal.prepared.text, query, portal.prepared.oids), portal.values, [is_binary], portal.size_bytes, is_held
                    ),
                )
        return Answer(tag="")

    async def _prepare_named(self, command: Prepare) -> Answer:
        if not self.settings.dialect.is_standard:
            raise PostgresError(messages.NOT_SUPPORTED, "PREPARE needs the standard dialect", hint="Use the database standard.")
        types: list[SqlType] = []
        if command.types:
            columns = await self._columns_of(await self._parsed(EngineCommand(command.types_query(), frozenset()), []))
            types = [column.type for column in columns or ()]
        prepared = await self.prepare(command.body.text, command.body, [postgres_type(declared).oid for declared in types])
        # Like PostgreSQL, this reports an invalid query now.
        await self.describe(replace(prepared, oids=list(prepared.oids)))
        self.add_statement(command.name, replace(prepared, declared_types=tuple(map(type_name, types))))
        return Answer(tag="PREPARE")

    def _executed(self, command: Execute) -> Prepared:
        prepared = self.statement(command.name)
        if not isinstance(prepared.command, EngineCommand | CatalogQuery):
            raise PostgresError(messages.NOT_SUPPORTED, f'EXECUTE cannot run "{command.name}", which is not a query or an INSERT')
        return prepared

    async def _execute_named(self, command: Execute) -> Rows | Answer:
        prepared = self._executed(command)
        if len(command.arguments) != len(prepared.oids):
            hint = f"Expected {len(prepared.oids)} parameters but got {len(command.arguments)}."
            raise PostgresError(messages.SYNTAX_ERROR, f'wrong number of parameters for prepared statement "{command.name}"', hint=hint)
        self.transactions.admit(prepared.command)
        values = []
        if command.arguments:
            statement = await self._parsed(EngineCommand(command.arguments_query(prepared.declared_types), frozenset()), [])
            assert isinstance(statement, statements.QueryStatement)
            async with await self._rows_of(statement) as rows:
                texts = [text async for batch in rows for row in batch for text in row]
            if len(texts) != len(command.arguments):
                raise PostgresError(messages.NOT_SUPPORTED, "set-returning functions are not allowed in EXECUTE parameters")
            for number, text in enumerate(texts, 1):
                values.append(self.parameter(prepared, number, None if text is None else text.encode(), is_binary=False))
        return await self._result(prepared.command, Portal(prepared, values))

    async def _run_in_engine(self, command: EngineCommand, portal: Portal) -> Rows | Answer:
        transactions = self.transactions
        transactions.start_us()
        if command.first_word in _DEFINITION_WORDS:
            piece = self._text_of(command)
            resolve = partial(self._search_path.resolve, piece=piece, qualified=command.qualified, temporary=self._temporary.views)
            if answer := await self._temporary.run(piece, resolve):
                return answer
            transactions.check_writable()
            await self._check_targets(command)
            if answer := await self._after_own_writes(partial(self._tables.run, piece)):
                return answer
        elif command.first_word in ("INSERT", "ALTER"):
            await self._check_targets(command)
        if command.first_word not in ("INSERT", *_QUERY_WORDS) and not transactions.is_in_block:
            await transactions.write_rows()
        async with self._resolved(partial(self._parsed, command, portal.values, portal.prepared.oids)) as statement:
            return await self._run_statement(statement, command, portal)

    @asynccontextmanager
    async def _resolved(self, parse: Callable[[], Awaitable[statements.Statement]]) -> AsyncIterator[statements.Statement]:
        """A session that reads its own writes waits for them first, because a name can mean a table that its database has just got."""
        names_version, statement = self._names_version(), await parse()
        searched = self._searched_sources(statement) if self._session.settings[OWN_WRITES] else []
        if not searched:
            yield statement
            return
        assert isinstance(statement, _WITH_OWN_WRITES)
        async with self._session.after_own_writes(statement.query, searched):
            yield statement if self._names_version() == names_version else await parse()

    def _names_version(self) -> object:
        """It changes with the relations that a name can mean, and with their types."""
        return self._declared_types.version

    def _searched_sources(self, statement: statements.Statement) -> list[DatabaseSource]:
        if not isinstance(statement, _WITH_OWN_WRITES) or not any(isinstance(node, SourceRef) for node in nodes_of(statement.query)):
            return []
        searched = {schema.lower() for schema in self._search_path.schemas}
        sources = self._session.reads.state.catalog.databases.values()
        return [source for source in sources if any(source.qualifier(schema).lower() in searched for schema in source.schemas)]

    async def _run_statement(self, statement: statements.Statement, command: EngineCommand, portal: Portal) -> Rows | Answer:
        if isinstance(statement, statements.SetProperty) and "." in statement.name:
            self.settings.set(statement.name, statement.value)
            return Answer(tag="SET")
        if not self.settings.dialect.is_standard:
            for notice in await self.thread.parse(
                command.text.text, difference_notices, statement, self._session.catalog.sources, command.text.text
            ):
                self.notify(notice, is_warning=False)
        if isinstance(statement, _READ_ONLY):
            return await self._after_own_writes(partial(self._read, statement))
        async with self._session.showing_names(statement):
            answer = await self._change(statement)
        if (
            isinstance(statement, statements.CreateView)
            and self._needs_complete_views
            and statement.name not in self._definitions.new_views()
        ):
            portal.finish = partial(self._await_backfills, [statement.name])
        return answer

    async def _check_targets(self, command: EngineCommand) -> None:
        await self.thread.parse(command.text.text, self._search_path.check_targets, self._text_of(command), command.qualified)

    async def _await_backfills(self, views: Sequence[str]) -> None:
        for view in views:
            await self._session.await_backfill(view)

    async def _after_own_writes(self, run: Callable[[], Awaitable[T]]) -> T:
        """A request that depends on its own writes has to commit them early."""
        if self.transactions.may_commit_early:
            with suppress(UncommittedRows):
                return await run()
            await self.transactions.write_rows()
        return await run()

    @property
    def _needs_complete_views(self) -> bool:
        """dbt hides warnings, so in either dialect its tests would pass on a view that is still empty."""
        return self.settings.dialect.is_standard or self.settings.get("application_name") == "dbt"

    async def _read(self, statement: statements.Statement) -> Rows | Answer:
        await self._definitions.before_read(statement)
        self._session.needs_complete_views = self._needs_complete_views
        is_repeatable = self.settings.get("transaction_isolation") == "repeatable read"
        async with AsyncExitStack() as on_failure:
            async with self.transactions.rows.reading(is_repeatable=is_repeatable):
                if isinstance(result := await self._with_source_views(statement, self._session.execute), Rows):
                    on_failure.push_async_callback(result.close)
            if isinstance(result, Rows) and isinstance(statement, statements.QueryStatement):
                result.columns = self.result_columns(statement.query, result.columns)
            on_failure.pop_all()
        return result if isinstance(statement, _WITH_ROWS) or isinstance(result, Rows) else replace(result, columns=(), rows=[])

    async def _rows_of(self, statement: statements.QueryStatement) -> Rows:
        rows = await self._read(statement)
        assert isinstance(rows, Rows)
        return rows

    async def _change(self, statement: statements.Statement) -> Answer:
        self.transactions.check_writable()
        if self._source_views is not None:
            self._source_views.check_unused(statement)
        if isinstance(statement, statements.InsertValues):
            await self._definitions.before_insert(statement.name)
            check_insertable(self._session.catalog.sources.get(statement.name))
            pending = self.transactions.rows
            if self.settings.dialect.is_standard or pending.records or pending.truncated or pending.definitions.is_pending:
                await pending.stage(await self._session.insert_records(statement))
            else:
                await self._session.execute(statement)
                self.transactions.note_change("INSERT")
            return Answer(tag=f"INSERT 0 {len(statement.rows)}")
        if self._needs_complete_views and _is_snapshot(statement):
            if isinstance(statement, statements.CreateAsSelect) and self.settings.dialect.is_standard and not statement.or_replace:
                return await self._tables.create_as(statement, self._rows_of)
            hint = f"Use the database standard. {SNAPSHOT_HINT}" if not self.settings.dialect.is_standard else SNAPSHOT_HINT
            hint += " For a query that keeps running, add EMIT CHANGES."
            raise PostgresError(messages.NOT_SUPPORTED, "a table cannot be filled once from a query", hint=hint)
        answer = await self._definitions.run(statement)
        return replace(answer, tag="INSERT 0 0" if answer.tag.startswith("INSERT") else answer.tag, columns=(), rows=[])

    async def copy_loader(self, command: CopyIn) -> CopyLoader:
        self.transactions.check_writable()
        await self._check_targets(command.statement)
        await self._definitions.before_insert(command.name)
        async with self._session.showing_names(statements.InsertValues(command.name, (), ())):
            source = await self._session.insert_target(command.name)
            check_insertable(source)
        environment = self._session.permissions.environment(self._session.settings)
        return await self.thread.run(CopyLoader, command, source, environment, self.settings.dialect)

    async def _declare(self, name: str, cursor: Portal) -> Answer:
        if not self.is_query(cursor):
            raise PostgresError(messages.SYNTAX_ERROR, "a cursor needs a query")
        if not (self.transactions.is_in_block or cursor.is_held):
            raise PostgresError(
                messages.NO_TRANSACTION, "DECLARE CURSOR can only be used in transaction blocks", hint="Run BEGIN first, or add WITH HOLD."
            )
        await self.add_portal(name, cursor)
        try:
            await self.start(cursor)
        except BaseException:
            await self.close_portal(name)
            raise
        return Answer(tag="DECLARE CURSOR")

    async def _release(self, command: Release) -> Answer:
        if command.name is None:
            if command.tag != "CLOSE CURSOR":
                self.forget_unnamed()
                self.statements.clear()
            if command.tag != "DEALLOCATE":
                await self.close_portals(keep_held=False)
            if command.tag == "DISCARD ALL":
                self.settings.set("role", None)
                self.settings.reset(with_properties=True)
                self._session.variables.clear()
                self._temporary.views.clear()
                return Answer(tag=command.tag)
            return Answer(tag=f"{command.tag} ALL")
        if command.tag == "DEALLOCATE":
            self.statement(command.name)
            del self.statements[command.name]
        else:
            self.portal(command.name)
            await self.close_portal(command.name)
        return Answer(tag=command.tag)


def _with_statement_time(statement: StatementT, piece: StatementText) -> StatementT:
    """Fix `statement_timestamp()`. The parser reads it as `now()`, which is the start of the transaction."""
    if "statement_timestamp" not in piece.text.lower():
        return statement
    positions = {token.position for token in scan(piece.text, piece.line, piece.column) if token.key == "STATEMENT_TIMESTAMP"}
    now = (time.time_ns() // 1000, TIMESTAMP_TZ)
    return with_fixed_calls(statement, lambda call: now if call.name == "NOW" and call.position in positions else None)


def _call_count(statement: statements.Statement) -> int:
    return sum(isinstance(node, FunctionCall) for node in nodes_of(statement))


def _size(prepared: Prepared) -> int:
    return len(prepared.text) + 8 * len(prepared.oids)


def _count_oids(text: str) -> dict[int, int]:
    places = commands.count_parameters(text)
    return {number: BOOLEAN_OID if commands.is_count_condition(text, start, end) else BIGINT_OID for number, start, end in places}


def _condition(value: Expression | None, number: int) -> str:
    """The text that replaces a boolean parameter of LIMIT, OFFSET or FETCH."""
    value = value.operand if isinstance(value, Cast) else value
    if isinstance(value, Literal) and value.value is None:
        return "NULL"
    truth = truth_of(value) if isinstance(value, Literal) else None
    if truth is None:
        raise PostgresError(messages.INVALID_VALUE, f"a condition in LIMIT or OFFSET needs a boolean, but parameter ${number} is not one")
    return str(truth)


def _count(value: Expression | None, number: int, *, allows_null: bool) -> str:
    """The text that replaces a parameter of LIMIT, OFFSET or FETCH."""
    value = value.operand if isinstance(value, Cast) else value
    if allows_null and isinstance(value, Literal) and value.value is None:
        return "NULL"
    if (
        not isinstance(value, Literal)
        or value.type not in (INTEGER, BIGINT, STRING)
        or not re.fullmatch(r"-?[0-9]{1,19}", str(value.value))
    ):
        raise PostgresError(messages.INVALID_VALUE, f"LIMIT and OFFSET need an integer, but parameter ${number} is not one")
    return str(int(str(value.value)))


def _is_snapshot(statement: statements.Statement) -> bool:
    """Whether PostgreSQL would run a statement's query once, whereas the engine would keep it running."""
    if isinstance(statement, statements.InsertSelect) or (isinstance(statement, statements.CreateAsSelect) and statement.kind == "TABLE"):
        return not statement.query.emit and not statement.properties
    return False
