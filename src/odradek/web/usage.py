"""Builds a service's response at USAGE_PATH. A caller learns only the names that Kafka would show to that user."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from odradek.security.acl import AclOperation, ResourceKind
from odradek.services.core.usage import COMPACTED, POLICY, Role, Use
from odradek.web.access.access import Access
from odradek.web.access.caller import Caller, principal_of


def state_use(access: Access, user: str, topic: str, settings: Mapping[str, str] = COMPACTED, partitions: int | None = None) -> Use:
    use = Use(name=topic, role=Role.STATE, user=user, settings=settings, partitions=partitions)
    return _of_service(use, access, AclOperation.READ, AclOperation.WRITE)


def member_use(access: Access, user: str, group: str) -> Use:
    return _of_service(Use(kind=ResourceKind.GROUP, name=group, role=Role.MEMBER, user=user), access, AclOperation.READ)


def _of_service(use: Use, access: Access, *operations: AclOperation) -> Use:
    return replace(use, principal=access.principal, operations=operations, is_service=True)


def owned_use(use: Use, caller: Caller, owner: str | None, noun: str) -> Use:
    """The use of a connector or query with this stored owner, as the caller may see it."""
    if caller.has_acls and not caller.may_manage(owner):
        return replace(use, user=f"another user's {noun}", is_hidden=True)
    return replace(use, principal=principal_of(owner))


def usage_response(access: Access, user: str, cluster_id: str | None, uses: Iterable[Use], caller: Caller) -> dict[str, object]:
    """`user` names the service, whose audit topic is added to `uses`."""
    listed = list(uses)
    if topic := access.audit.topic:
        listed.append(_of_service(audit_use(topic, user), access, AclOperation.WRITE))
    if caller.has_acls and not caller.is_admin:
        listed = [_for_team(use, caller) for use in listed if caller.allows(AclOperation.DESCRIBE, use.kind, use.name)]
    return {"kafka_cluster_id": cluster_id, "kafka_acls": access.has_acls, "uses": [use.to_json() for use in listed]}


def audit_use(topic: str, user: str) -> Use:
    """Audit entries have no keys, so a compacted topic would reject them."""
    return Use(name=topic, role=Role.AUDIT, user=user, settings={POLICY: "delete"})


def _for_team(use: Use, caller: Caller) -> Use:
    return use if use.principal == caller.principal else replace(use, principal=None)
