"""The ACLs that create, assign and delete roles, for the commands, the console, `apply` and SQL.

Several requests make one change, so each is ordered such that an interruption allows nothing that both the old and the new state deny.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.suggestions import did_you_mean
from odradek.security.acl import ROLE_PREFIX, Acl, AclFilter, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.roles import Memberships, existence, is_membership, is_role, membership, role_name_mistake
from odradek.security.sentences import membership_chain, quoted, who

_OWNED_SHOWN_MAX: Final = 5


class RoleMistake(OdradekError):
    """A change to roles is invalid."""

    def __init__(self, message: str, remedy: str | None = None) -> None:
        super().__init__(message)
        self.remedy = remedy


@final
class UnknownRole(RoleMistake):
    """An ACL for it would match nobody, and a denial that matches nobody fails open."""


@final
class RoleExists(RoleMistake):
    """A role or a user has the name."""


@final
class RoleOwnsWork(RoleMistake):
    """What it owns would stop, and then belong to the next role of its name."""


def require_role(memberships: Memberships, principal: str) -> None:
    """Raises UnknownRole. A user or a group passes, because only its identity provider may know it."""
    if is_role(principal) and not memberships.exists(principal):
        names = [role.removeprefix(ROLE_PREFIX) for role in memberships.roles]
        suggestion = did_you_mean(principal.removeprefix(ROLE_PREFIX), names)
        raise UnknownRole(f"{who(principal)} does not exist{suggestion}", "create it with `odradek role create`")


def new_role(memberships: Memberships, user_names: Collection[str], role: str, members: Iterable[str]) -> list[Acl]:
    """`user_names` are the SCRAM users, with which roles share their names in SQL. Raises RoleMistake."""
    name = role.removeprefix(ROLE_PREFIX)
    if mistake := role_name_mistake(role):
        raise RoleMistake(f"{quoted(name)} cannot be a role", mistake)
    if memberships.exists(role):
        raise RoleExists(f"{who(role)} already exists", "add members with `odradek role assign`, and ACLs with `odradek acl create --role`")
    if name in user_names:
        raise RoleExists(
            f"{quoted(name)} is a user", "choose another name, because SQL cannot distinguish a role from a user with its name"
        )
    return [existence(role), *_added(memberships, role, members)]


def new_memberships(memberships: Memberships, role: str, members: Iterable[str]) -> list[Acl]:
    """Raises RoleMistake."""
    require_role(memberships, role)
    return _added(memberships, role, members)


def _added(memberships: Memberships, role: str, members: Iterable[str]) -> list[Acl]:
    present = memberships.direct_members(role)
    added = [member for member in dict.fromkeys(members) if member not in present]
    for member in added:
        if member == role:
            raise RoleMistake("a role cannot be its own member")
        require_role(memberships, member)
        if chain := memberships.path([role], member):
            raise RoleMistake(f"{who(member)} cannot have {who(role)}, because {membership_chain(chain)}")
    return [membership(role, member) for member in added]


def ended_memberships(memberships: Memberships, role: str, members: Iterable[str]) -> list[Acl]:
    """Raises RoleMistake, so that a mistyped name does not pass for a revocation."""
    require_role(memberships, role)
    present = memberships.direct_members(role)
    ended = list(dict.fromkeys(members))
    for member in ended:
        if member not in present:
            chain = memberships.path([member], role)
            remedy = f"it is indirect: {membership_chain(chain)}" if len(chain) > 1 else "`odradek role list` shows the members"
            raise RoleMistake(f"{who(member)} is not a direct member of {who(role)}", remedy)
    return [membership(role, member) for member in ended]


def entries_of_role(acls: Collection[Acl], role: str) -> list[Acl]:
    """What deleting a role removes. That also finds what an interrupted deletion has left. Raises UnknownRole."""
    filters = deletion_filters(role)
    entries = [acl for acl in acls if any(matching.matches(acl) for matching in filters)]
    if not entries:
        require_role(Memberships(acls), role)
    return entries


def require_nothing_owned(role: str, owned: Sequence[str], remedy: str) -> None:
    """Call this before deleting a role, with the descriptions of its SQL definitions and connectors. Raises RoleOwnsWork."""
    if not owned:
        return
    shown = ", ".join(owned[:_OWNED_SHOWN_MAX])
    if len(owned) > _OWNED_SHOWN_MAX:
        shown += f" and {len(owned) - _OWNED_SHOWN_MAX} more"
    raise RoleOwnsWork(f"{who(role)} cannot be deleted, because it owns {shown}", remedy)


def deletion_filters(role: str) -> list[AclFilter]:
    """The role's permissions, its members, and then its denials."""
    members = AclFilter(resource=ResourceKind.USER, name=role, pattern=PatternType.LITERAL, operation=AclOperation.READ)
    return [AclFilter(principal=role, permission=Permission.ALLOW), members, AclFilter(principal=role)]


def creation_order(entries: Collection[Acl]) -> list[list[Acl]]:
    """The denials, the memberships, and then the permissions."""
    denials = [acl for acl in entries if acl.permission is Permission.DENY]
    memberships = [acl for acl in entries if is_membership(acl)]
    permissions = [acl for acl in entries if acl.permission is Permission.ALLOW and not is_membership(acl)]
    return [step for step in (denials, memberships, permissions) if step]


def denials_of(acls: Collection[Acl], principal: str) -> list[Acl]:
    """The deny ACLs of a principal and of its roles."""
    principals = {principal, *Memberships(acls).roles_of([principal])}
    return [acl for acl in acls if acl.permission is Permission.DENY and acl.principal in principals]


def kept_denials(acls: Collection[Acl], user: str) -> list[Acl]:
    """The ACLs with which the denials of a user's roles still apply to it after it has lost them."""
    own = (replace(acl, principal=user) for acl in denials_of(acls, user))
    return [acl for acl in dict.fromkeys(own) if acl not in acls]
