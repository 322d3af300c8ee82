"""Describes ACLs in sentences, such as `alice may read topics that start with orders`."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.security.acl import GROUP_PREFIX, ROLE_PREFIX, WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY, Authorizer
from odradek.security.roles import Groups, is_membership, is_shared
from odradek.security.sql_grants import VIEW_PREFIX, is_view_grant, marked_grant

_VERBS: Final[Mapping[AclOperation, str]] = {
    AclOperation.ALL: "do everything with",
    AclOperation.READ: "read",
    AclOperation.WRITE: "write to",
    AclOperation.CREATE: "create",
    AclOperation.DELETE: "delete",
    AclOperation.ALTER: "alter",
    AclOperation.DESCRIBE: "describe",
    AclOperation.CLUSTER_ACTION: "act as a broker of",
    AclOperation.DESCRIBE_CONFIGS: "see the settings of",
    AclOperation.ALTER_CONFIGS: "change the settings of",
    AclOperation.IDEMPOTENT_WRITE: "write idempotently to",
    AclOperation.CREATE_TOKENS: "create tokens for",
    AclOperation.DESCRIBE_TOKENS: "see the tokens of",
    AclOperation.TWO_PHASE_COMMIT: "commit in two phases with",
}
_NOUNS: Final[Mapping[ResourceKind, str]] = {
    ResourceKind.TOPIC: "topic",
    ResourceKind.GROUP: "group",
    ResourceKind.TRANSACTIONAL_ID: "transactional id",
    ResourceKind.DELEGATION_TOKEN: "delegation token",
    ResourceKind.USER: "user",
}
_SHARED_NOUNS: Final = {ROLE_PREFIX: "role", GROUP_PREFIX: "user group"}
# Names that need no quotes, even directly before the final period.
_PLAIN: Final = re.compile(r"[\w-]([\w.:-]*[\w-])?")


def sentence(entry: Acl) -> str:
    """Describe an ACL."""
    if is_membership(entry):
        return f"{who(entry.name)} exists." if entry.principal == entry.name else f"{membership_chain([entry.principal, entry.name])}."
    if is_view_grant(entry):
        return f"{who(entry.principal)} may select from the SQL view with the id {quoted(entry.name.removeprefix(VIEW_PREFIX))}."
    if (grant := marked_grant(entry)) is not None:
        return (
            f"SQL's GRANT has allowed {who(grant.principal)} to {action(grant.operation, grant.resource, grant.name)} until it is dropped."
        )
    may = "may" if entry.permission is Permission.ALLOW else "may not"
    origin = "" if entry.host == WILDCARD else f" from {entry.host}"
    if entry.permission is Permission.DENY and entry.operation is AclOperation.ALL:
        return f"{who(entry.principal)} may do nothing with {thing(entry.resource, entry.name, entry.pattern)}{origin}."
    return f"{who(entry.principal)} {may} {action(entry.operation, entry.resource, entry.name, entry.pattern)}{origin}."


def who(principal: str) -> str:
    """Format a principal without the `User:` prefix."""
    for prefix, noun in _SHARED_NOUNS.items():
        if principal.startswith(prefix):
            return f"the {noun} {quoted(principal.removeprefix(prefix))}"
    return "everybody" if principal == EVERYBODY else quoted(principal.removeprefix("User:"))


def membership_chain(principals: Sequence[str]) -> str:
    """Describe a `Memberships.path`, such as `alice has the role payments, which has the role readers`."""
    member, *roles = map(who, principals)
    return f"{member} has {', which has '.join(roles)}"


def reason_for(authorizer: Authorizer, principal: str, groups: Groups, entry: Acl) -> str:
    """A sentence on why a role's or a group's ACL applies to a client, with a space before it. Empty for any other ACL."""
    if not is_shared(entry.principal) or entry.principal == principal:
        return ""
    if entry.principal not in authorizer.principals_of(principal, groups).certain:
        return f" The groups of {who(principal)} are unknown, so the denials of all groups apply."
    own_groups = (GROUP_PREFIX + name for name in sorted(groups))
    chain = authorizer.memberships.path([principal, *own_groups, EVERYBODY], entry.principal)
    if not chain[0].startswith(GROUP_PREFIX):
        return f" That applies because {membership_chain(chain)}."
    roles = "".join(f", which has {who(role)}" for role in chain[1:])
    return f" That applies because {who(principal)} is in {who(chain[0])}{roles}."


def action(operation: AclOperation, resource: ResourceKind, name: str, pattern: PatternType = PatternType.LITERAL) -> str:
    """Describe an operation on a resource, such as `read topics that start with orders`."""
    return f"{_VERBS[operation]} {thing(resource, name, pattern)}"


def thing(resource: ResourceKind, name: str, pattern: PatternType = PatternType.LITERAL) -> str:
    """Describe the resources that an ACL matches."""
    if resource is ResourceKind.CLUSTER:
        return "the cluster"
    noun = _NOUNS[resource]
    if resource is ResourceKind.USER:
        name = name.removeprefix("User:")
    if pattern is PatternType.PREFIXED:
        return f"{noun}s that start with {quoted(name)}"
    return f"every {noun}" if name == WILDCARD else f"the {noun} {quoted(name)}"


def quoted(name: str) -> str:
    """Quote a name if it would be ambiguous in a sentence."""
    return name if _PLAIN.fullmatch(name) else json.dumps(name, ensure_ascii=False)
