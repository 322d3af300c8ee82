"""`odradek user revoke`: ends all of a user's access. Deleting a user alone keeps its ACLs and delegation tokens."""

from __future__ import annotations

import argparse
import asyncio
import secrets
import shlex
import sys
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.role.arguments import failure_of
from odradek.cli.user.arguments import user_name
from odradek.cli.user.reassignment import Reassignment
from odradek.cli.user.stopped_work import StoppedWork, stopped_work
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.credential_calls import MECHANISM_BY_NAME
from odradek.client.admin.core.token_calls import DelegationToken
from odradek.client.errors import BrokerError, ClientError
from odradek.security.acl import WILDCARD, Acl, AclFilter, Permission
from odradek.security.authorizer import EVERYBODY
from odradek.security.role_changes import RoleMistake, kept_denials, require_role
from odradek.security.roles import Memberships, is_membership, role_principal
from odradek.security.sentences import who

COLUMNS: Final = ("user", "credentials", "acls", "tokens", "result")
# Brokers learn of the temporary password at different times.
LOGIN_PAUSES_S: Final = (0.1, 0.2, 0.5, 1, 2, 4)
_REASSIGNMENT_HELP: Final = "the user was not revoked; fix that and run the command again, or omit --reassign-to to revoke the user now"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("user", type=user_name, metavar="USER")
    parser.add_argument(
        "--reassign-to", type=role_principal, metavar="ROLE", help="first give the user's SQL definitions and connectors to this role"
    )
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    name = options.user
    if name == WILDCARD:
        raise CommandFailed("name one user", help_line="`odradek acl delete --user '*'` deletes the ACLs that apply to all users")
    # Deny ACLs stay, also those of the user's roles, because deleting one could add to the user's access.
    grants = AclFilter(principal=f"User:{name}", permission=Permission.ALLOW)

    async def effect(admin: AdminClient) -> Report:
        credentials = (await admin.users.list([name])).get(name, {})
        acls, tokens = await _acls(admin, grants), await _tokens(admin, name)
        reassignment = await _reassignment(admin, options)
        reassigned = [] if reassignment is None else await asyncio.to_thread(reassignment.plan)
        if not (credentials or acls or tokens or reassigned):
            return Report(failures=[CommandFailed(f"user {name} has no SCRAM credentials, ACLs or delegation tokens")])
        failures = []
        if reassignment is None:
            stopped = await asyncio.to_thread(stopped_work, options, f"User:{name}")
        else:
            stopped = StoppedWork(f"User:{name}", [], reassignment.notes)
        roles = [f"ends the membership in {who(acl.name)}" for acl in acls if is_membership(acl)]
        given = [f"gives {work} to {who(options.reassign_to)}" for work in reassigned]
        for line in (*roles, *given, *stopped.lines):
            print(line, file=sys.stderr)
        if not options.dry_run:
            if not is_wanted(options, f"Delete the credentials, ACLs and tokens of {name}?"):
                return not_wanted()
            if reassignment is not None:
                await asyncio.to_thread(reassignment.run)
            if acls:
                await admin.acls.create(kept_denials(await admin.acls.list(), f"User:{name}"))
                await admin.acls.delete(grants)
            try:
                if tokens is None:
                    await _delete_credentials(admin, name)
                else:
                    # An Odradek controller deletes them with the old password, and Apache Kafka's leaves them to be expired.
                    expired = await _expire_tokens(admin, options)
                    tokens = list({token.token_id: token for token in (*tokens, *expired)}.values())
            except ClientError as error:
                failures.append(failed(f"cannot end all logins of {name}", error, "run the command again"))
        result = "would be revoked" if options.dry_run else "partly revoked" if failures else "revoked"
        row = dict(zip(COLUMNS, (name, len(credentials), len(acls), len(tokens or ()), result), strict=True))
        row["stops"] = stopped.rows
        if reassignment is not None:
            row["reassigned"] = [{"kind": work.kind, "name": work.name} for work in reassigned]
        return Report(lines_of(options.output, COLUMNS, [row]), failures, notes=await _notes(admin, name, is_scram=bool(credentials)))

    return change(options, effect)


async def _reassignment(admin: AdminClient, options: argparse.Namespace) -> Reassignment | None:
    if options.reassign_to is None:
        return None
    try:
        require_role(Memberships(await _acls(admin, AclFilter())), options.reassign_to)
    except RoleMistake as mistake:
        raise failure_of(mistake) from mistake
    return Reassignment(options, f"User:{options.user}", options.reassign_to, _REASSIGNMENT_HELP)


async def _acls(admin: AdminClient, matching: AclFilter) -> Sequence[Acl]:
    try:
        return await admin.acls.list(matching)
    except BrokerError as error:
        if error.code != ErrorCode.SECURITY_DISABLED:
            raise
        return []


async def _tokens(admin: AdminClient, name: str) -> list[DelegationToken] | None:
    """The visible tokens that the user owns or has requested for others. None if this listener has no delegation tokens."""
    try:
        return [one for one in await admin.tokens.list() if f"User:{name}" in (one.owner, one.requester)]
    except BrokerError as error:
        if error.code not in (ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED, ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED):
            raise
        return None


async def _expire_tokens(admin: AdminClient, options: argparse.Namespace) -> list[DelegationToken]:
    """Kafka lets no administrator expire another user's token, so authenticate as the user with a temporary password."""
    password, mechanisms = secrets.token_urlsafe(), list(MECHANISM_BY_NAME.values())
    settings = {name: text for name, text in options.client_settings.items() if name.startswith(("ssl.", "security."))}
    settings |= {"sasl.username": options.user, "sasl.password": password}
    if not settings.get("security.protocol", "").upper().startswith("SASL_"):
        await _delete_credentials(admin, options.user)
        raise ClientError("expiring delegation tokens needs a SASL listener")
    await admin.users.set_password(options.user, password, mechanism=mechanisms)
    try:
        for pause_s, mechanism in product(LOGIN_PAUSES_S, MECHANISM_BY_NAME):
            await asyncio.sleep(pause_s)
            try:
                return await _expire_own_tokens(options.bootstrap, settings | {"sasl.mechanism": mechanism})
            except ClientError as error:
                failure = error
        raise failure
    finally:
        await admin.users.delete_password(options.user, mechanisms)


async def _expire_own_tokens(bootstrap: str, settings: Mapping[str, str]) -> list[DelegationToken]:
    async with Admin(bootstrap, settings) as own:
        tokens = await _tokens(own, settings["sasl.username"]) or []
        for token in tokens:
            await own.tokens.expire(token.hmac)
    return tokens


async def _delete_credentials(admin: AdminClient, name: str) -> None:
    await admin.users.delete_password(name, list((await admin.users.list([name])).get(name, ())))


async def _notes(admin: AdminClient, name: str, *, is_scram: bool) -> list[str]:
    notes = [] if is_scram else [f"note: {name} is not a SCRAM user; also remove it from the identity provider or the JAAS entry"]
    if await _acls(admin, AclFilter(principal=EVERYBODY, permission=Permission.ALLOW)):
        deny = f"odradek acl create --deny --user {shlex.quote(name)}"
        notes.append(f"note: the ACLs for all users still apply to open connections; `{deny}` ends that")
    return notes
