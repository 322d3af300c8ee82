"""A log handler that never blocks on its reader.

A write blocks forever on a pipe that is not read, or on a terminal paused with Ctrl-S, and would freeze the whole node, including its
signal handling. A line is therefore written directly only if the descriptor is writable. Otherwise a background thread writes it, and later
lines queue up to `BACKLOG_BYTES_MAX`. Further lines are dropped, and their count is logged when the reader resumes.
"""

from __future__ import annotations

import logging
import os
import select
import threading
from collections import deque
from typing import Final, final

# Enough for a burst of lines with a slow reader.
BACKLOG_BYTES_MAX: Final = 1 << 20
# How long an exiting process waits for its queued lines to be read.
LAST_LINES_S: Final = 0.5


@final
class LogOutput(logging.Handler):
    """Writes to `descriptor` and never closes it."""

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._descriptor = descriptor
        # Not the handler's own lock, which `logging` holds at exit while `flush` waits for the last lines.
        self._guard = threading.Lock()
        self._backlog: deque[bytes] = deque()
        self._backlog_bytes = 0
        self._lost_count = 0
        self._writer: threading.Thread | None = None

    def emit(self, record: logging.LogRecord) -> None:
        try:
            line = self._encoded(record)
        except Exception:  # as in other handlers, a formatting error affects only this line
            self.handleError(record)
            return
        with self._guard:
            if self._writer is None:
                rest = self._write(line, wait_ms=0)
                if rest:
                    self._begin_backlog(rest)
            elif self._lost_count or self._backlog_bytes + len(line) > BACKLOG_BYTES_MAX:
                self._lost_count += 1
            else:
                self._keep(line)

    def flush(self) -> None:
        """Wait briefly for the queued lines to be read."""
        writer = self._writer
        if writer is not None:
            writer.join(LAST_LINES_S)

    def _encoded(self, record: logging.LogRecord) -> bytes:
        return f"{self.format(record)}\n".encode(errors="backslashreplace")

    def _write(self, line: bytes, *, wait_ms: int | None) -> bytes:
        """Write as much as possible, waiting up to `wait_ms` (None: no limit) for the descriptor. Return the unwritten rest."""
        try:
            while line and _has_room(self._descriptor, wait_ms):
                # A writable descriptor accepts PIPE_BUF bytes without blocking.
                line = line[os.write(self._descriptor, line[: select.PIPE_BUF]) :]
        except BlockingIOError:
            return line
        except OSError:
            # Drop the line: the pipe or terminal is closed, or the disk is full.
            return b""
        return line

    def _keep(self, line: bytes) -> None:
        self._backlog.append(line)
        self._backlog_bytes += len(line)

    def _begin_backlog(self, rest: bytes) -> None:
        writer = threading.Thread(target=self._write_backlog, name="odradek-log", daemon=True)
        self._keep(rest)
        self._writer = writer
        try:
            writer.start()
        except RuntimeError:
            # The system cannot start another thread.
            self._writer = None
            self._backlog.clear()
            self._backlog_bytes = 0

    def _write_backlog(self) -> None:
        """Write the backlog until it is empty. Runs in the background thread."""
        while (line := self._next_line()) is not None:
            while line:
                line = self._write(line, wait_ms=None)

    def _next_line(self) -> bytes | None:
        with self._guard:
            if self._backlog:
                line = self._backlog.popleft()
                self._backlog_bytes -= len(line)
                return line
            if self._lost_count:
                lost_count, self._lost_count = self._lost_count, 0
                return self._encoded(_loss(lost_count))
            self._writer = None
            return None


def _has_room(descriptor: int, wait_ms: int | None) -> bool:
    """Whether a write to `descriptor` would return immediately, even if with an error."""
    poll = select.poll()
    poll.register(descriptor, select.POLLOUT)
    return bool(poll.poll(wait_ms))


def _loss(count: int) -> logging.LogRecord:
    sentence = "log lines were dropped here because the output was not being read"
    return logging.makeLogRecord({"name": "odradek.log", "levelno": logging.WARNING, "msg": sentence, "lines": count})
