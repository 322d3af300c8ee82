"""Excluded columns, text columns, chosen tables and schemas, and existing publications."""

from collections import Counter

import pytest

from odradek.changes.source_config import SourceScope
from tests.connect.cdc.catalog.test_table_catalog import OBJECTS
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both, only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


def problems(shop, kind="problems", **options):
    return " ".join(found["problem"] for found in shop.check(**options)[kind])


@both
def test_an_excluded_column_reaches_no_topic_and_no_log_even_under_another_name(shop, caplog):
    shop.sql("CREATE TABLE users (id int PRIMARY KEY, hash text, token text)", "INSERT INTO users VALUES (1, 's3cret', 's3cret')")
    shop.sql("CREATE TABLE files (id int PRIMARY KEY, hash text)")
    assert "has the column hsah" in problems(shop, scope=SourceScope(excluded_columns=(("hsah",),)))
    assert "primary key" in problems(shop, scope=SourceScope(excluded_columns=(("id",),)))
    scope = SourceScope(excluded_columns=((shop.schema, "users", "hash"), ("token",)))
    assert problems(shop, "warnings", scope=scope) == f"hash is not excluded from {shop.schema}.files"
    shop.start(scope=scope)
    shop.settled()
    shop.sql("UPDATE users SET id = 2", "CREATE TABLE later (id int PRIMARY KEY, token text)", "INSERT INTO later VALUES (1, 's3cret')")
    shop.sql("CREATE TABLE swapped (id int PRIMARY KEY, token text)", "INSERT INTO swapped VALUES (1, 's3cret')")
    assert [column.name for column in shop.assert_equal("users", "later")["users"].columns] == ["id"]

    shop.sql("ALTER TABLE users RENAME COLUMN hash TO digest", "INSERT INTO users VALUES (3, 's3cret', '')")
    shop.sql("CREATE TABLE sessions (token varchar(9) PRIMARY KEY)", "INSERT INTO sessions VALUES ('s3cret')")
    shop.sql("CREATE TABLE users_copy (id int PRIMARY KEY, hash text, token text)", "INSERT INTO users_copy VALUES (1, 's3cret', '')")
    shop.settled()
    shop.stop()
    shop.sql(*(f"ALTER TABLE {name} RENAME COLUMN token TO former" for name in ("later", "swapped")), "ALTER TABLE swapped ADD token text")
    shop.resume()
    tables = shop.settled()
    assert "was renamed or dropped" in tables["users"].problem
    assert "later.token was renamed" in tables["later"].problem
    assert "swapped.token was renamed" in tables["swapped"].problem
    assert "including the excluded hash" in tables["users_copy"].problem
    assert "primary key" in tables["sessions"].problem
    published = [(record.key, record.value) for table in tables.values() for record in shop.records(table.topic)]
    assert "s3cret" not in f"{published} {tables} {[vars(record) for record in caplog.records]}"


@both
def test_a_text_column_has_what_the_database_prints(shop):
    values = {"numeric(5, 2) DEFAULT 1": "NaN", "int[]": "[0:1][1:1]={{5},{6}}", "date": "infinity", "float8": "1e30"}
    if not shop.is_postgres:
        shop.sql("SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
        values = {"date": "2024-00-31", "datetime(3) NOT NULL": "2023-02-30 01:02:03.45", "timestamp(1) NULL": "0000-00-00"}
        values |= {"datetime(6)": "9999-12-31 23:59:59.999999", "time(2)": "-838:00:01.5", "decimal(5, 2)": "1", "enum('b', 'a')": "a"}
    names = [f"c{number}" for number in range(len(values))]
    insert = "INSERT INTO t VALUES (%d, " + ", ".join(f"'{value}'" for value in values.values()) + ")"
    shop.sql(f"CREATE TABLE t (id int PRIMARY KEY, {', '.join(map(' '.join, zip(names, values, strict=True)))})", insert % 1)
    shop.start(scope=SourceScope(text_columns=tuple((name,) for name in names)))
    shop.settled()
    shop.sql(insert % 2)
    assert shop.topic_rows(shop.settled()["t"]) == Counter(shop.sql(f"SELECT id, {', '.join(f'concat({name})' for name in names)} FROM t"))


@only_postgres
def test_a_default_of_nan_or_infinity_does_not_block_its_table(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, a float8 NOT NULL DEFAULT 'Infinity')", "INSERT INTO t VALUES (1, 1.5)")
    shop.start()
    shop.settled()
    shop.sql("ALTER TABLE t ADD b real DEFAULT 'NaN', ADD c float8 NOT NULL DEFAULT '-Infinity'")
    shop.sql("UPDATE t SET b = 2", "INSERT INTO t (id, b) VALUES (2, NULL)")
    assert shop.topic_rows(shop.settled()["t"]) == Counter(shop.sql("SELECT * FROM t"))


@only_postgres
def test_a_read_only_role_follows_an_existing_publication_and_leaves_it(shop):
    user, scope = f"reader{shop.name}", SourceScope(publication="Theirs")
    shop.sql(f"CREATE ROLE {user} LOGIN REPLICATION", f"ALTER ROLE {user} SET default_transaction_read_only = on")
    shop.sql("CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id)", "CREATE TABLE p1 PARTITION OF p DEFAULT")
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE private (n int)", f"GRANT SELECT ON p, t TO {user}")
    assert "Theirs does not exist" in problems(shop, user=user, scope=scope)
    shop.sql('CREATE PUBLICATION "Theirs" FOR TABLE p', "INSERT INTO p VALUES (1)", "INSERT INTO t VALUES (1)")
    assert "Theirs omits it" in problems(shop, user=user, scope=scope, tables=["t"])
    assert shop.check(user=user, scope=scope) == {"problems": [], "warnings": [], "effects": [], "tables": ["public.p"]}
    shop.start(user=user, scope=scope)
    shop.sql("UPDATE p SET id = 2")
    assert list(shop.assert_equal("p")) == ["p"]
    shop.sql('ALTER PUBLICATION "Theirs" ADD TABLE t', "TRUNCATE p")
    shop.assert_equal("p", "t")
    assert shop.worker(f"DELETE /connectors/{shop.name}?purge=true") == (200, {"remaining": []})
    assert shop.sql(OBJECTS) == [("Theirs",)]


@only_postgres
def test_only_the_followed_tables_stay_in_the_publication(shop):
    published = "SELECT DISTINCT tablename FROM pg_publication_tables ORDER BY 1"
    shop.sql("CREATE SCHEMA auth", *(f"CREATE TABLE {name} (id int PRIMARY KEY)" for name in ("t", "u", "auth.users")))
    assert "schema Public does not exist" in problems(shop, scope=SourceScope(schemas=("Public",)))
    shop.start(scope=SourceScope(schemas=("public",)))
    assert list(shop.settled()) == ["t", "u"]
    assert shop.sql(published) == [("t",), ("u",)]
    shop.start(tables=["t"])
    wait_until(lambda: shop.settled()["u"].status == "dropped")
    assert shop.sql(published) == [("t",)]
    shop.sql("INSERT INTO u VALUES (1)")
    shop.start(tables=["t", "u"])
    wait_until(lambda: shop.settled()["u"].status == "ready")
    shop.assert_equal("t", "u")


@only_postgres
def test_generated_columns_and_failover_slots_work_on_every_version(shop):
    version = shop.connection.info.server_version // 10_000
    generated = "twice int GENERATED ALWAYS AS (n * 2)"
    shop.sql(f"CREATE TABLE log (n int, {generated} STORED)", "ALTER TABLE log REPLICA IDENTITY FULL")
    shop.sql(f"CREATE TABLE t (n int PRIMARY KEY, {generated} {'VIRTUAL' if version >= 18 else 'STORED'})")
    shop.start()
    shop.settled()
    shop.sql(*(f"INSERT INTO {name} VALUES (1), (2); UPDATE {name} SET n = n + 5" for name in ("log", "t")))
    assert not any(column.problem for table in shop.assert_equal("log", "t").values() for column in table.columns)
    failover = shop.sql("SELECT to_jsonb(s) -> 'failover' FROM pg_replication_slots s WHERE database = current_database()")
    assert failover == [(True if version >= 17 else None,)]


@only_mariadb
def test_the_check_warns_of_the_binlog_retention_of_amazon_rds(shop):
    shop.sql("SET sql_log_bin = 0", "CREATE TABLE mysql.rds_configuration (name text, value text)")
    try:
        shop.sql("INSERT INTO mysql.rds_configuration VALUES ('binlog retention hours', NULL)")
        assert "for 0 hours" in problems(shop, "warnings")
        shop.sql("UPDATE mysql.rds_configuration SET value = '24'")
        assert problems(shop, "warnings") == ""
    finally:
        shop.sql("DROP TABLE mysql.rds_configuration")


@only_mariadb
def test_a_table_whose_binlog_cannot_be_decoded_does_not_fail_the_source(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE packed (id int PRIMARY KEY, note text COMPRESSED, more text)")
    shop.start()
    shop.settled()
    shop.sql("BEGIN", "INSERT INTO packed VALUES (1, 'a', 'b')", "INSERT INTO t VALUES (1)", "COMMIT")
    shop.assert_equal("t", "packed")


@both
def test_an_odd_value_makes_only_its_column_unreadable_until_the_last_one_is_gone(shop):
    kinds = {"numeric(5) NOT NULL": ("NaN", "1"), "int[]": ("[0:1]={5,6}", "{5}"), "text[] NOT NULL": ("{{%s}}" % ("x" * 9_000), "{}")}
    if not shop.is_postgres:
        shop.sql("SET sql_mode = ''")
        kinds = dict.fromkeys(("datetime NOT NULL", "date", "timestamp NOT NULL DEFAULT '2020-01-01'"), ("0000-00-00", "2024-01-01"))
    odd, usual = zip(*kinds.values(), strict=True)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n int, a {}, b {}, c {})".format(*kinds))
    if shop.is_postgres:
        shop.sql("ALTER TABLE t ALTER c SET STORAGE EXTERNAL")
    shop.sql(f"INSERT INTO t VALUES {(1, 0, odd[0], *usual[1:])}")
    shop.start()

    def unreadable(*statements):
        shop.sql(*statements, "SELECT 1")
        table = shop.settled()["t"]
        latest = {record.key: shop._converter.read(table.topic, record.value, ())[0] for record in shop.records(table.topic)}
        assert {(event["after"]["id"], event["after"]["n"]) for event in latest.values() if event} == set(shop.sql("SELECT id, n FROM t"))
        return "".join(name for name in "nabc" if table.offsets_for([name.upper()]) is None)

    assert unreadable() == "a"
    assert unreadable(f"INSERT INTO t VALUES {(2, 0, *odd)}") == "abc"
    assert {dict(record.headers).get("__odradek.substitutes") for record in shop.records(shop.settled()["t"].topic)} == {b"a", b"a,b,c"}
    shop.stop()
    shop.resume()
    assert unreadable("UPDATE t SET n = 1") == "abc"
    assert unreadable("ALTER TABLE t RENAME TO u", "ALTER TABLE u RENAME TO t") == "abc"
    assert unreadable("DELETE FROM t WHERE id = 2") == "a"
    assert unreadable(f"UPDATE t SET a = '{usual[0]}'") == ""


@both
def test_a_generated_column_computed_from_an_excluded_one_gets_a_warning(shop):
    shop.sql("CREATE TABLE users (id int PRIMARY KEY, hash text, loud text GENERATED ALWAYS AS (upper(hash)) STORED)")
    assert "users.loud is computed" in problems(shop, "warnings", scope=SourceScope(excluded_columns=(("hash",),)))
    assert "users.loud is computed" not in problems(shop, "warnings", scope=SourceScope(excluded_columns=(("hash",), ("loud",))))


@only_postgres
def test_both_publications_are_dropped_in_one_transaction(shop):
    """Between two transactions, the application's UPDATE could fail with `cache lookup failed for publication`."""
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE drops (transaction_id bigint)")
    shop.start(tables=["t"])
    shop.settled()
    shop.sql(
        "CREATE FUNCTION note_drop() RETURNS event_trigger LANGUAGE plpgsql "
        "AS 'BEGIN INSERT INTO public.drops VALUES (txid_current()); END'",
        "CREATE EVENT TRIGGER note_drop ON sql_drop WHEN TAG IN ('DROP PUBLICATION') EXECUTE FUNCTION note_drop()",
    )
    assert shop.worker(f"DELETE /connectors/{shop.name}?purge=true") == (200, {"remaining": []})
    assert shop.sql("SELECT count(*), count(DISTINCT transaction_id) FROM drops") == [(2, 1)]
