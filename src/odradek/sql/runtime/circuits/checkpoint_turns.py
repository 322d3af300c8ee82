"""Decides when the views of one engine are saved, and describes each to its checkpoint.

A kill gives no warning, so a view that has changed is saved every 30 seconds. One whose checkpoint takes two CPU seconds is saved only
every 100, which limits the cost to 2% of a core. One view is saved at a time. Its next job waits only while its state is captured, and
runs while the files are written.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.circuits.threads import Threads
from odradek.sql.runtime.circuits.view_checkpoint import SavedResult, Subject
from odradek.sql.runtime.circuits.view_output import ViewOutput
from odradek.streams.processors.pacer import Pacer

log = logging.getLogger("odradek.sql")

INTERVAL_S: Final = 30.0
_CPU_SHARE_MAX: Final = 0.02


@final
class CheckpointTurns:
    """Call the methods in the event loop."""

    def __init__(self, threads: Threads, now_s: Callable[[], float]) -> None:
        self.is_enabled = False
        self._threads = threads
        self._now_s = now_s
        self._is_saving = False
        # They are called when the turn is free again.
        self._waiting: set[Callable[[], None]] = set()

    def offer(self, output: ViewOutput, offer_again: Callable[[], None]) -> None:
        """Start to save the view if that is due. Call this whenever its circuit has settled."""
        view = output.view
        if not self.is_enabled or self._now_s() < max(output.saved_s + INTERVAL_S, output.next_save_s):
            return
        revision = view.revision, None if output.published is None else output.published.mark
        if revision == output.saved_revision or view.is_busy or view.work.is_resumable or view.state is None:
            return
        if self._is_saving:
            self._waiting.add(offer_again)
            return
        self._is_saving = view.is_saving = True
        output.saved_s, output.saved_revision = self._now_s(), revision
        view.work.captured.clear()
        saving = self._threads.run(partial(_timed_save, view, _subject_of(output)))
        saving.add_done_callback(partial(self._finish, output))

    def _finish(self, output: ViewOutput, saving: asyncio.Future[float]) -> None:
        view, error = output.view, saving.exception()
        self._is_saving = view.is_saving = False
        if error is None:
            output.next_save_s = self._now_s() + saving.result() / _CPU_SHARE_MAX
        elif isinstance(error, Exception):
            output.saved_revision = None
            _report(view, error)
        if not view.is_busy:
            view.on_job_end()
        waiting, self._waiting = self._waiting, set()
        for offer_again in waiting:
            offer_again()

    def save_at_stop(self, output: ViewOutput) -> None:
        """This blocks, because an interpreter that is shutting down starts no thread. The view must not be busy."""
        view = output.view
        # Without an intact state, as after a cancelled job, the previous checkpoint saves more work than the rows alone.
        if view.state is None or (view.work.has_checkpoint and not view.work.is_intact):
            return
        try:
            view.work.save(_subject_of(output), Pacer())
        except (OdradekError, OSError) as error:
            _report(view, error)


def _timed_save(view: CircuitView, subject: Subject | None) -> float:
    """Return the CPU seconds."""
    started_s = time.thread_time()
    view.measured(partial(view.work.save, subject, view.work.cancellation))
    return time.thread_time() - started_s


def _report(view: CircuitView, error: Exception) -> None:
    is_expected = isinstance(error, OdradekError | OSError)
    details = {"view": view.name, "reason": str(error)}
    log.warning(
        "the checkpoint of a view cannot be written",
        extra={
            **details,
            "help": "free space in state.dir, which must support hard links; the view is correct, but a restart takes longer",
        },
        exc_info=None if is_expected else error,
    )


def _subject_of(output: ViewOutput) -> Subject | None:
    """Return None if nothing would vouch for the view's rows after a restart."""
    view, published, position = output.view, output.published, output.own_position
    state, frame, writer = view.state, view.frame, view.work.writer
    if state is None or writer is None or state.snapshot is not writer.snapshot:
        return None
    histories = view.histories() if view.work.is_intact else []
    inputs = None
    if histories and frame is not None and view.inputs is not None:
        progress = output.progress_in(frame, view.input_offsets(frame))
        inputs = {name: table.snapshot for name, table in view.inputs.items()}
    elif published is not None and published.snapshot is state.snapshot and position is not None and not position.is_held:
        progress, histories = position.progress, []
    else:
        return None
    result = SavedResult(
        progress=progress,
        histories=histories,
        read_position=view.read_position,
        checked_ms=view.checked_ms,
        complete_ms=view.complete_ms,
        findings=list(state.findings),
        table_findings=list(view.table_findings),
        problem_counts=dict(view.problem_counts),
        mark=None if published is None else published.mark,
        saved_ms=wall_clock_ms(),
    )
    return Subject(result, None if published is None else published.snapshot, inputs)
