"""What a database's own catalog shows of a table or a view: column types, defaults, constraints and comments.

It serves tools that inspect a schema. Nothing here decides whether a table is ready, or how its events are read. Expressions are text, as
the database prints them with the search path `public`. An excluded column does not appear, and neither does anything that uses one.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

_BIGINT_OID: Final = 20


class ConstraintKind(StrEnum):
    """As in `pg_constraint.contype`."""

    PRIMARY_KEY = "p"
    UNIQUE = "u"
    FOREIGN_KEY = "f"
    CHECK = "c"
    EXCLUSION = "x"


class Reference(msgspec.Struct, frozen=True, omit_defaults=True):
    """The target of a foreign key. The actions and `match` are PostgreSQL's letters, as in `pg_constraint.confdeltype`."""

    schema: str
    table: str
    columns: tuple[str, ...]
    on_update: str = "a"
    on_delete: str = "a"
    match: str = "s"


class Constraint(msgspec.Struct, frozen=True, omit_defaults=True):
    """`kind` is a ConstraintKind, or one of a later release. A primary key, unique or exclusion constraint has an index of its name."""

    name: str
    kind: str
    columns: tuple[str, ...] = ()
    # Only PostgreSQL has these. `pretty_definition` omits needless parentheses, and is empty if there are none.
    definition: str = ""
    pretty_definition: str = ""
    references: Reference | None = None
    is_deferrable: bool = False
    is_deferred: bool = False
    is_validated: bool = True
    comment: str | None = None


class DataType(msgspec.Struct, frozen=True, omit_defaults=True):
    """A row of `pg_type`, with the OIDs of the source. `kind` is its `typtype`."""

    oid: int
    schema: str
    name: str
    # The result of `format_type` without a modifier.
    sql_name: str
    category: str
    size: int = -1
    kind: str = "b"
    array_oid: int = 0
    # The element of an array, the base of a domain, the subtype of a range, or the range of a multirange.
    inner_oid: int = 0
    is_collatable: bool = False
    labels: tuple[str, ...] = ()
    # The rest is for a domain.
    modifier: int = -1
    declaration: str = ""
    is_required: bool = False
    default: str | None = None
    checks: tuple[Constraint, ...] = ()

    @property
    def is_array(self) -> bool:
        return self.kind == "b" and self.inner_oid != 0


class SequenceOptions(msgspec.Struct, frozen=True, array_like=True):
    """A row of `pg_sequence`, with the name of its sequence."""

    name: str
    start: int
    increment: int
    minimum: int
    maximum: int
    cache: int
    cycles: bool
    type_oid: int = _BIGINT_OID


class ColumnStructure(msgspec.Struct, frozen=True, omit_defaults=True):
    """`identity` and `generated` are the letters of `pg_attribute`. MySQL's columns have only a name and `is_required`."""

    name: str
    type_oid: int = 0
    modifier: int = -1
    # The result of `format_type`, if the column has a modifier.
    declaration: str = ""
    dimensions: int = 0
    is_required: bool = False
    default: str | None = None
    # It omits needless parentheses, and is empty if there are none.
    pretty_default: str = ""
    identity: str = ""
    generated: str = ""
    # The sequence that it owns, as a serial or identity column does. It is in the table's schema.
    sequence: SequenceOptions | None = None
    # The schema and the name of its collation, unless that is the database's default.
    collation: tuple[str, str] | None = None
    comment: str | None = None


class Structure(msgspec.Struct, frozen=True, omit_defaults=True):
    """`types` has the types of the columns, and those that they are made of."""

    columns: tuple[ColumnStructure, ...] = ()
    constraints: tuple[Constraint, ...] = ()
    types: tuple[DataType, ...] = ()
    comment: str | None = None
    is_partitioned: bool = False
    # What was omitted to keep the record small enough.
    omission: str = ""

    def domain_declaration(self, name: str) -> str | None:
        """The base type of a column that has a domain or an array of one, such as `numeric(9,3)`. None for any other column."""
        types = {described.oid: described for described in self.types}
        oid = next((column.type_oid for column in self.columns if column.name == name), 0)
        found = None
        while (described := types.get(oid)) is not None and (described.kind == "d" or described.is_array):
            oid = described.inner_oid
            if described.kind == "d" and oid in types:
                found = described.declaration or types[oid].sql_name
        return found
