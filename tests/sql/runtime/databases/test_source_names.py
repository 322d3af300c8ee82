"""The schema `archive` of `shop` and the source `shop_archive` never stand for each other. A table's column shows its source."""

import psycopg
import pytest

from odradek.sql import SqlError
from tests.sql.runtime.databases.scripted_connect import table
from tests.sql.runtime.databases.test_source_statements import URL
from tests.sql.runtime.databases.test_source_statements import platform as platform
from tests.sql.runtime.databases.test_source_statements import shop as shop
from tests.support.polling import eventually

pytestmark = pytest.mark.timeout(300)


def archived(shop):
    return table(shop.name, "orders", {"id": "int", "of_shop": "int"}, schema="archive")


def create_rival(shop):
    name = f"{shop.name}_archive"
    shop.worker.tables[name] = [table(name, table_name, {"id": "int", "of_rival": "int"}) for table_name in ("orders", "years")]
    shop.run(f"CREATE SOURCE {name} FROM '{URL}'")
    return name


def origin(platform, database, name):
    port = platform.servers[0].postgres_port
    with psycopg.connect(host="127.0.0.1", port=port, user="me", dbname=database, options="-c TimeZone=UTC") as connection:
        try:
            return connection.execute(f"SELECT * FROM {name}").description[-1].name
        except psycopg.Error:
            return None


def test_a_source_cannot_take_the_name_of_a_schema(shop):
    shop.create(archived(shop))
    with pytest.raises(SqlError, match="already means a schema of another source"):
        create_rival(shop)


def test_a_later_schema_gets_its_own_name(shop, platform):
    shop.create()
    rival = create_rival(shop)
    eventually(lambda: origin(platform, rival, "orders"), "of_rival")
    assert origin(platform, shop.name, "archive.orders") is None

    shop.publish(archived(shop))
    eventually(lambda: origin(platform, shop.name, "archive.orders"), "of_shop")
    assert origin(platform, shop.name, "archive.years") is None
    assert origin(platform, rival, "orders") == origin(platform, "standard", f"{rival}.orders") == "of_rival"

    shop.run(f"DROP SOURCE {rival}")
    shop.run(f"CREATE OR REPLACE SOURCE @ FROM '{URL}' WITH (STALENESS_LIMIT = '1 MINUTE')")
    assert origin(platform, "standard", f"{rival}_2.orders") == origin(platform, shop.name, "archive.orders") == "of_shop"


def test_a_name_that_sources_of_an_earlier_release_share_is_an_error_until_one_is_dropped(shop, platform, monkeypatch):
    monkeypatch.setattr("odradek.sql.runtime.server.writer.check_source_name", lambda name, catalog: None)
    shop.create(archived(shop))
    rival = create_rival(shop)
    eventually(lambda: origin(platform, rival, "years"), "of_rival")
    assert origin(platform, rival, "orders") is origin(platform, "standard", f"{rival}.orders") is None
    assert origin(platform, shop.name, "archive.years") is None

    shop.run("DROP SOURCE @ ")
    eventually(lambda: origin(platform, rival, "orders"), "of_rival")
    shop.run(f"DROP SOURCE {rival}")
