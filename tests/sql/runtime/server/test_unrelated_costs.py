"""A statement pays neither for other topics nor for a long poll, and a killed server leaves no folder for good."""

import subprocess
import sys
import tempfile
from types import SimpleNamespace

import psycopg
import pytest

from odradek.client import AdminClient, Consumer, ConsumerRecord, NewTopic, blocking
from odradek.sql import connect
from odradek.sql.engines.temporary_folders import TemporaryFolder
from odradek.sql.serving.reads import printing
from odradek.testing import Kafka
from tests.support.sql_server import BROKER_SETTINGS, sql_server


@pytest.fixture(scope="module")
def broker():
    with Kafka(BROKER_SETTINGS) as kafka:
        with blocking.Admin(kafka.bootstrap) as admin, blocking.Producer(kafka.bootstrap) as producer:
            admin.create_topics({"clicks": NewTopic(1, 1)}).all()
            producer.send("clicks", b'{"n": 7}')
        yield kafka


def test_query_of_a_topic_lists_the_others_only_for_a_name_in_another_case(broker, tmp_path, monkeypatch):
    described, describe_topics = [], AdminClient.describe_topics
    with sql_server(broker.bootstrap, tmp_path, postgres_port=0) as server, connect(server.url) as sql:
        monkeypatch.setattr(AdminClient, "describe_topics", lambda admin, names: described.append(names) or describe_topics(admin, names))
        assert [tuple(row) for row in sql.execute("SELECT n FROM clicks")] == [(7,)]
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="postgres", dbname="standard") as client:
            assert client.execute("SELECT n FROM clicks").fetchall() == [(7,)]
        assert None not in described
        assert [tuple(row) for row in sql.execute("SELECT n FROM Clicks")] == [(7,)]
        assert None in described


def test_command_sends_no_request_behind_the_long_poll_of_its_reader(broker, tmp_path, monkeypatch):
    monkeypatch.setattr(Consumer, "offsets_at", None)
    with sql_server(broker.bootstrap, tmp_path) as server, connect(server.url) as sql:
        sql.execute("CREATE VIEW numbers AS SELECT n FROM clicks")
        assert "NUMBERS" in server.engine.services.state.catalog.plain_views


def test_start_removes_the_folders_of_a_killed_process_and_no_others(broker, tmp_path, monkeypatch):
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    program = f"import os; from {TemporaryFolder.__module__} import TemporaryFolder; (TemporaryFolder().path / 'x').touch(); os._exit(0)"
    subprocess.run([sys.executable, "-c", program], check=True)
    used = TemporaryFolder()
    assert len(list(temporary.iterdir())) == 2
    with sql_server(broker.bootstrap, tmp_path / "state"):
        assert list(temporary.iterdir()) == [used.path]
    used.remove()


def test_print_decodes_more_schemas_than_it_caches(monkeypatch):
    monkeypatch.setattr(printing, "_SCHEMAS_MAX", 2)
    registry = SimpleNamespace(schema=lambda schema_id: SimpleNamespace(schema_type=next(iter(printing.FORMAT_NAMES))))
    printer = printing._Guesser(SimpleNamespace(registry=registry), "clicks", False)
    monkeypatch.setattr(printer, "_new_reader", lambda schema: lambda data, headers: "decoded")
    records = [ConsumerRecord("clicks", 0, 0, 0, None, b"\0" + schema_id.to_bytes(4) + b"x") for schema_id in (1, 2, 3, 1)]

    assert list(map(printer.text, records)) == ["decoded"] * 4
