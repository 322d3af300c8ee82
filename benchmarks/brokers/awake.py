"""Processors that do not sleep while a latency is measured.

A virtual processor that sleeps is given to others by its host, and can come back milliseconds after it was woken. At some thousand requests
a second that is most of what the slowest hundredth waits for, whatever server is asked. It is no way to compare a
broker of many threads with one of a single thread: beside it the p99 of Apache Kafka is half as long again, and ours the same.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

# SCHED_IDLE gives way to everything else of this session at once. It ends with a benchmark that was killed.
_SPIN = """
import os
os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
print(flush=True)
while os.getppid() == {parent}:
    for _ in range(100_000):
        pass
"""


@contextmanager
def awake(processors: Sequence[int]) -> Iterator[None]:
    """Keep these busy with nothing."""
    command = [sys.executable, "-c", _SPIN.format(parent=os.getpid())]
    spinning = [subprocess.Popen(["taskset", "-c", str(one), *command], stdout=subprocess.PIPE) for one in processors]
    try:
        for process in spinning:
            assert process.stdout is not None
            process.stdout.readline()
        yield
    finally:
        for process in spinning:
            process.kill()
            process.communicate()
