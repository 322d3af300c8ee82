"""Decides who owns what a statement defines. Only ALTER ... OWNER TO changes the owner of an existing definition."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.security.sentences import who
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax import statements as s
from odradek.sql.runtime.server.errors import Forbidden
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import OWNER, SqlSettings
from odradek.sql.runtime.server.state import State
from odradek.sql.runtime.server.visibility import allows
from odradek.web.access.caller import as_principal, principal_of

_RELATIONS: Final = (s.CreateSource, s.CreateAsSelect, s.CreateView, s.CreatePlainView)
_OWNED: Final = (*_RELATIONS, s.InsertSelect, s.CreateType, s.CreateDatabaseSource, s.CreateSink)
_TRANSFER_HINT: Final = "An administrator transfers a definition with ALTER ... OWNER TO."


class OwnerLacksAcl(Forbidden):
    """A query would be suspended as soon as it starts."""


class _Edited(NamedTuple):
    name: str
    owner: str | None


def _edited(statement: s.Statement | None, state: State) -> _Edited | None:
    """The existing definition that a CREATE statement names."""
    if isinstance(statement, _RELATIONS) and statement.name in state.source_owners:
        return _Edited(statement.name, state.source_owners[statement.name])
    if isinstance(statement, s.CreateDatabaseSource) and statement.name in state.database_owners:
        return _Edited(statement.name, state.database_owners[statement.name])
    if isinstance(statement, s.CreateSink) and statement.name in state.sink_owners:
        return _Edited(statement.name, state.sink_owners[statement.name])
    return None


def intended_owner(statement: s.Statement | None, state: State, settings: SqlSettings, caller: str) -> str | None:
    """The principal who owns the result of a statement. None is for an edit of a definition that has no owner."""
    if isinstance(statement, s.TransferOwner):
        return as_principal(statement.owner)
    if edited := _edited(statement, state):
        return principal_of(edited.owner)
    if isinstance(statement, _OWNED) and settings[OWNER]:
        return as_principal(settings[OWNER])
    return caller


def recorded_owner(statement: s.Statement | None, state: State, settings: SqlSettings, permissions: Permissions) -> str | None:
    """The `owner` of a statement's command. Raises SqlError if the caller may not select that owner."""
    caller = permissions.caller
    principal = intended_owner(statement, state, settings, caller.principal)
    if edited := _edited(statement, state):
        return caller.kept_owner(edited.owner)
    is_transfer = isinstance(statement, s.TransferOwner)
    if not is_transfer and not (isinstance(statement, _OWNED) and settings[OWNER]):
        return caller.owner
    if not caller.has_acls:
        raise SqlError("Only a server with --kafka-acls can assign an owner, because no other enforces the owner's ACLs.")
    if not caller.is_admin and (is_transfer or principal != caller.principal):
        operation, name = "TRANSFER" if is_transfer else "ASSIGN", getattr(statement, "name", None)
        raise permissions.denial(operation, "STATEMENT", name, "select another owner, which needs Alter on the cluster")
    assert principal is not None
    return caller.owner if principal == caller.principal else permissions.access.owner_named(principal)


def check_owners_kept(statement: s.Statement, before: State, after: State, settings: SqlSettings) -> None:
    """Raises SqlError if a statement other than a transfer would change an owner, or contradicts the owner that the session states."""
    if isinstance(statement, s.TransferOwner):
        return
    if (edited := _edited(statement, before)) and settings[OWNER]:
        owner = principal_of(edited.owner)
        if owner != as_principal(settings[OWNER]):
            message = f"{edited.name} belongs to {_name(owner)}, but {OWNER.name} is {settings[OWNER]}."
            raise SqlError(message, hint=_TRANSFER_HINT)
    for query_id, deployment in after.deployments.items():
        previous = before.deployments.get(query_id, deployment)
        if previous is not deployment and principal_of(previous.record.owner) != principal_of(deployment.record.owner):
            message = f"The statement would replace the query {query_id}, which has another owner than its sink."
            raise SqlError(message, hint=_TRANSFER_HINT)


def check_owner_acls(before: State, after: State, permissions: Permissions) -> None:
    """Raises OwnerLacksAcl unless each query that starts or changes for another user could run with that user's ACLs."""
    for query_id, deployment in after.deployments.items():
        previous = before.deployments.get(query_id)
        if previous is not None and previous.record is deployment.record:
            continue
        owner = permissions.access.owner(deployment.record.owner)
        if owner.principal == permissions.caller.principal:
            continue
        missing = [f"{needed.name.title()} on the topic {topic}" for needed, topic in deployment.needs if not allows(owner, needed, topic)]
        if missing:
            message = f"The query runs with the ACLs of its owner {who(owner.principal)}, who lacks {', '.join(missing)}."
            raise OwnerLacksAcl(message, hint="Grant that, or select another owner with ALTER ... OWNER TO.")


def _name(principal: str | None) -> str:
    return "no user" if principal is None else who(principal)
