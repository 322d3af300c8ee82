"""Compares the types that the PostgreSQL port declares with those of a real PostgreSQL, on generated tables, queries and views.

    ODRADEK_TIER=all ODRADEK_SEED=fresh pytest tests/sql/runtime/databases/test_declared_types.py

Each result column must have the same type and modifier in its RowDescription, and each relation the same ones in the catalog.
"""

from typing import NamedTuple

import psycopg

# Each family's values can meet in CASE, COALESCE and UNION.
FAMILIES = {
    "integer": ["smallint", "integer", "bigint", "small_number"],
    "exact": ["numeric", "numeric(12,2)", "numeric(5)", "numeric(38,18)", "numeric(50,3)", "price"],
    "float": ["real", "double precision"],
    "text": ["text", "varchar", "varchar(10)", "varchar(3)", "char(4)", "code"],
    "timestamp": ["timestamp", "timestamp(0)", "timestamp(3)", "timestamp(6)"],
    "instant": ["timestamptz", "timestamptz(2)", "timestamptz(6)"],
    "time": ["time", "time(1)"],
    "interval": ["interval", "interval(3)"],
    "date": ["date"],
    "boolean": ["boolean"],
}
ARRAYS = {"integer": ["smallint[]", "integer[]"], "exact": ["numeric(6,1)[]", "numeric[]"], "text": ["varchar(5)[]", "text[]"]}
# Outside a source's own session, these are text.
OWN_TYPES = {"uuid": ["uuid"], "mood": ["mood"], "inet": ["inet"]}
PRELUDE = """
    CREATE DOMAIN small_number AS smallint; CREATE DOMAIN price AS numeric(9,3); CREATE DOMAIN code AS varchar(6);
    CREATE TYPE mood AS ENUM ('low', 'high');"""
DOMAINS = ("small_number", "price", "code")
CONSTANTS = {
    "integer": ["1", "'2'"], "exact": ["1.5", "2", "'2'"], "float": ["'2'"], "text": ["'a'"], "boolean": ["true"],
    "timestamp": ["'2026-03-04 05:06:07'"], "instant": ["'2026-03-04 05:06:07Z'"], "time": ["'05:06:07'"], "interval": ["'1 day'"],
    "date": ["'2026-03-04'"], "uuid": ["'00000000-0000-0000-0000-000000000001'"], "mood": ["'low'"], "inet": ["'10.0.0.1'"],
}  # fmt: skip
# `{0}` and `{1}` are values of the family, `{c}` is such a value or a constant, and a family's name in braces is a value of that family.
SHARED = [
    "coalesce({0}, {c})", "coalesce({c}, {0})", "coalesce({0}, NULL)", "greatest({0}, {c})", "least({0}, {1})", "nullif({0}, {c})",
    "CASE WHEN {boolean} THEN {0} END", "CASE WHEN {boolean} THEN {0} ELSE {c} END", "CASE WHEN {boolean} THEN {c} ELSE {0} END",
]  # fmt: skip
SCALARS = {
    "integer": [
        "({0} + {c})", "({0} * {1})", "({0} - {1})", "(-{0})", "abs({0})", "({0} % nullif({1}, 0))", "mod({0}, nullif({1}, 0))",
        "({0} / nullif({1}, 0))", "({0} & {1})", "({0} << 1)", "length({text})", "{exact}::smallint",
    ],
    "exact": [
        "({0} + {c})", "({0} * {integer})", "({0} / 3)", "(-{0})", "abs({0})", "round({0}, 1)", "floor({0})", "trunc({0})",
        "coalesce({0}, {integer})", "{integer}::numeric(20,2)", "extract(year FROM {date})",
    ],
    "float": ["({0} + {c})", "({0} * {integer})", "({0} * {exact})", "(-{0})", "abs({0})", "sqrt(abs({0}))", "coalesce({0}, {integer})"],
    "text": ["({0} || {c})", "upper({0})", "left({0}, 2)", "left({0}::varchar, 2)", "substr({0}, 1, 2)", '({0} COLLATE "C")', "trim({0})"],
    "timestamp": ["({0} + {interval})", "date_trunc('day', {0})", "{date}::timestamp(2)"],
    "instant": ["({0} - {interval})", "date_trunc('hour', {0})"],
    "interval": ["({timestamp} - {timestamp})", "({0} + {1})", "(-{0})"],
    "date": ["{timestamp}::date", "({0} + 1)"],
    "boolean": ["({integer} > 0)", "({text} IS NULL)", "(NOT {0})"],
}  # fmt: skip
ORDERED = ["min({0})", "max({0})"]
AGGREGATES = {
    "integer": [*ORDERED, "sum({0})", "avg({0})", "count({0})", "bit_or({0})"],
    "exact": [*ORDERED, "sum({0})", "avg({0})", "round(avg({0}), 2)", "coalesce(sum({0}), 0)"],
    "float": [*ORDERED, "sum({0})", "avg({0})"],
    "text": [*ORDERED, "string_agg({0}, ',' ORDER BY 1)"],
    "boolean": ["bool_or({0})"],
    "uuid": [],
}
WINDOWS = ["lag({0}) OVER (ORDER BY id)", "first_value({0}) OVER (ORDER BY id)", "lead({0}, 1, {0}) OVER (ORDER BY id)"]
CATALOG_QUERIES = (
    "SELECT attname, atttypid::int, atttypmod, format_type(atttypid, nullif(atttypmod, -1)) FROM pg_attribute "
    "WHERE attrelid = '{0}'::regclass AND attnum > 0 ORDER BY attnum",
    "SELECT column_name, data_type, udt_name, character_maximum_length, numeric_precision, numeric_scale, datetime_precision "
    "FROM information_schema.columns WHERE table_name = '{1}' ORDER BY ordinal_position",
)


class Relation(NamedTuple):
    """`columns` has their names by family, with `[]` after the family of an array. `@` in the name stands for the source's schema."""

    name: str
    columns: dict[str, list[str]]


class Generator:
    def __init__(self, chance, *, has_own_types):
        self.chance = chance
        self.families = FAMILIES | (OWN_TYPES if has_own_types else {})
        self.relations = []

    def table(self, name):
        """Return the statements that create and fill it."""
        declared = self.families | {f"{family}[]": types for family, types in ARRAYS.items()}
        columns, definitions, values = {}, [], []
        for family, types in declared.items():
            for type_name in self.chance.choices(types, k=min(len(types), 3)):
                column = f"c{len(definitions)}"
                columns.setdefault(family, []).append(column)
                definitions.append(f"{column} {type_name}")
                values.append("'{1,2}'" if family.endswith("[]") else CONSTANTS[family][0])
        self.relations.append(Relation(f"@{name}", columns))
        return f"CREATE TABLE {name} (id int PRIMARY KEY, {', '.join(definitions)}); INSERT INTO {name} VALUES (1, {', '.join(values)});"

    def value(self, family, relation, depth):
        choice, columns = self.chance.choice, relation.columns
        if depth == 0 or self.chance.random() < 0.3:
            if family in columns:
                return choice(columns[family])
            return f"{CONSTANTS[family][0]}::{choice(self._cast_types(family) or self.families[family])}"
        forms = [*SHARED, *SCALARS.get(family, ()), *(f"{{0}}::{type_name}" for type_name in self._cast_types(family))]
        if f"{family}[]" in columns:
            forms.append(f"{choice(columns[f'{family}[]'])}[1]")
        return self._filled(choice(forms), family, relation, depth - 1)

    def _cast_types(self, family):
        return [type_name for type_name in FAMILIES.get(family, ()) if type_name not in DOMAINS]

    def _filled(self, form, family, relation, depth):
        named = {other: self.value(other, relation, depth) for other in FAMILIES if f"{{{other}}}" in form}
        first, second = (self.value(family, relation, depth) for _ in range(2))
        return form.format(first, second, c=self.chance.choice([second, self.chance.choice(CONSTANTS[family])]), **named)

    def _item(self, family, relation, kind):
        """Return an expression, and its family if another query can use it."""
        chance = self.chance
        if kind == "grouped":
            form = chance.choice([*AGGREGATES.get(family, ORDERED), "array_agg({0})"])
            keeps_family = form in ORDERED or (family in ("exact", "float") and "array" not in form)
            return self._filled(form, family, relation, 1), family if keeps_family else None
        if kind == "window":
            return self._filled(chance.choice(WINDOWS), family, relation, 1), family
        if f"{family}[]" in relation.columns and chance.random() < 0.2:
            array = chance.choice(relation.columns[f"{family}[]"])
            return chance.choice([array, f"{array}[1:1]", f"{array} || {array}", f"coalesce({array}, {array})"]), f"{family}[]"
        if chance.random() < 0.05:
            return self._filled("ARRAY[{0}, {1}]", family, relation, 0), None
        return self.value(family, relation, 2), family

    def query(self, depth=1):
        """Return its text, and its columns by family. It always has the column `id`."""
        chance, relation = self.chance, self.chance.choice(self.relations)
        source, prefix = relation.name, ""
        if depth and chance.random() < 0.3:
            inner, columns = self.query(depth - 1)
            relation = Relation("", columns)
            prefix, source = chance.choice([(f"WITH t AS ({inner}) ", "t"), ("", f"({inner}) t")])
        elif chance.random() < 0.2:
            source += f" {chance.choice(['', 'LEFT', 'FULL'])} JOIN (SELECT id FROM {chance.choice(self.relations).name}) other USING (id)"
        if chance.random() < 0.1:
            return f"{prefix}SELECT * FROM {source}", relation.columns
        kind = chance.choice(["plain", "plain", "plain", "grouped", "grouped", "window", "union", "subquery"])
        families = chance.choices([family for family in self.families if family in FAMILIES or family in relation.columns], k=6)
        items = [self._item(family, relation, kind) for family in families]
        columns = {}
        for number, (_, family) in enumerate(items):
            if family is not None:
                columns.setdefault(family, []).append(f"v{number}")
        texts = [f"(SELECT {text} FROM {source} ORDER BY id LIMIT 1)" if kind == "subquery" else text for text, _ in items]
        text = f"SELECT id, {', '.join(f'{text} AS v{number}' for number, text in enumerate(texts))} FROM {source}"
        if kind == "grouped":
            text += " GROUP BY id"
        if kind == "union":
            others = [self.value(family, relation, 1) if family in self.families else "NULL" for _, family in items]
            text += f" UNION ALL SELECT id + 1, {', '.join(others)} FROM {source}"
        return prefix + text, columns


def described(connection, query, *, is_binary=False):
    """The name, the type and the modifier of each column, or the error."""
    try:
        result = connection.execute(query, binary=is_binary).pgresult
    except psycopg.Error as error:
        return error
    return _header(result)


def prepared(connection, query):
    """The same before planning, in which PostgreSQL gives a folded expression the modifier of its remaining operand."""
    connection.pgconn.prepare(b"", query.encode())
    return _header(connection.pgconn.describe_prepared(b""))


def _header(result):
    return [(result.fname(number).decode(), result.ftype(number), result.fmod(number)) for number in range(result.nfields)]


def catalog_rows(connection, relation):
    """With a NULL modifier, `format_type` prints a `bpchar` without a length alike on both sides."""
    return [connection.execute(query.format(relation, relation.rpartition(".")[2])).fetchall() for query in CATALOG_QUERIES]
