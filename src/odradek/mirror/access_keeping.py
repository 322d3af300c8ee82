"""Syncs the ACLs of the copies with those of their source topics (`core.access`), and rejects a target that would ignore them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from collections.abc import Set as AbstractSet
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import SettingError
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.acl_calls import exact_filter
from odradek.client.admin.requests import Questions
from odradek.client.admin.role_support import brokers_without_roles
from odradek.client.errors import BrokerError
from odradek.mirror.core.access import AclChanges, acl_changes, entries_for_copies, is_on_copy, is_pattern, without_roles
from odradek.mirror.core.flow import ALLOW_OPEN_TARGET, Flow
from odradek.mirror.owned_acls import OwnedAcls
from odradek.security.acl import Acl, AclFilter, AclOperation, Permission, ResourceKind
from odradek.security.roles import is_shared_denial

log = logging.getLogger("odradek.mirror")

_ANY_PATTERN: Final = AclFilter(resource=ResourceKind.TOPIC)
_TIMEOUT_S: Final = 30.0


async def require_protected_target(flow: Flow, source: AdminClient, target: AdminClient) -> None:
    """A source that serves the mirror without authentication serves anyone, so its copies reveal nothing.

    Raises:
        SettingError: the target would serve a secured source's records to users who may not read them there.
        ClientError: a request to one of the clusters failed.
    """
    if flow.allows_open_target or not flow.source.has_credentials:
        return
    if not flow.target.has_credentials:
        difference = f"{flow.source.alias} requires authentication, but {flow.target.alias} would serve the copies to anyone"
    elif not await _has_authorizer(target) and await _has_authorizer(source):
        difference = f"{flow.source.alias} enforces ACLs, but {flow.target.alias} has no authorizer, so all its users could read the copies"
    else:
        return
    raise SettingError(f"{difference}. Secure {flow.target.alias}, or set {ALLOW_OPEN_TARGET}=true if the selected topics may be public")


async def _has_authorizer(admin: AdminClient) -> bool:
    try:
        await admin.acls.list(AclFilter(resource=ResourceKind.DELEGATION_TOKEN))
    except BrokerError as error:
        if error.code not in (ErrorCode.SECURITY_DISABLED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
            raise
        return error.code != ErrorCode.SECURITY_DISABLED
    return True


@final
class AccessKeeping:
    """Call `step` periodically, and before the first records of a topic are copied."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient) -> None:
        self._flow = flow
        self._source = source
        self._target = target
        self._owned = OwnedAcls(flow)
        self._told = ""
        self._patterns_reported: AbstractSet[Acl] = set()
        self._has_reported_surplus = False
        self._has_reported_groups = False

    async def step(self, topics: Collection[str]) -> None:
        """Create and delete ACLs in the target. `topics` are the source topics that have a copy, even if they were deleted.

        Raises:
            SettingError: the mirror lacks a permission, so a copy could miss a revocation or a denial.
            ClientError: a request to one of the clusters failed.
        """
        try:
            of_source = await self._source.acls.list()
            has_group_denials = any(map(is_shared_denial, without_roles(of_source, knows_groups=True)))
            knows_groups = not has_group_denials or not await brokers_without_roles(Questions(self._target.requester, _TIMEOUT_S))
            try:
                await self._sync(of_source, topics, knows_groups=knows_groups)
            except BrokerError as error:
                # Another node of the target would ignore a group's denial.
                if error.code != ErrorCode.POLICY_VIOLATION or not has_group_denials:
                    raise
                await self._sync(of_source, topics, knows_groups=False)
        except BrokerError as error:
            # A cluster without an authorizer has no ACLs to copy, and cannot store any.
            if error.code == ErrorCode.SECURITY_DISABLED or not await _has_authorizer(self._target):
                return
            if error.code != ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise
            source, target = self._flow.source.alias, self._flow.target.alias
            raise SettingError(
                f"the mirror may not replicate ACLs, so a user who is denied a topic in {source} could read its copy in {target}. "
                f"Grant it Describe on the cluster {source}, and Alter on the cluster {target}. "
                "If you manage the ACLs of the copies yourself, set sync.topic.acls.enabled=false"
            ) from error

    async def _sync(self, of_source: Collection[Acl], topics: Collection[str], *, knows_groups: bool) -> None:
        if not knows_groups and not self._has_reported_groups:
            self._has_reported_groups = True
            details = {"flow": str(self._flow), "help": "in the source, deny the users instead of their group"}
            log.warning("the target would ignore the denial of a group, so only super users can read those copies", extra=details)
        in_source = without_roles(of_source, knows_groups=knows_groups)
        in_target = set(await self._target.acls.list(_ANY_PATTERN))
        wanted = entries_for_copies(self._flow, in_source, topics)
        changes = acl_changes(self._flow, wanted, in_target, await self._owned.read())
        self._report_patterns({acl for acl in of_source if acl.resource is ResourceKind.TOPIC} - in_target)
        self._report_surplus(in_target - wanted - changes.deleted)
        await self._apply(changes)

    async def _apply(self, changes: AclChanges) -> None:
        """The restrictions come first, so that no step allows what both the old and the new ACLs deny."""
        await self._owned.store(changes.claimed)
        await self._create(_with_permission(changes.created, Permission.DENY))
        await self._delete(_with_permission(changes.deleted, Permission.ALLOW))
        try:
            await self._create(_with_permission(changes.created, Permission.ALLOW))
            await self._delete(_with_permission(changes.deleted, Permission.DENY))
        except BrokerError as error:
            # The target is then only stricter than the source, so the flow continues.
            self._report_failure(error)
        else:
            await self._owned.store(dict.fromkeys(changes.released))

    def _report_failure(self, error: BrokerError) -> None:
        if self._told != str(error):
            self._told = str(error)
            details = {"flow": str(self._flow), "reason": str(error)}
            help_line = "grant Alter on the target cluster, or set sync.topic.acls.enabled=false"
            log.warning("permissions are not being replicated", extra={**details, "help": help_line})

    async def _create(self, entries: Collection[Acl]) -> None:
        if entries:
            await self._target.acls.create(entries)

    async def _delete(self, entries: Iterable[Acl]) -> None:
        for entry in entries:
            await self._target.acls.delete(exact_filter(entry))
            log.info("an ACL was deleted in the target, as in the source", extra={"flow": str(self._flow), "acl": str(entry)})

    def _report_patterns(self, missing: AbstractSet[Acl]) -> None:
        """These permissions also cover topics of the target that are not copies, so only its owner can decide on them."""
        patterns = {entry for entry in missing if is_pattern(entry) and entry.permission is Permission.ALLOW}
        if new := patterns - self._patterns_reported:
            details = {"flow": str(self._flow), "count": len(new), "acl": min(map(str, new))}
            log.warning(
                "prefixed and wildcard permissions are not replicated",
                extra={**details, "help": "create those that should cover the copies in the target"},
            )
        self._patterns_reported = patterns

    def _report_surplus(self, surplus: AbstractSet[Acl]) -> None:
        """The target's owner has added these, or MirrorMaker 2 has left them after a revocation."""
        if self._has_reported_surplus:
            return
        self._has_reported_surplus = True
        for entry in _with_permission(surplus, Permission.ALLOW):
            if entry.operation is AclOperation.READ and is_on_copy(self._flow, entry):
                details = {"flow": str(self._flow), "acl": str(entry), "help": "delete the ACL in the target, unless it is wanted there"}
                log.warning("a replicated topic has an ACL that its source lacks", extra=details)


def _with_permission(entries: Iterable[Acl], permission: Permission) -> list[Acl]:
    return sorted((entry for entry in entries if entry.permission is permission), key=str)
