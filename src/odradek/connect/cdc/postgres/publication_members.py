"""Creates the connector's publications and adds the captured tables, each only where that is harmless. Every call blocks.

Each table is added in its own transaction, so the connector never holds one table's lock while it waits for another's. The lock does not
conflict with reads or writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Final, NamedTuple, final

from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.postgres.publication_pair import LOCK_TIMEOUT_MS, PublicationPair
from odradek.connect.cdc.postgres.replica_identity import GENERATED_COLUMNS_VERSION, HAS_IDENTITY, SCHEMAS_VERSION
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.tables import CapturedTable
from odradek.connect.data.database_table import Table
from odradek.connect.databases.database import is_passing, reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import identifier, quoted, without_placeholders
from odradek.connect.plugin.errors import ConnectError

# Both exceed the default `deadlock_timeout`, after which autovacuum yields its lock.
START_LOCK_WAIT_MS: Final = 60_000
STREAMING_LOCK_WAIT_MS: Final = 1_500
_PARTITIONED_TABLES_VERSION: Final = 13
_LOCK_NOT_AVAILABLE: Final = "55P03"
INSUFFICIENT_PRIVILEGE: Final = "42501"
# Future partitions inherit a primary key, but no other replica identity.
_PASSES_ON_KEY: Final = "SELECT 1 FROM pg_index WHERE indrelid = %s AND indisprimary AND indisvalid AND indimmediate"
_MEMBERS: Final = """
    SELECT pubname, c.oid::bigint, nspname, relname FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
    JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE pubname IN (%s, %s)"""
_WITHOUT_GENERATED: Final = """
    SELECT pubname FROM pg_publication WHERE pubname IN (%s, %s) AND pubgencols <> 's' AND pg_has_role(pubowner, 'USAGE')"""
# A stream fails on a change that is older than one of its publications. A slot's catalog_xmin precedes all changes that it has yet to send.
_CAN_BE_STREAMED: Final = """
    SELECT 1 FROM ({companion}) i, pg_publication p WHERE p.pubname = %s AND (
        i.xmin = p.xmin OR EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = i.oid) OR NOT EXISTS (
            SELECT FROM pg_replication_slots WHERE database = current_database() AND age(catalog_xmin) >= age(i.xmin)))"""


class Leaf(NamedTuple):
    """A table that stores rows. `listed` has the members of the main publication that include it."""

    id: int
    lineage: list[int]
    has_identity: bool
    listed: list[int]
    has_inserts: bool


@final
class Members:
    """`problems` has the reason for each table that could not be added."""

    def __init__(self, settings: ChangesSettings, selection: Selection, replication: Replication) -> None:
        self._settings, self._selection, self._replication = settings, selection, replication
        self._run, self._pair = replication.run, PublicationPair(settings.publication_name)
        self.problems: dict[Table, str] = {}

    @cached_property
    def mode(self) -> str:
        """With `table.catalog`, filtered replaces all_tables for a user who may not publish all tables."""
        mode = self._settings.publication_autocreate_mode.lower()
        if not (self._settings.table_catalog and mode == "all_tables"):
            return mode
        companions = self._run(without_placeholders(self._pair.companion_row))
        has_all_tables = companions[0].puballtables if companions else self._run("SHOW is_superuser")[0][0] == "on"
        return mode if has_all_tables else "filtered"

    def create(self, tables: Sequence[CapturedTable]) -> None:
        """Create both publications with the captured tables. Raises ConnectError."""
        pair, is_via_root = self._pair, self._settings.publish_via_partition_root
        if self.mode == "disabled":
            raise ConnectError(f"the publication {pair.main} does not exist, and publication.autocreate.mode=disabled")
        if self.mode == "filtered" and not (tables or self._settings.table_catalog):
            raise ConnectError("no table matches table.include.list, so a filtered publication cannot be created")
        companion = pair.create_companion(has_all_tables=self.mode == "all_tables", is_via_root=is_via_root)
        try:
            self._execute([*pair.create_main(is_via_root=is_via_root), *companion])
        except sqlalchemy.exc.DBAPIError as error:
            if getattr(error.orig, "sqlstate", None) != INSUFFICIENT_PRIVILEGE:
                raise
            raise ConnectError(f"the publication {pair.main} cannot be created: {reason_of(error)}. {self._creation_remedy()}") from error
        self.publish_generated_columns()
        try:
            # This locks no table, so it can wait for another connector without delaying the application.
            self._execute(pair.create_triggers(), START_LOCK_WAIT_MS)
        except sqlalchemy.exc.DBAPIError as error:
            # Without the privilege, the task's checks do the triggers' work.
            if is_passing(error):
                raise
        self.problems.clear()
        self.add(tables, is_starting=True)
        # A catalog reports the problem of each table.
        if self.problems and not self._settings.table_catalog:
            self._execute(pair.drop())
            table, reason = next(iter(self.problems.items()))
            raise ConnectError(f"{table} cannot be published: {reason}. Exclude it, or have its owner create the publication {pair.main}")

    def _creation_remedy(self) -> str:
        steps = [f"run GRANT CREATE ON DATABASE {quoted(self._settings.database_dbname)} TO {quoted(self._settings.database_user)}"]
        if self.mode == "all_tables":
            steps.append("set publication.autocreate.mode=filtered")
        return (
            f"If the user owns the tables, {' and '.join(steps)}. Otherwise have their owner run CREATE PUBLICATION "
            f"{quoted(self._pair.main)} FOR TABLE ..., and list only tables that have a primary key"
        )

    def is_managed(self) -> bool:
        """Whether a connector has created the main publication together with its companion."""
        return bool(self._run(without_placeholders(f"SELECT {self._pair.is_managed}"))[0][0])

    def leaves(self, condition: str = "TRUE") -> dict[int, Leaf]:
        """By OID."""
        return {row[0]: Leaf(*row) for row in self._run(without_placeholders(self._pair.leaves(condition)))}

    def withdraw_harmful(self) -> None:
        """Remove the tables that have lost their replica identity from a managed publication, unless the trigger has done that."""
        if self.mode == "disabled" or not self.is_managed() or self._replication.is_standby():
            return
        if any(leaf.listed for leaf in self.leaves(f"NOT {HAS_IDENTITY}").values()):
            try:
                self._execute([self._pair.withdraw()])
            except sqlalchemy.exc.DBAPIError as error:
                # The status names the tables until a later check succeeds.
                if is_passing(error) and not _is_lock_timeout(error):
                    raise

    def withdraw_uncaptured(self, tables: Sequence[CapturedTable]) -> None:
        """Remove the tables that a source no longer follows. Connectors without a catalog can share their publication."""
        if not self._settings.table_catalog or self.mode != "filtered" or not self.is_managed() or self._replication.is_standby():
            return
        wanted = {member.id for captured in tables for member in captured.lineage}
        for publication, *member in self._run(_MEMBERS, self._pair.main, self._pair.companion):
            table = Table(*member)
            if table.id not in wanted:
                # The next start retries for a table that is busy.
                with self._attempt(table, is_starting=False), self._transaction(STREAMING_LOCK_WAIT_MS):
                    self._run(f"ALTER PUBLICATION {identifier(publication)} DROP TABLE ONLY {identifier(table.schema, table.name)}")
                self.problems.pop(table, None)

    def publish_generated_columns(self) -> None:
        """PostgreSQL 18 can send stored generated columns, and rejects updates if the replica identity has one that it does not send."""
        if not requests_generated_columns(self._settings, self._selection, self._replication.version):
            return
        if self.mode != "disabled" and self.is_managed() and not self._replication.is_standby():
            names = self._run(_WITHOUT_GENERATED, self._pair.main, self._pair.companion)
            self._execute([f"ALTER PUBLICATION {quoted(name)} SET (publish_generated_columns = stored)" for (name,) in names])

    def add(self, tables: Sequence[CapturedTable], *, is_starting: bool, adds_new: bool = True) -> list[Table]:
        """Publish what is missing. Returns the tables whose inserts were published before, but not their updates and deletes."""
        is_filtered = self.mode == "filtered"
        if self.mode == "disabled" or not (is_filtered or self.is_managed()) or self._replication.is_standby():
            return []
        leaves, covered = self.leaves(), self._covered_schemas()
        had_inserts = {leaf.id for leaf in leaves.values() if leaf.has_inserts}
        completed = []
        for member, lineages in self._wanted(tables).items():
            own = [lineage[0] for lineage in lineages if lineage[0].id in leaves and not covered.intersection(t.schema for t in lineage)]
            missing = [leaves[table.id] for table in own if not leaves[table.id].listed and not leaves[table.id].has_inserts]
            is_partitioned = member != lineages[0][0]
            with self._attempt(member, is_starting=is_starting):
                if is_filtered and own and (adds_new or member in self.problems) and (missing or is_partitioned):
                    leaves |= self._add_member(member, is_partitioned=is_partitioned, is_starting=is_starting)
                for table in own:
                    leaf = leaves[table.id]
                    if leaf.has_identity and leaf.has_inserts and not leaf.listed and self._add_leaf(table, is_starting=is_starting):
                        completed.append(table)
        return [table for table in completed if table.id in had_inserts]

    def _wanted(self, tables: Sequence[CapturedTable]) -> dict[Table, list[list[Table]]]:
        """The lineages below each highest table that the patterns match. Publishing that table includes its future partitions."""
        wanted: dict[Table, list[list[Table]]] = {}
        for captured in tables:
            for lineage in captured.lineages:
                top = 0
                if self._replication.version >= _PARTITIONED_TABLES_VERSION:
                    top = max(index for index, table in enumerate(lineage) if table == captured.table or self._selection.target([table]))
                wanted.setdefault(lineage[top], []).append(lineage)
        return wanted

    def _covered_schemas(self) -> set[str]:
        """Those of which a user's publication has all tables."""
        sql = "SELECT nspname FROM pg_namespace n, pg_publication p WHERE pubname = %s AND (puballtables"
        if self._replication.version >= SCHEMAS_VERSION:
            sql += " OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = n.oid)"
        return {name for (name,) in self._run(sql + ")", self._pair.main)}

    def _add_member(self, member: Table, *, is_partitioned: bool, is_starting: bool) -> dict[int, Leaf]:
        """Add a table with all its partitions to the publication that suits them. Returns their new state."""
        below = f"{member.id} = ANY (l.lineage)" if is_partitioned else f"c.oid = {member.id}"
        if self._is_included(member):
            return {}
        with self._locked(member, is_starting=is_starting):
            is_safe = all(leaf.has_identity for leaf in self.leaves(below).values())
            if is_safe and (not is_partitioned or self._run(_PASSES_ON_KEY, member.id)):
                self._run(_addition(self._pair.main, member))
            elif self._has_usable_companion():
                self._run(_addition(self._pair.companion, member))
            else:
                self.problems[member] = (
                    f"it has no primary key, and waits until every slot has passed the creation of {self._pair.companion}"
                )
                # The stream needs no companion for the partitions that have an identity.
                return {key: leaf._replace(has_inserts=leaf.has_identity) for key, leaf in self.leaves(below).items()}
        self.problems.pop(member, None)
        return self.leaves(below)

    def _is_included(self, member: Table) -> bool:
        """Whether either publication has the table itself or one of its ancestors."""
        companion = without_placeholders(self._pair.companion_row)
        sql = f"""
            SELECT 1 FROM pg_publication p LEFT JOIN ({companion}) i ON TRUE WHERE p.pubname = %s AND (i.puballtables OR EXISTS (
                SELECT FROM pg_publication_rel WHERE prpubid IN (p.oid, i.oid)
                    AND (prrelid = {member.id} OR prrelid IN (SELECT relid FROM pg_partition_ancestors({member.id})))))"""
        return bool(self._run(sql, self._pair.main))

    def _has_usable_companion(self) -> bool:
        """A publication of a user or of an earlier release gets its companion when the first table needs it."""
        companion = without_placeholders(self._pair.companion_row)
        if not self._run(companion):
            for statement in self._pair.create_companion(has_all_tables=False, is_via_root=self._selection.prefers_root):
                self._run(without_placeholders(statement))
        return bool(self._run(_CAN_BE_STREAMED.format(companion=companion), self._pair.main))

    def _add_leaf(self, table: Table, *, is_starting: bool) -> bool:
        """False if the table has changed before it was locked."""
        with self._locked(table, is_starting=is_starting):
            leaf = self.leaves(f"c.oid = {table.id}").get(table.id)
            if leaf is None or leaf.listed or not leaf.has_identity:
                return False
            self._run(_addition(self._pair.main, table))
        self.problems.pop(table, None)
        return True

    @contextmanager
    def _attempt(self, table: Table, *, is_starting: bool) -> Iterator[None]:
        """A table that is busy, or that the user does not own, must not stop the changes of the others."""
        try:
            yield
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error) and (is_starting or not _is_lock_timeout(error)):
                raise
            self.problems[table] = reason_of(error)

    @contextmanager
    def _locked(self, table: Table, *, is_starting: bool) -> Iterator[None]:
        """A transaction during which the table keeps its replica identity."""
        with self._transaction(START_LOCK_WAIT_MS if is_starting else STREAMING_LOCK_WAIT_MS):
            self._run(f"LOCK TABLE ONLY {identifier(table.schema, table.name)} IN SHARE UPDATE EXCLUSIVE MODE")
            self._run(f"SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}")
            yield

    def _execute(self, statements: Sequence[str], lock_wait_ms: int = LOCK_TIMEOUT_MS) -> None:
        with self._transaction(lock_wait_ms):
            for statement in statements:
                self._run(without_placeholders(statement))

    @contextmanager
    def _transaction(self, lock_wait_ms: int) -> Iterator[None]:
        self._run("BEGIN ISOLATION LEVEL READ COMMITTED")
        try:
            self._run(f"SET LOCAL lock_timeout = {lock_wait_ms}")
            yield
        except BaseException:
            with suppress(sqlalchemy.exc.SQLAlchemyError):
                self._run("ROLLBACK")
            raise
        self._run("COMMIT")


def requests_generated_columns(settings: ChangesSettings, selection: Selection, version: int) -> bool:
    """Whether the connector's own publications send stored generated columns. Only a catalog notices one that reveals a hidden column."""
    is_safe = settings.table_catalog or not selection.hides_columns
    return version >= GENERATED_COLUMNS_VERSION and settings.has_generated_columns and is_safe


def _addition(publication: str, table: Table) -> str:
    """ONLY omits the tables that inherit from this one."""
    return f"ALTER PUBLICATION {identifier(publication)} ADD TABLE ONLY {identifier(table.schema, table.name)}"


def _is_lock_timeout(error: Exception) -> bool:
    return getattr(getattr(error, "orig", None), "sqlstate", None) == _LOCK_NOT_AVAILABLE
