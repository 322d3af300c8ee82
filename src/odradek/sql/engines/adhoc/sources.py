"""What a query can name in FROM."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol, final

import pyarrow as pa

from odradek.sql.engines.adhoc.conditions import Bounds
from odradek.sql.engines.adhoc.run import Batch
from odradek.sql.errors import NotFound
from odradek.sql.language.binder.tree import Table
from odradek.sql.language.syntax.queries import SourceRef


class UnknownSource(NotFound):
    """No stream, table or topic has this name."""


class ColumnBatch(NamedTuple):
    """Rows whose columns already have their storage types."""

    row_count: int
    arrays: Sequence[pa.Array]


@final
@dataclass(frozen=True, slots=True)
class Scan:
    """A planned read. Nothing is read before `produce` is called."""

    label: str
    produce: Callable[[], Iterator[Batch | ColumnBatch]]


class Source(Table, Protocol):
    """A table that an ad hoc query can read."""

    def scan(self, used: Sequence[int], bounds: Bounds) -> Scan:
        """Plan a read of the columns with these ascending indexes. The rows have only those columns, and may lie outside `bounds`."""


# Finds a source by its name, or raises SqlError.
Sources = Callable[[SourceRef], Source]
