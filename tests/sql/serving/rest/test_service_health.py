"""The health of a server that runs for a long time."""

import gc
import weakref
from functools import partial

import httpx
from hypercorn.asyncio.tcp_server import TCPServer

from odradek.services import health
from odradek.sql import connect
from odradek.sql.serving.rest import serving
from odradek.streams.runtime.running_task import RunningTask
from odradek.testing import Kafka
from odradek.web.connection_limits import ConnectionLimits
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server


def test_stalled_query_and_lost_broker_fail_readiness_but_not_liveness(tmp_path, monkeypatch):
    monkeypatch.setattr(health, "INTERVAL_S", 0.1)
    monkeypatch.setattr(RunningTask, "process", lambda *_: 0)
    with Kafka(BROKER_SETTINGS) as kafka, sql_server(kafka.bootstrap, tmp_path) as server:
        now_s = server.engine.health._now_s
        monkeypatch.setattr(server.engine.health, "_now_s", lambda: 100 * now_s())
        with connect(server.url) as sql, httpx.Client(base_url=server.url, timeout=60) as http:
            sql.execute("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1)")
            sql.execute("CREATE STREAM copy AS SELECT * FROM s; INSERT INTO s VALUES (1);")
            wait_until(lambda: 'odradek_service_stalled{component="sql",part="query CSAS_COPY' in http.get("/metrics").text)
            eventually(lambda: [http.get(path).status_code for path in ("/readyz", "/healthcheck", "/livez")], [503, 503, 200])

            sql.execute("PAUSE ALL")
            eventually(lambda: http.get("/readyz").json(), {"ready": True, "problems": []})

            kafka.stop()
            wait_until(lambda: "no broker has responded" in http.get("/readyz").text)
            assert http.get("/livez").status_code == 200
            kafka.start()


def test_dropped_query_and_closed_connections_are_released(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "HostSettings", partial(serving.HostSettings, connections=ConnectionLimits(100, 3_600)))
    with Kafka(BROKER_SETTINGS) as kafka, sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as sql:
        sql.execute("CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1)")
        sql.execute("CREATE TABLE t AS SELECT k, COUNT(*) c FROM s GROUP BY k")
        (query,) = wait_until(
            lambda: [weakref.ref(one.running.query.app.graph) for one in server.engine.queries.runners.values() if one.running]
        )
        sql.execute("DROP TABLE t")
        eventually(query, None)
        port = int(server.url.rpartition(":")[2])
        writers = [one.writer for one in gc.get_objects() if issubclass(type(one), TCPServer)]
        wait_until(lambda: all(one.is_closing() or one.get_extra_info("sockname")[1] != port for one in writers))
