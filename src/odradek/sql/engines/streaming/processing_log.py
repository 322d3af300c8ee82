"""Reports the records that a query could not process. The query continues with the next record."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, Literal, NamedTuple, TypeAlias

from odradek.sql.language.expressions.text_order import NumericTextWarning
from odradek.sql.language.formats.json_coercion import CoercionError
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import CONDITION_NAMES, sqlstate_of

RowErrorHandler: TypeAlias = Callable[[str, BaseException | None, Row | None], None]
_MAX_CAUSES = 8
# A string, which a label's limit may have cut short, or a number.
_LITERAL: Final = re.compile(r"'(?:[^']|'')*(?:'|$)|(?<![\w$])[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
NULL_GROUP_PREFIX: Final = "Group-by column with index"
_LABELS: Final = {
    "deserialization": "Failed to deserialize a record",
    "record": "Error processing a record",
    "production": "Failed to produce a record",
    "serialization": "Error serializing message",
}


class RecordPosition(NamedTuple):
    topic: str
    partition: int
    offset: int


class ProcessingFailure(NamedTuple):
    """`data` is the key or value that could not be deserialized, and `row` the row that an expression failed on."""

    kind: Literal["deserialization", "record", "production", "serialization"]
    message: str
    causes: tuple[str, ...] = ()
    topic: str | None = None
    data: bytes | None = None
    is_key: bool = False
    step: str = ""
    row: Row | None = None
    # The record was processed, but the result is probably not the intended one.
    is_warning: bool = False
    sqlstate: str | None = None
    # Set for an input record that was skipped as a whole. SKIP UNREADABLE RECORDS can accept that.
    record: RecordPosition | None = None
    # What has failed, without any value of the record. `message` and `causes` can quote values.
    label: str = ""

    @property
    def without_values(self) -> str:
        """The message for readers who may not see the records."""
        label = self.label or _LABELS[self.kind]
        return label if self.sqlstate is None else f"{label}: {CONDITION_NAMES.get(self.sqlstate, self.sqlstate)}"


def unreadable_label(position: RecordPosition, error: BaseException | None) -> str:
    """Name the record, and the path of the field that does not fit if that is known."""
    label = f"Failed to read offset {position.offset} of {position.topic}-{position.partition}"
    while error is not None and not isinstance(error, CoercionError):
        error = error.__cause__
    return label if error is None else f"{label}: the value at ${error.path} does not fit its type"


def causes_of(error: BaseException | None) -> tuple[str, ...]:
    causes: list[str] = []
    while error is not None and len(causes) < _MAX_CAUSES:
        causes.append(str(error) or type(error).__name__)
        error = error.__cause__
    return tuple(causes)


def summary_of(message: str, causes: tuple[str, ...]) -> str:
    """Join a message and its causes, which often quote each other, without the repetitions."""
    for cause in causes:
        if cause not in message:
            message = cause if message in cause else f"{message} {cause}"
    return message


def _expression_label(message: str, causes: tuple[str, ...]) -> str:
    """A message has the expression and then its error. The expression's constants belong to the query's owner."""
    if message.startswith(NULL_GROUP_PREFIX):
        problem, separator, remedies = message.partition(": ")
        return problem + separator + _LITERAL.sub("?", remedies)
    if not causes or not message.endswith(f": {causes[0]}"):
        return ""
    return _LITERAL.sub("?", message.removesuffix(f": {causes[0]}"))


def row_error_handler(log: Callable[[ProcessingFailure], None], step: str) -> RowErrorHandler:
    def handle(message: str, cause: BaseException | None, row: Row | None) -> None:
        is_warning = isinstance(cause, NumericTextWarning)
        causes, sqlstate = causes_of(cause), sqlstate_of(cause)
        label = message if is_warning else _expression_label(message, causes)
        log(ProcessingFailure("record", message, causes, step=step, row=row, is_warning=is_warning, sqlstate=sqlstate, label=label))

    return handle
