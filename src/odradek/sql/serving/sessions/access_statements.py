"""Runs the statements about roles, privileges and owners for one session."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.security.acl import CLUSTER_NAME, GROUP_PREFIX, USER_PREFIX, Acl
from odradek.security.authorizer import EVERYBODY
from odradek.security.role_changes import RoleExists, RoleMistake, RoleOwnsWork, UnknownRole
from odradek.security.sentences import who
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.security.sql_grants import MARK_PREFIX, mark_of, marked_grant
from odradek.sql.answers import Entity
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.syntax import statements as s
from odradek.sql.runtime.access.owned import owned_by
from odradek.sql.runtime.access.principals import Principals
from odradek.sql.runtime.access.privilege_edits import plan_privileges
from odradek.sql.runtime.access.role_edits import plan_create_role, plan_drop_role, plan_members
from odradek.sql.runtime.server.acl_edits import AclEdit, apply_edit, current_acls, named_acls
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.runtime.server.writer import TRIAL_NUMBERS, Change, plan_change
from odradek.sql.sqlstates import UNDEFINED_OBJECT

type AclStatement = s.CreateRole | s.DropRole | s.ChangeMembers | s.ChangePrivileges

ACL_STATEMENTS: Final = (s.CreateRole, s.DropRole, s.ChangeMembers, s.ChangePrivileges)
_SQLSTATES: Final = {UnknownRole: UNDEFINED_OBJECT, RoleExists: "42710", RoleOwnsWork: "2BP01"}
_INVALID_GRANT: Final = "0LP01"


@final
class AccessStatements:
    """The methods raise SqlError."""

    def __init__(self, services: Services, permissions: Permissions) -> None:
        self._services, self._permissions = services, permissions

    async def run(self, statement: AclStatement, settings: SqlSettings) -> Entity:
        edit = await self.plan(statement, settings)
        await self.apply(edit)
        return {"@type": "access_change", "warnings": [{"message": warning} for warning in edit.warnings]}

    async def grants_on(self, topic: str) -> list[Acl]:
        """What GRANT has given on a topic that is about to be replaced with a copy."""
        with as_sql_errors():
            return list(filter(None, map(marked_grant, await named_acls(self._services, {MARK_PREFIX + topic}))))

    async def move_grants(self, grants: Sequence[Acl], topic: str) -> None:
        moved = [replace(grant, name=topic) for grant in grants]
        if moved:
            await self.apply(AclEdit(created=[acl for grant in moved for acl in (mark_of(grant), grant)]))

    async def apply(self, edit: AclEdit) -> None:
        with as_sql_errors():
            await apply_edit(self._services, self._permissions.caller, edit)

    async def plan(self, statement: AclStatement, settings: SqlSettings, deferred: Sequence[AclEdit] = ()) -> AclEdit:
        """Authorize a statement. Without `--kafka-acls`, the engine has its user's own credentials, so the brokers do that."""
        services, permissions = self._services, self._permissions
        if services.access.needs_login and not services.access.has_acls:
            raise NotSupported("Roles and privileges need a server with --kafka-acls.", hint="The users file decides on this one.")
        with as_sql_errors():
            await self._catch_up()
            if not isinstance(statement, s.ChangePrivileges) and not permissions.caller.is_admin:
                raise permissions.denial("ALTER", "CLUSTER", CLUSTER_NAME, "change roles, which needs Alter on the cluster")
            principals = await self._principals(deferred)
            if isinstance(statement, s.ChangePrivileges):
                topics = set(filter(permissions.offers_topic, await services.cluster.topic_names()))
                state = services.state if permissions.draft is None else permissions.draft.state
                return plan_privileges(statement, state, topics, principals, permissions)
        try:
            if isinstance(statement, s.CreateRole):
                return plan_create_role(statement, principals)
            if isinstance(statement, s.DropRole):
                connector_owners = await Connectors(settings, permissions).owners()
                return plan_drop_role(statement, principals.acls, services.state, connector_owners)
            return plan_members(statement, principals)
        except RoleMistake as mistake:
            hint = mistake.remedy and _as_sentence(mistake.remedy)
            raise SqlError(_as_sentence(str(mistake)), hint=hint, sqlstate=_SQLSTATES.get(type(mistake), _INVALID_GRANT)) from mistake

    async def _catch_up(self) -> None:
        services = self._services
        await asyncio.wait_for(services.commands.catch_up(), services.cluster.timeout_s)
        services.check_health()
        await services.access.refresh()

    async def _principals(self, deferred: Sequence[AclEdit] = ()) -> Principals:
        access = self._services.access
        entries = await current_acls(self._services)
        if (draft := self._permissions.draft) is not None:
            # The commit ends the grants on the topics that it deletes, even if it creates them again.
            marks = [acl for acl in entries if (grant := marked_grant(acl)) is not None and grant.name in draft.deleted_topics]
            entries = entries.difference(marks, map(marked_grant, marks))
        for edit in deferred:
            entries = entries.union(edit.created).difference(edit.deleted)
        acls = ServiceAuthorizer(entries)
        users = [USER_PREFIX + name for name in await self._services.cluster.admin.users.list()]
        return Principals(acls, {*users, *(access.super_users or ())})

    async def reassign(
        self, statement: s.ReassignOwned, settings: SqlSettings, execute: Callable[[s.Statement], Awaitable[object]] | None
    ) -> Entity:
        """Check all transfers before the first one takes effect. Without `execute`, only list them."""
        services, permissions = self._services, self._permissions
        caller, access = permissions.caller, services.access
        is_listing = execute is None and list(statement.previous_owners) == [statement.owner]
        if not access.has_acls and is_listing:
            return {"@type": "reassignment", "owner": None, "definitions": [], "message": "This server has no owners.", "warnings": []}
        if not access.has_acls:
            raise NotSupported("Only a server with --kafka-acls has owners.")
        await self._catch_up()
        principals = await self._principals()
        new_owner = principals.named(statement.owner)
        if new_owner == EVERYBODY or new_owner.startswith(GROUP_PREFIX):
            raise SqlError("An owner must be one user or role.", hint="Give a role to the group, and name that role.")
        # A user who has left is known only as an owner.
        previous = [access.principal_named(name) for name in statement.previous_owners]
        for name, principal in zip(statement.previous_owners, previous, strict=True):
            if not caller.may_manage(access.owner_named(principal)):
                raise permissions.denial("TRANSFER", "STATEMENT", name, f"reassign what {who(principal)} owns")
            if not owned_by(services.state, [principal]):
                principals.named(name)

        owned, state, owner = owned_by(services.state, previous), services.state, access.owner(access.owner_named(new_owner))
        for definition in () if is_listing else owned:
            transfer = definition.transfer(new_owner)
            change = Change(statement=transfer, text=transfer.text, settings=settings, permissions=permissions)
            try:
                await permissions.thread.run(plan_change, state, change, TRIAL_NUMBERS, permissions.environment(settings))
                if previous != [new_owner]:
                    definition.check_connector(state, owner)
            except SqlError as error:
                error.message = f"Nothing was reassigned, because of {definition}: {error.message}"
                raise
        if execute is not None:
            for count, definition in enumerate(owned):
                try:
                    await execute(definition.transfer(new_owner))
                except SqlError as error:
                    error.message = f"{count} of {len(owned)} definitions were reassigned, but not {definition}: {error.message}"
                    raise
        verb = "Would give" if execute is None else "Gave"
        message = f"{verb} {', '.join(map(str, owned)) or 'nothing'} to {who(new_owner)}."
        definitions = [{"kind": definition.noun, "name": definition.name} for definition in owned]
        warnings = [{"message": text} for definition in owned if (text := definition.lost_readers(state, owner, access))]
        return {"@type": "reassignment", "owner": new_owner, "definitions": definitions, "message": message, "warnings": warnings}


def _as_sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}." if text.startswith(("the ", "a ", "it ", "create ", "add ", "choose ")) else f"{text}."
