"""Views over a source with a scripted connector: their consistency, and their replacement after a migration."""

# ruff: noqa: F811
import pytest

from odradek.sql import SqlError
from tests.sql.sources.scripted_connect import table
from tests.sql.sources.test_source_statements import COLUMNS, platform, shop  # noqa: F401

pytestmark = pytest.mark.timeout(300)

PARTIAL = "can show part of a database transaction: "


def migrate(shop, **columns):
    shop.publish(table(shop.name, "orders", COLUMNS | columns))
    shop.columns("SELECT * FROM @.orders")


def key_type(shop, view):
    return next(row[1] for row in shop.run(f"DESCRIBE {view}") if row[0] == "ID")


@pytest.mark.parametrize("properties", ["PARTITIONS = 2", "FORMAT = 'AVRO'"])
def test_replacement_follows_a_key_that_became_bigint(shop, properties):
    statement = f"CREATE OR REPLACE MATERIALIZED VIEW @_open WITH ({properties}) AS SELECT id, cents FROM @.orders"
    shop.create()
    shop.run(statement)
    migrate(shop, note="long")
    assert "unchanged" in shop.run(statement).message

    migrate(shop, id="long")
    assert "changes ID from INTEGER to BIGINT" in " ".join(shop.run(statement).warnings)
    shop.run("REFRESH MATERIALIZED VIEW @_open")

    assert key_type(shop, "@_open") == "BIGINT (key)"
    assert "unchanged" in shop.run(statement).message


def test_key_keeps_its_type_if_its_records_would_move_between_partitions(shop):
    statement = "CREATE OR REPLACE MATERIALIZED VIEW @_open WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders"
    shop.create()
    shop.run(statement)
    migrate(shop, id="string")

    with pytest.raises(SqlError, match="cannot change the key"):
        shop.run(statement)


def test_view_that_can_show_part_of_a_transaction_warns_at_its_creation(shop):
    shop.create()
    views = {
        "direct": "AS SELECT id, cents FROM @.orders",
        "stacked": "AS SELECT sum(cents) FROM @_direct",
        "stated": "WITH (CONSISTENCY = 'EVENTUAL') AS SELECT id, cents FROM @.orders",
        "wide": "WITH (PARTITIONS = 2) AS SELECT id, cents FROM @.orders",
    }

    warnings = [" ".join(shop.run(f"CREATE MATERIALIZED VIEW @_{name} {text}").warnings) for name, text in views.items()]

    assert [text.partition(PARTIAL)[2][:25] for text in warnings] == [
        "",
        "it reads the materialized",
        "it has CONSISTENCY = 'EVE",
        "it has several partitions",
    ]
    assert [row["CONSISTENCY"] for row in shop.run("SHOW VIEWS EXTENDED").dicts()] == ["TRANSACTION", "EVENTUAL", "EVENTUAL", "EVENTUAL"]
