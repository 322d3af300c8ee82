"""ACLs by id, as stored in the metadata log and its snapshots. The matching rules are in `security`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.protocol.internal_records.metadata import AccessControlEntryRecord, RemoveAccessControlEntryRecord
from odradek.security.acl import Acl, AclOperation, PatternType, Permission, ResourceKind


@dataclass(frozen=True, slots=True)
class AccessControlEntry:
    """An ACL. The integers are Kafka's codes for resource type, pattern type, operation and permission."""

    id: Uuid
    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

    def as_acl(self) -> Acl | None:
        """Convert to the authorizer's type. Return None if the entry uses codes from a later release."""
        try:
            return Acl(
                resource=ResourceKind(self.resource_type),
                name=self.resource_name,
                pattern=PatternType(self.pattern_type),
                principal=self.principal,
                host=self.host,
                operation=AclOperation(self.operation),
                permission=Permission(self.permission_type),
            )
        except ValueError:
            return None


@dataclass(frozen=True, slots=True)
class AclsImage:
    """Every entry by id."""

    entries: Mapping[Uuid, AccessControlEntry] = field(default_factory=dict)

    def records(self) -> Iterator[AccessControlEntryRecord]:
        """Yield the records that rebuild this image."""
        for entry in self.entries.values():
            yield AccessControlEntryRecord(
                id=entry.id,
                resource_type=entry.resource_type,
                resource_name=entry.resource_name,
                pattern_type=entry.pattern_type,
                principal=entry.principal,
                host=entry.host,
                operation=entry.operation,
                permission_type=entry.permission_type,
            )


NO_ACLS = AclsImage()


class AclsDelta:
    """Changes to an `AclsImage`."""

    __slots__ = ("_entries", "before")

    def __init__(self, before: AclsImage) -> None:
        self.before = before
        self._entries: dict[Uuid, AccessControlEntry] | None = None

    def replay_access_control_entry(self, record: AccessControlEntryRecord) -> None:
        self._writable()[record.id] = AccessControlEntry(
            id=record.id,
            resource_type=record.resource_type,
            resource_name=record.resource_name,
            pattern_type=record.pattern_type,
            principal=record.principal,
            host=record.host,
            operation=record.operation,
            permission_type=record.permission_type,
        )

    def replay_remove_access_control_entry(self, record: RemoveAccessControlEntryRecord) -> None:
        self._writable().pop(record.id, None)

    def apply(self) -> AclsImage:
        """Return the new image, or the same object if nothing changed."""
        return self.before if self._entries is None else AclsImage(dict(self._entries))

    def _writable(self) -> dict[Uuid, AccessControlEntry]:
        if self._entries is None:
            self._entries = dict(self.before.entries)
        return self._entries
