"""Plans CREATE ROLE, DROP ROLE, and the GRANT and REVOKE of roles. The functions raise SqlError and RoleMistake."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain

from odradek.security.acl import USER_PREFIX, Acl, Permission
from odradek.security.authorizer import EVERYBODY
from odradek.security.role_changes import (
    deletion_filters,
    ended_memberships,
    entries_of_role,
    new_memberships,
    new_role,
    require_nothing_owned,
)
from odradek.security.roles import Memberships, role_principal
from odradek.security.sentences import membership_chain, quoted, sentence
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.sql.language.syntax import statements as s
from odradek.sql.runtime.access.owned import owned_by
from odradek.sql.runtime.access.principals import Principals
from odradek.sql.runtime.server.acl_edits import AclEdit
from odradek.sql.runtime.server.state import State


def plan_create_role(statement: s.CreateRole, principals: Principals) -> AclEdit:
    role = role_principal(statement.name)
    # A role would also take the name of a user whom only ACLs mention.
    known = (*principals.users, *principals.acls.principals)
    user_names = {user.removeprefix(USER_PREFIX) for user in known if user.startswith(USER_PREFIX)}
    return AclEdit(created=new_role(principals.acls.memberships, user_names, role, map(principals.named, statement.members)))


def plan_drop_role(statement: s.DropRole, acls: ServiceAuthorizer, state: State, connector_owners: Mapping[str, str | None]) -> AclEdit:
    roles = [role for role in map(role_principal, statement.names) if acls.memberships.exists(role) or not statement.if_exists]
    deleted: list[Acl] = []
    for role in roles:
        entries = entries_of_role(acls.acls, role)
        definitions = [str(definition) for definition in owned_by(state, [role])]
        require_nothing_owned(role, definitions, "Run REASSIGN OWNED first")
        connectors = [f"the connector {quoted(name)}" for name, owner in connector_owners.items() if owner == role]
        require_nothing_owned(role, connectors, "Drop them first, or run `odradek role delete` with --reassign-to")
        deleted += chain.from_iterable(filter(step.matches, entries) for step in deletion_filters(role))
    deleted = list(dict.fromkeys(deleted))
    warnings = [f"This denial no longer applies: {sentence(acl)}" for acl in deleted if acl.permission is Permission.DENY]
    return AclEdit(deleted=deleted, warnings=warnings)


def plan_members(statement: s.ChangeMembers, principals: Principals) -> AclEdit:
    roles, members = list(map(role_principal, statement.roles)), list(map(principals.named, statement.members))
    # The copy has the earlier changes of the statement.
    memberships = Memberships(principals.acls.acls)
    changed: list[Acl] = []
    for role in dict.fromkeys(roles):
        for acl in (new_memberships if statement.is_grant else ended_memberships)(memberships, role, members):
            (memberships.add if statement.is_grant else memberships.remove)(acl)
            changed.append(acl)
    if statement.is_grant:
        return AclEdit(created=changed)
    chains = (memberships.path([acl.principal, EVERYBODY], acl.name) for acl in changed)
    return AclEdit(deleted=changed, warnings=[f"The membership remains, because {membership_chain(path)}." for path in chains if path])
