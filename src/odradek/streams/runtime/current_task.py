"""Tracks the task that a worker is working on."""

from __future__ import annotations

from dataclasses import dataclass
from typing import final

from odradek.streams.runtime.running_task import RunningTask


@final
@dataclass(slots=True)
class CurrentTask:
    """An exception leaves these set, so that the worker can commit the other tasks."""

    # The task to which an exception belongs, if it belongs to one.
    task: RunningTask | None = None
    # The task whose operators are processing a batch.
    processing: RunningTask | None = None

    def interrupt(self) -> None:
        """End the running batch early. Another thread may call this."""
        if (task := self.processing) is not None:
            task.core.context.is_interrupted = True
