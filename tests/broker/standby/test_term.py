"""The duties of a term."""

import asyncio

from odradek.broker.standby.term import TermEnded, run_all


def test_cancellation_is_not_replaced_by_a_duty_that_fails_in_the_same_turn():
    """The term would start again, and keep its node from stopping."""

    async def scenario():
        async def fail():
            running.cancel()
            raise TermEnded

        running = asyncio.create_task(run_all([fail(), asyncio.sleep(3600)]))
        await asyncio.wait([running])
        return running.cancelled()

    assert asyncio.run(scenario())
