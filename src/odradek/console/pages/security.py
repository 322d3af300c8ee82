"""SCRAM users, ACLs with an authorization test, and client quotas."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from starlette.responses import Response

from odradek.base.error_codes import ErrorCode
from odradek.base.units import parse_byte_rate, parse_positive_number
from odradek.client import BrokerError
from odradek.client.admin.core.credential_calls import ScramMechanism
from odradek.client.admin.core.quota_calls import QuotaEntity, entity
from odradek.console.errors import Failure
from odradek.console.http.effects import require_unchanged
from odradek.console.http.fields import Fields
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.pages.roles import role_failures
from odradek.health.sample import optional
from odradek.security.acl import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    AclFilter,
    AclOperation,
    PatternType,
    Permission,
    ResourceKind,
    principal_mistake,
)
from odradek.security.authorizer import Authorizer, Reason, Verdict
from odradek.security.escalation import RISK, escalated_principals, remedy
from odradek.security.role_changes import require_role
from odradek.security.roles import NO_GROUPS, Memberships, is_membership, is_role
from odradek.security.sentences import action, reason_for, sentence, thing, who
from odradek.services.cluster_permissions import allows_on_cluster

routes: Final = Routes()

ESCALATIONS_SHOWN_MAX: Final = 3
# The keys are the resource types of `odradek acl`.
RESOURCES: Final = {
    "topic": ResourceKind.TOPIC,
    "group": ResourceKind.GROUP,
    "cluster": ResourceKind.CLUSTER,
    "transactional-id": ResourceKind.TRANSACTIONAL_ID,
    "token": ResourceKind.DELEGATION_TOKEN,
    "user": ResourceKind.USER,
}
OPERATIONS: Final = {
    one.name.lower().replace("_", "-"): one
    for one in sorted(AclOperation, key=lambda one: one is AclOperation.ALL)
    if one is not AclOperation.ANY
}
QUOTAS: Final = {
    "producer_byte_rate": "Produce, bytes/s",
    "consumer_byte_rate": "Fetch, bytes/s",
    "request_percentage": "CPU, percent",
    "controller_mutation_rate": "Partitions/s",
    "connection_creation_rate": "Connections/s",
}
ENTITY_TYPES: Final = {"user": "User", "client-id": "Client ID", "ip": "IP address"}


# Users


@routes.get("/security")
async def users(page: Page) -> Response:
    found = await page.admin.users.list()
    rows = [(name, [f"SCRAM-{ScramMechanism(one).name.replace('_', '-')}" for one in found[name]]) for name in sorted(found)]
    return page.render("security/users.html", users=page.sliced(rows))


@routes.action("/security/users/save")
def save_user(page: Page) -> Change:
    is_new = not page.form.flag("exists")
    name = page.form.name("name") if is_new else page.form.required("name")

    async def run() -> str:
        existing = (await page.admin.users.list()).get(name)
        if is_new and existing:
            raise Failure(f"The user {name} already exists", "Change the password instead.")
        mechanisms = [ScramMechanism(one) for one in existing or ScramMechanism]
        await page.admin.users.set_password(name, page.form.required("password"), mechanism=mechanisms)
        return f"Created the user {name}." if is_new else f"Changed the password of {name}."

    return Change(
        command=page.command("user", "create" if is_new else "password", name),
        audit=("CREATE" if is_new else "ALTER", "USER", name),
        run=run,
        revoked_user=None if is_new else name,
    )


@routes.action("/security/users/delete")
def delete_user(page: Page) -> Change:
    name = page.form.required("name")

    async def run() -> str:
        existing = (await page.admin.users.list()).get(name)
        if not existing:
            raise Failure(f"The user {name} does not exist", status=404)
        await page.admin.users.delete_password(name, [ScramMechanism(one) for one in existing])
        return f"Deleted the user {name}."

    return Change(command=page.command("user", "delete", name), audit=("DELETE", "USER", name), run=run, confirm=name, revoked_user=name)


# ACLs


@routes.get("/security/acls")
async def acls(page: Page) -> Response:
    try:
        entries = await page.admin.acls.list()
    except BrokerError as error:
        if error.code != ErrorCode.SECURITY_DISABLED:
            raise
        return page.render("security/acls.html", acls=None)
    wanted = page.query.text("q").lower()
    permissions = (acl for acl in entries if not is_membership(acl))
    matching = [one for one in permissions if wanted in one.principal.lower() or wanted in one.name.lower()]
    if principal := page.query.exact("of"):
        matching = [acl for acl in matching if acl.principal == principal]
    shown = page.sliced(sorted(matching, key=lambda one: (one.principal, one.resource, one.name, one.operation, one.permission)))
    return page.render(
        "security/acls.html",
        acls=shown,
        escalations=_escalations(entries),
        values_of=_values_of,
        resources=list(RESOURCES),
        operations=list(OPERATIONS),
        test=await _test(page, entries) if "principal" in page.query else None,
    )


def _escalations(entries: Sequence[Acl]) -> list[tuple[str, str]]:
    """The title and text of each warning."""
    principals = escalated_principals(entries)
    warnings = [(f"{who(name)} may write to every topic", f"{RISK}: {remedy(name)}.") for name in principals[:ESCALATIONS_SHOWN_MAX]]
    if len(principals) > len(warnings):
        warnings.append((f"{len(principals):,} users may write to every topic", "`odradek doctor` lists them all."))
    return warnings


def _values_of(acl: Acl) -> dict[str, str]:
    """The form fields from which `_acl_of` rebuilds an ACL."""
    return {
        "principal": acl.principal,
        "permission": acl.permission.name.lower(),
        "operation": acl.operation.name.lower().replace("_", "-"),
        "resource": next(word for word, kind in RESOURCES.items() if kind is acl.resource),
        "pattern": acl.pattern.name.lower(),
        "name": acl.name,
        "host": acl.host,
    }


def _acl_of(fields: Fields, *, is_typed: bool = True) -> Acl:
    """The names of an existing ACL keep their spaces."""
    read = fields.name if is_typed else fields.required
    principal, kind = read("principal"), RESOURCES[fields.choice("resource", RESOURCES)]
    return Acl(
        resource=kind,
        name=CLUSTER_NAME if kind is ResourceKind.CLUSTER and not fields.text("name") else read("name"),
        pattern=PatternType[fields.choice("pattern", ("literal", "prefixed")).upper()],
        principal=principal if ":" in principal else f"User:{principal}",
        host=fields.text("host", WILDCARD),
        operation=OPERATIONS[fields.choice("operation", OPERATIONS)],
        permission=Permission[fields.choice("permission", ("allow", "deny")).upper()],
    )


def _acl_text(acl: Acl) -> str:
    return f"{acl.permission.name} {acl.principal} {acl.operation.name} {acl.resource.name}:{acl.pattern.name}:{acl.name} from {acl.host}"


def _acl_command(page: Page, verb: str, acl: Acl) -> str:
    values = _values_of(acl)
    target = (
        ("" if acl.resource is ResourceKind.TOPIC else f"{values['resource']}:") + acl.name + "*" * (acl.pattern is PatternType.PREFIXED)
    )
    words = [*option("--principal", acl.principal), *option(f"--{values['operation']}", target)]
    words += [*option("--host", None if acl.host == WILDCARD else acl.host), *(["--deny"] if acl.permission is Permission.DENY else [])]
    return page.command("acl", verb, *words)


async def _test(page: Page, entries: Sequence[Acl]) -> tuple[str, str, str, str]:
    """The tone, title, explanation and command line of "can this user do that?"."""
    try:
        asked = _acl_of(page.query)
    except Failure as failure:
        return "warn", failure.title, failure.detail, ""
    authorizer = Authorizer(entries)
    verdict = authorizer.verdict(asked.principal, asked.host, asked.operation, asked.resource, asked.name)
    if verdict.entry is not None:
        why = sentence(verdict.entry) + reason_for(authorizer, asked.principal, NO_GROUPS, verdict.entry)
    elif verdict.reason is Reason.NONE_ALLOWS:
        why = "No ACL allows it."
    else:
        why = f"No ACL matches {thing(asked.resource, asked.name)}. Everyone has access if the brokers set allow.everyone.if.no.acl.found."
    what = action(asked.operation, asked.resource, asked.name)
    command = _acl_command(page, "test", asked)
    if verdict.is_allowed:
        return "good", f"Yes, {who(asked.principal)} can {what}", why, command
    if asked.principal == page.access.principal and await _bypasses_acls(page, authorizer, asked):
        why = "No ACL allows it, but the brokers do. You are a super user, have a group's ACL, or allow.everyone.if.no.acl.found is set."
        return "good", f"Yes, {who(asked.principal)} can {what}", why, command
    title = f"No, {who(asked.principal)} cannot {what}, except as a super user"
    return "bad", title, f"{why} Brokers do not report their super users.", command


async def _bypasses_acls(page: Page, authorizer: Authorizer, asked: Acl) -> bool:
    """Brokers report what the signed-in user may do with a topic or the cluster. For other resources, the cluster shows a super user."""
    if asked.resource is ResourceKind.CLUSTER:
        return bool(await allows_on_cluster(page.admin, asked.operation))
    if asked.resource is ResourceKind.TOPIC:
        operations = await optional(page.admin.acls.topic_operations([asked.name])) or {}
        if reported := operations.get(asked.name):
            return asked.operation in reported
    on_cluster = authorizer.verdict(asked.principal, asked.host, AclOperation.CLUSTER_ACTION, ResourceKind.CLUSTER, CLUSTER_NAME)
    if on_cluster.is_allowed or not await allows_on_cluster(page.admin, AclOperation.CLUSTER_ACTION):
        return False
    # While no ACL names the cluster, allow.everyone.if.no.acl.found would look the same, but it would not override an ACL.
    on_resource = authorizer.verdict(asked.principal, asked.host, asked.operation, asked.resource, asked.name)
    return _has_acls(on_cluster) or not _has_acls(on_resource)


def _has_acls(verdict: Verdict) -> bool:
    return verdict.entry is not None or verdict.reason is Reason.NONE_ALLOWS


@routes.action("/security/acls/create")
def create_acl(page: Page) -> Change:
    acl = _acl_of(page.form)
    if mistake := principal_mistake(acl.principal):
        raise Failure(f"An ACL for {acl.principal} would match no client", f"{mistake[0].upper()}{mistake[1:]}.")

    async def run() -> str:
        if is_role(acl.principal):
            with role_failures():
                require_role(Memberships(await page.admin.acls.list()), acl.principal)
        await page.admin.acls.create([acl])
        return f"Created the ACL: {sentence(acl)}"

    return Change(command=_acl_command(page, "create", acl), audit=("CREATE", "ACL", _acl_text(acl)), run=run)


@routes.action("/security/acls/delete")
def delete_acl(page: Page) -> Change:
    acl = _acl_of(page.form, is_typed=False)

    async def run() -> str:
        exact = AclFilter(
            resource=acl.resource,
            name=acl.name,
            pattern=acl.pattern,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission=acl.permission,
        )
        if not await page.admin.acls.delete(exact):
            raise Failure("This ACL does not exist", status=404)
        return f"Deleted the ACL: {sentence(acl)}"

    return Change(command=_acl_command(page, "delete", acl), audit=("DELETE", "ACL", _acl_text(acl)), run=run, confirm=acl.principal)


# Quotas


@routes.get("/security/quotas")
async def quotas(page: Page) -> Response:
    found = await page.admin.quotas.list()
    rows = [({kind: WILDCARD if name is None else name for kind, name in one}, values) for one, values in found.items()]
    rows.sort(key=lambda row: sorted(row[0].items()))
    return page.render("security/quotas.html", rows=page.sliced(rows), quotas=QUOTAS, entity_types=ENTITY_TYPES)


def _entity_of(form: Fields) -> tuple[QuotaEntity, list[str]]:
    """The entity of a quota, and its command line options. The names of an existing quota keep their spaces."""
    read = form.exact if form.text("version") else form.text
    names = {kind: name for kind in ENTITY_TYPES if (name := read(kind))}
    if not names and not form.is_draft:
        raise Failure("Enter a user, a client ID or an IP address")
    found = entity(**{kind.replace("-", "_"): None if name == WILDCARD else name for kind, name in names.items()})
    return found, [word for kind, name in names.items() for word in option(f"--{kind}", name)]


def _entity_text(target: QuotaEntity) -> str:
    return " and ".join(f"the default {kind}" if name is None else f"the {kind} {name}" for kind, name in target)


async def _require_unchanged_quota(page: Page, target: QuotaEntity, name: str) -> None:
    require_unchanged(page.form, (await page.admin.quotas.list()).get(target, {}).get(name), "The quota")


@routes.action("/security/quotas/set")
def set_quota(page: Page) -> Change:
    (target, words), name, text = _entity_of(page.form), page.form.choice("quota", QUOTAS), page.form.name("limit")

    async def run() -> str:
        try:
            limit = parse_byte_rate(text) if name.endswith("_byte_rate") else parse_positive_number(text)
        except ValueError as error:
            raise Failure("The limit is invalid", f"{error}.") from None
        await _require_unchanged_quota(page, target, name)
        (await page.admin.quotas.alter({target: {name: limit}})).single()
        return f"Set {name} of {_entity_text(target)} to {limit:,}."

    return Change(
        command=page.command("quota", "set", *words, *option(f"--{name.replace('_', '-')}", text)),
        audit=("ALTER", "QUOTA", " ".join([name, *words])),
        run=run,
    )


@routes.action("/security/quotas/remove")
def remove_quota(page: Page) -> Change:
    (target, words), name = _entity_of(page.form), page.form.choice("quota", QUOTAS)

    async def run() -> str:
        await _require_unchanged_quota(page, target, name)
        (await page.admin.quotas.alter({target: {name: None}})).single()
        return f"Removed {name} of {_entity_text(target)}."

    return Change(
        command=page.command("quota", "remove", *words, f"--{name.replace('_', '-')}"),
        audit=("DELETE", "QUOTA", " ".join([name, *words])),
        run=run,
    )
