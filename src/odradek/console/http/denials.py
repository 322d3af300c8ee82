"""Names the ACL that a denied request needs. A broker's error has only the type of the resource."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind
from odradek.security.sentences import thing, who

# The operation, the resource type and the name of a change, as in the audit log.
Audited = tuple[str, str, str | None]

_KIND_BY_CODE: Final[Mapping[int, ResourceKind]] = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: ResourceKind.TOPIC,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: ResourceKind.GROUP,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: ResourceKind.TRANSACTIONAL_ID,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: ResourceKind.CLUSTER,
}
_OPERATION_BY_CHANGE: Final = {
    **{operation.name: operation for operation in AclOperation},
    "DELETE_RECORDS": AclOperation.DELETE,
    "RESET_OFFSETS": AclOperation.READ,
    "ABORT": AclOperation.WRITE,
}
# By a segment of the page's path. The other pages need Describe.
_OPERATION_BY_PAGE: Final = {
    **dict.fromkeys(("records", "record", "search", "export", "dead-letters"), AclOperation.READ),
    **dict.fromkeys(("configuration", "validation", "broker", "quotas", "trace"), AclOperation.DESCRIBE_CONFIGS),
}


class NeededAcl(NamedTuple):
    operation: AclOperation
    kind: ResourceKind
    name: str

    def sentence(self, principal: str) -> str:
        permission = self.operation.name.title().replace("_", "")
        return f"{who(principal)} needs the {permission} permission on {thing(self.kind, self.name)}. An administrator can grant it."

    def options(self) -> list[str]:
        """The options of `odradek acl create`."""
        prefix = "" if self.kind is ResourceKind.TOPIC else f"{_word(self.kind.name)}:"
        return [f"--{_word(self.operation.name)}={prefix}{self.name}"]


def acl_of_change(code: int, change: Audited) -> NeededAcl | None:
    """None if the denial concerns another resource than the one that is changed."""
    verb, resource, name = change
    kind, operation = _KIND_BY_CODE.get(code), _OPERATION_BY_CHANGE.get(verb)
    # An idempotent producer gets the cluster's error if its user may not write to any topic.
    if kind is ResourceKind.CLUSTER and (verb, resource) == ("WRITE", "TOPIC"):
        kind = ResourceKind.TOPIC
    if kind is ResourceKind.CLUSTER and resource in ("USER", "ACL", "ROLE", "QUOTA", "CLUSTER"):
        return NeededAcl(AclOperation.ALTER_CONFIGS if resource == "QUOTA" else AclOperation.ALTER, kind, CLUSTER_NAME)
    if kind is None or kind.name != resource or operation is None or name is None:
        return None
    return NeededAcl(operation, kind, name)


def acl_of_page(code: int, route: str, *, topic: str, group_id: str) -> NeededAcl | None:
    """`route` is the page's path with its placeholders. `topic` and `group_id` are those of its URL, if any."""
    kind = _KIND_BY_CODE.get(code)
    names = {ResourceKind.TOPIC: topic, ResourceKind.GROUP: group_id, ResourceKind.CLUSTER: CLUSTER_NAME}
    if kind is None or not names.get(kind):
        return None
    operations = [_OPERATION_BY_PAGE[segment] for segment in route.split("/") if segment in _OPERATION_BY_PAGE]
    if kind is ResourceKind.GROUP or not operations:
        return NeededAcl(AclOperation.DESCRIBE, kind, names[kind])
    return NeededAcl(operations[0], kind, names[kind])


def _word(name: str) -> str:
    return name.lower().replace("_", "-")
