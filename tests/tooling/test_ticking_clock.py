import pytest

from tests.support.ticking_clock import STEP_S, TickingClock


def test_stall_counts_as_one_step():
    system_s = 0
    clock = TickingClock(lambda: system_s)

    system_s += 60
    assert clock.monotonic_s() == STEP_S

    clock.tick()
    system_s += STEP_S / 2
    assert clock.monotonic_s() == pytest.approx(1.5 * STEP_S)
