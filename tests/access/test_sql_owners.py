"""A SQL definition keeps its owner through every edit, until an administrator transfers it."""

import pytest

from odradek.apply.changes import Plan
from odradek.apply.sql import plan_sql
from odradek.sql import connect
from odradek.sql.errors import SqlError
from odradek.web.access.caller import principal_of
from tests.access.cluster import acl, login, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.support.polling import eventually, wait_until

STREAM = "CREATE STREAM {0} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='shop-{0}', VALUE_FORMAT='JSON', PARTITIONS=1);"
VIEW = "CREATE OR REPLACE MATERIALIZED VIEW {0} WITH (KAFKA_TOPIC='shop-{0}') AS SELECT k, SUM(n) AS n FROM {1} WHERE n > {2} GROUP BY k;"
COPY = "CREATE OR REPLACE STREAM {0} WITH (KAFKA_TOPIC='shop-{0}') AS SELECT * FROM {1} WHERE n > {2};"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started:
        add_service_user(started)
        started.add_team("shop")
        started.add_user("heir", acl("heir", "ALL", "shop-*"))
        started.add_team("bank")
        yield started


@pytest.fixture(scope="module")
def sql(cluster, tmp_path_factory):
    with sql_service(cluster, tmp_path_factory.mktemp("sql")) as service:
        service.run("shop", STREAM.format("orders"))
        yield service


@pytest.fixture
def admin(sql):
    with connect(sql.server.url, user=login("admin")) as connection:
        yield connection


def owners(sql, name):
    """The owners of a relation and of the queries that write it."""
    state = sql.server.engine.services.state
    queries = [one.record.owner for one in state.deployments.values() if one.query.sink == name]
    return {principal_of(owner) for owner in (state.source_owners[name], *queries)}


def plan(connection, text, **options):
    found = Plan(checks_permissions=options.pop("checks_permissions", True))
    plan_sql(found, connection, {"a.sql": text}, prefixes=[], prune=False, topics={}, schemas={}, configs={}, **options)
    return found


def apply(connection, text, **options):
    found = plan(connection, text, **options)
    assert not found.problems
    for change in found.changes:
        change.run()
    assert not plan(connection, text, **options).changes
    return [line for change in found.changes for line in change.details if line.startswith("owner")]


def test_edited_view_stops_with_its_owner_until_it_is_transferred(cluster, sql):
    cluster.add_user("leaver", acl("leaver", "ALL", "shop-*"))
    sql.run("leaver", VIEW.format("totals", "orders", 0))
    sql.run("admin", VIEW.format("totals", "orders", 1))
    sql.run("admin", "REFRESH MATERIALIZED VIEW totals;")
    assert owners(sql, "TOTALS") == {"User:leaver"}

    cluster.set_acls("leaver", acl("leaver", "ALL", "shop-totals"))
    eventually(lambda: [one["state"] for one in sql.queries("leaver")], ["ERROR"])
    sql.run("admin", "INSERT INTO orders VALUES ('a', 5);")
    assert "Alter on the cluster" in sql.send("leaver", "ALTER MATERIALIZED VIEW totals OWNER TO admin;").text
    assert "bank, who lacks Read on the topic shop-orders" in sql.send("admin", "ALTER MATERIALIZED VIEW totals OWNER TO bank;").text

    sql.run("admin", "ALTER MATERIALIZED VIEW totals OWNER TO heir;")
    assert owners(sql, "TOTALS") == {"User:heir"}
    eventually(lambda: sql.rows("heir", "SELECT n FROM totals WHERE k='a'"), [[5]])
    sql.wait_for_audit("admin", "TRANSFER", "VIEW", "TOTALS", allowed=True, previous_owner="User:leaver", owner="User:heir")
    sql.wait_for_audit("leaver", "TRANSFER", "STATEMENT", "TOTALS", allowed=False)
    assert "only its owner" in sql.send("leaver", "DROP MATERIALIZED VIEW totals;").text
    sql.run("heir", "DROP MATERIALIZED VIEW totals;")


def test_view_follows_its_input_only_with_the_acls_of_its_owner(cluster, sql):
    cluster.add_user("reader", acl("reader", "ALL", "reader-*"), acl("reader", "READ", "shop-base"))
    sql.run("shop", VIEW.format("base", "orders", 0))
    sql.run("reader", "CREATE MATERIALIZED VIEW above WITH (KAFKA_TOPIC='reader-above') AS SELECT k, n FROM base;")

    sql.run("shop", VIEW.format("base", "orders", 0).replace("shop-base", "shop-moved") + "REFRESH MATERIALIZED VIEW base;")
    wait_until(lambda: "cannot be planned again" in sql.send("reader", "SHOW VIEWS;").text)

    cluster.set_acls("reader", acl("reader", "ALL", "reader-*"), acl("reader", "READ", "shop-*"))
    sql.wait_for_acls(cluster)
    sql.run("reader", "REFRESH MATERIALIZED VIEW above;")
    assert sql.server.engine.services.state.catalog.materializing("ABOVE").plan.topics == ("shop-moved",)
    assert owners(sql, "ABOVE") == {"User:reader"}
    sql.run("admin", "DROP MATERIALIZED VIEW base CASCADE;")


def test_edit_cannot_give_a_query_what_its_owner_may_not_read(sql):
    sql.run("bank", STREAM.format("cards").replace("shop-", "bank-"))
    sql.run("shop", VIEW.format("sums", "orders", 0))
    assert "shop, who lacks Read on the topic bank-cards" in sql.send("admin", VIEW.format("sums", "cards", 0)).text
    sql.run("shop", "DROP MATERIALIZED VIEW sums;")


def test_engine_without_acls_keeps_owners_and_replays_transfers(cluster, sql):
    sql.run("shop", COPY.format("large", "orders", 0) + "CREATE VIEW few AS SELECT k FROM orders;")
    sql.run("admin", "ALTER STREAM large OWNER TO 'User:heir';")
    with connect(settings=cluster.client("sql")) as local:
        local.execute(COPY.format("large", "orders", 9))
        local.execute("CREATE OR REPLACE VIEW few AS SELECT k, n FROM orders;")
        local.execute(STREAM.format("unowned"))
        with pytest.raises(SqlError, match="--kafka-acls"):
            local.execute("ALTER STREAM large OWNER TO shop;")
    sql.run(
        "admin", "CREATE OR REPLACE STREAM unowned (k STRING KEY, n INT, m INT) WITH (KAFKA_TOPIC='shop-unowned', VALUE_FORMAT='JSON');"
    )
    assert [owners(sql, name) for name in ("LARGE", "FEW", "UNOWNED")] == [{"User:heir"}, {"User:shop"}, {None}]
    sql.run("heir", "DROP STREAM large;")


def test_session_states_the_owner_of_new_definitions_only(sql, admin):
    admin.execute("SET 'ksql.owner' = 'heir';")
    admin.execute(STREAM.format("gift"))
    sql.wait_for_audit("admin", "ASSIGN", "STREAM", "GIFT", allowed=True, owner="User:heir")
    with pytest.raises(SqlError, match="ORDERS belongs to shop"):
        admin.execute(STREAM.format("orders").replace("CREATE", "CREATE OR REPLACE"))
    assert "Alter on the cluster" in sql.send("shop", "SET 'ksql.owner' = 'admin';" + COPY.format("stolen", "orders", 0)).text


def test_insert_query_has_its_own_owner(sql, admin):
    sql.run("shop", STREAM.format("merged"))
    sql.run("heir", "INSERT INTO merged WITH (QUERY_ID='MERGING') SELECT * FROM orders;")
    sql.run("admin", "ALTER STREAM merged OWNER TO admin;")
    assert owners(sql, "MERGED") == {"User:admin", "User:heir"}
    assert sql.send("admin", COPY.format("merged", "orders", 0)).status_code == 400
    (transfer,) = plan(admin, "INSERT INTO merged WITH (QUERY_ID='MERGING') SELECT * FROM orders;", owner="User:shop").changes
    assert transfer.subject in {use["user"] for use in sql.http.get("/v1/usage", auth=login("admin")).json()["uses"]}
    transfer.run()
    assert owners(sql, "MERGED") == {"User:admin", "User:shop"}
    sql.run("shop", "TERMINATE merging;")


def test_folder_keeps_states_and_exports_owners(sql, admin):
    source = STREAM.format("events") + "CREATE TYPE money AS INT;"
    assert apply(admin, source, owner="User:shop") == ["owner: User:shop"] * 2
    # Both definitions are dropped and created again.
    source = source.replace("n INT", "n BIGINT").replace("AS INT", "AS BIGINT")
    assert apply(admin, source) == []
    assert owners(sql, "EVENTS") == {"User:shop"}
    assert principal_of(sql.server.engine.services.state.type_owners["MONEY"]) == "User:shop"

    assert apply(admin, "SET 'ksql.owner' = 'heir';" + source, owner="User:shop") == ["owner: User:shop -> User:heir"] * 2
    exported = admin.backend.export_folder().files
    assert all("SET 'ksql.owner' = 'User:heir';" in exported[name].splitlines() for name in ("sql/events.sql", "sql/money.sql"))


def test_folder_checks_the_owners_acls_unless_it_adds_acls(admin):
    text = COPY.format("later", "orders", 0)
    assert "bank, who lacks" in plan(admin, text, owner="User:bank").problems[0].what
    assert not plan(admin, text, owner="User:bank", checks_permissions=False).problems
