import pytest

from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.shown_names import ShownNames
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.syntax.parser import parse_statement

QUERY = 'SELECT a, o.paid, "from", Total, CITY, sum(n) FROM shop.orders o, orders'


def shown(text):
    return ShownNames(Catalog, [parse_statement(QUERY, dialect=Dialect(is_standard=True))], QUERY).in_text(text)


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
    ],
)
def test_topic_value_keyword_and_name_in_upper_case_stay(text):
    assert shown(text) == text
