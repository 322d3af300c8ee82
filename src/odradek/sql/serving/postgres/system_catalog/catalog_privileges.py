"""Derives PostgreSQL's privileges from Kafka's ACLs, for one catalog query.

A privilege says what a Kafka client of that user may do with the relation's topic. The session's own privileges are the server's decisions
for it. Those of other users need Describe on the cluster, as the ACLs do. They count if they hold from any host, because PostgreSQL also
keeps hosts apart from privileges. As there, the lists of grants omit what a super user may do anyway.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cached_property, partial
from typing import Final, NamedTuple, TypeAlias, final

from odradek.security.acl import CLUSTER_NAME, GROUP_PREFIX, ROLE_PREFIX, USER_PREFIX, AclOperation, ResourceKind
from odradek.security.authorizer import EVERYBODY
from odradek.security.roles import NO_GROUPS, is_role
from odradek.security.sql_grants import VIEW_PREFIX, is_view_grant, marked_grant
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.visibility import allows, has_view_grant, sharing_obstacle
from odradek.sql.serving.postgres.system_catalog.catalog_objects import CatalogObjects, Relation
from odradek.sql.serving.postgres.system_catalog.catalog_roles import PUBLIC, Roles, role_of
from odradek.sql.serving.postgres.wire.messages import NOT_SUPPORTED, UNKNOWN_OBJECT, PostgresError
from odradek.web.access.caller import Need

# Whether an operation on a topic is allowed.
_Allows: TypeAlias = Callable[[AclOperation, str], bool]

_GRANTED: Final = {AclOperation.READ: "SELECT", AclOperation.WRITE: "INSERT", AclOperation.DELETE: "TRUNCATE"}
_PRINCIPAL_TYPES: Final = (USER_PREFIX, ROLE_PREFIX, GROUP_PREFIX)
OWN_PRIVILEGES_HINT: Final = "information_schema.table_privileges lists your own privileges."
_OPEN_TOPICS_WARNING: Final = (
    "No ACL matches the topic {}. If the brokers set allow.everyone.if.no.acl.found=true, Kafka clients of all users have access to "
    "such topics, which this result does not show."
)


class Grant(NamedTuple):
    """The privileges of one role, or of PUBLIC, on a relation. The grantor is its owner for those of GRANT, or else the administrators."""

    grantor: str
    grantee: str
    privileges: list[str]
    is_grantable: bool


@final
class Privileges:
    """Any thread may call the methods, which raise PostgresError and SqlError. A role is the name of a user, a role or a group, or PUBLIC.

    `secret_topics` are those that a read-only user of a users file may not read.
    """

    def __init__(self, permissions: Permissions, roles: Roles, objects: CatalogObjects, secret_topics: Collection[str] = ()) -> None:
        self.roles = roles
        self._permissions, self._caller, self._access = permissions, permissions.caller, permissions.access
        self._objects, self._secret_topics = objects, secret_topics
        self._acls = self._caller.acls
        self._open_topic: str | None = None

    @property
    def warnings(self) -> list[str]:
        """What the answers so far may lack."""
        return [] if self._open_topic is None else [_OPEN_TOPICS_WARNING.format(self._open_topic)]

    @cached_property
    def sees_others(self) -> bool:
        """Whether the session may know the privileges of other users."""
        return not self.roles.needs_login or (self._acls is not None and self._caller.meets(Need.MONITOR))

    @property
    def obstacle(self) -> str:
        """Why it may not."""
        return "needs Describe on the cluster" if self._caller.has_acls else "needs a server with --kafka-acls"

    def require_others(self) -> None:
        if not self.sees_others:
            what = f"see the privileges of other users, which {self.obstacle}"
            raise self._permissions.denial("DESCRIBE", "CLUSTER", CLUSTER_NAME, what, OWN_PRIVILEGES_HINT)

    # Roles

    @cached_property
    def role_names(self) -> dict[int, str]:
        """By OID: the user, the owners of what it sees, and all other users if it may list them."""
        owners = {*self._objects.schema_owners.values(), *(relation.owner for relation in self._objects.relations)}
        names = {self.roles.user, self.roles.default_owner, *map(self.roles.owner, owners), *self._users}
        names.update(name for membership in self.memberships for name in membership)
        return {self.roles.oid(name): name for name in sorted(names)}

    @cached_property
    def _users(self) -> set[str]:
        if self._acls is None or not self.sees_others:
            return set()
        principals = {*self._acls.principals, *self._access.scram_users, *(self._access.super_users or ())}
        return {role_of(principal) for principal in principals - {EVERYBODY} if principal.startswith(_PRINCIPAL_TYPES)}

    @cached_property
    def memberships(self) -> list[tuple[str, str]]:
        """Each role with a direct member. A user who may not list them sees those through which it has a role."""
        if self._acls is None:
            return []
        known, own = self._acls.memberships, self._acls.principals_of(self._caller.principal, self._caller.groups)
        pairs = [(role, member) for role in known.roles for member in known.direct_members(role) if self.sees_others or member in own]
        return [(role_of(role), _name(member)) for role, member in pairs]

    def has_role(self, role: str, text: str) -> bool:
        """Whether a role is a member of the one with this name or OID."""
        if self._acls is None:
            return False
        groups = self._caller.groups if role == self.roles.user else NO_GROUPS
        names = [role_of(principal) for principal in self._acls.principals_of(self._principal(role), groups) if is_role(principal)]
        return any(text in (name, str(self.roles.oid(name))) for name in names)

    def is_user(self, role: str) -> bool:
        return self._principal(role).startswith(USER_PREFIX)

    def _principal(self, role: str) -> str:
        if role == self.roles.user and self._caller.has_acls:
            return self._caller.principal
        if role == PUBLIC:
            return EVERYBODY
        return role if role.startswith(GROUP_PREFIX) else self._access.principal_named(role)

    def role(self, text: str) -> str | None:
        """Return the role with this name or OID, whose privileges the session wants. None is for an unknown OID."""
        if text in (self.roles.user, str(self.roles.oid(self.roles.user))):
            return self.roles.user
        if self.has_role(self.roles.user, text) and not text.isdecimal():
            return text
        self.require_others()
        if text == PUBLIC or text in self._users or text in self.role_names.values():
            return text
        if text.isdecimal():
            return self.role_names.get(int(text))
        if not self.roles.needs_login:
            return text
        hint = f"It has neither a SCRAM password nor an ACL. Such users have the privileges of '{PUBLIC}'."
        raise PostgresError(UNKNOWN_OBJECT, f'role "{text}" does not exist', hint=hint)

    def is_super_user(self, role: str) -> bool | None:
        """None if the session cannot know that."""
        if role == self.roles.user:
            return self._caller.is_super_user
        if role in (PUBLIC, self.roles.default_owner) or self._acls is None or not self.is_user(role):
            return False
        if self._access.super_users is None or not self.sees_others:
            return None
        return self._principal(role) in self._access.super_users

    def is_admin(self, role: str) -> bool:
        if role == self.roles.user or self._acls is None:
            return self._caller.is_admin
        return self._is_admin_by_acls(role) or self._bypasses_acls(role)

    def _is_admin_by_acls(self, role: str) -> bool:
        assert self._acls is not None
        return self._acls.allows_from_any_host(self._principal(role), AclOperation.ALTER, ResourceKind.CLUSTER, CLUSTER_NAME)

    def _bypasses_acls(self, role: str) -> bool:
        is_super_user = self.is_super_user(role)
        if is_super_user is None:
            message = f'no ACL gives "{role}" that privilege, but this server cannot know whether that is a super user'
            raise PostgresError(NOT_SUPPORTED, message, hint="Start the SQL server with --super-users.")
        return is_super_user

    def may_define(self, role: str) -> bool:
        """Whether a role may create something in `public`. A plain view needs no ACL."""
        return role != self.roles.user or not self._permissions.is_read_only

    # Relations

    def holds_any(self, role: str, relation: Relation, privileges: Collection[str]) -> bool:
        if role == self.roles.user or self._acls is None:
            return not set(privileges).isdisjoint(self._of_session(relation))
        if set(privileges).isdisjoint(self._of_acls(role, relation)):
            is_possible = not set(privileges).isdisjoint(self._privileges(role, relation, lambda *_: True, is_admin=True))
            return is_possible and self._bypasses_acls(role)
        return True

    def grants(self, relation: Relation) -> Iterator[Grant]:
        """Those that the session may see. PUBLIC stands for the users whom no ACL names, because a deny ACL can exempt the others."""
        granted = self._granted(relation)
        if self._acls is None or not self.sees_others:
            grantees = [self.roles.user] if self.roles.needs_login or relation.is_temporary else [PUBLIC, self.roles.user]
            held = {role: self._of_session(relation) for role in grantees}
            held = (granted if self._may_share(relation) else {}) | held
        else:
            held = {role: self._of_acls(role, relation) for role in dict.fromkeys([*self._possible_grantees(relation), *granted])}
        for role, privileges in held.items():
            is_admin = self._is_admin_by_acls(role) if self._acls is not None and self.sees_others else self._caller.is_admin
            of_owner = [privilege for privilege in privileges if privilege in granted.get(role, ())]
            of_admins = [privilege for privilege in privileges if privilege not in of_owner]
            for grantor, own in ((self.roles.default_owner, of_admins), (self.roles.owner(relation.owner), of_owner)):
                if own:
                    yield Grant(grantor, role, own, role != PUBLIC and is_admin)

    @cached_property
    def may_share_any(self) -> bool:
        return any(map(self._may_share, self._objects.relations))

    def _may_share(self, relation: Relation) -> bool:
        if self._acls is None:
            return False
        if relation.view_id is not None:
            return self._caller.may_manage(relation.stored_owner)
        return relation.topic is not None and allows(self._caller, AclOperation.ALTER, relation.topic)

    def _granted(self, relation: Relation) -> dict[str, list[str]]:
        """By role, the privileges that GRANT has given."""
        name = relation.topic if relation.view_id is None else VIEW_PREFIX + relation.view_id
        return self._granted_by_name.get(name or "", {})

    @cached_property
    def _granted_by_name(self) -> dict[str, dict[str, list[str]]]:
        found: dict[str, dict[str, list[str]]] = {}
        entries = frozenset() if self._acls is None else self._acls.acls
        view_grants = filter(is_view_grant, entries)
        # A mark can outlast its ACL.
        topic_grants = entries.intersection(map(marked_grant, entries))
        for grant in sorted([*view_grants, *topic_grants], key=lambda acl: (acl.principal, _GRANTED[acl.operation])):
            privileges_by_grantee = found.setdefault(grant.name, {})
            privileges_by_grantee.setdefault(_name(grant.principal), []).append(_GRANTED[grant.operation])
        return found

    def _possible_grantees(self, relation: Relation) -> list[str]:
        assert self._acls is not None
        self._note_open_topics(relation)
        topic = relation.topic or next(iter(relation.read_topics), None)
        principals = {EVERYBODY} if topic is None else self._acls.grantees(topic)
        if EVERYBODY in principals:
            return [PUBLIC, *sorted({self.roles.user, *self._users})]
        return sorted(role_of(principal) for principal in principals if principal.startswith(_PRINCIPAL_TYPES))

    def _of_session(self, relation: Relation) -> list[str]:
        def is_allowed(operation: AclOperation, topic: str) -> bool:
            return allows(self._caller, operation, topic) and topic not in self._secret_topics

        return self._privileges(self.roles.user, relation, is_allowed, is_admin=self._caller.is_admin)

    def _of_acls(self, role: str, relation: Relation) -> list[str]:
        self._note_open_topics(relation)
        is_admin = bool(relation.private_to) and self._is_admin_by_acls(role)
        return self._privileges(role, relation, partial(self._acls_allow, self._principal(role)), is_admin=is_admin)

    def _acls_allow(self, principal: str, operation: AclOperation, topic: str) -> bool:
        assert self._acls is not None
        return self._acls.allows_from_any_host(principal, operation, ResourceKind.TOPIC, topic)

    def _note_open_topics(self, relation: Relation) -> None:
        if self._open_topic is None and self._acls is not None and relation.topic and not self._acls.has_entries(relation.topic):
            self._open_topic = relation.topic

    def _reads_shared_view(self, role: str, relation: Relation) -> bool:
        if relation.view_id is None or self._acls is None:
            return False
        if role == self.roles.user:
            is_granted = has_view_grant(self._caller, relation.view_id)
        else:
            is_granted = self._acls.shares_view(self._principal(role), relation.view_id)
        return is_granted and sharing_obstacle(self._access.owner(relation.stored_owner), relation.read_topics) is None

    def _privileges(self, role: str, relation: Relation, is_allowed: _Allows, *, is_admin: bool) -> list[str]:
        """In PostgreSQL's order. A producer can replace and delete the rows of a table with a key."""
        if relation.is_temporary:
            return ["SELECT"] if role == self.roles.user else []
        is_visible = is_admin or all(self.roles.owner(owner) == role for owner in relation.private_to)
        may_read = is_visible and all(is_allowed(AclOperation.READ, topic) for topic in relation.read_topics)
        may_read = may_read or self._reads_shared_view(role, relation)
        may_write = relation.topic is not None and is_allowed(AclOperation.WRITE, relation.topic)
        held = {
            "INSERT": may_write,
            "SELECT": may_read,
            "UPDATE": may_write and relation.is_keyed,
            "DELETE": may_write and relation.is_keyed,
            "TRUNCATE": relation.topic is not None and is_allowed(AclOperation.DELETE, relation.topic),
        }
        return [privilege for privilege, is_held in held.items() if is_held]


def _name(principal: str) -> str:
    return PUBLIC if principal == EVERYBODY else role_of(principal)
