import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.shown_names import ShownNames
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.parser import parse_statement

QUERY = 'SELECT a, o.paid, "from", Total, CITY, sum(n) FROM shop.orders o, orders'


def shown(text, query=QUERY):
    return ShownNames(Catalog, [parse_statement(query, dialect=Dialect(is_standard=True))], query).in_text(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SHOP.ORDERS does not exist.", "shop.orders does not exist."),
        ("Column 'O.PAID' cannot be resolved. Did you mean `TOTAL`?", "Column 'o.paid' cannot be resolved. Did you mean total?"),
        ("The view's column A is in ORDERS' key. A record has it.", "The view's column a is in orders' key. A record has it."),
        ("The topic ORDERS belongs to ORDERS.", "The topic ORDERS belongs to orders."),
    ],
)
def test_stored_name_is_shown_in_lower_case(text, expected):
    assert shown(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "A record has 'PAID', or \"PAID\".",
        "Run `odradek topic alter ORDERS --set cleanup.policy=compact`.",
        "The user needs Read on ORDERS, and on Topic:ORDERS.",
        "Failed to read offset 1 of ORDERS-0.",
        "Run: ALTER TOPIC 'ORDERS' SET (ON_ERROR = 'SKIP');",
        "VIEW_ORDERS_1 needs GROUP BY.",
        "Write `FROM`.",
        "CITY is ambiguous.",
        'invalid input syntax for type integer: "say "PAID" now"',
        'invalid input syntax for type integer: "two\nPAID lines"',
        'A record has "a value that was cut after PAID',
        "A record has 'it''s PAID', or 'it\\'s PAID'.",
        "Did you mean `PAID in full`?",
    ],
)
def test_topic_value_keyword_and_name_in_upper_case_stay(text):
    assert shown(text) == text


def test_cause_of_a_failed_expression_stays():
    assert shown("Error computing expression check(O.PAID): unknown PAID") == "Error computing expression check(o.paid): unknown PAID"


def test_text_of_a_foreign_cause_stays():
    error = SqlError("ORDERS cannot be read: no PAID here")
    error.__cause__ = ValueError("no PAID here")
    ShownNames(Catalog, [parse_statement(QUERY, dialect=Dialect(is_standard=True))], QUERY).in_error(error)
    assert error.message == "orders cannot be read: no PAID here"


@pytest.mark.parametrize(
    ("query", "text", "expected"),
    [
        ("SELECT paid, `PAID total` FROM orders", "ORDERS has PAID total, and PAID.", "orders has PAID total, and paid."),
        ("SELECT f(paid, 'PAID') FROM orders", "ORDERS has no unit PAID.", "orders has no unit PAID."),
    ],
)
def test_quoted_name_and_literal_stay_where_a_message_has_them_without_quotes(query, text, expected):
    assert shown(text, query) == expected
