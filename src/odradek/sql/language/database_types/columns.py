"""Reads the source types of a query's columns, and converts the values that change events carry in another form than the source prints."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, final

from odradek.changes.source_types import SourceType, description_id, order_name, parse_source_type, split_database_collation
from odradek.sql.errors import NotSupported
from odradek.sql.language.database_types.collations import COLLATED_TEXTS, in_code_point_order, merged_collation
from odradek.sql.language.database_types.labels import LabelRules
from odradek.sql.language.database_types.operands import FLOAT4, Value, call, cast_node
from odradek.sql.language.dialect import DEFAULT_COLLATION_SETTING, keeps_collations
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Expression, Literal
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING, ArrayType

# Receives the name of a construct, such as LIKE, and its operands.
Observer: TypeAlias = Callable[[str, Sequence[Value]], None]
# The type of a double that must still be rounded to a real, as in a change event.
UNROUNDED_REAL: Final = SourceType("real")
# The collation of the standard dialect, which a source does not publish.
STANDARD_COLLATION: Final = "C.utf8"
# A view of release 0.4 has other digits for some reals. So a view's real is printed again, like a table's, to make equal reals equal.
_STORED_REALS: Final = {FLOAT4.name: "real", "mysql float4": "mysql float"}


@final
class SourceDatabases:
    """What one query knows about the databases whose tables it reads."""

    def __init__(self, functions: Functions, observe: Observer = lambda *_: None) -> None:
        self.observe = observe
        self.labels = LabelRules()
        # Set if a table has changed the default collation, or the rules for labels, after an expression used them.
        self.has_late_collation = False
        self._collation = ""
        self._was_collation_used = False
        # The collations that COLLATE can name, by `_plain_name`.
        self._named: dict[str, str] = {}
        self._keeps_collations = keeps_collations(functions.settings)
        session_collation = str(functions.settings.get(DEFAULT_COLLATION_SETTING) or "")
        # It applies until the query reads a table of a source.
        self._session_collation = session_collation if self._keeps_collations else in_code_point_order(session_collation)

    def default_collation(self) -> str:
        """Empty if it is the engine's own."""
        self._was_collation_used = True
        return self._collation or self._session_collation

    def named_collation(self, name: Expression) -> str:
        """For COLLATE. Raises SqlError."""
        written = str(name.value) if isinstance(name, Literal) else ""
        if _plain_name(written) not in self._named:
            hint = 'Use "C", "default", or the locale of a column in the tables of this query.'
            raise NotSupported(f"The order of the collation {written} is unknown.", name.position, hint)
        return self._named[_plain_name(written)]

    def add_table(self, columns: Sequence[Column], *, is_mysql: bool | None) -> list[SourceType | None]:
        """Return the source types of its columns. `is_mysql` is None unless it is a table of CREATE SOURCE."""
        kinds = list(map(self._add_column, columns))
        labels = self.labels
        is_active = labels.is_active or (self._keeps_collations and bool(is_mysql or any(kind and kind.is_mysql for kind in kinds)))
        has_postgres = labels.has_postgres or is_mysql is False or bool(self._collation or self._session_collation)
        if is_active and (is_active, has_postgres) != (labels.is_active, labels.has_postgres):
            self.has_late_collation |= self._was_collation_used
        labels.is_active, labels.has_postgres = is_active, has_postgres
        return kinds

    def _add_column(self, column: Column) -> SourceType | None:
        """Return the source type of a table's column, and take the default collation from it."""
        if column.source_type is None:
            return None
        text, collation = split_database_collation(column.source_type)
        kind = None if text is None else parse_source_type(text)
        own_collation = kind.collation if kind is not None and kind.name in ("text", "char", "citext") else ""
        for described in filter(description_id, (collation, own_collation)):
            self._named.setdefault(_plain_name(order_name(described)), described)
        if not self._keeps_collations:
            kind = kind and _without_order(kind, collation)
            collation = in_code_point_order(collation)
        if (merged := merged_collation(self._collation, collation)) != self._collation:
            self._collation = merged
            self.has_late_collation |= self._was_collation_used and merged != self._session_collation
        if kind is not None and kind.name in _STORED_REALS:
            return kind._replace(name=_STORED_REALS[kind.name])
        if kind is not None and kind.name == "enum" and column.has_all_labels:
            return kind._replace(has_all_labels=True)
        return None if kind is not None and kind.name == "text" and not kind.collation else kind


def _plain_name(locale: str) -> str:
    """PostgreSQL has `en_US` and `en_US.utf8` for the locale `en_US.UTF-8`."""
    return locale.lower().removesuffix(".utf8").removesuffix(".utf-8")


def _without_order(kind: SourceType, default: str) -> SourceType | None:
    """The type of a column with `ksql.source.collations` off. PostgreSQL's text still changes its case as in the source."""
    is_text = kind.name in COLLATED_TEXTS
    if kind.is_mysql:
        return None if is_text else kind._replace(collation="")
    if kind.collation == default and kind.name != "citext":
        return None if is_text else kind._replace(collation="")
    return kind._replace(name="text" if is_text else kind.name, collation=in_code_point_order(kind.collation))


def read_column(reference: Expression, kind: SourceType | None) -> tuple[Expression, SourceType | None]:
    """Return the value as the source prints it, and its type."""
    if kind is None:
        return reference, None
    match kind.name:
        case "real" | "mysql float":
            return call("SHORTEST_REAL", reference), kind._replace(name="mysql float4" if kind.is_mysql else FLOAT4.name)
        case "bit" if kind.length is not None:
            return call("BIT_TEXT", reference, kind.length), kind._replace(name="bit text", length=None)
        case "bit boolean":
            return call("FLAG_TEXT", reference), kind._replace(name="bit text")
        case "mysql bit" | "mysql bit boolean":
            return call("BIT_BYTES" if kind.name == "mysql bit" else "FLAG_BYTES", reference), kind._replace(name="mysql bit bytes")
        case "hstore":
            text = cast_node(reference, ArrayType(STRING) if kind.is_array else STRING)
            return call("HSTORE_TEXT", text), kind._replace(name="hstore text")
    return reference, kind
