"""Reused plans and copies change no answer, and show nothing to a user without the ACL."""

import random
from decimal import Decimal

import psycopg
import pytest

from odradek.sql.runtime.followed import stored_table
from odradek.testing import Kafka
from tests.access.cluster import acl, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.sampling import random_seed
from tests.sql.engines.columnar import captured_comparison, read_comparison
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

pytestmark = pytest.mark.timeout(600)


def test_reads_of_views_equal_ordinary_reads_throughout_a_history():
    counts = read_comparison.compare_history(random_seed())
    assert all(counts[kind] for kind in ("reused plans", "copies in memory", "copies in disk", "errors"))


def test_copy_of_a_captured_table_equals_a_new_read_throughout_a_history():
    captured_comparison.compare_history(random_seed())


def test_closed_copy_leaves_no_replaced_file_that_is_still_referenced(tmp_path, monkeypatch):
    monkeypatch.setattr(stored_table, "FILE_BYTES_MIN", 0)
    with Kafka(BROKER_SETTINGS) as kafka:
        history = captured_comparison.History(kafka, random.Random(0), tmp_path)
        history.compare()
        replaced_files = [block.content for block in history.copies.table.latest.snapshot.blocks]
        history.write([(key, history.event(key)) for key in captured_comparison.KEYS])
        history.compare()
        assert {file.path.exists() for file in replaced_files} == {True}
        history.copies.close()
        assert {file.path.exists() for file in replaced_files} == {False}
        history.start()
        history.compare_without_rebuild()
        history.copies.close()


def test_plans_of_scans_follow_parameters_settings_and_definitions(tmp_path):
    with (
        Kafka(BROKER_SETTINGS) as kafka,
        sql_server(kafka.bootstrap, tmp_path, postgres_port=0) as server,
        psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", dbname="standard", autocommit=True) as client,
    ):
        plans, notices = server.engine.client_queries.plans, []
        client.add_notice_handler(lambda notice: notices.append(notice.message_primary))

        def values(text, *parameters):
            return sorted(str(value) for (value,) in client.execute(text, parameters, prepare=True))

        client.execute("CREATE TABLE t (id INT PRIMARY KEY, by INT, s TEXT) WITH (KAFKA_TOPIC='t', FORMAT='JSON', PARTITIONS=1)")
        client.execute("INSERT INTO t (id, by, s) VALUES (1, 2, '9'), (2, 5, '100')")
        client.execute("CREATE MATERIALIZED VIEW v AS SELECT id, by, s FROM t")
        assert [values("SELECT sum(by) FROM v WHERE by > %s", low) for low in (0, 2, 0)] == [["7"], ["5"], ["7"]]
        assert plans.reuse_count == 2
        assert values("SELECT sum(by) OVER (PARTITION BY by ORDER BY by) FROM v GROUP BY by ORDER BY by") == ["2", "5"]
        for number in ("1.0", "1.00"):
            assert values("SELECT %s AS x FROM v WHERE id = 1", Decimal(number)) == [number]
        for zone, hour in (("UTC", "0"), ("Asia/Tokyo", "9")):
            client.execute(f"SET TIME ZONE '{zone}'")
            assert values("SELECT max(extract(hour FROM to_timestamp(by))) FROM v") == [hour]
        for column, largest in (("by", "5"), ("id", "2")):
            client.execute(f"CREATE OR REPLACE VIEW p AS SELECT {column} AS x FROM v")
            assert values("SELECT max(x) FROM p") == [largest]
        for change in ("CREATE INDEX i ON v (by)", "DROP INDEX i"):
            client.execute(change)
            assert [values("SELECT id FROM v WHERE by > %s", low) for low in (0, 2, 0)] == [["1", "2"], ["2"], ["1", "2"]]
        for _ in range(2):
            notices.clear()
            assert values("SELECT id FROM v WHERE s > '50'") == ["1"]
            assert any("alphabetically" in notice for notice in notices)
        client.execute("DROP VIEW p")
        with pytest.raises(psycopg.errors.UndefinedTable):
            values("SELECT max(x) FROM p")


def test_plan_and_copy_are_audited_and_end_with_the_acl(tmp_path):
    with secured_cluster(tmp_path) as cluster:
        add_service_user(cluster)
        cluster.add_user("ada", acl("ada", "READ", "V"))
        with sql_service(cluster, tmp_path / "sql") as service, service.postgres("admin") as admin, service.postgres("ada") as ada:
            admin.execute("""
                CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', FORMAT='JSON', PARTITIONS=1); INSERT INTO t VALUES (1, 2);
                CREATE MATERIALIZED VIEW v AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v
            """)
            lookups, readers = service.server.engine.client_queries, []

            def reuses_plan(client):
                before = lookups.at_hand_count
                readers.append(client)
                assert client.execute("SELECT n FROM v WHERE id = 1", prepare=False).fetchall() == [(2,)]
                return lookups.at_hand_count > before

            def audited_reads():
                lines = (tmp_path / "sql" / "audit.jsonl").read_text().splitlines()
                return sum("User:ada" in line and '"READ"' in line for line in lines)

            wait_until(lambda: reuses_plan(ada))
            wait_until(lambda: audited_reads() == len(readers))
            assert ada.execute("SELECT n FROM v").fetchall() == [(2,)]
            plans = service.server.engine.client_queries.plans
            assert ada.execute("SELECT SUM(n) FROM v").fetchall() == [(2,)]
            # The PostgreSQL port plans a read again to learn it, which can count as a reuse.
            ada.execute("")
            reused_before = plans.reuse_count
            assert service.rows("admin", "SELECT SUM(n) FROM v") == [[2]]
            assert plans.reuse_count == reused_before
            assert service.rows("ada", "SELECT SUM(n) FROM v") == [[2]]
            assert plans.reuse_count == reused_before + 1
            cluster.set_acls("ada", acl("ada", "WRITE", "V"))
            service.wait_for_acls(cluster)
            # Another user keeps the view cleared for lookups.
            wait_until(lambda: reuses_plan(admin))
            for text in ("SELECT n FROM v WHERE id = 1", "SELECT n FROM v", "SELECT SUM(n) FROM v"):
                with pytest.raises(psycopg.errors.InsufficientPrivilege):
                    ada.execute(text, prepare=False)
                assert service.send("ada", text).status_code == 403
