"""Syncs topic ACLs from the source to the target cluster. A deletion is only reported, because the target's owner may want the ACL too."""

from __future__ import annotations

import logging
from collections.abc import Set as AbstractSet
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError
from odradek.mirror.core.access import OF_TOPICS, entries_for_copies, may_be_copied
from odradek.mirror.core.flow import Flow
from odradek.security.acl import WILDCARD, Acl, AclFilter, PatternType, ResourceKind

log = logging.getLogger("odradek.mirror")

_ANY_PATTERN: Final = AclFilter(resource=ResourceKind.TOPIC)
_SURPLUS_ACL_HELP: Final = "delete the ACL in the target, unless it is wanted there"


@final
class AccessKeeping:
    """Call `step` periodically."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient) -> None:
        self._flow = flow
        self._source = source
        self._target = target
        self._told = ""
        self._patterns_reported: AbstractSet[Acl] = set()
        self._wanted: AbstractSet[Acl] | None = None

    async def step(self) -> None:
        """Create the ACLs that are missing in the target.

        Raises:
            ClientError: a request to one of the clusters failed.
        """
        try:
            in_source, in_target = await self._source.acls.list(_ANY_PATTERN), await self._target.acls.list(_ANY_PATTERN)
            wanted = entries_for_copies(self._flow, filter(OF_TOPICS.matches, in_source))
            present = set(filter(OF_TOPICS.matches, in_target))
            self._report_patterns(set(in_source) - set(in_target))
            self._report_surplus(present - wanted)
            self._wanted = wanted
            if missing := wanted - present:
                await self._target.acls.create(sorted(missing, key=str))
        except BrokerError as error:
            # A cluster without an authorizer has no ACLs to copy, and cannot store any.
            if error.code != ErrorCode.SECURITY_DISABLED and self._told != str(error):
                self._told = str(error)
                log.warning(
                    "ACLs are not being replicated",
                    extra={
                        "flow": str(self._flow),
                        "reason": str(error),
                        "help": "grant Describe on the source cluster and Alter on the target, or set sync.topic.acls.enabled=false",
                    },
                )

    def _report_patterns(self, missing: AbstractSet[Acl]) -> None:
        """These ACLs also cover topics of the target that are not copies, so only its owner can decide on them."""
        patterns = {entry for entry in missing if entry.pattern is PatternType.PREFIXED or entry.name == WILDCARD}
        if new := patterns - self._patterns_reported:
            details = {"flow": str(self._flow), "count": len(new), "acl": min(map(str, new))}
            log.warning(
                "prefixed and wildcard ACLs are not replicated",
                extra={**details, "help": "create those that should cover the copies in the target"},
            )
        self._patterns_reported = patterns

    def _report_surplus(self, surplus: AbstractSet[Acl]) -> None:
        """The first step cannot distinguish an ACL that was deleted while the mirror was stopped from one that the target's owner added."""
        for entry in sorted(surplus, key=str):
            details = {"flow": str(self._flow), "acl": str(entry)}
            if self._wanted is None and may_be_copied(self._flow, entry):
                log.warning("a replicated topic has an ACL that its source lacks", extra={**details, "help": _SURPLUS_ACL_HELP})
            elif self._wanted is not None and entry in self._wanted:
                log.warning("an ACL was deleted in the source, but remains in the target", extra={**details, "help": _SURPLUS_ACL_HELP})
