"""Keeps the recent log lines of each connector: those that name it, and those from its task threads."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Final, final

from odradek.base.json_value import JsonObject
from odradek.base.structured_log import HumanFormatter, level_name

LINES_MAX: Final = 500
CONNECTORS_MAX: Final = 1_000
# Threads are called `connect-NAME-0` for a task, and `connect-NAME-call` for a call of the connector's class.
THREAD_PREFIX: Final = "connect-"
_MILLISECOND: Final = 1_000


@final
class RecentLogs(logging.Handler):
    """A logging handler. The REST API returns its `lines`."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self.setFormatter(HumanFormatter())
        # Takes a connector's name and a line. Lines are redacted when they are stored, because the secrets may change later.
        self.redact: Callable[[str, str], str] = lambda _, line: line
        self._by_connector: dict[str, deque[JsonObject]] = {}

    def emit(self, record: logging.LogRecord) -> None:
        connector = _connector_of(record)
        if connector is None:
            return
        if connector not in self._by_connector and len(self._by_connector) >= CONNECTORS_MAX:
            self._by_connector.pop(next(iter(self._by_connector)))
        line = self.redact(connector, self.format(record))
        self._by_connector.setdefault(connector, deque(maxlen=LINES_MAX)).append(
            {"time_ms": round(record.created * _MILLISECOND), "level": level_name(record.levelno), "logger": record.name, "line": line}
        )

    def lines(self, connector: str) -> list[JsonObject]:
        return list(self._by_connector.get(connector, ()))


def _connector_of(record: logging.LogRecord) -> str | None:
    named = getattr(record, "connector", None)
    if isinstance(named, str):
        return named
    task = getattr(record, "task", None)
    if isinstance(task, str):
        return task.rpartition("-")[0]
    thread = record.threadName or ""
    # A configuration that is only being validated may have no name yet.
    return thread.removeprefix(THREAD_PREFIX).rpartition("-")[0] or None if thread.startswith(THREAD_PREFIX) else None
