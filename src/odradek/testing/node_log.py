"""Collects what one in-process node logs, for `KafkaContainer.get_logs`."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Final, final

from odradek.base.structured_log import ROOT_LOGGER_NAME

LINES_MAX: Final = 10_000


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
            self.lines.append(self.format(record))
        elif logging.lastResort is not None and record.levelno >= logging.lastResort.level and self._is_only_handler():
            # Python prints warnings only while there is no handler, and those of the test's own clients must stay visible.
            logging.lastResort.handle(record)

    def _is_only_handler(self) -> bool:
        return logging.getLogger(ROOT_LOGGER_NAME).handlers == [self] and not logging.getLogger().handlers
