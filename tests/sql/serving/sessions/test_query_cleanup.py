"""A full garbage collection pauses every query of a server."""

from unittest.mock import Mock

import pytest

from odradek.sql import connect
from odradek.sql.runtime.running import persistent
from tests.support.polling import eventually
from tests.support.sql_server import sql_server


@pytest.mark.parametrize(("delay_s", "counts"), [(0, [1, 2]), (3_600, [0, 0])])
def test_dropped_queries_are_collected_only_after_the_delay(broker, service, tmp_path, monkeypatch, delay_s, counts):
    monkeypatch.setattr(persistent, "collect_garbage", collector := Mock())
    monkeypatch.setattr(persistent, "_COLLECTION_DELAY_S", delay_s)
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1)")
        for count in counts:
            sql.execute("CREATE STREAM copied AS SELECT * FROM s; INSERT INTO s VALUES (1)")
            eventually(lambda: len(list(tmp_path.glob("*COPIED*"))), 1)
            sql.execute("DROP STREAM copied")
            eventually(lambda: list(tmp_path.glob("*COPIED*")), [])
            eventually(lambda: collector.call_count, count)
