"""Generates orders and customers as a producer writes them, and queries over them that PostgreSQL and DuckDB both accept."""

import json
from decimal import Decimal

CUSTOMERS = "name text PRIMARY KEY, region text, discount int"
ORDERS = "id int, customer text, amount numeric(30, 18), units bigint, quantity int, note text"
ORDER_COLUMNS = ["id", "customer", "amount", "units", "quantity", "note"]
UNREADABLE = [b'{"id": 1, "amo', b"[1]", b"\xff\xfe", b"payment failed"]
_NAMES = ["ada", "Ada", "bob", "čapek", "dora", "emil", "fay", "gus"]
_REGIONS = ["north", "south", "North", "", None]
_NOTES = ["a-b-c", "x", "", "é-é", "100%", None]
_AMOUNTS = ["0", "10", "-0.5", "2.5", "19.99", "1.234567890123456789", "0.000000000000000001", "99999999999.999999999999999999", None]
_UNITS = [0, 1, -7, 2**53 + 1, 2**62, -(2**62), None]
_QUANTITIES = [0, 1, 2, 3, 7, -4, 2**31 - 1, None]
_JOINED = "orders o {} customers c ON o.customer = c.name"


def order_json(order):
    """The amount is a JSON number with all its digits."""
    texts = [f"{value:f}" if isinstance(value, Decimal) else json.dumps(value) for value in order]
    return "{" + ", ".join(f'"{name}": {text}' for name, text in zip(ORDER_COLUMNS, texts, strict=True)) + "}"


def values_of(rows):
    def literal(value):
        if isinstance(value, Decimal):
            return f"{value:f}"
        return "NULL" if value is None else f"'{value}'" if isinstance(value, str) else str(value)

    return ", ".join(f"({', '.join(map(literal, row))})" for row in rows)


class Pipelines:
    def __init__(self, rng):
        self._rng, self._pick = rng, rng.choice
        self._order_count = 0

    def customers(self):
        return [(name, self._pick(_REGIONS), self._pick([0, 5, 10, None])) for name in self._rng.sample(_NAMES, 6)]

    def orders(self, count):
        first, self._order_count = self._order_count, self._order_count + count
        return [self._order(number) for number in range(first, self._order_count)]

    def _order(self, number):
        amount = self._pick(_AMOUNTS)
        return number, self._pick(_NAMES), amount and Decimal(amount), self._pick(_UNITS), self._pick(_QUANTITIES), self._pick(_NOTES)

    def query(self):
        is_joined = self._rng.random() < 0.5
        source = _JOINED.format(self._pick(["JOIN", "LEFT JOIN", "FULL JOIN"])) if is_joined else "orders o"
        rows = f"FROM {source} WHERE {self._condition(is_joined, has_subqueries=True)}"
        text, number = self._text(is_joined), self._number()
        aggregate = self._pick(["sum({})", "min({})", "max({})", "count({})", "count(DISTINCT {})"]).format(number)
        return self._pick(
            [
                f"SELECT o.id AS c0, {text} AS c1, {number} AS c2 {rows}",
                f"SELECT DISTINCT {text} AS c0, {number} AS c1 {rows}",
                f"SELECT {aggregate} AS c0, count(*) AS c1 {rows}",
                f"SELECT {text} AS c0, {aggregate} AS c1 {rows} GROUP BY 1",
                f"SELECT {text} AS c0, {aggregate} AS c1 {rows} GROUP BY 1 HAVING count(*) > 2",
                f"SELECT o.id AS c0, sum({number}) OVER (PARTITION BY o.customer ORDER BY o.id) AS c1 {rows} AND o.id IS NOT NULL",
                f"SELECT o.id AS c0, {number} AS c1 {rows} AND o.id IS NOT NULL ORDER BY o.id DESC LIMIT 5",
            ]
        )

    def stream_query(self):
        """A query for CREATE STREAM AS, which cannot join or group."""
        columns = f"o.customer AS c0, o.id AS c1, {self._text(False)} AS c2, {self._number()} AS c3"
        return f"SELECT {columns} FROM orders o WHERE {self._condition(False, has_subqueries=False)}"

    def _number(self):
        return self._pick(
            [
                *("o.amount", "o.units", "o.quantity", "-o.amount", "abs(o.amount)", "o.amount + o.quantity", "round(o.amount, 2)"),
                *("o.units - 1", "o.units + o.units", "o.quantity + 1", "o.quantity % 3", "coalesce(o.units, o.quantity)"),
                *("CAST(o.amount AS bigint)", "CAST(o.units AS int)", "length(o.note)", "greatest(o.quantity, o.id)"),
                "CASE WHEN o.quantity > 1 THEN o.amount END",
            ]
        )

    def _text(self, is_joined):
        column = self._pick(["o.customer", "o.note", *["c.region"] * 2 * is_joined])
        forms = [
            "{}",
            "upper({})",
            "coalesce({}, 'none')",
            "{} || '!'",
            "regexp_replace({}, '-', '')",
            "nullif({}, '')",
            "substr({}, 1, 2)",
        ]
        return self._pick(forms).format(column)

    def _condition(self, is_joined, *, has_subqueries):
        tests = [
            f"{self._number()} {self._pick(['<', '<=', '<>', '>'])} {self._pick([0, 2, 10])}",
            f"{self._text(is_joined)} {self._pick(['IS NOT NULL', 'IS NULL', 'NOT IN (' + repr('x') + ')'])}",
            *("o.quantity NOT IN (1, 2)", "o.amount = 1.234567890123456789", "o.units <> 9007199254740992", "o.id % 2 = 0"),
        ]
        if has_subqueries:
            tests += ["o.quantity NOT IN (SELECT discount FROM customers)", "o.customer IN (SELECT name FROM customers WHERE discount > 0)"]
        return self._pick(["{}", "{}", "({} OR {})", "NOT ({} AND {})"]).format(self._pick(tests), self._pick(tests))
