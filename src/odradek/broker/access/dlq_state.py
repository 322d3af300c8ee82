"""Lets a user who may describe a group read which jobs in its automatic DLQs are resolved, without an ACL for `GROUP.dead-letters`.

That covers only the coordinator of `GROUP.dead-letters` and its offsets in those DLQs, for which the user also needs Describe on the
source topic. An ACL that denies Describe on `GROUP.dead-letters` takes precedence.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.share_dlq_names import GROUP_SUFFIX, group_part, group_part_of, is_share_dlq
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.requests.context import RequestContext


def may_read_dlq_state(access: Access, context: RequestContext, group_id: str, topic: str | None = None) -> bool:
    """Whether this rule allows a request that no ACL of `group_id` decides. `topic` is None for FindCoordinator."""
    if not group_id.endswith(GROUP_SUFFIX):
        return False
    verdict = access.verdict(context.identity, AclOperation.DESCRIBE, ResourceKind.GROUP, group_id)
    if verdict.is_allowed or verdict.entry is not None:
        return False
    owner = group_id.removesuffix(GROUP_SUFFIX)
    if topic is not None and not (is_share_dlq(topic) and group_part_of(topic) == group_part(owner)):
        return False
    return access.suffices(context, AclOperation.DESCRIBE, ResourceKind.GROUP, owner)
