"""Derives the ACLs of the copies from those of their source topics, so that no user gains access through a copy.

Only the permissions to read and describe are copied, because the source's users must not change or delete a copy. A prefixed or wildcard
permission would also cover the target's own topics, so it is not copied. Such a denial becomes a literal one on each copy that it covers.

A role of the same name can have other members in the target, so its ACLs are copied for each member. If the target would ignore a
group's denial, nobody may read that copy.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import filterfalse
from typing import Final, final

from odradek.mirror.core.flow import Flow
from odradek.security.acl import WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY, Authorizer
from odradek.security.roles import Memberships, is_role, is_shared_denial

_READING: Final = (AclOperation.READ, AclOperation.DESCRIBE, AclOperation.DESCRIBE_CONFIGS)


class Ownership(StrEnum):
    """Why the flow deletes an ACL of the target together with its original."""

    CREATED = "created"
    # The target already had this permission, for example from MirrorMaker 2.
    ADOPTED = "adopted"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AclChanges:
    """`claimed` is stored before the ACLs are changed, and `released` afterwards, so that a crash leaves no ACL without its record."""

    claimed: Mapping[Acl, Ownership]
    created: AbstractSet[Acl]
    deleted: AbstractSet[Acl]
    released: AbstractSet[Acl]


def is_pattern(entry: Acl) -> bool:
    return entry.pattern is PatternType.PREFIXED or entry.name == WILDCARD


def without_roles(acls: Collection[Acl], *, knows_groups: bool) -> set[Acl]:
    """The topic ACLs among the source's ACLs, for users and groups alone. `knows_groups` is whether the target enforces a group's."""
    memberships = Memberships(acls)
    found = set()
    for acl in acls:
        if acl.resource is not ResourceKind.TOPIC:
            continue
        principals = memberships.members_of(acl.principal) if is_role(acl.principal) else [acl.principal]
        for principal in filterfalse(is_role, principals):
            copied = replace(acl, principal=principal)
            if knows_groups or not is_shared_denial(copied):
                found.add(copied)
            elif (reading := _for_reading(copied)) is not None and reading.operation is AclOperation.READ:
                found.add(replace(reading, principal=EVERYBODY))
    return found


def entries_for_copies(flow: Flow, entries: Collection[Acl], topics: Iterable[str]) -> set[Acl]:
    """Translate the source's topic ACLs to ACLs for the target. `topics` are the source topics that have a copy."""
    copied_topics = set(filter(flow.selects, topics))
    found = set()
    for entry in entries:
        if is_pattern(entry) or not (flow.copies(entry.name) or entry.name in copied_topics):
            continue
        copied = entry if entry.permission is Permission.DENY else _for_reading(entry)
        if copied is not None:
            found.add(replace(copied, name=flow.naming.in_target(entry.name)))
    denials = Authorizer(entry for entry in entries if is_pattern(entry) and entry.permission is Permission.DENY)
    for topic in copied_topics:
        for entry in denials.entries_on(ResourceKind.TOPIC, topic):
            # A denial to write could stop the mirror itself.
            if (copied := _for_reading(entry)) is not None:
                found.add(replace(copied, name=flow.naming.in_target(topic), pattern=PatternType.LITERAL))
    return found


def _for_reading(entry: Acl) -> Acl | None:
    if entry.operation is AclOperation.ALL:
        return replace(entry, operation=AclOperation.READ)
    return entry if entry.operation in _READING else None


def is_on_copy(flow: Flow, entry: Acl) -> bool:
    """Whether an ACL of the target names the copy of a topic that the flow selects."""
    topic = flow.naming.in_source(entry.name)
    return not is_pattern(entry) and topic is not None and flow.selects(topic)


def acl_changes(flow: Flow, wanted: AbstractSet[Acl], present: AbstractSet[Acl], owned: Mapping[Acl, Ownership]) -> AclChanges:
    """What gives the target the `wanted` ACLs. It deletes only those that the flow owns, on topics that the flow still selects."""
    created = set(wanted - present)
    if flow.naming.keeps_names:
        # The target's ACL may have been the original, which a reverse flow has copied to the source. Its deletion must not be undone.
        created -= {entry for entry, ownership in owned.items() if ownership is Ownership.ADOPTED}
    claimed = {entry: Ownership.CREATED for entry in created if owned.get(entry) is not Ownership.CREATED}
    # The target's owner may rely on a denial that was already there.
    claimed |= {entry: Ownership.ADOPTED for entry in wanted & present if entry not in owned and entry.permission is Permission.ALLOW}
    released = {entry for entry in owned if entry not in wanted and is_on_copy(flow, entry)}
    return AclChanges(claimed=claimed, created=created, deleted=released & present, released=released)
