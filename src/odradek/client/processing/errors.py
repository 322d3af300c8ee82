"""The error with which `Consumer.process` stops at a record, and the one with which a handler requests a delay."""

from __future__ import annotations

import time
from typing import final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.errors import ClientError
from odradek.client.processing.core.retry_after import REPEAT_DELAY_S_MIN, requested_delay_s


@final
class ProcessingFailed(ClientError):
    """A record failed for good, and could not go to a dead-letter topic. It was not committed, so the group reads it again.

    `record` is the raw record, and `__cause__` is the error of the handler, the deserializer or the dead-letter producer.
    """

    def __init__(self, record: ConsumerRecord, problem: str) -> None:
        self.partition = TopicPartition(record.topic, record.partition)
        self.record = record
        super().__init__(f"offset {record.offset} of {self.partition} {problem}")


class RetryAfter(Exception):
    """Raise this in a handler when its service requests a delay. The call is repeated after the delay, and uses no attempt.

    `delay` is a number of seconds, or the value of an HTTP `Retry-After` header: seconds or a date. A missing or invalid value means one
    second, and the limit is one hour. `seconds` is the result. `Consumer.process` starts no other call during the delay either.

    >>> RetryAfter("120").seconds
    120.0
    """

    def __init__(self, delay: float | str | None) -> None:
        if delay is not None and not isinstance(delay, int | float | str):
            raise Misuse(f"RetryAfter takes seconds or the text of a Retry-After header, not {delay!r}")
        self.seconds = requested_delay_s(delay, time.time())
        super().__init__(self.seconds)

    def __str__(self) -> str:
        return f"the service requested a delay of {self.seconds:.3g} s"


def requested_wait_s(error: BaseException) -> float | None:
    """How long to wait before a call that raised `error` is repeated without using an attempt. None unless it is a RetryAfter."""
    return max(error.seconds, REPEAT_DELAY_S_MIN) if isinstance(error, RetryAfter) else None
