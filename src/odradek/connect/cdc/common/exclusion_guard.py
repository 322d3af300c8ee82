"""Keeps a migration from publishing a column that CREATE SOURCE excludes. It does no I/O.

An exclusion is a name, but a migration can give the same values another one. The guard therefore tracks *secrets*: the columns that have,
or may have, the values of an excluded column, which is their *origin*. A table is blocked while it has a secret that its owner has
neither excluded nor approved. The guard never omits a column silently, so the source's statement stays safe to run elsewhere.

PostgreSQL identifies a column by its table's OID and its number. MySQL has only names, so its secrets follow the DDL in the binlog. A
former name stays a secret there, because a restart can replay older events. Column names are in lower case.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, final

import msgspec
from msgspec.structs import replace

from odradek.changes.source_config import pattern_name, qualified_column
from odradek.connect.cdc.common.settings import CdcSettings

REMEDY: Final = "Use CREATE OR REPLACE SOURCE to list each in EXCLUDE COLUMNS, or in PUBLISH COLUMNS if it is harmless"
_RENAMED: Final = "the excluded column {origin} was renamed or dropped, or its table was"
_COPIED: Final = "it has the columns of {table}, including the excluded {column}"
_DERIVED: Final = "a column is computed from the excluded column {origin}"


class Secret(NamedTuple):
    """`origin` is SCHEMA.TABLE.COLUMN."""

    origin: str
    reason: str

    @classmethod
    def of(cls, origin: str) -> Secret:
        return cls(origin, _RENAMED.format(origin=origin))

    def derived(self) -> Secret:
        return self._replace(reason=_DERIVED.format(origin=self.origin))


class Exposure(NamedTuple):
    """The columns that could reveal a secret, and the problem to report."""

    columns: Collection[str] = ()
    problem: str = ""


class TableVersion(NamedTuple):
    """A table's columns at one time. `root` is the table itself, unless it is a partition. `inputs` is by generated column."""

    name: str
    root: str
    names: list[str]
    excluded: list[str]
    approved: list[str]
    inputs: Mapping[str, Collection[str]] = {}
    id: int = 0
    numbers: Sequence[int] = ()

    @property
    def identity(self) -> str:
        return str(self.id) if self.id else self.name.lower()

    def exposure(self, secrets: Mapping[str, Secret]) -> Exposure:
        columns = [name for name in self.names if name in secrets and name not in self.excluded and name not in self.approved]
        if not columns:
            return Exposure()
        return Exposure(columns, f"{secrets[columns[0]].reason}. These columns may have its values: {', '.join(columns)}. {REMEDY}")


class KnownTable(msgspec.Struct, frozen=True, omit_defaults=True):
    """A table at its last survey. It is kept after the table is gone, because the log can still have its changes."""

    name: str
    names: list[str] = []
    excluded: list[str] = []
    secrets: dict[str, Secret] = {}
    numbers: list[int] = []
    # By number.
    dropped_secrets: dict[int, Secret] = {}
    # Any column may be this secret, unless the binlog shows the migration, which sets `is_explained`.
    doubt: Secret | None = None
    is_explained: bool = False
    is_gone: bool = False
    root: str = ""
    # PostgreSQL's generated columns, which its WAL may omit.
    generated: list[str] = []

    @property
    def suspects(self) -> dict[str, Secret]:
        return self.secrets if self.doubt is None else dict.fromkeys(self.names, self.doubt) | self.secrets

    @property
    def current_secrets(self) -> dict[str, Secret]:
        suspects = self.suspects
        return {name: suspects[name] for name in self.names if name in suspects}

    @property
    def numbered_secrets(self) -> dict[int, Secret]:
        columns = zip(self.numbers, self.names, strict=False)
        return self.dropped_secrets | {number: self.secrets[name] for number, name in columns if name in self.secrets}

    def displaced(self, names: Sequence[str]) -> Secret | None:
        """A secret that is missing from these columns, or whose name may belong to another column now."""
        for name, secret in self.current_secrets.items():
            if name not in names:
                return secret
            old_index, new_index = self.names.index(name), names.index(name)
            has_new_predecessor = not set(names[:new_index]) <= set(self.names[:old_index])
            has_overtaken = not set(self.names[:old_index]).isdisjoint(names[new_index:])
            if has_overtaken or (has_new_predecessor and new_index != old_index):
                return secret
        return None


@final
class _Originals:
    """Recognizes a probable copy of a table by its column names."""

    def __init__(self, tables: Iterable[KnownTable]) -> None:
        self._by_secret: dict[str, dict[tuple[frozenset[str], bool], KnownTable]] = defaultdict(dict)
        for table in tables:
            all_names = frozenset(table.names)
            for names in (all_names, all_names.difference(table.generated)):
                for name in table.secrets.keys() & names:
                    self._by_secret[name].setdefault((names, name in table.excluded), table)

    def copied(self, version: TableVersion) -> dict[str, Secret]:
        names, secrets = set(version.names), {}
        for name in names.difference(version.excluded):
            for (original_names, is_excluded), table in self._by_secret.get(name, {}).items():
                if original_names == names or (is_excluded and original_names < names):
                    secrets[name] = _copy_of(table, name)
        return secrets


@final
class ExclusionGuard:
    """The task stores `known`, which is by identity. Each change replaces it, because another thread may be reading it."""

    def __init__(self, settings: CdcSettings) -> None:
        written = [pattern for pattern in settings.column_exclude_list if settings.table_catalog and pattern_name(pattern) != pattern]
        self.is_enabled = bool(written)
        self._qualified = [name.lower() for pattern in written if (name := qualified_column(pattern))]
        self._unqualified = {pattern_name(pattern).lower() for pattern in written if not qualified_column(pattern)}
        self.known: dict[str, KnownTable] = {}
        # It grows with each change of `known`.
        self.revision = 0
        self._originals = _Originals(())
        # By column names and OID, the versions with secrets that the WAL has shown.
        self._streamed: dict[frozenset[str], dict[int, KnownTable]] = defaultdict(dict)
        # What was known when the task started.
        self.initial: Mapping[str, KnownTable] = {}
        self._by_name: dict[str, KnownTable] = {}
        # The tables with DDL in the binlog since the last survey.
        self._logged: set[str] = set()

    def update(self, tables: Mapping[str, KnownTable]) -> None:
        if all(self.known.get(identity) == table for identity, table in tables.items()):
            return
        self.initial = self.initial or tables
        self.known = {**self.known, **self._former_versions(tables), **tables}
        self.revision += 1
        self._originals = _Originals(self.known.values())
        self._by_name = {table.name.lower(): table for table in sorted(self.known.values(), key=lambda table: not table.is_gone)}

    def _former_versions(self, tables: Mapping[str, KnownTable]) -> dict[str, KnownTable]:
        """A copy can still have the name that an excluded column is losing."""
        return {
            f"{identity} before": replace(self.known[identity], is_gone=True)
            for identity, table in tables.items()
            if identity in self.known and not set(self.known[identity].excluded) <= set(table.names)
        }

    def survey(self, versions: Sequence[TableVersion], uncaptured: Collection[str] = ()) -> None:
        """Follow the secrets to the current versions of all captured tables. `uncaptured` has the identities of other tables."""
        self._release(versions)
        tables = {version.identity: self.followed(version) for version in versions}
        gone = {identity: table for identity, table in self.known.items() if identity not in tables and not table.is_gone}
        vanished = {identity: table for identity, table in gone.items() if table.current_secrets and identity not in uncaptured}
        lost = [secret for identity in vanished.keys() - self._logged for secret in vanished[identity].current_secrets.values()]
        lost += [table.doubt for table in tables.values() if table.doubt]
        originals = _Originals(tables.values())
        families: dict[str, dict[str, Secret]] = defaultdict(dict)
        for version in versions:
            families[version.root] |= tables[version.identity].secrets
        for version in versions:
            table, previous = tables[version.identity], self.known.get(version.identity, KnownTable(""))
            secrets = originals.copied(version) | families[version.root] | table.secrets
            is_new = not previous.names or previous.is_gone
            if is_new:
                secrets = _inherited(version, vanished.values()) | secrets
            may_be_replaced = is_new or previous.names != version.names
            if lost and may_be_replaced and not version.id and version.identity not in self._logged:
                table = replace(table, doubt=table.doubt or min(lost))
            tables[version.identity] = replace(table, secrets=_with_derived(version, secrets))
        self.update(tables | {identity: replace(table, is_gone=True) for identity, table in gone.items()})
        self._logged.clear()

    def _release(self, versions: Sequence[TableVersion]) -> None:
        """Forget the secrets that the owner has removed from the list. A name that a migration has outdated releases nothing."""
        tables, released, kept = dict(self.known), set(), set()
        for version in versions:
            if (table := tables.get(version.identity)) is None:
                continue
            secrets = _renumbered(table, version) if version.id else table.secrets
            kept |= {secrets[name].origin for name in version.excluded if name in secrets}
            if (table.name, table.root) == (version.name, version.root):
                names = (set(table.excluded) - set(version.excluded)) & secrets.keys() & table.secrets.keys() & set(version.names)
                released |= {table.secrets[name].origin for name in names}
                tables[version.identity] = _without(table, names)
        if origins := released - kept:
            for identity, table in tables.items():
                tables[identity] = _without(table, {name for name, secret in table.secrets.items() if secret.origin in origins})
        self.update(tables)

    def followed(self, version: TableVersion) -> KnownTable:
        """What is known of a table if this is its current version. It changes nothing."""
        previous = self.known.get(version.identity, KnownTable(""))
        secrets = _renumbered(previous, version) if version.id else previous.secrets
        doubt = previous.doubt
        if not version.id or previous.name != version.name:
            namesake = self._by_name.get(version.name.lower())
            if namesake is None:
                displaced = next((secret for name, secret in self._listed(version.name).items() if name not in version.names), None)
            else:
                displaced = namesake.displaced(version.names)
                secrets = namesake.secrets | secrets
            if displaced and version.id:
                secrets = dict.fromkeys(version.names, displaced) | secrets
            elif version.identity not in self._logged:
                doubt = doubt or displaced
        return KnownTable(
            version.name,
            version.names,
            version.excluded,
            _with_derived(version, self.recognized(version) | secrets),
            list(version.numbers),
            {number: secret for number, secret in previous.numbered_secrets.items() if number not in version.numbers},
            doubt,
            previous.is_explained,
            root=version.root,
            generated=sorted(version.inputs) if version.id else [],
        )

    def recognized(self, version: TableVersion) -> dict[str, Secret]:
        """The secrets that the names of a version show."""
        return self._originals.copied(version) | {name: Secret.of(f"{version.root}.{name}") for name in version.excluded}

    def note_original(self, version: TableVersion, secrets: dict[str, Secret]) -> None:
        """A table can be copied in a version that only the log shows."""
        if secrets:
            self._streamed[frozenset(version.names)][version.id] = KnownTable(version.name, secrets=secrets, root=version.root)

    def copied_in_log(self, version: TableVersion) -> dict[str, Secret]:
        """The secrets of the older tables that had the same columns."""
        if version.identity in self.initial:
            return {}
        candidates = self._streamed.get(frozenset(version.names), {})
        originals = [table for table_id, table in candidates.items() if table_id < version.id and table.root != version.root]
        return {name: _copy_of(table, name) for table in originals for name in table.secrets}

    def check(self, version: TableVersion) -> Exposure:
        """For the current version of a table."""
        return version.exposure(self.followed(version).suspects)

    def check_logged(self, version: TableVersion) -> Exposure:
        """For the version of a change in the binlog, which can be older or newer than the last survey."""
        if copied := self._originals.copied(version):
            self.add_secrets(version.name, copied)
        table = self.known.get(version.identity)
        if table is not None and table.names[: len(version.names)] == version.names:
            return version.exposure(table.suspects)
        return self.check(version)

    def _listed(self, table: str) -> dict[str, Secret]:
        prefix = f"{table}.".lower()
        return {name.removeprefix(prefix): Secret.of(name) for name in self._qualified if name.startswith(prefix)}

    def secrets_of(self, table: str, names: Iterable[str] = ()) -> dict[str, Secret]:
        """The secrets of a MySQL table, including those of `names` that are excluded from all tables."""
        everywhere = {name: Secret.of(f"{table}.{name}") for name in self._unqualified.intersection(names)}
        return everywhere | self._listed(table) | self.known.get(table.lower(), KnownTable(table)).secrets

    def add_secrets(self, table: str, secrets: Mapping[str, Secret]) -> None:
        """For a MySQL table."""
        if secrets:
            known = self.known.get(table.lower(), KnownTable(table))
            self.update({table.lower(): replace(known, secrets={**secrets, **known.secrets})})

    def on_logged(self, table: str) -> None:
        """The binlog has DDL of this table, whose secrets the caller adds."""
        identity = table.lower()
        self._logged.add(identity)
        if identity in self.known and self.known[identity].doubt:
            self.update({identity: replace(self.known[identity], is_explained=True)})

    def forget_logged(self) -> None:
        """After a gap, the DDL that was read does not explain the tables."""
        self._logged.clear()

    def resolve_doubts(self, *, has_gap: bool = False) -> None:
        """Call it when the stream has passed the last survey, or has skipped a part of the binlog."""
        resolved = {}
        for identity, table in self.known.items():
            if table.doubt:
                secrets = table.secrets if table.is_explained and not has_gap else table.suspects
                resolved[identity] = replace(table, secrets=secrets, doubt=None, is_explained=False)
        self.update(resolved)


def _renumbered(previous: KnownTable, version: TableVersion) -> dict[str, Secret]:
    """The secrets by their current names. A column that appears while a secret disappears may be its replacement."""
    numbered, secrets = previous.numbered_secrets, {}
    dropped = [numbered[number] for number in previous.numbers if number in numbered and number not in version.numbers]
    for number, name in zip(version.numbers, version.names, strict=True):
        if number in numbered:
            secrets[name] = numbered[number]
        elif dropped and number not in previous.numbers:
            secrets[name] = dropped[0]
    return secrets


def _inherited(version: TableVersion, vanished: Iterable[KnownTable]) -> dict[str, Secret]:
    """A table that appears while another disappears may be its replacement."""
    return {name: _copy_of(table, name) for table in vanished for name in table.excluded if name in version.names and name in table.secrets}


def _copy_of(table: KnownTable, column: str) -> Secret:
    return table.secrets[column]._replace(reason=_COPIED.format(table=table.name, column=column))


def _with_derived(version: TableVersion, secrets: Mapping[str, Secret]) -> dict[str, Secret]:
    """A generated column can use only earlier generated columns."""
    found = dict(secrets)
    for name, inputs in version.inputs.items():
        if used := [column for column in inputs if column in found and (column in version.excluded or column not in version.approved)]:
            found.setdefault(name, found[min(used)].derived())
    return found


def _without(table: KnownTable, names: Collection[str]) -> KnownTable:
    return replace(table, secrets={name: secret for name, secret in table.secrets.items() if name not in names})
