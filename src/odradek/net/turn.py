"""A turn is one event loop cycle: read all ready sockets, handle the requests, write to the logs, then respond with one send per
connection.

Responses are sent only at the end of a turn. A response is queued optimistically, before its write has succeeded. The hooks perform the
writes and withdraw responses that must wait longer (`broker.produce.append_turn`). Only `end` may therefore flush a connection. A
connection whose socket becomes writable during a turn is touched, like one with a new response.

The first touched connection schedules `end` to run after the callbacks that are already ready, so every other ready socket is read and
handled first. `end` runs the hooks (each log writes its staged batches once, and parked requests complete) and then flushes each touched
connection once. A lone request is not delayed: its turn ends right after it. A caller that reads several sockets together (`readiness`)
calls `gather` and ends the turn itself, which saves a loop iteration.

If a hook fails, the queued responses may be wrong. The connections touched in that turn are closed without them, and all others continue.

Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Protocol, final

from odradek.net.scheduler import Scheduler, stopped_clock

log = logging.getLogger("odradek.net")


class Flushable(Protocol):
    """A connection's sending side."""

    def flush(self) -> None:
        """Send the queued responses. Called only at the end of a turn."""
        ...

    def abort(self, reason: str) -> None:
        """Close immediately, discarding the queued responses."""
        ...


@final
class Turn:
    """Collects the work between two polls of the sockets. One per event loop."""

    __slots__ = (
        "_afterwards",
        "_call_soon",
        "_ending",
        "_hooks",
        "_is_scheduled",
        "_touched",
        "after_hooks",
        "is_request_expected",
        "is_timing_reads",
        "scheduler",
        "turns_count",
    )

    def __init__(self, call_soon: Callable[[Callable[[], None]], object], now_s: Callable[[], float] = stopped_clock) -> None:
        """`now_s` measures the time budget (`scheduler`)."""
        self._call_soon = call_soon
        self.scheduler = Scheduler(call_soon, now_s)
        self._hooks: list[Callable[[], None]] = []
        # Runs after all hooks and before anything is sent. It starts the disks' work on what the hooks have written.
        self.after_hooks: Callable[[], None] | None = None
        self._touched: dict[Flushable, None] = {}
        self._afterwards: list[Callable[[], None]] = []
        self._is_scheduled = False
        self._ending = False
        self.turns_count = 0
        # Whether a peer is likely to send its next request right after its response. Reset by the poller (see `busy_poll`).
        self.is_request_expected = False
        # While a trace runs, transports set `FrameConnection.read_started_ns`.
        self.is_timing_reads = False

    def add_hook(self, hook: Callable[[], None]) -> None:
        """Run `hook` at the end of every turn, before anything is sent. Hooks run in the order of registration."""
        self._hooks.append(hook)

    def touch(self, connection: Flushable) -> None:
        """Flush `connection` at the end of the turn."""
        self._touched[connection] = None
        if not self._is_scheduled:
            self.request_end()

    def request_end(self) -> None:
        """Schedule the end of the turn, so that the hooks run even if no connection has output."""
        if not self._is_scheduled:
            self._is_scheduled = True
            # If the turn is already ending, `end` reschedules itself.
            if not self._ending:
                self._call_soon(self.end)

    def gather(self) -> None:
        """Start a turn that the caller ends by calling `end` after reading its sockets."""
        self._is_scheduled = True

    def after_sending(self, work: Callable[[], None]) -> None:
        """Run `work` after this turn's responses are sent and before the next read.

        Use it for work that no response waits for but that later requests depend on. The hooks then run again, and new output is sent.
        """
        self._afterwards.append(work)
        if not self._ending:
            self.request_end()

    def end(self) -> None:
        """Run the hooks and flush the touched connections, then repeat for any deferred work."""
        self._ending = True
        self.turns_count += 1
        self.scheduler.renew()
        try:
            self._settle()
            while self._afterwards:
                afterwards, self._afterwards = self._afterwards, []
                for work in afterwards:
                    try:
                        work()
                    except Exception:
                        log.exception("post-response work failed")
                self._settle()
        finally:
            self._ending = False
            if self._is_scheduled or self._touched:
                self._is_scheduled = True
                self._call_soon(self.end)

    def _settle(self) -> None:
        self._is_scheduled = False
        is_settled = True
        for hook in self._hooks:
            try:
                hook()
            except Exception:
                log.exception("an end-of-turn callback failed")
                is_settled = False
        after_hooks = self.after_hooks
        if after_hooks is not None:
            after_hooks()
        # Connections touched by a hook are flushed below. Only those touched while flushing need another turn.
        self._is_scheduled = False
        touched = self._touched
        if not touched:
            return
        self._touched = {}
        for connection in touched:
            if not is_settled:
                _end(connection, "the turn failed before its response was ready")
                continue
            try:
                connection.flush()
            except Exception:
                log.exception("a connection failed unexpectedly")
                _end(connection, "its requests could not be processed")


def _end(connection: Flushable, reason: str) -> None:
    """Close one connection without letting an error affect the others."""
    try:
        connection.abort(reason)
    except Exception:
        log.exception("a connection could not be closed cleanly")
