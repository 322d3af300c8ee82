"""Derives the ACLs of remote topics from those of their source topics, as `MirrorSourceConnector` does.

Only the mirror writes to remote topics, so ALLOW WRITE is omitted and ALLOW ALL becomes ALLOW READ. Prefixed and wildcard (`*`) ACLs belong
to the cluster rather than to a topic, and are not copied.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from odradek.mirror.core.flow import Flow
from odradek.security.acl import WILDCARD, Acl, AclFilter, AclOperation, PatternType, Permission, ResourceKind

OF_TOPICS: Final = AclFilter(resource=ResourceKind.TOPIC, pattern=PatternType.LITERAL)


def entries_for_copies(flow: Flow, entries: Iterable[Acl]) -> set[Acl]:
    """Translate the source's topic ACLs to ACLs for the target."""
    found = set()
    for entry in entries:
        is_allowed = entry.permission is Permission.ALLOW
        if entry.name == WILDCARD or not flow.copies(entry.name) or (is_allowed and entry.operation is AclOperation.WRITE):
            continue
        operation = AclOperation.READ if is_allowed and entry.operation is AclOperation.ALL else entry.operation
        found.add(replace(entry, name=flow.naming.in_target(entry.name), operation=operation))
    return found


def may_be_copied(flow: Flow, entry: Acl) -> bool:
    """Whether the flow could have created this ACL of the target."""
    topic = flow.naming.in_source(entry.name)
    return topic is not None and entry in entries_for_copies(flow, [replace(entry, name=topic)])
