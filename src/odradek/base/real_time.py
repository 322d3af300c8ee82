"""Clocks that keep running while a test freezes time with freezegun or time-machine.

freezegun replaces the functions of `time` in every module's attributes, so a timeout that reads them never expires. It does not look inside
a `partial`, and does not replace `clock_gettime`. time-machine changes only the wall clock, and has an escape hatch.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from functools import partial
from types import BuiltinFunctionType
from typing import Final


def _unfrozen_monotonic() -> Callable[[], float]:
    if isinstance(time.monotonic, BuiltinFunctionType) or not hasattr(time, "clock_gettime"):
        return partial(time.monotonic)
    # This module is being imported while time is frozen. On macOS, `time.monotonic` reads CLOCK_UPTIME_RAW.
    return partial(time.clock_gettime, getattr(time, "CLOCK_UPTIME_RAW", time.CLOCK_MONOTONIC))


real_monotonic_s: Final = _unfrozen_monotonic()


def real_time_ns() -> int:
    """The machine's wall clock, which programs in other languages read too."""
    time_machine = sys.modules.get("time_machine")
    if time_machine is not None and time_machine.escape_hatch.is_travelling():
        return int(time_machine.escape_hatch.time.time_ns())
    return time.clock_gettime_ns(time.CLOCK_REALTIME)
