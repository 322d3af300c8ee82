"""Schemas, tables and views whose names differ only in case never stand for each other. A table's last column shows which it is."""

from contextlib import contextmanager

import psycopg
import pytest

from odradek.changes.catalog import CatalogView
from odradek.sql import SqlError
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import URL
from tests.sql.runtime.databases.test_source_statements import platform as platform
from tests.sql.runtime.databases.test_source_statements import shop as shop

pytestmark = pytest.mark.timeout(300)

MYSQL_URL = "mysql://app:s3cret@db.example/public"
BOTH_ORDERS = pytest.mark.parametrize("step", [1, -1], ids=["lower case first", "lower case last"])


def follow(shop, url, marks):
    """`marks` has the last column of each SCHEMA.TABLE, in the order of creation."""
    shop.worker.tables[shop.name] = []
    shop.run(f"CREATE SOURCE @ FROM '{url}'")
    for collection, mark in marks:
        schema, name = collection.split(".")
        shop.publish(table(shop.name, name, {"id": "int", mark: "int"}, schema=schema))
        with pytest.raises(SqlError):
            # This declares the table.
            shop.run("SELECT * FROM @.absent")


@contextmanager
def session(shop, database, options=""):
    port = shop.servers[0].postgres_port
    options += " -c TimeZone=UTC"
    with psycopg.connect(host="127.0.0.1", port=port, user="me", dbname=database, options=options, autocommit=True) as connection:
        yield connection


def origins(connection, names, query="SELECT * FROM {}"):
    def origin(name):
        try:
            return connection.execute(query.format(name)).description[-1].name
        except psycopg.InternalError:
            raise
        except psycopg.Error:
            return None

    return {name: origin(name) for name in names}


def check(connection, expected):
    # A lookup takes another route, and its repetition reuses the plan.
    for query in ("SELECT * FROM {}", "SELECT * FROM {} WHERE id = 1", "SELECT * FROM {} WHERE id = 1"):
        assert origins(connection, expected, query) == expected


@BOTH_ORDERS
def test_schemas(shop, step):
    marks = {"arch.orders": "lower", "Arch.orders": "mixed", "ARCH.orders": "upper", "Arch.years": "years", "Solo.orders": "solo"}
    follow(shop, URL, list((marks | {"Public.orders": "capital", "public.orders": "plain"}).items())[::step])
    with session(shop, shop.name) as connection:
        check(connection, {"arch.orders": "lower", "Arch.orders": "lower", "ARCH.orders": "lower", '"arch".orders': "lower"})
        check(connection, {'"Arch".orders': "mixed", '"ARCH".orders': "upper", '"aRch".orders': None, "solo.orders": "solo"})
        check(connection, {'"Arch".years': "years", "arch.years": None, '"ARCH".years': None})
        check(connection, {'"Public".orders': "capital", "Public.orders": "plain", "orders": "plain"})
        for path, mark in {"arch": "lower", "Arch": "lower", '"Arch"': "mixed", "'Arch'": "mixed", '"ARCH", arch': "upper"}.items():
            connection.execute(f"SET search_path = {path}")
            check(connection, {"orders": mark, "years": "years" if mark == "mixed" else None})
        assert connection.execute("SELECT current_schema, current_setting('search_path')").fetchall() == [("ARCH", '"ARCH", arch')]
        for name, mark in {"arch.orders": "lower", "Arch.orders": "lower", '"Arch".orders': "mixed", '"ARCH".orders': "upper"}.items():
            last_column = f"SELECT attname FROM pg_attribute WHERE attrelid = '{name}'::regclass AND attnum = 2"
            assert connection.execute(last_column).fetchall() == [(mark,)]

    lower, mixed = f"{shop.name}_arch", f'"{shop.name}_Arch"'
    with session(shop, "standard") as connection:
        check(connection, {f"{lower}.orders": "lower", f"{mixed}.orders": "mixed", f"{lower}.years": None})
        check(connection, {f"{shop.name}_solo.orders": "solo"})
        for path, mark in {lower: "lower", mixed: "mixed"}.items():
            connection.execute(f"SET search_path = {path}, public")
            connection.execute(f"CREATE TEMPORARY VIEW of_{mark} AS SELECT * FROM orders")
            check(connection, {"orders": mark, f"of_{mark}": mark})
    for statement in ("CREATE VIEW @_v AS SELECT * FROM", "CREATE MATERIALIZED VIEW @_v AS SELECT * FROM", "CREATE INDEX ON"):
        with pytest.raises(SqlError, match="does not exist"):
            shop.run(f"{statement} @_arch.years {'(years)' * statement.endswith('ON')}")


@BOTH_ORDERS
def test_tables(shop, step):
    marks = {"public.orders": "lower", "public.Orders": "mixed", "public.Items": "first", "later.items": "second", "public.Solo": "solo"}
    follow(shop, URL, list(marks.items())[::step])
    for database, prefix in ((shop.name, ""), (shop.name, "public."), ("standard", f"{shop.name}.")):
        with session(shop, database) as connection:
            expected = {"orders": "lower", "Orders": "lower", "ORDERS": "lower", '"Orders"': "mixed", '"oRders"': None, "solo": "solo"}
            check(connection, {prefix + name: mark for name, mark in expected.items()})
    with session(shop, shop.name, "-c search_path=public,later") as connection:
        check(connection, {"items": "second", '"Items"': "first"})


@BOTH_ORDERS
def test_a_table_in_capitals_is_not_taken_for_the_one_in_lower_case(shop, step):
    follow(shop, URL, [("public.orders", "lower"), ("public.ORDERS", "upper")][::step])
    for database, prefix in ((shop.name, ""), ("standard", f"{shop.name}.")):
        with session(shop, database) as connection:
            check(connection, {f"{prefix}orders": "lower" if step == 1 else None, f'{prefix}"ORDERS"': None})


@BOTH_ORDERS
def test_a_name_without_quotes_is_not_folded_to_another_table_of_mysql(shop, step):
    follow(shop, MYSQL_URL, [("public.orders", "lower"), ("public.Orders", "mixed"), ("public.Solo", "solo")][::step])
    for database, prefix in ((shop.name, ""), ("standard", f"{shop.name}.")):
        with session(shop, database) as connection:
            expected = {"orders": "lower", "Orders": None, '"Orders"': "mixed", "Solo": "solo", "solo": "solo"}
            check(connection, {prefix + name: mark for name, mark in expected.items()})
    with pytest.raises(SqlError, match="is ambiguous"):
        shop.run("CREATE MATERIALIZED VIEW @_v AS SELECT * FROM @.Orders")
    with pytest.raises(SqlError, match="is ambiguous"):
        shop.run("CREATE SINK @_copy FROM @.Orders INTO 'postgresql://app@127.0.0.1/copy'")


def test_views_of_the_database(shop):
    follow(shop, URL, [("arch.orders", "lower"), ("Arch.orders", "mixed")])
    both = ("Arch.orders", "arch.orders")
    shop.publish(
        CatalogView("Arch", "recent", both[:1], definition='SELECT * FROM "Arch".orders'),
        CatalogView("public", "pairs", both, definition='SELECT a.id, b.* FROM "Arch".orders a, arch.orders b'),
        CatalogView("public", "Pairs", both, definition='SELECT a.id, b.* FROM arch.orders a, "Arch".orders b'),
    )
    with session(shop, shop.name) as connection:
        expected = {'"Arch".recent': "mixed", "arch.recent": None, "pairs": "lower", '"Pairs"': "mixed", '"pAirs"': None}
        origins(connection, ["arch.orders"])
        assert origins(connection, expected) == expected


def test_a_schema_whose_name_needs_quotes(shop):
    follow(shop, URL, [("old-data.orders", "lower"), ("Old-Data.orders", "mixed")])
    shop.publish(CatalogView("old-data", "recent", ("old-data.orders",), definition='SELECT * FROM "old-data".orders'))
    with session(shop, shop.name) as connection:
        check(connection, {'"old-data".orders': "lower", '"Old-Data".orders': "mixed", '"old-data".recent': "lower"})


def test_a_table_in_another_case_is_not_taken_for_a_stream(shop):
    follow(shop, URL, [(f"public.{shop.name}_Solo", "solo")])
    shop.run("CREATE STREAM @_solo (id INT) WITH (KAFKA_TOPIC = '@_solo', FORMAT = 'JSON', PARTITIONS = 1)")
    with pytest.raises(SqlError, match="does not exist"):
        shop.run("CREATE STREAM @_copy AS SELECT * FROM @.@_solo EMIT CHANGES")
