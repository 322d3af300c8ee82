"""What a process costs, read from the kernel: processor time to the nanosecond, resident memory, and who listens on a port."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

# How Linux names the clock of another process: the complement of its id, and the kind that the scheduler keeps (clock_getcpuclockid(3)).
_CPU_CLOCK_KIND: Final = 2
_LISTENING: Final = "0A"


def cpu_s(process_id: int) -> float:
    """Processor time of a process so far: of all its threads, and of the processes that it began, those that ended too.

    Raises:
        OSError: there is no such process.
    """
    used_s = time.clock_gettime((~process_id << 3) | _CPU_CLOCK_KIND)
    # Of children that have ended: cutime and cstime (proc_pid_stat(5)), counted from behind the name, which may have blanks.
    fields = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()
    used_s += (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
    for children in Path(f"/proc/{process_id}/task").glob("*/children"):
        with suppress(OSError):  # it has ended meanwhile
            used_s += sum(map(cpu_s, map(int, children.read_text().split())))
    return used_s


def process_tree(process_id: int) -> list[int]:
    """A process and its descendants."""
    found = [process_id]
    for children in Path(f"/proc/{process_id}/task").glob("*/children"):
        with suppress(OSError):  # it has ended meanwhile
            for child in children.read_text().split():
                found += process_tree(int(child))
    return found


def resident_bytes(process_id: int, *, is_peak: bool = False) -> int:
    """The resident set of a process, or the largest that it has had.

    Raises:
        OSError: there is no such process.
    """
    for line in Path(f"/proc/{process_id}/status").read_text().splitlines():
        if line.startswith("VmHWM:" if is_peak else "VmRSS:"):
            return int(line.split()[1]) * 1024
    raise ProcessLookupError(process_id)


def process_listening_on(port: int) -> int | None:
    """The process of this machine that listens on `port`, or None where it is not ours to see."""
    inodes = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(FileNotFoundError):
            for line in Path(table).read_text().splitlines()[1:]:
                fields = line.split()
                if fields[3] == _LISTENING and int(fields[1].rpartition(":")[2], 16) == port:
                    inodes.add(f"socket:[{fields[9]}]")
    for directory in Path("/proc").iterdir():
        if directory.name.isdecimal() and _holds_one_of(directory / "fd", inodes):
            return int(directory.name)
    return None


def _holds_one_of(directory: Path, inodes: set[str]) -> bool:
    with suppress(OSError):
        for entry in directory.iterdir():
            with suppress(OSError):
                if os.readlink(entry) in inodes:
                    return True
    return False


def dirty_bytes() -> int:
    """What the page cache of this machine still has to write to its disk."""
    return _machine_memory("Dirty")


def free_bytes() -> int:
    """Memory of this machine that nobody uses, not even the page cache."""
    return _machine_memory("MemFree")


def _machine_memory(name: str) -> int:
    for line in Path("/proc/meminfo").read_text().splitlines():
        if line.startswith(f"{name}:"):
            return int(line.split()[1]) * 1024
    return 0
