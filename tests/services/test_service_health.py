import asyncio

from odradek.base.identifiers import TopicPartition
from odradek.client import Admin
from odradek.services import health as health_module
from odradek.services.core.progress import LogEnd, ProgressWatch
from odradek.services.health import ServiceHealth
from odradek.testing import Kafka

ORDERS, OTHER = TopicPartition("orders", 0), TopicPartition("orders", 1)


def stalls(*observations):
    """Whether the part is stalled after each observation. They are 20 s apart."""
    watch, found = ProgressWatch(), []
    for index, (offset, end) in enumerate(observations):
        watch.observe({"task": {ORDERS: offset}}, {} if end is None else {ORDERS: LogEnd(*end)}, 20.0 * index)
        found.append(int("task" in watch.stalled))
    return found


def test_time_without_input_does_not_count_as_a_stall():
    assert stalls(*[(5, (5, 5))] * 3, *[(5, (9, 9))] * 3, (6, (9, 9))) == [0, 0, 0, 0, 0, 1, 0]


def test_open_transaction_is_not_input():
    assert stalls(*[(5, (5, 9))] * 3) == [0, 0, 0]


def test_part_stalls_past_the_end_without_a_leader_and_in_a_restart_loop():
    assert stalls(*[(9, (5, 5))] * 3) == stalls(*[(5, None)] * 3) == stalls((5, (9, 9)), (None, (9, 9)), (5, (9, 9))) == [0, 0, 1]


def test_part_may_hold_one_partition_back_while_another_advances():
    watch = ProgressWatch()
    for step in range(4):
        watch.observe({"task": {ORDERS: 0, OTHER: step}}, dict.fromkeys((ORDERS, OTHER), LogEnd(9, 9)), 20.0 * step)
    assert watch.stalled == {}


def test_health_reports_a_stall_and_lost_brokers_and_recovers(monkeypatch):
    now_s, offsets = [0.0], {ORDERS: 0}

    async def positions():
        return {"task 0": offsets}

    async def run(kafka):
        async with Admin(kafka.bootstrap) as admin:
            health = ServiceHealth("test", admin.requester, positions, now_s=lambda: now_s[0])

            async def later():
                now_s[0] += 31
                await health.check()
                return [[value for _, value in samples] for _, samples in health.families()]

            assert [await later(), await later()] == [[[1], [1], []], [[0], [1], [1]]]
            assert health.problems() == ["task 0 has made no progress for 31 s: it is at offset 0 of orders-0, which ends at 1"]
            offsets[ORDERS] = 1
            assert await later() == [[1], [1], []]
            await asyncio.to_thread(kafka.stop)
            monkeypatch.setattr(health_module, "REQUEST_S_MAX", 0.2)
            assert await later() == [[0], [0], []]
            monkeypatch.undo()
            await asyncio.to_thread(kafka.start)
            assert await later() == [[1], [1], []]

    with Kafka() as kafka:
        kafka.create_topic("orders").send(b"one")
        asyncio.run(run(kafka))
