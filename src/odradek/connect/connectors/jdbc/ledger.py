"""Two tables in the target database that hold what the sink knows of each copy. They change in the transaction of the rows.

`PREFIX_rows` has the stamp and the tag of each key's latest change, and `PREFIX_versions` the source's table versions. Keys are hashed.
The database decides which of two changes wins, so that tasks need no other coordination. Every call blocks.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from functools import lru_cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from odradek.changes.order import PARTITION, Stamp
from odradek.changes.versions import TableVersion, Versions
from odradek.connect.databases.library import mysql, sqlalchemy

if TYPE_CHECKING:
    from sqlalchemy import Connection, Table

DIALECTS: Final = ("postgresql", "mysql", "mariadb", "sqlite")
DEFAULT_PREFIX: Final = "odradek_copy"
_KEYS_PER_QUERY_MAX: Final = 500
_TARGETS_CACHED: Final = 10_000
# The entries of the versions table that are not versions.
_TRUNCATE: Final = "truncate"
_SNAPSHOT: Final = "snapshot"
_GAP: Final = "gap"
_TARGET: Final = "target"
_UPDATED: Final = ("tag", "log_position", "timestamp_ms", "kafka_partition")


class Target(NamedTuple):
    """The rows of one topic in one table."""

    schema: str | None
    table: str
    topic: str


def entry_of(identity: bytes) -> str:
    return blake2b(identity, digest_size=12).hexdigest()


@lru_cache(_TARGETS_CACHED)
def _id_of(target: Target) -> int:
    return int(entry_of(ascii(tuple(target)).encode())[:15], 16)


def ledger_tables(prefix: str) -> tuple[str, str]:
    return f"{prefix}_rows", f"{prefix}_versions"


@final
class Ledger:
    """A deleted key has an empty tag."""

    def __init__(self, schema: str | None, prefix: str, connector: str) -> None:
        self._rows, self._versions = (_table(schema, name) for name in ledger_tables(prefix))
        self._connector = connector
        self.table_names = self._rows.name, self._versions.name

    def prepare(self, connection: Connection) -> None:
        """Create the tables if necessary. It raises the database's error if they cannot be written."""
        for table in (self._rows, self._versions):
            table.create(connection, checkfirst=True)
            connection.execute(table.update().where(sqlalchemy.false()).values(tag=table.c.tag))
            connection.execute(table.delete().where(sqlalchemy.false()))
            connection.execute(table.insert().from_select(table.columns.keys(), table.select().where(sqlalchemy.false())))

    def offer(self, connection: Connection, target: Target, changes: Mapping[str, tuple[Stamp, str]]) -> set[str]:
        """Store the stamp and the tag of each key, and return the keys for which another partition has a later change."""
        if _upsert(connection, self._rows, target, changes):
            return set()
        stored = self._column(connection, target, changes, "kafka_partition")
        return {entry for entry, partition in stored.items() if partition != changes[entry][0][PARTITION]}

    def rename(self, connection: Connection, target: Target, entry_by_former: Mapping[str, str]) -> None:
        """Move what an earlier release has stored for some keys to their present entries, unless those have a later change."""
        rows = self._rows.c
        stored = self.tags(connection, target, entry_by_former)
        taken = set(self.tags(connection, target, [entry_by_former[former] for former in stored]))
        for former in sorted(stored):
            entry, where = entry_by_former[former], (rows.target == _id_of(target), rows.entry == former)
            if entry in taken:
                connection.execute(self._rows.delete().where(*where))
            else:
                connection.execute(self._rows.update().where(*where).values(entry=entry))
                taken.add(entry)

    def tags(self, connection: Connection, target: Target, entries: Collection[str]) -> dict[str, str]:
        return self._column(connection, target, entries, "tag")

    def _column(self, connection: Connection, target: Target, entries: Collection[str], name: str) -> dict[str, Any]:
        rows, wanted, found = self._rows.c, list(entries), dict[str, Any]()
        for start in range(0, len(wanted), _KEYS_PER_QUERY_MAX):
            where = rows.target == _id_of(target), rows.entry.in_(wanted[start : start + _KEYS_PER_QUERY_MAX])
            # Without the lock, MySQL would read an older snapshot.
            found.update(
                (one[0], one[1]) for one in connection.execute(sqlalchemy.select(rows.entry, rows[name]).where(*where).with_for_update())
            )
        return found

    def forget_rows(self, connection: Connection, target: Target) -> None:
        connection.execute(self._rows.delete().where(self._rows.c.target == _id_of(target), self._rows.c.tag != ""))

    def forget_deletes(self, connection: Connection, target: Target, retention_ms: int) -> None:
        rows = self._rows.c
        newest_ms = connection.scalar(sqlalchemy.select(sqlalchemy.func.max(rows.timestamp_ms)).where(rows.target == _id_of(target)))
        before_ms = (newest_ms or 0) - retention_ms
        connection.execute(self._rows.delete().where(rows.target == _id_of(target), rows.tag == "", rows.timestamp_ms < before_ms))

    def tag_counts(self, connection: Connection, target: Target, until_ms: int | None = None) -> dict[str, int]:
        rows = self._rows.c
        query = sqlalchemy.select(rows.tag, sqlalchemy.func.count()).where(rows.target == _id_of(target), rows.tag != "").group_by(rows.tag)
        return {one[0]: one[1] for one in connection.execute(query if until_ms is None else query.where(rows.timestamp_ms <= until_ms))}

    def note_versions(self, connection: Connection, target: Target, versions: Versions, known: Versions) -> None:
        """Each partition has its own entries, so that tasks do not wait for each other. An entry also stores the offset."""
        entries = {}
        for version_id, period in versions.periods.items():
            earlier = known.periods.get(version_id)
            ends = {"first": period.first} if earlier is None or period.first < earlier.first else {}
            for end, stamp in (ends | ({"last": period.last} if earlier is None or period.last > earlier.last else {})).items():
                entries[f"{version_id} {end} {stamp[PARTITION]}"] = stamp, json.dumps([stamp, period.version.text])
        _upsert(connection, self._versions, target, entries)

    def note_snapshot(self, connection: Connection, target: Target, stamp: Stamp) -> None:
        _upsert(connection, self._versions, target, {f"{_SNAPSHOT} {stamp[PARTITION]}": (stamp, json.dumps(stamp))})

    def note_gap(self, connection: Connection, target: Target, stamp: Stamp) -> None:
        _upsert(connection, self._versions, target, {f"{_GAP} {stamp[PARTITION]}": (stamp, json.dumps(stamp))})

    def note_target(self, connection: Connection, target: Target, stamp: Stamp) -> None:
        _upsert(connection, self._versions, target, {f"{_TARGET} {stamp[PARTITION]}": (stamp, json.dumps([self._connector, *target]))})

    def note_skipped_truncate(self, connection: Connection, target: Target, stamp: Stamp) -> None:
        _upsert(connection, self._versions, target, {_TRUNCATE: (stamp, "")})

    def targets(self, connection: Connection) -> dict[Target, bool]:
        """Return all targets, and whether this connector writes each."""
        texts = connection.scalars(sqlalchemy.select(self._versions.c.tag).where(self._versions.c.entry.startswith(_TARGET)))
        found = [(Target(*target), connector == self._connector) for connector, *target in map(json.loads, texts)]
        return dict(sorted(found, key=lambda one: one[1]))

    def history(self, connection: Connection, target: Target) -> tuple[Versions, int | None]:
        """Return the table versions, and the timestamp of the last TRUNCATE that was skipped."""
        versions, truncated_ms = Versions(), None
        for row in connection.execute(self._versions.select().where(self._versions.c.target == _id_of(target))):
            if row.entry == _TRUNCATE:
                truncated_ms = row.timestamp_ms
            elif row.entry.startswith(_SNAPSHOT):
                versions.note_snapshot(tuple(json.loads(row.tag)))
            elif row.entry.startswith(_GAP):
                versions.note_gap(tuple(json.loads(row.tag)))
            elif not row.entry.startswith(_TARGET):
                stamp, text = json.loads(row.tag)
                versions.note(TableVersion.parse(text), tuple(stamp))
        return versions, truncated_ms


def _table(schema: str | None, name: str) -> Table:
    return sqlalchemy.Table(
        name,
        sqlalchemy.MetaData(),
        sqlalchemy.Column("target", sqlalchemy.BigInteger(), primary_key=True, autoincrement=False),
        sqlalchemy.Column("entry", sqlalchemy.String(32).with_variant(sqlalchemy.String(32, "C"), "postgresql"), primary_key=True),
        sqlalchemy.Column("timestamp_ms", sqlalchemy.BigInteger()),
        sqlalchemy.Column("log_position", sqlalchemy.BigInteger()),
        sqlalchemy.Column("kafka_partition", sqlalchemy.Integer()),
        sqlalchemy.Column("tag", sqlalchemy.Text().with_variant(mysql.MEDIUMTEXT(), "mysql", "mariadb")),
        schema=schema,
    )


def _upsert(connection: Connection, table: Table, target: Target, entries: Mapping[str, tuple[Stamp, str]]) -> bool:
    """Apply `odradek.changes.order.supersedes` in SQL. Return True if all entries are known to have been stored."""
    if not entries:
        return True
    # The order prevents deadlocks between tasks.
    rows = [(entry, *stamp[:3], tag) for entry, (stamp, tag) in sorted(entries.items())]
    name, target_id = connection.dialect.identifier_preparer.format_table(table), _id_of(target)
    if connection.dialect.name not in ("postgresql", "sqlite"):
        # Each assignment sees the earlier ones, which in this order leave the condition as it was.
        changes = ", ".join(f"{one} = IF({_wins('VALUES({})', '{}')}, VALUES({one}), {one})" for one in _UPDATED)
        text = f"INSERT INTO {name} VALUES (%s, %s, %s, %s, %s, %s) ON DUPLICATE KEY UPDATE {changes}"
        connection.exec_driver_sql(text, [(target_id, *one) for one in rows])
        return False
    changes = ", ".join(f"{one} = excluded.{one}" for one in _UPDATED)
    conflict = f"ON CONFLICT (target, entry) DO UPDATE SET {changes} WHERE {_wins('excluded.{}', 'known.{}')}"
    if connection.dialect.name == "sqlite":
        result = connection.exec_driver_sql(f"INSERT INTO {name} AS known VALUES ({target_id}, ?, ?, ?, ?, ?) {conflict}", rows)
    else:
        # Tags are JSON, so they have no line breaks.
        arrays = ", ".join(f"CAST(string_to_array(%s, chr(10)) AS {one}[])" for one in ("text", "bigint", "bigint", "int", "text"))
        source = f"SELECT {target_id}, a, b, c, d, coalesce(e, '') FROM unnest({arrays}) AS given (a, b, c, d, e)"
        columns = tuple("\n".join(map(str, one)) for one in zip(*rows, strict=True))
        result = connection.exec_driver_sql(f"INSERT INTO {name} AS known {source} {conflict}", columns)
    return result.rowcount == len(rows)


def _wins(new: str, old: str) -> str:
    times = [f"({one.format('timestamp_ms')}, {one.format('log_position')})" for one in (new, old)]
    return f"{new.format('kafka_partition')} = {old.format('kafka_partition')} OR {times[0]} >= {times[1]}"
