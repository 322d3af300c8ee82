import asyncio
import time

import pytest

from tests.support.patient_loop import run_patiently


def test_timeout_ignores_a_stall_but_expires_when_the_process_is_idle():
    steps = []

    async def scenario():
        async with asyncio.timeout(0.2):
            time.sleep(0.3)
            await asyncio.sleep(0.01)
            steps.append("after the stall")
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        run_patiently(scenario())
    assert steps == ["after the stall"]
