"""A topic as an Iceberg table that holds each record exactly once, even across crashes.

One commit adds the rows and advances the offsets: the table's properties have the next offset of each partition, and each snapshot's
summary lists the offsets that it covers. Every commit requires the snapshot that its offsets were read from. So if two brokers write one
partition (an old and a new leader), the second finds that the offsets have moved and resumes after them. A crash leaves at most files that
no snapshot references, which `orphan_files` deletes.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol, final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import fs
from pyiceberg.catalog import Catalog, load_catalog
from pyiceberg.exceptions import CommitFailedException, CommitStateUnknownException, ForbiddenError, NoSuchTableError, ValidationError
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.table import Table
from pyiceberg.table.update import SetPropertiesUpdate

from odradek.base.errors import OdradekError
from odradek.tables.catalog import CATALOG_NAME, LOCAL_SCHEME
from odradek.tables.column_rewrite import rewrite_fields
from odradek.tables.data_files import write_rows
from odradek.tables.destination import S3_ATTEMPTS_MAX
from odradek.tables.durable_file_io import DURABLE_IO_PROPERTIES
from odradek.tables.durable_files import make_directories
from odradek.tables.file_names import naming_properties
from odradek.tables.layout import TYPED_PROPERTY, Layout
from odradek.tables.log_position import LogPosition
from odradek.tables.profile_file_io import PROFILE_IO, S3_SCHEMES
from odradek.tables.projection import has_null_struct_collection
from odradek.tables.snapshot_expiry import MAX_AGE_PROPERTY, MIN_COUNT_PROPERTY
from odradek.tables.snapshots import FileChanges, commit_snapshot, commit_updates, write_version_hint
from odradek.tables.table_location import check_own_warehouse, ensure_own_location
from odradek.tables.table_positions import follow_rollback, offsets_summary, position_properties, stored_positions
from odradek.tables.typed_columns import with_types_replaced
from odradek.tables.upserts import Upserts

log = logging.getLogger("odradek.tables")

TOPIC_ID_PROPERTY: Final = "odradek.topic-id"
# A keyed table has this property instead, so that releases without the keyed mode do not append to it.
KEYED_TOPIC_ID_PROPERTY: Final = "odradek.keyed-topic-id"
# Whether a keyed table identifies keys with the help of a registry, which must not change.
DECODES_KEYS_PROPERTY: Final = "odradek.decodes-keys"
# The number of keys, values and fields that did not fit their columns: in the table, and in a snapshot's summary for that commit.
MISFITS_PROPERTY: Final = "odradek.misfits"
# The writer stalls at a misfit unless the topic accepts misfits. Tables of release 0.7 and earlier lack it, and accept them.
CHECKS_MISFITS_PROPERTY: Final = "odradek.checks-misfits"
# Writers of other partitions commit concurrently, and each eventually succeeds.
ATTEMPTS_MAX: Final = 20
# The end of the year 9999. A producer can set any timestamp, but Iceberg libraries fail on later ones.
TIMESTAMP_MS_MAX: Final = 253_402_300_799_999
TABLE_PROPERTIES: Final = {
    "format-version": "2",
    "write.parquet.compression-codec": "zstd",
    # Each commit writes a new metadata file. Without these settings, a continuously updated table would accumulate files forever.
    "write.metadata.delete-after-commit.enabled": "true",
    "write.metadata.previous-versions-max": "20",
    "commit.manifest-merge.enabled": "true",
    MAX_AGE_PROPERTY: "3600000",
    MIN_COUNT_PROPERTY: "100",
}
# The warehouse of Amazon S3 Tables is a table bucket's ARN, or its name in Glue.
_S3_TABLES_WAREHOUSE: Final = re.compile(r"arn:[\w-]+:s3tables:|(\d+:)?s3tablescatalog/")


class OffsetsMoved(OdradekError):
    """Another writer has added records of the same partition. Resume from the table's current positions."""


class AnotherTopic(OdradekError):
    """The table belongs to another topic, which may be a deleted one of the same name."""


class TableOwner(Protocol):
    """The cluster that writes a table."""

    @property
    def properties(self) -> Mapping[str, str]:
        """The table properties that name this owner."""
        ...

    def check(self, table_name: str, properties: Mapping[str, str], positions: Mapping[int, LogPosition]) -> None:
        """Raise OdradekError unless the table belongs to this owner, or passes to it."""
        ...


@final
class IcebergTable:
    """The table `namespace`.`name`. Its methods block, and propagate pyiceberg's catalog and storage errors."""

    def __init__(
        self,
        properties: Mapping[str, str],
        namespace: str,
        name: str,
        topic_id: str,
        *,
        is_keyed: bool = False,
        defaults: Mapping[str, str] | None = None,
    ) -> None:
        """`defaults` are further properties for a new table."""
        self.is_keyed = is_keyed
        self._id_property = KEYED_TOPIC_ID_PROPERTY if is_keyed else TOPIC_ID_PROPERTY
        self.defaults = dict(defaults or {})
        self._first_properties: Mapping[str, str] = {}
        self._topic_id = topic_id
        self._identifier = (namespace, name)
        self._catalog = open_catalog(properties)
        ensure_namespace(self._catalog, namespace)
        self.table: Table | None = None
        self.owner: TableOwner | None = None

    def positions(self) -> dict[int, LogPosition]:
        """Load the table and return its position in each partition. There are none if the table does not exist.

        Raises:
            AnotherTopic: the table belongs to another topic.
        """
        try:
            self.table = self._catalog.load_table(self._identifier)
        except NoSuchTableError:
            self.table = None
            return {}
        return self._checked_positions(self.table)

    @property
    def properties(self) -> Mapping[str, str]:
        return {} if self.table is None else self.table.properties

    def set_properties(self, properties: Mapping[str, str]) -> None:
        """Commit these properties. A table that does not exist yet is created with them."""
        if self.table is None:
            self._first_properties = properties
        else:
            self.table.transaction().set_properties(dict(properties)).commit_transaction()
            write_version_hint(self.table)

    @property
    def layout(self) -> Layout | None:
        """The table's columns, or None if it does not exist yet."""
        if self.table is None:
            return None
        schema = schema_to_pyarrow(self.table.schema(), include_field_ids=False)
        # pyiceberg returns the large Arrow types, which have 64-bit offsets.
        regular = {pa.large_string(): pa.string(), pa.large_binary(): pa.binary()}
        fields = [field.with_type(with_types_replaced(field.type, regular)) for field in schema]
        return Layout.of_schema(pa.schema(fields, {TYPED_PROPERTY: self.table.properties.get(TYPED_PROPERTY, "")}))

    def append(
        self,
        rows: pa.Table,
        expected: Mapping[int, LogPosition],
        positions: Mapping[int, LogPosition],
        *,
        misfits_count: int = 0,
        upserts: Upserts | None = None,
    ) -> None:
        """Add rows, and any new columns, and advance some partitions to `positions`. `expected` are the table's previous positions.

        A keyed table needs `upserts`, which select the rows to add and the keys to replace.

        Raises:
            OffsetsMoved: one of these partitions is no longer at its expected position.
            AnotherTopic: the table belongs to another topic.
        """
        rows, planned = with_storable_timestamps(rows), self.layout
        for _ in range(ATTEMPTS_MAX):
            table = self.table or self._created(rows.schema)
            known = self._checked_positions(table)
            differing = set(table.properties.get(TYPED_PROPERTY, "").split()) ^ Layout.of_schema(rows.schema).typed
            if not differing.isdisjoint(table.schema().column_names):
                raise OffsetsMoved(f"another writer has created {self._name} with other column types")
            moved = [partition for partition in positions if known.get(partition) != expected.get(partition)]
            if moved:
                raise OffsetsMoved(f"another writer has added records of partitions {', '.join(map(str, sorted(moved)))} to {self._name}")
            try:
                if ensure_own_location(table):
                    # A REST catalog's storage credentials depend on the location.
                    self.table = self._catalog.load_table(self._identifier)
                    continue
                # A schema change also refreshes the table, so the positions have to be checked again.
                if not self._add_columns(table, rows.schema) and self._commit(table, rows, positions, misfits_count, upserts):
                    return
            except ValidationError as error:
                if self.layout == planned:
                    raise
                raise OffsetsMoved(f"another writer has changed the column types of {self._name}") from error
            except CommitFailedException, CommitStateUnknownException:
                # The refreshed offsets show whether a commit with an unknown outcome succeeded.
                table.refresh()
        raise CommitFailedException(f"{ATTEMPTS_MAX} commits to {self._name} in a row lost to other writers")

    def widen(self, fields: Sequence[pa.Field], on_progress: Callable[[], None]) -> None:
        """Give these fields of an existing table's `value` their new types. Raises as `rewrite_fields` and `append`."""
        assert self.table is not None, "the table exists"
        self._checked_positions(self.table)
        try:
            rewrite_fields(self.table, fields, on_progress)
        except CommitFailedException as error:
            raise OffsetsMoved(str(error)) from error

    def move(self, expected: Mapping[int, LogPosition], positions: Mapping[int, LogPosition]) -> None:
        """Change positions of an existing table without adding rows. Raises as `append`."""
        assert self.layout is not None, "the table exists"
        self.append(pa.Table.from_batches([], self.layout.schema), expected, positions)

    def check_owner(self, table: Table) -> None:
        """Raise OdradekError if the table belongs to another cluster or warehouse. Otherwise make sure that it names its owner."""
        check_own_warehouse(table)
        if self.owner is None:
            return
        for _ in range(ATTEMPTS_MAX):
            self.owner.check(self._name, table.properties, stored_positions(table))
            changed = {name: text for name, text in self.owner.properties.items() if table.properties.get(name) != text}
            if not changed or commit_updates(table, [SetPropertiesUpdate(updates=changed)]):
                return
        raise OffsetsMoved(f"other writers keep changing {self._name}, so its owner could not be stored")

    @property
    def _name(self) -> str:
        return ".".join(self._identifier)

    def _created(self, schema: pa.Schema) -> Table:
        properties = TABLE_PROPERTIES | self.defaults | {**self._first_properties, self._id_property: self._topic_id}
        properties |= {name.decode(): text.decode() for name, text in (schema.metadata or {}).items()}
        if self.owner is not None:
            properties |= self.owner.properties
        supported = supported_properties(self._catalog, properties)
        self.table = self._catalog.create_table_if_not_exists(self._identifier, schema, properties=supported)
        return self.table

    def _checked_positions(self, table: Table) -> dict[int, LogPosition]:
        properties = table.properties
        if self._topic_id not in (properties.get(TOPIC_ID_PROPERTY), properties.get(KEYED_TOPIC_ID_PROPERTY)):
            raise AnotherTopic(
                f"the table {self._name} belongs to an earlier topic with the same name, to another topic or to another application: "
                "set odradek.iceberg.table to an unused name, or rename or drop the table"
            )
        if self._id_property not in properties:
            raise OdradekError(f"the table {self._name} has another odradek.iceberg.mode: restore the setting, or rename or drop the table")
        self.check_owner(table)
        if not any(follow_rollback(table) for _ in range(ATTEMPTS_MAX)):
            raise OffsetsMoved(f"other writers keep changing {self._name} after its rollback")
        return stored_positions(table)

    def _add_columns(self, table: Table, schema: pa.Schema) -> bool:
        """Commit any new or widened columns, and return whether there were some."""
        layout, before = Layout.of_schema(schema), table.metadata_location
        if not set(schema.names) <= set(table.schema().column_names) or layout != self.layout:
            with table.transaction() as transaction:
                with transaction.update_schema() as update:
                    update.union_by_name(schema)
                if (typed := " ".join(sorted(layout.typed))) and typed != table.properties.get(TYPED_PROPERTY):
                    transaction.set_properties({TYPED_PROPERTY: typed})
        return bool(table.metadata_location != before)

    def _commit(
        self, table: Table, rows: pa.Table, positions: Mapping[int, LogPosition], misfits_count: int, upserts: Upserts | None
    ) -> bool:
        """Return False if another writer was faster."""
        properties = {MISFITS_PROPERTY: str(int(table.properties.get(MISFITS_PROPERTY, 0)) + misfits_count)}
        properties |= position_properties(table, positions)
        summary = offsets_summary(table, positions) | {MISFITS_PROPERTY: str(misfits_count)}
        if self.is_keyed and not all(spec.is_unpartitioned() for spec in table.specs().values()):
            raise OdradekError(f"the keyed table {self._name} cannot be partitioned: rename or drop the table")
        if not table.spec().is_unpartitioned():
            _append_partitioned(table, rows, summary, properties)
            return True
        changes = FileChanges(write_rows(table, rows)) if upserts is None else upserts.write(table, rows)
        if not (is_committed := commit_snapshot(table, changes, summary, properties)):
            changes.discard(table)
        return is_committed


def _append_partitioned(table: Table, rows: pa.Table, summary: Mapping[str, str], properties: Mapping[str, str]) -> None:
    """Append to a table that its owner has partitioned."""
    # pyiceberg's own retry would commit the same rows again after a faster writer. This changes only the local properties.
    table.metadata.properties["commit.retry.num-retries"] = "0"
    table.metadata.properties.update(naming_properties(table))
    with table.transaction() as transaction:
        transaction.append(rows, snapshot_properties=summary)
        transaction.set_properties(properties)
    write_version_hint(table)
    if any(has_null_struct_collection(chunk) for column in rows.columns for chunk in column.chunks):
        log.warning(
            "a partitioned table stores null collections as empty ones",
            extra={
                "table": ".".join(table.name()),
                "help": "this is a limit of pyiceberg; remove the partitioning if the difference matters",
            },
        )


def with_storable_timestamps(rows: pa.Table) -> pa.Table:
    """The rows with null for timestamps after the year 9999."""
    index = rows.schema.get_field_index("timestamp")
    timestamps = rows.column(index)
    is_storable = pc.less_equal(timestamps.cast(pa.int64()), TIMESTAMP_MS_MAX)
    return rows.set_column(index, rows.schema.field(index), pc.if_else(is_storable, timestamps, None))


def s3_retry_strategy() -> fs.S3RetryStrategy:
    """pyiceberg imports and calls this by name."""
    return fs.AwsDefaultS3RetryStrategy(max_attempts=S3_ATTEMPTS_MAX)


def open_catalog(properties: Mapping[str, str]) -> Catalog:
    warehouse = properties.get("warehouse", "")
    if warehouse.startswith(LOCAL_SCHEME):
        make_directories(Path(warehouse.removeprefix(LOCAL_SCHEME)))
        properties = {**properties, **DURABLE_IO_PROPERTIES}
    catalog = load_catalog(CATALOG_NAME, **properties)
    # pyiceberg's own configuration takes precedence.
    catalog.properties.setdefault("s3.retry-strategy-impl", f"{__name__}.{s3_retry_strategy.__name__}")
    if warehouse.partition("://")[0] in S3_SCHEMES:
        catalog.properties.setdefault("py-io-impl", PROFILE_IO)
    elif "://" not in warehouse:
        # Only the catalog knows whether a named warehouse is local or in S3.
        catalog.properties = DURABLE_IO_PROPERTIES | catalog.properties
    return catalog


def supported_properties(catalog: Catalog, properties: Mapping[str, str]) -> dict[str, str]:
    """The properties for a new table. Amazon S3 Tables expires snapshots itself, but not in a table that has its own retention."""
    if _S3_TABLES_WAREHOUSE.match(catalog.properties.get("warehouse", "")):
        return {name: value for name, value in properties.items() if name not in (MAX_AGE_PROPERTY, MIN_COUNT_PROPERTY)}
    return dict(properties)


def ensure_namespace(catalog: Catalog, namespace: str) -> None:
    try:
        catalog.create_namespace_if_not_exists(namespace)
    except ForbiddenError:
        if not catalog.namespace_exists(namespace):
            raise
