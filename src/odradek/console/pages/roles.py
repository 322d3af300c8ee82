"""Roles and their members."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from typing import Final, NamedTuple

from starlette.responses import Response

from odradek.base.error_codes import ErrorCode
from odradek.base.sql_labels import definition_label
from odradek.client import BrokerError
from odradek.client.admin.core.acl_calls import exact_filter
from odradek.console.errors import Failure
from odradek.console.http.page import Change, Page, Routes
from odradek.security import role_changes
from odradek.security.acl import ROLE_PREFIX, principal_mistake
from odradek.security.roles import Memberships, is_membership, member_principal, role_principal
from odradek.security.sentences import quoted, who
from odradek.sql.language.syntax.formatting import reassign_statement
from odradek.web.clients.connect import connector_owners

routes: Final = Routes()


class RoleRow(NamedTuple):
    name: str
    members: list[str]
    acl_count: int


@contextmanager
def role_failures() -> Iterator[None]:
    try:
        yield
    except role_changes.RoleMistake as mistake:
        remedy = "" if mistake.remedy is None else f"{_capitalized(mistake.remedy)}."
        raise Failure(_capitalized(str(mistake)), remedy) from mistake


def _capitalized(text: str) -> str:
    """Any other first word may be a name."""
    return text[0].upper() + text[1:] if text.partition(" ")[0] in ("a", "add", "choose", "create", "drop", "it", "the") else text


@routes.get("/security/roles")
async def roles(page: Page) -> Response:
    try:
        entries = await page.admin.acls.list()
    except BrokerError as error:
        if error.code != ErrorCode.SECURITY_DISABLED:
            raise
        return page.render("security/roles.html", roles=None)
    memberships = Memberships(entries)
    acl_counts = Counter(acl.principal for acl in entries if not is_membership(acl))
    rows = [RoleRow(role.removeprefix(ROLE_PREFIX), memberships.direct_members(role), acl_counts[role]) for role in memberships.roles]
    return page.render("security/roles.html", roles=page.sliced(rows))


@routes.action("/security/roles/create")
def create_role(page: Page) -> Change:
    name = page.form.name("name")
    role = role_principal(name)

    async def run() -> str:
        with role_failures():
            entries = role_changes.new_role(Memberships(await page.admin.acls.list()), await page.admin.users.list(), role, ())
        await page.admin.acls.create(entries)
        return f"Created {who(role)}."

    return Change(command=page.command("role", "create", name), audit=("CREATE", "ROLE", name), run=run)


@routes.action("/security/roles/assign")
def assign_role(page: Page) -> Change:
    name, member_name = page.form.required("name"), page.form.name("member")
    role, member = role_principal(name), member_name if ":" in member_name else member_principal(member_name)
    if mistake := principal_mistake(member):
        raise Failure(f"{member_name} would match no client", f"{mistake[0].upper()}{mistake[1:]}.")

    async def run() -> str:
        with role_failures():
            entries = role_changes.new_memberships(Memberships(await page.admin.acls.list()), role, [member])
        if not entries:
            return f"Nothing changed: {who(member)} already has {who(role)}."
        await page.admin.acls.create(entries)
        return f"Gave {who(role)} to {who(member)}."

    return Change(command=page.command("role", "assign", name, member_name), audit=("ASSIGN", "ROLE", f"{name} {member}"), run=run)


@routes.action("/security/roles/unassign")
def unassign_role(page: Page) -> Change:
    name, member = page.form.required("name"), page.form.required("member")
    role = role_principal(name)

    async def run() -> str:
        with role_failures():
            [entry] = role_changes.ended_memberships(Memberships(await page.admin.acls.list()), role, [member])
        await page.admin.acls.delete(exact_filter(entry))
        return f"Took {who(role)} from {who(member)}."

    audit = ("UNASSIGN", "ROLE", f"{name} {member}")
    return Change(command=page.command("role", "unassign", name, member), audit=audit, run=run, confirm=member)


async def _owned_definitions(page: Page, role: str) -> list[str]:
    if page.cluster.sql is None:
        return []
    server = page.access.service("The SQL server", page.cluster.sql)
    (listed,) = await server.call("POST", "ksql", body={"ksql": f"EXPLAIN {reassign_statement(role, role)};"})
    return [f"the {definition['kind']} {definition_label(definition['kind'], definition['name'])}" for definition in listed["definitions"]]


async def _owned_connectors(page: Page, role: str) -> list[str]:
    if page.cluster.connect is None:
        return []
    worker = page.access.service("Connect", page.cluster.connect)
    read = partial(worker.call, "GET", accepted=(HTTPStatus.NOT_FOUND,))
    owners = await connector_owners(await worker.call("GET", "connectors"), read)
    return [f"the connector {quoted(name)}" for name, owner in owners.items() if owner == role]


@routes.action("/security/roles/delete")
def delete_role(page: Page) -> Change:
    name = page.form.required("name")
    role = role_principal(name)

    async def run() -> str:
        with role_failures():
            role_changes.entries_of_role(await page.admin.acls.list(), role)
            owned = [*await _owned_definitions(page, role), *await _owned_connectors(page, role)]
            role_changes.require_nothing_owned(role, owned, "drop them first, or run `odradek role delete` with --reassign-to")
        for matching in role_changes.deletion_filters(role):
            await page.admin.acls.delete(matching)
        return f"Deleted {who(role)} with its memberships and ACLs."

    return Change(command=page.command("role", "delete", name), audit=("DELETE", "ROLE", name), run=run, confirm=name)
