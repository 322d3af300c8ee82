"""The records in which a source with `table.catalog=true` describes its tables to their readers.

The topic `PREFIX.catalog` is compacted and has one partition. It has a JSON record for each table, and one for the source, which follows
the tables of the first listing. A table's topic exists before its record does. The record leaves the state READY before the topic gets an
event that could make it differ from the table. So a read is right if the record is READY and equal before and after it, and the read
includes the `ready_offsets` of the topic with the `topic_id`. One more record has the source's progress, and is replaced every few seconds.
The record of a collation precedes those of the tables that use it. Each view and each sequence without an owner has a record too,
which follows that of the source.

`source_state` decides what a source writes, and `readability` what a reader does with it. `channels` lists what is not in the catalog.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum
from typing import Final, final

import msgspec

from odradek.changes.structure import SequenceOptions, Structure

# The only field of the record key of a table without a primary key. It is a string that tells equal rows apart, and is not in the row.
ROW_KEY: Final = "__row"
SOURCE_KEY: Final = b"source"
PROGRESS_KEY: Final = b"progress"
_TABLE_KEY_PREFIX: Final = b"table "
_COLLATION_KEY_PREFIX: Final = b"collation "
_VIEW_KEY_PREFIX: Final = b"view "
_SEQUENCE_KEY_PREFIX: Final = b"sequence "


class TableStatus(StrEnum):
    READY = "ready"
    # These three end without an operator. Until then, the topic can have rows that the table never had together.
    SNAPSHOTTING = "snapshotting"
    CATCHING_UP = "catching_up"
    REPAIRING = "repairing"
    # The record's `problem` has the cause and the remedy. The source retries.
    BLOCKED = "blocked"
    # The table was dropped or renamed, or is no longer captured. Its topic keeps its rows.
    DROPPED = "dropped"


class SourcePhase(StrEnum):
    STARTING = "starting"
    SNAPSHOTTING = "snapshotting"
    STREAMING = "streaming"
    FAILED = "failed"


class CatalogColumn(msgspec.Struct, frozen=True, omit_defaults=True):
    """`field` is the column's name in the events, and `declaration` its type as the database prints it."""

    name: str
    field: str
    declaration: str
    # Why the events lack the column, with the remedy. Using such a column must be an error.
    problem: str = ""
    # The text of its `MissingValue`. Without one, an event that lacks the field has null.
    missing_value: str = ""
    # Whether the column is NOT NULL, although its field is optional.
    is_not_null: bool = False


class TableIdentity(msgspec.Struct, frozen=True, omit_defaults=True):
    """The ids that a rename does not change, and that are never reused. A column that is dropped and added again gets another one."""

    table: str
    # By field.
    columns: dict[str, str] = {}
    # By the field of an enum or of an array of one, the id of each label. Only PostgreSQL can rename a label.
    labels: dict[str, dict[str, str]] = {}


class IndexColumn(msgspec.Struct, frozen=True, omit_defaults=True):
    """`name` is that of a `CatalogColumn`, or empty for an `expression`. `nulls_first` applies to the order as it is given."""

    name: str
    is_descending: bool = False
    nulls_first: bool = False
    expression: str = ""
    # It omits needless parentheses, and is empty if there are none.
    pretty_expression: str = ""
    # These are set only if they differ from the column's default.
    collation: str = ""
    operator_class: str = ""
    # MySQL can index the first characters or bytes of a value.
    prefix_length: int | None = None


class CatalogIndex(msgspec.Struct, frozen=True, omit_defaults=True):
    """A valid index of the source. It is unique in the database now, which does not prove that of older rows in the topic."""

    name: str
    columns: tuple[IndexColumn, ...]
    is_unique: bool = False
    is_primary: bool = False
    # In lower case, such as hash, gin or fulltext.
    method: str = "btree"
    is_partial: bool = False
    # Only PostgreSQL has the rest, which is for display. `included` has the columns of INCLUDE, and `options` those of WITH.
    predicate: str = ""
    included: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    nulls_are_distinct: bool = True
    # The part of CREATE INDEX that starts with USING. The second is empty if it is the same.
    definition: str = ""
    pretty_definition: str = ""

    @property
    def has_expressions(self) -> bool:
        return not all(column.name for column in self.columns)


class CatalogTable(msgspec.Struct, frozen=True, omit_defaults=True):
    """A blocked table can lack its columns and schemas. In MySQL, `schema` is the database."""

    schema: str
    name: str
    topic: str
    status: TableStatus
    # Why it is not ready. Only in memory, a ready table of a source without repairs can have one: why its topic may differ.
    problem: str = ""
    columns: tuple[CatalogColumn, ...] = ()
    # The fields of the record key: those of the primary key, or only ROW_KEY.
    key: tuple[str, ...] = ()
    # The Avro schemas of the record key and of the change event, as they are registered.
    key_schema: str = ""
    value_schema: str = ""
    # By field, the types whose values compare or print differently than their Avro type.
    source_types: dict[str, str] = {}
    # The `collection` of every table that inherits from this one, directly or not. A SELECT includes their rows, but the topic does not.
    children: tuple[str, ...] = ()
    # By partition, the topic's end offsets when the table last became ready.
    ready_offsets: tuple[int, ...] = ()
    # The progress of a snapshot or a repair. The estimate is the database's.
    rows: int = 0
    estimated_rows: int | None = None
    # In hexadecimal. The source notices a recreated topic only at its next check, so a reader compares this.
    topic_id: str = ""
    # For a blocked table: whether its repair is retried, so that its topic can get a repair's events at any time.
    is_retried: bool = False
    # Why the running snapshot is waiting, or will not be enough.
    setback: str = ""
    # Set if the repair is a *fill*: the lower-case names of the columns that were added, dropped or renamed. All others are ready.
    # It also has the columns with a value that their type cannot hold. Without a repair, such a table is BLOCKED.
    filling: tuple[str, ...] = ()
    # After a fill, these refine `ready_offsets`: the end offsets with which each filled column became ready, and those for all others.
    filled_offsets: dict[str, tuple[int, ...]] = {}
    base_offsets: tuple[int, ...] | None = None
    # The estimated time until its first snapshot has been read, including the tables before it.
    seconds_left: int | None = None
    # The columns with a `missing_value` that the last event of some row may still lack.
    unpublished: tuple[str, ...] = ()
    # Release 0.5 wrote neither. They can change while the table is ready. An index that uses an excluded or masked column is omitted.
    indexes: tuple[CatalogIndex, ...] = ()
    structure: Structure | None = None
    # Release 0.5 did not write it.
    identity: TableIdentity | None = None

    @property
    def collection(self) -> str:
        """The table's name in the source's transaction metadata and routes."""
        return f"{self.schema}.{self.name}"

    def offsets_for(self, used: Collection[str] | None) -> tuple[int, ...] | None:
        """The `ready_offsets` for a reader of the columns with these upper-case names or fields, or of all. None unless they are ready."""
        if self.status is not TableStatus.READY and not self.filling:
            return None
        base = self.ready_offsets if self.base_offsets is None else self.base_offsets
        if not (self.filling or self.filled_offsets):
            return base
        names = {
            column.name.lower() for column in self.columns if used is None or column.name.upper() in used or column.field.upper() in used
        }
        if not names.isdisjoint(self.filling):
            return None
        return max([base, *(offsets for name, offsets in self.filled_offsets.items() if name in names)])

    @property
    def is_settling(self) -> bool:
        """Whether waiting makes the table ready."""
        return self.status in (TableStatus.SNAPSHOTTING, TableStatus.CATCHING_UP, TableStatus.REPAIRING)


class CatalogView(msgspec.Struct, frozen=True, omit_defaults=True):
    """A view of PostgreSQL. Release 0.5 did not write this record."""

    schema: str
    name: str
    # The `collection` of each captured table that it reads, directly or through other views.
    tables: tuple[str, ...] = ()
    # Whether it also reads a relation that is not captured.
    reads_others: bool = False
    is_materialized: bool = False
    # Why it cannot be queried. If that is an excluded column or a relation that is not captured, it has no structure and no definition.
    problem: str = ""
    structure: Structure = Structure()
    # Its query, in the two forms of `pg_get_viewdef`.
    definition: str = ""
    pretty_definition: str = ""

    @property
    def collection(self) -> str:
        return f"{self.schema}.{self.name}"


class CatalogSequence(msgspec.Struct, frozen=True, omit_defaults=True):
    """A sequence of PostgreSQL that no column owns. Release 0.5 did not write this record."""

    schema: str
    options: SequenceOptions
    # The `collection` of each captured table that uses it in a default.
    tables: tuple[str, ...] = ()

    @property
    def collection(self) -> str:
        return f"{self.schema}.{self.options.name}"


class CatalogSource(msgspec.Struct, frozen=True):
    """`kind` is postgresql or mysql."""

    connector: str
    kind: str
    transaction_topic: str
    # The time zone in which the database's sessions start, as the database names it. MySQL can give an offset or an abbreviation.
    # Release 0.4 left it empty.
    time_zone: str = ""
    # See `database_identity`. Earlier releases left it empty.
    identity: str = ""


class CatalogCollation(msgspec.Struct, frozen=True, omit_defaults=True):
    """It has a PostgreSQL collation's `order`, a MySQL collation's `weights`, or the `problem` that has prevented them.

    The first two are the packed `SampleOrder` and `Weights` of `odradek.changes.collations`. Release 0.4 did not write this record.
    """

    name: str
    order: str = ""
    weights: str = ""
    problem: str = ""
    # Identifies the server that was examined. Another one may have other libraries.
    server: str = ""


class CatalogProgress(msgspec.Struct, frozen=True, omit_defaults=True):
    """The times are those of the Connect worker's clock. Release 0.4 did not write this record."""

    phase: SourcePhase
    # When the task last heard from its database. A task that is stopped, killed or disconnected writes nothing.
    polled_ms: int
    # The topics of the ready tables have every commit before `position`, which was the end of the database's log at `complete_ms`.
    position: str = ""
    complete_ms: int | None = None
    # What keeps the source from making lasting progress, with the remedy.
    setback: str = ""
    # The tokens of the latest barrier requests. The topics and the earlier records have every commit that preceded those requests.
    confirmed: tuple[str, ...] = ()
    # If two confirmations have the same text here, the source has written no other record between them than its progress.
    confirmed_output: str = ""
    # PostgreSQL's timeline at `position`. Release 0.5 did not write it.
    timeline: int = 0


@final
class Catalog:
    """The result of applying the records of a catalog topic in order."""

    def __init__(self) -> None:
        # None until the list of tables is complete for the first time.
        self.source: CatalogSource | None = None
        self.progress: CatalogProgress | None = None
        # By `collection`.
        self.tables: dict[str, CatalogTable] = {}
        # By name.
        self.collations: dict[str, CatalogCollation] = {}
        # By `collection`.
        self.views: dict[str, CatalogView] = {}
        self.sequences: dict[str, CatalogSequence] = {}

    def apply(self, key: bytes | None, value: bytes | None) -> None:
        """Other keys are skipped, because a later release may add them. Raises ValueError for an invalid value."""
        if key == SOURCE_KEY:
            self.source = None if value is None else msgspec.json.decode(value, type=CatalogSource)
        elif key == PROGRESS_KEY:
            self.progress = None if value is None else msgspec.json.decode(value, type=CatalogProgress)
        elif key is not None and key.startswith(_TABLE_KEY_PREFIX):
            collection = key.removeprefix(_TABLE_KEY_PREFIX).decode()
            if value is None:
                self.tables.pop(collection, None)
            else:
                self.tables[collection] = msgspec.json.decode(value, type=CatalogTable)
        elif key is not None and key.startswith(_COLLATION_KEY_PREFIX) and value is not None:
            collation = msgspec.json.decode(value, type=CatalogCollation)
            self.collations[collation.name] = collation
        elif key is not None and key.startswith(_VIEW_KEY_PREFIX):
            collection = key.removeprefix(_VIEW_KEY_PREFIX).decode()
            if value is None:
                self.views.pop(collection, None)
            else:
                self.views[collection] = msgspec.json.decode(value, type=CatalogView)
        elif key is not None and key.startswith(_SEQUENCE_KEY_PREFIX):
            collection = key.removeprefix(_SEQUENCE_KEY_PREFIX).decode()
            if value is None:
                self.sequences.pop(collection, None)
            else:
                self.sequences[collection] = msgspec.json.decode(value, type=CatalogSequence)


def catalog_record(
    entry: CatalogTable | CatalogSource | CatalogProgress | CatalogCollation | CatalogView | CatalogSequence,
) -> tuple[bytes, bytes]:
    """The key and the value."""
    match entry:
        case CatalogSource():
            key = SOURCE_KEY
        case CatalogProgress():
            key = PROGRESS_KEY
        case CatalogTable():
            key = _TABLE_KEY_PREFIX + entry.collection.encode()
        case CatalogCollation():
            key = _COLLATION_KEY_PREFIX + entry.name.encode()
        case CatalogView():
            key = view_key(entry.collection)
        case CatalogSequence():
            key = sequence_key(entry.collection)
    return key, msgspec.json.encode(entry)


def view_key(collection: str) -> bytes:
    return _VIEW_KEY_PREFIX + collection.encode()


def sequence_key(collection: str) -> bytes:
    return _SEQUENCE_KEY_PREFIX + collection.encode()


def catalog_topic(prefix: str) -> str:
    return f"{prefix}.catalog"
