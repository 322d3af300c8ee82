"""Generates calls of window functions that have one correct result."""

from tests.sql.engines.views.comparison.expressions import LITERALS, Expressions, either

DISTANCES = {
    "integer": ("1", "0", "2"),
    "double": ("1e0", "5e-1"),
    "decimal": ("1", "0.50"),
    "time": ("INTERVAL '1 hour'", "INTERVAL '7 days'"),
    "date": ("INTERVAL '1 day'",),
}


class Windows(Expressions):
    def partition(self, scope):
        keys = [self.maybe(chance, lambda: self.column(scope, self.kind(scope))) for chance in (0.6, 0.1)]
        return f"PARTITION BY {', '.join(filter(None, keys))} " * any(keys)

    def frame(self, unit, distances=("1", "2", "0", "5")):
        def bound(*sides):
            return self.pick(*sides).replace("?", self.pick(*distances))

        later = "? FOLLOWING", "UNBOUNDED FOLLOWING"
        start = bound("UNBOUNDED PRECEDING", "? PRECEDING", "UNBOUNDED PRECEDING", "? PRECEDING", "CURRENT ROW", "? FOLLOWING")
        end = bound(*["CURRENT ROW"] * 3 * ("FOLLOWING" not in start), *["? PRECEDING"] * ("PRECEDING" in start), *later)
        return f" {unit} BETWEEN {start} AND {end}" + self.maybe(0.15, lambda: f" EXCLUDE {self.pick('CURRENT ROW', 'GROUP', 'TIES')}")

    def call_over_peers(self, scope, kind):
        """A call whose result does not depend on the order of ties."""
        partition, key_kind = self.partition(scope), self.kind(scope)
        window = f"{partition}ORDER BY {self.order([self.column(scope, key_kind)])}"
        ranks = {"integer": ("RANK", "DENSE_RANK"), "statistic": ("PERCENT_RANK", "CUME_DIST")}
        return self.pick(
            lambda: self.aggregate(scope, kind, f" OVER ({partition})"),
            lambda: self.aggregate(scope, kind, f" OVER ({window})"),
            lambda: self.aggregate(scope, kind, f" OVER ({window}{self.frame('GROUPS')})"),
            lambda: self.aggregate(scope, kind, f" OVER ({window}{self.frame('RANGE', DISTANCES[key_kind])})"),
            lambda: f"{self.pick(*ranks[kind])}() OVER ({window})",
            weights=(1, 1, 1, 2 * (key_kind in DISTANCES), 2 * (kind in ranks)),
        )

    def call_over_rows(self, scope, kind, window):
        """`window` sorts by all columns, so only equal rows tie."""
        value, nulls = self.value(scope, kind), self.maybe(0.3, " IGNORE NULLS")
        framed = f" OVER ({window}{self.maybe(0.8, lambda: self.frame(self.pick('ROWS', 'GROUPS', weights=(5,))))})"
        offset = self.pick("1", "2", "0", "-1", "7", lambda: f"{self.column(scope, 'integer')} % 3")
        shift = self.pick("", f", {offset}", f", {offset}, {self.pick(value, f'COALESCE({value}, {value})')}")
        default = self.pick(*LITERALS["integer"])
        collected = either("ARRAY_JOIN(", "array_to_string(coalesce(") + f"ARRAY_AGG(COALESCE({value}, '?')){framed}" + either("", ", [])")
        return self.pick(
            lambda: self.aggregate(scope, kind, framed),
            f"{self.pick('LAG', 'LEAD')}({value}{shift}{nulls}) OVER ({window})",
            f"{self.pick('FIRST_VALUE', 'LAST_VALUE')}({value}{nulls}){framed}",
            f"NTH_VALUE({value}, {self.pick(2, 1, 3)}{nulls}){framed}",
            f"{self.pick('ROW_NUMBER()', 'NTILE(3)', 'NTILE(20)', f'LAG({value}, 2, {default})', weights=(3,))} OVER ({window})",
            self.pick(f"STRING_AGG({value}, '-'){framed}", f"{collected}, '-')"),
            weights=(4, 3, 2, 1, 3 * (kind == "integer"), 3 * (kind == "text")),
        )
