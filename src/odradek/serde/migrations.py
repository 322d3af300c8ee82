"""The versions between that of a record and the one that its reader wants, and in which direction their migration rules lead.

An UPGRADE rule of a version makes its records of those of the version before, and a DOWNGRADE rule the other way round. Whoever reads an
old record as the newest version passes each version on the way once.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryRefused, SerdeError
from odradek.serde.registered_schema import RegisteredSchema
from odradek.serde.registry_client import RegistryClient

# Pairs of versions whose way is remembered.
WAYS_MAX: Final = 1_000


@final
@dataclass(frozen=True, slots=True)
class Migration:
    """The rules of one version that a record passes: into the version, or out of it."""

    version: RegisteredSchema
    is_upgrade: bool


@final
class Migrations:
    """The ways within the subjects of one registry."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self._ways: BoundedCache[tuple[str, RegisteredSchema, int | None], tuple[Migration, ...]] = BoundedCache(WAYS_MAX)

    def between(self, subject: str, written: RegisteredSchema, wanted: RegisteredSchema) -> tuple[Migration, ...]:
        """What a record with the schema `written` has to pass to be one of `wanted`, in this order; mostly nothing.

        Raises:
            SerdeError: rules lead to `wanted`, and from where is not known.
            RegistryError: the registry does not have a version between them, or cannot be reached.
        """
        if written.schema == wanted.schema and not _ids_differ(written, wanted):
            return ()
        return self._ways.get((subject, written, wanted.version), lambda: self._way(subject, written, wanted))

    def _way(self, subject: str, written: RegisteredSchema, wanted: RegisteredSchema) -> tuple[Migration, ...]:
        try:
            source = self._registry.lookup(subject, written.schema, deleted=True)
        except RegistryRefused as error:
            # A record that was copied from elsewhere is read as it is, unless there is something to be done.
            # Only a 404 shows that it is such a record. After another error, the rules of any earlier version might apply.
            suspects = [wanted] if error.refusal.status == 404 else [wanted, *self._versions_up_to(subject, wanted.version or 0)]
            if not any(_has_rules(one, is_upgrade=is_upgrade) for one in suspects for is_upgrade in (True, False)):
                return ()
            raise SerdeError(f"{subject} has migration rules, and no version with the schema of this record: {error}") from error
        if _ids_differ(source, written):
            # Versions can have the same text and differ only in their rules or metadata.
            versions_found = self._versions_up_to(subject, max(source.version or 0, wanted.version or 0))
            source = next((one for one in versions_found if one.schema == source.schema and not _ids_differ(one, written)), source)
        if source.version is None or wanted.version is None:
            raise SerdeError(f"the registry does not say which versions of {subject} these are, so that migration rules cannot be found")
        is_upgrade = source.version < wanted.version
        first, last = sorted((source.version, wanted.version))
        versions = [
            wanted if number == wanted.version else source if number == source.version else self._registry.version(subject, number)
            for number in range(first + 1, last + 1)
        ]
        passed = [Migration(version, is_upgrade) for version in versions if _has_rules(version, is_upgrade=is_upgrade)]
        return tuple(passed if is_upgrade else reversed(passed))

    def _versions_up_to(self, subject: str, last: int) -> Iterator[RegisteredSchema]:
        """Yields the versions newest first, and skips those that were permanently deleted."""
        for number in range(last, 0, -1):
            try:
                yield self._registry.version(subject, number)
            except RegistryRefused as error:
                if error.refusal.status != 404:
                    raise


def _ids_differ(one: RegisteredSchema, other: RegisteredSchema) -> bool:
    if one.id is not None and other.id is not None:
        return one.id != other.id
    return one.guid is not None and other.guid is not None and one.guid != other.guid


def mode_of(rule: Mapping[str, Any]) -> str:
    """That of a migration rule; without one it leads in both directions."""
    return str(rule.get("mode") or "UPDOWN")


def _has_rules(schema: RegisteredSchema, *, is_upgrade: bool) -> bool:
    rules = (schema.rule_set or {}).get("migrationRules") or ()
    return any(mode_of(rule) in ("UPDOWN", "UPGRADE" if is_upgrade else "DOWNGRADE") for rule in rules)
