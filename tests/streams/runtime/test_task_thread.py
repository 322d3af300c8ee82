"""Time slices and turns. No test depends on how long anything takes: the budgets are zero or unreachable, or the clock is manual."""

import asyncio
import threading
from itertools import count

import pytest

from odradek.streams.runtime import output_parts
from odradek.streams.runtime.task_thread import TaskThread
from odradek.streams.runtime.time_sharing import TimeAccount, TimeBudgets, TimeSharing
from tests.support.polling import TIMEOUT_S

NEVER_S = 3_600
TINY = TimeBudgets(loop_s=0, slice_s=0, turn_s=NEVER_S)


def run_with_thread(scenario, budgets=TINY, **clocks):
    async def main():
        account = TimeAccount(TimeSharing(budgets, **clocks))
        thread = TaskThread(account, "tasks", lambda: None)
        try:
            return await asyncio.wait_for(scenario(thread, account), TIMEOUT_S)
        finally:
            thread.close()

    return asyncio.run(main())


def test_a_short_call_does_not_yield_to_the_loop_and_is_charged():
    async def scenario(thread, account):
        others = []
        asyncio.get_running_loop().call_soon(others.append, "ran")
        return await thread.run(lambda: 7), list(others), account.cpu_s

    patient = TimeBudgets(loop_s=NEVER_S, slice_s=NEVER_S)
    assert run_with_thread(scenario, patient, cpu_clock=count(10, 2).__next__) == (7, [], 2)


def test_the_error_of_a_call_reaches_its_caller():
    async def scenario(thread, account):
        with pytest.raises(ZeroDivisionError):
            await thread.run(lambda: 1 / 0)
        return await thread.run(lambda: "usable")

    assert run_with_thread(scenario) == "usable"


def test_a_reader_gets_its_turn_when_a_long_call_pauses():
    events, may_pause = [], threading.Event()

    async def scenario(thread, account):
        def work():
            may_pause.wait(TIMEOUT_S)
            events.append("first slice")
            thread.offer_pause()
            events.append("second slice")

        call = asyncio.create_task(thread.run(work))
        await asyncio.sleep(0)
        assert thread.is_running
        may_pause.set()
        await thread.until_stopped()
        events.append("read")
        await call

    run_with_thread(scenario)
    assert events == ["first slice", "read", "second slice"]


@pytest.mark.parametrize("is_closed", [False, True])
def test_an_endless_call_has_ended_when_its_cancellation_or_close_returns(is_closed):
    events = []

    async def scenario(thread, account):
        def work():
            try:
                for _ in thread.paced(count()):
                    events[:] = ["working"]
            finally:
                events.append("ended")

        call = asyncio.create_task(thread.run(work))
        while not events:
            await asyncio.sleep(0)
        if is_closed:
            thread.close()
            assert events == ["working", "ended"]
        while not call.done():
            call.cancel()
            await asyncio.sleep(0)
        assert events == ["working", "ended"]

    run_with_thread(scenario)


def test_the_application_with_the_least_recent_use_gets_the_next_turn():
    now_s, order = [0.0], []

    async def main():
        sharing = TimeSharing(TINY, clock=lambda: now_s[0])
        accounts = {name: TimeAccount(sharing) for name in ("busy", "once busy", "quiet")}
        accounts["once busy"].charge(5, 5)
        now_s[0] = 10
        accounts["busy"].charge(1, 1)

        async def take_turn(name):
            async with sharing.turn(accounts[name]):
                order.append(name)

        async with sharing.turn(TimeAccount(sharing)):
            tasks = [asyncio.create_task(take_turn(name)) for name in accounts]
            await asyncio.sleep(0)
            assert order == []
        await asyncio.gather(*tasks)

    asyncio.run(main())
    assert order == ["quiet", "once busy", "busy"]


def test_a_slice_that_never_pauses_loses_its_turn():
    async def main():
        sharing = TimeSharing(TimeBudgets(turn_s=0))
        async with asyncio.timeout(TIMEOUT_S), sharing.turn(TimeAccount(sharing)), sharing.turn(TimeAccount(sharing)):
            pass

    asyncio.run(main())


def test_a_large_output_lets_other_applications_use_the_loop_between_its_parts():
    order = []

    async def main():
        sharing = TimeSharing()

        async def send(name, parts):
            for _ in range(parts):
                await sharing.wait_for_loop()
                order.append(name)
                sharing.use_up_loop_budget()

        await asyncio.gather(send("large", 4), send("small", 1))

    asyncio.run(main())
    assert order == ["large", "large", "small", "large", "large"]


def test_output_is_split_by_records_and_by_bytes(monkeypatch):
    monkeypatch.setattr(output_parts, "PART_RECORDS", 4)
    monkeypatch.setattr(output_parts, "PART_BYTES", 10)
    output = [("topic", 0, None, bytes(size), 0, (), None) for size in (1, 1, 1, 1, 1, 50, 1, 1)]
    parts = list(output_parts.output_parts(output))
    assert [(len(part), is_full) for part, is_full in parts] == [(4, True), (1, True), (1, True), (2, False)]
    assert [record for part, _ in parts for record in part] == output
