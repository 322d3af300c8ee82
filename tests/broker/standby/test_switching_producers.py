"""What a producer gets from a primary that a planned switch has stopped."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client.errors import BrokerError
from odradek.protocol import standby
from tests.broker.standby.pair import Pair, values_in, write

SWITCH = 1


async def send_as_standby(pair, operation, **arguments):
    await pair.east.command(operation, cluster_id=pair.west.cluster_id, primary_id=pair.east.cluster_id, **arguments)
    await pair.east.until_applied()


async def start_write_during_switch(pair):
    await pair.start()
    await write(pair.east, "before")
    await send_as_standby(pair, standby.STOP, switch=SWITCH)
    await pair.east.until("stop", lambda status: not status.accepts_writes)
    writing = asyncio.ensure_future(write(pair.east, "during"))
    await asyncio.sleep(3)
    assert not writing.done()
    return writing


def test_producer_continues_after_a_cancelled_switch():
    pair = Pair()

    async def scenario():
        writing = await start_write_during_switch(pair)

        await send_as_standby(pair, standby.RESUME, switch=SWITCH)
        await writing

        assert await values_in(pair.east) == ["before", "during"]

    pair.run(scenario)


def test_producer_fails_once_the_standby_has_taken_over():
    pair = Pair()

    async def scenario():
        writing = await start_write_during_switch(pair)

        await send_as_standby(pair, standby.STOP, generation=1_000)

        with pytest.raises(BrokerError, match="Connect to that cluster") as raised:
            await writing
        assert raised.value.code == ErrorCode.POLICY_VIOLATION

    pair.run(scenario)
