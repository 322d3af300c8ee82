"""Text that comes from constants loses MySQL's collation when a table or a view stores it, so the statement fails."""

# ruff: noqa: F811
import re

import psycopg
import pytest

from tests.sql.runtime.databases.test_name_cases import MYSQL_URL, session
from tests.sql.runtime.databases.test_source_statements import URL, platform, shop  # noqa: F401

pytestmark = pytest.mark.timeout(300)

SIZE = "CASE WHEN id < 4 THEN 'Small' ELSE 'Big' END"


def rejected_columns(shop, kind, name, query):
    with session(shop, "standard") as connection:
        try:
            connection.execute(f"CREATE {kind} {shop.name}_{name} AS {query.replace('@', shop.name)}")
        except psycopg.errors.FeatureNotSupported as error:
            return re.findall(r"The column (\w+) has text that comes only from constants", error.diag.message_hint)
    return []


@pytest.mark.parametrize("kind", ["TABLE", "MATERIALIZED VIEW"])
def test_stored_text_of_constants_is_rejected(shop, kind):
    shop.run(f"CREATE SOURCE @ FROM '{MYSQL_URL}'")
    shop.run(f"CREATE VIEW @_sizes AS SELECT id, {SIZE} AS sz FROM @.orders")
    expected = {
        f"SELECT id, {SIZE} sz, concat('INV-', id) title FROM @.orders": ["sz", "title"],
        "SELECT sz, count(*) FROM @_sizes GROUP BY sz ORDER BY sz": ["sz"],
        "SELECT id, 'a' AS tag FROM @.orders UNION ALL SELECT id, 'b' FROM @.orders": ["tag"],
        f'SELECT id, {SIZE} COLLATE "C" AS sz FROM @.orders': [],
        "SELECT id, note, concat(id, '-', cents) AS code FROM @.orders": [],
    }
    assert {query: rejected_columns(shop, kind, index, query) for index, query in enumerate(expected)} == expected


@pytest.mark.parametrize("kind", ["TABLE", "MATERIALIZED VIEW"])
def test_stored_text_of_a_postgresql_query_is_accepted(shop, kind):
    shop.run(f"CREATE SOURCE @ FROM '{URL}'")
    assert rejected_columns(shop, kind, "sizes", f"SELECT id, {SIZE} sz FROM @.orders") == []
