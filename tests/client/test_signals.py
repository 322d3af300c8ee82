"""A task waits for whichever of several signals comes first."""

from __future__ import annotations

import asyncio

from odradek.client.runtime.signals import Signal, first_of


async def turns() -> None:
    """Enough of them for whoever has something to do."""
    for _ in range(5):
        await asyncio.sleep(0)


def test_each_of_several_waiting_tasks_hears_whichever_signal_comes() -> None:
    async def heard() -> None:
        arrived, changed = Signal(), Signal()
        tasks = [asyncio.create_task(first_of(signals, 60)) for signals in ([arrived, changed], [changed], [arrived])]
        await turns()
        changed.set()
        await turns()
        assert [task.done() for task in tasks] == [True, True, False]
        arrived.set()
        await tasks[2]

    asyncio.run(asyncio.wait_for(heard(), 20))


def test_signal_that_came_before_is_heard_and_others_have_a_turn() -> None:
    async def heard() -> list[str]:
        signal = Signal()
        order: list[str] = []
        signal.set()
        asyncio.get_running_loop().call_soon(order.append, "other")
        await first_of([signal], 60)
        order.append("heard")
        signal.clear()
        # Nothing comes any more.
        await first_of([signal], 0.001)
        return order

    assert asyncio.run(asyncio.wait_for(heard(), 20)) == ["other", "heard"]
