"""Describes ACLs in sentences, such as `alice may read topics that start with orders`."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final

from odradek.security.acl import WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY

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
# Names that need no quotes, even directly before the final period.
_PLAIN: Final = re.compile(r"[\w-]([\w.:-]*[\w-])?")


def sentence(entry: Acl) -> str:
    """Describe an ACL."""
    may = "may" if entry.permission is Permission.ALLOW else "may not"
    origin = "" if entry.host == WILDCARD else f" from {entry.host}"
    return f"{who(entry.principal)} {may} {action(entry.operation, entry.resource, entry.name, entry.pattern)}{origin}."


def who(principal: str) -> str:
    """Format a principal without the `User:` prefix."""
    return "everybody" if principal == EVERYBODY else quoted(principal.removeprefix("User:"))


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
