"""Rows as the JSON documents of a search index or a webhook. It does no I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.changes.row_text import json_document
from odradek.changes.rows import Row, Table


def document_builder(table: Table) -> Callable[[Row], dict[str, Any]]:
    """From a row to an argument of `encode_json`. A JSON column that is NULL is absent, because null is one of its values."""
    document_of = json_document(table)
    json_names = [column.name for column in table.columns if column.type.kind == "json"]

    def without_absent_json(row: Row) -> dict[str, Any]:
        document = document_of(row)
        for name in json_names:
            if document[name] is None:
                del document[name]
        return document

    return without_absent_json if json_names else document_of
