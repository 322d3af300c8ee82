"""Handles failed records: retries, logs, writes to the dead letter queue, and fails the task if errors are not tolerated."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Protocol, TypeVar, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.base.dependency_errors import dependency_failure
from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError, ClientError
from odradek.connect.core.error_handling import ErrorRules, Failure, Stage
from odradek.connect.plugin.errors import DependencyFailed, RetriableError, ToleranceExceeded
from odradek.serde.errors import RegistryRefused

log = logging.getLogger("odradek.connect")

Result = TypeVar("Result")
# The errors with which a broker rejects a record for its own size, content or topic name.
_RECORD_ERRORS: Final = (
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.INVALID_RECORD,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
)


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
            DependencyFailed: the record is not at fault, so it is neither skipped nor written to the DLQ.
            AccessDenied: the connector's owner has lost a permission.
        """
        if (cause := _other_cause(failure)) is not None:
            if self._confirm_rights is not None and isinstance(cause, RegistryRefused | BrokerError):
                # The registry or a broker can apply a revocation before the worker does. The worker's message names the ACL.
                await self._confirm_rights()
            raise DependencyFailed(cause) from failure.error
        if self._confirm_rights is not None and any(isinstance(error, RegistryRefused) for error in _causes(failure.error)):
            # Older registries report a schema that the owner may not read as missing.
            await self._confirm_rights()
        if self._rules.is_logged or not self._rules.is_tolerant:
            log.error(failure.sentence(names_record=self._rules.names_records), exc_info=failure.error)
        if self._letters is not None and record is not None:
            await self._letters.send(record, failure)
        if not self._rules.is_tolerant:
            raise ToleranceExceeded(failure.error) from failure.error
        self._on_dropped(f"{failure.stage.lower().replace('_', '-')}-error", 1)


def _other_cause(failure: Failure) -> BaseException | None:
    """Return the error that shows that something other than the record has failed, if there is one."""
    if (unavailable := dependency_failure(failure.error)) is not None:
        return unavailable
    if failure.stage is Stage.TASK_PUT:
        # The connector has decided that its target rejects this record.
        return None
    if isinstance(failure.error, TimeoutError):
        return failure.error
    for error in _causes(failure.error):
        if isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_TIMESTAMP and CLOCK_STEPS.has_stepped_recently():
            # The record got its timestamp before the step. A restart of the task sends it with a new one.
            return error
        if isinstance(error, BrokerError) and error.code in _RECORD_ERRORS:
            return None
        if isinstance(error, ClientError | RetriableError | ImportError | ConnectionError):
            return error
    return None


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__
