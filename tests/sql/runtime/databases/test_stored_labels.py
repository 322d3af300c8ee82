"""Text that comes from constants loses MySQL's collation when a table or a view stores it, so the statement warns."""

# ruff: noqa: F811
import pytest

from tests.sql.runtime.databases.test_name_cases import MYSQL_URL, session
from tests.sql.runtime.databases.test_source_statements import URL, platform, shop  # noqa: F401

pytestmark = pytest.mark.timeout(300)

SIZE = "CASE WHEN id < 4 THEN 'Small' ELSE 'Big' END"


def warned_columns(shop, kind, name, query):
    notices = []
    with session(shop, "standard") as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute(f"CREATE {kind} {shop.name}_{name} AS {query.replace('@', shop.name)}")
    return [text.split()[2] for text in notices if "compare the stored column by code point" in text]


@pytest.mark.parametrize("kind", ["TABLE", "MATERIALIZED VIEW"])
def test_stored_text_of_constants_has_a_warning(shop, kind):
    shop.run(f"CREATE SOURCE @ FROM '{MYSQL_URL}'")
    shop.run(f"CREATE VIEW @_sizes AS SELECT id, {SIZE} AS sz FROM @.orders")
    expected = {
        f"SELECT id, {SIZE} sz, concat('INV-', id) title FROM @.orders": ["sz", "title"],
        "SELECT sz, count(*) FROM @_sizes GROUP BY sz ORDER BY sz": ["sz"],
        "SELECT id, 'a' AS tag FROM @.orders UNION ALL SELECT id, 'b' FROM @.orders": ["tag"],
        f'SELECT id, {SIZE} COLLATE "C" AS sz FROM @.orders': [],
        "SELECT id, note, concat(id, '-', cents) AS code FROM @.orders": [],
    }
    assert {query: warned_columns(shop, kind, index, query) for index, query in enumerate(expected)} == expected


@pytest.mark.parametrize("kind", ["TABLE", "MATERIALIZED VIEW"])
def test_stored_text_of_a_postgresql_query_has_no_warning(shop, kind):
    shop.run(f"CREATE SOURCE @ FROM '{URL}'")
    assert warned_columns(shop, kind, "sizes", f"SELECT id, {SIZE} sz FROM @.orders") == []
