"""Generates expressions and aggregates of a given kind. A scope maps the columns that they can use to their kinds."""

NUMBERS = ("integer", "double", "decimal")
LITERALS = {
    "integer": ("1", "0", "2", "3"),
    "text": ("'x'", "''", "'xy'"),
    "double": ("1e0", "5e-1"),
    "decimal": ("1.0", "0.500"),
    "time": ("TIMESTAMP '2021-10-31T00:30:00'",),
    "date": ("DATE '2021-03-28'",),
    "boolean": ("TRUE", "FALSE"),
    "wide": ("9007199254740993",),
    "real": ("0e0",),
    "array": ("ARRAY[1]",),
}
ORDERED = tuple(kind for kind in LITERALS if kind != "array")
# DuckDB's sums have its largest precision, so it would silently round other decimals to their scale, as in a UNION.
SUM_CASTS = {"integer": "::BIGINT", "decimal": "::DECIMAL(28, 8)"}
ZONES = ("Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu")


def either(ours, duckdb):
    return f"{{{ours}~{duckdb}}}"


def comparison(left, operator, right, kind):
    """DuckDB's NaN equals itself and exceeds every number. Ours compares as in IEEE 754."""
    text = f"{left} {operator} {right}"
    if kind != "real":
        return text
    is_unequal = operator in ("<>", "IS DISTINCT FROM")
    return either(text, f"(CASE WHEN isnan({left})::INT + isnan({right})::INT > 0 THEN {is_unequal} ELSE {text} END)")


class Expressions:
    def __init__(self, choices):
        self.pick, self.maybe = choices.pick, choices.maybe

    def kind(self, *scopes, among=ORDERED):
        """A kind that all these scopes have. Every scope has an integer."""
        kinds = [one for one in among if one == "integer" or all(one in scope.values() for scope in scopes)]
        return self.pick(*kinds, weights=(6, 2)[: len(kinds)])

    def column(self, scope, kind):
        return self.pick(*[name for name, one in scope.items() if one == kind] or LITERALS[kind])

    def value(self, scope, kind):
        chance = 0.25 if kind in scope.values() and kind != "time" else 0.7
        return self.pick(lambda: self.column(scope, kind), lambda: self._computed(scope, kind), weights=(1 - chance, chance))

    def _computed(self, scope, kind):
        pick, one, other = self.pick, self.column(scope, kind), self.column(scope, kind)
        constant, number = pick(*LITERALS[kind]), self.column(scope, "integer")
        forms = {
            "integer": [f"({one} % 2)", f"({one} + {other})", f"(2 * {one} - 1)", f"ABS({one})", f"NULLIF({one}, 1)"],
            "text": [f"({one} || {other})", f"SUBSTRING({one}, 1, 1)", f"CAST({number} AS STRING)"],
            "double": [f"(-{one})", f"({one} + {other})", f"CAST({number} AS DOUBLE)"],
            "decimal": [f"({one} * 0.5)", f"({one} - {other})", f"({number} + 0.0)"],
            "time": [lambda: self.bucket(one)] * 4 + [f"({one} + INTERVAL '1 hour')"],
            "date": [lambda: f"CAST({self.value(scope, 'time')} AS DATE)"] * 6,
            "boolean": [lambda: f"({self.predicate(scope)})"],
        }
        common = f"COALESCE({one}, {constant})", f"CASE WHEN {number} > 1 THEN {one}{self.maybe(0.7, f' ELSE {other}')} END"
        return pick(*common, *forms.get(kind, ()))

    def bucket(self, time):
        zone = self.pick(*ZONES)
        local = either(f"CONVERT_TZ({time}, 'UTC', '{zone}')", f"timezone('{zone}', timezone('UTC', {time}))")
        return f"DATE_TRUNC('{self.pick('day', 'hour', 'week', 'month')}', {self.pick(time, local, local)}){either('', '::TIMESTAMP')}"

    def compared(self, left, right, *operators):
        """Compare values of two scopes. Numbers can have different types."""
        kind = self.kind(left, right)
        other = self.pick(kind, lambda: self.kind(right, among=NUMBERS) if kind in NUMBERS else kind, weights=(3,))
        sides = self.value(left, kind), self.value(right, other)
        first, second = self.pick(sides, sides[::-1])
        return comparison(first, self.pick(*operators), second, kind)

    def predicate(self, scope):
        pick, negation, kind = self.pick, self.maybe(0.5, "NOT "), self.kind(scope)
        return pick(
            lambda: f"{self.column(scope, kind)} IS {pick('NOT ', 'NOT ', '')}NULL",
            lambda: comparison(self.value(scope, kind), pick(">=", "<>", "<=", "=", "<"), pick(*LITERALS[kind]), kind),
            lambda: self.compared(scope, scope, "<=", "<>", "=", ">", "IS DISTINCT FROM"),
            lambda: f"{self.value(scope, 'integer')} {negation}IN (1, 3{self.maybe(0.15, ', NULL')})",
            lambda: f"{self.value(scope, 'integer')} {negation}BETWEEN 1 AND 2",
            lambda: f"{self.column(scope, 'text')} {negation}LIKE 'x%'",
            lambda: self.clock_test(scope),
            weights=(2, 3, 2, 1, 1, 1, 1.2 * ("time" in scope.values())),
        )

    def clock(self):
        now = self.pick("NOW()", "CURRENT_TIMESTAMP", "CURRENT_DATE", lambda: self.bucket("NOW()"), weights=(4,))
        shifts = "- INTERVAL '1 hour'", "+ INTERVAL '21 hours'", "- INTERVAL '217 days'", "- INTERVAL '7 months'"
        return f"{now} {self.pick('', *shifts)}"

    def clock_test(self, scope):
        time, operator = self.value(scope, "time"), self.pick(">", "<=", ">=", "<", "=", "<>", "IS DISTINCT FROM", weights=(3, 3, 3, 3))
        return self.pick(
            lambda: f"{time} {operator} {self.clock()}",
            lambda: f"{self.clock()} {operator} {time}",
            lambda: f"{time} {self.maybe(0.3, 'NOT ')}BETWEEN {self.clock()} - INTERVAL '2 hours' AND {self.clock()}",
            f"NOW() BETWEEN {time} AND {time} + INTERVAL '1 day'",
            f"CAST({time} AS DATE) {self.pick(f'{operator} CURRENT_DATE', 'IN (CURRENT_DATE, CURRENT_DATE + 7)')}",
            f"{self.column(scope, 'integer')} {operator} EXTRACT(SECOND FROM NOW()) % 4",
            weights=(3, 2),
        )

    def condition(self, scope):
        return self.pick(
            lambda: self.predicate(scope),
            lambda: f"({self.condition(scope)} {self.pick('OR', 'OR', 'AND')} {self.predicate(scope)})",
            lambda: f"(NOT ({self.condition(scope)}))",
            weights=(5, 2),
        )

    def aggregate(self, scope, kind, over=""):
        """A "statistic" is rounded, so it can only be a column of the result."""
        if kind == "array":
            # As in ad hoc queries, the ARRAY_AGG of no rows is empty.
            element = f"CAST({self.column(scope, 'integer')} % 9 AS INT)"
            collected = f"ARRAY_AGG({self._sorted(scope, element)}){self._filter(scope)}{over}"
            return self.pick(
                f"ARRAY[CAST(COUNT(*){over}{self.maybe(0.5, ' % 2')} AS INT)]", either(collected, f"coalesce({collected}, [])")
            )

        def call(argument_kind, *names):
            return lambda: f"{self.pick(*names)}({self.maybe(0.25, 'DISTINCT ')}{self.value(scope, argument_kind)})"

        exact = [call(kind, "MAX", "MIN"), *[call(kind, "SUM")] * (kind in NUMBERS)]
        forms = {
            "integer": ["COUNT(*)", call(self.kind(scope, among=LITERALS), "COUNT"), *exact],
            "boolean": [call(kind, "BOOL_AND", "BOOL_OR"), *exact],
            "statistic": [call(self.kind(scope, among=NUMBERS), "AVG", "AVG", "VAR_POP", "STDDEV_SAMP")],
        }
        text = self.pick(lambda: self.pick(*forms.get(kind, exact)), lambda: self._ordered_aggregate(scope, kind, over), weights=(5,))
        text += self._filter(scope) + over
        return text + either("", SUM_CASTS.get(kind, "")) * text.startswith("SUM")

    def _filter(self, scope):
        return self.maybe(0.2, lambda: f" FILTER (WHERE {self.condition(scope)})")

    def _sorted(self, scope, value, separator=""):
        # DuckDB does not sort by a literal.
        value = f"COALESCE({value}, NULL)"
        return self.pick(
            lambda: f"{value}{separator} ORDER BY {self.order([self.column(scope, self.kind(scope)), value])}",
            lambda: f"DISTINCT {value}{separator} ORDER BY {self.order([value])}",
        )

    def _ordered_aggregate(self, scope, kind, over):
        is_continuous = kind in ("double", "statistic")
        value = f"CAST({self.value(scope, 'integer')} AS DOUBLE)" if kind == "statistic" else self.value(scope, kind)
        # These fractions interpolate doubles exactly.
        fraction = self.pick("0.5", "0.25", "0.75", "0", "1", *("0.9", "0.33") * (kind != "double"))
        method, separator = "CONT" if is_continuous else "DISC", ", '-'"
        # DuckDB ignores DESC for the fraction 0.
        direction = self.maybe(0.3 * (fraction != "0"), " DESC")
        return self.pick(
            f"QUANTILE_{method}({self.maybe(0.2, 'DISTINCT ')}{value}, {fraction})",
            f"PERCENTILE_{method}({fraction}) WITHIN GROUP (ORDER BY COALESCE({value}, NULL){direction})",
            f"MEDIAN({value})",
            lambda: f"STRING_AGG({self._sorted(scope, value, separator)})",
            weights=(1, not over, is_continuous, 6 * (kind == "text")),
        )

    def order(self, keys):
        """Sort by all keys, so that only equal rows tie."""
        first = self.pick(*range(len(keys)))
        directions = ("", " DESC", " NULLS FIRST", " DESC NULLS FIRST", " DESC NULLS LAST")
        return self.pick(lambda: ", ".join(f"{key}{self.pick(*directions)}" for key in [*keys[first:], *keys[:first]]))
