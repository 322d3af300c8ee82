"""Keeps retry loops from outliving their cancellation: an exception raised during cleanup replaces the CancelledError."""

from __future__ import annotations

import asyncio


def end_if_cancelled(error: Exception) -> None:
    """Call this where `error` was caught and the task would otherwise continue.

    Raises:
        CancelledError: the current task was being cancelled when `error` occurred.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError from error
