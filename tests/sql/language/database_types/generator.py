"""Generates queries that combine captured columns with each other, with constants and with computed operands.

Operands come from families of types that PostgreSQL can often combine. PostgreSQL decides which queries are valid.
"""

from typing import NamedTuple

WORDS = ["a", "A", "a ", "b", "B", "ab", "aB", "a b", "", "Z", "é", "É", "e", "ß", "10", "9", "a\t"]
PATTERNS = ["a%", "A%", "%b", "_", "a", "%É%", "a_", "a %"]
REALS = ["0.1", "0.2", "-1.5", "3", "0", "1234.5", "16777217"]
MOODS = ["sad", "ok", "happy", "Angry"]
UUIDS = ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "0000000f-0000-1000-8000-000000000001"]
ADDRESSES = ["10.0.0.9", "10.0.0.10", "10.0.0.9/32", "10.0.0.9/8", "9.0.0.1"]
SETUP = "CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy', 'Angry')"


class Captured(NamedTuple):
    """`published` is the connector's type for the column. `{collate}` there stands for the collation of the database."""

    family: str
    declared: str
    published: str
    values: list[str]


COLUMNS = {
    "txt": Captured("string", "text", "text{collate}", WORDS),
    "vch": Captured("string", "varchar(8)", "text{collate}", WORDS),
    "chr": Captured("string", "char(4)", "char(4){collate}", WORDS),
    "bpc": Captured("string", "bpchar", "char{collate}", WORDS),
    "cit": Captured("string", "citext", "citext collate {locale}", WORDS),
    "cit2": Captured("string", "citext", "citext collate {locale}", WORDS),
    "in_c": Captured("string", 'text COLLATE "C"', "text collate C", WORDS),
    "in_sv": Captured("string", 'text COLLATE "sv-x-icu"', "text collate sv-x-icu", WORDS),
    "rl": Captured("number", "real", "real", REALS),
    "rl2": Captured("number", "real", "real", REALS),
    "dbl": Captured("number", "float8", "", REALS),
    "num": Captured("number", "numeric", "", REALS),
    "whole": Captured("number", "int", "", ["0", "3", "-1", "16777217"]),
    "md": Captured("enum", "mood", 'enum("sad","ok","happy","Angry")', MOODS),
    "md2": Captured("enum", "mood", 'enum("sad","ok","happy","Angry")', MOODS),
    "uid": Captured("uuid", "uuid", "uuid", UUIDS),
    "addr": Captured("inet", "inet", "inet", ADDRESSES),
    "net": Captured("inet", "cidr", "cidr", ["10.0.0.0/8", "10.0.0.9", "9.0.0.0/8"]),
}
CONSTANTS = {"string": WORDS, "number": REALS, "enum": [*MOODS * 3, "Sad"], "uuid": UUIDS, "inet": ADDRESSES}
# In a template, each # is a new operand of the family, ? is a condition, and ~ is an operand of any family.
ANY_FAMILY = [
    "coalesce(#, #)", "coalesce(#, #, #)", "nullif(#, #)", "greatest(#, #)", "least(#, #)", "CASE WHEN ? THEN # ELSE # END",
    "CASE g WHEN 0 THEN # WHEN 1 THEN # END", "(ARRAY[#, #])[g]", "(SELECT # FROM t WHERE id = 3)",
]  # fmt: skip
COMPUTED = {
    "string": [
        "(# || #)", "(# || #)", "(#)::text", "(#)::varchar", "(#)::char(2)", "(~)::text", "upper(#)", "lower(#)", "left(#, 2)",
        "concat(#, ~)", "trim(#)", "replace(#, #, 'x')", '(# COLLATE "C")', "to_char(g * 5, 'FM99')", "split_part(#, 'b', 1)",
        "(#)::varchar(2)", "(to_jsonb(#) #>> '{}')", "length(#)::text", "octet_length(#)::text", "(# || g)",
        "replace(pg_typeof(~)::text, 'character varying', 'text')",
    ],
    "number": ["(# + #)", "(# * #)", "(# - #)", "abs(#)", "(- #)", "(#)::real", "(#)::float8", "(#)::numeric", "round(#)"],
    "enum": [],
    "uuid": ["(#)::text::uuid"],
    "inet": [],
}  # fmt: skip
CONDITIONS = [
    "# = #", "# = #", "# <> #", "# < #", "# >= #", "# IS DISTINCT FROM #", "# IN (#, #)", "# NOT IN (#, #, #)", "# BETWEEN # AND #",
    "# = ANY (ARRAY[#, #])", "# < ALL (ARRAY[#])", "# IN (SELECT # FROM t WHERE g = 1)", "CASE # WHEN # THEN true WHEN # THEN false END",
    "# = ANY ($)", "ARRAY[#] && ARRAY[#, #]",
]  # fmt: skip
# Here % is a pattern.
MATCHES = ["# LIKE %", "# NOT LIKE %", "# ILIKE %", "# LIKE ANY (ARRAY[%, %])", "# LIKE #", "starts_with(#, #)"]
# Each @ is the same operand. Most return ids, because equal values can have different text. Those that end in LIMIT are ordered.
QUERIES = [
    *["SELECT id, #, # FROM t", "SELECT id FROM t WHERE ?", "SELECT id, ? FROM t"] * 4,
    "SELECT id FROM t ORDER BY #, id LIMIT 9",
    "SELECT id FROM (SELECT id, # AS v FROM t) q ORDER BY v DESC, id LIMIT 9",
    "SELECT min(id), count(*) FROM t GROUP BY #",
    "SELECT x.id, q.n FROM (SELECT @ AS v, count(*) AS n FROM t GROUP BY 1) q JOIN (SELECT id, @ AS v FROM t) x USING (v)",
    "SELECT count(*) FROM (SELECT DISTINCT # FROM t) q",
    "SELECT g, count(DISTINCT #) FROM t GROUP BY g",
    "SELECT id FROM t WHERE @ = (SELECT max(@) FROM t)",
    "SELECT id, rank() OVER (ORDER BY #), count(*) OVER (PARTITION BY #) FROM t",
    "SELECT id FROM (SELECT id, @ AS v, lag(@, 1, #) OVER (ORDER BY id) AS p FROM t) q WHERE p < v",
    "SELECT x.id, y.id AS other FROM (SELECT id, # AS v FROM t) x JOIN (SELECT id, # AS v FROM t) y ON x.v = y.v",
    "SELECT count(DISTINCT v), count(*) FROM (SELECT # AS v FROM t) x FULL JOIN (SELECT # AS v FROM t) y USING (v)",
    "SELECT count(*) FROM (SELECT # FROM t UNION SELECT # FROM t) q",
    "SELECT count(*) FROM (SELECT # FROM t INTERSECT SELECT # FROM t) q",
    "SELECT id, # FROM t WHERE g = 0 UNION ALL SELECT id, # FROM t WHERE g > 0 ORDER BY 2, 1 LIMIT 9",
    "SELECT g, string_agg(id::text, ',' ORDER BY #, id) FROM t GROUP BY g",
    "SELECT id, (SELECT json_agg(id) FROM (SELECT id FROM t WHERE g = o.g ORDER BY #, id) q) FROM t o",
    "SELECT id, row_number() OVER () FROM (SELECT id FROM t ORDER BY #, id) q",
    "SELECT id FROM t o WHERE EXISTS (SELECT 1 FROM (SELECT g, # AS v FROM t) q WHERE q.g = o.g AND v = #)",
]


def quoted(text):
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


class Generator:
    def __init__(self, rng):
        self.rng = rng

    def row(self):
        return [self.rng.choice([*column.values, *column.values, None, None]) for column in COLUMNS.values()]

    def query(self):
        family = self._family()
        template = self.rng.choice(QUERIES).replace("@", "\0")
        return self._filled(template, family, 2).replace("\0", self._operand(family, 2))

    def _family(self):
        return self.rng.choices(list(CONSTANTS), [10, 4, 2, 1, 1])[0]

    def _filled(self, template, family, depth):
        parts = {
            "#": lambda: self._operand(family, depth),
            "~": lambda: self._operand(self._family(), depth),
            "?": lambda: self._condition(family, depth),
            "%": self._pattern,
            "$": lambda: quoted("{" + ",".join(f'"{text}"' for text in self.rng.sample(CONSTANTS[family], 2)) + "}"),
        }
        text = template.replace("#>>", "\1")
        return "".join(parts[character]() if character in parts else character for character in text).replace("\1", "#>>")

    def _condition(self, family, depth):
        templates = [*CONDITIONS, *MATCHES] if family == "string" else CONDITIONS
        return f"({self._filled(self.rng.choice(templates), family, depth - 1)})"

    def _pattern(self):
        pattern = quoted(self.rng.choice(PATTERNS))
        return self.rng.choice([pattern, f"{pattern}::text", f"({pattern} || '%')", f"concat({pattern}, '')"])

    def _operand(self, family, depth):
        draw = self.rng.random()
        if depth > 0 and draw < 0.4:
            return self._filled(self.rng.choice([*ANY_FAMILY, *COMPUTED[family]]), family, depth - 1)
        if draw < 0.8:
            return self.rng.choice([name for name, column in COLUMNS.items() if column.family == family])
        constant = self.rng.choice(CONSTANTS[family])
        if family == "number" and draw < 0.95:
            # A bare integer would be a position in ORDER BY.
            return constant if "." in constant else f"({constant} + 0)"
        return f"{quoted(constant)}::text" if family == "string" and draw > 0.95 else quoted(constant)
