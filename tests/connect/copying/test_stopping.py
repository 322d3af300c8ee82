"""A task stops even if its target's client does not pass a cancellation on."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from odradek.connect.copying import task
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.tasks.host import Signals


@pytest.mark.parametrize("error", [None, RetriableError("the connection was closed")])
def test_task_starts_no_round_after_a_lost_cancellation(monkeypatch, error):
    rounds = []

    async def run():
        signals = Signals()

        async def run_round():
            rounds.append(signals.stop.is_set())
            if signals.stop.is_set():
                raise asyncio.CancelledError
            signals.stop.set()
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                if error is not None:
                    raise error from None
            return True

        monkeypatch.setattr(task, "Session", lambda *_: AsyncMock(run_round=run_round, is_started=False))
        host = Mock(owned_offsets=AsyncMock(return_value={}), table_requests=AsyncMock(return_value={}), store_offsets=AsyncMock())
        plan = Mock(config={"copy.id": "id", "copy.source": "shop"})
        await task.CopyTask(plan, host, signals).run()

    monkeypatch.setattr(task, "Admin", lambda **_: nullcontext())
    monkeypatch.setattr(task, "new_target", lambda *_: AsyncMock())
    monkeypatch.setattr(task, "error_redactor", lambda *_: str)
    monkeypatch.setattr(task, "copy_problems", lambda _: {})
    asyncio.run(run())
    assert rounds == [False]
