"""Classifies the SQL statements in a binlog by their first words. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

_COMMENTS: Final = re.compile(r"(?>(?:\s|/\*(?!!).*?\*/|(?:--|#)[^\n]*\n|/\*!\d*)*)", re.DOTALL)
_NAME: Final = r"`(?:[^`]|``)+`|\"[^\"]+\"|[\w$]+"
_DDL: Final = re.compile(
    r"(?:TRUNCATE\s+(?:TABLE\s+)?|(?:CREATE|ALTER|DROP|RENAME)\s+(?:(?:OR|REPLACE|ONLINE|IGNORE|UNIQUE|FULLTEXT|SPATIAL)\s+)*"
    r"(?:TABLES?|(?P<database>DATABASE|SCHEMA)|INDEX\b.*?\bON)\b\s*(?:IF\s+(?:NOT\s+)?EXISTS\s+)?)"
    rf"(?P<first>{_NAME})(?:\s*\.\s*(?P<second>{_NAME}))?",
    re.IGNORECASE | re.DOTALL,
)
_DML: Final = re.compile(r"(?:INSERT|UPDATE|DELETE|REPLACE|LOAD|WITH|SET\s+STATEMENT)\b", re.IGNORECASE)
# The group is empty for a comment or a string. The server executes the content of `/*! ... */`.
_TOKEN: Final = re.compile(rf"/\*M?!\d*|\*/|/\*.*?\*/|(?:--\s|#)[^\n]*|'(?:[^'\\]|\\.)*'|({_NAME}|[.()*,=])", re.DOTALL)
_CLAUSE_TOKEN: Final = re.compile(rf"/\*.*?\*/|(?:--\s|#)[^\n]*|([bB]?'(?:[^']|'')*'|-?\d+(?:\.\d+)?\b|{_NAME}|[^\s;])", re.DOTALL)
_MODIFIERS: Final = frozenset({"low_priority", "high_priority", "delayed", "ignore", "into", "quick"})
# The words that end the list of tables after each verb. An insert has only one table.
_LIST_ENDS: Final = {"insert": (), "replace": (), "load": ("set",), "update": ("set",), "delete": ("where", "order", "returning")}
_INDEX_DDL: Final = re.compile(r"(?:create|drop) (?:(?:or|replace|unique|fulltext|spatial) )*index\b")
_REWRITING: Final = re.compile(
    r"\b(?:modify|change|convert|ignore|primary|truncate|exchange|tablespace|as|not null|(?<!set )(?<!drop )default(?! null)"
    r"|(?:drop|rename)(?! (?:index|key|foreign|check|constraint|default)\b))\b"
)
_MOVING: Final = re.compile(r"\b(?:exchange|convert|rename(?! (?:column|index|key)\b))\b")
_CLAUSE_OPTIONS: Final = frozenset({"algorithm", "lock"})
# Unless it is quoted, a column clause with one of these words is about something else, or can have another effect.
_NOT_ONLY_COLUMNS: Final = frozenset({
    "auto_increment", "check", "constraint", "foreign", "fulltext", "index", "key", "partition", "partitioning", "period", "primary",
    "references", "serial", "spatial", "system", "unique",
})  # fmt: skip
# These undo changes that precede them in the binlog.
ROLLBACKS: Final = ("XA ROLLBACK", "ROLLBACK TO")


class Ddl(NamedTuple):
    """A statement that defines a database or a table. Of several tables, only the first is named."""

    database: str
    table: str | None
    is_truncate: bool


def without_leading_comments(sql: str) -> str:
    """The statement from its first word."""
    found = _COMMENTS.match(sql)
    return sql[found.end() if found else 0 :]


def ddl_of(sql: str, default_database: str) -> Ddl | None:
    """None for any other statement. In particular, CREATE USER and GRANT are not published, because they can contain passwords."""
    sql = without_leading_comments(sql)
    if (found := _DDL.match(sql)) is None:
        return None
    first = unquoted(found["first"])
    if found["database"]:
        return Ddl(first, None, is_truncate=False)
    database, table = (first, unquoted(found["second"])) if found["second"] else (default_database, first)
    return Ddl(database, table, sql.upper().startswith("TRUNCATE"))


def rewritten_tables(sql: str, ddl: Ddl, default_database: str) -> set[tuple[str, str]]:
    """The databases and names of the tables whose existing rows or keys a DDL statement may change. It can include other names."""
    tokens = [found[1] for found in _TOKEN.finditer(sql) if found[1]]
    # A string or a quoted name must not look like a keyword.
    words = " ".join("?" if found[0][0] in "'`\"" else found[1].lower() for found in _TOKEN.finditer(sql) if found[1] or found[0][0] == "'")
    verb, _, rest = words.partition(" ")
    if ddl.table is None or _INDEX_DDL.match(words) or (verb == "alter" and not _REWRITING.search(rest)):
        return set()
    # A server logs CREATE TABLE IF NOT EXISTS even if the table exists.
    names = set() if words.startswith("create table if ") else {(ddl.database, ddl.table)}
    if verb in ("rename", "drop") or (verb == "alter" and _MOVING.search(rest)):
        for index, token in enumerate(tokens[2:], 2):
            names.add((unquoted(tokens[index - 2]) if tokens[index - 1] == "." else default_database, unquoted(token)))
    return names


def changed_columns(sql: str) -> set[str]:
    """The lower-case names of the columns that an ALTER TABLE adds, drops or renames. Empty if it may do anything else."""
    if _is_ambiguous(sql):
        return set()
    match [found[1].lower() for found in _TOKEN.finditer(sql) if found[1]]:
        case ["alter", "table", _, ".", _, *tokens] | ["alter", "table", _, *tokens] if _NOT_ONLY_COLUMNS.isdisjoint(tokens):
            clauses = split_clauses(tokens)
        case _:
            return set()
    names: list[str] = []
    for clause in clauses:
        match [word for word in clause if word not in ("if", "not", "exists")]:
            case ["add", "column", "(", *_] | ["add", "(", *_]:
                return set()
            case ["add", "column", name, *_] | ["add", name, *_] | ["drop", "column", name] | ["drop", name]:
                names.append(unquoted(name))
            case ["rename", "column", old, "to", new]:
                names += (unquoted(old), unquoted(new))
            case [option, *_] if option in _CLAUSE_OPTIONS:
                pass
            case _:
                return set()
    # Otherwise a name stays in use, but for other values.
    return set(names) if len(set(names)) == len(names) else set()


def altering_clauses(sql: str) -> list[list[str]]:
    """The tokens of each clause of an ALTER TABLE, without its options. Only strings keep their case. Empty if they are not certain."""
    if _is_ambiguous(sql):
        return []
    found = [token for token in _CLAUSE_TOKEN.findall(sql) if token]
    match [token if token.startswith("'") else token.lower() for token in found]:
        case ["alter", "table", _, ".", _, *tokens] | ["alter", "table", _, *tokens]:
            return [clause for clause in split_clauses(tokens) if clause and clause[0] not in _CLAUSE_OPTIONS]
    return []


def _is_ambiguous(sql: str) -> bool:
    """The meaning of a backslash depends on sql_mode, and that of an executable comment on the server's version."""
    return "\\" in sql or "/*!" in sql or "/*M!" in sql


def split_clauses(tokens: Iterable[str]) -> list[list[str]]:
    clauses: list[list[str]] = [[]]
    depth = 0
    for token in tokens:
        depth += (token == "(") - (token == ")")
        if token == "," and depth == 0:
            clauses.append([])
        else:
            clauses[-1].append(token)
    return clauses


def is_function_call(sql: str) -> bool:
    """In statement format, the server logs a SELECT for each call of a stored function that changes rows."""
    return without_leading_comments(sql).startswith("SELECT ")


def written_tables(sql: str, default_database: str) -> set[tuple[str, str]]:
    """The lower-case databases and names of the tables whose rows a statement may change.

    If the targets of a multi-table UPDATE or DELETE are not certain, these are all names in its join, including aliases.
    """
    sql = without_leading_comments(sql)
    if not _DML.match(sql):
        return set()
    verb, depth, is_qualified = "", 0, False
    names: list[tuple[str, str]] = []
    tokens = (found[1].lower() for found in _TOKEN.finditer(sql) if found[1])
    for token in tokens:
        depth += (token == "(") - (token == ")")
        if not verb:
            verb = token if depth == 0 and token in _LIST_ENDS else ""
        elif token == ".":
            is_qualified = bool(names)
        elif is_qualified:
            names[-1], is_qualified = (names[-1] if token == "*" else (names[-1][1], unquoted(token))), False
        elif (names and not _LIST_ENDS[verb]) or (depth == 0 and token in _LIST_ENDS[verb]):
            break
        elif token not in _MODIFIERS:
            names.append((default_database.lower(), unquoted(token)))
    # The meaning of a backslash depends on sql_mode, so the ends of the strings are not certain.
    if verb not in ("update", "delete") or "\\" in sql:
        return set(names)
    targets, join = (_assigned_tables(tokens), names) if verb == "update" else _deleted_tables(names)
    return _resolve(targets, join) or set(names)


def _assigned_tables(tokens: Iterable[str]) -> set[str]:
    """The tables or aliases that qualify the columns of a SET clause; empty if a column is not qualified."""
    targets: set[str] = set()
    column: list[str] | None = []
    depth = 0
    for token in tokens:
        depth += (token == "(") - (token == ")")
        if column is None:
            column = [] if depth == 0 and token == "," else None
        elif token != "=":
            column.append(token)
        elif column[-2:-1] == ["."] and column[:-2]:
            targets.add(unquoted(column[-3]))
            column = None
        else:
            return set()
    return targets


def _deleted_tables(names: list[tuple[str, str]]) -> tuple[set[str], list[tuple[str, str]]]:
    """The targets and the join of `DELETE a, b FROM join` or `DELETE FROM a, b USING join`; no targets for other forms."""
    words = [name for _, name in names]
    start, keyword = (1, "using") if words[:1] == ["from"] else (0, "from")
    end = words.index(keyword) if keyword in words else start
    return set(words[start:end]) - {","}, names[end + 1 :]


def _resolve(targets: set[str], join: list[tuple[str, str]]) -> set[tuple[str, str]]:
    """The tables that have a target as their name or alias; empty if that is not certain."""
    join = [one for one in join if one[1] != "as"]
    words = {name for _, name in join}
    # These clauses separate a table from its alias.
    if not targets <= words or words & {"partition", "for"}:
        return set()
    return {one for index, (_, name) in enumerate(join) if name in targets for one in join[max(index - 1, 0) : index + 1]}


def unquoted(name: str) -> str:
    return name[1:-1].replace("``", "`") if name[0] in '`"' else name
