"""Generates nested queries with one correct result. A query is built for a list of kinds, and names its columns c0, c1 and so on."""

import random
from itertools import count

from tests.sql.engines.views.comparison.cases import Case, View
from tests.sql.engines.views.comparison.choices import Choices
from tests.sql.engines.views.comparison.clocks import END_MS
from tests.sql.engines.views.comparison.expressions import LITERALS, NUMBERS, ORDERED, comparison, either
from tests.sql.engines.views.comparison.histories import KINDS, SAMPLE, generate_history
from tests.sql.engines.views.comparison.windows import Windows

VIEWS_PER_CASE = 13
SMALL_MAX = 8
SET_OPERATORS = ("UNION ALL", "UNION", "EXCEPT", "EXCEPT ALL", "INTERSECT", "INTERSECT ALL")
RANKS = ("ROW_NUMBER", "RANK", "DENSE_RANK")
BOUNDS = ("= 1", "<= 2", "< 4", "= 2", "BETWEEN 2 AND 4", "> 2")


def generate(seed, simplified=frozenset()):
    """Return a case, and the decisions that could be simplified. Those of view `vN` start with N."""
    choices = Choices(seed, simplified)
    queries = Queries(choices)
    views = [choices.pick(lambda number=number: queries.view(f"v{number}")) for number in range(1, VIEWS_PER_CASE + 1)]
    return Case(seed, *generate_history(random.Random(seed)), views), choices.made


def _named(kinds):
    return {f"c{index}": kind for index, kind in enumerate(kinds)}


def _listed(items):
    return ", ".join(f"{item} AS c{index}" for index, item in enumerate(items))


def _exact(scope):
    """The columns of which a view can make a domain. It rejects the others."""
    return {name: kind for name, kind in scope.items() if kind not in ("double", "real", "array")}


def _timeless(scope):
    """A retention needs rows that never change, so a view rejects it after a condition on NOW()."""
    return {name: kind for name, kind in scope.items() if kind != "time"}


def _clause(words, parts, separator=" AND "):
    return f" {words} {separator.join(filter(None, parts))}" if any(parts) else ""


class Queries(Windows):
    """`depth` is how many more levels of subqueries a part may have."""

    def __init__(self, choices):
        super().__init__(choices)
        self._views, self._ctes, self._numbers = {}, {}, count()

    def view(self, name):
        self._numbers, depth, kinds = count(), self.pick(0, 1, 2, weights=(1, 5, 2)), self.kinds()
        text, kinds, retention = self.pick(
            lambda: (self.query(kinds, depth), kinds, ""),
            lambda: (self.grouped([*kinds, "statistic"], depth), kinds, ""),
            lambda: (self.analytic([*kinds, "statistic"], depth), kinds, ""),
            lambda: (self.windowed(kinds, 0, retention_s=self.pick(7, 12)), kinds, ""),
            self._retained_buckets,
            weights=(45, 4, 2),
        )
        self._views[name] = _named(kinds)
        return View(name, text, f"PARTITIONS={self.pick(1, 2, 3, weights=(1, 2, 2))}{retention}")

    def _retained_buckets(self):
        scope, days = _timeless(KINDS["events"]), self.pick(1, 7, 210)
        text = f"SELECT {self.aggregate(scope, 'integer')} AS c0, {self.bucket('t')} AS c1 FROM events GROUP BY 2"
        kept = f" QUALIFY c1 IS NULL OR c1 + INTERVAL {days} DAYS >= max(c1) OVER ()"
        return text + either("", kept), ["integer", "time"], f", RETENTION='{days} DAYS'"

    def kinds(self):
        return ["integer", *filter(None, (self.maybe(0.6, lambda: self.kind(among=LITERALS)) for _ in range(3)))]

    def query(self, kinds, depth):
        is_ordered = "array" not in kinds
        return self.pick(
            lambda: self.select(kinds, depth),
            lambda: self.analytic(kinds, depth),
            lambda: self.set_operation(kinds, depth),
            lambda: self.select(kinds, depth) + self.limit(kinds),
            lambda: self.ranked(kinds, depth),
            lambda: self.with_cte(kinds, depth),
            lambda: self.top_groups(kinds, depth),
            lambda: self.first_rows(kinds, depth),
            lambda: f"SELECT * FROM ({self.query(kinds, depth - 1)}) r{next(self._numbers)} WHERE {self.condition(_named(kinds))}",
            lambda: self.several_ranks(kinds, depth),
            weights=(9, 5, 2, 1.5 * is_ordered, 2 * is_ordered, depth > 0, 0.5, 0.7 * is_ordered, 0.5 * (depth > 0), is_ordered),
        )

    def analytic(self, kinds, depth):
        """Only one window depends on the order of ties, because two could pair the results of equal rows in any way."""
        alias, inner = f"r{next(self._numbers)}", [one for one in (*kinds, *self.kinds()) if one in ORDERED]
        rows, scope = self.select(inner, depth - 1), self._scope(alias, _named(inner))
        window = f"{self.partition(scope)}ORDER BY {self.order(list(scope))}"

        def item(kind):
            forms = (
                lambda: self.call_over_peers(scope, kind),
                lambda: self.call_over_rows(scope, kind, window),
                lambda: self.value(scope, kind),
            )
            return self.pick(*forms, weights=(1, 0, 0) if kind == "statistic" else (2, 3, 1))

        return f"SELECT {_listed(map(item, kinds))} FROM ({rows}) {alias}" + self.maybe(
            0.2, lambda: f" QUALIFY {self.call_over_peers(scope, 'integer')} {self.pick(*BOUNDS)}"
        )

    def sessions(self, kinds, depth):
        name, alias, gap_ms = self.pick("events", "items", "plain"), f"r{next(self._numbers)}", self.pick(1_000, 500, 3_000)
        scope = self._scope(alias, KINDS[name])
        where = self.maybe(0.3, lambda: f" WHERE {self.condition(scope)}")
        items, keys = self.pick(lambda: self._groups(scope, kinds[1:], 0.3))
        window = f"OVER ({_clause('PARTITION BY', keys, ', ')} ORDER BY rowtime)"
        starts = f"(SELECT *, rowtime - lag(rowtime) {window} > {gap_ms} AS is_start FROM {name} {alias}{where}) {alias}"
        numbered = f"(SELECT *, count(*) FILTER (is_start) {window} AS number FROM {starts}) {alias}"
        rows = either(
            f"{name} {alias} WINDOW SESSION ({gap_ms} MILLISECONDS){where}{_clause('GROUP BY', keys, ', ')}",
            numbered + _clause("GROUP BY", [*keys, "number"], ", "),
        )
        start, end = either("WINDOWSTART", "min(rowtime)"), either("WINDOWEND", "max(rowtime)")
        first = self.pick("COUNT(*)", f"{start} % 100000 + COUNT(*)", f"{end} - {start} + COUNT(*)")
        return f"SELECT {_listed([first, *items])} FROM {rows}{self._having(scope, depth)}"

    def top_groups(self, kinds, depth):
        return f"{self.grouped(kinds, depth)} QUALIFY RANK() OVER (ORDER BY {self.order(['COUNT(*)'])}) <= 2"

    def first_rows(self, kinds, depth):
        """The first sort key is not selected."""
        rows, scope = self.rows(depth)
        key, items = self.value(scope, self.kind(scope)), self.pick(lambda: [self.value(scope, kind) for kind in kinds])
        text = f"{_listed(items)} FROM {rows} ORDER BY {key}, {self.order(list(_named(kinds)))}"
        return self.pick(f"SELECT {text} LIMIT 4", f"SELECT DISTINCT ON ({key}) {text}")

    def limit(self, kinds):
        order = self.order(self.pick(list(_named(kinds)), range(1, len(kinds) + 1)))
        return f" ORDER BY {order} LIMIT {self.pick(1, 2, 3, 7, 0, weights=(4, 4, 4, 4))}{self.pick('', '', '', ' OFFSET 1', ' OFFSET 3')}"

    def with_cte(self, kinds, depth):
        name, defined = f"cte{next(self._numbers)}", self.kinds()
        definition = self.query(defined, depth - 1)
        self._ctes[name] = _named(defined)
        text = f"WITH {name} AS ({definition}) {self.select(kinds, depth)}"
        del self._ctes[name]
        return text

    def set_operation(self, kinds, depth):
        def operand():
            operator = self.pick(*SET_OPERATORS)
            # The integers of one side are converted to the type of the other.
            other = self.pick(kinds, ["integer" if one in NUMBERS else one for one in kinds], weights=(3,))
            return f" {operator} {self.select(other, depth - 1)}"

        text = self.select(kinds, depth - 1) + self.pick(operand) + self.maybe(0.15, operand)
        return text + self.maybe(0.15 * ("array" not in kinds), lambda: self.limit(kinds))

    def select(self, kinds, depth):
        forms = (self.projected, self.grouped, self.windowed, self.sessions)
        return self.pick(*(lambda form=form: form(kinds, depth) for form in forms), weights=(9, 6, 1))

    def projected(self, kinds, depth):
        rows, scope = self.rows(depth)
        return f"SELECT {self.maybe(0.2, 'DISTINCT ')}{_listed(self.item(scope, kind, depth) for kind in kinds)} FROM {rows}"

    def item(self, scope, kind, depth):
        return self.pick(
            lambda: self.value(scope, kind),
            lambda: self.scalar(scope, kind, depth),
            lambda: f"({self.subquery_test(scope, scope, depth)})",
            weights=(12, depth > 0 and kind in ORDERED, 12 * (depth > 0 and kind == "boolean")),
        )

    def _groups(self, scope, kinds, key_chance):
        """Return the items and the keys. A key need not be selected."""
        keys = [self.maybe(key_chance * (kind in scope.values()), lambda kind=kind: self.value(scope, kind)) for kind in kinds]
        items = [self.pick(key or (lambda kind=kind: self.aggregate(scope, kind))) for key, kind in zip(keys, kinds, strict=True)]
        return items, list(dict.fromkeys(filter(None, [*keys, self.maybe(key_chance, lambda: self.column(scope, self.kind(scope)))])))

    def _having(self, scope, depth):
        def condition():
            bound = self.pick("1", "2", lambda: self.scalar({}, "integer", depth), weights=(1, 1, depth > 0))
            return f" HAVING {self.aggregate(scope, 'integer')} {self.pick('>=', '<=', '<>')} {bound}"

        return self.maybe(0.25, condition)

    def grouped(self, kinds, depth):
        rows, scope = self.rows(depth)
        items, keys = self.pick(lambda: self._groups(scope, kinds, 0.45))
        listed, positions = ", ".join(keys), ", ".join(str(items.index(key) + 1) if key in items else key for key in keys)
        grouping = self.pick(listed, positions, f"ROLLUP ({listed})", weights=(9, 4))
        text = f"SELECT {self.maybe(0.05, 'DISTINCT ')}{_listed(items)} FROM {rows}{f' GROUP BY {grouping}' * bool(keys)}"
        return text + self._having(scope, depth)

    def windowed(self, kinds, depth, retention_s=None):
        name, alias = self.pick("events", "plain", "events" if retention_s else "items"), f"r{next(self._numbers)}"
        scope, (size, advance) = self._scope(alias, KINDS[name]), self.pick((5, 5), (1, 1), (6, 2), (7, 3))
        scope = _timeless(scope) if retention_s else scope
        window = f"TUMBLING (SIZE {size} SECONDS" if size == advance else f"HOPPING (SIZE {size} SECONDS, ADVANCE BY {advance} SECONDS"
        window += f", RETENTION {retention_s} SECONDS)" if retention_s else ")"
        starts = f"unnest(range(rowtime - rowtime % {advance}000, rowtime - {size}000, -{advance}000))"
        rows = either(f"{name} {alias} WINDOW {window}", f"(SELECT *, {starts} AS windowstart FROM {name}) {alias}")
        where, bound = self.maybe(0.3, lambda: f" WHERE {self.condition(scope)}"), either("WINDOWEND", f"(windowstart + {size}000)")
        items, keys = self.pick(lambda: self._groups(scope, kinds[1:], 0.3))
        first = self.pick("COUNT(*)", "WINDOWSTART % 100000 + COUNT(*)", f"({bound} % 7) * COUNT(*)")
        grouping = either(_clause("GROUP BY", keys, ", "), _clause("GROUP BY", [*keys, "windowstart"], ", "))
        kept = retention_s and either("", f" QUALIFY windowstart + {size + retention_s}000 > max(windowstart) OVER ()")
        return f"SELECT {_listed([first, *items])} FROM {rows}{where}{grouping}{kept or self._having(scope, depth)}"

    def ranked(self, kinds, depth):
        (rows, scope), alias = self.rows(depth), f"r{next(self._numbers)}"
        items = self.pick(lambda: [self.value(scope, kind) for kind in kinds])
        function = self.pick(*RANKS, weights=(3, 2))
        groups = [self.maybe(chance, lambda: self.value(scope, self.kind(scope))) for chance in (0.7, 0.15)]
        keys = [self.value(scope, self.kind(scope)), *items * (function == "ROW_NUMBER")]
        rank = f"{function}() OVER ({_clause('PARTITION BY', groups, ', ')} ORDER BY {self.order(keys)})"
        bound = self.pick(*BOUNDS)
        shown = _listed([self.pick("c0", "n"), *list(_named(kinds))[1:]])
        return self.pick(
            f"SELECT {_listed(items)} FROM {rows} QUALIFY {rank} {bound}",
            f"SELECT {_listed([rank, *items[1:]])} FROM {rows} QUALIFY {rank} {bound}",
            lambda: (
                f"SELECT {shown} FROM (SELECT {_listed(items)}, {rank} AS n FROM {rows}) {alias} WHERE n {bound}"
                + self.maybe(0.4, lambda: f" AND {self.condition(self._scope(alias, _named(kinds)))}")
            ),
            weights=(2, 1, 3),
        )

    def several_ranks(self, kinds, depth):
        """Only rows with a key have one correct result for ROW_NUMBER in several windows."""
        alias = f"r{next(self._numbers)}"
        keyed = f"pairs {alias}", self._scope(alias, KINDS["pairs"]), [f"{alias}.id", f"{alias}.k"]
        rows, scope, key = self.pick(lambda: (*self.rows(depth), []), keyed, weights=(3,))
        items = self.pick(lambda: [self.value(scope, kind) for kind in kinds])
        # Each window has a partition and a sort key.
        values = self.pick(*(lambda n=n: [self.value(scope, self.kind(scope)) for _ in range(n)] for n in (2, 4, 6)), weights=(3, 4))
        ranks, bounds = [], []
        for index in range(0, len(values), 2):
            first = self.pick(*RANKS[bool(index and not key) :])
            order = self.order([values[index + 1], *(key or [*values, *items]) * (first == "ROW_NUMBER")])
            window = f"{self.maybe(0.7, f'PARTITION BY {values[index]} ')}ORDER BY {order}"
            others = (self.maybe(0.7 if len(values) == 2 else 0.2, one) for one in RANKS[RANKS.index(first) + 1 :])
            for function in filter(None, (first, *others)):
                ranks.append(f"{function}() OVER ({window})")
                bounds.append(self.maybe(1 if function == first else 0.3, lambda: self.pick("<= 5", *BOUNDS, weights=(4,))))
        names = [f"n{index}" for index in range(len(ranks))]

        def parts(first, others, ranks):
            shown = self.pick(" + ".join(f"{7**index} * {one}" for index, one in enumerate(ranks)), ranks[-1], first, weights=(3,))
            return _listed([shown, *others]), " AND ".join(f"{one} {bound}" for one, bound in zip(ranks, bounds, strict=True) if bound)

        inner = f"(SELECT {_listed(items)}, {', '.join(f'{one} AS {name}' for one, name in zip(ranks, names, strict=True))} FROM {rows})"
        return self.pick(
            lambda: "SELECT " + f" FROM {rows} QUALIFY ".join(parts(items[0], items[1:], ranks)),
            lambda: "SELECT " + f" FROM {inner} {alias} WHERE ".join(parts("c0", list(_named(kinds))[1:], names)),
        )

    def _scope(self, alias, columns):
        return {f"{alias}.{name}": kind for name, kind in columns.items()}

    def source(self, depth):
        def subquery():
            kinds = self.kinds()
            return f"({self.query(kinds, depth - 1)})", _named(kinds)

        def merged():
            join = f"{self.pick(*KINDS)} one {self.pick('INNER', 'LEFT', 'RIGHT', 'FULL')} JOIN {self.pick(*KINDS)} other"
            return f"(SELECT a, one.b, other.s FROM {join} USING ({self.pick('a', 'a, b')}))", KINDS["plain"]

        def exploded():
            return f"(SELECT UNNEST(l) AS a, b, s FROM {self.pick('items', 'events')})", KINDS["plain"]

        def recent():
            name, age_ms = self.pick(*KINDS), END_MS - SAMPLE.time_ms - self.pick(5_000, 10_000)
            bound = self.pick(f"NOW() - INTERVAL '{age_ms} milliseconds'", f"UNIX_TIMESTAMP() - {age_ms}")
            test = f"ROWTIME {self.pick('>', '>=', '<', '<=')} {either(bound, END_MS - age_ms)}"
            return f"(SELECT {', '.join(KINDS[name])} FROM {name} WHERE {test})", KINDS[name]

        named = [lambda known=known: self.pick(*known.items()) for known in (KINDS, self._views, self._ctes)]
        weights = 10, 0.6 * bool(self._views), 25 * bool(self._ctes), 4 * (depth > 0), 0.3, 0.2, 0.7
        text, columns = self.pick(*named, subquery, merged, exploded, recent, weights=weights)
        alias = f"r{next(self._numbers)}"
        return f"{text} {alias}", self._scope(alias, columns)

    def _equalities(self, left, right):
        first = self.compared(left, right, *["="] * 9, "IS NOT DISTINCT FROM")
        return first + self.maybe(0.15, lambda: f" AND {self.compared(left, right, '=')}")

    def _inequality(self, left, right):
        return self.compared(left, right, "<=", "<", ">=", ">", "<>")

    def joined(self, depth):
        text, scope = self.source(depth)
        conditions = []

        def join():
            (source, added), left = self.source(depth), dict(scope)
            scope.update(added)
            further = [lambda: self._inequality(left, added), *(lambda one=one: self.condition(one) for one in (scope, left, added))]
            on = self._equalities(left, added) + self.maybe(0.4, lambda: f" AND {self.pick(*further)}")
            if (kind := self.pick("INNER", "LEFT", "RIGHT", "FULL", "CROSS", weights=(3, 4, 2, 3))) == "CROSS":
                conditions.append(on)
            else:
                # The operand is from the first scope, and the correlation from the second.
                sides = [(left, left), (added, added), *[(left, added), (added, left), (scope, scope)] * 2 * (kind != "FULL")]
                chance = 0.4 * (depth > 0) * self._is_small()
                on += self.maybe(chance, lambda: f" AND {self._subquery_condition(depth, *map(_exact, self.pick(*sides)))}")
            return f" {kind} JOIN {source}" + f" ON {on}" * (kind != "CROSS")

        text += "".join(self.maybe(chance if depth > 0 else chance / 2, join) for chance in (0.35, 0.15, 0.05))
        return text, scope, conditions

    def rows(self, depth, correlation=lambda scope: "", outer=None):
        """Return a FROM and WHERE clause, and its scope. A subquery in it can use the `outer` columns."""
        text, scope, conditions = self.joined(depth)
        conditions.append(self.pick(lambda: correlation(scope)))
        conditions.append(self.maybe(0.3, lambda: self.condition(scope)))
        conditions.append(self.maybe(0.35 * (depth > 0), lambda: self._subquery_condition(depth, scope, scope)))
        chance = 0.25 * bool(outer) * (depth >= 0) * self._is_small()
        nested = self.maybe(chance, lambda: self._subquery_condition(depth, scope, _exact(outer | self.pick({}, scope))))
        return text + _clause("WHERE", self.pick([*conditions, nested], [nested, *conditions])), scope

    def _is_small(self):
        """A domain repeats a part of the plan, so domains in a large query would exceed the limit of steps."""
        return next(self._numbers) < SMALL_MAX

    def _subquery_condition(self, depth, scope, visible):
        test = self.subquery_test(scope, visible, depth)
        return self.pick(test, lambda: f"({test} OR {self.predicate(scope)})", f"NOT ({test})", f"({test}) IS NULL", weights=(12, 4, 2))

    def _correlated(self, outer, depth, chance, further_chance=0):
        def correlation(inner):
            return self._equalities(inner, outer) + self.maybe(further_chance, lambda: f" AND {self._inequality(inner, outer)}")

        return self.rows(depth - 1, lambda inner: self.maybe(chance * bool(outer), lambda: correlation(inner)), outer)

    def _correlated_set(self, outer, kind, depth):
        """A set operation with one column, in parentheses."""
        outer = _exact(outer)

        def part():
            rows, inner = self._correlated(outer, depth - 1, 0.85, 0.15)
            return f"SELECT {self.value(self.pick(inner, inner | outer, weights=(5,)), kind)} AS c0 FROM {rows}"

        def total():
            rows, inner = self._correlated(outer, depth - 1, 0.85)
            return f"SELECT {self.aggregate(inner, kind)} AS c0 FROM {rows}{self._having(inner, 0)}"

        def operand():
            return f" {self.pick(*SET_OPERATORS, weights=(2, 2))} {self.pick(part, total, weights=(3,))}"

        return f"({self.pick(part, total, weights=(3,))}{self.pick(operand)}{self.maybe(0.15, operand)})"

    def subquery_test(self, scope, visible, depth):
        """The operand is from `scope`, and the subquery is correlated with `visible`."""
        negation, kind = self.maybe(0.5, "NOT "), self.kind(scope, among=[one for one in ORDERED if one != "real"])
        value, operator = self.value(scope, kind), self.pick(">=", "<", "=", "<>", "<=", ">")

        set_tests = f"{value} {negation}IN", f"{negation}EXISTS", f"{value} {operator} ALL"

        def values(chance):
            rows, inner = self._correlated(visible, depth, chance, 0.25)
            return f"(SELECT {self.value(inner, kind)} FROM {rows})"

        def groups():
            rows, inner = self._correlated(visible, depth, 0.7)
            grouping = self.maybe(0.7, lambda: f" GROUP BY {self.column(inner, 'integer')}")
            return f"(SELECT {self.aggregate(inner, kind)} FROM {rows}{grouping}{self._having(inner, 0)})"

        def average():
            rows, inner = self._correlated(visible, depth, 0.5)
            return f"{self.value(scope, 'integer')} {operator} (SELECT AVG({self.value(inner, 'integer')}) FROM {rows})"

        return self.pick(
            lambda: f"{negation}EXISTS {self.pick(lambda: values(0.9), groups, weights=(4,))}",
            lambda: f"{value} {negation}IN {self.pick(lambda: values(0.5), groups, weights=(4,))}",
            lambda: comparison(value, operator, self.scalar(visible, kind, depth), kind),
            lambda: f"{self.value(scope, 'integer')} {negation}IN ({self.query(['integer'], depth - 1)})",
            lambda: f"{value} {operator} {self.pick('ANY', 'ALL')} {values(0.5)}",
            average,
            lambda: f"{self.pick(*set_tests)} {self._correlated_set(visible, kind, depth)}",
            weights=(4, 4, 3, 1, 1, 1, 2 * self._is_small()),
        )

    def scalar(self, scope, kind, depth):
        def aggregated():
            rows, inner = self._correlated(scope, depth, 0.7)
            return f"(SELECT {self.aggregate(inner, kind)} FROM {rows}{self._having(inner, 0)})"

        def first():
            rows, inner = self._correlated(scope, depth, 0.7)
            return f"(SELECT {self.value(inner, kind)} FROM {rows} ORDER BY {self.order([1])} LIMIT 1)"

        def by_key():
            alias = f"r{next(self._numbers)}"
            item = self.value(self._scope(alias, KINDS["items"]), kind)
            return f"(SELECT {item} FROM items {alias} WHERE {alias}.id = {self.value(scope, 'integer')})"

        def of_set():
            rows = self._correlated_set(scope, kind, depth)
            total = f"(SELECT {self.aggregate({'c0': kind}, kind)} FROM {rows} r{next(self._numbers)})"
            return self.pick(total, f"{rows[:-1]} ORDER BY {self.order([1])} LIMIT 1)", weights=(2,))

        return self.pick(aggregated, first, by_key, of_set, weights=(4, 1, 1, self._is_small()))
