"""Reports the records that a query could not process. The query continues with the next record."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, NamedTuple, TypeAlias

from odradek.sql.language.expressions.text_order import NumericTextWarning
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import sqlstate_of

RowErrorHandler: TypeAlias = Callable[[str, BaseException | None, Row | None], None]
_MAX_CAUSES = 8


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


def row_error_handler(log: Callable[[ProcessingFailure], None], step: str) -> RowErrorHandler:
    def handle(message: str, cause: BaseException | None, row: Row | None) -> None:
        is_warning = isinstance(cause, NumericTextWarning)
        log(ProcessingFailure("record", message, causes_of(cause), step=step, row=row, is_warning=is_warning, sqlstate=sqlstate_of(cause)))

    return handle
