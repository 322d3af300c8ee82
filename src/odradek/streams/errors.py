"""The errors of a streams application, and the handlers that decide whether a failed record stops it."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Literal, TypeAlias

from odradek.base.errors import OdradekError
from odradek.streams.records import RawRecord


class StreamsError(OdradekError):
    """The base class of all errors of `odradek.streams`."""


class TopologyError(StreamsError):
    """The topology is invalid."""


class FatalError(StreamsError):
    """A failure that no record caused. Error handlers never see it, because skipping the record would lose valid data."""


class AccessDenied(FatalError):
    """The application's user lacks an ACL. `command` grants all that the application needs."""

    def __init__(self, problem: str, command: str) -> None:
        super().__init__(problem, command)
        self.problem, self.command = problem, command

    def __str__(self) -> str:
        return f"the application lacks an ACL: {self.problem}. To grant what it needs, run this as an administrator: `{self.command}`"


class MisplacedKey(FatalError):
    """A task has received a key that belongs to another one. The worker starts again, and realigns the inputs of `group`."""

    def __init__(self, group: str) -> None:
        super().__init__(group)
        self.group = group


class StoreError(FatalError):
    """A state store's backend failed, or the store is full."""


class ValueTooLarge(FatalError):
    """A stored value or a result does not fit in a record. `problem` names the topic, the key and the size, without the remedy."""

    def __init__(self, problem: str, topic: str) -> None:
        super().__init__(problem, topic)
        self.problem, self.topic = problem, topic

    def __str__(self) -> str:
        return (
            f"{self.problem}. Make the value smaller, for example with a window or with one key per item. To continue with it, raise the "
            f"application's max.request.size and the topic's limit: odradek config alter topic {self.topic} --set max.message.bytes=BYTES"
        )


class PositionLost(FatalError):
    """The state fits no offset of the input. `problem` has the cause, and `command` sets the offsets of a user who accepts the effect."""

    def __init__(self, problem: str, command: str) -> None:
        super().__init__(problem, command)
        self.problem, self.command = problem, command

    def __str__(self) -> str:
        return (
            f"the application cannot continue exactly: {self.problem}. To compute the state again from the input, run "
            f"`odradek streams rebuild`. To keep the state, although it may miss or repeat records, run `{self.command}`"
        )


class RecordError(StreamsError):
    """An operator failed on a record. `__cause__` is the original exception.

    `record` is the raw input record, or None in a punctuator. `location` is the application's source line that added the operator.
    """

    action = "process"

    def __init__(self, operator: str, location: str, task_id: str, record: RawRecord | None, cause: BaseException) -> None:
        self.operator, self.location, self.task_id, self.record = operator, location, task_id, record
        subject = "a punctuation" if record is None else f"the record at offset {record.offset} of {record.topic}-{record.partition}"
        where = f" ({location})" if location else ""
        super().__init__(f"operator {operator}{where} in task {task_id} failed to {self.action} {subject}: {_explained(cause)}")
        self.__cause__ = cause


def _explained(cause: BaseException) -> str:
    """The serde of strings is `str.encode` itself, for speed, so its error needs a translation."""
    found = re.match(r"descriptor 'encode' for 'str' objects doesn't apply to a '([\w.]+)' object", str(cause))
    if found is None:
        return f"{type(cause).__name__}: {cause}"
    remedy = f"declare the type with key={found[1]} or value={found[1]}, on both sides of a join, or convert it with str()"
    return f"TypeError: expected str, not {found[1]}; {remedy}"


class DeserializationError(RecordError):
    """A source could not deserialize a record. `deserialization.exception.handler` decides what happens."""

    action = "deserialize"


class ProcessingError(RecordError):
    """An operator raised an exception. `processing.exception.handler` decides what happens."""


class SerializationError(RecordError):
    """A sink could not serialize a result. `production.exception.handler` decides what happens."""

    action = "serialize the result of"


ErrorHandler: TypeAlias = Callable[[RecordError], Literal["fail", "continue"]]


def fail(error: RecordError) -> Literal["fail"]:
    """The default error handler: stop processing."""
    return "fail"


def skip(error: RecordError) -> Literal["continue"]:
    """The error handler that drops the record, which is logged and counted, and continues."""
    return "continue"


def error_handler(setting: str, given: object) -> ErrorHandler:
    """Return the handler for the value of a setting: `fail`, `continue`, the class name of Java's equivalent, or a function."""
    if callable(given):
        return given
    name = str(given).rpartition(".")[2]
    if name in ("fail", "DefaultProductionExceptionHandler", "LogAndFailExceptionHandler", "LogAndFailProcessingExceptionHandler"):
        return fail
    if name in ("continue", "LogAndContinueExceptionHandler", "LogAndContinueProcessingExceptionHandler"):
        return skip
    raise StreamsError(f"{setting} must be 'fail', 'continue' or a function that returns one of them, not {given!r}")
