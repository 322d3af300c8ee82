"""Binds the names in a SELECT to the columns of its sources.

A bound column is a `ColumnRef` with the alias of its source and the column's exact name, so two references to one column are equal. A name
that matches nothing exactly may match in another case, because JSON fields have any case and PostgreSQL clients quote lower-case names.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.sql.errors import Position, SqlError, nearest
from odradek.sql.language.syntax.expressions import ColumnRef, Dereference, Expression, Subscript, children
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import AllColumns
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import ArrayType, MapType, SqlType, StructType
from odradek.sql.sqlstates import AMBIGUOUS_COLUMN, UNDEFINED_COLUMN, UNDEFINED_TABLE

_LISTED_MAX: Final = 20


class UnknownName(SqlError):
    """A column or a struct field does not exist. A topic may still have `name` in records that were not sampled."""

    def __init__(self, name: str, message: str, position: Position | None, hint: str | None, *, sqlstate: str = UNDEFINED_COLUMN) -> None:
        super().__init__(message, position, hint, sqlstate=sqlstate)
        self.name = name


class UnknownColumn(UnknownName):
    """No source of the SELECT has a column with this name."""


@final
@dataclass(frozen=True, slots=True)
class NamedColumns:
    """The columns of one source in FROM. `*` omits the `hidden` ones."""

    alias: str
    columns: Sequence[Column]
    hidden: frozenset[str] = frozenset()


def matching(name: str, candidates: Iterable[str]) -> list[str]:
    """Return the candidates that equal `name`, or else those that differ from it only in case."""
    folded = name.upper()
    similar = [candidate for candidate in candidates if candidate.upper() == folded]
    return [candidate for candidate in similar if candidate == name] or similar


def field_name(struct: StructType, base: Expression, name: str, position: Position | None) -> str:
    """Return the exact name of a field. Raises UnknownName."""
    names = [field.name for field in struct.fields]
    if len(found := matching(name, names)) != 1:
        raise UnknownName(name, f"Could not find field '{name}' in '{format_expression(base)}'.", position, nearest(name, names))
    return found[0]


@final
class Namespace:
    """The columns that a SELECT can name."""

    def __init__(self, sources: Sequence[NamedColumns]) -> None:
        self._sources = sources
        # USING replaces each pair of columns with one, unless a name has a qualifier.
        self._merged: dict[str, Expression] = {}
        self._replaced: set[Expression] = set()
        self._columns = {ColumnRef(column.name, source.alias): column for source in sources for column in source.columns}
        self._by_folded_name: dict[str, list[ColumnRef]] = {}
        for reference, column in self._columns.items():
            for name in {reference.name.upper(), (column.label or reference.name).upper()}:
                self._by_folded_name.setdefault(name, []).append(reference)

    def joined(self, source: NamedColumns, merged: Mapping[str, Expression], equalities: Iterable[Expression]) -> Namespace:
        """Add a source. The `merged` columns replace the sides of `equalities`."""
        result = Namespace([*self._sources, source])
        result._merged = {**merged, **self._merged, **merged}
        result._replaced = self._replaced.union(*map(children, equalities))
        return result

    def aliases(self, qualifier: str | None) -> list[str]:
        """Those of the sources that a qualifier names, or of all."""
        aliases = [source.alias for source in self._sources]
        return aliases if qualifier is None else matching(qualifier, aliases)

    def visible(self) -> list[tuple[str, Expression]]:
        return self.expand(AllColumns())

    def column(self, bound: Expression) -> Column | None:
        """Return the column if the expression is a bound reference to one."""
        return self._columns.get(bound) if isinstance(bound, ColumnRef) else None

    def bind(self, reference: ColumnRef) -> Expression:
        """Raises UnknownColumn, or SqlError if the name is ambiguous."""
        candidates = self._by_folded_name.get(reference.name.upper(), [])
        if reference.source is not None:
            aliases = self.aliases(reference.source)
            if not aliases:
                return self._field_of_column(reference.source, reference)
            candidates = [one for one in candidates if one.source in aliases]
        elif (merged := matching(reference.name, self._merged)) and self._replaced.issuperset(candidates):
            return self._merged[merged[0]]
        exact = [one for one in candidates if self._columns[one].standard_name == reference.label]
        found = exact or [one for one in candidates if one.name == reference.name] or candidates
        if not found:
            is_bare_name = reference.label and reference.source is None and not reference.may_be_row
            if is_bare_name and (column := self._function_column(reference.name)):
                return column
            raise self._unknown(reference)
        if len(found) > 1:
            choices = " or ".join(f"`{one.source}`.`{one.name}`" for one in found)
            raise SqlError(f"Column '{reference.name}' is ambiguous.", reference.position, f"Write {choices}.", sqlstate=AMBIGUOUS_COLUMN)
        return replace(found[0], position=reference.position)

    def _function_column(self, alias: str) -> ColumnRef | None:
        """In `FROM jsonb_array_elements(x) AS item`, the alias also names the column `value`."""
        own = [source for source in self._sources if source.alias == alias]
        is_function = any([column.name for column in source.columns if column.name not in source.hidden] == ["VALUE"] for source in own)
        return ColumnRef("VALUE", alias) if is_function else None

    def field(self, base: Expression, written: Dereference) -> Dereference:
        """Return `base->name`, with the case of the name corrected if the base is a column or one of its fields."""
        base_type = self.type(base)
        name = field_name(base_type, base, written.name, written.position) if isinstance(base_type, StructType) else written.name
        return Dereference(base, name, position=written.position)

    def expand(self, star: AllColumns) -> list[tuple[str, Expression]]:
        sources = self._sources
        if star.source is not None:
            aliases = self.aliases(star.source)
            if not aliases:
                hint = nearest(star.source, (source.alias for source in sources))
                raise SqlError(f"'{star.source}' is not a valid stream/table name or alias.", star.position, hint, sqlstate=UNDEFINED_TABLE)
            sources = [source for source in sources if source.alias in aliases]
        if not sources:
            raise SqlError("SELECT * needs a FROM clause.", star.position)
        columns = [
            ColumnRef(column.name, source.alias, position=star.position)
            for source in sources
            for column in source.columns
            if column.name not in source.hidden
        ]
        if star.source is not None:
            return [(one.name, one) for one in columns]
        return [*self._merged.items(), *((one.name, one) for one in columns if one not in self._replaced)]

    def type(self, bound: Expression) -> SqlType | None:
        """Return the type of a column, or of one of its fields or elements."""
        if isinstance(bound, Dereference):
            base_type = self.type(bound.base)
            field = base_type.field(bound.name) if isinstance(base_type, StructType) else None
            return None if field is None else field.type
        if isinstance(bound, Subscript):
            base_type = self.type(bound.base)
            return base_type.item if isinstance(base_type, ArrayType) else base_type.value if isinstance(base_type, MapType) else None
        column = self.column(bound)
        return None if column is None else column.type

    def _field_of_column(self, qualifier: str, reference: ColumnRef) -> Expression:
        """Read `customer.name` as `customer->name` if `customer` is not a source but a struct column."""
        if any(isinstance(self._columns[one].type, StructType) for one in self._by_folded_name.get(qualifier.upper(), [])):
            base = self.bind(ColumnRef(qualifier, position=reference.position))
            return self.field(base, Dereference(base, reference.name, position=reference.position))
        hint = nearest(qualifier, (source.alias for source in self._sources))
        raise UnknownColumn(
            qualifier, f"'{qualifier}' is not a valid stream/table name or alias.", reference.position, hint, sqlstate=UNDEFINED_TABLE
        )

    def _unknown(self, reference: ColumnRef) -> UnknownColumn:
        sources = [one for one in self._sources if reference.source is None or one.alias.upper() == reference.source.upper()]
        hint = nearest(reference.name, (column.name for source in sources for column in source.columns))
        visible = [column.label or column.name for source in sources for column in source.columns if column.name not in source.hidden]
        if hint is None and visible:
            hint = f"The columns are {', '.join(visible[:_LISTED_MAX])}{', ...' if len(visible) > _LISTED_MAX else '.'}"
            if [name.upper() for name in visible] == ["ROWVALUE"]:
                hint += " The topic is empty, or its values have no fields."
        name = reference.name if reference.source is None else f"{reference.source}.{reference.name}"
        return UnknownColumn(reference.name, f"Column '{name}' cannot be resolved.", reference.position, hint)


def unique_names(names: Iterable[str]) -> list[str]:
    """Append _1, _2 and so on to the names that repeat an earlier one."""
    found: dict[str, None] = {}
    suffixes: dict[str, int] = {}
    for name in names:
        unique = name
        while unique in found:
            suffixes[name] = suffixes.get(name, 0) + 1
            unique = f"{name}_{suffixes[name]}"
        found[unique] = None
    return list(found)
