"""A table writer that fails, hangs or exits in a loop is reported."""

import asyncio
import sys

import pytest

from odradek.base.prometheus import exposition
from odradek.broker.background import Background
from odradek.broker.tables import keeper_process, progress
from odradek.broker.tables.progress import TableProgress
from odradek.config.broker.settings_file import load_broker_settings
from odradek.metadata.delta import MetadataDelta
from tests.broker.tables.test_keeper_process import image_of
from tests.support.node_in_process import SETTINGS
from tests.support.polling import until

TOPICS = ("orders", "users")


def test_failing_table_is_stalled_until_a_round_succeeds():
    watch = TableProgress()
    watch.on_assignment(TOPICS, 0)
    for now_s in range(0, 60, 10):
        watch.on_report({"topic": "orders", "error": "disk full"}, now_s)
        assert watch.stalled(TOPICS, now_s) == ({"orders": "disk full"} if now_s == 50 else {})
    watch.on_report({"topic": "orders"}, 60)
    assert (watch.stalled(TOPICS, 100), tuple(watch.stalled(TOPICS, 110))) == ({}, TOPICS)


@pytest.mark.parametrize("ending", ["time.sleep(600)", "time.sleep(0.2)"], ids=["hangs", "exits"])
def test_node_reports_its_writer(monkeypatch, caplog, ending):
    program = f"""import time; print('noise\\n{{"topic": "orders", "misfits": 3}}', flush=True); {ending}"""
    monkeypatch.setattr(keeper_process, "own_program", lambda *_: [sys.executable, "-c", program])
    monkeypatch.setattr(keeper_process, "LOOK_INTERVAL_S", 0.02)
    monkeypatch.setattr(progress, "STALL_S", 0.5)
    settings = load_broker_settings({**SETTINGS, "odradek.iceberg.warehouse": "unused"})
    image = image_of({"orders": "true"}, leaders=(1,))

    async def run():
        async def is_reported():
            text = b"".join([chunk async for chunk in exposition([process.families])]).decode()
            is_stalled = 'odradek_service_stalled{component="iceberg",part="orders"} 1' in text
            return is_stalled and float(text.split('odradek_iceberg_misfits_total{topic="orders"}')[1].split()[0]) >= 3

        async with asyncio.TaskGroup() as group:
            process = keeper_process.KeeperProcess(settings, 1, "unused", Background(group))
            process.on_metadata_update(MetadataDelta.of_everything(image), image)
            await until(is_reported)
            await until(lambda: "an Iceberg table is stalled" in caplog.messages)
            assert process.describe_stalled(lambda topic: topic != "orders") == "{}"
            process.close()

    asyncio.run(run())


def test_waiting_round_stalls_only_its_table():
    watch = TableProgress()
    watch.on_assignment(TOPICS, 0)
    watch.on_report({"waits_s": {"orders": 50, "users": 10}}, 50)
    assert (list(watch.stalled(TOPICS, 50)), watch.longest_wait_s(50)) == (["orders"], 50)
    watch.on_report({"topic": "orders", "error": "timed out"}, 60)
    assert watch.stalled(TOPICS, 60) == {"orders": "timed out"}
    watch.on_start(1_000)
    assert watch.longest_wait_s(1_001) == 1


@pytest.mark.parametrize("report", ["", '{"waits_s": {"orders": 600}}'], ids=["process", "round"])
def test_hung_writer_is_restarted_with_a_longer_limit(monkeypatch, caplog, report):
    program = f"import time; print({report!r}, flush=True); time.sleep(600)"
    monkeypatch.setattr(keeper_process, "own_program", lambda *_: [sys.executable, "-c", program])
    monkeypatch.setattr(keeper_process, "LOOK_INTERVAL_S", 0.02)
    monkeypatch.setattr(keeper_process, "HUNG_S", limit_s := 300 if report else 0.1)
    settings = load_broker_settings({**SETTINGS, "odradek.iceberg.warehouse": "unused"})
    image = image_of({"orders": "true"}, leaders=(1,))

    def reasons():
        return [record.reason for record in caplog.records if record.message == "Iceberg tables are not being updated"]

    async def run():
        async with asyncio.TaskGroup() as group:
            process = keeper_process.KeeperProcess(settings, 1, "unused", Background(group))
            process.on_metadata_update(MetadataDelta.of_everything(image), image)
            await until(lambda: len(reasons()) >= 2)
            process.close()

    asyncio.run(run())
    assert [float(reason.split()[-2]) for reason in reasons()[:2]] == [limit_s, 2 * limit_s]
