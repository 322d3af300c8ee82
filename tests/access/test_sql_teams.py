"""A team with the ACLs of docs/teams.md: its implicit topics, what the catalog says about it, and its warnings about ACLs."""

import os
import shutil
import subprocess

import pandas as pd
import psycopg
import pytest
import sqlalchemy

from odradek.client import NewTopic
from odradek.security.acl import Permission
from tests.access.cluster import SUPER_USERS, acl, login, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.support.polling import eventually

PREFIX = "-c ksql.output.topic.name.prefix=pay-"
OWNERS = "SELECT relname, pg_get_userbyid(relowner) FROM pg_class WHERE relname LIKE 'owned%' OR relname = 'pay-raw'"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started:
        add_service_user(started)
        started.add_team("pay")
        started.add_user("analyst", acl("analyst", "READ", "pay-OWNED_TOTAL"))
        started.admin.create_topics({"pay-raw": NewTopic(1)})
        yield started


@pytest.fixture(scope="module")
def sql(cluster, tmp_path_factory):
    with sql_service(cluster, tmp_path_factory.mktemp("sql"), super_users=SUPER_USERS) as service:
        with service.postgres("pay", dbname="standard", options=PREFIX) as team:
            team.execute("CREATE TABLE owned (k text PRIMARY KEY, n int)")
            team.execute("CREATE MATERIALIZED VIEW owned_total AS SELECT sum(n) AS n FROM owned")
            team.execute("CREATE INDEX owned_index ON owned_total (n)")
            team.execute("CREATE VIEW owned_constant AS SELECT 1 AS n")
        yield service


@pytest.fixture
def team(sql):
    with sql.postgres("pay", dbname="standard", options=PREFIX) as connection:
        yield connection


@pytest.fixture
def admin(sql):
    with sql.postgres("admin", dbname="standard", options=PREFIX) as connection:
        yield connection


def rows(connection, query):
    return sorted(connection.execute(query).fetchall())


def warnings_of(connection, *statements):
    found = []

    def note(notice):
        found.extend([notice.message_primary] * (notice.severity == "WARNING"))

    connection.add_notice_handler(note)
    for statement in statements:
        connection.execute(statement)
    connection.remove_notice_handler(note)
    return found


def psql(sql, user, command):
    words = ["psql", "-XAt", "-h", "127.0.0.1", "-p", str(sql.server.postgres_port), "-U", user, "standard", "-c", command]
    done = subprocess.run(words, env=os.environ | {"PGPASSWORD": login(user)[1]}, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def test_team_needs_no_other_topics_than_those_with_its_prefix(cluster, sql, team):
    before = set(cluster.admin.describe_topics(None).topics)
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: sql.postgres("pay", dbname="standard", options=PREFIX))
    for mode, number in (("fail", 1), ("replace", 2), ("append", 3)):
        pd.DataFrame({"n": [number]}).to_sql("frame", engine, if_exists=mode)
    engine.dispose()
    for _ in range(3):
        team.execute(
            "BEGIN; CREATE TABLE model_tmp AS SELECT sum(n) AS n FROM frame; ALTER TABLE IF EXISTS model RENAME TO model_backup; "
            "ALTER TABLE model_tmp RENAME TO model; COMMIT; DROP TABLE IF EXISTS model_backup CASCADE"
        )
    team.execute("BEGIN; TRUNCATE frame; INSERT INTO frame VALUES (0, 7); COMMIT")
    team.execute("CREATE MATERIALIZED VIEW live AS SELECT n, count(*) AS times FROM model GROUP BY n; CREATE INDEX ON live (times)")
    team.execute("ALTER MATERIALIZED VIEW live RENAME TO former; CREATE MATERIALIZED VIEW live AS SELECT n FROM frame")
    team.execute("CREATE OR REPLACE MATERIALIZED VIEW former AS SELECT n::text, count(*) AS times FROM model GROUP BY 1")
    team.execute("REFRESH MATERIALIZED VIEW former")

    assert rows(team, "SELECT former.n, live.n FROM former, live") == [("5", 7)]
    added = set(cluster.admin.describe_topics(None).topics) - before
    assert [topic for topic in added if not topic.startswith(("pay-", "_"))] == []
    with sql.postgres("pay", dbname="standard") as plain, pytest.raises(psycopg.errors.InsufficientPrivilege, match="prefix = 'pay-'"):
        plain.execute("CREATE TABLE unprefixed (n int)")


def test_catalog_has_the_stored_owners(sql, team, admin):
    of_team = [(name, "pay") for name in ("owned", "owned_constant", "owned_index", "owned_pkey", "owned_total")]
    assert rows(admin, OWNERS) == rows(team, OWNERS) == [*of_team, ("pay-raw", "pg_database_owner")]
    with sql.postgres("analyst") as analyst:
        assert rows(analyst, "SELECT matviewname, matviewowner FROM pg_matviews") == [("owned_total", "pay")]
        assert rows(analyst, "SELECT rolname FROM pg_roles r JOIN pg_class c ON relowner = r.oid WHERE relkind = 'm'") == [("pay",)]
        assert rows(analyst, "SELECT pg_has_role('pay', 'USAGE'), pg_has_role('analyst', 'USAGE')") == [(False, True)]

    query = "SELECT tableowner FROM pg_tables WHERE tablename = 'owned' UNION ALL SELECT viewowner FROM pg_views WHERE viewname LIKE 'own%'"
    admin.execute("ALTER TABLE owned OWNER TO analyst")
    assert rows(admin, query) == [("analyst",), ("pay",)]
    admin.execute("ALTER TABLE owned OWNER TO pay")
    assert rows(admin, query) == [("pay",), ("pay",)]
    assert rows(admin, "SELECT DISTINCT usename = pg_get_userbyid(usesysid) FROM pg_stat_activity") == [(True,)]


@pytest.mark.skipif(shutil.which("psql") is None, reason="psql is not installed")
def test_psql_lists_owners_and_privileges(sql):
    assert psql(sql, "admin", r"\dt owned") == "public|owned|table|pay\n"
    grants = psql(sql, "admin", r"\dp owned_total").split("|")[3].replace("/pg_database_owner", "").split()
    assert grants == ["analyst=r", "pay=arwdD", "sql=arwdD"]
    assert "admin|Superuser|" in psql(sql, "admin", r"\du")
    denied = psql(sql, "pay", r"\dp")
    assert ["needs Describe on the cluster" in denied, "analyst" in denied] == [True, False]


def test_team_learns_that_a_listing_lacks_other_users(team):
    query = "SELECT grantee, column_name, privilege_type FROM information_schema.column_privileges WHERE table_name = 'owned_total'"
    assert rows(team, query) == [("pay", "n", privilege) for privilege in ("INSERT", "SELECT", "UPDATE")]
    assert "only your own" in warnings_of(team, query)[-1]
    whole = "SELECT c.* FROM pg_class c WHERE relname = 'owned_total'"
    assert "analyst" not in str(rows(team, whole))
    assert ["relacl is NULL" in text for text in warnings_of(team, whole)] == [True]


@pytest.mark.parametrize(
    ("user", "call", "expected"),
    [
        ("analyst", "has_table_privilege('Owned_Total', 'insert, select')", True),
        ("analyst", "has_table_privilege('public.owned_total', 'SELECT WITH GRANT OPTION')", False),
        ("analyst", "has_table_privilege('owned', 'SELECT')", psycopg.errors.UndefinedTable),
        ("analyst", "has_table_privilege('pay', 'owned_total', 'SELECT')", psycopg.errors.InsufficientPrivilege),
        ("analyst", "has_schema_privilege('nobody', 'public', 'USAGE')", psycopg.errors.InsufficientPrivilege),
        ("analyst", "has_column_privilege(current_user, 'owned_total', 'n', 'UPDATE')", False),
        ("analyst", "has_any_column_privilege('owned_total', 'SELECT')", True),
        ("admin", "has_table_privilege('owned', 'SELECT WITH GRANT OPTION')", True),
        ("admin", "has_table_privilege('analyst', 'owned_constant', 'SELECT')", False),
        ("admin", "has_table_privilege('pay', 'owned_constant', 'SELECT')", True),
        ("admin", "has_table_privilege('analist', 'owned', 'SELECT')", psycopg.errors.UndefinedObject),
        ("admin", "pg_has_role('pay', 'pg_database_owner', 'MEMBER') OR NOT pg_has_role('pay', 'MEMBER')", False),
    ],
)
def test_privilege_functions_answer_for_a_user_or_fail(sql, user, call, expected):
    with sql.postgres(user, dbname="standard") as connection:
        if isinstance(expected, bool):
            assert rows(connection, f"SELECT {call}") == [(expected,)]
            return
        with pytest.raises(expected):
            connection.execute(f"SELECT {call}")


def test_review_counts_an_acl_for_one_host_and_does_not_guess_super_users(cluster, sql, admin, monkeypatch):
    elsewhere = {"host": "192.0.2.1"}
    denied = acl("remote", "WRITE", "pay-owned", permission=Permission.DENY, **elsewhere)
    cluster.add_user("remote", acl("remote", "READ", "pay-owned", **elsewhere), acl("remote", "WRITE", "pay-owned"), denied)
    call = "SELECT has_table_privilege('remote', 'owned', '{}')"
    assert [rows(admin, call.format(privilege))[0][0] for privilege in ("SELECT", "INSERT", "TRUNCATE")] == [True, True, False]

    monkeypatch.setattr(sql.server.engine.services.access, "super_users", None)
    assert rows(admin, call.format("SELECT")) == [(True,)]
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="--super-users"):
        admin.execute(call.format("TRUNCATE"))
    cluster.set_acls("remote")


def test_new_relation_warns_of_the_grants_that_cover_it(cluster, sql, team, admin):
    denied = acl("earlier", "READ", "pay-shared_not", permission=Permission.DENY)
    cluster.add_user("earlier", acl("earlier", "READ", "pay-SALARIES"), acl("earlier", "READ", "pay-shared*"), denied)
    sql.wait_for_acls(cluster)
    view = "CREATE OR REPLACE MATERIALIZED VIEW salaries AS SELECT sum(n) AS n FROM owned WHERE n > {}"

    assert warnings_of(team, "CREATE TABLE private (n int)", "CREATE TABLE shared_not (n int)") == []
    for statements in ([view.format(0)], ["BEGIN", "CREATE TABLE shared_rows AS SELECT 1 AS n", "COMMIT"]):
        (warning,) = warnings_of(team, *statements)
        assert ["already let other users read the topic pay-" in warning, "earlier" in warning] == [True, False]
    assert warnings_of(team, view.format(1), "REFRESH MATERIALIZED VIEW salaries") == []
    (warning,) = warnings_of(admin, "SET ksql.owner = 'pay'", "CREATE TABLE shared_more (n int)")
    assert warning.endswith("read the topic pay-shared_more: earlier may read topics that start with pay-shared.")
    (warning,) = warnings_of(team, "ALTER MATERIALIZED VIEW salaries RENAME TO wages")
    assert "keeps its topic pay-SALARIES" in warning
    moved = "CREATE OR REPLACE MATERIALIZED VIEW wages WITH (KAFKA_TOPIC = 'pay-wages') AS SELECT sum(n) AS n FROM owned"
    assert "readers of pay-SALARIES lose access" in warnings_of(team, moved)[-1]


def test_suspended_view_names_the_missing_acl_only_to_its_owner(cluster, sql):
    own = acl("leaver", "ALL", "leaver-*")
    cluster.add_user("leaver", own, acl("leaver", "READ", "pay-owned"))
    cluster.add_user("reader", acl("reader", "READ", "leaver-sums"))

    def error_of(user):
        with sql.postgres(user, dbname="standard") as connection:
            try:
                return str(rows(connection, "SELECT * FROM sums"))
            except psycopg.Error as error:
                return str(error)

    with sql.postgres("leaver", dbname="standard") as owner:
        owner.execute("CREATE MATERIALIZED VIEW sums WITH (KAFKA_TOPIC = 'leaver-sums') AS SELECT sum(n) AS n FROM owned")
    cluster.set_acls("leaver", own)

    eventually(lambda: "lacks Read on the topic pay-owned" in error_of("leaver"), True)
    of_reader = error_of("reader")
    assert ["is not running" in of_reader, "pay-owned" in of_reader] == [True, False]


def test_only_the_owner_accepts_the_omission_of_a_record(cluster, sql, team, admin):
    cluster.admin.create_topics({"pay-dirty": NewTopic(1)})
    cluster.add_user("viewer", acl("viewer", "READ", "pay-dirty"))
    team.execute("CREATE STREAM dirty_text (v text) WITH (KAFKA_TOPIC = 'pay-dirty', FORMAT = 'KAFKA')")
    team.execute("CREATE STREAM dirty (n int) WITH (KAFKA_TOPIC = 'pay-dirty', FORMAT = 'JSON')")
    team.execute("""INSERT INTO dirty_text VALUES ('{"n": 1}'), ('{"n": 2}'), ('{"n"')""")
    changes = "SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 2)", "SET (ON_ERROR = 'SKIP')"

    with sql.postgres("viewer", dbname="standard") as viewer:
        for statement in (f"ALTER {subject} {change}" for subject in ("STREAM dirty", "TOPIC 'pay-dirty'") for change in changes):
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                viewer.execute(statement)
        team.execute(f"ALTER STREAM dirty {changes[0]}")
        admin.execute(f"ALTER TOPIC 'pay-dirty' {changes[0]}")

        assert rows(viewer, "SELECT sum(n) FROM dirty") == rows(viewer, 'SELECT sum(n) FROM "pay-dirty"') == [(3,)]
        assert rows(viewer, "SELECT rowoffset FROM skipped_records.dirty") == [(2,)]
    with sql.postgres("analyst", dbname="standard") as analyst, pytest.raises(psycopg.errors.UndefinedTable):
        analyst.execute("SELECT * FROM skipped_records.dirty")
