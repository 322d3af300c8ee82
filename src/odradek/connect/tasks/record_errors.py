"""Deals with records that cannot be moved: tries again, logs, writes dead letters, and ends the task where nothing may be left out."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeVar, final

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.core.error_handling import ErrorRules, Failure
from odradek.connect.plugin.errors import RetriableError, ToleranceExceeded

log = logging.getLogger("odradek.connect")

Result = TypeVar("Result")


class Letters(Protocol):
    """Takes what could not be moved."""

    async def send(self, record: ConsumerRecord, failure: Failure) -> None: ...


@final
class RecordErrors:
    """`skipped` counts the records that were left out."""

    def __init__(self, rules: ErrorRules, letters: Letters | None, rng: random.Random, pause: Callable[[float], Awaitable[None]]) -> None:
        """`pause` waits so many seconds, or less if the task is to stop."""
        self._rules = rules
        self._letters = letters
        self._rng = rng
        self._pause = pause
        self.skipped = 0

    @property
    def is_tolerant(self) -> bool:
        """Whether the task goes on without a record that cannot be moved."""
        return self._rules.is_tolerant

    async def again(self, operation: Callable[[], Result], error: Exception) -> Result:
        """The result of an operation that has failed with `error`, if that was to pass.

        Raises:
            What it raises in the end.
        """
        loop = asyncio.get_running_loop()
        begun_s, attempt = loop.time(), 0
        while isinstance(error, RetriableError):
            pause_ms = self._rules.pause_ms(attempt, round((loop.time() - begun_s) * 1_000), self._rng)
            if pause_ms is None:
                break
            await self._pause(pause_ms / 1_000)
            try:
                return operation()
            except Exception as later:  # the connector's or a converter's
                error = later
            attempt += 1
        raise error

    async def give_up(self, failure: Failure, record: ConsumerRecord | None) -> None:
        """Log, write a dead letter, and go on without the record.

        Raises:
            ToleranceExceeded: nothing may be left out.
        """
        if self._rules.is_logged or not self._rules.is_tolerant:
            log.error(failure.sentence(names_record=self._rules.names_records), exc_info=failure.error)
        if self._letters is not None and record is not None:
            await self._letters.send(record, failure)
        if not self._rules.is_tolerant:
            raise ToleranceExceeded(failure.error) from failure.error
        self.skipped += 1
