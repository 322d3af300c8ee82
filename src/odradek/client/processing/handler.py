"""The application's handler, and how the records of a call become its argument.

mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Any, final

from odradek.base.dependency_errors import dependency_failure
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.processing.core.backlog import RecordJob
from odradek.client.processing.core.dead_letter import Stage
from odradek.client.processing.core.dispatcher import Call
from odradek.client.serialization import IS_IN_LOOP, FieldDeserializer, WouldWait


class Unreadable(Exception):
    """The records of `jobs` cannot be deserialized. `stage` and `error` belong to one of them."""

    def __init__(self, stage: Stage, error: Exception, jobs: list[RecordJob]) -> None:
        self.stage = stage
        self.error = error
        self.jobs = jobs


@final
class Handler:
    """If `is_threaded`, `function` runs in other threads, where it cannot be cancelled. `deserializers` is None if both stay bytes."""

    __slots__ = ("deserializers", "function", "is_threaded", "span")

    def __init__(
        self,
        *,
        function: Callable[[Any], Any],
        is_threaded: bool,
        deserializers: tuple[FieldDeserializer, FieldDeserializer] | None,
        span: Callable[[ConsumerRecord], AbstractContextManager[None]] | None,
    ) -> None:
        self.function = function
        self.is_threaded = is_threaded
        self.deserializers = deserializers
        self.span = span

    def argument_in_loop(self, call: Call) -> object:
        """Like `argument`, but raise WouldWait instead of blocking the event loop."""
        if self.deserializers is None:
            return self.argument(call)
        # This is `without_waiting`, whose context manager would cost as much as parsing the record.
        token = IS_IN_LOOP.set(True)
        try:
            return self.argument(call)
        finally:
            IS_IN_LOOP.reset(token)

    def argument(self, call: Call) -> object:
        """The record, or the list of a batch. Each attempt gets new objects, because a failed handler may have changed them.

        Raises:
            Unreadable: a deserializer failed.
        """
        if call.batch is None:
            return self._record(call.job)
        records = []
        failures = []
        for job in call.batch.jobs:
            try:
                records.append(self._record(job))
            except Unreadable as failure:
                if dependency_failure(failure.error) is not None:
                    raise
                failures.append(failure)
        if failures:
            raise Unreadable(failures[0].stage, failures[0].error, [failure.jobs[0] for failure in failures])
        return records

    def _record(self, job: RecordJob) -> object:
        record = job.record
        if self.deserializers is None:
            return record
        key_of, value_of = self.deserializers
        topic, headers = record.topic, record.headers
        has_key = False
        try:
            key = key_of(topic, record.key, headers)
            has_key = True
            value = value_of(topic, record.value, headers)
        except WouldWait:
            raise
        except Exception as error:  # from the application's code or from a serde
            raise Unreadable(Stage.VALUE if has_key else Stage.KEY, error, [job]) from error
        return ConsumerRecord(topic, record.partition, record.offset, record.timestamp_ms, key, value, headers)

    def traced(self, call: Call) -> AbstractContextManager[object]:
        """Start a span for each record of the call, if tracing is set up. Leaving the result ends them."""
        spans = ExitStack()
        if self.span is not None:
            for job in call.jobs:
                spans.enter_context(self.span(job.record))
        return spans


def describe(call: Call) -> str:
    """Name the records of a call in a message."""
    first = f"offset {call.job.record.offset} of {call.job.partition.state.partition}"
    count = len(call.jobs)
    return first if count == 1 else f"a batch of {count} records that starts with {first}"


def timeout_error(timeout_s: float | None) -> TimeoutError:
    return TimeoutError(f"the handler did not finish within {timeout_s:g} s")
