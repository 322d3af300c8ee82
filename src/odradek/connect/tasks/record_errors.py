"""Handles failed records: retries, logs, writes to the dead letter queue, and fails the task if errors are not tolerated."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError
from odradek.connect.core.error_handling import ErrorRules, Failure
from odradek.connect.plugin.errors import AccessDenied, RetriableError, ToleranceExceeded
from odradek.serde.errors import RegistryRefused

log = logging.getLogger("odradek.connect")

Result = TypeVar("Result")


class Letters(Protocol):
    """The dead letter queue (DLQ) writer."""

    async def send(self, record: ConsumerRecord, failure: Failure) -> None: ...


@final
class RecordErrors:
    """`on_dropped` receives the reason and the number of skipped records."""

    def __init__(
        self,
        rules: ErrorRules,
        letters: Letters | None,
        rng: random.Random,
        pause: Callable[[float], Awaitable[None]],
        on_dropped: Callable[[str, int], None],
        confirm_rights: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """`pause` sleeps for the given seconds, or less if the task is stopped. `confirm_rights` is set if the connector has an owner."""
        self._confirm_rights = confirm_rights
        self._rules = rules
        self._letters = letters
        self._rng = rng
        self._pause = pause
        self._on_dropped = on_dropped

    @property
    def is_tolerant(self) -> bool:
        """Whether the task skips a failed record and continues."""
        return self._rules.is_tolerant

    async def again(self, operation: Callable[[], Result], error: Exception) -> Result:
        """Retry an operation that has failed with `error`, as long as its errors are retriable, and return its result.

        Raises:
            Exception: the last error, if it is not retriable or the retry timeout has expired.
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
            except Exception as later:  # any connector or converter error
                error = later
            attempt += 1
        raise error

    async def give_up(self, failure: Failure, record: ConsumerRecord | None) -> None:
        """Log the failure, write the record to the DLQ, and skip it.

        Raises:
            ToleranceExceeded: errors are not tolerated.
            AccessDenied: a missing permission caused the failure.
        """
        if self._confirm_rights is not None:
            await _raise_denial(failure.error, self._confirm_rights)
        if self._rules.is_logged or not self._rules.is_tolerant:
            log.error(failure.sentence(names_record=self._rules.names_records), exc_info=failure.error)
        if self._letters is not None and record is not None:
            await self._letters.send(record, failure)
        if not self._rules.is_tolerant:
            raise ToleranceExceeded(failure.error) from failure.error
        self._on_dropped(f"{failure.stage.lower().replace('_', '-')}-error", 1)


async def _raise_denial(error: BaseException | None, confirm_rights: Callable[[], Awaitable[None]]) -> None:
    """The registry or a broker can apply a revocation before the worker does. That is no fault of the record, which must not be skipped."""
    while error is not None:
        if isinstance(error, RegistryRefused):
            # The registry reports a schema that the owner may not read as missing.
            await confirm_rights()
            if error.refusal.status in (401, 403):
                raise AccessDenied(str(error)) from error
        elif isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise AccessDenied(str(error)) from error
        error = error.__cause__ or error.__context__
