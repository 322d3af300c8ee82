"""Rows as the JSON documents of a search index or a webhook. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import repeat
from typing import Any

from odradek.changes.row_text import converted_columns, json_conversion
from odradek.changes.rows import Column, Row


def documents_of(columns: Sequence[Column], rows: Sequence[Row]) -> list[dict[str, Any]]:
    """Each is an argument of `encode_json`. A JSON column that is NULL is absent, because null is one of its values."""
    names = [column.name for column in columns]
    values = converted_columns(rows, [json_conversion(column.type) for column in columns])
    documents = list(map(dict, map(zip, repeat(names), zip(*values, strict=True))))
    for name in (column.name for column in columns if column.type.kind == "json"):
        for document in documents:
            if document[name] is None:
                del document[name]
    return documents
