"""Parses a catalog query with sqlglot, and finds what can be known without running it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

import sqlglot
from sqlglot import exp
from sqlglot.optimizer.normalize_identifiers import normalize_identifiers

from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.formatting import string_literal
from odradek.sql.language.syntax.tokens import scan
from odradek.sql.serving.postgres.commands import name_of, unescaped
from odradek.sql.serving.postgres.system_catalog.catalog_tables import TABLE_NAMES
from odradek.sql.serving.postgres.wire.messages import LIMIT_EXCEEDED, NOT_SUPPORTED, SYNTAX_ERROR, PostgresError

NESTING_MAX: Final = 50
# sqlglot parses the inside of square brackets twice, so its time doubles with each level.
BRACKET_NESTING_MAX: Final = 4
TOKENS_MAX: Final = 50_000

_WITHOUT_PARENTHESES: Final = frozenset(["current_schema", "current_user", "session_user", "current_catalog", "current_role", "user"])
_SCHEMA_COLUMN: Final = re.compile(r"nspname|schem")
_WORD: Final = re.compile(r"[\w-]+")
# The name of a topic can have dots.
_DOTTED_WORD: Final = re.compile(r"[\w.-]+")
_NAME_COLUMNS: Final = ("table_name", "tablename", "relname", "oid", "attrelid")
# The parser treats a function with this prefix as unknown, and so leaves its name and its arguments as they are.
OWN_PREFIX: Final = "own_"
_OWN_NAMES: Final = _WITHOUT_PARENTHESES | {"version", "current_database", "current_schemas", "format", "generate_series", "unnest"}


def unsupported(reason: object) -> PostgresError:
    hint = "This server has only the parts of PostgreSQL's catalog that list tables and columns. Try SHOW STREAMS or DESCRIBE."
    return PostgresError(NOT_SUPPORTED, f"this catalog query is not supported: {reason}", hint=hint)


def parse_catalog_query(text: str, values: Sequence[ast.Expression]) -> exp.Query:
    """Return the query with its parameters bound, and with PostgreSQL's names for its columns. Raises PostgresError."""
    try:
        tree = normalize_identifiers(sqlglot.parse_one(_simplified(text), read="postgres"), dialect="postgres")
    except sqlglot.errors.SqlglotError as error:
        raise unsupported(str(error).partition("\n")[0]) from None
    if not isinstance(tree, exp.Query) or tree.find(exp.Insert, exp.Update, exp.Delete, exp.Merge, exp.Create, exp.Into, exp.Command):
        raise unsupported("the catalog is read-only")
    for select in list(tree.find_all(exp.Select)):
        items = select.expressions
        select.set("expressions", [one if isinstance(one, exp.Alias | exp.Column | exp.Star) else _aliased(one) for one in items])
    for parameter in list(tree.find_all(exp.Parameter)):
        if not parameter.name.isdigit() or not 1 <= int(parameter.name) <= len(values):
            raise PostgresError(SYNTAX_ERROR, f"there is no parameter ${parameter.name}")
        parameter.replace(_value(values[int(parameter.name) - 1]))
    return tree


def _simplified(text: str) -> str:
    """Remove the qualifier `pg_catalog`, OPERATOR() and COLLATE, and decode E'' strings."""
    tokens = [token for token in scan(text) if token.kind != "comment" and token.key != ";"]
    qualifiers = {n for n, one in enumerate(tokens[:-1]) if name_of(one) == "pg_catalog" and tokens[n + 1].key == "."}
    qualifiers |= {
        n - 2 for n, one in enumerate(tokens) if name_of(one) in ("_pg_expandarray", "information_schema") and tokens[n - 1].key == "."
    }
    tokens = [one for n, one in enumerate(tokens) if n not in qualifiers and n - 1 not in qualifiers]
    pieces, index, depth, brackets = [], 0, 0, 0
    while index < len(tokens) - 1:
        before, token, after = tokens[index - 1], tokens[index], tokens[index + 1]
        depth, brackets = depth + (token.key == "(") - (token.key == ")"), brackets + (token.key == "[") - (token.key == "]")
        if depth > NESTING_MAX or brackets > BRACKET_NESTING_MAX or len(tokens) > TOKENS_MAX:
            limits = f"{TOKENS_MAX:,} tokens, {NESTING_MAX} levels of parentheses and {BRACKET_NESTING_MAX} of brackets"
            raise PostgresError(LIMIT_EXCEEDED, f"a catalog query may have {limits}")
        piece, count, name = token.text, 1, token.key.lower()
        if name in ("select", "collate") and before.key == "AS":
            piece = f'"{name}"'
        elif name == "collate":
            piece, count = "", 2
        elif name == "operator" and after.key == "(" and ")" in (keys := [one.key for one in tokens[index + 2 : index + 8]]):
            piece, count = "".join(keys[: keys.index(")")]), keys.index(")") + 3
        elif name == "oid" and before.key in ("::", "AS") and after.key == "[":
            piece = "bigint"
        elif name == "regtype" and after.key == "[" and tokens[index - 2].key in ("PROARGTYPES", "PROALLARGTYPES"):
            # sqlglot cannot parse this array type. pg_proc has no rows, so any other one gives the same result.
            piece = "text"
        elif name == "e" and after.kind == "string":
            piece, count = string_literal(unescaped(after.unquoted)), 2
        elif name in _OWN_NAMES and before.key not in (".", "AS") and (after.key == "(" or name in _WITHOUT_PARENTHESES):
            piece = OWN_PREFIX + name + "()" * (after.key != "(")
        pieces.append(" " * (token.start != before.start + len(before.text)) + piece)
        index += count
    return "".join(pieces)


def function_name(call: exp.Func) -> str:
    return (call.name if isinstance(call, exp.Anonymous) else call.sql_name()).lower().removeprefix(OWN_PREFIX)


def _aliased(item: Any) -> exp.Alias:
    inner = uncast(item)
    while isinstance(inner, exp.Window | exp.Filter):
        inner = inner.this
    is_call = isinstance(inner, exp.Func) and not isinstance(inner, exp.Binary)
    name = function_name(inner) if is_call else inner.name if isinstance(inner, exp.Column) else "?column?"
    if isinstance(inner, exp.TimestampTrunc):
        name = "date_trunc"
    return exp.Alias(this=item, alias=exp.to_identifier(name, quoted=True))


def uncast(node: Any) -> Any:
    while isinstance(node, exp.Cast | exp.Paren):
        node = node.this
    return node


def _value(value: ast.Expression) -> Any:
    if isinstance(value, ast.Literal):
        return exp.convert(value.value if isinstance(value.value, int | float | str | None) else str(value.value))
    return exp.Array(expressions=list(map(_value, value.items)) if isinstance(value, ast.ArrayConstructor) else [])


def table_name(table: exp.Table) -> str:
    return ".".join(part.name for part in table.parts)


def is_always_empty(node: Any, empty_tables: set[str], constraint_kinds: Collection[str]) -> bool:
    """Return whether a relation has no rows because it needs a row of an empty table, or a kind of constraint that does not exist."""
    if isinstance(node, exp.Table):
        return table_name(node) in empty_tables and not node.args.get("joins")
    if isinstance(node, exp.Subquery):
        return is_always_empty(node.this, empty_tables, constraint_kinds)
    if isinstance(node, exp.SetOperation):
        return all(is_always_empty(part, empty_tables, constraint_kinds) for part in (node.left, node.right))
    if not isinstance(node, exp.Select) or not node.args.get("from_"):
        return False
    joins = node.args.get("joins") or []
    aggregates = not node.args.get("group") and any(one.parent_select is node for one in node.find_all(exp.AggFunc, exp.Having))
    if aggregates or node.find(exp.Rollup, exp.Cube, exp.GroupingSets) or any(join.side in ("RIGHT", "FULL") for join in joins):
        return False
    kinds = set(_required(node.args["where"].this, ("contype",))) if node.args.get("where") else set()
    # The placeholder of a parameter is no kind. Its statement is described with the real types of its columns.
    if kinds and all(map(str.isalpha, kinds)) and kinds.isdisjoint(constraint_kinds):
        return True
    required = (node.args["from_"], *(join for join in joins if not join.side))
    return any(is_always_empty(one.this, empty_tables, constraint_kinds) for one in required)


def constant_words(tree: Any) -> set[str]:
    """The constants of a query, and the names within them, such as those of a pattern, an array or a qualified name."""
    texts = {literal.name for literal in tree.find_all(exp.Literal)}
    plain = {text.replace("\\", "") for text in texts}
    return texts | plain | {word for text in plain for pattern in (_WORD, _DOTTED_WORD) for word in pattern.findall(text)}


def named_schemas(tree: exp.Query) -> set[str]:
    """The lower-case words of the constants with which a query selects schemas."""
    words: set[str] = set()
    for node in tree.find_all(exp.EQ, exp.In, exp.Like, exp.ILike, exp.RegexpLike, exp.RegexpILike, exp.Cast, exp.Anonymous):
        if isinstance(node, exp.Cast):
            selects_schema = node.to.sql(dialect="postgres").lower() == "regnamespace"
        elif isinstance(node, exp.Anonymous):
            selects_schema = function_name(node) == "to_regnamespace"
        else:
            operands = (node.this, node.args.get("expression"))
            columns = (
                column for operand in operands if operand and not operand.find(exp.Select) for column in operand.find_all(exp.Column)
            )
            selects_schema = any(_SCHEMA_COLUMN.search(column.name) for column in columns)
        if selects_schema:
            words |= constant_words(node)
    return set(map(str.lower, words))


def named_columns(tree: exp.Query) -> set[str] | None:
    """At least the lower-case names of the columns that a query reads. None if it can read one without naming it."""
    tables = list(tree.find_all(exp.Table))
    has_star = any(not isinstance(star.parent, exp.Count) for star in tree.find_all(exp.Star))
    has_natural_join = any(join.method for join in tree.find_all(exp.Join))
    renames_columns = any(table.alias_column_names for table in tables if not isinstance(table.this, exp.Func))
    table_names = {table.alias_or_name for table in tables if table_name(table) in TABLE_NAMES}
    has_whole_row = any(not column.table and column.name in table_names for column in tree.find_all(exp.Column))
    if has_star or has_natural_join or renames_columns or has_whole_row:
        return None
    return {identifier.name.lower() for identifier in tree.find_all(exp.Identifier)}


def selects_all_of(tree: exp.Query, name: str) -> bool:
    """Whether a query reads all columns of a table, with a star or as a whole row."""
    for table in tree.find_all(exp.Table):
        if table_name(table) != name or (select := table.parent_select) is None:
            continue
        alias = table.alias_or_name
        if table.alias_column_names or any(isinstance(item, exp.Star) for item in select.expressions):
            return True
        for column in select.find_all(exp.Column):
            if (column.table, column.name) in ((alias, "*"), ("", alias)):
                return True
    return False


def json_columns(tree: exp.Query) -> set[str]:
    """The result columns whose type is `json`. DuckDB returns them as text."""
    return {item.alias_or_name for item in tree.selects if _is_json(item)}


def _is_json(node: Any) -> bool:
    if isinstance(node, exp.Alias | exp.Paren | exp.Subquery):
        return _is_json(node.this)
    if isinstance(node, exp.Select):
        return _is_json(node.selects[0])
    if isinstance(node, exp.Case):
        return any(_is_json(result) for result in (node.args.get("default"), *(branch.args["true"] for branch in node.args["ifs"])))
    return isinstance(node, exp.Anonymous) and function_name(node) == "json_build_object"


def required_relations(tree: exp.Query) -> set[str]:
    """Return the values of conditions such as `relname = 'a'` that restrict the query's only use of the columns."""
    uses = [table for table in tree.find_all(exp.Table) if table.name in ("pg_attribute", "columns")]
    if len(uses) != 1 or (select := uses[0].parent_select) is None or not select.args.get("where"):
        return set()
    return set(_required(select.args["where"].this, _NAME_COLUMNS))


def _required(condition: Any, columns: Sequence[str]) -> Iterator[str]:
    condition = uncast(condition)
    if isinstance(condition, exp.And):
        yield from (*_required(condition.left, columns), *_required(condition.right, columns))
    elif isinstance(condition, exp.EQ | exp.In) and isinstance(condition.this, exp.Column) and condition.this.name in columns:
        values = list(map(uncast, condition.expressions or [condition.expression]))
        if all(isinstance(one, exp.Literal) for one in values):
            yield from (one.name for one in values)
