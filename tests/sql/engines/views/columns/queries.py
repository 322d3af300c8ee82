"""Generates views and persistent queries. They are shallow, because only the steps that read a topic differ between the two paths."""

COLUMNS = {
    "integer": "iibbb",
    "wide": "w",
    "text": "sssn",
    "double": "dddx",
    "boolean": "f",
    "time": "t",
    "date": "a",
    "decimal": "m",
    "bytes": "y",
}
LITERALS = {
    "integer": ("1", "3", "-7", "100"),
    "text": ("'x'", "''", "'é'", "'5'"),
    "double": ("5e-1", "0e0", "1e15"),
    "decimal": ("0.50",),
}
# JSON has no column reader for the last two.
KINDS = (*["integer"] * 6, *["text"] * 4, *["double"] * 4, "wide", "wide", "boolean", "time", "time", "date", "decimal", "bytes")
ORDERS = ("", " DESC", " NULLS FIRST", " DESC NULLS LAST")


class Queries:
    def __init__(self, rng, *, has_key):
        self._rng, self._has_key = rng, has_key
        self._prefix = ""
        self._is_persistent = False

    def _pick(self, *options):
        option = self._rng.choice(options)
        return option() if callable(option) else option

    def _some(self, draw, count_min, count_max):
        return list(dict.fromkeys(draw() for _ in range(self._rng.randint(count_min, count_max))))

    def _column(self, kind=None):
        return self._prefix + self._rng.choice(COLUMNS[kind or self._pick(*KINDS)])

    def _value(self, kind=None):
        kind = kind or self._pick(*KINDS)
        column, other, number = self._column(kind), self._column(kind), self._column("integer")
        if self._rng.random() < 0.6:
            return column
        unit = self._pick("second", "minute", "hour", "day", "month")
        forms = {
            "integer": [
                *(f"({column} {sign} {right})" for sign in "+-*/%" for right in (other, "3")),
                *(f"ABS({column})", f"CAST({self._prefix}n AS INT)", f"LENGTH({self._column('text')})", f"(-{column})"),
                *(f"{self._prefix}ROWOFFSET", f"({self._prefix}ROWTIME / 5000)", f"{self._prefix}ROWPARTITION"),
            ],
            "wide": [f"({column} / {number})", f"({column} % {number})", f"({column} + 1)"],
            "text": [f"UPPER({column})", f"({column} || {other})", f"SUBSTRING({column}, 1, 1)", f"CAST({number} AS STRING)"],
            "double": [f"(-{column})", f"({column} * {other})", f"({column} / {number})", f"CAST({number} AS DOUBLE PRECISION)"],
            "boolean": [lambda: f"({self._condition()})"] * 4,
            "time": [f"DATE_TRUNC('{unit}', {column})"] * 4 + [f"({column} + INTERVAL '1 hour')"],
            "date": [f"CAST({self._column('time')} AS DATE)"],
            "decimal": [f"({column} * 2)", f"({number} / 100.0)"],
        }
        common = f"COALESCE({column}, {other})", lambda: f"CASE WHEN {self._condition()} THEN {column} END"
        return self._pick(*common, *forms.get(kind, ()))

    def _condition(self):
        kind, sign = self._pick(*LITERALS, "integer", "integer"), self._pick("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM")
        negation = self._pick("", "NOT ")
        return self._pick(
            *[lambda: f"{self._value(kind)} {sign} {self._pick(*LITERALS[kind])}"] * 3,
            lambda: f"{self._value(kind)} {sign} {self._value(kind)}",
            lambda: f"{self._value()} IS NOT NULL",
            lambda: f"{self._value('integer')} {negation}IN (1, 2, 40{self._pick('', '', ', NULL')})",
            lambda: f"{self._column('text')} {negation}IN ('x', '😀', '9')",
            lambda: f"{self._value('integer')} {negation}BETWEEN 1 AND 50",
            lambda: f"{self._column('text')} {negation}LIKE '{self._pick('x%', '_', '%b', '1%')}'",
            lambda: f"{negation}{self._column('boolean')}",
            lambda: f"{negation}({self._condition()} {self._pick('AND', 'OR', 'OR')} {self._condition()})",
        )

    def _where(self):
        return self._pick("", lambda: f" WHERE {self._condition()}")

    def _key(self):
        return f"{self._prefix}k" if self._has_key and self._rng.random() < 0.2 else self._value()

    def _aggregate(self):
        number = self._pick("integer", "integer", "wide", "double", "double", "double", "decimal")
        ordered = self._pick(*(kind for kind in KINDS if kind not in ("boolean", "bytes")))
        usual = (
            "COUNT(*)",
            lambda: f"COUNT({self._value()})",
            *[lambda: f"{self._pick('SUM', 'SUM', 'AVG')}({self._value(number)})"] * 3,
            *[lambda: f"{self._pick('MIN', 'MAX')}({self._value(ordered)})"] * 2,
        )
        if self._is_persistent:
            return self._pick(*usual)
        return self._pick(
            *usual,
            *usual,
            lambda: f"{self._pick('ARG_MIN', 'ARG_MAX')}({self._value()}, {self._value(ordered)})",
            lambda: f"BOOL_OR({self._value('boolean')})",
            lambda: f"SUM({self._value('integer')}) FILTER (WHERE {self._condition()})",
            lambda: f"{self._pick('COUNT(DISTINCT', 'STDDEV_SAMP(', 'MEDIAN(')} {self._value(self._pick('integer', 'double'))})",
        )

    def _grouped(self, source):
        keys = self._some(self._key, int(self._is_persistent), 3)
        group_by = f" GROUP BY {', '.join(keys)}" * bool(keys)
        return f"SELECT {_listed([*keys, *self._some(self._aggregate, 1, 4)])} FROM {source}{self._where()}{group_by}"

    def _selected(self, source):
        return f"SELECT {self._pick('', '', 'DISTINCT ')}{_listed(self._some(self._key, 1, 3))} FROM {source}{self._where()}"

    def _order(self):
        return ", ".join(f"{key}{self._pick(*ORDERS)}" for key in self._some(self._value, 1, 3))

    def _limited(self, source):
        return f"SELECT {_listed(self._some(self._key, 1, 2))} FROM {source}{self._where()} ORDER BY {self._order()} LIMIT 5"

    def _ranked(self, source):
        keys = self._some(self._key, 0, 2)
        window = f"PARTITION BY {', '.join(keys)} " * bool(keys) + f"ORDER BY {self._order()}"
        rank = f"{self._pick('ROW_NUMBER', 'ROW_NUMBER', 'ROW_NUMBER', 'RANK')}() OVER ({window})"
        inner = f"SELECT {_listed([*keys, self._value()])}, {rank} AS place FROM {source}{self._where()}"
        return f"SELECT {self._pick('*', 'c0')} FROM ({inner}) ranked WHERE place {self._pick('= 1', '= 1', '<= 3', 'BETWEEN 2 AND 9')}"

    def _joined(self, source):
        self._prefix, self._has_key, had_key = "l.", False, self._has_key
        joined = f"{source} l {self._pick('', '', 'LEFT ')}JOIN items r ON r.id = {self._pick('l.s', 'LOWER(l.s)')}"
        calls = self._pick(["COUNT(*)", "SUM(l.w)", "SUM(l.i)"], lambda: self._some(self._aggregate, 1, 2))
        text = self._pick(
            f"SELECT {_listed(['r.i', *calls])} FROM {joined}{self._where()} GROUP BY r.i",
            f"SELECT {_listed(['r.b', self._value()])} FROM {joined}{self._where()}",
        )
        self._prefix, self._has_key = "", had_key
        return text

    def _united(self, source):
        kind = self._pick(*KINDS)
        parts = [f"SELECT {self._value(kind)} AS c0 FROM {source}{self._where()}" for _ in range(2)]
        return f"SELECT c0, COUNT(*) AS c1 FROM ({' UNION ALL '.join(parts)}) parts GROUP BY c0"

    def view(self, name):
        """`plain` is the topic of `events` without its declaration."""
        source, had_key = self._pick("events", "events", "events", "plain", "plain", "items"), self._has_key
        self._has_key, self._is_persistent = had_key and source != "items", False
        forms = (*[self._grouped] * 4, *[self._ranked] * 2, self._selected, self._limited, self._joined, self._united)
        text = self._rng.choice(forms)(source)
        self._has_key = had_key
        return f"CREATE MATERIALIZED VIEW {name} WITH (PARTITIONS={self._pick(1, 2, 3)}) AS {text}"

    def persistent_query(self, name):
        self._is_persistent = True
        window = self._pick("", " WINDOW TUMBLING (SIZE 5 SECONDS, GRACE PERIOD 1 SECOND)")
        # JSON is read ahead only if the query uses a time.
        values = _listed([*self._some(self._value, 1, 3), self._pick("t", "t", "f")])
        kind, text = self._pick(
            lambda: ("STREAM", f"SELECT {'k, ' * self._has_key}{values} FROM events{self._where()}"),
            lambda: ("TABLE", f"SELECT id, {values} FROM items{self._where()}"),
            lambda: ("TABLE", self._grouped(f"events{window}")),
        )
        return f"CREATE {kind} {name} WITH (KEY_FORMAT='JSON', VALUE_FORMAT='JSON') AS {text}"


def _listed(items):
    return ", ".join(f"{item} AS c{index}" for index, item in enumerate(items))
