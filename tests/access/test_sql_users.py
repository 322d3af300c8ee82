"""Owners, revocation, limits and secrets on SQL servers with several users."""

import json
import threading

import psycopg
import pytest
from confluent_kafka import Producer

from odradek.base.errors import OdradekError
from odradek.sql import subscribe
from odradek.sql.errors import SqlError
from odradek.sql.language.functions import limits
from odradek.sql.runtime.running.peers import KEY_HEADER
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.web.access import kafka_access
from odradek.web.login import password_hash
from tests.access.cluster import acl, login, secured_cluster, token
from tests.access.sql_service import add_service_user, sql_service
from tests.sql.serving.subscriptions.support import next_batch
from tests.support.polling import TIMEOUT_S, eventually, wait_until
from tests.support.sql_server import sql_server

LIMITS = {
    "ksql.query.adhoc.max.concurrent": 2,
    "ksql.query.user.max.percent": 2,
    "ksql.query.persistent.active.limit": 50,
    "ksql.postgres.max.connections": 100,
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started, pytest.MonkeyPatch.context() as patch:
        patch.setattr(kafka_access, "VERIFY_S", 2)
        add_service_user(started)
        yield started


@pytest.fixture(scope="module")
def sql(cluster, tmp_path_factory):
    with sql_service(cluster, tmp_path_factory.mktemp("sql"), LIMITS) as service:
        yield service


def declare(sql, user, name):
    sql.run(user, f"CREATE STREAM {name} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{name}-in', VALUE_FORMAT='JSON', PARTITIONS=2)")
    sql.run(user, f"INSERT INTO {name} VALUES ('a', 1)")


def add_team(cluster, sql, name):
    cluster.add_team(name)
    declare(sql, name, name)


def write_users(path, **operations):
    users = [
        {"username": one, "algorithm": "sha256", "salt": "s", "password_hash": password_hash(login(one)[1], "s", "sha256")}
        for one in operations
    ]
    permissions = [{"username": name, "operation": one, "resource": ".*"} for name, one in operations.items()]
    path.write_text(json.dumps({"users": users, "permissions": permissions}))
    return path


def test_a_view_is_suspended_without_its_owners_acls_and_loses_nothing(cluster, sql, tmp_path):
    add_team(cluster, sql, "payments")
    cluster.add_user("guest", acl("guest", "READ", "payments-totals"))
    create, lookup = (
        "CREATE MATERIALIZED VIEW totals {} AS SELECT k, SUM(n) AS n FROM payments GROUP BY k",
        "SELECT n FROM totals WHERE k='a'",
    )
    clause = "WITH (KAFKA_TOPIC='payments-totals')"
    assert clause in sql.send("payments", create.format("")).json()["message"]
    sql.run("payments", create.format(clause))
    eventually(lambda: sql.rows("guest", lookup), [[1]])
    (listed,) = sql.send("guest", "SHOW MATERIALIZED VIEWS").json()[0]["views"]
    assert [listed[key] for key in ("name", "sourceTopics", "lag", "cpuSeconds", "stateBytes")] == ["TOTALS", [], None, None, None]
    assert "one user's share" in sql.send("payments", "CREATE STREAM c WITH (KAFKA_TOPIC='payments-c') AS SELECT * FROM payments").text

    cluster.set_acls("payments", acl("payments", "ALL", "payments-totals"))
    eventually(lambda: [(one["state"], one["owner"]) for one in sql.queries("payments")], [("ERROR", "User:payments")])
    sql.run("admin", "INSERT INTO payments VALUES ('a', 2)")
    # A server that replays the commands finds the owner too, and the servers authenticate to each other.
    with sql_service(cluster, tmp_path) as second:
        eventually(lambda: second.queries("payments")[0]["statusCount"], {"ERROR": 2})
        assert [one.rows("guest", lookup) for one in (sql, second)] == [[[1]], [[1]]]
    assert "lacks Read on the topic payments-in" in sql.send("payments", lookup).headers["x-odradek-warning"]
    assert "is not running" in sql.send("guest", lookup).headers["x-odradek-warning"]
    assert "payments-in" not in sql.send("guest", "REFRESH MATERIALIZED VIEW totals").json()["message"]
    assert sql.http.get("/readyz").status_code == 200

    with sql_service(cluster, tmp_path, users=write_users(tmp_path / "users.json", ops="Write")) as without_acls:
        wait_until(lambda: "only a server with --kafka-acls" in without_acls.send("ops", "SHOW QUERIES").text)

    cluster.set_acls("payments", acl("payments", "ALL", "payments-*"))
    eventually(lambda: sql.rows("guest", lookup), [[3]])
    cluster.delete_user("payments")
    wait_until(lambda: "its owner payments was deleted" in sql.send("admin", "SHOW QUERIES").text)
    sql.run("admin", "DROP MATERIALIZED VIEW totals DELETE TOPIC")
    sql.wait_for_audit("payments", "CREATE", "VIEW", "TOTALS", allowed=True)
    sql.wait_for_audit("payments", "READ", "TOPIC", "payments-in", allowed=False)
    sql.wait_for_audit("guest", "READ", "TOPIC", "payments-totals", allowed=True)
    sql.wait_for_audit("admin", "DELETE", "TOPIC", "payments-totals", allowed=True)


@pytest.mark.parametrize(("team", "kind"), [("heavy", "TABLE"), ("heavier", "MATERIALIZED VIEW")])
def test_a_busy_persistent_query_does_not_block_other_users(cluster, sql, monkeypatch, team, kind):
    add_team(cluster, sql, team)
    add_team(cluster, sql, other := f"not{team}")
    is_busy, may_finish, lookup = threading.Event(), threading.Event(), f"SELECT n FROM {team}_sums WHERE k = 'b'"
    threads = "SET 'ksql.streams.num.stream.threads' = '2'"
    query = f"SELECT k, SUM(REDUCE(ARRAY[n], 0, (a, b) => a + b)) AS n FROM {team} GROUP BY k"
    sql.run(team, f"{threads}; CREATE {kind} {team}_sums WITH (KAFKA_TOPIC='{team}-sums') AS {query}")
    # The workers of a view share its time slices instead.
    if kind == "TABLE":
        wait_until(lambda: "num.stream.threads has no effect" in sql.send(team, "SHOW QUERIES").text)
    sql.run(team, f"INSERT INTO {team} VALUES ('b', 1)")
    eventually(lambda: sql.rows(team, lookup), [[1]])

    monkeypatch.setattr(limits, "spend", lambda _: (is_busy.set(), may_finish.wait()))
    try:
        sql.run(team, f"INSERT INTO {team} VALUES ('b', 2)")
        assert is_busy.wait(TIMEOUT_S)
        assert (sql.queries(other), sql.rows(other, f"SELECT n FROM {other}")) == ([], [[1]])
    finally:
        may_finish.set()
    eventually(lambda: sql.rows(team, lookup), [[3]])
    cluster.set_acls(team, acl(team, "ALL", f"{team}-sums"))
    eventually(lambda: [one["state"] for one in sql.queries(team)], ["ERROR"])
    sql.run(team, f"DROP {kind} {team}_sums DELETE TOPIC")
    wait_until(lambda: "odradek streams worker" not in {one.name for one in threading.enumerate()})


def test_open_queries_end_with_their_acl_and_connections_with_their_password(cluster, sql):
    add_team(cluster, sql, "sales")
    sql.run("sales", "INSERT INTO sales VALUES ('a', 2)")
    push = sql.http.stream("POST", "/query-stream", json={"sql": "SELECT * FROM sales EMIT CHANGES"}, auth=login("sales"))
    with push as response, sql.postgres("sales") as connection:
        connection.execute("DECLARE c CURSOR WITH HOLD FOR SELECT * FROM sales; FETCH 1 FROM c")
        cluster.set_acls("sales")
        assert json.loads(list(response.iter_lines())[-1])["error_code"] == 40300
        eventually(lambda: sql.queries("sales"), [])
        with pytest.raises(psycopg.errors.InsufficientPrivilege, match="needs Read"):
            connection.execute("FETCH 1 FROM c")

        cluster.admin.users.set_password("sales", "changed")
        with pytest.raises(psycopg.OperationalError):
            list(connection.notifies(timeout=90))
    assert sql.send("sales", "SHOW STREAMS").status_code == 401
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        sql.postgres("sales")
    sql.wait_for_audit("ANONYMOUS", "AUTHENTICATE", "USER", "sales", allowed=False)


def test_cached_columns_need_the_read_acl(cluster, sql, monkeypatch):
    monkeypatch.setattr("odradek.sql.engines.adhoc.cached_scan.STATE_OFFSETS_MIN", 1)
    add_team(cluster, sql, "cached")
    queries = ["SELECT SUM(n) FROM cached", "SELECT SUM(n) FROM `cached-in`"]
    assert [sql.rows("cached", query) for query in queries] == [[[1]], [[1]]]
    # From here on, a query fails unless it uses only the cache.
    monkeypatch.delattr("odradek.sql.engines.adhoc.cached_scan.chunks_of")
    assert [sql.rows("cached", query) for query in queries] == [[[1]], [[1]]]

    cluster.set_acls("cached", acl("cached", "DESCRIBE", "cached-in"))

    eventually(lambda: [sql.send("cached", query).status_code for query in queries], [403, 403])
    assert [sql.rows("admin", query) for query in queries] == [[[1]], [[1]]]


def test_a_token_has_the_permissions_of_its_principal(cluster, sql):
    add_team(cluster, sql, "robots")
    response = sql.http.post("/ksql", json={"ksql": "SHOW STREAMS"}, headers={"Authorization": f"Bearer {token('robots')}"})

    assert [one["name"] for one in response.json()[0]["streams"]] == ["ROBOTS"]
    with sql.postgres("admin", token("robots")) as connection:
        assert connection.execute("SELECT n FROM robots").fetchall() == [(1,)]
        with pytest.raises(psycopg.errors.UndefinedTable, match="only with an ACL"):
            connection.execute("SELECT * FROM KSQL_PROCESSING_LOG")
    sql.wait_for_audit("robots", "DESCRIBE", "STREAM", "KSQL_PROCESSING_LOG", allowed=False)


def test_idle_cursors_and_connections_use_only_their_users_share(cluster, sql):
    add_team(cluster, sql, "idle")
    add_team(cluster, sql, "busy")
    with sql.postgres("idle") as connection, sql.postgres("idle"):
        with pytest.raises(psycopg.OperationalError, match="too many connections for user"):
            sql.postgres("idle")
        connection.execute("DECLARE c CURSOR WITH HOLD FOR SELECT COUNT(*) FROM idle")
        assert [sql.send(user, f"SELECT COUNT(*) FROM {user}").status_code for user in ("idle", "busy")] == [200, 200]
        (cursor,) = sql.queries("idle")
        assert (sql.queries("busy"), sql.send("busy", f"TERMINATE {cursor['id']}").status_code) == ([], 403)

        sql.run("idle", f"TERMINATE {cursor['id']}")
        with pytest.raises(psycopg.Error, match="cancelled"):
            connection.execute("FETCH c")


def test_users_see_and_signal_only_their_own_sessions(cluster, sql):
    add_team(cluster, sql, "north")
    add_team(cluster, sql, "south")
    users = "SELECT DISTINCT usename FROM pg_stat_activity WHERE usename IN ('north', 'south') AND datname IS NOT NULL ORDER BY 1"
    with sql.postgres("north") as north, sql.postgres("south") as south, sql.postgres("admin") as admin:
        assert [connection.execute(users).fetchall() for connection in (north, admin)] == [[("north",)], [("north",), ("south",)]]
        for function in ("pg_cancel_backend", "pg_terminate_backend"):
            with pytest.raises(psycopg.errors.InsufficientPrivilege, match="of another user"):
                north.execute(f"SELECT {function}({south.info.backend_pid})")
        sql.wait_for_audit("north", "TERMINATE", "SESSION", str(south.info.backend_pid), allowed=False)

        assert admin.execute("SELECT pg_terminate_backend(%s)", [south.info.backend_pid]).fetchone() == (True,)
        eventually(lambda: admin.execute(users).fetchall(), [("north",)])


def test_a_hidden_stream_cannot_take_the_place_of_a_topic(cluster, sql):
    add_team(cluster, sql, "first")
    add_team(cluster, sql, "other")
    sql.run(
        "other", "CREATE STREAM `first-in` (n INT) WITH (KAFKA_TOPIC='other-in', VALUE_FORMAT='JSON'); INSERT INTO other (n) VALUES (7)"
    )

    assert sql.rows("first", "SELECT n FROM `first-in`") == [[1]]
    response = sql.send("first", "CREATE MATERIALIZED VIEW `first-view` AS SELECT SUM(n) AS n FROM `first-in`")
    assert (response.status_code, "other-in" in response.text) == (403, False)


def test_a_read_only_user_gets_no_secrets_and_ends_no_query_of_another(cluster, tmp_path):
    settings = cluster.client("service") | {"ksql.service.id": "file_", "ksql.connect.basic.auth.user.info": "a:hunter2"}
    with sql_service(cluster, tmp_path, settings, write_users(tmp_path / "users.json", writer="Write", reader="Read")) as sql:
        sql.run("writer", "CREATE STREAM raw (v STRING) WITH (KAFKA_TOPIC='any-name', VALUE_FORMAT='KAFKA', PARTITIONS=1)")
        producer = Producer(cluster.client("admin"))
        producer.produce("any-name", json.dumps({"properties": {"connector.class": "c", "password": "hunter2"}}), "connector-db")
        assert producer.flush(60) == 0
        sql.run("writer", "CREATE MATERIALIZED VIEW copied AS SELECT v, CAST(v AS INT) AS n FROM raw; REFRESH MATERIALIZED VIEW copied")
        assert "hunter2" in sql.send("writer", "SELECT * FROM copied").text
        names = ("raw", "raw EMIT CHANGES", "`ANY-NAME`", "copied", "KSQL_PROCESSING_LOG", "`_confluent-ksql-file__command_topic`")
        for text in (*(f"SELECT * FROM {name} LIMIT 1" for name in names), "PRINT 'COPIED' FROM BEGINNING LIMIT 1", "DROP STREAM raw"):
            assert sql.send("reader", text).status_code == 403, text
        described = str(sql.run("reader", "SHOW PROPERTIES; SHOW QUERIES EXTENDED; DESCRIBE copied EXTENDED;"))
        assert ("hunter2" in described, "service-password" in described) == (False, False)
        sql.wait_for_audit("reader", "DROP STREAM", "STATEMENT", "RAW", allowed=False)

        with sql.postgres("writer") as connection:
            connection.execute("DECLARE c CURSOR WITH HOLD FOR SELECT * FROM raw EMIT CHANGES")
            body = {"queryId": sql.queries("reader")[-1]["id"]}
            assert [sql.http.post("/close-query", json=body, auth=login(one)).status_code for one in ("reader", "writer")] == [403, 200]


def test_servers_work_together_while_their_users_files_differ(cluster, tmp_path):
    settings = cluster.client("service") | {"ksql.service.id": "pair_"}
    files = [write_users(tmp_path / f"{name}.json", writer="Write") for name in "ab"]
    with sql_service(cluster, tmp_path / "a", settings, files[0]) as one, sql_service(cluster, tmp_path / "b", settings, files[1]) as two:
        declare(one, "writer", "pair")
        one.run("writer", "CREATE TABLE sums AS SELECT k, SUM(n) AS n FROM pair GROUP BY k")
        peers = two.server.engine.parts.peers

        write_users(files[0], writer="Write", reader="Read")
        eventually(lambda: one.send("reader", "SHOW STREAMS").status_code, 200)
        for sql, user in ((one, "reader"), (two, "writer")):
            eventually(lambda sql=sql, user=user: sql.queries(user)[0]["statusCount"], {"RUNNING": 2})
            eventually(lambda sql=sql, user=user: sql.rows(user, "SELECT * FROM sums"), [["a", 1]])
        key = peers.keys.key_for(one.server.engine.parts.peers.endpoint)
        attempts = ((one, {}), (two, {KEY_HEADER: key}), (one, {KEY_HEADER: key}))
        assert [sql.http.post("/internal/statuses", headers=headers).status_code for sql, headers in attempts] == [403, 403, 200]


@pytest.mark.parametrize(
    "setting",
    [
        "ksql.access.validator.enable=on",
        "ksql.udf.enable.security.manager=true",
        "ksql.security.extension.class=a.B",
        "ksql.resource.extension.class=a.B",
        "ksql.authorization.cache.expiry.time.secs=1",
        "ksql.internal.ssl.client.authentication=REQUIRED",
        "authentication.method=BASIC",
        "authentication.roles=admin",
        "ssl.client.authentication=REQUIRED",
        "confluent.metadata.bootstrap.server.urls=x",
        "rest.servlet.initializor.classes=a.B",
    ],
)
def test_a_security_setting_that_is_not_enforced_stops_the_start(cluster, tmp_path, setting):
    name, value = setting.split("=")
    with pytest.raises(OdradekError, match=name), sql_server(cluster.bootstrap, tmp_path, {name: value}):
        pass


@pytest.mark.parametrize("prefix", ["", "ksql.streams.", "ksql.streams.ksql.streams."])
def test_a_request_cannot_override_addresses_credentials_paths_or_groups(prefix):
    settings = SqlSettings({"ksql.properties.overrides.denylist": "linger.ms"})
    names = ["linger.ms", "bootstrap.servers", "producer.sasl.jaas.config", "state.dir", "consumer.group.id", "application.id"]
    names += ["ksql.service.id", "ksql.connect.url", "ksql.schema.registry.url", "ksql.schema.registry.odradek.owner", "num.stream.threads"]
    for name in (*names, "producer.transactional.id", "ksql.logging.processing.topic.name", "ksql.query.user.max.percent"):
        with pytest.raises(SqlError, match=name):
            settings.with_overrides({prefix + name: "100"})


def test_the_view_of_another_user_follows_a_rename_and_survives_cascade(cluster, sql):
    add_team(cluster, sql, "base")
    cluster.add_user("analyst", acl("analyst", "READ", "base-sums"))
    sql.run("base", "CREATE MATERIALIZED VIEW base_sums WITH (KAFKA_TOPIC='base-sums') AS SELECT k, SUM(n) AS n FROM base GROUP BY k")
    sql.run("analyst", "CREATE VIEW report AS SELECT n FROM base_sums")

    sql.run("base", "ALTER MATERIALIZED VIEW base_sums RENAME TO sums; CREATE INDEX ON sums (n)")
    sql.run("base", "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, SUM(n * 2) AS n FROM base GROUP BY k")
    sql.run("base", "REFRESH MATERIALIZED VIEW sums")

    assert sql.rows("analyst", "SELECT * FROM report") == [[2]]
    declare(sql, "admin", "zebra")
    sql.run("admin", "CREATE MATERIALIZED VIEW zebras AS SELECT n FROM sums UNION SELECT n FROM zebra")
    response = sql.send("base", "DROP STREAM base CASCADE")
    assert (response.status_code, "ZEBRA" in response.text.upper()) == (200, False)
    # Both still exist, and only their owners can drop them.
    sql.run("analyst", "DROP VIEW report")
    sql.run("admin", "DROP MATERIALIZED VIEW zebras")
    sql.wait_for_audit("base", "CREATE", "INDEX", "SUMS_N_IDX", allowed=True)


@pytest.mark.parametrize("loss", ["acl", "user"])
def test_subscription_ends_for_only_the_user_who_loses_access(cluster, sql, loss):
    owner, reader = f"owner_{loss}", f"reader_{loss}"
    add_team(cluster, sql, owner)
    sql.run(owner, f"CREATE MATERIALIZED VIEW {owner}_v WITH (KAFKA_TOPIC='{owner}-v') AS SELECT k, SUM(n) AS n FROM {owner} GROUP BY k")
    cluster.add_user(reader)
    for user, message in ((None, "(?i)unauthorized"), (login(reader), "does not exist")):
        with pytest.raises(SqlError, match=message):
            next_batch(subscribe(sql.server.url, f"{owner}_v", user=user))
    cluster.set_acls(reader, acl(reader, "READ", f"{owner}-v"))
    sql.wait_for_acls(cluster)

    revoked, other = (subscribe(sql.server.url, f"{owner}_v", user=login(user)) for user in (reader, owner))
    with revoked, other:
        assert next_batch(revoked).inserted == next_batch(other).inserted == [{"k": "a", "n": 1}]
        sql.wait_for_audit(reader, "READ", "TOPIC", f"{owner}-v", allowed=True)
        if loss == "acl":
            cluster.set_acls(reader)
        else:
            cluster.delete_user(reader)
        with pytest.raises(SqlError, match="may not read" if loss == "acl" else "(?i)unauthorized"):
            next_batch(revoked)
        sql.run(owner, f"INSERT INTO {owner} VALUES ('b', 2)")
        assert next_batch(other).inserted == [{"k": "b", "n": 2}]
    sql.run(owner, f"DROP MATERIALIZED VIEW {owner}_v")
