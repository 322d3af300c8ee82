"""What the generated histories of excluded columns do not reach: privileges, unlogged DDL, and the owner's decisions."""

import json

import pytest

from odradek.changes.source_config import SourceScope
from odradek.connect.cdc.common.gaps import Gap
from odradek.connect.cdc.mysql.source import MySqlChanges
from odradek.connect.cdc.repair.known_exclusions import KnownExclusions
from odradek.connect.cdc.repair.state import digests
from odradek.connect.core.offset_entries import partition_of
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both, only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]

USERS = ("CREATE TABLE users (id int PRIMARY KEY, mail text, hash text)", "INSERT INTO users VALUES (1, 'a', 's3cret')")


def scope(shop, *excluded, approved=()):
    def columns(names):
        return tuple((shop.schema, *name.split(".")) if "." in name else (name,) for name in names)

    return SourceScope(excluded_columns=columns(excluded), approved_columns=columns(approved))


def decide(shop, *excluded, approved=()):
    shop.stop()
    shop.reconfigure(scope=scope(shop, *excluded, approved=approved))
    shop.resume()


def published(shop):
    tables = shop.settled()
    return str([tables, *(record.value for table in tables.values() for record in shop.records(table.topic))])


@both
def test_a_role_needs_no_privilege_on_an_excluded_column(shop):
    user, names = f"{shop.name}_reader", ["users", "log", "parts"]
    columns = "mail text, hash text"
    shop.sql(USERS[0], f"CREATE TABLE log (id int, {columns})")
    options = {"user": user, "scope": scope(shop, "hash")}
    if shop.is_postgres:
        shop.sql(
            f"CREATE TABLE parts (id int PRIMARY KEY, {columns}) PARTITION BY RANGE (id)", "CREATE TABLE rest PARTITION OF parts DEFAULT"
        )
        shop.sql("ALTER TABLE log REPLICA IDENTITY FULL", f"CREATE ROLE {user} LOGIN REPLICATION", "CREATE PUBLICATION p FOR ALL TABLES")
        options["scope"] = options["scope"]._replace(publication="p")
    else:
        shop.sql(f"CREATE TABLE parts (id int PRIMARY KEY, {columns}, FOREIGN KEY (id) REFERENCES users (id) ON DELETE CASCADE)")
        account = f"{user}@'127.0.0.1'"
        shop.sql(f"CREATE USER {account}", f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {account}")
        shop.sql(*(f"GRANT REFERENCES ON {name} TO {account}" for name in names))
    shop.sql(*(f"INSERT INTO {name} VALUES (1, 'a', 's3cret'), (2, 'b', 's3cret')" for name in names))
    (problem,) = shop.check(**options)["problems"]
    grants = problem["remedy"].replace("Run ", "").strip().split(";")[:-1]
    assert len(grants) == 3
    assert all("mail" in grant and "hash" not in grant for grant in grants)
    shop.sql(*grants)
    assert shop.check(**options)["problems"] == []

    shop.start(**options)
    shop.assert_equal(*names)
    shop.sql(*(f"UPDATE {name} SET mail = 'c'" for name in names), "DELETE FROM users WHERE id = 2")
    shop.sql("VACUUM FULL users" if shop.is_postgres else "ALTER TABLE users CONVERT TO CHARACTER SET utf8mb4")
    shop.assert_equal(*names)
    shop.sql("ALTER TABLE users ADD note text")
    assert "may not select" in shop.settled()["users"].problem


@both
def test_only_a_decision_about_a_column_publishes_it(shop):
    shop.sql(*USERS, "CREATE TABLE other (id int PRIMARY KEY, token text)")
    shop.start(scope=scope(shop, "users.hash"))
    shop.settled()
    shop.stop()
    # The list loses the old name before the source has read the changes under it.
    shop.sql("INSERT INTO users VALUES (2, 'b', 's3cret')", "ALTER TABLE users RENAME TO accounts")
    shop.sql("ALTER TABLE accounts RENAME COLUMN hash TO digest", "ALTER TABLE accounts ALTER digest SET DEFAULT 's3cret'")
    shop.sql("ALTER TABLE accounts ADD size int GENERATED ALWAYS AS (length(digest)) STORED")
    decide(shop, "token")
    assert "may have its values: digest, size." in shop.settled()["accounts"].problem

    decide(shop, "token", "accounts.digest", approved=["accounts.size"])
    assert [column.name for column in shop.assert_equal("accounts")["accounts"].columns] == ["id", "mail", "size"]
    assert "s3cret" not in published(shop)

    decide(shop, "token")
    assert len(shop.assert_equal("accounts")["accounts"].columns) == 4


@both
def test_a_source_of_release_0_5_follows_a_migration_during_its_upgrade(shop, monkeypatch):
    excluding = scope(shop, "hash")
    (rules,) = digests([str((shop.config(scope=excluding)["column.exclude.list"],))])
    unstored = [{"rules": rules, "columns": json.dumps([["id", "mail", "hash"], ["hash"]])}]

    async def store_names(self):
        if unstored:
            await self._output.advance(partition_of("exclusion", f"{shop.schema}.users"), unstored.pop())

    shop.sql(*USERS, "CREATE TABLE other (id int PRIMARY KEY, digest text)")
    with monkeypatch.context() as release:
        release.setattr(KnownExclusions, "store", store_names)
        shop.start(scope=excluding)
        shop.settled()
        shop.stop()
    shop.sql("ALTER TABLE users RENAME TO accounts", "ALTER TABLE accounts RENAME COLUMN hash TO digest")
    shop.resume()
    assert "may have its values: digest." in shop.assert_equal("other")["accounts"].problem
    assert "s3cret" not in published(shop)


@only_mariadb
def test_a_migration_that_the_binlog_omits_blocks_its_table(shop):
    shop.sql(*USERS, "CREATE TABLE cards (id int PRIMARY KEY, label text, pin text)")
    shop.start(scope=scope(shop, "users.hash", "pin"))
    shop.settled()
    shop.sql("SET sql_log_bin = 0", "ALTER TABLE users RENAME accounts, CHANGE mail a text, CHANGE hash b text")
    shop.sql("ALTER TABLE cards CHANGE label pin text, CHANGE pin label text", "SET sql_log_bin = 1")
    shop.sql("INSERT INTO cards VALUES (2, 'b', 's3cret')", "INSERT INTO accounts VALUES (2, 'b', 's3cret')")
    shop.settled()
    shop.sql("ALTER TABLE accounts ADD n int", "ALTER TABLE cards ADD n int")
    tables = shop.settled()
    assert (tables["accounts"].status, tables["cards"].status) == ("blocked", "blocked")
    assert "s3cret" not in published(shop)


def once_before(monkeypatch, owner, method, action):
    original, pending = getattr(owner, method), [action]

    def wrapper(self, *arguments):
        while pending:
            pending.pop()()
        return original(self, *arguments)

    monkeypatch.setattr(owner, method, wrapper)


@only_mariadb
@pytest.mark.parametrize("step", ["_snapshot_batch", "_recover"])
def test_a_migration_between_a_check_and_the_start_of_the_stream_blocks_its_table(shop, monkeypatch, step):
    def migrate():
        shop.sql("ALTER TABLE users RENAME COLUMN hash TO digest")
        once_before(monkeypatch, MySqlChanges, "_read_binlog", lambda: shop.sql("RENAME TABLE users TO accounts"))

    def lose_position():
        raise Gap("the test has lost it")

    shop.sql(*USERS)
    once_before(monkeypatch, MySqlChanges, step, migrate)
    if step == "_recover":
        once_before(monkeypatch, MySqlChanges, "_read_binlog", lose_position)
    shop.start(scope=scope(shop, "users.hash"))

    tables = wait_until(shop.settled, accept=lambda tables: "accounts" in tables)
    assert "digest" in tables["accounts"].problem
    assert "s3cret" not in published(shop)


@only_postgres
def test_a_column_that_had_an_excluded_name_only_during_a_stop_is_a_secret(shop):
    shop.sql(*USERS)
    shop.start(scope=scope(shop, "hash"))
    shop.sql("ALTER TABLE users DROP hash")
    shop.assert_equal("users")
    shop.stop()
    shop.sql("ALTER TABLE users ADD hash text", "UPDATE users SET hash = 's3cret'", "ALTER TABLE users RENAME hash TO digest")
    shop.resume()
    assert "may have its values: digest." in shop.settled()["users"].problem
    assert "s3cret" not in published(shop)


@only_postgres
def test_a_copy_of_a_table_with_a_generated_column_is_recognized_in_the_wal(shop):
    """The WAL omits the generated column, and the copy's other names have changed before the first check."""
    shop.sql(*USERS, "ALTER TABLE users ADD lower_mail text GENERATED ALWAYS AS (lower(mail)) STORED")
    shop.start(scope=scope(shop, "users.hash"))
    shop.assert_equal("users")
    shop.stop()
    shop.sql("CREATE TABLE copy (LIKE users INCLUDING ALL)", "INSERT INTO copy (id, mail, hash) SELECT id, mail, hash FROM users")
    shop.sql("ALTER TABLE copy RENAME hash TO digest")
    shop.resume()
    assert "may have its values: digest." in shop.settled()["copy"].problem
    assert "s3cret" not in published(shop)


@only_postgres
def test_an_older_transaction_after_a_migration_does_not_suspend_its_table_for_good(shop):
    shop.sql(*USERS, "ALTER TABLE users ADD note text")
    shop.start(scope=scope(shop, "hash"))
    shop.settled()
    with shop.connect() as writer, writer.transaction():
        writer.execute("SELECT txid_current()")
        shop.sql("ALTER TABLE users DROP mail, ALTER hash SET NOT NULL, ALTER note SET DEFAULT 'a'")
        writer.execute("INSERT INTO users VALUES (2, 's3cret')")
    topic = shop.assert_equal("users")["users"].topic
    count = len(shop.records(topic))
    shop.sql("INSERT INTO users VALUES (3, 's3cret')")
    shop.assert_equal("users")
    assert len(shop.records(topic)) == count + 1
