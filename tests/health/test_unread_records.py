import asyncio
import time

from odradek import client
from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.client.consumer.core.skipped_records import REPORTED_MS
from odradek.health.sample import sample_groups
from odradek.health.unread_records import deleted_record_problems
from tests.support.shell_line import run_line


def titles(kafka, *, later_ms=0):
    async def check():
        async with client.Admin(kafka.bootstrap) as admin:
            sample = await sample_groups(admin, await admin.describe_topics(None), time.time_ns() // 1_000_000 + later_ms)
        return [problem.title for problem in deleted_record_problems(sample)]

    return asyncio.run(check())


def test_deleted_records_are_reported_before_and_after_the_group_has_passed_them(kafka):
    orders = TopicPartition(kafka.create_topic("orders").name, 0)
    missed = ["The group billing has missed up to 3 deleted records"]
    with Producer(kafka.bootstrap) as producer, Admin(kafka.bootstrap) as admin, Consumer(kafka.bootstrap, group_id="billing") as consumer:
        producer.send_many("orders", map(str, range(10)))
        consumer.commit({orders: 1})
        admin.delete_records({orders: 1}).all()
        assert titles(kafka) == []
        admin.delete_records({orders: 4}).all()
        assert titles(kafka) == missed
        consumer.subscribe("orders")
        assert consumer.get().value == b"4"
    assert titles(kafka) == missed
    assert missed[0] in run_line(f"odradek status -b {kafka.bootstrap} --timeout 60s").out
    assert titles(kafka, later_ms=REPORTED_MS) == []
