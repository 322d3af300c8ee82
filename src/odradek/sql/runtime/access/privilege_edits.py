"""Plans the GRANT and REVOKE of privileges on relations. The functions raise SqlError."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.base.sql_labels import sql_label
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind
from odradek.security.authorizer import EVERYBODY
from odradek.security.sentences import sentence, who
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.security.sql_grants import TOPIC_OPERATIONS, mark_of, topic_grant, view_grant
from odradek.sql.errors import NotFound, NotSupported, SqlError
from odradek.sql.language.binder.names import matching
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.queries import SourceRef
from odradek.sql.runtime.access.principals import Principals
from odradek.sql.runtime.server.acl_edits import AclEdit
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.visibility import sharing_obstacle
from odradek.sql.sqlstates import UNDEFINED_TABLE
from odradek.web.access.caller import Need

_OPERATIONS: Final = {"SELECT": AclOperation.READ, "INSERT": AclOperation.WRITE, "TRUNCATE": AclOperation.DELETE}
_PRIVILEGES: Final = {operation: privilege for privilege, operation in _OPERATIONS.items()}
_SHARING_HINT: Final = "Sharing a topic needs Alter on it, which a team's prefix includes. An administrator can share any topic."


class _Target(NamedTuple):
    """A relation. `topics` are its own one and those of the tables that inherit from it. A plain view has a `view_id` instead."""

    label: str
    topics: Sequence[str] = ()
    is_read_only: bool = False
    view_id: str | None = None


class _Right(NamedTuple):
    target: _Target
    operation: AclOperation
    principal: str

    @property
    def acls(self) -> list[Acl]:
        if self.target.view_id is not None:
            return [view_grant(self.principal, self.target.view_id)]
        return [topic_grant(self.principal, self.operation, topic) for topic in self.target.topics]

    def __str__(self) -> str:
        return f"{_PRIVILEGES[self.operation]} on {self.target.label}"


def plan_privileges(
    statement: s.ChangePrivileges, state: State, topics: Collection[str], principals: Principals, permissions: Permissions
) -> AclEdit:
    """`state` is the whole state, and `topics` are those that the caller sees."""
    targets = [_authorized_target(statement, relation, state, topics, permissions) for relation in statement.relations]
    grantees = list(map(principals.named, statement.grantees))
    rights: list[_Right] = []
    for target in targets:
        for operation in _operations(statement, target):
            rights += [_Right(target, operation, grantee) for grantee in grantees]
    if statement.is_grant:
        return _granted(rights, principals.acls)
    return _revoked(rights, principals.acls, state, permissions)


def _authorized_target(
    statement: s.ChangePrivileges, relation: SourceRef, state: State, topics: Collection[str], permissions: Permissions
) -> _Target:
    catalog, visible = state.catalog, permissions.visible(state).catalog
    # As in a query, a topic precedes a name that matches only in another case.
    written = relation.written if relation.schema is None else f"{relation.schema}.{relation.written}"
    is_topic = written in topics and not catalog.is_view_topic(written, relation.name)
    names = [relation.full_name] if visible.noun(relation.full_name) else []
    if not names and not is_topic:
        names = matching(relation.full_name, [*visible.sources, *visible.plain_views])
    if len(names) == 1 and names[0] in catalog.plain_views:
        return _view_target(names[0], state, permissions, is_grant=statement.is_grant)
    if len(names) == 1:
        source = catalog.sources[names[0]]
        children = [catalog.sources[name].topic for name in catalog.underlying(names) if name != source.name]
        target = _Target(sql_label(source.name), [source.topic, *children], source.is_read_only)
    elif is_topic:
        target = _Target(f"the topic {written}", [written])
    else:
        error = NotFound(relation.full_name, f"{relation.full_name} does not exist.", relation.position, visible.suggestion(relation.name))
        error.sqlstate = UNDEFINED_TABLE
        raise error
    # Owning a declaration is not enough, because each reader of a topic can declare a stream over it.
    for topic in () if permissions.caller.is_admin else target.topics:
        permissions.require(AclOperation.ALTER, topic, _SHARING_HINT)
        for operation in _operations(statement, target) if statement.is_grant else ():
            permissions.require(operation, topic, "You can grant only the privileges that you have.")
    return target


def _view_target(name: str, state: State, permissions: Permissions, *, is_grant: bool) -> _Target:
    label, owner = sql_label(name), state.source_owners.get(name)
    if not permissions.caller.may_manage(owner):
        raise permissions.denial("ALTER", "VIEW", name, f"share the view {label}: only its owner or a user with Alter on the cluster may")
    if is_grant and (obstacle := sharing_obstacle(permissions.access.owner(owner), state.catalog.topics_of_view(name))):
        hint = f"{_SHARING_HINT} Give the view another owner, or share a materialized view."
        raise permissions.denial("ALTER", "VIEW", name, f"share the view {label}, because {obstacle}", hint)
    return _Target(label, is_read_only=True, view_id=state.catalog.plain_views[name].id)


def _operations(statement: s.ChangePrivileges, target: _Target) -> Sequence[AclOperation]:
    has_only_select = target.view_id is not None or (target.is_read_only and statement.is_grant)
    if not statement.privileges:
        return [AclOperation.READ] if has_only_select else TOPIC_OPERATIONS
    operations = [operation for privilege, operation in _OPERATIONS.items() if privilege in statement.privileges]
    if has_only_select and operations != [AclOperation.READ]:
        raise NotSupported(f"{target.label} is read-only, so SELECT is its only privilege.", statement.position)
    return operations


def _granted(rights: Sequence[_Right], before: ServiceAuthorizer) -> AclEdit:
    created: list[Acl] = []
    for acl in dict.fromkeys(acl for right in rights for acl in right.acls if acl not in before.acls):
        created += [mark_of(acl), acl] if acl.resource is ResourceKind.TOPIC else [acl]
    after = ServiceAuthorizer([*before.acls, *created])
    denied = [right for right in rights if not _holds(right, after)]
    return AclEdit(created=created, warnings=[f"A deny ACL still keeps {who(right.principal)} from {right}." for right in denied])


def _revoked(rights: Sequence[_Right], before: ServiceAuthorizer, state: State, permissions: Permissions) -> AclEdit:
    named = {acl for right in rights for acl in right.acls}
    removed = [acl for acl in before.acls if replace(acl, host="*") in named]
    # A mark outlasts its ACL, so that an interruption cannot make the ACL permanent.
    deleted = [*removed, *(mark_of(acl) for acl in named if acl.resource is ResourceKind.TOPIC and mark_of(acl) in before.acls)]
    after = ServiceAuthorizer(before.acls.difference(deleted))
    remaining = [text for right in rights for text in _remaining(right, after, state, permissions)]
    if remaining and not removed:
        # Most drivers hide warnings.
        raise SqlError(f"There is no such grant to revoke. {' '.join(remaining)}", hint="Change that with `odradek acl` or `odradek role`.")
    return AclEdit(deleted=deleted, warnings=remaining)


def _holds(right: _Right, acls: ServiceAuthorizer) -> bool:
    if right.target.view_id is not None:
        return acls.shares_view(right.principal, right.target.view_id)
    return all(acls.allows_from_any_host(right.principal, right.operation, ResourceKind.TOPIC, topic) for topic in right.target.topics)


def _remaining(right: _Right, acls: ServiceAuthorizer, state: State, permissions: Permissions) -> Iterator[str]:
    """Only a user who may describe ACLs learns which ones remain."""
    start = f"{'PUBLIC' if right.principal == EVERYBODY else who(right.principal)} still has {right}"
    start = f"T{start[1:]}" if start.startswith("the ") else start
    if right.principal in (permissions.access.super_users or ()):
        yield f"{start} as a super user."
    elif right.target.view_id is not None:
        (name,) = (name for name, view in state.catalog.plain_views.items() if view.id == right.target.view_id)
        inputs = _Target("", sorted(state.catalog.topics_of_view(name)))
        if _holds(right, acls):
            yield f"{start} through a role or PUBLIC."
        elif inputs.topics and _holds(right._replace(target=inputs), acls):
            yield f"{start} through Read on the topics of its query."
    elif _holds(right, acls):
        own = acls.principals_of(right.principal)
        entries = {acl for topic in right.target.topics for acl in acls.entries_on(topic) if acl.principal in own}
        reasons = [acl for acl in entries if acl.permission is Permission.ALLOW and acl.operation in (right.operation, AclOperation.ALL)]
        if permissions.caller.meets(Need.MONITOR):
            yield f"{start}: {' '.join(sorted(map(sentence, reasons)))}"
        else:
            yield f"{start} through a wider ACL, a role or PUBLIC."
