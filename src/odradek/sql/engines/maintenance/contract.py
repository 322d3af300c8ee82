"""What the maintainer of a view needs from its inputs, and what it returns. Names and types are those of the plan's `ReadStep`s."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple, Protocol

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.views.encoding import Change
from odradek.sql.language.types.sql_types import Row


class Relation(Protocol):
    """A table or a view at one commit. It never changes, and any thread may read it."""

    @property
    def row_count(self) -> int: ...

    def batches(self, names: Sequence[str]) -> Iterator[ColumnBatch]:
        """Yield all rows, in the storage types of their columns."""

    def find(self, by: tuple[str, ...], keys: Collection[Row], names: Sequence[str], rows_max: int | None = None) -> list[Row]:
        """Return the rows whose columns `by` have one of these distinct, normalized keys. NULL matches NULL.

        It uses the primary key or a shared index. Without one, it requests the index, and scans meanwhile.
        If more than `rows_max` rows match, it may return only some of them, but more than that many.
        """

    def rows_per_key(self, by: tuple[str, ...]) -> float:
        """Estimate the average number of rows with the same values in these columns."""

    def is_indexed(self, by: tuple[str, ...]) -> bool:
        """Whether `find` needs no scan."""


class PartialChange(Protocol):
    """A change of one input, and all rows after it. Those need not be the rows of a commit."""

    @property
    def after(self) -> Relation: ...

    @property
    def changed_count(self) -> int:
        """The number of removed and added rows. It is known without decoding them."""

    def changes(self, names: Sequence[str]) -> list[Change]:
        """Return the net changes of these columns. Views share the list, and must not modify it."""


class InputChange(PartialChange, Protocol):
    """Leads one input from the commit that a view has reached to the next one."""

    @property
    def changed_bytes(self) -> int:
        """An estimate of the stored size of the removed and added rows."""

    def parts(self, count: int) -> Iterator[PartialChange]:
        """Yield this many changes of similar size, which together lead to `after`. Each changes whole rows, so keys stay unique."""


class Changed(NamedTuple):
    """The changes of a result. A row has the columns of the input of the plan's `ResultStep`."""

    changes: list[Change]


class ChangedInParts(NamedTuple):
    """Like `Changed`, for a large change. Only the sum of all parts is a result. Read them to the end before the next call.

    Reading raises OverBudget if a recomputation is cheaper after all. The caller then drops the earlier parts, and calls `recompute`.
    """

    parts: Iterator[list[Change]]


class Recomputed(NamedTuple):
    """All rows of a result, with the columns of `Changed`. Read them to the end before the next call of the maintainer."""

    batches: Iterator[ColumnBatch | list[Change]]
