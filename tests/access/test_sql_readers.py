"""Another user's views and queries do not block an owner's DROP or replacement. They fail with the reason instead."""

import psycopg
import pytest

from odradek.security.acl import ResourceKind
from odradek.sql.language.dialect import DIALECT_SETTING
from tests.access.cluster import acl, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.support.polling import wait_until

STREAM = "CREATE STREAM {0} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='shop-{0}', VALUE_FORMAT='JSON', PARTITIONS=1);"


def view(user, name, query):
    return f"CREATE OR REPLACE MATERIALIZED VIEW {name} WITH (KAFKA_TOPIC='{user}-{name}') AS {query};"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started:
        add_service_user(started)
        started.add_team("shop")
        started.add_user(
            "bank", acl("bank", "READ", "shop-*"), acl("bank", "ALL", "bank-*"), acl("bank", "ALL", "bank-*", ResourceKind.GROUP)
        )
        yield started


@pytest.fixture(scope="module")
def sql(cluster, tmp_path_factory):
    with sql_service(cluster, tmp_path_factory.mktemp("sql")) as service:
        yield service


def read(sql, user, name):
    with sql.postgres(user) as connection:
        connection.execute(f"SET '{DIALECT_SETTING}' = 'standard'")
        return connection.execute(f"SELECT * FROM {name}").fetchall()


def failed_queries(sql):
    return {query["sinks"][0] for query in sql.queries("bank") if query["state"] == "ERROR"}


@pytest.mark.parametrize("suffix", ["", "CASCADE"])
def test_readers_fail_after_a_drop_and_recover_when_they_are_created_again(sql, suffix):
    total = view("shop", "total", "SELECT k, SUM(n) AS n FROM orders GROUP BY k")
    copy = view("bank", "copied", "SELECT k, n FROM total")
    plain = "CREATE OR REPLACE VIEW plain AS SELECT n FROM total"
    sql.run("shop", STREAM.format("orders") + total + "INSERT INTO orders VALUES ('a', 1);")
    sql.run("bank", copy + "CREATE STREAM declared (n INT) WITH (KAFKA_TOPIC='shop-total', VALUE_FORMAT='JSON');")
    with sql.postgres("bank") as connection:
        connection.execute(f"SET '{DIALECT_SETTING}' = 'standard'")
        connection.execute(plain)
    assert sql.send("bank", "DROP MATERIALIZED VIEW total CASCADE;").is_error
    assert "DECLARED" in sql.send("admin", "DROP MATERIALIZED VIEW total;").text

    response = sql.send("shop", f"DROP MATERIALIZED VIEW total {suffix};")

    assert response.status_code == 200, response.text
    assert "other users" in response.text
    assert failed_queries(sql) == {"COPIED"}
    sql.run("shop", total)
    for name in ("plain", "copied"):
        with pytest.raises(psycopg.Error, match="it reads total, which its owner has dropped"):
            read(sql, "bank", name)
    assert "Drop it" in sql.send("bank", copy).text
    sql.run("bank", "SHOW VIEWS; DESCRIBE copied EXTENDED; DESCRIBE plain; SHOW QUERIES EXTENDED;")

    sql.run("bank", "DROP MATERIALIZED VIEW copied;" + copy + "REFRESH MATERIALIZED VIEW copied;")
    with sql.postgres("bank") as connection:
        connection.execute(f"SET '{DIALECT_SETTING}' = 'standard'")
        connection.execute(plain)
    assert (read(sql, "bank", "plain"), read(sql, "bank", "copied")) == ([(1,)], [("a", 1)])
    sql.run("bank", "DROP MATERIALIZED VIEW copied; DROP VIEW plain; DROP STREAM declared;")
    sql.run("shop", "DROP STREAM orders DELETE TOPIC CASCADE;")


def test_removed_column_stops_only_the_readers_that_use_it(cluster, sql, tmp_path):
    sql.run("shop", STREAM.format("sales") + view("shop", "sums", "SELECT k, SUM(n) AS n, COUNT(*) AS c FROM sales GROUP BY k"))
    sql.run("bank", view("bank", "counts", "SELECT k, c FROM sums") + view("bank", "amounts", "SELECT k, n FROM sums"))
    sql.run("bank", "CREATE STREAM large WITH (KAFKA_TOPIC='bank-large') AS SELECT * FROM sales WHERE n > 1;")

    sql.run("shop", view("shop", "sums", "SELECT k, SUM(n) AS n FROM sales GROUP BY k") + "REFRESH MATERIALIZED VIEW sums;")

    assert failed_queries(sql) == {"COUNTS"}
    sql.run("shop", "INSERT INTO sales VALUES ('a', 2);")
    wait_until(lambda: read(sql, "bank", "amounts") == [("a", 2)])
    with pytest.raises(psycopg.Error, match="it reads sums, which its owner has changed"):
        read(sql, "bank", "counts")

    sql.run("shop", "DROP STREAM sales CASCADE;")
    with sql_service(cluster, tmp_path) as replaying:
        assert failed_queries(replaying) == {"COUNTS", "AMOUNTS", "LARGE"}
    sql.run("bank", "DROP MATERIALIZED VIEW counts; DROP MATERIALIZED VIEW amounts; DROP STREAM large;")


@pytest.mark.parametrize("suffix", ["", "CASCADE"])
def test_reader_is_denied_a_drop_instead_of_being_advised_to_drop_the_dependents(sql, suffix):
    sql.run("shop", STREAM.format("visits") + view("shop", "daily", "SELECT k, COUNT(*) AS c FROM visits GROUP BY k"))

    response = sql.send("bank", f"DROP STREAM visits {suffix};")

    sql.run("shop", "DROP STREAM visits DELETE TOPIC CASCADE;")
    assert "may not change the stream VISITS: only its owner" in response.text


@pytest.mark.parametrize("verb", ["EXPLAIN", "PAUSE", "RESUME"])
def test_reader_of_a_view_is_denied_its_query_instead_of_told_that_it_does_not_exist(sql, verb):
    sql.run("admin", "CREATE STREAM IF NOT EXISTS hidden (n INT) WITH (KAFKA_TOPIC='hidden', VALUE_FORMAT='JSON', PARTITIONS=1);")
    sql.run("admin", view("shop", "shown", "SELECT SUM(n) AS n FROM hidden"))

    response = sql.send("bank", f"{verb} shown;")

    assert response.status_code == 403
    assert "the query of the view" in response.text
    assert "hidden" not in response.text.lower()
