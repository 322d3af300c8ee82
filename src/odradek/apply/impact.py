"""Names the services, connectors and queries that a plan's changes to users, ACLs and quotas stop or slow down."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import final

from odradek.apply.changes import Change, Plan, listed
from odradek.security.acl import WILDCARD, Acl, AclOperation, Permission
from odradek.security.roles import Memberships, is_membership
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.services.core.usage import Usage, Use


def can_affect_services(change: Change) -> bool:
    if change.acl is not None:
        # A role can have denials too.
        return is_membership(change.acl) or (change.action == "create") == (change.acl.permission is Permission.DENY)
    is_harmless = (change.kind, change.action) in (("user", "create"), ("quota", "delete"))
    return change.principal is not None and not is_harmless


def add_impact(plan: Plan, usage: Usage, existing_acls: Collection[Acl]) -> None:
    """Add a cost to each change that affects something which the plan neither deletes nor transfers."""
    impact = _Impact(plan, usage, existing_acls)
    for index, change in enumerate(plan.changes):
        if can_affect_services(change) and (cost := impact.cost(change)):
            plan.changes[index] = replace(change, costs=[*change.costs, cost])


@final
class _Impact:
    def __init__(self, plan: Plan, usage: Usage, existing_acls: Collection[Acl]) -> None:
        released = plan.released_subjects
        self._updated = {change.subject for change in plan.changes if change.action == "update"}
        self._uses = [use for use in usage.uses if use.principal is not None and use.user not in released]

        created = {change.acl for change in plan.changes if change.acl and change.action == "create"}
        deleted = {change.acl for change in plan.changes if change.acl and change.action == "delete"}
        before, after = ServiceAuthorizer(existing_acls), ServiceAuthorizer({*existing_acls, *created} - deleted)
        self._membership_acls = [acl for acl in (*existing_acls, *created) if is_membership(acl)]
        self._memberships = Memberships(self._membership_acls)
        needed = [(use, operation) for use in self._uses for operation in use.operations]
        self._lost = [need for need in needed if _allows(before, *need) and not _allows(after, *need)]

    def cost(self, change: Change) -> str | None:
        if change.acl is not None and is_membership(change.acl):
            members = {change.acl.principal, *self._memberships.members_of(change.acl.principal)}
            return self._listed("stops", [use for use, _ in self._lost if use.principal in members])
        if change.acl is not None:
            matching = ServiceAuthorizer([replace(change.acl, permission=Permission.ALLOW, host=WILDCARD), *self._membership_acls])
            return self._listed("stops", [use for use, operation in self._lost if _allows(matching, use, operation)])
        uses = [use for use in self._uses if use.principal == change.principal]
        if change.kind == "user" and change.action == "delete":
            return self._listed("stops", uses)
        # Only a service connects as its user. The work of an owner has the service's password and quota.
        verb = "throttles" if change.kind == "quota" else "changes the credentials of"
        return self._listed(verb, [use for use in uses if use.is_service])

    def _listed(self, verb: str, uses: Iterable[Use]) -> str | None:
        labels = []
        for user in sorted({use.user for use in uses}):
            # The plan's update may change what it needs.
            suffix = " (as it is now)" if user in self._updated else ""
            labels.append(user + suffix)
        if not labels:
            return None
        return f"{verb} {listed(labels)}"


def _allows(authorizer: ServiceAuthorizer, use: Use, operation: AclOperation) -> bool:
    return any(authorizer.allows(str(use.principal), operation, use.kind, name) for name in (use.name, use.alias) if name)
