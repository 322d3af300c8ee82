"""Generates queries that compare, group, join and sort computed text over a MySQL table, in the SQL that both sides accept.

No function gets a NULL or a character whose case MySQL changes differently, because the results of functions follow the dialect.
"""

WORDS = ["a", "A", "b", "B", "ab", "aB", "Ab", "é", "É", "e", "f", "Z", "a b", "10", "9", "", "INV-1", "inv-1", "inv-10"]
# The default collations of a connection disagree on these.
AWKWARD_WORDS = ["a ", "ß", "ss", "s", "_a", "<1", "a_", "ø", "o"]
PATTERNS = ["a%", "A%", "%b", "_", "%É%", "a_", "inv-%", "INV-_", "%1"]
ROW_COUNT = 14
# In a template, each # is a new operand, ? is a condition, ~ is a pattern, and <text> is a type.
COMPUTED = [
    "concat(#, #)", "concat(#, id)", "concat(#, '-', g)", "concat(g, #)", "concat_ws(#, #, #)", "lower(#)", "upper(#)", "substring(#, 2)",
    "substring(#, 1, g)", "left(#, 1)", "right(#, 2)", "trim(#)", "reverse(#)", "repeat(#, 2)", "lpad(#, 3, 'x')", "replace(#, 'a', 'B')",
    "coalesce(#, #)", "coalesce(nullif(#, #), #)", "CASE WHEN ? THEN # ELSE # END", "CASE g WHEN 0 THEN # WHEN 1 THEN # ELSE # END",
    "CASE WHEN id < 7 THEN # ELSE # END", "CASE # WHEN # THEN # ELSE # END", "CAST(id AS <text>)", "CAST(# AS <text>)",
    "md5(concat(g))", "concat(#, day)", "(SELECT # FROM <table> WHERE id = 3)",
]  # fmt: skip
CONDITIONS = [
    "# = #", "# = #", "# <> #", "# < #", "# >= #", "# IN (#, #)", "# NOT IN (#, #)", "# BETWEEN # AND #", "# LIKE ~", "# NOT LIKE ~",
    "# IN (SELECT # FROM <table> WHERE g = 1)", "# > ALL (SELECT # FROM <table> WHERE id = 2)", "nullif(#, #) IS NULL",
    "greatest(#, #) = #", "least(#, #) < #",
]  # fmt: skip
# Each @ is the same operand. They return numbers, because equal values can have different text. Those that end in LIMIT are ordered.
QUERIES = [
    *["SELECT id FROM <table> WHERE ?"] * 5,
    "SELECT id FROM <table> WHERE id = 3 AND ?",
    "SELECT id FROM <table> ORDER BY concat(#), id LIMIT 9",
    "SELECT id FROM (SELECT id, # AS v FROM <table>) q ORDER BY v DESC, id LIMIT 9",
    "WITH w AS (SELECT id, # AS v FROM <table>) SELECT id FROM (SELECT * FROM w) q WHERE v = 'a' OR lower(v) > 'E'",
    "SELECT min(id) AS a, count(*) AS n FROM (SELECT id, # AS v FROM <table>) q GROUP BY v",
    "SELECT a, n FROM (SELECT # AS v, min(id) AS a, count(*) AS n FROM <table> GROUP BY 1) q WHERE v <> 'A' ORDER BY v, a LIMIT 9",
    "SELECT count(*) AS n FROM (SELECT DISTINCT # AS v FROM <table>) q",
    "SELECT g, count(DISTINCT #) AS n FROM <table> GROUP BY g",
    "SELECT g FROM <table> GROUP BY g HAVING min(#) = 'a' OR max(#) > 'b'",
    "SELECT id FROM <table> WHERE @ = (SELECT max(@) FROM <table>)",
    # MariaDB 10.11 counts wrongly if a query also has a window that is ordered by a constant.
    "SELECT id, rank() OVER (ORDER BY concat(#)) AS r FROM <table>",
    "SELECT id, count(*) OVER (PARTITION BY concat(#)) AS n FROM <table>",
    "SELECT id FROM (SELECT id, @ AS v, lag(@) OVER (ORDER BY id) AS p FROM <table>) q WHERE p < v",
    "SELECT x.id AS a, y.id AS b FROM (SELECT id, # AS v FROM <table>) x JOIN (SELECT id, # AS v FROM <table>) y ON x.v = y.v",
    "SELECT count(*) AS n FROM (SELECT # AS v FROM <table>) x JOIN (SELECT # AS v FROM <table>) y USING (v)",
    "SELECT count(*) AS n FROM (SELECT # AS v FROM <table> UNION SELECT # FROM <table>) q",
    "SELECT count(*) AS n FROM (SELECT # AS v FROM <table> INTERSECT SELECT # FROM <table>) q",
    "SELECT id FROM (SELECT id, # AS v FROM <table> WHERE g = 0 UNION ALL SELECT id, # FROM <table> WHERE g > 0 ORDER BY 2, 1 LIMIT 5) q",
    "SELECT id FROM (SELECT id, g, # AS v FROM <table>) o WHERE EXISTS (SELECT 1 FROM <table> WHERE g = o.g AND # = o.v)",
]  # fmt: skip


class Generator:
    """`columns` has the names of the table's text columns."""

    def __init__(self, rng, columns):
        self._rng, self._columns = rng, columns
        self._column, self._words = None, WORDS

    def rows(self):
        words = [*WORDS, *AWKWARD_WORDS]
        return [(id_, id_ % 3, f"2024-05-{id_ + 5}", *self._rng.choices(words, k=len(self._columns))) for id_ in range(ROW_COUNT)]

    def query(self):
        """It has <table> for the table and <text> for the type of text. Its text comes from constants and at most one column."""
        rng = self._rng
        self._column = rng.choice([None, rng.choice(self._columns)])
        self._words = rng.sample(WORDS, 5) + rng.sample(AWKWARD_WORDS, rng.choice([0, 0, 0, 3]))
        return self._filled(rng.choice(QUERIES), 2).replace("@", self._operand(2))

    def _filled(self, template, depth):
        parts = {
            "#": lambda: self._operand(depth),
            "?": lambda: f"({self._filled(self._rng.choice(CONDITIONS), depth)})",
            "~": lambda: f"'{self._rng.choice(PATTERNS)}'",
        }
        return "".join(parts[character]() if character in parts else character for character in template)

    def _operand(self, depth):
        if depth > 0 and self._rng.random() < 0.6:
            return self._filled(self._rng.choice(COMPUTED), depth - 1)
        if self._column is not None and self._rng.random() < 0.5:
            return self._column
        return f"'{self._rng.choice(self._words)}'"
