"""Runs the steps of one truncation, whose syncs must reach the disk in order.

While a thread performs a sync, and after a step has lacked disk space or descriptors, the log is offline and `is_half_cut`. A caller that
needs the log before the thread has finished calls `finish`, which performs the remaining syncs itself.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, final

from odradek.base.errors import StorageFailure
from odradek.storage.errors import is_shortage
from odradek.storage.files.disk_steps import DiskCall, DiskSteps, SubmitCall, error_of, next_call

if TYPE_CHECKING:
    from odradek.storage.log.location import LogLocation
    from odradek.storage.log.writer import LogWriter


@final
class TruncationRun:
    """`make_steps` returns the steps, which must be repeatable from the start after any failure. Nothing may be staged."""

    __slots__ = ("_awaited", "_location", "_make_steps", "_steps", "_writer")

    def __init__(self, location: LogLocation, writer: LogWriter, make_steps: Callable[[], DiskSteps]) -> None:
        self._location = location
        self._writer = writer
        self._make_steps = make_steps
        self._steps: DiskSteps | None = None
        # The call that a thread is running.
        self._awaited: DiskCall | None = None

    @property
    def is_in_thread(self) -> bool:
        return self._awaited is not None

    def finish(self) -> None:
        """Run the remaining steps, waiting for the disk.

        Raises:
            StorageFailure: the disk failed, and the log is offline; after `NoRoom`, only until the run is repeated.
        """
        call = self._awaited or self._advance(None)
        while call is not None:
            call = self._advance(error_of(call))

    def start(self, submit: SubmitCall) -> None:
        """Like `finish`, but threads wait for the disk. A later failure goes to `DiskListener.on_steps_ended`."""
        if self._awaited is None:
            self._continue(submit, None)

    def _continue(self, submit: SubmitCall, error: BaseException | None) -> None:
        call = self._awaited = self._advance(error)
        if call is not None:
            self._suspend()
            submit(call, partial(self._on_done, submit, call))

    def _on_done(self, submit: SubmitCall, call: DiskCall, error: BaseException | None) -> None:
        if self._awaited is call and self._writer.unfinished_cut is self:
            failure: StorageFailure | None = None
            try:
                self._continue(submit, error)
            except StorageFailure as raised:
                # The directory's owner has been notified of a failure, and the log's user repeats the run after a shortage.
                failure = raised.with_traceback(None)
            if not self.is_in_thread:
                self._location.disk.on_steps_ended(self._location.topic_partition, failure)
        elif isinstance(error, OSError) and not isinstance(error, FileNotFoundError) and not is_shortage(error):
            # `finish` has repeated the call, but a failed sync is reported only once.
            self._writer.fail(error)

    def _advance(self, error: BaseException | None) -> DiskCall | None:
        """Run the steps up to the next call, and return it."""
        writer = self._writer
        self._awaited = None
        if writer.unfinished_cut is self:
            writer.unfinished_cut = None
            writer.is_offline = False
        steps, self._steps = self._steps or self._all_steps(), None
        try:
            call = None if writer.is_offline else next_call(steps, error)
        except OSError as failure:
            if is_shortage(failure) and not writer.is_offline:
                self._suspend()
            raise writer.side_file_failed(failure) from failure
        if writer.is_offline:
            raise StorageFailure(f"the log of {self._location.topic_partition} is offline")
        if call is not None:
            self._steps = steps
        return call

    def _all_steps(self) -> DiskSteps:
        self._writer.cut_torn_tail()
        yield from self._make_steps()
        self._location.disk.require_checkpoints()
        backlog = self._writer.tail.backlog
        if backlog is not None:
            # The rounds have skipped the log while it was offline.
            backlog.request_segment_sync()

    def _suspend(self) -> None:
        self._writer.go_offline()
        self._writer.unfinished_cut = self
