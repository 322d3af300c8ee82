"""`odradek sql` and the configuration of `odradek sql serve`."""

import json
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest
from prompt_toolkit.application import create_app_session
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput

from odradek.base.errors import SettingError
from odradek.cli.main import main
from odradek.sql import SqlError, connect
from odradek.sql.client.connection import Connection
from odradek.sql.client.result import Result
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.results import Answer
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.shell.prompt import Names, run_prompt
from odradek.sql.shell.runner import ScriptFailed, ScriptRunner
from odradek.testing import Kafka
from tests.support.sql_server import BROKER_SETTINGS

SCRIPT = """
CREATE STREAM orders (customer STRING KEY, amount DOUBLE) WITH (KAFKA_TOPIC='${topic}', VALUE_FORMAT='JSON', PARTITIONS=2);
CREATE TABLE totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer;
INSERT INTO orders VALUES ('ada', 2.5);
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sql")
    (directory / "setup.sql").write_text(SCRIPT)
    with Kafka(BROKER_SETTINGS) as kafka:
        words = ["-b", kafka.bootstrap, "--state-dir", str(directory), "--dialect", "ksqldb"]
        assert main(["sql", *words, "-d", "topic=orders", "-f", str(directory / "setup.sql")]) == 0
        yield words


def test_a_later_run_without_a_server_catches_up_and_prints_a_table_or_json(cluster, capsys):
    assert main(["sql", *cluster, "-e", "SELECT * FROM totals WHERE customer = 'ada'"]) == 0
    assert capsys.readouterr().out == "CUSTOMER  TOTAL\nada         2.5\n"
    assert main(["sql", *cluster, "-o", "json", "-e", "SELECT * FROM orders"]) == 0
    assert json.loads(capsys.readouterr().out) == {"CUSTOMER": "ada", "AMOUNT": 2.5}


def test_an_error_names_the_file_and_line_and_stops_the_script(cluster, tmp_path, capsys):
    (tmp_path / "bad.sql").write_text("SHOW VARIABLES;\n\nSELECT\n  amont FROM orders;\nSHOW STREAMS;")
    assert main(["sql", *cluster, "-e", f"RUN SCRIPT '{tmp_path / 'bad.sql'}'"]) == 1
    out, err = capsys.readouterr()
    assert ("bad.sql:4:" in err, "^^^^^" in err, "AMOUNT" in err, "ORDERS" in out) == (True, True, True, False)


def test_the_prompt_waits_for_the_semicolon_completes_names_and_saves_no_secret(cluster, tmp_path, capsys):
    with connect(bootstrap=cluster[1], dialect="ksqldb") as sql, create_pipe_input() as keys, create_app_session(keys, DummyOutput()):
        keys.send_text("output json\rSELECT amount\rFROM orders;\rnonsense;\rDEFINE password = 'x';\rexit\r")
        run_prompt(ScriptRunner(sql, "table"), tmp_path / "history")
        assert [one.text for one in Names(sql).get_completions(Document("SELECT cust"), CompleteEvent())] == ["customer"]
    assert '{"AMOUNT":2.5}' in capsys.readouterr().out
    history = (tmp_path / "history").read_text()
    assert ("FROM orders" in history, "password" in history) == (True, False)


def test_the_settings_of_a_production_ksqldb_are_accepted():
    settings = SqlSettings(
        {
            "listeners": "http://127.0.0.1:8088",
            "ksql.logging.processing.topic.auto.create": "true",
            "compression.type": "snappy",
            "ksql.streams.producer.delivery.timeout.ms": "2147483647",
            "ksql.streams.producer.max.block.ms": "9223372036854775807",
            "ksql.internal.topic.replicas": "3",
            "ksql.streams.topic.min.insync.replicas": "2",
            "ksql.streams.num.standby.replicas": "1",
            "ksql.heartbeat.enable": "true",
            "ksql.schema.registry.basic.auth.user.info": "user:secret",
        }
    )
    assert (settings.streams["num.standby.replicas"], settings.without_effect) == ("1", ["ksql.heartbeat.enable"])
    assert "secret" not in str(settings.visible())


@pytest.mark.parametrize("name", ["ksql.servce.id", "bootstrap.server", "ksql.connect.worker.config", "ksql.streams.query.listener"])
def test_an_unknown_or_unsupported_setting_is_rejected(name):
    with pytest.raises(SettingError, match=name.removeprefix("ksql.streams.")):
        SqlSettings({name: "1"})


@pytest.mark.parametrize("output", ["table", "json"])
def test_control_characters_never_reach_the_terminal(output, capsys):
    text = "a\x1b[2J\x9b2J\x7f"

    def execute(statement):
        if statement.startswith("DROP"):
            return Result.of(Answer(tag="DROP", message=text))
        if statement.startswith("SHOW"):
            raise SqlError("failed", hint=text)
        return Result([Column(text, STRING)], iter([[(text,)]]))

    with pytest.raises(ScriptFailed) as failure:
        ScriptRunner(Connection(SimpleNamespace(execute=execute, is_standard=False)), output).run("SELECT 1; DROP x; SHOW x;")
    out = capsys.readouterr().out
    assert (out + str(failure.value)).replace("\n", "").isprintable()
    assert output == "table" or json.loads(out) == {text: text}


def test_a_small_decimal_is_printed_without_an_exponent(cluster, capsys):
    assert main(["sql", *cluster, "-o", "json", "-e", "SELECT CAST(0 AS DECIMAL(10, 8)) AS a, ARRAY[0.00000012] AS b"]) == 0
    assert capsys.readouterr().out == '{"A":0.00000000,"B":[0.00000012]}\n'


def test_a_rejected_insert_names_its_target_as_in_ksqldb(cluster, capsys):
    assert main(["sql", *cluster, "-e", "INSERT INTO orders VALUES ('ada', TRUE)"]) == 1
    assert "Failed to insert values into 'ORDERS'. Expected type DOUBLE for field `AMOUNT` but got BOOLEAN(true)" in capsys.readouterr().err


@pytest.mark.parametrize("missing", [b',\n{"row":{"columns":[2]}}]', b"]}}]"])
def test_a_response_that_ends_before_its_content_length_is_an_error(missing):
    body = b'[{"header":{"schema":"`A` INTEGER"}},\n{"row":{"columns":[1]}},\n{"row":{"columns":[2]}}]'

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body.removesuffix(missing)))

    with HTTPServer(("127.0.0.1", 0), Handler) as server, ThreadPoolExecutor() as threads:
        server.timeout = 30
        threads.submit(server.handle_request)
        with connect(f"http://127.0.0.1:{server.server_port}") as sql, pytest.raises(SqlError, match="is not available"):
            sql.execute("SELECT a FROM t").fetchall()
