"""Detects functions and comparisons that order numbers as text, from a sample of their operands."""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.sql.language.expressions.typed import Constant, OrderedText, TextOrdering, Typed
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, rewrite
from odradek.sql.language.syntax.formatting import format_expression, quoted_if_needed
from odradek.sql.language.types.sql_types import STRING, ArrayType, Row

# A leading zero marks a code, such as a postal code, which is meant to be text. Cells from a CSV file can also be 9,5 or 1,234.5.
NUMBER: Final = r" *[+-]?((0|[1-9]\d*)(\.\d*|,\d+)?|\.\d+|[1-9]\d{0,2}((,\d{3})+(\.\d+)?|(\.\d{3})+,\d+))([eE][+-]?\d+)? *"
# A duration as `send_frame` writes it.
DURATION: Final = r"PT-?\d+(\.\d+)?S"
# Placeholders for a missing number count as neither numbers nor other text.
MISSING: Final = ("", "-", "NA", "N/A", "n/a", "NULL", "null")
SAMPLE_SIZE: Final = 1_000
KEEP_ORDER_HINT: Final = "To keep the alphabetical order, cast it to text, or declare it with CREATE STREAM."
_NUMBER_LENGTH_MAX: Final = 100
_ORDERED_ARGUMENTS: Final = {
    **dict.fromkeys(("MIN", "MAX", "TOPK", "TOPKDISTINCT", "ARRAY_MIN", "ARRAY_MAX", "ARRAY_SORT"), slice(1)),
    **dict.fromkeys(("GREATEST", "LEAST"), slice(None)),
}


class NumericTextWarning(Warning):
    """Passed to an error handler, although the expression has not failed."""


def operand_text(expression: Expression) -> str:
    if isinstance(expression, FunctionCall) and expression.name == "SORTABLE_TIME":
        # Ad hoc queries add this call to the operands of a comparison.
        expression = expression.arguments[0]
    unqualified = rewrite(expression, lambda node: ColumnRef(node.name) if isinstance(node, ColumnRef) else None)
    return format_expression(unqualified, quoted_if_needed)


def has_chosen_order(operand: Expression) -> bool:
    return isinstance(operand, Cast) and operand.type == STRING


def warning_for(text: str, target: str = "DOUBLE") -> str:
    return (
        f"{text} is text that holds only numbers, and was ordered alphabetically, so '9' comes after '100'. "
        f"Write CAST({text} AS {target}), or load CSV files with `odradek produce --infer-types`."
    )


def duration_warning(text: str) -> str:
    return (
        f"{text} is text that holds durations, and was ordered alphabetically, so 'PT9S' comes after 'PT100S'. "
        "Cast it with ::interval in the standard dialect."
    )


def sampled_arguments(call: FunctionCall, arguments: Sequence[Typed]) -> Sequence[Typed]:
    """Mark the arguments that a call orders as text."""
    ordered = arguments[_ORDERED_ARGUMENTS.get(call.name, slice(0))]
    return [*sampled_operands(call.arguments, ordered), *arguments[len(ordered) :]]


def sampled_operands(written: Sequence[Expression], operands: Sequence[Typed]) -> Sequence[Typed]:
    """Mark values that are ordered among each other, if they are text and no constant among them rules out numbers."""
    varying = [expression for expression, one in zip(written, operands, strict=False) if not isinstance(one, Constant)]
    if not varying or any(map(has_chosen_order, written)) or any(one.type not in (STRING, ArrayType(STRING)) for one in operands):
        return operands
    constants = tuple(one.value for one in operands if isinstance(one, Constant) and isinstance(one.value, str))
    if not all(map(_is_number, constants)):
        return operands
    ordering = TextOrdering(warning_for(operand_text(varying[0]), "DOUBLE" if operands[0].type == STRING else "ARRAY<DOUBLE>"), constants)
    return [one if isinstance(one, Constant) else OrderedText(one.type, one, ordering) for one in operands]


def _is_number(text: str) -> bool:
    return len(text) <= _NUMBER_LENGTH_MAX and re.fullmatch(NUMBER, text) is not None


@final
class TextSample:
    """Warns when two numbers are out of order, or when the sample is full of numbers. Any other text ends the sample."""

    def __init__(self, ordering: TextOrdering, report: Callable[[str, BaseException, Row], None]) -> None:
        self.is_open = True
        self._warning, self._constants, self._report = ordering.warning, ordering.constants, report
        self._seen: list[tuple[str, float]] = []

    def reset(self) -> None:
        """Start the sample of another query."""
        self.is_open = True
        self._seen = []

    def add(self, value: str | list[str | None]) -> None:
        texts = [one for one in ([value] if isinstance(value, str) else value[:SAMPLE_SIZE]) if one and one not in MISSING]
        if texts and not self._seen:
            texts += self._constants
        if texts and not self._seen and all(re.fullmatch(DURATION, one) for one in texts):
            self.is_open, warning = False, duration_warning("An operand")
            self._report(warning, NumericTextWarning(warning), ())
        elif not all(map(_is_number, texts)):
            self.is_open = False
        elif not all(map(self._insert, texts)) or len(self._seen) >= SAMPLE_SIZE:
            self.is_open = False
            self._report(self._warning, NumericTextWarning(self._warning), ())

    def _insert(self, text: str) -> bool:
        """Return whether the alphabetical order is still known to be the numeric order."""
        if "," in text:
            return False
        entry = text, float(text)
        self._seen.insert(index := bisect(self._seen, entry), entry)
        neighbours = [number for _, number in self._seen[max(index - 1, 0) : index + 2]]
        return neighbours == sorted(neighbours)
