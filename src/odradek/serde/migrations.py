"""Finds the migration rules between the writer's version of a subject and the reader's.

A version's UPGRADE rules convert records of the previous version to it, and its DOWNGRADE rules convert them back. A record passes through
each version in between once.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryRefused, SerdeError
from odradek.serde.registered_schema import RegisteredSchema
from odradek.serde.registry_client import RegistryClient

# The number of cached migration paths.
WAYS_MAX: Final = 1_000


@final
@dataclass(frozen=True, slots=True)
class Migration:
    """One step of a migration: an upgrade to `version`, or a downgrade from it."""

    version: RegisteredSchema
    is_upgrade: bool


@final
class Migrations:
    """Finds and caches the migration paths of one registry."""

    def __init__(self, registry: RegistryClient) -> None:
        self._registry = registry
        self._ways: BoundedCache[tuple[str, RegisteredSchema, int | None], tuple[Migration, ...]] = BoundedCache(WAYS_MAX)

    def between(self, subject: str, written: RegisteredSchema, wanted: RegisteredSchema) -> tuple[Migration, ...]:
        """Returns the steps from `written` to `wanted` in order. Usually there are none.

        Raises:
            SerdeError: there are migration rules, but the writer's version is unknown.
            RegistryError: the registry lacks a version in between, or cannot be reached.
        """
        if written.schema == wanted.schema and not _ids_differ(written, wanted):
            return ()
        return self._ways.get((subject, written, wanted.version), lambda: self._way(subject, written, wanted))

    def _way(self, subject: str, written: RegisteredSchema, wanted: RegisteredSchema) -> tuple[Migration, ...]:
        try:
            source = self._registry.lookup(subject, written.schema, deleted=True)
        except RegistryRefused as error:
            # A record that was copied from another subject is read unchanged, unless there are migration rules. Only a 404 shows that it is
            # such a record. After another error, the rules of any earlier version might apply.
            suspects = [wanted] if error.refusal.status == 404 else [wanted, *self._versions_up_to(subject, wanted.version or 0)]
            if not any(_has_rules(one, is_upgrade=is_upgrade) for one in suspects for is_upgrade in (True, False)):
                return ()
            raise SerdeError(f"{subject} has migration rules, and no version with the schema of this record: {error}") from error
        if _ids_differ(source, written):
            # Versions can have the same text and differ only in their rules or metadata.
            versions_found = self._versions_up_to(subject, max(source.version or 0, wanted.version or 0))
            source = next((one for one in versions_found if one.schema == source.schema and not _ids_differ(one, written)), source)
        if source.version is None or wanted.version is None:
            raise SerdeError(
                f"the registry did not return the versions of {subject} for these schemas, so their migration rules cannot be found"
            )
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
    """The mode of a migration rule. The default applies in both directions."""
    return str(rule.get("mode") or "UPDOWN")


def _has_rules(schema: RegisteredSchema, *, is_upgrade: bool) -> bool:
    rules = (schema.rule_set or {}).get("migrationRules") or ()
    return any(mode_of(rule) in ("UPDOWN", "UPGRADE" if is_upgrade else "DOWNGRADE") for rule in rules)
