"""What a SQL server does when the description of a collation arrives or changes, with a scripted connector."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from odradek.sql import SqlError, connect
from odradek.sql.engines.views.collations import check_collation_keys
from odradek.sql.language.collations.glibc import bundled_keys
from odradek.sql.language.collations.known import id_of, locale_order
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.streams.errors import FatalError
from odradek.testing import Kafka
from tests.registry.registry_server import RegistryServer
from tests.sql.language.collations.descriptions import locale, weights
from tests.sql.runtime.databases.scripted_connect import scripted_connect, table
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = pytest.mark.timeout(300)

LOCALE = "zz_ZZ.utf8"
POSTGRES_TYPES = {"": LOCALE, "name": f"text collate {LOCALE}"}


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with ExitStack() as stack:
        bootstrap = stack.enter_context(Kafka(BROKER_SETTINGS)).bootstrap
        registry, worker = stack.enter_context(RegistryServer(bootstrap)), stack.enter_context(scripted_connect(bootstrap))
        settings = {"ksql.schema.registry.url": registry.url, "ksql.connect.url": worker.url}
        server = stack.enter_context(sql_server(bootstrap, tmp_path_factory.mktemp("sql"), settings))
        sql = stack.enter_context(connect(server.url, dialect="standard"))
        yield SimpleNamespace(worker=worker, server=server, sql=sql)


def follow(platform, source, source_types):
    """Without a description, as in release 0.4."""
    platform.worker.tables[source] = [table(source, "users", {"id": "int", "name": "string"}, source_types=source_types)]
    platform.sql.execute(f"CREATE SOURCE {source} FROM 'postgresql://app@db.example/{source}'")


def describe(platform, source, description):
    platform.worker.publish(source, description)
    # A read declares what the catalog has.
    rows(platform, f"SELECT id FROM {source}.users")


def rows(platform, query):
    return list(platform.sql.execute(query))


def test_released_source_and_its_views_can_be_sorted_once_the_locale_is_described(platform):
    follow(platform, "old", POSTGRES_TYPES)
    platform.sql.execute("CREATE MATERIALIZED VIEW old_names AS SELECT id, name FROM old.users")
    queries = [f"SELECT 'a' < 'B', min(name) FROM {relation}" for relation in ("old.users", "old_names")]
    for query in queries:
        with pytest.raises(SqlError, match="cannot be sorted"):
            rows(platform, query)

    describe(platform, "old", locale(LOCALE, bundled_keys().key))
    assert [rows(platform, query) for query in queries] == [[(True, None)]] * 2
    assert "unchanged" in platform.sql.execute("CREATE SOURCE old FROM 'postgresql://app@db.example/old'").message


def test_released_view_keeps_its_keys_until_it_is_replaced(platform):
    follow(platform, "shop", {"name": "mysql text collate utf8mb4_0900_ai_ci"})
    statement = "CREATE OR REPLACE MATERIALIZED VIEW shop_names AS SELECT count(DISTINCT name) AS n FROM shop.users"
    platform.sql.execute(statement)
    assert "unchanged" in platform.sql.execute(statement).message

    describe(platform, "shop", weights("utf8mb4_0900_ai_ci", {" ": "0209"}))
    assert rows(platform, "SELECT * FROM shop_names") == [(0,)]
    assert "Replacing" in platform.sql.execute(statement).message


def test_changed_order_of_the_source_outdates_only_the_views_that_sort(platform):
    follow(platform, "upgraded", POSTGRES_TYPES)
    describe(platform, "upgraded", locale(LOCALE, bundled_keys().key))
    statement = "CREATE OR REPLACE MATERIALIZED VIEW first_name AS SELECT min(name) AS name, count(*) AS n FROM upgraded.users"
    platform.sql.execute(statement)
    platform.sql.execute("CREATE MATERIALIZED VIEW name_counts AS SELECT upper(name) AS name, count(*) FROM upgraded.users GROUP BY 1")

    describe(platform, "upgraded", locale(LOCALE, bundled_keys().key, "abc"))
    with pytest.raises(SqlError, match=f"the order of the collation {LOCALE} has changed in the database.*CREATE OR REPLACE"):
        rows(platform, "SELECT * FROM first_name")
    assert rows(platform, "SELECT * FROM name_counts") == []
    platform.sql.execute(statement)
    platform.sql.execute("REFRESH MATERIALIZED VIEW first_name")
    assert rows(platform, "SELECT * FROM first_name") == [(None, 0)]


def test_view_is_rejected_with_the_remedy_if_no_locale_matches(platform):
    follow(platform, "odd", POSTGRES_TYPES)
    describe(platform, "odd", locale(LOCALE, str))
    with pytest.raises(SqlError, match=f"Install the locale {LOCALE}"):
        platform.sql.execute("CREATE MATERIALIZED VIEW odd_names AS SELECT id FROM odd.users ORDER BY name LIMIT 3")
    with pytest.raises(SqlError, match=f"Install the locale {LOCALE}"):
        rows(platform, "SELECT 'a' < 'B', count(*) FROM odd.users")
    assert rows(platform, """SELECT id FROM odd.users WHERE name = 'a' ORDER BY name COLLATE "C" """) == []


def test_task_does_not_start_if_a_library_update_has_changed_its_keys(platform, monkeypatch):
    follow(platform, "keyed", POSTGRES_TYPES)
    description = locale(LOCALE, bundled_keys().key, "xyz")
    describe(platform, "keyed", description)
    platform.sql.execute("CREATE MATERIALIZED VIEW keyed_names AS SELECT id FROM keyed.users ORDER BY name LIMIT 3")
    platform.sql.execute("REFRESH MATERIALIZED VIEW keyed_names")
    plan = view_plan_of(platform.server.engine.services.state.catalog.materializing("KEYED_NAMES")).view
    committed = {}
    check_collation_keys(plan, committed)
    check_collation_keys(plan, committed)

    monkeypatch.setattr(locale_order(f"{LOCALE}#{id_of(description)}"), "checksum", 1)
    with pytest.raises(FatalError, match=f"sort keys for the collation {LOCALE} from another version.*create it again"):
        check_collation_keys(plan, committed)
