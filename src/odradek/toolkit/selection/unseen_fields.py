"""Finds the fields of a `--where` condition that no record has. A misspelled field is None, so `!=` would match every record."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from contextlib import suppress
from typing import final

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.toolkit.selection.condition import condition


@final
class UnseenFields:
    """`text` is a valid condition. Each field is examined separately, because `and` and `or` skip some of their operands."""

    def __init__(self, text: str) -> None:
        self._has_value = {field: condition(f"{field} is not None") for field in _fields(ast.parse(text.strip(), mode="eval"))}
        self._has_records = False

    def observe(self, record: ConsumerRecord) -> None:
        self._has_records = True
        for field, has_value in list(self._has_value.items()):
            # The condition itself reports an unreadable record, if it needs this field.
            with suppress(ValueError, RecursionError):
                if has_value(record):
                    del self._has_value[field]

    def names(self) -> list[str]:
        """Empty if no record was observed."""
        return list(self._has_value) if self._has_records else []


def _fields(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Attribute | ast.Subscript):
        yield ast.unparse(node)
        return
    for child in ast.iter_child_nodes(node):
        yield from _fields(child)
