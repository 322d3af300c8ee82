"""Every Python process of a simulated year imports this at its start.

libfaketime 0.9.10 subtracts its offset from the absolute monotonic deadline that `time.sleep` passes to `clock_nanosleep`, although it
leaves that clock alone. The call then fails with EINVAL. A relative timeout is not affected.
"""

import select
import time


def _sleep(seconds):
    select.select([], [], [], seconds)


time.sleep = _sleep
