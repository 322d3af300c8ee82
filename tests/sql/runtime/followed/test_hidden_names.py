"""The names and the catalog of a scripted source, for users who may read only some of its tables."""

import psycopg
import pytest

from odradek.changes.catalog import CatalogProgress, CatalogSequence, CatalogView, SourcePhase
from odradek.changes.structure import SequenceOptions
from odradek.sql.serving.postgres.system_catalog import catalog, catalog_cache, catalog_relations
from tests.access.cluster import acl, login
from tests.sql.runtime.databases.scripted_connect import FAR_FUTURE_MS, table
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(600)

# The hidden name is that of a table, a view or a schema.
STATEMENTS = (
    "SELECT * FROM {}",
    "SELECT * FROM public.{}",
    "SELECT * FROM firm.{}",
    "SELECT * FROM {}.salaries",
    "SELECT * FROM firm_{}.salaries",
    "EXPLAIN SELECT * FROM {}",
    "DESCRIBE {}",
    "DROP TABLE {}",
    "DROP VIEW IF EXISTS {}",
    "INSERT INTO {} VALUES (1)",
    "CREATE INDEX ON {} (id)",
    "CREATE INDEX ON firm.{} (id)",
    "CREATE TEMP VIEW {0} AS SELECT 1 AS n; SELECT * FROM {0}",
    "SET search_path = firm, public; SELECT * FROM {}",
    "SET search_path = {}; SELECT current_schema",
    "SET search_path = firm_{}; SELECT * FROM salaries",
    "SELECT to_regclass('{0}'), to_regclass('firm.{0}'), to_regnamespace('{0}'), to_regnamespace('firm_{0}')",
    "SELECT count(*) FROM pg_class WHERE relname = '{}'",
    "SELECT count(*) FROM pg_namespace WHERE nspname IN ('{0}', 'firm_{0}')",
)


@pytest.fixture(scope="module")
def firm(platform):
    columns = {"id": "int"}
    tables = [table("firm", "orders", columns), table("firm", "hidden_table", columns)]
    tables.append(table("firm", "salaries", columns, schema="hidden_schema"))
    platform.worker.tables["firm"] = tables
    platform.sql.execute("CREATE SOURCE firm FROM 'postgresql://app@127.0.0.1/firm'")
    platform.worker.publish(
        "firm",
        CatalogView("public", "hidden_view", ("public.hidden_table",), definition="SELECT id FROM hidden_table"),
        CatalogSequence("public", SequenceOptions("hidden_sequence", 1, 1, 1, 9, 1, False), ("public.hidden_table",)),
        CatalogSequence("public", SequenceOptions("numbers", 1, 1, 1, 9, 1, False), ("public.orders",)),
        CatalogProgress(SourcePhase.STREAMING, FAR_FUTURE_MS, "0/1", FAR_FUTURE_MS),
    )
    platform.cluster.add_user("bo", acl("bo", "READ", tables[0].topic))
    platform.service.wait_for_acls(platform.cluster)
    with connect(platform, "admin", "firm") as owner:
        wait_until(lambda: len(relations(owner)) == 6)
    return tables


def connect(platform, user, database):
    address = {"host": "127.0.0.1", "port": platform.service.server.postgres_port, "options": "-c TimeZone=UTC"}
    return psycopg.connect(**address, user=user, password=login(user)[1], dbname=database, autocommit=True)


def relations(connection):
    return [name for (name,) in connection.execute("SELECT relname FROM pg_class WHERE relkind <> 'i' ORDER BY 1")]


def responses(connection, name):
    found = {}
    for statement in STATEMENTS:
        try:
            for text in statement.format(name).split("; "):
                cursor = connection.execute(text, prepare=False)
            response = cursor.fetchall() if cursor.description else cursor.statusmessage
        except psycopg.Error as error:
            response = error.sqlstate, error.diag.message_primary, error.diag.message_hint
        found[statement] = str(response).lower().replace(name, "NAME")
        connection.execute("DISCARD ALL")
    return found


@pytest.mark.parametrize(
    ("database", "names"), [("firm", ["hidden_table", "hidden_view", "hidden_schema"]), ("standard", ["hidden_table"])]
)
def test_hidden_name_gets_the_response_of_a_missing_one(platform, firm, database, names):
    with connect(platform, "bo", database) as connection:
        missing = responses(connection, "absent_thing")
        for name in names:
            assert responses(connection, name) == missing, name


def test_later_catalog_queries_do_not_describe_the_schema_again(platform, firm, monkeypatch):
    query = "SELECT attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relname = '{}'"
    monkeypatch.setattr(catalog_cache, "IDLE_S_MAX", 600)
    with connect(platform, "admin", "firm") as connection:
        assert connection.execute(query.format("orders")).fetchall() == [("id",)]
        for module, name in ((catalog, "catalog_rows"), (catalog_relations, "_declared"), (catalog_relations, "SourceRelations")):
            monkeypatch.setattr(module, name, None)
        assert connection.execute(query.format("salaries")).fetchall() == [("id",)]


def test_open_session_lists_what_its_current_acls_allow(platform, firm):
    platform.cluster.add_user("cy", acl("cy", "READ", firm[0].topic), acl("cy", "READ", firm[1].topic))
    platform.service.wait_for_acls(platform.cluster)
    with connect(platform, "cy", "firm") as connection:
        assert relations(connection) == ["hidden_sequence", "hidden_table", "hidden_view", "numbers", "orders"]
        platform.cluster.set_acls("cy", acl("cy", "READ", firm[0].topic))
        platform.service.wait_for_acls(platform.cluster)
        assert relations(connection) == ["numbers", "orders"]
