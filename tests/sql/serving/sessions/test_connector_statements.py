"""The connector statements against a real Connect worker."""

import re
import subprocess
import sys

import pytest

from odradek.sql import SqlError, connect
from odradek.sql.runtime.server import sink_warnings
from tests.support.polling import eventually


def check_dropping_a_view_names_its_sink(sql, directory):
    sql.execute("CREATE STREAM sales (n INT) WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=1)")
    sql.execute("CREATE MATERIALIZED VIEW totals WITH (KAFKA_TOPIC='totals') AS SELECT n, COUNT(*) AS c FROM sales GROUP BY n")
    sink = "'connector.class' = 'org.apache.kafka.connect.file.FileStreamSinkConnector'"
    sql.execute(f"CREATE SINK CONNECTOR archive WITH ({sink}, 'file' = '{directory / 'totals.txt'}', 'topics' = 'totals')")

    (warning,) = sql.execute("DROP MATERIALIZED VIEW totals").warnings

    assert warning.startswith("The deleted topic totals is read by connector ARCHIVE, whose target keeps its rows.")
    assert sql.execute("DROP STREAM sales DELETE TOPIC").warnings == []


def check_quotes_keep_the_case_in_the_standard_dialect(sql, create):
    sql.execute("SET 'ksql.dialect' = 'standard'")
    assert sql.execute(create.replace("EXISTS lines", 'EXISTS "lines"')).message == "Created connector lines"
    eventually(lambda: [row[0] for row in sql.execute("SHOW SOURCE CONNECTORS")], ["lines"])
    assert sql.execute('DESCRIBE CONNECTOR "lines"').fetchall()[0][0] == "connector"
    with pytest.raises(SqlError, match="Connector LINES not found"):
        sql.execute("DROP CONNECTOR lines")
    assert sql.execute('DROP CONNECTOR "lines"').message == "Dropped connector lines"


def test_a_connector_is_created_listed_described_and_dropped(broker, service, tmp_path, monkeypatch):
    monkeypatch.setattr(sink_warnings, "_LOOKUP_S_MAX", 60)
    (tmp_path / "lines.txt").write_text("one\n")
    create = (
        "CREATE SOURCE CONNECTOR IF NOT EXISTS lines WITH ('connector.class' = 'org.apache.kafka.connect.file.FileStreamSourceConnector', "
        f"'file' = '{tmp_path / 'lines.txt'}', 'topic' = 'lines', 'tasks.max' = 1)"
    )
    command = [sys.executable, "-m", "odradek", "connect", "run", "-b", broker.bootstrap, "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=tmp_path) as worker:
        try:
            url = re.search(r"http://\S+", worker.stdout.readline())[0]
            with connect(bootstrap=broker.bootstrap, settings={**service, "ksql.connect.url": url}) as sql:
                assert [sql.execute(create).message for _ in range(2)] == ["Created connector LINES", "Connector LINES already exists"]
                eventually(lambda: [row[3] for row in sql.execute("SHOW SOURCE CONNECTORS")], ["RUNNING (1/1 tasks RUNNING)"])
                assert sql.execute("SHOW SINK CONNECTORS").fetchall() == []
                assert "FileStreamSource" in str(sql.execute("SHOW CONNECTOR PLUGINS").fetchall())
                assert [row[:2] for row in sql.execute("DESCRIBE CONNECTOR lines")] == [("connector", "RUNNING"), ("task 0", "RUNNING")]
                assert sql.execute("DROP CONNECTOR lines").message == "Dropped connector LINES"
                assert "does not exist" in sql.execute("DROP CONNECTOR IF EXISTS lines").message
                with pytest.raises(SqlError, match="Failed to drop connector"):
                    sql.execute("DROP CONNECTOR lines")
                check_dropping_a_view_names_its_sink(sql, tmp_path)
                check_quotes_keep_the_case_in_the_standard_dialect(sql, create)
        finally:
            worker.kill()
