"""Prepares the connector's publication, and reports where it omits captured changes or harms the application. Every call blocks."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from odradek.connect.cdc.common.gaps import Gap
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.postgres.publication_members import Members
from odradek.connect.cdc.postgres.publication_pair import PublicationPair
from odradek.connect.cdc.postgres.replica_identity import SCHEMAS_VERSION, full_identity_statements, harm_warnings, table_list
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.tables import CapturedTable
from odradek.connect.data.database_table import Table
from odradek.connect.databases.postgres.text_format import without_placeholders
from odradek.connect.plugin.prerequisites import Obstacle

log = logging.getLogger("odradek.connect")

_OPERATIONS: Final = {"c": "insert", "u": "update", "d": "delete", "t": "truncate"}
_ALL_TABLES: Final = "all"
# The prefix of the companion's members. On its own, it names a companion that was created with the main publication.
_INSERTS: Final = "i"
# With a companion for all tables, the newest membership replaces the list, which would make every offset as long as the catalog.
_NEWEST: Final = "newest"
# The trigger adds a table in time if the transaction that created the table also gave it its identity, and nothing has replaced that.
# A system column keeps the ID of that transaction.
_JOINED_LATE: Final = """
    SELECT c.oid::bigint FROM pg_publication_rel r JOIN pg_class c ON c.oid = r.prrelid
    JOIN pg_attribute created ON created.attrelid = c.oid AND created.attname = 'ctid'
    WHERE r.prpubid = %s AND r.oid > %s AND NOT CASE c.relreplident
        WHEN 'd' THEN (c.xmin = created.xmin OR age(c.xmin) < age(r.xmin))
            AND EXISTS (SELECT FROM pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'p' AND k.xmin = created.xmin)
        ELSE c.xmin = created.xmin END"""
_WERE_CHANGED: Final = """
    SELECT id::bigint FROM unnest(CAST(%s AS oid[])) id WHERE pg_stat_get_tuples_updated(id) + pg_stat_get_tuples_deleted(id) > 0"""


class Definition(NamedTuple):
    """A publication as offsets store it. `members` maps the OID of each table or schema to the OID of its membership.

    A table that is added again, or gets another filter, has a new membership. That reveals a change even after it was undone.
    `version` is the transaction that last set the publication's options, name or owner.
    """

    id: str
    operations: str
    members: dict[str, str]
    version: str = ""

    @classmethod
    def parse(cls, text: str) -> Definition:
        own_id, operations, *members = text.split(":")
        own_id, _, version = own_id.partition("@")
        return cls(own_id, operations, dict(one.split("=") for one in members), version)

    def __str__(self) -> str:
        return ":".join((f"{self.id}@{self.version}", self.operations, *map("=".join, sorted(self.members.items()))))

    def memberships(self, lineage: Sequence[Table], schema_ids: dict[str, int]) -> set[str]:
        """Those through which a table is published."""
        names = [_ALL_TABLES, *(str(one.id) for one in lineage), *(f"s{schema_ids.get(one.schema)}" for one in lineage)]
        return {self.members[name] for name in names if name in self.members}

    def has_inserts(self, lineage: Sequence[Table]) -> bool:
        """Whether the companion publishes a table's inserts."""
        return _NEWEST in self.members or any(f"{_INSERTS}{table.id}" in self.members for table in lineage)

    @property
    def uses_companion(self) -> bool:
        """A companion that was added later can be newer than the slot's position, so it is streamed only once it has members."""
        return any(name == _NEWEST or name.startswith(_INSERTS) for name in self.members)


@final
class Publication:
    """Logs each warning once. `warnings` has those that still apply, for the task's status."""

    def __init__(self, settings: ChangesSettings, selection: Selection, replication: Replication) -> None:
        self._settings, self._replication = settings, replication
        self._name, self._run = settings.publication_name, replication.run
        self._pair, self._members = PublicationPair(self._name), Members(settings, selection, replication)
        self._reported: set[Table] = set()
        self._attempted: set[Table] = set()
        self._joined_late: list[Table] = []
        self._harm: list[str] = []
        self._omissions: list[str] = []
        # The OIDs of the captured tables that have had updates or deletes that were not published.
        self.incomplete: set[int] = set()

    @property
    def warnings(self) -> list[str]:
        if not self._joined_late:
            return [*self._harm, *self._omissions]
        late = (
            f"updates and deletes of {_listed(self._joined_late)} were not published for a while, so their topics may differ from them. "
            "Run `odradek connect compare` with --repair, or set topic.repair=true. A restart of the task clears this warning"
        )
        return [*self._harm, *self._omissions, late]

    def streamed_names(self, definition: Definition) -> list[str]:
        """The publications that a stream needs."""
        return [self._name, self._pair.companion] if definition.uses_companion else [self._name]

    def is_via_root(self) -> bool:
        """Whether an existing publication reports the changes of a partition as those of its partitioned table."""
        return bool(self._run("SELECT 1 FROM pg_publication p WHERE pubname = %s AND to_jsonb(p) ->> 'pubviaroot' = 'true'", self._name))

    def sends_generated_columns(self) -> bool:
        return bool(self._run("SELECT 1 FROM pg_publication p WHERE pubname = %s AND to_jsonb(p) ->> 'pubgencols' = 's'", self._name))

    def definition(self) -> Definition:
        """The ID is empty if the publication does not exist."""
        sql = "SELECT oid::text, xmin::text, to_jsonb(p) FROM pg_publication p WHERE pubname = %s"
        for own_id, version, flags in self._run(sql, self._name):
            members = self._run("SELECT prrelid::text, oid::text FROM pg_publication_rel WHERE prpubid = %s", own_id)
            if self._replication.version >= SCHEMAS_VERSION:
                members += self._run("SELECT 's' || pnnspid, oid::text FROM pg_publication_namespace WHERE pnpubid = %s", own_id)
            if flags["puballtables"]:
                members.append((_ALL_TABLES, own_id))
            for companion_id, _, has_all_tables in self._run(without_placeholders(self._pair.companion_row)):
                if has_all_tables:
                    members = [(_NEWEST, max((membership for _, membership in members), key=int, default="0"))]
                else:
                    sql = "SELECT %s || prrelid, oid::text FROM pg_publication_rel WHERE prpubid = %s"
                    members += self._run(sql, _INSERTS, companion_id)
                    if self._members.is_managed():
                        members.append((_INSERTS, str(companion_id)))
            operations = "".join(code for code, name in _OPERATIONS.items() if flags[f"pub{name}"])
            return Definition(own_id, operations, dict(members), version)
        return Definition("", "", {})

    def prepare(self, tables: Sequence[CapturedTable], *, is_resuming: bool = False) -> None:
        """Create the publication if it is missing, and add the captured tables where that is allowed. Raises ConnectError."""
        current = self.definition()
        if not current.id:
            self._members.create(tables)
            return
        # Connectors without a catalog can share a publication, and the records of the others must not change.
        if self._settings.table_catalog:
            self._members.publish_generated_columns()
        self._members.withdraw_harmful()
        self._members.withdraw_uncaptured(tables)
        completed = self._members.add(tables, is_starting=True)
        if is_resuming:
            self._report_late(completed)
        if omitted := self._captured_operations(set(_OPERATIONS) - set(current.operations)):
            log.warning(
                "the publication omits some kinds of changes",
                extra={
                    "publication": self._name,
                    "operations": omitted,
                    "help": "add these operations to its publish option, or list them in skipped.operations",
                },
            )

    def add_new(self, tables: Sequence[CapturedTable]) -> bool:
        """Add tables that were created since `prepare`. Returns whether there were any."""
        new = [one for one in tables if len(one.published) < len(one.lineages) and one.table not in self._attempted]
        if not new or self._members.mode != "filtered" or not self.definition().id:
            return False
        self._members.add(new, is_starting=False)
        self._attempted.update(one.table for one in new)
        return True

    def maintain(self, tables: Sequence[CapturedTable]) -> bool:
        """Do the triggers' work now, in case there are none. Returns whether a table may have gained updates and deletes."""
        self._members.withdraw_harmful()
        if not (self._members.problems or any(captured.insert_only for captured in tables)):
            return False
        self._members.add(tables, is_starting=False, adds_new=False)
        return True

    def obstacle(self, captured: CapturedTable) -> Obstacle | None:
        """Why the server does not send all changes of a table that could be published."""
        if len(captured.published) == len(captured.lineages) and not captured.insert_only:
            return None
        reason = next((self._members.problems[table] for table in captured.lineage if table in self._members.problems), "")
        problem = f"the publication {self._name} does not send all its changes"
        if reason:
            problem += f", because {reason}"
        return Obstacle(problem, "The connector retries. If this persists, check that its user owns the table and the publication")

    def withdraw_harmful(self) -> None:
        """See `Members.withdraw_harmful`."""
        self._members.withdraw_harmful()

    def complete(self, tables: Sequence[CapturedTable]) -> None:
        """Publish the updates and deletes of the tables that have gained a replica identity, and retry those that could not be added."""
        if self._members.problems or any(captured.insert_only for captured in tables):
            self._report_late(self._members.add(tables, is_starting=False, adds_new=False))

    def review(self, tables: Sequence[CapturedTable]) -> None:
        """Warn of the application's statements that fail, and of the captured changes that the server does not send."""
        harm = harm_warnings(self._run, self._replication.version, self._name)
        for warning in harm:
            if warning not in self._harm:
                log.warning("the publication can make the application's statements fail", extra={"reason": warning})
        self._harm = harm
        self._omissions = [*self._unpublished_warnings(tables), *self._insert_only_warnings(tables)]

    def _unpublished_warnings(self, tables: Sequence[CapturedTable]) -> list[str]:
        missing = [captured for captured in tables if len(captured.published) < len(captured.lineages)]
        if not missing:
            return []
        problems = self._members.problems
        related = {table for captured in missing for lineage in captured.lineages for table in lineage}
        reason = next((f"{table}: {problem}" for table, problem in problems.items() if table in related), "")
        if new := [captured.table for captured in missing if captured.table not in self._reported]:
            self._reported.update(new)
            fields = {"publication": self._name, "tables": _names(new), "reason": reason}
            log.warning(
                "captured tables are not in the publication",
                extra={
                    **fields,
                    "help": (
                        "give them a replica identity and add them with ALTER PUBLICATION, or exclude them; "
                        "an unlogged table cannot be published"
                    ),
                },
            )
        remedy = reason or "Give them a replica identity and add them to it, or exclude them. An unlogged table cannot be published"
        return [f"the publication {self._name} sends no changes of {_listed(captured.table for captured in missing)}. {remedy}"]

    def _insert_only_warnings(self, tables: Sequence[CapturedTable]) -> list[str]:
        """A table that only gets inserts is captured completely. The server's statistics show the others."""
        insert_only = {table.id: table for captured in tables for table in captured.insert_only}
        changed = {table_id for (table_id,) in self._run(_WERE_CHANGED, f"{{{','.join(map(str, insert_only))}}}")}
        if new := [table for table in insert_only.values() if table.id in changed - self.incomplete]:
            log.warning(
                "updates and deletes of tables without a replica identity are not captured",
                extra={"tables": _names(new), "help": "give these tables a primary key that is not deferrable, or REPLICA IDENTITY FULL"},
            )
        self.incomplete = changed
        names = [(table.schema, table.name) for table in insert_only.values() if table.id in changed]
        if not names:
            return []
        return [
            f"only the inserts of {table_list(names)} are captured, not the updates and deletes, which need a replica identity. "
            f"Add a primary key that is not deferrable, or run {full_identity_statements(names)}"
        ]

    def _report_late(self, tables: Iterable[Table]) -> None:
        """With `topic.repair`, the table's new membership starts a repair instead."""
        new = [table for table in tables if table not in self._joined_late]
        if new and not self._settings.topic_repair:
            self._joined_late += new
            log.warning(
                "updates and deletes of tables were not published for a while",
                extra={
                    "tables": _names(new),
                    "help": "they got their replica identity late; run `odradek connect compare NAME --repair`, or set topic.repair=true",
                },
            )

    def check_change(self, old: Definition, new: Definition, tables: Sequence[CapturedTable]) -> None:
        """Raises Gap if the publication has stopped sending changes that the connector captures, even for a while."""
        if old.id != new.id:
            raise Gap(f"the publication {self._name} was dropped or replaced, so changes may be missing")
        if changed := self._captured_operations(set(old.operations) ^ set(new.operations)):
            raise Gap(f"the publication {self._name} has started or stopped publishing {changed}, so changes are missing")
        schema_ids = self._schema_ids()
        leaves = [(captured.table, lineage) for captured in tables for lineage in captured.lineages]
        # A table of the companion leaves and joins the main publication with its replica identity.
        pairs = [
            (table, old.memberships(lineage, schema_ids), new.memberships(lineage, schema_ids))
            for table, lineage in leaves
            if not new.has_inserts(lineage)
        ]
        removed = [table for table, lineage in leaves if old.has_inserts(lineage) and not new.has_inserts(lineage)]
        if interrupted := removed + [table for table, before, after in pairs if before and not before & after]:
            raise Gap(
                f"{_names(interrupted)} was removed from the publication {self._name} or got another filter, so its changes are "
                "missing. If it is no longer needed, add it to table.exclude.list"
            )
        if old.version and old.version != new.version and old.operations == new.operations:
            # A new owner looks the same as operations that were turned off and on again, so this cannot be a gap.
            log.warning(
                "the publication was altered, and may have omitted changes for a while",
                extra={
                    "publication": self._name,
                    "help": (
                        "if its publish option was changed and changed back, reset the offsets to take a new snapshot; "
                        "a new owner is harmless"
                    ),
                },
            )
        added = [table for table, before, after in pairs if after and not before]
        added += [
            table
            for table, lineage in leaves
            if new.has_inserts(lineage) and not old.has_inserts(lineage) and not old.memberships(lineage, schema_ids)
        ]
        if added and not self._settings.topic_repair:
            log.warning(
                "tables joined the publication without their earlier rows",
                extra={"tables": _names(added), "help": "unless they were empty then, take an incremental snapshot of these tables"},
            )
        newest = max(map(int, old.members.values()), default=0)
        late = {table_id for (table_id,) in self._run(_JOINED_LATE, new.id, newest)}
        self._report_late(lineage[0] for _, lineage in leaves if lineage[0].id in late and old.has_inserts(lineage))

    def _captured_operations(self, codes: set[str]) -> str:
        return ", ".join(name for code, name in _OPERATIONS.items() if code in codes and code not in self._settings.skipped_operations)

    def _schema_ids(self) -> dict[str, int]:
        return dict(self._run("SELECT nspname, oid FROM pg_namespace"))


def _listed(tables: Iterable[Table]) -> str:
    return table_list((table.schema, table.name) for table in tables)


def _names(tables: Iterable[Table]) -> str:
    return ", ".join(dict.fromkeys(map(str, tables)))
