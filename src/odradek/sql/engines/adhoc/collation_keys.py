"""Computes the keys of a source's collation once for each distinct text of a batch. DuckDB then sorts, groups and joins by the keys."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import pyarrow as pa

from odradek.changes.source_types import SourceType, description_id
from odradek.sql.engines.adhoc.program import Compute
from odradek.sql.language.functions.source.described_collations import prepare_keys
from odradek.sql.language.types.sql_types import Row


def for_each_distinct_text(function: Callable[[Row], Any], kind: SourceType) -> Compute:
    """`function` takes a row with one text."""
    has_locale = not kind.is_mysql and kind.name != "jsonb" and description_id(kind.collation) is not None

    def compute(table: pa.Table) -> Iterable[Any]:
        encoded = table.column(0).combine_chunks().dictionary_encode()
        texts = encoded.dictionary.to_pylist()
        if has_locale:
            prepare_keys(kind.collation, texts)
        keys = [function((text,)) for text in texts]
        return [None if index is None else keys[index] for index in encoded.indices.to_pylist()]

    return compute
