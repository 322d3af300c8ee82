"""Adds the fields to what in-process nodes log, and collects one node's lines for `KafkaContainer.get_logs`."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.structured_log import ROOT_LOGGER_NAME, show_fields

LINES_MAX: Final = 10_000
NODE_THREAD_PREFIX: Final = "odradek node "


@final
class _NodeFields(logging.Handler):
    """A node has many loggers. A handler of their parent sees each record before the handlers of the root logger format it."""

    def emit(self, record: logging.LogRecord) -> None:
        if (record.threadName or "").startswith(NODE_THREAD_PREFIX):
            show_fields(record)
        _print_if_unhandled(record, [self])


_NODE_FIELDS: Final = _NodeFields()


def show_node_fields() -> None:
    """Make the lines of in-process nodes show their fields, for example in pytest's captured log."""
    logging.getLogger(ROOT_LOGGER_NAME).addHandler(_NODE_FIELDS)


@final
class NodeLog(logging.Handler):
    """Keeps the last lines of the thread that `thread_id` returns. It does not change the level of any logger."""

    def __init__(self, thread_id: Callable[[], int | None]) -> None:
        super().__init__()
        self.lines: deque[str] = deque(maxlen=LINES_MAX)
        self._thread_id = thread_id
        self.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s %(message)s"))

    def attach(self) -> None:
        logging.getLogger(ROOT_LOGGER_NAME).addHandler(self)

    def detach(self) -> None:
        logging.getLogger(ROOT_LOGGER_NAME).removeHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        if record.thread == self._thread_id():
            show_fields(record)
            self.lines.append(self.format(record))
        else:
            _print_if_unhandled(record, [self, _NODE_FIELDS])


def _print_if_unhandled(record: logging.LogRecord, ours: Sequence[logging.Handler]) -> None:
    """Python prints warnings only while there is no handler. They must stay visible if there are none but `ours`."""
    logger: logging.Logger | None = logging.getLogger(record.name)
    while logger is not None:
        if any(handler not in ours for handler in logger.handlers):
            return
        logger = logger.parent if logger.propagate else None
    if logging.lastResort is not None and record.levelno >= logging.lastResort.level:
        logging.lastResort.handle(record)
