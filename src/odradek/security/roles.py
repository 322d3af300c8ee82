"""Roles and the groups of a token, as principals of ordinary ACLs (docs/internals/access.md#roles).

A membership is an ACL too: `User:alice` may Read the user resource `Role:payments`. Apache Kafka stores such an ACL, and gives it no
meaning. So roles reach every node, service, standby and backup together with the other ACLs. A role without members is its own member.

>>> memberships = Memberships([membership("Role:payments", "Group:finance"), membership("Role:readers", "Role:payments")])
>>> memberships.roles_of(["User:alice", "Group:finance"])
['Role:payments', 'Role:readers']
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, final

from odradek.security.acl import GROUP_PREFIX, ROLE_PREFIX, USER_PREFIX, WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceKind

# The names of a client's groups at its identity provider.
type Groups = frozenset[str]

NO_GROUPS: Final[Groups] = frozenset()
# The client may be in any group, so the denials of all groups apply to it.
UNKNOWN_GROUPS: Final[Groups] = frozenset({WILDCARD})
NAME_LENGTH_MAX: Final = 255


def is_role(principal: str) -> bool:
    return principal.startswith(ROLE_PREFIX)


def is_shared(principal: str) -> bool:
    """Whether a principal is a role or a group. Apache Kafka matches neither."""
    return principal.startswith((ROLE_PREFIX, GROUP_PREFIX))


def role_principal(name: str) -> str:
    return ROLE_PREFIX + name.removeprefix(ROLE_PREFIX)


def member_principal(name: str) -> str:
    """A name without a type is that of a user."""
    return name if name.startswith((USER_PREFIX, ROLE_PREFIX, GROUP_PREFIX)) else USER_PREFIX + name


def role_name_mistake(role: str) -> str | None:
    """Why this principal cannot be a new role, or None."""
    name = role.removeprefix(ROLE_PREFIX)
    if not name or name != name.strip() or not name.isprintable() or len(name) > NAME_LENGTH_MAX:
        return f"a role's name has 1 to {NAME_LENGTH_MAX} printable characters, and no spaces around it"
    if WILDCARD in name or ":" in name:
        return "a role's name cannot contain * or a colon"
    if name.lower() in ("public", "none") or name.startswith("pg_"):
        return "SQL reserves public, none and the names that start with pg_"
    return None


def membership(role: str, member: str) -> Acl:
    return Acl(resource=ResourceKind.USER, name=role, principal=member, operation=AclOperation.READ)


def existence(role: str) -> Acl:
    return membership(role, role)


def is_membership(acl: Acl) -> bool:
    """Only this exact form counts, so that an ACL for all operations or all users confers no role."""
    return acl.resource is ResourceKind.USER and is_role(acl.name) and acl == membership(acl.name, acl.principal)


def is_shared_denial(acl: Acl) -> bool:
    return acl.permission is Permission.DENY and is_shared(acl.principal)


def ignored_denial_text(node_id: int, principal: str) -> str:
    return (
        f"Node {node_id} runs Apache Kafka or an older Odradek, and would ignore a deny ACL for {principal[:100]}. "
        "Upgrade or remove that node, or deny each user."
    )


def team_acls(role: str, prefix: str) -> list[Acl]:
    """Everything on the topics, groups, sink connectors and transactional ids that start with a team's prefix."""
    resources = (
        (ResourceKind.TOPIC, prefix),
        (ResourceKind.GROUP, prefix),
        (ResourceKind.GROUP, f"connect-{prefix}"),
        (ResourceKind.TRANSACTIONAL_ID, prefix),
    )
    return [
        Acl(resource=kind, name=name, pattern=PatternType.PREFIXED, principal=role, operation=AclOperation.ALL) for kind, name in resources
    ]


@final
class Memberships:
    """The roles of a cluster. It ignores other ACLs. Roles can be members of roles, also in a cycle."""

    __slots__ = ("_members_by_role", "_roles_by_member")

    def __init__(self, acls: Iterable[Acl] = ()) -> None:
        # The inner dicts are ordered sets.
        self._roles_by_member: dict[str, dict[str, None]] = {}
        self._members_by_role: dict[str, dict[str, None]] = {}
        for acl in acls:
            self.add(acl)

    def add(self, acl: Acl) -> None:
        if is_membership(acl):
            self._roles_by_member.setdefault(acl.principal, {})[acl.name] = None
            self._members_by_role.setdefault(acl.name, {})[acl.principal] = None

    def remove(self, acl: Acl) -> None:
        if is_membership(acl):
            _discard(self._roles_by_member, acl.principal, acl.name)
            _discard(self._members_by_role, acl.name, acl.principal)

    @property
    def roles(self) -> list[str]:
        return sorted(self._members_by_role)

    def exists(self, role: str) -> bool:
        return role in self._members_by_role

    def direct_members(self, role: str) -> list[str]:
        return sorted(self._members_by_role.get(role, {}).keys() - {role})

    def direct_roles(self, member: str) -> list[str]:
        return sorted(self._roles_by_member.get(member, {}).keys() - {member})

    def roles_of(self, members: Iterable[str]) -> list[str]:
        """The roles that these principals have, directly or not, nearest first."""
        return list(_reached(self._roles_by_member, members))

    def members_of(self, role: str) -> list[str]:
        """The users, groups and roles that have a role, directly or not."""
        return list(_reached(self._members_by_role, [role]))

    def path(self, members: Iterable[str], role: str) -> list[str]:
        """The shortest chain from one of these principals to a role, including both ends. Empty if none has the role."""
        starts = list(members)
        previous = _reached(self._roles_by_member, starts)
        if role not in previous:
            return [role] if role in starts else []
        chain = [role]
        while chain[-1] in previous:
            chain.append(previous[chain[-1]])
        return chain[::-1]


def _reached(edges: Mapping[str, Iterable[str]], starts: Iterable[str]) -> dict[str, str]:
    """A breadth-first search. The result has each principal other than the starts, with the one from which it was reached."""
    waiting = list(starts)
    seen = set(waiting)
    previous: dict[str, str] = {}
    for principal in waiting:
        for following in edges.get(principal, ()):
            if following not in seen:
                seen.add(following)
                previous[following] = principal
                waiting.append(following)
    return previous


def _discard(sets: dict[str, dict[str, None]], key: str, element: str) -> None:
    elements = sets.get(key, {})
    elements.pop(element, None)
    if not elements:
        sets.pop(key, None)
