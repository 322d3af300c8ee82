"""A reader that adds up change events, as Flink's Debezium format does, keeps its totals through repairs."""

from collections import Counter
from decimal import Decimal

import pytest

from odradek.connect.cdc.repair.former_rows import former_row
from odradek.connect.cdc.repair.job import TableJob
from tests.connect.cdc.catalog.test_table_catalog import keyless
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both, only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


def create_orders(shop, *, has_full_identity=True):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, n int, amount numeric(12, 2), note text)")
    if shop.is_postgres and has_full_identity:
        shop.sql("ALTER TABLE t REPLICA IDENTITY FULL")
    shop.sql("INSERT INTO t VALUES " + ", ".join(f"({n}, {n}, 10.25, 'a')" for n in range(10)))


def events(shop, name="t"):
    topic = shop.settled()[name].topic
    return [shop._converter.read(topic, record.value, record.headers)[0] for record in shop.records(topic) if record.value]


def assert_adds_up(shop, *columns, name="t", is_copy=True):
    rows = Counter()
    for event in events(shop, name):
        if event["op"] in "ud":
            rows[tuple(event["before"][column] for column in columns)] -= 1
        if event["op"] in "rcu":
            rows[tuple(event["after"][column] for column in columns)] += 1
    assert {row: count for row, count in rows.items() if count} == Counter(shop.sql(f"SELECT {', '.join(columns)} FROM {name}"))
    if is_copy:
        shop.assert_equal(name)


@only_postgres
def test_a_rewrite_that_changes_no_row_publishes_nothing(shop):
    create_orders(shop)
    keyless(shop, "log")
    shop.sql("INSERT INTO log VALUES (1, 'a'), (1, 'a')")
    shop.start()
    shop.settled()
    shop.sql("UPDATE t SET n = 70 WHERE id = 7", "DELETE FROM t WHERE id = 8")
    before = events(shop), events(shop, "log")
    for statement in ("VACUUM FULL", "CLUSTER t USING t_pkey", "ALTER TABLE t ALTER n TYPE int USING n + 0"):
        shop.sql(statement)
        assert (events(shop), events(shop, "log")) == before


@both
def test_events_add_up_to_the_table_after_each_migration(shop):
    create_orders(shop)
    shop.start()
    shop.settled()
    retype = "ALTER {} TYPE {}".format if shop.is_postgres else "MODIFY {} {}".format
    for clause in (
        "ADD gift int DEFAULT 7 NOT NULL",
        "RENAME COLUMN note TO remark",
        "DROP COLUMN remark",
        retype("n", "bigint") + (" USING n * (id % 2 + 1)" if shop.is_postgres else ""),
        retype("amount", "numeric(14, 4)"),
        retype("gift", "text"),
    ):
        shop.sql(f"ALTER TABLE t {clause}")
        assert_adds_up(shop, "id", "n", "amount")
        shop.sql("UPDATE t SET n = n + 1 WHERE id < 3")
    assert Counter(event["op"] for event in events(shop))["r"] == 10


@both
def test_events_add_up_when_a_table_is_replaced_by_a_similar_one(shop):
    create_orders(shop)
    shop.start(table_exclude_list=".*next")
    shop.settled()
    shop.sql(f"CREATE TABLE next (LIKE t{' INCLUDING ALL' if shop.is_postgres else ''})", "INSERT INTO next SELECT * FROM t WHERE id > 1")
    shop.sql("UPDATE next SET n = -1, note = NULL WHERE id = 5", "INSERT INTO next VALUES (11, 11, 1, 'new')")
    if shop.is_postgres:
        shop.sql("ALTER TABLE next REPLICA IDENTITY FULL", "DROP TABLE t; ALTER TABLE next RENAME TO t")
    else:
        shop.sql("RENAME TABLE t TO former_next, next TO t")
    assert_adds_up(shop, "id", "n", "amount", "note")


@only_mariadb
def test_events_add_up_after_a_cascade_and_a_rebuild(shop):
    shop.sql(
        "CREATE TABLE parent (id int PRIMARY KEY)",
        "CREATE TABLE t (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE SET NULL ON UPDATE CASCADE)",
        "INSERT INTO parent VALUES (1), (2)", "INSERT INTO t VALUES (1, 1), (2, 2), (3, NULL)",
    )  # fmt: skip
    shop.start()
    shop.settled()
    for statement in (
        "UPDATE parent SET id = 7 WHERE id = 1",
        "DELETE FROM parent WHERE id = 2",
        "OPTIMIZE TABLE t",
        "ALTER TABLE t FORCE",
    ):
        shop.sql(statement)
        assert_adds_up(shop, "id", "p")


@only_postgres
def test_a_default_of_a_table_without_a_key_adds_no_rows(shop):
    keyless(shop, "log")
    shop.sql("INSERT INTO log VALUES (1, 'a'), (1, 'a'), (2, 'b')")
    shop.start()
    shop.settled()
    shop.sql("ALTER TABLE log ADD gift int DEFAULT 7")
    assert_adds_up(shop, "n", "note", name="log")
    assert [event["after"].get("gift") for event in events(shop, "log")] == [None] * 3 + [7] * 3
    for _ in range(2):
        shop.sql("VACUUM FULL log")
        assert_adds_up(shop, "n", "note", name="log")
        assert [event["op"] for event in events(shop, "log")[6:]] == ["d"] * 3 + ["r"] * 3


@only_postgres
def test_a_row_that_the_stream_has_written_during_a_repair_is_not_sent_again(shop, monkeypatch):
    create_orders(shop)
    select_rows = TableJob._select_rows

    async def write_after_scan(job, *arguments):
        await select_rows(job, *arguments)
        with shop.connect() as connection:
            connection.cursor().execute("INSERT INTO t VALUES (-1, 1, 1, 'b'); UPDATE t SET n = 0 WHERE id = 4")

    shop.start()
    shop.settled()
    monkeypatch.setattr(TableJob, "_select_rows", write_after_scan)
    shop.sql("ALTER TABLE t ALTER note TYPE text USING CASE WHEN id IN (3, 4) THEN 'c' ELSE note END")
    assert [(event["op"], event["after"]["id"]) for event in events(shop)[10:]] == [("c", -1), ("u", 4), ("u", 3)]
    assert_adds_up(shop, "id", "n")


@only_postgres
def test_a_requested_repair_repeats_each_row_as_an_update(shop):
    create_orders(shop, has_full_identity=False)
    shop.start()
    shop.settled()
    assert shop.worker(f"POST /connectors/{shop.name}/tables/repair", {"tables": []})[0] in (200, 202)
    wait_until(lambda: len(events(shop)) == 20)
    assert {(event["op"], event["before"] == event["after"]) for event in events(shop)[10:]} == {("u", True)}


@only_postgres
def test_events_add_up_without_a_full_replica_identity_if_the_application_only_inserts(shop):
    create_orders(shop, has_full_identity=False)
    shop.start()
    shop.settled()
    for clause in ("DROP COLUMN note", "ADD gift int DEFAULT 7", "ALTER n TYPE bigint USING n * 2"):
        shop.sql(f"ALTER TABLE t {clause}")
        assert_adds_up(shop, "id", "n", "amount")


@both
def test_a_smaller_scale_rounds_the_former_values_like_the_database(shop):
    create_orders(shop)
    shop.sql("UPDATE t SET amount = -amount WHERE id < 4")
    shop.start()
    shop.settled()
    shop.sql("ALTER TABLE t ALTER amount TYPE numeric(14, 1)" if shop.is_postgres else "ALTER TABLE t MODIFY amount numeric(14, 1)")
    assert_adds_up(shop, "id", "n")
    assert [event["before"] == event["after"] for event in events(shop)[10:]] == [True] * 10


@only_postgres
def test_a_former_value_that_does_not_fit_affects_no_other_column(shop):
    create_orders(shop)
    shop.sql("UPDATE t SET note = NULL WHERE id < 4")
    shop.start()
    shop.settled()
    shop.sql("ALTER TABLE t ALTER note TYPE text USING coalesce(note, 'b'), ALTER note SET NOT NULL, ALTER n TYPE bigint USING n + 1")
    assert_adds_up(shop, "id", "n", "amount")


@only_postgres
def test_an_update_does_not_repeat_a_value_that_is_now_excluded(shop):
    create_orders(shop, has_full_identity=False)
    shop.sql("UPDATE t SET note = 'secret'")
    shop.start()
    shop.settled()
    shop.reconfigure(**{"column.exclude.list": "public.t.note"})
    wait_until(lambda: len(shop.records(f"{shop.name}.public.t")) == 20)
    assert all(event["before"] == event["after"] for event in events(shop)[10:])
    assert not any(b"secret" in record.value for record in shop.records(f"{shop.name}.public.t")[10:])


@both
@pytest.mark.parametrize("setting", ["column.exclude.list", "column.mask.with.3.chars"])
def test_an_update_does_not_repeat_a_hidden_value_under_its_former_name(shop, setting):
    create_orders(shop, has_full_identity=False)
    shop.sql("UPDATE t SET note = 'secret'")
    shop.start(**{setting: ".*[.]t[.]hidden"})
    shop.settled()
    shop.sql("ALTER TABLE t RENAME COLUMN note TO hidden", "ALTER TABLE t ADD note varchar(9) DEFAULT 'b'")
    later = events(shop)[10:]
    assert len(later) >= 10
    assert "secret" not in repr(later)
    shop.sql("ALTER TABLE t ALTER n TYPE bigint USING n + 1" if shop.is_postgres else "ALTER TABLE t MODIFY n bigint")
    assert_adds_up(shop, "id", "n", "amount", is_copy=False)


@only_postgres
def test_a_delete_does_not_repeat_a_value_that_is_now_excluded(shop):
    keyless(shop, "log")
    shop.sql("INSERT INTO log VALUES (1, 'secret'), (2, 'secret')")
    shop.start()
    shop.settled()
    shop.reconfigure(**{"column.exclude.list": "public.log.note"})
    wait_until(lambda: len(events(shop, "log")) == 6)
    later = events(shop, "log")[2:]
    assert [event["op"] for event in later] == ["d", "d", "r", "r"]
    assert "secret" not in repr(later)


@only_postgres
def test_an_update_does_not_repeat_a_value_that_is_now_masked(shop):
    create_orders(shop, has_full_identity=False)
    shop.start()
    shop.settled()
    shop.reconfigure(**{"column.mask.with.3.chars": "public.t.note"})
    wait_until(lambda: len(shop.records(f"{shop.name}.public.t")) == 20)
    assert {(event["before"]["note"], event["after"]["note"]) for event in events(shop)[10:]} == {("***", "***")}


def test_the_former_row_keeps_only_values_that_mean_the_same_in_the_new_schema():
    old = {"wider": 1, "scaled": 2, "finer": 1_000, "text": 4, "dropped": 5, "filled": None}
    old_labels = {"wider": "int 32", "scaled": "int 32", "finer": "timestamp 3", "text": "int 32", "filled": "string"}
    new = {"wider": 10, "scaled": Decimal("0.02"), "finer": 1_000_000, "text": "4", "added": 6, "filled": "x"}
    new_labels = {"wider": "int 64", "scaled": "decimal 2", "finer": "timestamp 6", "text": "string", "added": "int 32", "filled": "string"}
    assert former_row(old, new, old_labels, new_labels, ()) == new | {"wider": 1, "scaled": Decimal(2), "filled": None}
