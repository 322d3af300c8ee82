"""PostgreSQL's statements about plain tables, as pandas' `to_sql` and dbt's seeds send them.

Such a table is a stream, or a table if it has a primary key. It gets a new JSON topic without retention, which is deleted with it. No other
topic is ever deleted or truncated here.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from typing import Final, final

from odradek.sql.catalog.model import Source
from odradek.sql.engine.session import EngineSession
from odradek.sql.errors import SqlError
from odradek.sql.postgres.commands import stored_name
from odradek.sql.postgres.messages import DUPLICATE_TABLE, NOT_SUPPORTED, UNKNOWN_COLUMN, PostgresError
from odradek.sql.postgres.transactions import Transactions
from odradek.sql.results import Answer
from odradek.sql.syntax.cursor import Cursor
from odradek.sql.syntax.formatting import string_literal
from odradek.sql.syntax.tokens import StatementText, Token, tokenize
from odradek.sql.types.sql_types import backquoted, unfolded

# The stored statement of a plain table starts with this text, so it must not change.
_CREATE: Final = "CREATE /* DROP TABLE deletes its topic */"
_CONSTRAINT_WORDS: Final = ("NOT", "DEFAULT", "UNIQUE", "CHECK", "REFERENCES", "FOREIGN")
_NARROW_TYPE: Final = re.compile(
    r" (real|float4|float \( (1?\d|2[0-4]) \)|(char|character|varchar|varying|time\w*) \( \d+ \))(?!\w)", re.IGNORECASE
)
_DELETION_S_MAX: Final = 30
_POLL_S: Final = 0.02


@final
class PlainTables:
    def __init__(self, session: EngineSession, transactions: Transactions) -> None:
        self._session = session
        self._transactions = transactions

    async def run(self, piece: StatementText) -> Answer | None:
        """Return None if the statement is one for the engine. Raises PostgresError and SqlError."""
        tokens = await self._session.permissions.thread.parse(piece.text, tokenize, piece)
        cursor = Cursor([token for token in tokens if token.key != ";"], {})
        if cursor.accept("CREATE", "TABLE"):
            return await self._create(cursor)
        if cursor.accept("DROP", "TABLE"):
            return await self._drop(cursor)
        if cursor.accept("TRUNCATE"):
            return await self._truncate(cursor)
        if cursor.accept("CREATE", "INDEX"):
            while cursor.peek().kind != "end" and not cursor.accept("ON"):
                cursor.take()
            if self._plain_table(cursor) is not None:
                return Answer(
                    tag="CREATE INDEX", warnings=["No index was created: queries scan a table. Materialized views can have indexes."]
                )
        return None

    def _plain_table(self, cursor: Cursor) -> Source | None:
        source = self._session.catalog.sources.get(stored_name(cursor.take()))
        return source if source is not None and source.statement.startswith(_CREATE) else None

    async def _execute(self, text: str, description: str) -> list[str]:
        """Return the statement's warnings."""
        try:
            answer = await self._session.execute(await self._session.parsed(StatementText(text)))
        except SqlError as error:
            # The position refers to a text that the client did not send.
            error.position = None
            raise
        self._transactions.note_change(description)
        return list(answer.warnings)

    async def _create(self, cursor: Cursor) -> Answer | None:
        if_not_exists, name = cursor.accept("IF", "NOT", "EXISTS"), stored_name(cursor.take())
        elements = cursor.enclosed(lambda: _element(cursor)) if cursor.at("(") else ()
        if not elements or cursor.peek().kind != "end":
            return None
        topic = unfolded(name)
        if self._session.catalog.noun(name) or await self._session.has_topic(topic):
            if if_not_exists:
                return Answer(tag="CREATE TABLE", message=f'relation "{topic}" already exists, skipping')
            raise PostgresError(DUPLICATE_TABLE, f'relation "{topic}" already exists')
        columns, has_key = _columns(elements)
        kind, storage = ("TABLE", "FORMAT = 'JSON'") if has_key else ("STREAM", "VALUE_FORMAT = 'JSON', RETENTION_MS = -1")
        properties = f"KAFKA_TOPIC = {string_literal(topic)}, PARTITIONS = 1, {storage}"
        warnings = await self._execute(f"{_CREATE} {kind} {backquoted(name)} ({columns}) WITH ({properties});", f"CREATE TABLE {topic}")
        if not self._session.settings.dialect.is_standard and _NARROW_TYPE.search(columns):
            warnings.append("Lengths, the precision of times and REAL are not applied: values are stored without rounding or padding.")
        message = "A row replaces any earlier row with the same primary key." * has_key
        return Answer(tag="CREATE TABLE", message=message, warnings=warnings)

    async def _drop(self, cursor: Cursor) -> Answer | None:
        cursor.accept("IF", "EXISTS")
        source, cascades = self._plain_table(cursor), cursor.accept("CASCADE")
        if source is None or cursor.peek().kind != "end":
            return None
        self._transactions.rows.check_unwritten(source.topic)
        warnings = await self._execute(
            f"DROP {source.kind} {backquoted(source.name)} DELETE TOPIC{' CASCADE' * cascades};",
            f"DROP TABLE {source.topic} (its rows are deleted)",
        )
        # The topic is deleted in the background, and the client's next statement often creates the table again.
        try:
            async with asyncio.timeout(_DELETION_S_MAX):
                while await self._session.has_topic(source.topic):
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            return Answer(tag="DROP TABLE", warnings=[*warnings, f"The topic {source.topic} has not been deleted yet."])
        warning = f"The rows of {source.topic} are deleted, and ROLLBACK will not restore them. TRUNCATE would have waited for COMMIT."
        return Answer(tag="DROP TABLE", warnings=warnings + [warning] * self._transactions.is_in_block)

    async def _truncate(self, cursor: Cursor) -> Answer:
        if not self._session.settings.dialect.is_standard:
            raise PostgresError(
                NOT_SUPPORTED, "TRUNCATE could not be rolled back in this dialect", hint="Connect to the database standard."
            )
        cursor.accept("TABLE")
        if (source := self._plain_table(cursor)) is None or source.kind != "STREAM" or cursor.peek().kind != "end":
            raise PostgresError(NOT_SUPPORTED, "TRUNCATE takes one table that was created without a primary key and without a WITH clause")
        await self._session.insert_target(source.name)
        await self._transactions.rows.truncate(source.topic)
        return Answer(tag="TRUNCATE TABLE")


def _element(cursor: Cursor) -> list[Token]:
    """Read up to the next comma outside parentheses, and omit a constraint's name."""
    if cursor.at("CONSTRAINT") and cursor.peek(2).key in ("PRIMARY", *_CONSTRAINT_WORDS):
        cursor.index += 2
    tokens, depth = [cursor.take()], 0
    while cursor.peek().kind != "end" and (depth or cursor.peek().key not in (",", ")")):
        tokens.append(token := cursor.take())
        depth += (token.key == "(") - (token.key == ")")
    return tokens


def _columns(elements: Sequence[list[Token]]) -> tuple[str, bool]:
    """Return the column list in the engine's syntax, and whether it has a primary key."""
    constraints = [one for one in elements if [token.key for token in one[:2]] == ["PRIMARY", "KEY"]]
    unused_keys = {stored_name(token) for one in constraints for token in one[2:] if token.kind != "symbol"}
    columns, are_keys = [], []
    for name, *rest in (one for one in elements if one not in constraints):
        is_key = stored_name(name) in unused_keys or any(token.key == "PRIMARY" for token in rest)
        unused_keys.discard(stored_name(name))
        type_tokens = [token for token in rest if token.key not in (("PRIMARY", "KEY", "NOT", "NULL") if is_key else ("NULL",))]
        if word := next((token.key for token in (name, *type_tokens) if token.key in _CONSTRAINT_WORDS), None):
            hint = "Any producer can write to the table's topic, so it could not be enforced. Remove it."
            raise PostgresError(NOT_SUPPORTED, f"{word.replace('NOT', 'NOT NULL')} is not supported in CREATE TABLE", hint=hint)
        columns.append(" ".join(token.text for token in (name, *type_tokens)) + " PRIMARY KEY" * is_key)
        are_keys.append(is_key)
    if unused_keys:
        raise PostgresError(UNKNOWN_COLUMN, f'column "{unfolded(min(unused_keys))}" named in key does not exist')
    # `SELECT *` returns a record's key first, and a record without a value is a deletion.
    if all(are_keys) or are_keys != sorted(are_keys, reverse=True):
        raise PostgresError(NOT_SUPPORTED, "the columns of a primary key must come first, and at least one other column must follow")
    return ", ".join(columns), any(are_keys)
