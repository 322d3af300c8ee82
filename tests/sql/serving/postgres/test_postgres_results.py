"""Parameters and catalog queries give the results that PostgreSQL gives."""

import pytest
from psycopg.types.numeric import Int8

COLUMNS = "SELECT DISTINCT table_name FROM information_schema.columns WHERE table_name NOT LIKE '%log' AND "


def test_int8_parameter_makes_arithmetic_64_bit(connection):
    text = "SELECT quantity * %s FROM orders WHERE quantity = %s"
    assert connection.execute(text, [Int8(2_000_000_000), Int8(3)]).fetchall() == [(6_000_000_000,)]
    cursor = connection.execute("SELECT %s, SUBSTRING('abc', %s)", [Int8(1), Int8(2)])
    assert (cursor.description[0].type_display, cursor.fetchall()) == ("int8", [(1, "bc")])


def test_parameter_is_not_a_column_position(connection):
    assert connection.execute("SELECT quantity FROM orders ORDER BY %s, 1 DESC", [1]).fetchall() == [(3,), (2,), (1,)]
    assert connection.execute("SELECT COUNT(*) FROM orders GROUP BY %s", [7]).fetchall() == [(3,)]


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("table_name <> 'orders'", {"page-visits", "prices"}),
        ("table_name NOT IN ('orders', 'prices')", {"page-visits"}),
        ("NOT (table_name = 'orders')", {"page-visits", "prices"}),
        ("(table_name = 'orders' OR table_name LIKE 'page%')", {"orders", "page-visits"}),
        ("table_name IN ('orders', 'prices')", {"orders", "prices"}),
    ],
)
def test_naming_a_table_does_not_hide_the_columns_of_others(connection, condition, expected):
    assert {name for (name,) in connection.execute(COLUMNS + condition)} & {"orders", "page-visits", "prices"} == expected


def test_catalog_boolean_compares_with_a_string(connection):
    text = "SELECT attname FROM pg_attribute a WHERE attrelid = 'prices'::regclass AND a.attisdropped = 'f' ORDER BY attnum"
    assert connection.execute(text).fetchall() == [("item",), ("price",)]


def test_catalog_joins_the_columns_of_two_tables(connection):
    text = (
        "SELECT b.table_name FROM information_schema.columns a JOIN information_schema.columns b ON a.column_name = b.column_name "
        "WHERE a.table_name = 'prices' AND a.column_name = 'item'"
    )
    assert {("orders",), ("prices",)} <= set(connection.execute(text))


def test_catalog_joins_an_array_into_a_string(connection):
    text = "SELECT array_to_string(ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = 'prices'::regclass ORDER BY attnum), ',')"
    assert connection.execute(text).fetchall() == [("item,price",)]


def test_catalog_does_not_ignore_the_order_of_an_aggregate(connection):
    text = "SELECT string_agg(tablename, ',' ORDER BY tablename DESC) FROM pg_tables WHERE tablename IN ('orders', 'prices')"
    assert connection.execute(text).fetchall() == [("prices,orders",)]
