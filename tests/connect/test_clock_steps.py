"""A step of the wall clock neither hides a sink's staleness nor counts against a source's records."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from odradek.base.clock import ManualClock
from odradek.base.clock_steps import ClockSteps
from odradek.base.error_codes import ErrorCode
from odradek.changes.copy_config import COPY_ID
from odradek.changes.copy_status import CopyPhase, CopyStatus
from odradek.client.errors import BrokerError
from odradek.connect.copying import metrics, task
from odradek.connect.copying.copies import SinkMemory
from odradek.connect.copying.stored_entries import summary_entry
from odradek.connect.core.configs import CONNECTOR, TaskId
from odradek.connect.core.error_handling import Failure, Stage
from odradek.connect.plugin.errors import DependencyFailed
from odradek.connect.tasks import record_errors

STEP_MS = 7_200_000


@pytest.fixture
def clock(monkeypatch):
    manual = ManualClock()
    steps = ClockSteps(manual)
    for module in (metrics, task, record_errors):
        monkeypatch.setattr(module, "CLOCK_STEPS", steps)
    return manual


def test_stored_staleness_of_a_sink_keeps_growing_after_the_clock_is_set_back(clock):
    entries = SimpleNamespace(summary=CopyStatus(CopyPhase.STREAMING, "", clock.now_ms() - 1_000))

    async def store_status(status, tables):
        entries.summary = status

    entries.store_status = store_status
    paused = SimpleNamespace(_session=None, _job=None, _entries=entries, _memory=SinkMemory(), _failure="", _notice=None)
    paused._summarize = lambda tables: (CopyPhase.STREAMING, "")

    def staleness_ms():
        clock.advance(1_000)
        asyncio.run(task.CopyTask._report(paused))
        return clock.now_ms() - entries.summary.complete_ms

    assert staleness_ms() == 2_000
    clock.set_wall_clock(clock.now_ms() - STEP_MS)
    assert [staleness_ms(), staleness_ms()] == [3_000, 4_000]


def test_record_that_was_stamped_before_a_step_is_sent_again_instead_of_dropped(clock):
    dropped = []
    rules = SimpleNamespace(is_tolerant=True, is_logged=False)
    errors = record_errors.RecordErrors(rules, None, random.Random(1), asyncio.sleep, lambda reason, count: dropped.append(reason))
    failure = Failure(task=None, stage=Stage.KAFKA_PRODUCE, class_name="Producer", error=BrokerError(ErrorCode.INVALID_TIMESTAMP, "orders"))
    asyncio.run(errors.give_up(failure, None))
    assert len(dropped) == 1

    clock.set_wall_clock(clock.now_ms() - STEP_MS)
    with pytest.raises(DependencyFailed):
        asyncio.run(errors.give_up(failure, None))
    assert len(dropped) == 1


def test_staleness_of_a_sink_omits_a_step_forward(clock):
    summary = CopyStatus(CopyPhase.STREAMING, "", clock.now_ms() - 1_000)
    state = SimpleNamespace(
        configs=SimpleNamespace(connectors={"orders": {COPY_ID: "id"}}),
        statuses=SimpleNamespace(by_task={TaskId("orders", CONNECTOR): SimpleNamespace(worker="w", state=None)}, tasks_of=lambda name: {}),
        offsets=SimpleNamespace(of=lambda name: [summary_entry("id", summary)]),
    )
    clock.set_wall_clock(clock.now_ms() + STEP_MS)
    clock.advance(60_000)

    assert next(metrics.copy_families("w", state)) == (metrics.STALENESS, [(["orders"], 61.0)])
