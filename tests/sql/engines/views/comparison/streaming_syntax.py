"""Generates the constructs of streaming SQL in the standard dialect, in time zones whose clocks change during the history.

No result depends on the zone, so DuckDB computes them in UTC. Both sides return times as epoch milliseconds.
"""

import random
from datetime import datetime, timedelta
from decimal import Decimal

from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.user_functions import aggregate_function, scalar_function, table_function
from tests.sql.engines.views.comparison.cases import Case, Source, View
from tests.sql.engines.views.comparison.clocks import END, END_MS
from tests.sql.engines.views.comparison.expressions import either
from tests.sql.engines.views.comparison.histories import interleaved, placed

ZONES = ("UTC", "Europe/Berlin", "Europe/London", "Asia/Kathmandu")
# Berlin's and London's clocks went back 30 minutes before `END`.
TIMES = [
    datetime.fromisoformat(END) - timedelta(minutes=age) for age in (-20, 0, 10, 20, 30, 30.0005, 40, 60, 90, 120, 1_440, 1_470, 1_500)
]
TIMES.append(datetime(1969, 12, 31, 23, 59, 59, 999_000))
COLUMNS = {
    "k": ("INT", (0, 1, 1, 2)),
    "v": ("BIGINT", (0, 1, 2, 3, 5, -4)),
    "s": ("STRING", ("x", "y", "", "é")),
    "m": ("DECIMAL(10, 2)", tuple(map(Decimal, ("0", "1", "1.00", "-2.5")))),
    "z": ("TIMESTAMPTZ", TIMES),
    "t": ("TIMESTAMP", TIMES),
    "l": ("INT[]", ([], [1], [2, 1, 2], [None, 3])),
}
SOURCES = {"clicks": "STREAM", "orders": "STREAM", "rates": "TABLE"}
INEQUALITIES = ("<=", "<", ">=", ">")


@scalar_function
def halved(value: int) -> int:
    return value >> 1


@table_function
def up_to(value: int) -> list[int]:
    return list(range(value))


@aggregate_function
class Squares:
    def initial(self) -> int:
        return 0

    def add(self, state: int, value: int) -> int:
        return state + value * value

    def undo(self, state: int, value: int) -> int:
        return state - value * value

    def merge(self, left: int, right: int) -> int:
        return left + right


@aggregate_function
class Joined:
    def initial(self) -> str:
        return ""

    def add(self, state: str, value: str) -> str:
        return state + value

    def merge(self, left: str, right: str) -> str:
        return left + right


FUNCTIONS = Functions()
for _function in (halved, up_to, Squares, Joined):
    FUNCTIONS.add(_function)


def syntax_case(seed):
    """Each construct has one view."""
    rng = random.Random(seed)
    types = {name: sql_type for name, (sql_type, _) in COLUMNS.items()}
    sources = {
        name: Source(name, kind, {"id": "BIGINT"} | types, int(kind == "TABLE"), rng.choice((1, 2, 3))) for name, kind in SOURCES.items()
    }
    changes = interleaved(rng, [list(placed(rng, source, _rows(rng, source))) for source in sources.values()])
    constructs = Constructs(rng)
    views = [View(f"v_{name}", getattr(constructs, name)(), f"PARTITIONS={rng.choice((1, 2, 3))}") for name in Constructs.NAMES]
    return Case(seed, sources, changes, views, {"ksql.dialect": "standard", "ksql.timezone": rng.choice(ZONES)}, FUNCTIONS)


def _rows(rng, source):
    null_chance = rng.choice((0, 0.1, 0.25))

    def values():
        return tuple(None if rng.random() < null_chance else rng.choice(domain) for _, domain in COLUMNS.values())

    if source.kind == "TABLE":
        return [((rng.randrange(12),), None if rng.random() < 0.2 else values()) for _ in range(rng.randint(15, 40))]
    return [((), row) for row in rng.choices([(number, *values()) for number in range(20)], k=rng.randint(8, 20))]


def _ms(time):
    return either(f"(extract(epoch FROM {time}) * 1000)::bigint", f"epoch_ms({time})")


def _interval(minutes):
    return f"INTERVAL '{minutes} minutes'"


class Constructs:
    NAMES = (
        *("fixed_windows", "sessions", "as_of_join", "nearest_row", "inequality", "window_over_join"),
        *("left_unnest", "age", "ordered_aggregates", "user_functions", "user_aggregates"),
    )

    def __init__(self, rng):
        self._rng = rng

    def pick(self, *options):
        return self._rng.choice(options)

    def source(self):
        return self.pick(*SOURCES)

    def changing_source(self):
        return self.pick("rates", "clicks", "(SELECT * FROM clicks WHERE z > NOW() - INTERVAL '1 hour')")

    def _sort_key(self, value):
        return f"{value} {self.pick('ASC', 'DESC')} NULLS {self.pick('FIRST', 'LAST')}"

    def _window_call(self, name, source, time, lengths, keys=""):
        listed = ", ".join(map(_interval, lengths))
        return self.pick(f"{name}({source}{keys}, {time}, {listed})", f"TABLE({name}(TABLE {source}{keys}, DESCRIPTOR({time}), {listed}))")

    def _over_windows(self, ours, theirs, keys):
        """`theirs` has the bounds in milliseconds."""
        bounds = either(f"{_ms('window_start')} AS c0, {_ms('window_end')} AS c1", "window_start, window_end")
        condition = self.pick("", "", " WHERE v > 0", " WHERE k <> 1", f" WHERE {either(_ms('window_end'), 'window_end')} < {END_MS}")
        rows = f"FROM {either(ours, theirs)} w{condition}"
        grouping = ", ".join([*keys, *self.pick((), (), ("s",)), "window_start", "window_end"])
        return self.pick(
            f"SELECT {bounds}, id, v {rows}", *[f"SELECT {bounds}, count(*) AS n, max(v) AS most {rows} GROUP BY {grouping}"] * 2
        )

    def fixed_windows(self):
        source, time = self.source(), self.pick("z", "z", "t", "rowtime")
        slide, size = self.pick((10, 10), (60, 60), (1_440, 1_440), (10, 30), (20, 50), (720, 1_440), (30, 10))
        offset = self.pick((), (), (5,), (-95,))
        ours = self._window_call("TUMBLE" if slide == size else "HOP", source, time, (*dict.fromkeys((slide, size)), *offset))
        time_ms, slide_ms, size_ms = time if time == "rowtime" else f"epoch_ms({time})", slide * 60_000, size * 60_000
        latest = f"{time_ms} - (({time_ms} - ({sum(offset) * 60_000})) % {slide_ms} + {slide_ms}) % {slide_ms}"
        starts = f"SELECT *, unnest(range({latest}, {time_ms} - {size_ms}, -{slide_ms})) AS window_start FROM {source}"
        return self._over_windows(ours, f"(SELECT *, window_start + {size_ms} AS window_end FROM ({starts}))", self.pick((), ("k",)))

    def sessions(self):
        source, time, gap, keys = self.source(), self.pick("z", "t"), self.pick(10, 30, 1_440), self.pick((), ("k",), ("k", "m"))
        ours = self._window_call("SESSION", source, time, [gap], f" PARTITION BY ({', '.join(keys)})" * bool(keys))
        partition, time_ms = ", ".join(["0", *keys]), f"epoch_ms({time})"
        over = f"OVER (PARTITION BY {partition} ORDER BY {time})"
        marked = f"SELECT *, {time_ms} - lag({time_ms}) {over} > {gap * 60_000} AS is_start FROM {source} WHERE {time} IS NOT NULL"
        numbered = f"SELECT *, count(*) FILTER (is_start) {over} AS number FROM ({marked})"
        session = f"OVER (PARTITION BY {partition}, number)"
        bounds = f"min({time_ms}) {session} AS window_start, max({time_ms}) {session} + {gap * 60_000} AS window_end"
        return self._over_windows(ours, f"(SELECT *, {bounds} FROM ({numbered}))", keys)

    def _correlation(self):
        """Return the conditions, the compared column, and the direction in which the nearest right row comes first."""
        column, operator = self.pick("z", "z", "t", "v", "m"), self.pick(*INEQUALITIES)
        mirrored = operator.translate(str.maketrans("<>", "><"))
        equalities = self.pick((), ("r.k = o.k",), ("o.k = r.k", "r.s = o.s"), ("r.v = o.k",), ("r.k IS NOT DISTINCT FROM o.k",))
        inequality = self.pick(f"r.{column} {operator} o.{column}", f"o.{column} {mirrored} r.{column}")
        return " AND ".join([*equalities, inequality]), column, "DESC" if operator[0] == "<" else "ASC"

    def as_of_join(self):
        """Any of the right rows with the nearest time can match, so they are either made unique or not told apart."""
        (conditions, column, direction), kind, left = self._correlation(), self.pick("", "LEFT "), self.changing_source()
        shown = _ms(f"r.{column}") if column in "zt" else f"r.{column}"
        right = self.source()
        if self.pick(True, False):
            right, shown = f"(SELECT DISTINCT ON ({column}) * FROM {right} ORDER BY {column}, id, k, v, s)", f"{shown} AS c1, r.v"
        nearest = f"LATERAL (SELECT * FROM {right} r WHERE {conditions} ORDER BY r.{column} {direction} LIMIT 1) r ON true"
        joined = either(f"ASOF {kind}JOIN {right} r ON {conditions}", f"{kind}JOIN {nearest}")
        return f"SELECT o.id, {shown} AS c2 FROM {left} o {joined}" + self.pick("", " WHERE o.v > 0", f" WHERE r.{column} IS NOT NULL")

    def nearest_row(self):
        conditions, column, direction = self._correlation()
        order = f"r.{column} {self.pick(direction, direction, 'ASC', 'DESC')}, {self._sort_key('r.v')}"
        rows = f"FROM {self.source()} r WHERE {conditions}{self.pick('', ' AND r.v <> 2')} ORDER BY {order}"
        value = self.pick("r.v", "coalesce(r.v, 9)")
        return self.pick(
            f"SELECT o.id, (SELECT {self.pick(value, 'r.v + o.k')} {rows} LIMIT 1) AS c1 FROM {self.source()} o",
            self._lateral(f"SELECT {value} AS c1 {rows} LIMIT {self.pick(1, 1, 1, 2)}"),
        )

    def _lateral(self, query):
        """DuckDB allows few conditions in a lateral outer join, so it gets them inside."""
        kind, test = self.pick("", "LEFT "), self.pick("true", "true", "x.c1 > o.k")
        joined = either(f"({query}) x ON {test}", f"(SELECT * FROM ({query}) x WHERE {test}) x ON true")
        return f"SELECT o.id, x.c1 FROM {self.source()} o {kind}JOIN LATERAL {joined}"

    def inequality(self):
        conditions = self._correlation()[0] + self.pick("", "", "", " AND r.v <> o.v", " AND r.z > o.z - INTERVAL '1 hour'")
        call = self.pick(
            "count(*)", "sum(r.v)", "max(r.v)", "min(r.k) + count(r.s)", "count(DISTINCT r.v)", "count(*) FILTER (WHERE r.v > 1)"
        )
        query = f"SELECT {call} AS c1 FROM {self.source()} r WHERE {conditions}{self.pick('', '', ' HAVING count(*) <> 2')}"
        return self.pick(
            f"SELECT o.id, ({query}) AS c1 FROM {self.source()} o",
            f"SELECT o.id, o.v FROM {self.source()} o WHERE o.v < ({query})",
            f"SELECT o.k, ({query.replace('o.s', 'o.k::text')}) AS c1 FROM {self.source()} o GROUP BY o.k, o.z, o.t, o.v, o.m",
            self._lateral(query),
        )

    def window_over_join(self):
        right = self.pick("rates", "orders")
        time_ms = "o.rowtime" if right == "rates" else "greatest(o.rowtime, r.rowtime)"
        joined = self.pick(f"clicks o JOIN {right} r", f"clicks o LEFT JOIN {right} r", f"{right} r JOIN clicks o") + " ON r.k = o.k"
        start = either("WINDOWSTART", f"{time_ms} // 5000 * 5000")
        grouping = either("WINDOW TUMBLING (SIZE 5 SECONDS) GROUP BY r.s", "GROUP BY 1, 2")
        return f"SELECT r.s, {start} AS c1, count(*) AS n FROM {joined} {grouping}"

    def left_unnest(self):
        test = self.pick("true", "true", "x.e > 1", "x.e = o.k", "x.e IS NULL", "o.v > 0")
        ours, theirs, shown = self.pick(
            ("unnest(o.l) AS x (e)", "unnest(o.l) AS x (e)", "x.e"),
            ("unnest(o.l) WITH ORDINALITY AS x (e, n)", "unnest(o.l) WITH ORDINALITY AS x (e, n)", "x.e, x.n"),
            (*["(SELECT coalesce(e, o.k) AS e, 7 AS n FROM unnest(o.l) AS u (e) WHERE e IS DISTINCT FROM 2) x"] * 2, "x.e, x.n"),
            ("generate_series(1, o.k) AS x (e)", "generate_series(1, o.k) AS x (e)", "x.e"),
        )
        joined = either(f"{ours} ON {test}", f"(SELECT x.* FROM {theirs} WHERE {test}) x ON true")
        return f"SELECT o.id, {shown} FROM {self.source()} o LEFT JOIN LATERAL {joined}"

    def age(self):
        operator, minutes = self.pick(*INEQUALITIES, "=", "<>"), self.pick(0, 30, 60, 1_440, 1_470)
        length = self.pick(_interval(minutes), f"INTERVAL '{minutes // 1_440} days {minutes % 1_440} minutes'")
        age_ms, length_ms = f"({END_MS} - epoch_ms(z))", minutes * 60_000
        ours, theirs = self.pick(
            (f"NOW() - z {operator} {length}", f"{age_ms} {operator} {length_ms}"),
            (f"{length} {operator} NOW() - z", f"{length_ms} {operator} {age_ms}"),
            (f"z - NOW() {operator} -{length}", f"-{age_ms} {operator} -{length_ms}"),
            (f"NOW() - z - {length} {operator} INTERVAL '0'", f"{age_ms} {operator} {length_ms}"),
            (f"NOW() - z BETWEEN '10 minutes' AND {length}", f"{age_ms} BETWEEN 600000 AND {length_ms}"),
            (f"NOW() - z {operator} k * INTERVAL '1 day'", f"{age_ms} {operator} k * 86400000"),
            (f"extract(epoch FROM NOW() - z) {operator} {minutes * 60}", f"{age_ms} {operator} {length_ms}"),
            (f"date_part('epoch', NOW() - z) / 60 {operator} v * 10", f"{age_ms} {operator} v * 600000"),
            (f"extract(epoch FROM NOW()) - extract(epoch FROM z) {operator} {minutes * 60}", f"{age_ms} {operator} {length_ms}"),
        )
        test = either(ours, theirs)
        return self.pick(
            f"SELECT id, v FROM {self.source()} WHERE {test}",
            f"SELECT k, count(*) FILTER (WHERE {test}) AS n FROM {self.source()} GROUP BY k",
        )

    def _grouped(self, calls):
        listed = ", ".join(f"{call} AS c{number}" for number, call in enumerate(calls, 1))
        return self.pick(
            f"SELECT {listed} FROM {self.changing_source()} o", *[f"SELECT k, {listed} FROM {self.changing_source()} o GROUP BY k"] * 3
        )

    def ordered_aggregates(self):
        value, direction, condition = self.pick("v", "s", "m"), self.pick("ASC", "DESC"), self.pick("true", "id % 3 > 0")
        clause = f" FILTER (WHERE {condition})" * (condition != "true")
        values = f"list({value} ORDER BY {value} {direction}) FILTER (WHERE {value} IS NOT NULL AND {condition})"
        counts = f"list_transform({values}, lambda a: len(list_filter({values}, lambda b: a = b)))"
        mode = either(
            f"mode() WITHIN GROUP (ORDER BY {value} {direction}){clause}", f"({values})[list_position({counts}, list_max({counts}))]"
        )
        keys = self._rng.sample(["z", "v", "s", "m", "v > 1"], self.pick(1, 2))
        order = ", ".join(map(self._sort_key, keys))
        ends = [either(f"{end}_value({value} ORDER BY {order})", f"{end}({value} ORDER BY {order}, {value})") for end in ("first", "last")]
        return self._grouped([mode, *(call + clause for call in ends)])

    def user_functions(self):
        def half(column):
            return either(f"halved({column})", f"({column} >> 1)")

        source, both = self.changing_source(), "(SELECT id, k, v FROM rates UNION ALL SELECT id, k, v FROM clicks)"
        return self.pick(
            f"SELECT {half('v')} AS c0, count(*) AS n, max(v + k) AS most FROM {source} o WHERE {half('id')} <> 2 GROUP BY 1",
            f"SELECT id, {either('up_to(halved(v))', 'unnest(range(v >> 1))')} AS c1 FROM {source} o",
            f"SELECT k, {half('count(*)')} AS c1 FROM {source} o GROUP BY k HAVING {half('max(v)')} > 0",
            f"SELECT o.id, r.v FROM {source} o JOIN rates r ON {half('o.v')} = r.k AND {half('(o.id + r.id)')} <> 3",
            f"SELECT id, CASE WHEN k > 0 THEN {half('v')} END AS c1 FROM {both} o",
        )

    def user_aggregates(self):
        clause = self.pick("", " FILTER (WHERE id % 3 > 0)")
        distinct = self.pick("", "", "DISTINCT ")
        squares = either(f"squares({distinct}v){clause}", f"coalesce(sum({distinct}v * v){clause}, 0)")
        joined = either(
            f"joined(s ORDER BY v NULLS FIRST, s){clause}", f"coalesce(string_agg(s, '' ORDER BY v NULLS FIRST, s){clause}, '')"
        )
        length = either("length(joined(s))", "coalesce(sum(length(s)), 0)")
        return self._grouped([squares, joined, length])
