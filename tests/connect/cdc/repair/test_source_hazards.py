"""The commands report a slot that stays, a routed topic that will be compacted, and rows that have moved. Aurora's positions do no harm."""

import json
from contextlib import closing

import pytest

from odradek import sql
from odradek.cli.main import main
from odradek.client.blocking import Admin, Producer
from tests.connect.cdc.repair.test_topic_repair import copies as copies
from tests.connect.cdc.repair.test_topic_repair import worker as worker
from tests.connect.cdc.test_cdc_recovery import only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.console.harness import Session, console

pytestmark = [pytest.mark.timeout(240), only_postgres]

EMIT = "pg_catalog.pg_logical_emit_message"


@pytest.fixture
def connect(worker, capsys):
    def run(*arguments):
        capsys.readouterr()
        assert main(["connect", *arguments, "--url", worker.url]) == 0
        return capsys.readouterr()

    return run


def test_a_repair_ends_although_a_message_returns_a_position_far_ahead(copies):
    ((parameters, count),) = copies.sql(
        "SELECT pg_get_function_arguments(oid), pronargs FROM pg_proc WHERE proname = 'pg_logical_emit_message' AND proargtypes[2] = 25"
    )
    signature = "(boolean, text, text" + ", boolean" * (count - 3) + ")"
    body = "SELECT pg_catalog.real_emit($1, $2, $3) + 1000000000000"
    copies.sql(
        f"ALTER FUNCTION {EMIT}{signature} RENAME TO real_emit",
        f"CREATE FUNCTION {EMIT}({parameters}) RETURNS pg_lsn LANGUAGE sql AS '{body}'",
    )
    try:
        copies.start()
        copies.sql("ALTER TABLE t ALTER n TYPE bigint USING n + 1")
        copies.assert_equal("t")
    finally:
        copies.sql(f"DROP FUNCTION {EMIT}{signature}", f"ALTER FUNCTION pg_catalog.real_emit{signature} RENAME TO pg_logical_emit_message")


def test_delete_names_the_slot_that_it_keeps(copies, connect):
    name = copies.shop.name
    copies.start()
    statement = "SELECT pg_drop_replication_slot('debezium');"
    assert statement in connect("delete", name, "--dry-run").err
    printed = connect("delete", name, "--yes")
    assert (printed.out, statement in printed.err) == (f"deleted {name}\n", True)


def test_drop_connector_names_the_slot_that_it_keeps(copies, worker):
    copies.start()
    with sql.connect(bootstrap=copies.bootstrap, settings={"ksql.connect.url": worker.url}) as session:
        (warning,) = session.execute(f'DROP CONNECTOR "{copies.shop.name}"').warnings
    assert warning.endswith("SELECT pg_drop_replication_slot('debezium');")


def test_status_warns_of_moved_rows_until_they_are_written_again(copies, connect):
    name = copies.shop.name
    copies.start()
    copies.sql("TRUNCATE t")
    copies.sql("INSERT INTO t SELECT n, n FROM generate_series(1, 8) n")
    copies.compare("t")
    assert "moved" not in connect("status", name).err

    with Admin(copies.bootstrap) as admin:
        admin.add_partitions({copies.topic(): 5}).all()
    copies.compare("t")
    copies.request("repair", "t")
    copies.compare("t")
    assert f"odradek connect compare {name} {name}.t --repair --force" in connect("status", name).err

    connect("compare", name, f"{name}.t", "--repair", "--force", "--yes")
    copies.assert_equal("t")
    assert "moved" not in connect("status", name).err


def test_a_routed_topic_that_the_connector_has_never_used_needs_a_confirmation(copies, worker, connect, tmp_path):
    name, file = copies.shop.name, tmp_path / "connector.json"
    topics = [f"routed-{name}-t", f"routed-{name}-other", f"unrelated-{name}"]
    with Producer(copies.bootstrap) as producer:
        for topic in topics:
            producer.send(topic, b"history", key=b"1")
    config = copies.config | {
        "name": name,
        "transforms": "route",
        "transforms.route.type": "RegexRouter",
        "transforms.route.regex": r".*\.(\w+)",
        "transforms.route.replacement": f"routed-{name}-$1",
    }

    def named_topics(tables):
        file.write_text(json.dumps(config | {"table.include.list": tables}))
        printed = connect("validate", str(file)).err
        return [topic for topic in topics if topic in printed]

    assert named_topics(rf"{name}\..*") == topics[:2]
    assert named_topics(f"{name}.new") == []
    assert named_topics(f"{name}.t") == topics[:1]
    assert main(["connect", "create", str(file), "--url", worker.url]) != 0
    assert worker(f"GET {copies.path}")[0] == 404


def test_the_console_names_the_slot_of_a_deleted_connector(copies, worker, tmp_path):
    name = copies.shop.name
    copies.start()
    with console(tmp_path, "-b", copies.bootstrap, "--connect", worker.url) as url:
        session = Session(f"{url}/c/local/")
        with closing(session.client):
            page = session.post(f"connector/delete?name={name}", {"confirm": name})
    assert "pg_drop_replication_slot" in page.text
