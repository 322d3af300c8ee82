"""A task that starts while its predecessor still runs on an evicted worker."""

import os
import signal
from contextlib import closing, suppress
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from odradek.connect import serving
from odradek.connect.cdc.postgres import replication, slot_lock
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.core.configs import fork_record
from odradek.connect.launching.task_thread import TaskThread
from odradek.connect.plugin.errors import PreviousTaskActive
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store import fork_guard
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240), only_postgres]


def session(shop, **options):
    return closing(Replication(settings_from(ChangesSettings, shop.config(**options))))


def start(shop):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    shop.start()
    return shop.settled()["t"]


def test_task_waits_for_the_slot_without_failing(shop, monkeypatch):
    def is_waiting():
        tasks = shop.worker(f"GET /connectors/{shop.name}/status")[1]["tasks"]
        assert [task["state"] for task in tasks] != ["FAILED"]
        return "in use by another task" in str(tasks)

    start(shop)
    shop.stop()
    with session(shop) as predecessor:
        assert predecessor.lock
        monkeypatch.setattr(slot_lock, "SLOT_WAIT_S", 0)
        shop.resume()
        wait_until(is_waiting)
    shop.sql("INSERT INTO t VALUES (2)")
    shop.assert_equal("t")
    wait_until(lambda: not is_waiting())


def test_purge_waits_for_a_wal_sender_that_is_slow_to_exit(shop, monkeypatch):
    start(shop)
    ((sender_id,),) = shop.sql("SELECT active_pid FROM pg_replication_slots WHERE database = current_database()")
    drop_slots = Replication.drop_slots

    def resuming_after_the_first_attempt(session):
        try:
            drop_slots(session)
        finally:
            monkeypatch.undo()
            os.kill(sender_id, signal.SIGCONT)

    monkeypatch.setattr(replication, "SLOT_WAIT_S", 0)
    monkeypatch.setattr(Replication, "drop_slots", resuming_after_the_first_attempt)
    os.kill(sender_id, signal.SIGSTOP)
    try:
        assert shop.worker(f"DELETE /connectors/{shop.name}?purge=true") == (200, {"remaining": []})
    finally:
        with suppress(ProcessLookupError):
            os.kill(sender_id, signal.SIGCONT)


def test_task_uses_the_last_offsets_of_its_predecessor(shop, monkeypatch):
    plans, construct = [], TaskThread.__init__

    def with_first_plan(thread, plan, *arguments, **options):
        plans.append(plan)
        construct(thread, replace(plan, offsets=plans[0].offsets), *arguments, **options)

    table = start(shop)
    monkeypatch.setattr(TaskThread, "__init__", with_first_plan)
    for number in (2, 3):
        shop.stop()
        shop.resume()
        shop.sql(f"INSERT INTO t VALUES ({number})")
        shop.assert_equal("t")
    assert len(shop.records(table.topic)) == 3


def test_slot_of_another_connector_is_not_awaited(shop, monkeypatch):
    monkeypatch.setattr(slot_lock, "SLOT_WAIT_S", 0)
    with session(shop) as holder, session(shop, topic_prefix="other") as other:
        assert holder.lock
        with pytest.raises(slot_lock.SlotInUse) as raised:
            assert other.lock
    assert not isinstance(raised.value, PreviousTaskActive)


@pytest.mark.parametrize("is_resumed", [False, True])
def test_purge_in_a_fork_drops_the_slot_only_of_a_source_that_was_resumed(shop, broker, registry, monkeypatch, is_resumed):
    start(shop)
    # The fork's first worker stops the connectors. A cluster does that only once, so each run needs a new fork id.
    monkeypatch.setattr(serving, "is_fork", AsyncMock(return_value=True))
    monkeypatch.setattr(fork_guard, "fork_record", lambda _: fork_record(shop.name))
    with WorkerServer(broker.bootstrap, {"schema.registry.url": registry.url}):
        pass
    wait_until(lambda: shop.worker.states(shop.name) == ["STOPPED"])
    if is_resumed:
        shop.worker(f"PUT /connectors/{shop.name}/resume")
        wait_until(lambda: shop.worker.states(shop.name) == ["RUNNING", "RUNNING"])

    code, response = wait_until(lambda: shop.worker(f"DELETE /connectors/{shop.name}?purge=true"), accept=lambda found: found[0] != 409)

    is_kept = bool(shop.sql("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"))
    assert (code, is_kept, response.get("copied", False)) == (200, not is_resumed, not is_resumed)
    for statement in response["remaining"]:
        shop.sql(statement)
