"""The PostgreSQL source never makes an application's statement fail, and reports the changes that it cannot capture."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pg8000.dbapi
import pytest

from odradek.connect import ConnectError
from odradek.connect.cdc.postgres.replica_identity import rejection_warnings
from odradek.connect.plugin.errors import RetriableError
from tests.connect.cdc.test_cdc_recovery import events, only_postgres, polled
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.sampling import random_seed
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240), only_postgres]
both_modes = pytest.mark.parametrize("mode", ["all_tables", "filtered"])

PARTITIONS = "CREATE TABLE {t}_a PARTITION OF {t} FOR VALUES FROM (0) TO (2); CREATE TABLE {t}_b PARTITION OF {t} DEFAULT"
INDEXED = "CREATE TABLE {t} (id INT NOT NULL, a INT); CREATE UNIQUE INDEX {t}_i ON {t} (id)"
KINDS = [
    "CREATE TABLE {t} (id INT PRIMARY KEY, a INT)",
    "CREATE TABLE {t} (id INT, a INT)",
    "CREATE TABLE {t} (id INT PRIMARY KEY DEFERRABLE, a INT)",
    "CREATE TABLE {t} (id INT PRIMARY KEY, a INT); ALTER TABLE {t} REPLICA IDENTITY NOTHING",
    "CREATE TABLE {t} (id INT, a INT, g INT GENERATED ALWAYS AS (a + 1) STORED); ALTER TABLE {t} REPLICA IDENTITY FULL",
    "CREATE UNLOGGED TABLE {t} (id INT PRIMARY KEY, a INT)",
    "CREATE TABLE {t} (id INT PRIMARY KEY, a INT); CREATE TABLE {t}_a () INHERITS ({t})",
    INDEXED,
    INDEXED + "; ALTER TABLE {t} REPLICA IDENTITY USING INDEX {t}_i",
    INDEXED + "; ALTER TABLE {t} REPLICA IDENTITY USING INDEX {t}_i; DROP INDEX {t}_i",
    "CREATE TABLE {t} (id INT PRIMARY KEY, a INT) PARTITION BY RANGE (id); " + PARTITIONS,
    "CREATE TABLE {t} (id INT, a INT) PARTITION BY RANGE (id); " + PARTITIONS + "; ALTER TABLE {t}_a REPLICA IDENTITY FULL",
]
MIGRATIONS = [
    "ALTER TABLE {t} DROP CONSTRAINT {t}_pkey",
    "ALTER TABLE {t} ADD PRIMARY KEY (id)",
    "ALTER TABLE {t} REPLICA IDENTITY NOTHING",
    "ALTER TABLE {t} REPLICA IDENTITY DEFAULT",
    "ALTER TABLE {t} REPLICA IDENTITY FULL",
    "ALTER TABLE {t}_b REPLICA IDENTITY NOTHING",
    "ALTER TABLE {t} DETACH PARTITION {t}_a",
    "ALTER TABLE {t} SET LOGGED",
    "DROP INDEX {t}_i",
    "DROP INDEX CONCURRENTLY {t}_i",
    "ALTER TABLE {t} DROP COLUMN id; ALTER TABLE {t} ADD id INT",
    "CREATE TABLE {t}_c PARTITION OF {t} FOR VALUES FROM (2) TO (3)",
]
WRITES = ["INSERT INTO {t} (id, a) VALUES (1, 1), (2, 2)", "UPDATE {t} SET a = 3", "DELETE FROM {t} WHERE id = 1", "TRUNCATE {t}"]


@pytest.fixture(autouse=True)
def own_publication(shop):
    """Each test starts without publications, because one for all tables would affect the others."""
    shop.configure(publication_name=shop.name, table_include_list=rf"{shop.name}\..*", status_update_interval_ms="10")
    yield
    shop.sql("RESET ROLE", "DROP SCHEMA IF EXISTS odradek_cdc CASCADE", f"DROP SCHEMA {shop.name} CASCADE")
    for (name,) in shop.sql("SELECT quote_ident(pubname) FROM pg_publication"):
        shop.sql(f"DROP PUBLICATION {name}")


def outcome(shop, statements):
    try:
        shop.sql(*statements.split("; "))
    except pg8000.dbapi.DatabaseError as error:
        return error.args[0]["M"]
    return "done"


def write_everywhere(shop):
    tables = shop.sql("SELECT tablename FROM pg_tables WHERE schemaname = current_schema() ORDER BY 1")
    return [(write.format(t=name), outcome(shop, write.format(t=name))) for (name,) in tables for write in WRITES]


def application_history(shop, seed, start_connector):
    """The outcome of each statement. The connector starts after the first tables, and again after the migrations."""
    draw = random.Random(seed)
    migrations = MIGRATIONS + ["ALTER TABLE {t} SET UNLOGGED"] * (shop.config["publication.autocreate.mode"] == "all_tables")
    shop.sql("CREATE TABLE t0 (id INT PRIMARY KEY, a INT)")
    kinds = [kind.format(t=f"t{number}") for number, kind in enumerate(draw.sample(KINDS, len(KINDS)), 1)]
    history = [(kind, outcome(shop, kind)) for kind in kinds[:8]]
    start_connector()
    history += write_everywhere(shop)
    steps = kinds[8:] + [draw.choice(migrations).format(t=f"t{draw.randrange(len(KINDS) + 1)}") for _ in range(40)]
    history += [(step, outcome(shop, step)) for step in steps]
    history += write_everywhere(shop)
    start_connector()
    return history + write_everywhere(shop)


def start(shop):
    with shop.running():
        pass


def warnings_of(shop):
    return "\n".join(shop.source.capture.warnings)


def changes(shop, poll, count):
    return [event for event in events(polled(poll, lambda records: sum(bool(record.value) for record in records) >= count)) if event]


@both_modes
@pytest.mark.parametrize("via_root", ["false", "true"])
def test_generated_statements_have_the_same_outcome_as_without_the_connector(shop, mode, via_root):
    seed = random_seed()
    pattern = random.Random(seed).choice([".*", "t[0-5]", r"t\d+", "t0|.*_a"])
    shop.configure(publication_autocreate_mode=mode, publish_via_partition_root=via_root, table_include_list=rf"{shop.name}\.({pattern})")
    expected = application_history(shop, seed, lambda: None)
    shop.sql(f"DROP SCHEMA {shop.name} CASCADE", f"CREATE SCHEMA {shop.name}")
    assert application_history(shop, seed, lambda: start(shop)) == expected


def test_the_warning_names_exactly_the_tables_on_which_a_publication_rejects_updates(shop):
    for number, kind in enumerate(KINDS):
        shop.sql(*kind.format(t=f"t{number}").split("; "))
    scopes = [
        "ALL TABLES", "ALL TABLES WITH (publish = 'insert')", f"TABLES IN SCHEMA {shop.name}", "TABLE t6, t11", "TABLE t0 (a), t4 (id, a)",
        "TABLE t0 (id), t8 WHERE (id > 0)", "TABLE t0 WHERE (a > 0), t4 WHERE (a > 0)", "TABLE t10 (a) WITH (publish_via_partition_root)",
    ]  # fmt: skip
    tables = [name for (name,) in shop.sql("SELECT relname FROM pg_class WHERE relkind = 'r' AND relname ~ '^t[0-9]'")]
    for scope in scopes:
        shop.sql(f"CREATE PUBLICATION theirs FOR {scope}")
        with closing(shop.connection.cursor()) as cursor:
            warnings = rejection_warnings(lambda sql, *values: cursor.execute(sql, values) or cursor.fetchall(), 15, "theirs")
        named = {name for warning in warnings for name in warning.partition(" on ")[2].partition(":")[0].split(", ")}
        assert named == {f"{shop.name}.{name}" for name in tables if outcome(shop, f"UPDATE ONLY {name} SET a = 1") != "done"}, scope
        shop.sql("DROP PUBLICATION theirs")


def test_the_remedy_for_an_existing_publication_works_and_ends_the_warning(shop, caplog):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", 'CREATE TABLE "Link%" (id INT)', f"CREATE PUBLICATION {shop.name} FOR ALL TABLES")
    shop.configure(table_include_list=rf"{shop.name}\.t")
    with shop.running() as poll:
        rejection, later_tables = shop.source.capture.warnings
        assert "is FOR ALL TABLES" in later_tables
        assert outcome(shop, 'DELETE FROM "Link%"') != "done"
        shop.sql(rejection.partition("or run ")[2])
        assert outcome(shop, 'DELETE FROM "Link%"') == "done"
        polled(poll, lambda _: shop.source.capture.warnings == [later_tables])
    assert [record.reason for record in caplog.records] == [rejection, later_tables]


def test_a_later_table_has_all_its_changes_when_the_task_was_stopped_and_another_user_created_it(shop):
    shop.configure(publication_name="it's 100% \\ \"" + "long" * 12)
    start(shop)
    shop.sql(f"CREATE ROLE {shop.name}", f"GRANT ALL ON SCHEMA {shop.name} TO {shop.name}", f"SET ROLE {shop.name}")
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, a INT); INSERT INTO t VALUES (1, 1); UPDATE t SET a = 2; DELETE FROM t")
    shop.sql("CREATE TABLE u (id INT)", "INSERT INTO u VALUES (7)")
    shop.configure(snapshot_mode="no_data")
    with shop.running() as poll:
        assert [(operation, row["id"]) for operation, row in changes(shop, poll, 4)] == [("c", 1), ("u", 1), ("d", 1), ("c", 7)]
        assert warnings_of(shop) == ""


@both_modes
def test_a_table_keeps_its_inserts_without_its_key_and_the_status_names_what_is_missing(shop, mode):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, a INT)")
    shop.configure(publication_autocreate_mode=mode)
    with shop.running() as poll:
        poll()
        shop.sql(
            "ALTER TABLE t DROP CONSTRAINT t_pkey; INSERT INTO t VALUES (1, 1); UPDATE t SET a = 2", "SELECT pg_stat_force_next_flush()"
        )
        assert changes(shop, poll, 1) == [("c", {"id": 1, "a": 1})]
        polled(poll, lambda _: "only the inserts" in warnings_of(shop))
        shop.sql(warnings_of(shop).partition("or run ")[2], "UPDATE t SET a = 3")
        assert changes(shop, poll, 1) == [("u", {"id": 1, "a": 3})]
        polled(poll, lambda _: warnings_of(shop).startswith(f"updates and deletes of {shop.name}.t were not published for a while"))


def test_the_partitions_of_a_filtered_table_stay_captured_when_one_loses_its_identity(shop):
    shop.sql(*KINDS[10].format(t="t").split("; "))
    shop.configure(publication_autocreate_mode="filtered", table_include_list=rf"{shop.name}\.t")
    with shop.running() as poll:
        poll()
        shop.sql("ALTER TABLE t_b REPLICA IDENTITY NOTHING", "INSERT INTO t VALUES (1, 1), (5, 5)", "UPDATE t SET a = 0")
        assert changes(shop, poll, 3) == [("c", {"id": 1, "a": 1}), ("c", {"id": 5, "a": 5}), ("u", {"id": 1, "a": 0})]


def test_an_existing_filtered_publication_gains_only_the_inserts_of_a_table_without_a_key(shop):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", f"CREATE PUBLICATION {shop.name} FOR TABLE t", "INSERT INTO t VALUES (1)")
    shop.configure(publication_autocreate_mode="filtered")
    shop.read(1)
    shop.sql("INSERT INTO t VALUES (2)", "CREATE TABLE u (id INT)")
    with shop.running() as poll:
        assert "waits until every slot" in warnings_of(shop)
        assert changes(shop, poll, 1) == [("c", {"id": 2})]

        def is_published():
            shop.sql("CHECKPOINT")
            poll()
            shop.source.capture.stream and shop.source.capture.stream[0].confirm(shop.source.capture.stream[0].sent_lsn)
            return not warnings_of(shop)

        wait_until(is_published, "the slot to pass the new publication")
        shop.sql("INSERT INTO u VALUES (3)", "DELETE FROM u")
        assert changes(shop, poll, 1) == [("c", {"id": 3})]


def test_a_user_who_may_not_create_the_publication_gets_a_remedy_that_works(shop):
    shop.sql(f"CREATE ROLE {shop.name} LOGIN REPLICATION", f"GRANT ALL ON SCHEMA {shop.name} TO {shop.name}")
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)", f"ALTER TABLE t OWNER TO {shop.name}")
    shop.configure(publication_autocreate_mode="all_tables", database_user=shop.name)
    with pytest.raises(ConnectError, match=r"run GRANT .* and set publication\.autocreate\.mode=filtered") as failure:
        start(shop)
    shop.sql(str(failure.value).partition(", run ")[2].partition(" and set ")[0])
    shop.configure(publication_autocreate_mode="filtered", database_user=shop.name)
    with shop.running() as poll:
        assert changes(shop, poll, 1) == [("r", {"id": 1})]


def test_the_task_removes_a_table_that_lost_its_key_when_its_user_cannot_create_triggers(shop):
    shop.sql(f"CREATE ROLE {shop.name} LOGIN REPLICATION", f"GRANT CREATE ON DATABASE postgres TO {shop.name}")
    shop.sql(f"GRANT ALL ON SCHEMA {shop.name} TO {shop.name}", "CREATE TABLE t (id INT PRIMARY KEY)")
    shop.configure(publication_autocreate_mode="filtered", database_user=shop.name)
    with pytest.raises(ConnectError, match=r"\.t cannot be published"):
        start(shop)
    assert shop.sql("SELECT pubname FROM pg_publication") == []
    shop.sql(f"ALTER TABLE t OWNER TO {shop.name}")
    with shop.running() as poll:
        shop.sql("ALTER TABLE t DROP CONSTRAINT t_pkey")
        polled(poll, lambda _: outcome(shop, "DELETE FROM t") == "done")


@pytest.mark.parametrize("migration", ["ADD b INT", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a)"])
def test_a_snapshot_yields_to_a_migration_and_loses_no_row(shop, migration):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, a INT)", "INSERT INTO t SELECT n, -n FROM generate_series(1, 50) n")
    shop.configure(max_batch_size="5")
    with shop.running() as poll:
        records = list(poll())
        shop.sql("SET lock_timeout = '30s'", f"ALTER TABLE t {migration}")
        with suppress(RetriableError):
            while len(records) < 50:
                records += poll()
        records += polled(poll, lambda later: len({record.value["after"]["id"] for record in records + later}) == 50)
    assert len(records) == 50 or "PRIMARY KEY" in migration


def test_concurrent_migrations_succeed_and_the_task_adds_the_table_that_the_trigger_missed(shop, server):
    with shop.running() as poll, closing(pg8000.dbapi.connect(server.user, "127.0.0.1", "postgres", server.port)) as other:
        poll()
        other.cursor().execute(f"CREATE TABLE {shop.name}.t (id INT PRIMARY KEY)")
        shop.sql("CREATE TABLE u (id INT PRIMARY KEY)", "INSERT INTO u VALUES (1)")
        other.commit()
        polled(poll, lambda _: f"{shop.name}.u were not published for a while" in warnings_of(shop))
        shop.sql("DELETE FROM u")
        assert changes(shop, poll, 1) == [("d", {"id": 1})]


def test_connector_gets_its_triggers_while_another_creates_their_schema(shop, server):
    with closing(pg8000.dbapi.connect(server.user, "127.0.0.1", "postgres", server.port)) as other, ThreadPoolExecutor(1) as thread:
        cursor = other.cursor()

        def is_waited_for():
            cursor.execute("SELECT count(*) FROM pg_locks WHERE NOT granted")
            return cursor.fetchone()[0] > 0

        def commit_when_waited_for():
            wait_until(is_waited_for)
            other.commit()

        cursor.execute("CREATE SCHEMA odradek_cdc")
        committed = thread.submit(commit_when_waited_for)
        start(shop)
        committed.result()
    assert len(shop.sql("SELECT evtname FROM pg_event_trigger")) == 2
