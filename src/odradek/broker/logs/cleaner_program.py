"""The main program of a cleaner process (`cleaner_process.py`). It compacts one log at a time until the node exits or stops it."""

from __future__ import annotations

import fcntl
import os
import pickle
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO, Final, final

from odradek.base.process.child_process import exit_immediately, on_parent_exit
from odradek.base.process.own_program import become_helper
from odradek.broker.logs.cleaner_messages import CleanGroup, GroupCleaned, KeysRead, ReadKeys
from odradek.broker.logs.cleaner_pace import CleaningStopped
from odradek.storage.cleaner.cleaning import Cleaning

# The bytes between progress reports, at which the node can throttle or stop the cleaner. This gives about forty reports per second; more
# would affect request latency.
BYTES_PER_REPORT: Final = 4 << 20
# When all CPUs are busy, a cleaner gets a tenth of the node's CPU share.
NICENESS: Final = 10


class _Abandoned(BaseException):
    """The node has exited."""


@final
class Service:
    """Serves the node's requests. `run` returns when the node has exited."""

    def __init__(self, requests: BinaryIO, responses: BinaryIO) -> None:
        self._requests = requests
        self._responses = responses
        self._node_process_id = os.getppid()
        self._cleaning: Cleaning | None = None
        self._directory = ""
        self._groups_left = 0
        self._unreported_bytes = 0

    def run(self) -> None:
        with suppress(_Abandoned):
            while True:
                request = self._hear()
                try:
                    response = self._response_to(request)
                except Exception as error:
                    error.add_note(traceback.format_exc())
                    response = error
                self._say(response)

    def _response_to(self, request: object) -> object:
        match request:
            case ReadKeys(plan, memory, secret):
                self._directory = plan.directory
                self._cleaning = cleaning = Cleaning(plan, memory, self._pace, secret)
                cleaning.read_keys()
                groups = cleaning.groups()
                self._groups_left = len(groups)
                return KeysRead(cleaning.end_offset, groups, cleaning.statistics)
            case CleanGroup(base_offsets) if self._cleaning is not None:
                with self._alone():
                    size = self._cleaning.clean(base_offsets).size
                statistics = self._cleaning.statistics
                self._groups_left -= 1
                if self._groups_left == 0:
                    # The process may now be idle for a while, and should not keep the offset map.
                    self._cleaning = None
                return GroupCleaned(size, statistics)
        raise ValueError(request)

    def _pace(self, byte_count: int) -> None:
        self._unreported_bytes += byte_count
        if self._unreported_bytes >= BYTES_PER_REPORT:
            self._say(self._unreported_bytes)
            self._unreported_bytes = 0
            if not self._hear():
                raise CleaningStopped

    def _hear(self) -> object:
        try:
            return pickle.load(self._requests)
        except EOFError:
            raise _Abandoned from None

    def _say(self, message: object) -> None:
        try:
            pickle.dump(message, self._responses)
            self._responses.flush()
        except BrokenPipeError:
            raise _Abandoned from None

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Lock the log's directory. After a node is killed and restarted, its old cleaner may still be writing there."""
        descriptor = os.open(self._directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            # Some network file systems cannot lock directories.
            with suppress(OSError):
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            # The lifeline's thread may not have run yet.
            if os.getppid() != self._node_process_id:
                raise _Abandoned
            yield
        finally:
            os.close(descriptor)


def main() -> None:
    become_helper()
    on_parent_exit(exit_immediately)
    os.nice(NICENESS)
    Service(sys.stdin.buffer, sys.stdout.buffer).run()
    # A normal exit would try to flush output to the node, which has exited.
    os._exit(0)


if __name__ == "__main__":
    main()
