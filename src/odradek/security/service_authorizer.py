"""Evaluates a copy of a cluster's ACLs for a service, and denies wherever the broker's decision cannot be known.

The service does not know `allow.everyone.if.no.acl.found`, or the address from which the caller would reach a broker.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache
from typing import Final, final

from odradek.security.acl import WILDCARD, Acl, AclOperation, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY, Authorizer

DECISIONS_MAX: Final = 20_000
# Callers choose names, so longer ones are not cached.
CACHED_NAME_LENGTH_MAX: Final = 512


@final
class ServiceAuthorizer:
    """Immutable, so that threads can share it."""

    def __init__(self, acls: Iterable[Acl] = ()) -> None:
        self.acls = frozenset(acls)
        applicable = (one for one in self.acls if one.host == WILDCARD or one.permission is Permission.DENY)
        self._authorizer = Authorizer(one if one.host == WILDCARD else replace(one, host=WILDCARD) for one in applicable)
        self._grantees = {one.principal for one in self.acls if one.permission is Permission.ALLOW}
        self._cached = lru_cache(DECISIONS_MAX)(self._decide)

    def allows(self, principal: str, operation: AclOperation, kind: ResourceKind | None, name: str) -> bool:
        """The kind None is a subject of the schema registry."""
        return (self._cached if len(name) <= CACHED_NAME_LENGTH_MAX else self._decide)(principal, operation, kind, name)

    def has_grants(self, principal: str) -> bool:
        return principal in self._grantees or EVERYBODY in self._grantees

    def _decide(self, principal: str, operation: AclOperation, kind: ResourceKind | None, name: str) -> bool:
        if kind is not None:
            return self._authorizer.verdict(principal, WILDCARD, operation, kind, name).is_allowed
        # Producers read their topic's schemas too.
        operations = (operation, AclOperation.WRITE) if operation is AclOperation.READ else (operation,)
        return any(self._allows_subject(principal, one, name) for one in operations)

    def _allows_subject(self, principal: str, operation: AclOperation, subject: str) -> bool:
        topic = topic_of_subject(subject)
        if not subject.endswith(("-key", "-value")) and "-" in topic:
            # The subject may be TOPIC-RECORD, from TopicRecordNameStrategy.
            verdict = self._authorizer.verdict(principal, WILDCARD, operation, ResourceKind.TOPIC, topic.rpartition("-")[0])
            if not verdict.is_allowed and verdict.entry is not None:
                return False
        return bool(topic) and self._decide(principal, operation, ResourceKind.TOPIC, topic)


def topic_of_subject(subject: str) -> str:
    """The topic whose ACLs govern a subject."""
    name = subject[1:].partition(":")[2] if subject.startswith(":.") else subject
    return name.rpartition("-")[0] if name.endswith(("-key", "-value")) else name
