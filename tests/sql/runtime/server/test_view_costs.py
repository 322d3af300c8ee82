"""The CPU time, state size and delay of a view."""

import httpx
from prometheus_client.parser import text_string_to_metric_families

from odradek.sql import connect
from odradek.sql.runtime.running.view_delay import ViewDelay
from odradek.testing import Kafka
from tests.support.polling import TIMEOUT_S
from tests.support.sql_server import BROKER_SETTINGS, sql_server


def test_delay_grows_during_a_check_and_then_is_its_duration():
    now_s = [0.0]
    delay, seen = ViewDelay(lambda: now_s[0]), []
    # The second check fails, and the third continues its wait.
    for time_s, event in ((2, delay.end_check), (10, delay.start_check), (15, delay.start_check), (16, delay.end_check), (30, int)):
        now_s[0] = time_s
        event()
        seen.append(delay.seconds)

    assert seen == [2, 2, 5, 6, 6]


def test_costs_are_in_show_views_and_in_the_metrics(tmp_path):
    with Kafka(BROKER_SETTINGS) as kafka, sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as sql:
        sql.execute("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=1); INSERT INTO s VALUES (1)")
        sql.execute("CREATE MATERIALIZED VIEW total AS SELECT SUM(n) AS n FROM s; REFRESH MATERIALIZED VIEW total")
        (shown,) = sql.execute("SHOW VIEWS EXTENDED").dicts()
        text = httpx.get(f"{server.url}/metrics", trust_env=False, timeout=TIMEOUT_S).text

    samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
    found = {sample.name.removeprefix("odradek_sql_view_"): sample.value for sample in samples if sample.labels.get("view") == "TOTAL"}
    assert found.keys() == {"cpu_seconds_total", "state_bytes", "delay_seconds"}
    assert min(found["cpu_seconds_total"], found["state_bytes"], int(shown["STATE_BYTES"])) > 0
    assert min(float(shown["CPU_SECONDS"]), float(shown["DELAY_SECONDS"])) >= 0
