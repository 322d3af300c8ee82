"""Records that bypass a repartition topic must not overtake those in it. A view's table keeps the last record of each key."""

from odradek.client import TopicPartition
from odradek.client.blocking import Admin
from odradek.sql import connect
from odradek.streams.runtime.handover import Handover, is_sender
from odradek.streams.runtime.running_task import RunningTask
from odradek.testing import Kafka
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server


def test_records_bypass_the_topic_only_after_its_backlog(tmp_path, monkeypatch):
    process = RunningTask.process
    with Kafka(BROKER_SETTINGS) as kafka, Admin(kafka.bootstrap) as admin:

        def repartitioned():
            (topic,) = (name for name in admin.describe_topics(None).topics if name.endswith("changes-repartition"))
            return sum(admin.log_end_offsets([TopicPartition(topic, 0)]).values())

        with sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as sql:
            sql.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', FORMAT='JSON', PARTITIONS=1)")
            sql.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t; REFRESH MATERIALIZED VIEW v")
            monkeypatch.setattr(Handover, "deliver", lambda self, sender: None)
            monkeypatch.setattr(RunningTask, "process", lambda task, *rest: process(task, *rest) if is_sender(task) else 0)
            sql.execute("INSERT INTO t VALUES (1, 1)")
            wait_until(repartitioned)
        monkeypatch.undo()
        turns = []

        def process_late(task, *rest):
            """The receiver starts only after the sender has had several turns with the next record."""
            turns.extend([task] * (is_sender(task) and bool(turns or task.queues.count)))
            return process(task, *rest) if is_sender(task) or len(turns) > 20 else 0

        monkeypatch.setattr(RunningTask, "process", process_late)
        with sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as sql:
            wait_until(lambda: list(sql.execute("SELECT * FROM v")) == [])
            before = repartitioned()
            sql.execute("INSERT INTO t VALUES (1, 2); REFRESH MATERIALIZED VIEW v")
            assert (list(sql.execute("SELECT * FROM v")), repartitioned()) == ([(1, 2)], before)
