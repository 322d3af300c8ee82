"""The columns that were added to a table without a repair, with their missing values; see `odradek.changes.missing_values`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Final

import msgspec
from msgspec.structs import replace

# They are part of the table's state. Further columns get a fill.
CONSTANTS_BYTES_MAX: Final = 32 << 10
RETIRED_MAX: Final = 200
_PARSED_MAX: Final = 256


class Constant(msgspec.Struct, frozen=True, array_like=True):
    """`missing_value` is empty for null, which only a table without a primary key lists. `printed` is `ascii` of the event's value."""

    field: str
    missing_value: str
    printed: str


class AddedColumns(msgspec.Struct, frozen=True, omit_defaults=True):
    # By column, in the order in which they were added.
    constants: dict[str, Constant] = {}
    # The columns that the last event of some row may lack, and those of them that the pending fill gives to every row.
    unpublished: frozenset[str] = frozenset()
    publishing: frozenset[str] = frozenset()
    # The lower-case names that events or views may know with other values. A new column with such a name needs a fill.
    retired: tuple[str, ...] = ()
    # Where an interrupted default fill continues. The rows before it have all `unpublished` columns.
    fill_position: str = ""

    @property
    def text(self) -> str:
        return "" if self == NO_COLUMNS else msgspec.json.encode(self).decode()

    def is_retired(self, column: str) -> bool:
        return column.lower() in self.retired

    def with_constants(self, constants: Mapping[str, Constant]) -> AddedColumns:
        """It omits those that need a fill."""
        usable = {name: constant for name, constant in constants.items() if not self.is_retired(name) and name not in self.constants}
        if len(msgspec.json.encode(self.constants | usable)) > CONSTANTS_BYTES_MAX:
            return self
        unpublished = self.unpublished | {name for name, constant in usable.items() if constant.missing_value}
        return replace(self, constants=self.constants | usable, unpublished=unpublished, fill_position="")

    def without(self, columns: Collection[str]) -> AddedColumns:
        """For columns that are gone, or that a repair will give to every row."""
        names = sorted(filter(None, map(str.lower, columns)))
        kept = {name: constant for name, constant in self.constants.items() if name.lower() not in names}
        retired = tuple(dict.fromkeys((*self.retired, *names)))[-RETIRED_MAX:]
        return AddedColumns(kept, self.unpublished.intersection(kept), self.publishing.intersection(kept), retired)

    def before_repair(self, *, is_fill: bool) -> AddedColumns:
        return replace(self, publishing=self.unpublished if is_fill else frozenset())

    def interrupted_at(self, position: str) -> AddedColumns:
        """For a default fill that stops early. It must start over if a column was added while it ran."""
        return replace(self, publishing=frozenset(), fill_position=position if self.publishing == self.unpublished else "")

    def after_repair(self) -> AddedColumns:
        return replace(self, unpublished=self.unpublished - self.publishing, publishing=frozenset())

    def allows(self, columns: Collection[str]) -> bool:
        """False if an event with these columns has a constant one but lacks an earlier one. It then used the name for another column."""
        is_present = [name in columns for name in self.constants]
        return is_present == sorted(is_present, reverse=True)


NO_COLUMNS: Final = AddedColumns()


@lru_cache(_PARSED_MAX)
def parse_added_columns(text: str) -> AddedColumns:
    return msgspec.json.decode(text, type=AddedColumns) if text else NO_COLUMNS
