"""A wall clock that all processes of a run share, and that the run moves.

libfaketime adds the seconds in one file to every reading of the wall clock. After `clock.move(6 * DAY_S)`, the file has `+518400`, and the
nodes, the services, PostgreSQL and this process all see the sixth day. The monotonic clock and the times of files stay real.
"""

import os
import time
from contextlib import contextmanager
from pathlib import Path

HOUR_S = 3_600
DAY_S = 24 * HOUR_S
WEEK_S = 7 * DAY_S
PRELOAD = Path(__file__).with_name("preload")
_FILE_VARIABLE = "FAKETIME_TIMESTAMP_FILE"


def library():
    """The path of libfaketime's build for programs with threads, or None."""
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


def environment(path, source):
    """Create the clock's file, and return the variables that make a process use it. `source` is its `src` folder."""
    path.write_text("+0")
    return {
        "LD_PRELOAD": str(library()),
        _FILE_VARIABLE: str(path),
        # With a cache, the processes would disagree by days for up to a second.
        "FAKETIME_NO_CACHE": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        # This workaround ends timed waits early, so that threads spin.
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        "NO_FAKE_STAT": "1",
        "PYTHONPATH": f"{PRELOAD}:{source}",
    }


@contextmanager
def without_shared_memory():
    """For processes of another user, who may not open libfaketime's shared memory. Any other would leave its own behind when killed."""
    names = os.environ.pop("FAKETIME_SHARED")
    try:
        yield
    finally:
        os.environ["FAKETIME_SHARED"] = names


def now_ms():
    return time.time_ns() // 1_000_000


def real_time_s():
    """The clock of file times."""
    return time.time() - int(Path(os.environ[_FILE_VARIABLE]).read_text())


class MovedClock:
    """Use this in a process that was started with `environment`."""

    def __init__(self):
        self._path = Path(os.environ[_FILE_VARIABLE])
        self.offset_s = 0

    def move(self, seconds):
        difference_s = time.time() - time.monotonic()
        self.offset_s += seconds
        staged = self._path.with_suffix(".next")
        staged.write_text(f"{self.offset_s:+d}")
        staged.replace(self._path)
        moved_s = time.time() - time.monotonic() - difference_s
        assert abs(moved_s - seconds) < 60, f"libfaketime moved the wall clock by {moved_s:.0f} s instead of {seconds} s"
