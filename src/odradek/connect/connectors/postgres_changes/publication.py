"""Creates the connector's publication, and reports where it omits captured changes. Every call blocks."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from odradek.connect.connectors.cdc.gaps import Gap
from odradek.connect.connectors.cdc.selection import Selection, Table
from odradek.connect.connectors.jdbc.database import is_passing, reason_of
from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.postgres.text_format import identifier
from odradek.connect.connectors.postgres_changes.replication import Replication
from odradek.connect.connectors.postgres_changes.settings import ChangesSettings
from odradek.connect.connectors.postgres_changes.tables import CapturedTable
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

_PARTITIONED_TABLES_VERSION: Final = 13
_SCHEMAS_VERSION: Final = 15
_OPERATIONS: Final = {"c": "insert", "u": "update", "d": "delete", "t": "truncate"}
_ALL_TABLES: Final = "all"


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


@final
class Publication:
    """Logs each warning once."""

    def __init__(self, settings: ChangesSettings, selection: Selection, replication: Replication) -> None:
        self._settings, self._selection, self._replication = settings, selection, replication
        self._name, self._run = settings.publication_name, replication.run
        self._reported: set[Table] = set()
        self._attempted: set[Table] = set()

    def is_via_root(self) -> bool:
        """Whether an existing publication reports the changes of a partition as those of its partitioned table."""
        return bool(self._run("SELECT 1 FROM pg_publication p WHERE pubname = %s AND to_jsonb(p) ->> 'pubviaroot' = 'true'", self._name))

    def definition(self) -> Definition:
        """The ID is empty if the publication does not exist."""
        sql = "SELECT oid::text, xmin::text, to_jsonb(p) FROM pg_publication p WHERE pubname = %s"
        for own_id, version, flags in self._run(sql, self._name):
            members = self._run("SELECT prrelid::text, oid::text FROM pg_publication_rel WHERE prpubid = %s", own_id)
            if self._replication.version >= _SCHEMAS_VERSION:
                members += self._run("SELECT 's' || pnnspid, oid::text FROM pg_publication_namespace WHERE pnpubid = %s", own_id)
            if flags["puballtables"]:
                members.append((_ALL_TABLES, own_id))
            operations = "".join(code for code, name in _OPERATIONS.items() if flags[f"pub{name}"])
            return Definition(own_id, operations, dict(members), version)
        return Definition("", "", {})

    def prepare(self, tables: Sequence[CapturedTable]) -> None:
        """Create the publication if it is missing, and add the captured tables to a filtered one. Raises ConnectError."""
        current, mode = self.definition(), self._settings.publication_autocreate_mode.lower()
        wanted = {lineage[0]: lineage for one in tables for lineage in (self._member_of(one, leaf) for leaf in one.lineages)}
        if not current.id:
            self._create(mode, list(wanted))
            return
        if mode == "filtered":
            schema_ids = self._schema_ids()
            for table, lineage in wanted.items():
                if not current.memberships(lineage, schema_ids):
                    self._add(table)
        if omitted := self._captured_operations(set(_OPERATIONS) - set(current.operations)):
            log.warning("the publication omits some kinds of changes", extra={"publication": self._name, "operations": omitted})

    def add_new(self, tables: Sequence[CapturedTable]) -> bool:
        """Add tables that were created since `prepare` to a filtered publication. Returns whether there were any."""
        new = [one for one in tables if len(one.published) < len(one.lineages) and one.table not in self._attempted]
        if not new or self._settings.publication_autocreate_mode.lower() != "filtered" or not self.definition().id:
            return False
        self.prepare(new)
        self._attempted.update(one.table for one in new)
        return True

    def _member_of(self, captured: CapturedTable, lineage: Sequence[Table]) -> Sequence[Table]:
        """The lineage from the highest table that the patterns match. Publishing that table includes its future partitions."""
        start = lineage.index(captured.table)
        if self._replication.version >= _PARTITIONED_TABLES_VERSION:
            start = max(index for index, one in enumerate(lineage) if index == start or self._selection.target([one]))
        return lineage[start:]

    def _create(self, mode: str, tables: Sequence[Table]) -> None:
        if mode == "disabled":
            raise ConnectError(f"the publication {self._name} does not exist, and publication.autocreate.mode=disabled")
        if mode == "filtered" and not tables:
            raise ConnectError("no table matches table.include.list, so a filtered publication cannot be created")
        scope = f"TABLE {', '.join(f'ONLY {identifier(one.schema, one.name)}' for one in tables)}" if mode == "filtered" else "ALL TABLES"
        options = " WITH (publish_via_partition_root = true)" if self._settings.publish_via_partition_root else ""
        self._run(f"CREATE PUBLICATION {identifier(self._name)} FOR {scope}{options}")

    def _add(self, table: Table) -> None:
        """A table that is unlogged, or that the user does not own, must not stop the changes of the others."""
        try:
            self._run(f"ALTER PUBLICATION {identifier(self._name)} ADD TABLE ONLY {identifier(table.schema, table.name)}")
        except sqlalchemy.exc.DBAPIError as error:
            if is_passing(error):
                raise
            self._report_missing([table], reason=reason_of(error))

    def report_unpublished(self, tables: Sequence[CapturedTable]) -> None:
        """Warn of the captured tables whose changes the server does not send."""
        self._report_missing(one.table for one in tables if len(one.published) < len(one.lineages))

    def _report_missing(self, tables: Iterable[Table], **fields: str) -> None:
        if new := [one for one in tables if one not in self._reported]:
            self._reported.update(new)
            log.warning("captured tables are not in the publication", extra={"publication": self._name, "tables": _names(new), **fields})

    def check_change(self, old: Definition, new: Definition, tables: Sequence[CapturedTable]) -> None:
        """Raises Gap if the publication has stopped sending changes that the connector captures, even for a while."""
        if old.id != new.id:
            raise Gap(f"the publication {self._name} was dropped or replaced, so changes may be missing")
        if changed := self._captured_operations(set(old.operations) ^ set(new.operations)):
            raise Gap(f"the publication {self._name} has started or stopped publishing {changed}, so changes are missing")
        schema_ids = self._schema_ids()
        pairs = [
            (one.table, old.memberships(leaf, schema_ids), new.memberships(leaf, schema_ids)) for one in tables for leaf in one.lineages
        ]
        if interrupted := [table for table, before, after in pairs if before and not before & after]:
            raise Gap(
                f"{_names(interrupted)} was removed from the publication {self._name} or got another filter, so its changes are "
                "missing. If it is no longer needed, add it to table.exclude.list"
            )
        if old.version and old.version != new.version and old.operations == new.operations:
            # A new owner looks the same as operations that were turned off and on again, so this cannot be a gap.
            log.warning("the publication was altered, and may have omitted changes for a while", extra={"publication": self._name})
        if not self._settings.topic_repair and (added := [table for table, before, after in pairs if after and not before]):
            log.warning("tables joined the publication without their earlier rows", extra={"tables": _names(added)})

    def _captured_operations(self, codes: set[str]) -> str:
        return ", ".join(name for code, name in _OPERATIONS.items() if code in codes and code not in self._settings.skipped_operations)

    def _schema_ids(self) -> dict[str, int]:
        return dict(self._run("SELECT nspname, oid FROM pg_namespace"))


def _names(tables: Iterable[Table]) -> str:
    return ", ".join(dict.fromkeys(map(str, tables)))
