"""A statement fails if it reads one database through relations that can be at different commits."""

# ruff: noqa: F811
import re

import pytest

from odradek.changes.catalog import CatalogSource
from odradek.sql import SqlError
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import COLUMNS, platform, shop  # noqa: F401

pytestmark = pytest.mark.timeout(300)

CHANGES = "FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"


def declare(shop, name, topic, properties=CHANGES, kind="TABLE"):
    columns = "id int PRIMARY KEY, cents bigint" if kind == "TABLE" else "id int, cents bigint"
    shop.run(f"CREATE {kind} @_{name} ({columns}) WITH (KAFKA_TOPIC = '{topic}', PARTITIONS = 1, {properties})")


def is_rejected(shop, *relations):
    """A repeated query can skip the checks, and must keep its outcome. The error's remedy turns it into a warning."""
    query = "SELECT 1 FROM " + ", ".join(f"{relation} r{index}" for index, relation in enumerate(relations))
    outcomes = set()
    for _ in range(3):
        try:
            assert list(shop.run(query)) == []
        except SqlError as error:
            shop.run(re.search(r"different commits of a database.* To accept only this, run: (.*?;)", error.message)[1])
            for _ in range(2):
                with shop.run(query) as result:
                    assert (list(result), "different commits of a database" in " ".join(result.warnings)) == ([], True)
            shop.run("UNSET 'ksql.query.allow.mixed.commits'")
            outcomes.add(True)
        else:
            outcomes.add(False)
    (outcome,) = outcomes
    return outcome


def test_topic_of_a_followed_table_advances_independently(shop):
    shop.create(table(shop.name, "items", COLUMNS))
    topic = f'"{shop.orders.topic}"'
    declare(shop, "declared", shop.orders.topic)
    declare(shop, "events", shop.orders.topic, "VALUE_FORMAT = 'JSON'", "STREAM")
    declare(shop, "codes", "@_codes", "FORMAT = 'JSON'")
    shop.run("CREATE MATERIALIZED VIEW @_direct AS SELECT id, cents FROM @.orders")
    shop.run("CREATE MATERIALIZED VIEW @_of_declared AS SELECT id, cents FROM @_declared")
    expected = {
        ("@_declared", "@.orders"): True,
        ("@_declared", "@.items"): True,
        ("@_declared", "@_direct"): True,
        ("@_of_declared", "@.orders"): True,
        ("@_events", "@.orders"): True,
        (topic, "@.orders"): True,
        (topic, "@.items"): True,
        (topic, "@_declared"): True,
        ("@_declared",): False,
        ("@_declared", "@_declared"): False,
        (topic, topic): False,
        ("@_declared", "@_codes"): False,
        ("@.orders", "@_codes"): False,
        ("@.orders", "@.items", "@_direct"): False,
    }
    assert {relations: is_rejected(shop, *relations) for relations in expected} == expected
    for name in ("TABLE @_declared", "STREAM @_events", "TABLE @_codes"):
        shop.run(f"DROP {name} CASCADE")


def test_change_topics_of_one_database_advance_independently(shop):
    for name, topic in {"orders": "@_a.public.orders", "items": "@_a.sales.items", "other": "@_b.public.orders"}.items():
        declare(shop, name, topic)
    assert is_rejected(shop, "@_orders", "@_items")
    assert not is_rejected(shop, "@_orders", "@_other")


def test_topics_of_one_connector_advance_independently(shop):
    orders, items = (table(shop.name, name, COLUMNS) for name in ("orders", "items"))
    shop.publish(orders, items, CatalogSource("scripted", "postgresql", f"{shop.name}.transaction"))
    assert is_rejected(shop, f'"{orders.topic}"', f'"{items.topic}"')
