"""Generates the small reads of applications over three tables. A statement is a template, with a kind of value for each `{}`."""

from datetime import date
from decimal import Decimal
from typing import NamedTuple
from uuid import UUID

TABLES = {
    "orders": "id int PRIMARY KEY, customer int, cents bigint, note text, price numeric(8, 2), weight float8, day date, paid boolean",
    "lines": "id bigint, item text, amount numeric, made timestamptz, tags int[], PRIMARY KEY (id, item)",
    "accounts": "token uuid PRIMARY KEY, customer int, name text",
}
INDEXES = ["orders (customer, cents)", "orders (day)", "orders (note)", "accounts (customer)"]
VALUES = {
    "id": [*range(-2, 25), 2**31 - 1],
    "customer": [0, 1, 2, 3, 4, 40_000],
    "cents": [-5, 0, 1, 2, 7, 100, 2**40],
    "text": ["", "a", "ab", "B", "it's", "é", "x = 1", "-- c", "9", "100"],
    "price": list(map(Decimal, ["0.00", "1.00", "1.50", "-2.55", "999999.99"])),
    "amount": list(map(Decimal, ["0", "1.5", "-7", "12345.678"])),
    "weight": [0.0, 0.5, -2.25, 1e10],
    "day": [date(1969, 12, 31), date(2026, 3, 29), date(2026, 3, 30)],
    "made": ["2026-03-29 01:30:00.000001+00", "2026-03-29 03:00+02", "1999-01-01 00:00+00"],
    "token": [UUID(int=number * (2**124 + 0xABCDEF)) for number in range(8)],
    "count": [0, 1, 2, 5],
    "pattern": ["a%", "%b", "_", "it%", "%"],
    "ids": [[], [1], [3, 1, 3], [7, 8, 9, 99]],
}
# Literals that have another type than the usual values of their kind, or that are invalid.
ODD_LITERALS = {
    "id": ["NULL", "4294967297", "3.0", "3.5", "'3'", "'x'", "007", "(1 + 2)"],
    "cents": ["NULL", "1.5", "'7'"],
    "text": ["NULL"],
    "day": ["'2026-02-30'", "DATE '2026-03-29'", "TIMESTAMP '2026-03-29 12:00'"],
    "price": ["1", "1.505", "'1.5'"],
}
NARROWING = [
    ("id = {}", "id"),
    ("{} = o.id", "id"),
    ("id IN ({}, {}, 7)", "id id"),
    ("id = ANY({})", "ids"),
    ("(id = {} OR id = {})", "id id"),
    ("id BETWEEN {} AND {}", "id id"),
    ("id > {}", "id"),
    ("customer = {}", "customer"),
    ("customer IN ({}, {})", "customer customer"),
    ("customer = {} AND cents >= {}", "customer cents"),
    ("customer IS NULL", ""),
    ("day = {}", "day"),
    ("note = {}", "text"),
    ("id IN (SELECT id FROM lines WHERE id > {})", "id"),
    ("id = (SELECT max(id) FROM lines WHERE id < {})", "id"),
    ("customer IN (SELECT customer FROM accounts WHERE token IN ({}, {}))", "token token"),
    ("customer = ANY (SELECT cents FROM orders i WHERE i.id IN (SELECT id FROM lines WHERE id <= {}))", "id"),
    ("note IN (SELECT item FROM lines WHERE id = {})", "id"),
    ("day IN (SELECT day FROM orders i WHERE i.customer = {})", "customer"),
    ("id IN (SELECT price FROM orders i WHERE i.customer = {})", "customer"),
]
FILTERS = [
    ("cents > {}", "cents"),
    ("cents NOT IN ({}, 2)", "cents"),
    ("note <> {}", "text"),
    ("note >= {}", "text"),
    ("note LIKE {}", "pattern"),
    ("lower(note) = lower({})", "text"),
    ("(price < {} OR paid)", "price"),
    ("NOT (weight <= {})", "weight"),
    ("day BETWEEN {} AND {}", "day day"),
    ("day < now()", ""),
    ("id % 2 = {}", "count"),
    ("cents IS DISTINCT FROM {}", "cents"),
    ("cents NOT IN (SELECT cents FROM orders i WHERE i.customer = {})", "customer"),
    ("weight < ANY (SELECT weight FROM orders i WHERE i.customer = {})", "customer"),
    ("id IN (SELECT id FROM lines l WHERE l.id = o.customer)", ""),
]
EXPRESSIONS = [
    *(f"{name}|" for name in ("id", "customer", "cents", "note", "price", "weight", "day", "paid")),
    "cents * {}|count",
    "price / 3|",
    "coalesce(note, {}) || '!'|text",
    "CASE WHEN cents > {} THEN 'high' ELSE note END|cents",
    "day + 1|",
    "repeat(note, 2)|",
    "cents = {}|cents",
]
FAILING = ["100 / cents|", "id * 2147483647|"]
AGGREGATES = [
    *("count(*)", "count(note)", "count(DISTINCT cents)", "sum(cents)", "sum(price)", "sum(id)", "avg(cents)", "avg(price)", "sum(weight)"),
    *("min(note)", "max(day)", "max(weight)", "bool_and(paid)", "count(*) FILTER (WHERE paid)", "sum(DISTINCT customer)"),
    *("array_agg(id ORDER BY id DESC)", "string_agg(note, ',' ORDER BY id)", "stddev(cents)"),
]
WINDOWS = [
    *(f"{call} OVER (ORDER BY cents, id)" for call in ("row_number()", "lag(note)", "lead(cents, 2, -1)", "ntile(3)", "last_value(id)")),
    *(f"{call} OVER (PARTITION BY paid ORDER BY cents)" for call in ("rank()", "dense_rank()", "percent_rank()", "cume_dist()", "sum(id)")),
    "count(*) OVER ()",
    "nth_value(id, 2) OVER (ORDER BY id)",
    "sum(cents) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING)",
    "max(id) OVER (ORDER BY id ROWS BETWEEN 2 FOLLOWING AND UNBOUNDED FOLLOWING)",
]
# `{where}` narrows the orders.
OTHERS = [
    ("SELECT o.id, l.item, l.amount FROM orders o JOIN (SELECT * FROM lines) l USING (id) WHERE id = {}", "id"),
    ("SELECT a.id, l.item FROM lines l JOIN orders a ON a.id = l.id WHERE a.id = {}", "id"),
    ("SELECT s.id, item FROM (SELECT id FROM orders o WHERE {where}) s LEFT JOIN lines l ON l.id = s.id AND item <> {}", "text"),
    ("SELECT id, (SELECT sum(amount) FROM lines l WHERE l.id = o.id) FROM orders o WHERE {where}", ""),
    ("SELECT id, (SELECT item FROM lines l WHERE l.id = o.id) FROM orders o WHERE id = {}", "id"),
    ("SELECT id FROM orders o WHERE {where} AND NOT EXISTS (SELECT 1 FROM lines l WHERE l.id = o.id)", ""),
    ("SELECT id, cents IN (SELECT cents FROM orders i WHERE i.id IN (1, 2, {})) FROM orders o WHERE {where}", "id"),
    ("SELECT EXISTS (SELECT 1 FROM orders o WHERE {where})", ""),
    ("SELECT (SELECT sum(id) FROM lines WHERE id IN (SELECT id FROM orders WHERE day = o.day)) FROM orders o WHERE {where}", ""),
    ("SELECT l.item, o.note FROM lines l JOIN orders o USING (id) WHERE o.customer IN (SELECT customer FROM orders WHERE id = {})", "id"),
    ("SELECT count(*) FROM (SELECT id FROM orders o WHERE {where} ORDER BY id LIMIT 2) s WHERE id > {}", "id"),
    ("SELECT * FROM (SELECT id, count(*) FROM lines GROUP BY id) s WHERE id = {}", "id"),
    ("WITH s AS (SELECT id, note FROM orders) SELECT * FROM s WHERE id = {}", "id"),
    ("SELECT cents FROM orders o WHERE {where} UNION SELECT id FROM lines WHERE id = {}", "id"),
    ("SELECT customer FROM orders o WHERE {where} EXCEPT ALL SELECT customer FROM orders WHERE id < {}", "id"),
    ("SELECT paid, note, count(*), grouping(paid, note) FROM orders o WHERE {where} GROUP BY ROLLUP (paid, note)", ""),
    ("SELECT DISTINCT paid, price FROM orders o WHERE {where}", ""),
    ("SELECT DISTINCT ON (paid) paid, id FROM orders o WHERE {where} ORDER BY paid, cents DESC, id", ""),
    ("SELECT * FROM lines WHERE id = {} AND item = {}", "id text"),
    ("SELECT item, unnest(tags) FROM lines WHERE id = {} AND made <= {}", "id made"),
    ("SELECT item FROM lines WHERE (id, item) IN ((1, 'a'), ({}, {})) AND amount <> {}", "id text amount"),
    ("SELECT name, customer FROM accounts WHERE token = {}", "token"),
    ("SELECT upper(name) FROM accounts WHERE token IN ({}, {})", "token token"),
    ("SELECT 1, {} + 1 AS n, {}::text", "id text"),
    ("SELECT {}::int, {}::int", "count count"),
    ("SELECT n FROM generate_series(1, {}::int) n WHERE n <> {}", "count count"),
    ("WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < {}) SELECT sum(n) FROM r", "count"),
]


class Statement(NamedTuple):
    template: str
    kinds: list[str]
    is_ordered: bool = False


def literal(value):
    if value is None:
        return "NULL"
    if isinstance(value, list):
        return "'{" + ",".join(map(str, value)) + "}'"
    if isinstance(value, str | date | UUID):
        return "'" + str(value).replace("'", "''") + "'"
    return str(value)


def inserts(rng):
    """Return the statement that fills each table."""

    def value(kind):
        return rng.choice([*VALUES[kind], None])

    keys = {(rng.choice(VALUES["id"][:12]), rng.choice(VALUES["text"])) for _ in range(30)}
    kinds = ("customer", "cents", "text", "price", "weight", "day")
    rows = {
        "orders": [(key, *map(value, kinds), rng.choice([True, False, None])) for key in rng.sample(VALUES["id"], 22)],
        "lines": [(*key, value("amount"), value("made"), value("ids")) for key in sorted(keys)],
        "accounts": [(token, value("customer"), value("text")) for token in VALUES["token"][1:]],
    }
    return {name: ", ".join(f"({', '.join(map(literal, row))})" for row in table) for name, table in rows.items()}


def _where(rng):
    parts = [rng.choice(NARROWING), *rng.sample(FILTERS, rng.choice((0, 0, 1, 2)))]
    rng.shuffle(parts)
    return " AND ".join(text for text, _ in parts), [kind for _, kinds in parts for kind in kinds.split()]


def _listed(rng, choices):
    chosen = [choice.rpartition("|") for choice in rng.sample(choices, rng.randint(1, 3))]
    return ", ".join(f"{text} AS c{number}" for number, (text, _, _) in enumerate(chosen)), [kind for _, _, kind in chosen if kind]


def statement(rng):
    where, kinds = _where(rng)
    source = f"FROM orders o WHERE {where}"
    match rng.randrange(10):
        case 0:
            return Statement(f"SELECT * {source}", kinds)
        case 1:
            items, first_kinds = _listed(rng, EXPRESSIONS + FAILING)
            return Statement(f"SELECT {items} {source}", first_kinds + kinds)
        case 2 | 3:
            items, first_kinds = _listed(rng, EXPRESSIONS)
            key = rng.choice(("c0", "1", "cents", "note", "price", "weight", "day", "cents % 3"))
            order = f"{key} {rng.choice(('', 'DESC', 'NULLS FIRST', 'DESC NULLS LAST'))}, o.id"
            ending = rng.choice(("", "LIMIT {}", "LIMIT {} OFFSET {}"))
            return Statement(
                f"SELECT {items} {source} ORDER BY {order} {ending}", first_kinds + kinds + ["count"] * ending.count("{}"), True
            )
        case 4:
            return Statement(f"SELECT {', '.join(rng.sample(AGGREGATES, 3))} {source}", kinds)
        case 5:
            key, having = rng.choice(("paid", "note", "price", "cents % 2")), rng.choice(("", "HAVING count(*) > {}"))
            text = f"SELECT {key}, {rng.choice(AGGREGATES)} {source} GROUP BY 1 {having} ORDER BY 1"
            return Statement(text, kinds + ["count"] * bool(having), True)
        case 6:
            return Statement(f"SELECT id, {', '.join(rng.sample(WINDOWS, 2))} {source} ORDER BY id", kinds, True)
    text, own_kinds = rng.choice(OTHERS)
    before, has_where, after = text.partition("{where}")
    count = before.count("{}")
    own = own_kinds.split()
    return Statement(before + where + after, own[:count] + kinds + own[count:]) if has_where else Statement(text, own)


def values_of(rng, kinds):
    return [rng.choice(VALUES[kind]) for kind in kinds]


def literals_of(rng, kinds):
    """Return the text of each value."""
    texts = []
    for kind, value in zip(kinds, values_of(rng, kinds), strict=True):
        text = literal(value)
        if rng.random() < 0.08:
            text = rng.choice(ODD_LITERALS.get(kind, [text.upper()]))
        texts.append(f"({text})" if text.startswith("-") and rng.random() < 0.5 else text)
    return texts
