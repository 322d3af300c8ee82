"""Measures a deployment once a week. `growth.py` judges the samples."""

import os
import re
import time
from collections import Counter
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path

from tests.year import processes
from tests.year.backup import bytes_in_bases
from tests.year.clock import real_time_s
from tests.year.growth import IDLE, REFERENCE

# The share of a core that a process uses for its heartbeats and periodic work.
IDLE_SHARE = 0.03
# The sizing page lists this topic as growing with each statement. So its size per week is judged, and its files are not counted.
# Each base of the backup has a copy of it, which is judged likewise.
COMMAND_TOPIC = "_command_topic"
# SQLite reuses its write-ahead log only once that has 1,024 pages, which takes a small store longer than a year.
WAL_BYTES = 5 << 20
# An obsolete metadata segment is unlinked after a real minute and the next snapshot. No setting shortens that, and it spans several weeks.
METADATA_DELETION_S = 90


class Meter:
    def __init__(self, deployment):
        self._deployment = deployment
        self._sample = {}
        self._starts = {}
        self._loop_times_s = []
        self.pids = {}

    def note_processes(self):
        self.pids = self._deployment.pids()

    def note(self, kind, name, value):
        self._sample[kind, name] = value

    @contextmanager
    def operation(self, name, prefixes=""):
        """Measure the CPU time of the processes whose names have one of these prefixes. A week's cheapest run counts."""
        pids = [pid for process in self.pids if process.startswith(prefixes) for pid in self._members(process)]
        before_s, started_s = _cpu_times_s(pids, processes.cpu_clock_s), time.monotonic()
        yield
        cpu_s = sum(after_s - before_s[pid] for pid, after_s in _cpu_times_s(before_s, processes.cpu_clock_s).items())
        waited_s = max(time.monotonic() - started_s - cpu_s, 0)
        if cpu_s < self._sample.get(("operation", name), inf):
            self.note("operation", name, cpu_s)
            self.note(IDLE, name, waited_s * len(pids) * IDLE_SHARE)
        self._loop_times_s.append(_loop_time_s())

    def note_start(self):
        """Call this when new processes have caught up."""
        self.note_processes()
        self._starts = {("start", name): sum(_cpu_times_s(self._members(name), processes.cpu_s).values()) for name in self.pids}

    def take_starts(self):
        starts, self._starts = self._starts, {}
        return starts

    def take_sample(self, admin, week):
        """Return all figures since the previous sample."""
        totals = Counter()
        for name in self.pids:
            for member in self._members(name):
                # A helper process can end at any time.
                with suppress(OSError, KeyError):
                    totals.update({(kind, name): value for kind, value in processes.usage(member).items()})
                    totals["descriptors", name] += sum(COMMAND_TOPIC not in path for path in processes.open_files(member))
        self.note("count", "groups", len(admin.list_groups()))
        self.note("count", "transactional ids", len(admin.list_transactions()))
        self.note("count", "topics", len(admin.describe_topics(None).topics))
        sample = self._sample | totals | _stored(self._deployment.disk, self._deployment.bucket, week)
        sample[REFERENCE] = sum(self._loop_times_s) / len(self._loop_times_s)
        self._sample, self._loop_times_s = {}, []
        return sample

    def _members(self, name):
        return [self.pids[name]] if name == "up" else processes.family(self.pids[name])


def _cpu_times_s(pids, read):
    times_s = {}
    for pid in pids:
        with suppress(OSError):
            times_s[pid] = read(pid)
    return times_s


def _loop_time_s():
    start_s = time.thread_time()
    sorted({str(number): number for number in range(10_000)})
    return time.thread_time() - start_s


def _stored(disk, bucket, week):
    """Bytes and files by topic or folder, and in total. Names that differ only in their numbers count together."""
    totals = Counter()
    for folder, folders, names in os.walk(disk):
        parts = [part for part in Path(folder).relative_to(disk).parts if not re.fullmatch(r"node-\d", part)]
        group = re.sub(r"[0-9a-f]{8,}|\d+", "N", "/".join(parts[:2])) or "."
        if Path(folder).is_relative_to(bucket):
            group = bucket.name
        size, file_count = 0, len(folders)
        for name in names:
            with suppress(FileNotFoundError):
                status = os.stat(Path(folder, name))
                if "__cluster_metadata" in group and name.endswith(".deleted") and real_time_s() - status.st_ctime < METADATA_DELETION_S:
                    continue
                file_count += 1
                # Indexes are sparse.
                used = min(status.st_size, status.st_blocks * 512)
                size += max(used - WAL_BYTES, 0) if name.endswith("-wal") else used
        if COMMAND_TOPIC in group:
            totals["disk", f"{group}, per week"] += size / week
            continue
        for name in (group, "everything"):
            totals["disk", name] += size
            totals["files", name] += file_count
    copied_bytes = bytes_in_bases(bucket, COMMAND_TOPIC)
    totals["disk", f"{bucket.name}/{COMMAND_TOPIC}, per week"] = copied_bytes / week
    for name in (bucket.name, "everything"):
        totals["disk", name] -= copied_bytes
    return totals
