"""A target that accepts connections and never responds delays only its own connector."""

import socket
import threading
from contextlib import closing

import pymysql
import pytest

from odradek.connect.cdc.mysql.server import Server
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.settings import NoSettings, settings_from
from tests.connect.worker_server import WorkerServer
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.polling import wait_until
from tests.support.silent_server import silent_server


def test_task_that_does_not_stop_delays_only_its_own_connector(broker):
    opened, waiting, written = [], threading.Event(), threading.Event()

    class Stalled(SinkConnector[NoSettings]):
        async def open(self):
            opened.append(self)

        async def write(self, records):
            if len(opened) == 1:
                with socket.create_connection(("127.0.0.1", port)) as connection:
                    waiting.set()
                    # Closing the server resets the connection.
                    connection.recv(1)

    class Healthy(SinkConnector[NoSettings]):
        async def write(self, records):
            written.set()

    broker.topic("silent-target").send(b"1")
    config = {"topics": "silent-target", "value.converter": "ByteArrayConverter"}
    settings = {"task.shutdown.graceful.timeout.ms": "600000"}
    with WorkerServer(broker.bootstrap, settings, is_alone=True, connectors=[Stalled, Healthy]) as worker:
        with silent_server() as port:
            worker("PUT /connectors/stalled/config", config | {"connector.class": "Stalled"})
            wait_until(waiting.is_set)
            worker("POST /connectors/stalled/tasks/0/restart")
            worker("PUT /connectors/healthy/config", config | {"connector.class": "Healthy"})
            wait_until(written.is_set)
            worker("PUT /connectors/healthy/pause")
            worker.wait_for("healthy", "PAUSED", "PAUSED")
            assert len(opened) == 1
        wait_until(lambda: len(opened) == 2)


def mysql_server(port, **more):
    config = {"database.hostname": "127.0.0.1", "database.port": str(port), "database.user": "root", "topic.prefix": "shop"}
    config["database.server.id"] = "7"
    return Server(settings_from(MySqlSettings, config | {name.replace("_", "."): text for name, text in more.items()}))


def test_mysql_server_that_never_greets_is_retried():
    with silent_server() as port:
        server = mysql_server(port, connect_timeout_ms="2000")
        with pytest.raises(pymysql.OperationalError, match="timed out") as raised:
            server.variables()
    assert isinstance(server.as_connect_error(raised.value), RetriableError)


def test_mysql_query_has_a_timeout_that_a_snapshot_can_lift():
    if reason := missing_reason("mariadb"):
        pytest.skip(reason)
    with DatabaseServer("mariadb") as database:
        server = mysql_server(database.port, database_query_timeout_ms="100")
        with closing(server.connect(read_timeout=None)) as connection, connection.cursor() as cursor:
            assert cursor.execute("SELECT SLEEP(0.3)") == 1
        with pytest.raises(pymysql.OperationalError, match="timed out"):
            server.query("SELECT SLEEP(60)")
