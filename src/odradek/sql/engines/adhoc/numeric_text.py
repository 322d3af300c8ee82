"""Warns when a query orders text that holds only numbers or durations, because '9' then comes after '100'.

Each ordered expression gets a DuckDB sequence for each kind of text that can pass. They are read after the query.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import final

from odradek.sql.language.binder.conditions import columns_in
from odradek.sql.language.expressions.text_order import (
    DURATION,
    MISSING,
    NUMBER,
    duration_warning,
    has_chosen_order,
    operand_text,
    warning_for,
)
from odradek.sql.language.syntax.expressions import Expression


def advanced_sequences(number: int, texts: Iterable[str | None]) -> Iterator[str]:
    """Like `NumericText.probe`, for a query that DuckDB does not run."""
    for text in texts:
        if text is None or text in MISSING:
            continue
        if re.fullmatch(DURATION, text, re.ASCII):
            yield f"durations{number}"
        elif re.fullmatch(NUMBER, text, re.ASCII):
            yield f"numbers{number}"
        else:
            yield f"words{number}"
            return


@final
class NumericText:
    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}
        self._suspects: set[str] = set()
        self._chosen: set[str] = set()
        self._columns: dict[str, set[str]] = {}

    @property
    def sequences(self) -> list[str]:
        return [f"{kind}{number}" for number in self._numbers.values() for kind in ("numbers", "durations", "words")]

    def number_of(self, expression: Expression) -> int:
        text = operand_text(expression)
        if has_chosen_order(expression):
            self._chosen.add(text)
        self._columns[text] = {column.name for column in columns_in(expression)}
        return self._numbers.setdefault(text, len(self._numbers))

    def probe(self, expression: Expression, name: str) -> str:
        """Return a condition that is always true, and that classifies `name`, the value of `expression`."""
        number = self.number_of(expression)
        return (
            f"CASE WHEN {name} IS NULL OR {name} IN {MISSING} THEN 1 "
            f"WHEN starts_with({name}, 'PT') AND regexp_full_match({name}, '{DURATION}') THEN nextval('durations{number}') "
            f"WHEN {name} >= ':' THEN nextval('words{number}') "
            f"WHEN regexp_full_match({name}, '{NUMBER}') THEN nextval('numbers{number}') ELSE nextval('words{number}') END > 0"
        )

    def suspect(self, expression: Expression) -> None:
        """Warn about this operand also if no value reaches its probe."""
        self._suspects.add(operand_text(expression))

    def suspect_without_probe(self, expression: Expression) -> None:
        self.number_of(expression)
        self.suspect(expression)

    def warnings(self, used: Collection[str], *, without_columns: Collection[str] | None = None) -> Iterator[str]:
        """`used` are the sequences that have advanced. This skips the operands that use only `without_columns`."""
        for text, number in self._numbers.items():
            if text in self._chosen or (without_columns is not None and self._columns[text].issubset(without_columns)):
                continue
            if f"numbers{number}" in used and f"words{number}" not in used:
                yield warning_for(text)
            elif f"durations{number}" in used and f"words{number}" not in used:
                yield duration_warning(text)
            elif text in self._suspects and f"words{number}" not in used:
                yield (
                    f"{text} is text, so it was compared alphabetically with a number in quotes. "
                    f"If it holds numbers, write CAST({text} AS DOUBLE)."
                )
