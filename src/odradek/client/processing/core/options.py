"""The arguments of `Consumer.process`, and the rules for handlers that all `process` methods share."""

from __future__ import annotations

import inspect
import math
from annotationlib import Format
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias, final, get_args

from odradek.base.errors import Misuse
from odradek.client.processing.core.retry import Retry, check_retry

Order: TypeAlias = Literal["key", "partition", "none"]

DEFAULT_RETRY: Final = Retry()
BUFFER_RECORDS: Final = 20_000
BUFFER_BYTES: Final = 64 << 20
BATCH_WAIT_S: Final = 0.1
OUTAGE_LIMIT_S: Final = 900.0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessOptions:
    """The constructor raises Misuse for an invalid value."""

    concurrency: int
    order: Order
    retry: Retry | None
    timeout_s: float | None
    dead_letter: str | None
    buffer_records: int
    buffer_bytes: int
    pause_on_outage: bool = False
    outage_limit_s: float | None = OUTAGE_LIMIT_S
    rate: float | None = None
    batch_size: int | None = None
    batch_wait_s: float = BATCH_WAIT_S
    stop_timeout_s: float | None = None
    until_caught_up: bool = False

    def __post_init__(self) -> None:
        for name in ("concurrency", "buffer_records", "buffer_bytes"):
            count = getattr(self, name)
            if type(count) is not int or count < 1:
                raise Misuse(f"{name} must be an integer of at least 1, not {count!r}")
        if self.order not in get_args(Order):
            raise Misuse(f"order must be 'key', 'partition' or 'none', not {self.order!r}")
        check_retry(self.retry)
        for name in ("timeout_s", "stop_timeout_s", "outage_limit_s"):
            seconds = getattr(self, name)
            if seconds is not None and not _is_positive(seconds):
                raise Misuse(f"{name} must be a positive number of seconds, or None; not {seconds!r}")
        if self.rate is not None and not _is_positive(self.rate):
            raise Misuse(f"rate must be a positive number of handler calls a second, or None; not {self.rate!r}")
        for name in ("pause_on_outage", "until_caught_up"):
            if not isinstance(getattr(self, name), bool):
                raise Misuse(f"{name} must be True or False, not {getattr(self, name)!r}")
        if not self.pause_on_outage and self.outage_limit_s != OUTAGE_LIMIT_S:
            raise Misuse("outage_limit_s has no effect without pause_on_outage=True")
        if self.dead_letter is not None and not (isinstance(self.dead_letter, str) and self.dead_letter):
            raise Misuse(f"dead_letter must be the name of a topic, or None; not {self.dead_letter!r}")
        if self.buffer_records < 2 * self.concurrency - 1:
            raise Misuse(f"buffer_records ({self.buffer_records}) cannot fill {self.concurrency} slots; make it twice the concurrency")
        self._check_batches()

    def _check_batches(self) -> None:
        if self.batch_wait_s != 0 and not _is_positive(self.batch_wait_s):
            raise Misuse(f"batch_wait_s must be a number of seconds that is not negative, not {self.batch_wait_s!r}")
        if self.batch_size is None:
            if self.batch_wait_s != BATCH_WAIT_S:
                raise Misuse("batch_wait_s has no effect without batch_size")
        elif type(self.batch_size) is not int or self.batch_size < 1:
            raise Misuse(f"batch_size must be an integer of at least 1, or None; not {self.batch_size!r}")
        elif self.buffer_records < 4 * self.batch_size:
            raise Misuse(f"buffer_records ({self.buffer_records}) cannot fill a batch of {self.batch_size}; make it four times batch_size")


def _is_positive(number: object) -> bool:
    return isinstance(number, int | float) and 0 < number < math.inf


def check_handler(handler: object) -> None:
    """Raise Misuse unless `handler` can be called with one record. Otherwise every record would fail, and become a dead letter."""
    if not callable(handler) or inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise Misuse("the handler must be a function that takes a record, and not a generator")
    try:
        # A decorator may supply further arguments of the function that it wraps.
        signature = inspect.signature(handler, follow_wrapped=False, annotation_format=Format.FORWARDREF)
    except TypeError, ValueError:
        return
    try:
        signature.bind(None)
    except TypeError as error:
        raise Misuse(f"the handler must take one argument, the record: {error}") from None


def check_finished(returned: object) -> None:
    """Raise Misuse if the handler returned work that has not run, so that its record does not count as processed."""
    if inspect.isawaitable(returned) or inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        if inspect.iscoroutine(returned):
            returned.close()
        raise Misuse(f"the handler returned a {type(returned).__name__} without running it; it must finish its work before it returns")
