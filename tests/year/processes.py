"""Reads the processes of a run from Linux's /proc."""

import os
import re
import time
from contextlib import suppress
from pathlib import Path


def children(pid):
    found = []
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                found += map(int, (thread / "children").read_text().split())
    return [child for child in found if not has_exited(child)]


def family(pid):
    """A process and its descendants, such as the tasks of a Connect worker."""
    return [pid, *(member for child in children(pid) for member in family(child))]


def arguments(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    return []


def open_files(pid):
    found = []
    with suppress(OSError):
        for path in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                found.append(os.readlink(path))
    return found


def has_exited(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    return True


def cpu_s(pid):
    """The CPU time of all threads, including those that have ended, in steps of 10 ms."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cpu_clock_s(pid):
    """Finer than `cpu_s`, but libfaketime adds its offset. So use only differences between two moves of the clock."""
    # This is the value of clock_getcpuclockid(3), which Python lacks.
    clock_id = (~pid << 3) | 2
    return time.clock_gettime(clock_id)


def usage(pid):
    status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
    memory_kib = int(status["RssAnon"]) + int(status["VmSwap"])
    return {"memory": memory_kib * 1024, "threads": int(status["Threads"])}
