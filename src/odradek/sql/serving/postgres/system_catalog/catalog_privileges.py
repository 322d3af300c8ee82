"""Derives PostgreSQL's privileges from Kafka's ACLs, for one catalog query.

A privilege says what a Kafka client of that user may do with the relation's topic. The session's own privileges are the server's decisions
for it. Those of other users need Describe on the cluster, as the ACLs do. They count if they hold from any host, because PostgreSQL also
keeps hosts apart from privileges. As there, the lists of grants omit what a super user may do anyway.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cached_property, partial
from typing import Final, NamedTuple, TypeAlias, final

from odradek.security.acl import CLUSTER_NAME, WILDCARD, AclOperation, ResourceKind
from odradek.security.authorizer import EVERYBODY
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.visibility import allows
from odradek.sql.serving.postgres.system_catalog.catalog_objects import CatalogObjects, Relation
from odradek.sql.serving.postgres.system_catalog.catalog_roles import PUBLIC, Roles, role_of
from odradek.sql.serving.postgres.wire.messages import NOT_SUPPORTED, UNKNOWN_OBJECT, PostgresError
from odradek.web.access.caller import Need

# Whether an operation on a topic is allowed.
_Allows: TypeAlias = Callable[[AclOperation, str], bool]

OWN_PRIVILEGES_HINT: Final = "information_schema.table_privileges lists your own privileges."
_OPEN_TOPICS_WARNING: Final = (
    "No ACL matches the topic {}. If the brokers set allow.everyone.if.no.acl.found=true, Kafka clients of all users have access to "
    "such topics, which this result does not show."
)


class Grant(NamedTuple):
    """The privileges of one role, or of PUBLIC, on a relation."""

    grantee: str
    privileges: list[str]
    is_grantable: bool


@final
class Privileges:
    """Any thread may call the methods, which raise PostgresError and SqlError. A role is a user's name, or PUBLIC.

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
        return {self.roles.oid(name): name for name in sorted(names)}

    @cached_property
    def _users(self) -> set[str]:
        if self._acls is None or not self.sees_others:
            return set()
        principals = {*self._acls.principals, *self._access.scram_users, *(self._access.super_users or ())}
        return {role_of(principal) for principal in principals - {EVERYBODY} if principal.startswith("User:")}

    def role(self, text: str) -> str | None:
        """Return the role with this name or OID, whose privileges the session wants. None is for an unknown OID."""
        if text in (self.roles.user, str(self.roles.oid(self.roles.user))):
            return self.roles.user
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
        if role in (PUBLIC, self.roles.default_owner) or self._acls is None:
            return False
        if self._access.super_users is None or not self.sees_others:
            return None
        return _principal(role) in self._access.super_users

    def is_admin(self, role: str) -> bool:
        if role == self.roles.user or self._acls is None:
            return self._caller.is_admin
        return self._is_admin_by_acls(role) or self._bypasses_acls(role)

    def _is_admin_by_acls(self, role: str) -> bool:
        assert self._acls is not None
        return self._acls.allows_from_any_host(_principal(role), AclOperation.ALTER, ResourceKind.CLUSTER, CLUSTER_NAME)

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
        if self._acls is None or not self.sees_others:
            grantees = [self.roles.user] if self.roles.needs_login or relation.is_temporary else [PUBLIC, self.roles.user]
            found = [Grant(role, self._of_session(relation), role != PUBLIC and self._caller.is_admin) for role in grantees]
        else:
            found = [
                Grant(role, self._of_acls(role, relation), role != PUBLIC and self._is_admin_by_acls(role))
                for role in self._possible_grantees(relation)
            ]
        return (grant for grant in found if grant.privileges)

    def _possible_grantees(self, relation: Relation) -> list[str]:
        assert self._acls is not None
        self._note_open_topics(relation)
        topic = relation.topic or next(iter(relation.read_topics), None)
        principals = {EVERYBODY} if topic is None else self._acls.grantees(topic)
        if EVERYBODY in principals:
            return [PUBLIC, *sorted({self.roles.user, *self._users})]
        return sorted(role_of(principal) for principal in principals if principal.startswith("User:"))

    def _of_session(self, relation: Relation) -> list[str]:
        def is_allowed(operation: AclOperation, topic: str) -> bool:
            return allows(self._caller, operation, topic) and topic not in self._secret_topics

        return self._privileges(self.roles.user, relation, is_allowed, is_admin=self._caller.is_admin)

    def _of_acls(self, role: str, relation: Relation) -> list[str]:
        self._note_open_topics(relation)
        is_admin = bool(relation.private_to) and self._is_admin_by_acls(role)
        return self._privileges(role, relation, partial(self._acls_allow, _principal(role)), is_admin=is_admin)

    def _acls_allow(self, principal: str, operation: AclOperation, topic: str) -> bool:
        assert self._acls is not None
        return self._acls.allows_from_any_host(principal, operation, ResourceKind.TOPIC, topic)

    def _note_open_topics(self, relation: Relation) -> None:
        if self._open_topic is None and self._acls is not None and relation.topic and not self._acls.has_entries(relation.topic):
            self._open_topic = relation.topic

    def _privileges(self, role: str, relation: Relation, is_allowed: _Allows, *, is_admin: bool) -> list[str]:
        """In PostgreSQL's order. A producer can replace and delete the rows of a table with a key."""
        if relation.is_temporary:
            return ["SELECT"] if role == self.roles.user else []
        is_visible = is_admin or all(self.roles.owner(owner) == role for owner in relation.private_to)
        may_read = is_visible and all(is_allowed(AclOperation.READ, topic) for topic in relation.read_topics)
        may_write = relation.topic is not None and is_allowed(AclOperation.WRITE, relation.topic)
        held = {
            "INSERT": may_write,
            "SELECT": may_read,
            "UPDATE": may_write and relation.is_keyed,
            "DELETE": may_write and relation.is_keyed,
            "TRUNCATE": relation.topic is not None and is_allowed(AclOperation.DELETE, relation.topic),
        }
        return [privilege for privilege, is_held in held.items() if is_held]


def _principal(role: str) -> str:
    return f"User:{WILDCARD if role == PUBLIC else role}"
