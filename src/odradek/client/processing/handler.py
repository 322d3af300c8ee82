"""The application's handler, and how the records of a call become its argument."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any, final

from odradek.base.dependency_errors import dependency_failure
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.processing.core.backlog import RecordJob
from odradek.client.processing.core.dead_letter import Stage
from odradek.client.processing.core.dispatcher import Call
from odradek.client.serialization import FieldDeserializer, WouldWait, call_without_waiting


class Unreadable(Exception):
    """The records of `jobs` cannot be deserialized. `stage` and `error` belong to one of them."""

    def __init__(self, stage: Stage, error: Exception, jobs: list[RecordJob]) -> None:
        self.stage = stage
        self.error = error
        self.jobs = jobs


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Handler:
    """If `is_threaded`, `function` runs in other threads, where it cannot be cancelled."""

    function: Callable[[Any], Any]
    is_threaded: bool
    # None if the consumer has no deserializer.
    deserializers: tuple[FieldDeserializer, FieldDeserializer] | None
    span: Callable[[ConsumerRecord], AbstractContextManager[None]] | None

    def argument_in_loop(self, call: Call) -> object:
        """Like `argument`, but raise WouldWait instead of blocking the event loop."""
        if call.batch is not None:
            return call_without_waiting(self.argument, call)
        if self.deserializers is None:
            return call.job.record
        return call_without_waiting(self._record, call.job)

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

    def _record(self, job: RecordJob) -> ConsumerRecord[Any, Any]:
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

    @contextmanager
    def traced(self, call: Call) -> Iterator[None]:
        """Record a span for each record of the call, if tracing is set up."""
        with ExitStack() as spans:
            if self.span is not None:
                for job in call.jobs:
                    spans.enter_context(self.span(job.record))
            yield


def describe(call: Call) -> str:
    """Name the records of a call in a message."""
    first = f"offset {call.job.record.offset} of {call.job.partition.state.partition}"
    count = len(call.jobs)
    return first if count == 1 else f"a batch of {count} records that starts with {first}"


def timeout_error(timeout_s: float | None) -> TimeoutError:
    return TimeoutError(f"the handler did not finish within {timeout_s:g} s")
