"""A source task's work ends at a stop, and otherwise costs nothing."""

import asyncio

import pytest

from odradek.connect.tasks.stoppable import Finished, Stoppable


def run(scenario):
    async def main():
        stopped = asyncio.get_running_loop().create_future()
        await scenario(Stoppable(stopped), stopped)

    asyncio.run(main())


def test_work_that_does_not_wait_lets_no_other_task_run():
    async def work():
        return 7

    async def scenario(stoppable, _):
        sends = []
        asyncio.get_running_loop().call_soon(sends.append, "a Produce request")
        assert (await stoppable.run(work()), sends) == (Finished(7), [])

    run(scenario)


@pytest.mark.parametrize("is_task", [False, True])
@pytest.mark.parametrize("cleanup_error", [None, OSError()])
def test_stop_cancels_the_work_and_waits_for_its_cleanup(is_task, cleanup_error):
    async def scenario(stoppable, stopped):
        cleanups = []

        async def work():
            try:
                stopped.set_result(None)
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0)
                cleanups.append("done")
                if cleanup_error is not None:
                    raise cleanup_error

        outcome = await stoppable.run(asyncio.ensure_future(work()) if is_task else work())
        assert (outcome, cleanups, asyncio.current_task().cancelling()) == (None, ["done"], 0)
        assert await stoppable.run(asyncio.Event().wait()) is None

    run(scenario)


def test_timeout_of_the_work_is_not_taken_for_a_stop():
    async def scenario(stoppable, _):
        with pytest.raises(TimeoutError):
            await stoppable.run(asyncio.wait_for(asyncio.Event().wait(), 0))

    run(scenario)
