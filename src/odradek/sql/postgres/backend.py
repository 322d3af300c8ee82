"""The state of one authenticated client, and the execution of its statements. `connection` moves the bytes.

Transactions are accepted, because drivers start one by default, but every statement takes effect immediately. A ROLLBACK that follows a
change therefore warns that the change remains.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.postgres import commands, messages
from odradek.sql.postgres.catalog import query_catalog, source_columns
from odradek.sql.postgres.catalog_functions import Identity
from odradek.sql.postgres.commands import (
    CatalogQuery,
    CopyOut,
    Declare,
    EngineCommand,
    Fetch,
    Release,
    SetSetting,
    ShowSetting,
    Transaction,
)
from odradek.sql.postgres.messages import PostgresError
from odradek.sql.postgres.parameter_values import BIGINT_OID, TEXT_OID, UNSPECIFIED, cast_oids, inferred_oids, placeholder, widened
from odradek.sql.postgres.portal import Portal, Prepared
from odradek.sql.postgres.settings import REPORTED, Settings
from odradek.sql.results import Answer, Rows, Session
from odradek.sql.syntax import statements
from odradek.sql.syntax.expressions import Expression, Literal
from odradek.sql.syntax.parameters import bind, nodes_of
from odradek.sql.syntax.parser import StatementText, parse_statement
from odradek.sql.syntax.queries import SourceRef
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, INTEGER, STRING, SqlType
from odradek.sql.user_threads import UserThread

STATEMENTS_MAX: Final = 1000
PORTALS_MAX: Final = 32
# The limit on the text of the prepared statements and the parameters of the portals together.
KEPT_BYTES_MAX: Final = 16 << 20

_QUERIES: Final = (statements.QueryStatement, statements.Print)
_WITH_ROWS: Final = (*_QUERIES, statements.Show, statements.Describe, statements.Explain)
_READ_ONLY: Final = (
    *_WITH_ROWS,
    statements.SetProperty,
    statements.Define,
    statements.AssertTopic,
    statements.AssertSchema,
    statements.RefreshView,
)
_PSEUDO_COLUMNS: Final = {"ROWTIME": BIGINT, "ROWOFFSET": BIGINT, "ROWPARTITION": INTEGER, "WINDOWSTART": BIGINT, "WINDOWEND": BIGINT}


@final
class Backend:
    """`send` queues a message for the client. The methods raise PostgresError and SqlError."""

    def __init__(self, session: Session, identity: Identity, send: Callable[[bytes], None], thread: UserThread) -> None:
        self.thread = thread
        self.settings = Settings()
        self.statements: dict[str, Prepared] = {}
        self.portals: dict[str, Portal] = {}
        self.is_in_transaction = False
        self._session = session
        self._identity = identity
        self._send = send
        self._is_read_only: bool | None = None
        self._has_changed = False

    # Prepared statements and portals

    def statement(self, name: str) -> Prepared:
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
        command = None if piece is None else await self.thread.parse(text, commands.classify, piece)
        oids = [*given, *[0] * (await self.thread.parse(text, commands.parameter_count, text) - len(given))]
        if len(oids) > 0xFFFF:
            raise PostgresError(messages.LIMIT_EXCEEDED, "a statement may have 65,535 parameters")
        unspecified = frozenset(number for number, oid in enumerate(oids, 1) if oid in UNSPECIFIED)
        inferred = {number: BIGINT_OID for number, _, _ in await self.thread.parse(text, commands.count_parameters, text)}
        query = command.query if isinstance(command, Declare | CopyOut) else command
        if isinstance(query, EngineCommand):
            statement = await self._parsed(query, None)
            if unspecified:
                inferred |= inferred_oids(statement, await self._column_types(statement))
        elif isinstance(query, CatalogQuery):
            inferred |= cast_oids(query.text)
        oids = [inferred.get(number, TEXT_OID) if number in unspecified else oid for number, oid in enumerate(oids, 1)]
        return Prepared(text, command, oids, unspecified)

    async def _column_types(self, statement: statements.Statement) -> dict[str, SqlType]:
        sources = {node.name: node for node in nodes_of(statement) if isinstance(node, SourceRef)}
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
        text = command.text.text
        for number, start, end in reversed(commands.count_parameters(text)):
            count = Literal(0, INTEGER) if values is None or not 1 <= number <= len(values) else values[number - 1]
            if not isinstance(count, Literal) or type(count.value) is not int or (values is not None and not 1 <= number <= len(values)):
                raise PostgresError(messages.INVALID_VALUE, f"LIMIT and OFFSET need an integer, but parameter ${number} is not one")
            text = f"{text[:start]} {count.value:<{max(0, end - start - 1)}}{text[end:]}"
        statement = parse_statement(command.text._replace(text=text), self._session.variables, self._session.types)
        return statement if values is None else bind(statement, widened(statement, values, oids))

    # Execution

    async def describe(self, prepared: Prepared) -> Sequence[Column] | None:
        """Return the columns of a statement whose parameters have no values yet."""
        portal = Portal(prepared, [placeholder(oid) for oid in prepared.oids])
        if isinstance(prepared.command, EngineCommand):
            statement = await self._parsed(prepared.command, portal.values, prepared.oids)
            return await self._session.columns_of(statement) if isinstance(statement, _WITH_ROWS) else None
        if isinstance(prepared.command, CatalogQuery):
            # Unlike an empty string, this text also compares with a number or a boolean.
            values = [Literal("0", STRING) if one == Literal("", STRING) else one for one in portal.values]
            return (await query_catalog(prepared.command.text, values, self._session, self._identity, self.settings.values))[0].columns
        return await self.columns(portal)

    async def columns(self, portal: Portal) -> Sequence[Column] | None:
        """Return the columns of a portal. This starts it if it only reads, so that the columns are those of the actual result."""
        command = portal.prepared.command
        if isinstance(command, Fetch):
            return await self.columns(self.portal(command.name))
        if not portal.is_started and self.is_query(portal) and not isinstance(command, CopyOut | Declare):
            await self.start(portal)
        return None if portal.rows is None or isinstance(command, CopyOut) else portal.rows.columns

    def is_query(self, portal: Portal) -> bool:
        """Return whether a portal only reads. Such a portal can be started early and interrupted."""
        command = portal.prepared.command
        if isinstance(command, CopyOut):
            command = command.query
        if isinstance(command, EngineCommand):
            return commands.first_word(command) in ("SELECT", "WITH", "(", "PRINT", "SHOW", "LIST", "DESCRIBE", "EXPLAIN", "REFRESH")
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

    def notify(self, text: str, *, is_warning: bool) -> None:
        if self.settings.get("client_min_messages") not in (("error",) if is_warning else ("error", "warning")):
            self._send(messages.notice(text, is_warning=is_warning))

    async def _result(self, command: commands.Command | None, portal: Portal) -> Rows | Answer:
        match command:
            case EngineCommand():
                return await self._execute(await self._parsed(command, portal.values, portal.prepared.oids))
            case CatalogQuery(text):
                answer, assignments = await query_catalog(text, portal.values, self._session, self._identity, self.settings.values)
                for assignment in assignments:
                    await self.set(*assignment)
                return answer
            case ShowSetting("all"):
                return Answer(tag="SHOW", columns=(Column("name", STRING), Column("setting", STRING)), rows=[*self.settings.values.items()])
            case ShowSetting(name):
                return Answer(tag="SHOW", columns=(Column(name, STRING),), rows=[(self.settings.get(name),)])
            case SetSetting(name, value):
                await self.set(name, value)
                return Answer(tag="SET")
            case Transaction():
                return await self._transaction(command)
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

    async def _execute(self, statement: statements.Statement) -> Rows | Answer:
        if isinstance(statement, _READ_ONLY):
            result = await self._session.execute(statement)
            return result if isinstance(statement, _WITH_ROWS) or isinstance(result, Rows) else replace(result, columns=(), rows=[])
        if self._is_read_only or (self._is_read_only is None and self.settings.get("default_transaction_read_only") == "on"):
            raise PostgresError(messages.READ_ONLY_TRANSACTION, "cannot change anything in a read-only transaction")
        self._has_changed = self.is_in_transaction
        answer = await self._session.execute(statement)
        assert isinstance(answer, Answer)
        if isinstance(statement, statements.InsertValues):
            return Answer(tag=f"INSERT 0 {len(statement.rows)}", warnings=answer.warnings)
        return replace(answer, tag="INSERT 0 0" if answer.tag.startswith("INSERT") else answer.tag, columns=(), rows=[])

    async def _declare(self, name: str, cursor: Portal) -> Answer:
        if not self.is_query(cursor):
            raise PostgresError(messages.SYNTAX_ERROR, "a cursor needs a query")
        if not (self.is_in_transaction or cursor.is_held):
            raise PostgresError("25P01", "DECLARE CURSOR can only be used in transaction blocks", hint="Run BEGIN first, or add WITH HOLD.")
        await self.add_portal(name, cursor)
        try:
            await self.start(cursor)
        except BaseException:
            await self.close_portal(name)
            raise
        return Answer(tag="DECLARE CURSOR")

    async def set(self, name: str, value: str | None) -> None:
        """Change a PostgreSQL setting, or a property of the engine if the name has a dot."""
        if "." in name:
            await self._session.execute(statements.SetProperty(name, value))
            return
        before = dict(self.settings.values)
        if name == "all" and value is None:
            self.settings = Settings()
        else:
            self.settings.set(name, value)
        for reported in REPORTED:
            if self.settings.get(reported) != before[reported.lower()]:
                self._send(messages.parameter_status(reported, self.settings.get(reported)))

    async def _transaction(self, command: Transaction) -> Answer:
        warnings = []
        if command.tag == "SET SESSION":
            if command.is_read_only is not None:
                await self.set("default_transaction_read_only", "on" if command.is_read_only else "off")
            return Answer(tag="SET")
        self.is_in_transaction |= command.tag == "BEGIN"
        if command.is_read_only is not None and self.is_in_transaction:
            self._is_read_only = command.is_read_only
        if command.tag == "ROLLBACK" and self._has_changed:
            warnings.append("ROLLBACK did not undo the changes of this transaction: each statement takes effect when it runs.")
        if command.tag in ("COMMIT", "ROLLBACK") and not command.is_to_savepoint:
            self.is_in_transaction = self._has_changed = False
            self._is_read_only = None
            await self.close_portals(keep_held=True)
        return Answer(tag=command.tag, warnings=warnings)

    async def _release(self, command: Release) -> Answer:
        if command.name is None:
            if command.tag != "CLOSE CURSOR":
                self.statements.clear()
            if command.tag != "DEALLOCATE":
                await self.close_portals(keep_held=False)
            if command.tag == "DISCARD ALL":
                await self.set("all", None)
                self._session.variables.clear()
                self._session.properties.clear()
                return Answer(tag=command.tag)
            return Answer(tag=f"{command.tag} ALL")
        if command.tag == "DEALLOCATE":
            self.statement(command.name)
            del self.statements[command.name]
        else:
            self.portal(command.name)
            await self.close_portal(command.name)
        return Answer(tag=command.tag)


def _size(prepared: Prepared) -> int:
    return len(prepared.text) + 8 * len(prepared.oids)
