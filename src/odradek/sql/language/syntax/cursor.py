"""The parser's position in the tokens, and the rules that every part of the grammar uses: names, literals, durations and types."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from decimal import Decimal
from functools import cached_property
from itertools import pairwise
from typing import Final, TypeVar

from odradek.sql.errors import LimitExceeded, Position, SqlError, SqlSyntaxError, UnknownType, nearest
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.queries import UNIT_MS, Duration
from odradek.sql.language.syntax.standard_types import declared_type, type_name
from odradek.sql.language.syntax.tokens import RESERVED, Token, syntax_error
from odradek.sql.language.types import sql_types
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, Field, MapType, SqlType, StructType

T = TypeVar("T")

# Parentheses, calls, subqueries and types may nest this deep.
MAX_NESTING: Final = 64
# A custom type can contain others, so a short statement could describe a huge type.
MAX_TYPE_SIZE: Final = 10_000

# In a FROM clause, a table follows these tokens.
_BEFORE_TABLE: Final = ("FROM", "JOIN", ",", "(")
_AFTER_QUERY: Final = (")", "UNION", "INTERSECT", "EXCEPT", "ORDER", "LIMIT", "OFFSET", "FETCH")

# Type names of other databases. A custom type with the same name takes precedence.
_OTHER_TYPE_NAMES: Final = {
    **dict.fromkeys(("TEXT", "CHAR"), sql_types.STRING),
    **dict.fromkeys(("INT2", "INT4", "SMALLINT"), sql_types.INTEGER),
    **dict.fromkeys(("FLOAT4", "FLOAT8", "FLOAT", "REAL"), sql_types.DOUBLE),
    "TIMESTAMPTZ": sql_types.TIMESTAMP,
    **sql_types.STANDARD_TYPES,
    "INT8": sql_types.BIGINT,
    "BOOL": sql_types.BOOLEAN,
    "BYTEA": sql_types.BYTES,
}


def time_unit(word: str) -> str | None:
    plural = word if word.endswith("S") else word + "S"
    return plural if plural in UNIT_MS else None


def stored_name(label: str) -> str:
    """The catalog has the names that need no quotes in upper case, in both dialects."""
    return label.upper() if label.isidentifier() and label.upper().lower() == label else label


def _folded(token: Token) -> str:
    return token.unquoted.upper() if token.kind == "quoted" else token.key


class Cursor:
    def __init__(self, tokens: list[Token], types: Mapping[str, SqlType], *, is_standard: bool = False) -> None:
        self.is_standard = is_standard
        self._tokens = tokens
        self._types = types
        self._nesting = 0
        self.index = 0
        # Whether errors must not quote a token, because it can be part of a password.
        self.has_secrets = False

    def peek(self, ahead: int = 0) -> Token:
        return self._tokens[min(self.index + ahead, len(self._tokens) - 1)]

    @property
    def position(self) -> Position:
        return self.peek().position

    def take(self) -> Token:
        token = self.peek()
        self.index += 1
        return token

    def at(self, *keys: str) -> bool:
        """Return whether the next tokens are these words or symbols."""
        return all(self.peek(ahead).key == key for ahead, key in enumerate(keys))

    def accept(self, *keys: str) -> bool:
        if not self.at(*keys):
            return False
        self.index += len(keys)
        return True

    def expect(self, *keys: str) -> None:
        for key in keys:
            if not self.accept(key):
                raise self.expecting(key)

    def one_of(self, *keys: str) -> str:
        if self.peek().key not in keys:
            raise self.expecting(*keys)
        return self.take().key

    def error(self, detail: str, hint: str | None = None) -> SqlSyntaxError:
        return syntax_error(self.position, f"Syntax Error\n{detail}", hint)

    def expecting(self, *keys: str) -> SqlSyntaxError:
        listed = ", ".join(f"'{key}'" for key in keys)
        token = self.peek()
        hint = nearest(token.text, keys) if token.kind == "word" else None
        return self.error("Expecting " + (f"{{{listed}}}" if len(keys) > 1 else listed), hint)

    def unexpected(self, hint: str | None = None) -> SqlSyntaxError:
        token = self.peek()
        where = "at the end of the statement" if token.kind == "end" else f"at or near '{token.text[:80]}'"
        if self.has_secrets or "://" in token.text:
            where = "in the statement"
        return self.error(f"Syntax error {where} at line {token.position.line}:{token.position.column}", hint)

    @contextmanager
    def nested(self) -> Iterator[None]:
        self._nesting += 1
        if self._nesting > MAX_NESTING:
            raise LimitExceeded(f"Statement is too large to parse: it nests more than {MAX_NESTING} levels deep.", self.position)
        try:
            yield
        finally:
            self._nesting -= 1

    def separated(self, item: Callable[[], T]) -> tuple[T, ...]:
        items = [item()]
        while self.accept(","):
            items.append(item())
        return tuple(items)

    def enclosed(self, item: Callable[[], T], opening: str = "(", closing: str = ")", *, may_be_empty: bool = False) -> tuple[T, ...]:
        self.expect(opening)
        items = () if may_be_empty and self.at(closing) else self.separated(item)
        if not self.accept(closing):
            raise self.expecting(",", closing)
        return items

    def at_name(self, ahead: int = 0) -> bool:
        token = self.peek(ahead)
        if token.key == "AT":
            return self.peek(ahead + 1).key != "TIME" or self.peek(ahead + 2).key != "ZONE"
        if token.key == "BY" and self.is_standard:
            return self.peek(ahead - 1).key not in ("GROUP", "ORDER", "PARTITION")
        return token.kind == "quoted" or (token.kind == "word" and token.key not in RESERVED)

    def name(self, *, keep_case: bool = False) -> str:
        token = self.peek()
        if not self.at_name() and not (self.is_standard and token.kind == "word" and self.peek(-1).key in ("AS", ".")):
            is_word = token.kind == "word"
            raise self.unexpected(
                f"{token.key} is a reserved word. To use it as a name, write `{token.key}`." if is_word else "Expected a name."
            )
        self.take()
        if self.is_standard and not keep_case and token.text[0] != "`" and self.label():
            return stored_name(self.label())
        if token.kind == "word":
            return token.text if keep_case else token.key
        if not token.unquoted:
            raise syntax_error(token.position, "Syntax Error\nA name cannot be empty")
        return token.unquoted

    def skip_schema(self) -> None:
        """Before `schema.table.column` or `schema.table.*`, skip the schema, if a FROM clause has that table."""
        if self.peek(1).key == self.peek(3).key == "." and (_folded(self.peek()), _folded(self.peek(2))) in self._qualified_tables:
            self.index += 2

    @cached_property
    def _qualified_tables(self) -> set[tuple[str, str]]:
        found = set()
        # For each level of parentheses, whether a comma there separates tables.
        is_in_from = [False]
        for index, token in enumerate(self._tokens):
            if token.key == "(":
                # The parentheses of `FROM ((a JOIN b ON x) JOIN c ON y)` hold tables too.
                is_in_from.append(is_in_from[-1] and self._tokens[index - 1].key in _BEFORE_TABLE)
            elif token.key == ")" and len(is_in_from) > 1:
                is_in_from.pop()
            elif token.key == "FROM" and self._tokens[index - 1].key != "DISTINCT":
                is_in_from[-1] = True
            elif token.key in ("SELECT", "VALUES", "WHERE", "GROUP", "HAVING", "ORDER", "WINDOW"):
                is_in_from[-1] = False
            has_database = index + 4 < len(self._tokens) and self._tokens[index + 2].key == self._tokens[index + 4].key == "."
            start = index + (3 if has_database else 1)
            name = self._tokens[start : start + 3]
            if is_in_from[-1] and token.key in _BEFORE_TABLE and len(name) == 3 and name[1].key == ".":
                found.add((_folded(name[0]), _folded(name[2])))
        return found

    def at_enclosed_query(self, ahead: int = 0) -> bool:
        """Whether a parenthesis encloses a query, as in `((SELECT 1) UNION ...)`, and not an expression or a join that starts with one."""
        return self.peek(ahead).key == "(" and self.index + ahead in self._query_openings

    @cached_property
    def _query_openings(self) -> set[int]:
        found: set[int] = set()
        unclosed: list[int] = []
        for index, (token, following) in enumerate(pairwise(self._tokens)):
            if token.key == "(":
                unclosed.append(index)
                if following.key in ("SELECT", "WITH", "VALUES", "TABLE"):
                    found.add(index)
            elif token.key == ")" and unclosed:
                opening = unclosed.pop()
                if opening in found and unclosed[-1:] == [opening - 1] and following.key in _AFTER_QUERY:
                    found.add(opening - 1)
        return found

    def label(self) -> str:
        """Return the name that was just parsed as PostgreSQL reads it: without quotes, its ASCII letters become lower case."""
        token = self.peek(-1)
        return token.unquoted if token.kind == "quoted" else token.text.encode().lower().decode()

    def string(self) -> str:
        if self.peek().kind != "string":
            raise self.unexpected("Expected a string in single quotes.")
        return self.take().unquoted

    def at_number(self) -> bool:
        return self.peek(1 if self.at("-") else 0).kind in ("integer", "decimal", "double")

    def number(self) -> Literal:
        position = self.position
        if not self.at_number():
            raise self.unexpected("Expected a number.")
        sign = "-" if self.accept("-") else ""
        token = self.take()
        text = sign + token.text
        if token.kind == "double":
            if math.isinf(float(text)):
                raise syntax_error(position, f"Number overflows DOUBLE: {text[:80]}")
            return Literal(float(text), sql_types.DOUBLE, position=position)
        if len(text) <= sql_types.MAX_DECIMAL_PRECISION:
            if token.kind == "decimal":
                decimal = Decimal(text) if Decimal(text) else Decimal(token.text)
                return Literal(decimal, sql_types.decimal_type_of(decimal), position=position)
            if -(2**63) <= (value := int(text)) < 2**63:
                return Literal(value, sql_types.INTEGER if -(2**31) <= value < 2**31 else sql_types.BIGINT, position=position)
        raise syntax_error(position, f"Invalid numeric literal: {text[:80]}")

    def integer(self, clause: str) -> int:
        literal = self.number()
        if not isinstance(literal.value, int):
            raise SqlError(f"Value must be integer for command: {clause}", literal.position)
        return literal.value

    def at_literal(self) -> bool:
        return self.peek().kind == "string" or self.peek().key in ("NULL", "TRUE", "FALSE") or self.at_number()

    def literal(self) -> Literal:
        position = self.position
        if not self.at_literal():
            raise self.unexpected("Expected a number, a boolean or a string in single quotes.")
        if self.at_number():
            return self.number()
        token = self.take()
        if token.kind == "string":
            return Literal(token.unquoted, sql_types.STRING, position=position)
        if token.key == "NULL":
            return Literal(None, None, position=position)
        return Literal(token.key == "TRUE", sql_types.BOOLEAN, position=position)

    def duration(self) -> Duration:
        position = self.position
        amount = self.integer("duration")
        unit = time_unit(self.peek().key)
        if unit is None:
            raise self.expecting(*UNIT_MS)
        self.take()
        if not 0 <= amount * UNIT_MS[unit] < 2**62:
            raise SqlError(f"Invalid duration: {amount} {unit} is negative or too long.", position)
        return Duration(amount, unit)

    def sql_type(self) -> SqlType:
        position = self.position
        with self.nested():
            parsed = self._base_type()
            while self.accept("ARRAY") or self.accept("[", "]"):
                parsed = _within_limits(ArrayType(parsed), position)
        return _within_limits(parsed, position)

    def _base_type(self) -> SqlType:
        if self.is_standard and (written := type_name(self)):
            return declared_type(*written)
        if self.accept("ARRAY", "<"):
            item = self.sql_type()
            self.expect(">")
            return ArrayType(item)
        if self.accept("MAP", "<"):
            key = self.sql_type()
            self.expect(",")
            value = self.sql_type()
            self.expect(">")
            return MapType(key, value)
        if self.accept("STRUCT"):
            if self.accept("<>"):
                return StructType(())
            return StructType(self.enclosed(lambda: Field(self.name(), self.sql_type()), "<", ">", may_be_empty=True))
        if self.peek(1).key != "(" and self.accept("NUMERIC"):
            return DecimalType(38, 12)
        if self.accept("DECIMAL") or self.accept("NUMERIC"):
            self.expect("(")
            precision = self.integer("DECIMAL(PRECISION)")
            self.expect(",")
            scale = self.integer("DECIMAL(SCALE)")
            self.expect(")")
            return DecimalType(precision, scale)
        return self._named_type()

    def _named_type(self) -> SqlType:
        position = self.position
        if self.accept("DOUBLE", "PRECISION"):
            return sql_types.DOUBLE
        name = self.name()
        if self.at("("):
            # ksqlDB accepts and ignores parameters, as in VARCHAR(255).
            self.enclosed(self._type_parameter)
        if name in ("TIME", "TIMESTAMP"):
            self.accept("WITH" if name == "TIMESTAMP" and self.at("WITH") else "WITHOUT", "TIME", "ZONE")
        found = (
            sql_types.PRIMITIVES.get(name.upper()) or self._types.get(name) or self._types.get(name.upper()) or _OTHER_TYPE_NAMES.get(name)
        )
        if found is None:
            known = [*sql_types.PRIMITIVES, "DECIMAL", "ARRAY", "MAP", "STRUCT", *self._types]
            raise UnknownType(f"Cannot resolve unknown type: {name}", position, nearest(name, known))
        return found

    def _type_parameter(self) -> None:
        if self.peek().kind != "integer" and not self.at("STRING"):
            raise self.error("Expecting {'STRING', INTEGER_VALUE}")
        self.take()


def _within_limits(sql_type: SqlType, position: Position) -> SqlType:
    level, size = [sql_type], 0
    for _ in range(MAX_NESTING):
        size += len(level)
        if size > MAX_TYPE_SIZE:
            break
        level = [inner for outer in level for inner in _parts(outer)]
        if not level:
            return sql_type
    raise LimitExceeded(f"A type may nest {MAX_NESTING} levels deep and have {MAX_TYPE_SIZE:,} parts.", position)


def _parts(sql_type: SqlType) -> list[SqlType]:
    if isinstance(sql_type, ArrayType):
        return [sql_type.item]
    if isinstance(sql_type, MapType):
        return [sql_type.key, sql_type.value]
    return [field.type for field in sql_type.fields] if isinstance(sql_type, StructType) else []
