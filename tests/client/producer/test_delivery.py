"""Awaiting the delivery of one record."""

import asyncio

import pytest

from odradek.client.producer.delivery import Delivery


@pytest.mark.filterwarnings("error")
def test_await_can_be_cancelled_when_warnings_are_errors():
    async def wait_briefly():
        async with asyncio.timeout(0):
            await Delivery(0, lambda: None)

    with pytest.raises(TimeoutError):
        asyncio.run(wait_briefly())
