"""What routine migrations cost a source with a catalog, in rows that it reads from real databases."""

import threading

import pytest

from odradek.connect.connectors.cdc.incremental import Windows
from odradek.connect.repair.narrow_jobs import FillJob
from tests.connect.catalog.test_table_catalog import keyless
from tests.connect.catalog.test_table_catalog import registry as registry
from tests.connect.catalog.test_table_catalog import shop as shop
from tests.connect.catalog.test_table_catalog import worker as worker
from tests.connect.connectors.test_cdc_recovery import both, only_mariadb, only_postgres
from tests.connect.connectors.test_cdc_recovery import server as server
from tests.connect.connectors.test_cdc_recovery import servers as servers
from tests.support.polling import until, wait_until

pytestmark = [pytest.mark.timeout(240)]


@pytest.fixture
def rows_read(shop, monkeypatch):
    """Runs statements, and returns the number of rows that their repairs have read."""
    counts, read = [], Windows.read

    def counting_read(*arguments):
        window, progress = read(*arguments)
        counts.append(len(window.rows))
        return window, progress

    def run(*statements):
        shop.settled()
        counts.clear()
        shop.sql(*statements)
        shop.settled()
        return sum(counts)

    monkeypatch.setattr(Windows, "read", counting_read)
    return run


@both
def test_a_changed_column_reads_the_table_once_and_the_others_stay_ready(shop, rows_read):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n int, old int)", "INSERT INTO t VALUES " + ", ".join(f"({n}, 1, 2)" for n in range(100)))
    shop.start()
    offsets = shop.settled()["t"].ready_offsets
    for clause in ("ADD gift int NOT NULL DEFAULT 7", "RENAME COLUMN old TO renamed", "DROP COLUMN renamed"):
        assert rows_read(f"ALTER TABLE t {clause}") == 100
        assert shop.assert_equal("t")["t"].offsets_for({"N"}) == offsets
    assert shop.settled()["t"].offsets_for({"N", "GIFT"}) == (200,)

    # The name stays, but its values change.
    assert rows_read("ALTER TABLE t DROP COLUMN n, ADD n int DEFAULT 3") == 200
    assert shop.assert_equal("t")["t"].offsets_for({"ID"}) != offsets


@only_postgres
def test_a_partition_costs_only_its_own_rows(shop, rows_read):
    # The type, the method, the bounds, and a value inside and just outside of them.
    kinds = {
        "a": ("int", "RANGE", "FROM (MINVALUE) TO (-5)", "-6", "-5"),
        "b": ("date", "RANGE", "FROM ('2026-01-01') TO ('2026-01-02')", "'2026-01-01'", "'2026-01-02'"),
        "c": ("timestamptz", "RANGE", "FROM ('2026-01-01 00:00+02') TO (MAXVALUE)", "'2025-12-31 22:00Z'", "'2025-12-31 21:59:59.999999Z'"),
        "d": ("timestamp(3)", "RANGE", "FROM ('2026-01-01') TO ('2026-02-01')", "'2026-01-31 23:59:59.999'", "'2026-02-01'"),
        "e": ("text", "LIST", "IN ('it''s 5%', 'b, c')", "'it''s 5%'", "'b'"),
        "f": ("timestamp", "LIST", "IN ('2026-01-01')", "'2026-01-01'", "'2026-01-01 00:00:00.000001'"),
    }
    attach = []
    for name, (kind, method, bounds, inside, outside) in kinds.items():
        shop.sql(
            f'CREATE TABLE {name} (id int, "the key" {kind}, PRIMARY KEY (id, "the key")) PARTITION BY {method} ("the key")',
            f"CREATE TABLE {name}_rest PARTITION OF {name} DEFAULT",
            f"INSERT INTO {name} SELECT generate_series(1, 20), {outside}",
        )
        attach.append(f"CREATE TABLE {name}_1 (LIKE {name} INCLUDING ALL); INSERT INTO {name}_1 VALUES (0, {inside})")
        attach.append(f"ALTER TABLE {name} ATTACH PARTITION {name}_1 FOR VALUES {bounds}")
    shop.start(tables=list(kinds))

    def ids():
        return [sorted(row[0] for row in shop.topic_rows(table).elements()) for table in shop.settled().values()]

    # A check of the tables during a migration could see only a part of it, which takes a whole repair.
    assert rows_read(";".join(attach)) == 2 * len(kinds)
    assert ids() == [list(range(21))] * len(kinds)
    assert rows_read("TRUNCATE a_1; ALTER TABLE b DETACH PARTITION b_1; DROP TABLE c_1, d_1, e_1, f_1") == 0
    assert ids() == [list(range(1, 21))] * len(kinds)
    rows_read("DROP TABLE a_rest")
    assert ids()[0] == []


@only_postgres
def test_a_key_that_cannot_be_compared_with_the_bounds_takes_a_whole_repair(shop, rows_read):
    shop.sql("""
        CREATE TABLE t (id int, day date, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
        CREATE TABLE early PARTITION OF t FOR VALUES FROM (MINVALUE) TO ('2020-01-01'); CREATE TABLE late PARTITION OF t DEFAULT;
        INSERT INTO t VALUES (1, '2019-01-01'), (2, '12000-01-01')""")
    shop.start()
    assert rows_read("DROP TABLE early") == 2
    assert [row[0] for row in shop.topic_rows(shop.settled()["t"])] == [2]


@only_postgres
def test_a_new_owner_costs_nothing_but_hides_no_rename(shop, rows_read):
    keyless(shop, "log")
    shop.sql(f"CREATE ROLE heir{shop.name}", "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    shop.start(tables=["t", "log"])
    assert rows_read(f"ALTER TABLE t OWNER TO heir{shop.name}", f"ALTER TABLE log OWNER TO heir{shop.name}") == 0
    assert not any(b'"repairing"' in record.value for record in shop.records(f"{shop.name}.catalog"))

    shop.sql("ALTER TABLE t RENAME TO u; INSERT INTO u VALUES (2); ALTER TABLE u OWNER TO CURRENT_USER; ALTER TABLE u RENAME TO t")
    shop.assert_equal("t")


@only_postgres
def test_a_fill_survives_a_restart_and_shows_no_large_value_early(shop, monkeypatch):
    released, repair = threading.Event(), FillJob.repair

    async def held_repair(job):
        await until(released.is_set)
        await repair(job)

    monkeypatch.setattr(FillJob, "repair", held_repair)
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n int, body text)", "ALTER TABLE t ALTER body SET STORAGE EXTERNAL")
    shop.sql("INSERT INTO t VALUES (1, 1, repeat('a', 9000)), (2, 2, 'short')")
    shop.start()
    topic = shop.settled()["t"].topic
    shop.sql("ALTER TABLE t ADD gift int DEFAULT 7")
    shop.barrier()
    shop.sql("UPDATE t SET n = 5 WHERE id = 1; UPDATE t SET body = 'later' WHERE id = 1")
    shop.barrier()
    assert [b"later" in record.value for record in shop.records(topic)[2:]] == [False, True]

    assert shop.worker(f"POST /connectors/{shop.name}/tasks/0/restart")[0] == 204
    shop.barrier()
    wait_until(lambda: shop.catalog().tables["public.t"].filling == ("gift",))
    released.set()
    shop.assert_equal("t")


@only_mariadb
def test_a_cascading_delete_reads_no_other_child_rows(shop, rows_read):
    large = 2**64 - 1
    shop.sql(
        "CREATE TABLE parent (id bigint unsigned PRIMARY KEY)", f"INSERT INTO parent VALUES (1), (2), (3), (4), ({large})",
        "CREATE TABLE child (id int PRIMARY KEY, P bigint unsigned, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
        f"INSERT INTO child VALUES (1, 1), (2, 1), (3, 2), (4, NULL), (5, {large}), (6, 4)",
    )  # fmt: skip
    shop.start()
    for statements in (
        ["UPDATE child SET p = 2 WHERE id = 2", f"DELETE FROM parent WHERE id IN (1, {large})"],
        ["DELETE FROM parent WHERE id = 3"],
    ):
        assert rows_read(*statements) == 0
        shop.assert_equal("child")
    assert rows_read("SET foreign_key_checks = 0", "DELETE FROM parent WHERE id = 4") == 2
    shop.assert_equal("child")
