"""The node's side of running compaction in separate processes.

In the node's own process, a cleaner would hold the GIL and delay every request. A separate process can use another CPU core, and the memory
of its offset map is freed when it exits. Starting one costs more than a small compaction, so the node keeps idle ones for a while.
"""

from __future__ import annotations

import pickle
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Final, final

from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.base.process.own_program import own_program
from odradek.broker.logs.cleaner_messages import CleanGroup, GroupCleaned, KeysRead, ReadKeys
from odradek.broker.logs.cleaner_pace import CleanerEnded, CleanerPace, CleaningStopped
from odradek.storage.cleaner.cleaning import CleanerMemory, cleaned_segment
from odradek.storage.cleaner.plan import CleaningPlan
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.segment.segment import Segment

PROGRAM: Final = "odradek.broker.logs.cleaner_program"
# How long a process that has closed its pipes may take to exit.
EXIT_GRACE_S: Final = 10.0


@final
class _CleanerProcess:
    """One cleaner process, started on the first request. Only one thread may use it at a time."""

    def __init__(self) -> None:
        self._process: ChildProcess | None = None

    @property
    def process_id(self) -> int | None:
        """None if the process has not been started."""
        return None if self._process is None else self._process.process_id

    def ask(self, request: object, pace: CleanerPace) -> object:
        """Send a request and return the response. The process is throttled by `pace` in the meantime.

        Raises:
            CleanerEnded: the process could not start, or was killed.
            Exception: whatever the cleaning raised.
        """
        self._process = process = self._process or _begun()
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            message = request
            while True:
                pickle.dump(message, process.stdin)
                process.stdin.flush()
                response = pickle.load(process.stdout)
                if not isinstance(response, int):
                    break
                message = _may_go_on(pace, response)
        except EOFError, BrokenPipeError:
            self._process = None
            raise CleanerEnded(f"the cleaner process {describe_exit(process.finish(EXIT_GRACE_S))}") from None
        if isinstance(response, Exception):
            raise response
        return response

    def end(self) -> None:
        """Kill the process and wait for it to exit."""
        process, self._process = self._process, None
        if process is not None:
            process.finish()


def _begun() -> ChildProcess:
    try:
        return ChildProcess.execute(own_program(PROGRAM), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    except OSError as error:
        raise CleanerEnded(f"cannot start the cleaner process: {error}") from error


def _may_go_on(pace: CleanerPace, byte_count: int) -> bool:
    try:
        pace(byte_count)
    except CleaningStopped:
        return False
    return True


@final
class CleaningElsewhere:
    """A proxy for a `Cleaning` in another process."""

    def __init__(self, process: _CleanerProcess, plan: CleaningPlan, memory: CleanerMemory, pace: CleanerPace, secret: int) -> None:
        self._process = process
        self._plan = plan
        self._memory = memory
        self._pace = pace
        self._secret = secret
        self._groups: Sequence[Sequence[int]] = ()
        self.end_offset = plan.first_dirty_offset
        self.statistics = CleaningStatistics()

    def read_keys(self) -> None:
        # The state of this process's file system object is of no use in another process.
        plan = replace(self._plan, filesystem=RealFileSystem())
        read = self._process.ask(ReadKeys(plan, self._memory, self._secret), self._pace)
        assert isinstance(read, KeysRead)
        self.end_offset, self._groups, self.statistics = read.end_offset, read.groups, read.statistics

    def groups(self) -> Sequence[Sequence[int]]:
        return self._groups

    def clean(self, group: Sequence[int]) -> Segment:
        cleaned = self._process.ask(CleanGroup(group), self._pace)
        assert isinstance(cleaned, GroupCleaned)
        self.statistics = cleaned.statistics
        return cleaned_segment(self._plan, group[0], cleaned.size)


@final
class CleanerProcesses:
    """The pool of a node's cleaner processes."""

    def __init__(self) -> None:
        self._idle: list[_CleanerProcess] = []

    @contextmanager
    def lend(self) -> Iterator[_CleanerProcess]:
        """Borrow a process for one cleaning."""
        process = self._idle.pop() if self._idle else _CleanerProcess()
        try:
            yield process
        finally:
            self._idle.append(process)

    def has_idle(self) -> bool:
        return bool(self._idle)

    def end_idle(self) -> None:
        """Stop the idle processes. This blocks, so call it in a thread."""
        while self._idle:
            self._idle.pop().end()
