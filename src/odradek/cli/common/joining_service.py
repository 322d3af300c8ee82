"""What `sql serve` and `connect run` do before they take work: follow the access rules of the running servers, and check dependencies.

A server that is alone starts despite a problem, because its other work would otherwise stop. One that would take work from others does not.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http.client import HTTPException
from typing import Final, NamedTuple

from odradek.base.errors import Misuse
from odradek.cli.problems import CommandFailed
from odradek.client import Admin
from odradek.client.connection.secure_connector import http_login
from odradek.security.acl import AclOperation, ResourceKind
from odradek.security.sentences import who
from odradek.serde.errors import RegistryUnreachable
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient
from odradek.services.core.usage import Role, parse_uses
from odradek.web.access.access import basic_authorization
from odradek.web.access.audit import connection_settings
from odradek.web.access.kafka_access import kafka_access
from odradek.web.clients.context import ServiceContext
from odradek.web.clients.usage import SETTING_BY_SERVICE, usage_document
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.cli")

# How long a joining server waits for a dependency that may be starting too.
WAIT_S_MAX: Final = 120.0
RETRY_S: Final = 1.0
PROBE_S: Final = 5.0
_ONE_ATTEMPT: Final = {"max.retries": "0", "http.connect.timeout.ms": "5000", "http.read.timeout.ms": "5000"}
# Stands for any name in a permission check.
ANY_NAME: Final = "ANY"


class Problem(NamedTuple):
    text: str
    # Whether it can end without a change of this server's settings.
    may_pass: bool = False


class Permission(NamedTuple):
    """`scope` describes the names for which the service needs it, and `name` is one of them."""

    operation: AclOperation
    kind: ResourceKind
    name: str
    scope: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependencies:
    """`client` has the server's Kafka settings. Its peers are the members of the groups that `is_peer_group` selects."""

    client: Mapping[str, str]
    is_peer_group: Callable[[str], bool]
    probes: Sequence[Callable[[], Problem | None]]
    permissions: Sequence[Permission]


def follow_running_server(options: argparse.Namespace, service: str, client: Mapping[str, str], state_topic: str) -> bool:
    """Return whether the context's server of this kind is running with the same state. `options` then get its access rules."""
    context = getattr(options, "context_settings", {})
    if client.get("bootstrap.servers") != options.bootstrap or not (url := ServiceContext(context).url(SETTING_BY_SERVICE[service])):
        return False
    try:
        document = usage_document(context, service, url)
        uses = [] if document is None else parse_uses(document, asyncio.run(_cluster_id(client)))
    except OSError, HTTPException, ValueError:
        return False
    if document is None or not any(use.name == state_topic and use.role is Role.STATE for use in uses):
        return False
    if document.get("kafka_acls") and options.users is None:
        options.kafka_acls = True
    if not options.audit_topic:
        options.audit_topic = next((use.name for use in uses if use.role is Role.AUDIT), "")
    return True


def check_dependencies(options: argparse.Namespace, dependencies: Dependencies, *, has_peer: bool) -> None:
    """Raises CommandFailed if the server would take work from others that it cannot do, and ClientError."""
    if options.skip_checks:
        return
    deadline_s, reported = time.monotonic() + WAIT_S_MAX, ""
    missing = asyncio.run(_missing_permissions(dependencies)) if options.kafka_acls else []
    while problems := [*missing, *filter(None, (probe() for probe in dependencies.probes))]:
        reasons = "; ".join(problem.text for problem in problems)
        if not has_peer and not asyncio.run(_has_peers(dependencies)):
            log.warning("a dependency cannot be used, so the work that needs it will fail", extra={"reason": reasons})
            return
        if not all(problem.may_pass for problem in problems) or time.monotonic() > deadline_s:
            what = "this server would take work from the running ones that it cannot do"
            raise CommandFailed(what, why=reasons, help_line="correct its context or settings; --skip-checks starts it anyway")
        if reasons != reported:
            log.warning("waiting for a dependency before taking work from the running servers", extra={"reason": reasons})
            reported = reasons
        time.sleep(RETRY_S)


def registry_problem(settings: Mapping[str, str]) -> Problem | None:
    """`settings` are those of a registry client."""
    try:
        with RegistryClient(settings={**settings, **_ONE_ATTEMPT}) as registry:
            answer = registry.ask("GET", "/schemas/types")
    except RegistryUnreachable as error:
        return Problem(str(error), may_pass=True)
    except Misuse as error:
        return Problem(f"the settings of the schema registry are invalid: {error}")
    # An old registry lacks the route.
    if isinstance(answer, Refusal) and answer.status in (401, 403):
        return Problem(f"the schema registry rejects this server's credentials: {answer}")
    return None


async def _cluster_id(client: Mapping[str, str]) -> str | None:
    async with Admin(settings=connection_settings(client)) as admin:
        return (await admin.describe_cluster()).cluster_id


async def _has_peers(dependencies: Dependencies) -> bool:
    async with Admin(settings=connection_settings(dependencies.client)) as admin:
        groups = await admin.list_groups()
    return any(dependencies.is_peer_group(group.group_id) and group.state.lower() not in ("empty", "dead") for group in groups)


async def _missing_permissions(dependencies: Dependencies) -> list[Problem]:
    """The server logs in to its own copy of the ACLs, as its callers do. A login that HTTP cannot carry is not checked."""
    if (login := http_login(ServiceContext(dependencies.client).security)) is None:
        return []
    user, secret = login
    async with kafka_access(dependencies.client) as access:
        try:
            own = await access.authenticate(basic_authorization(user, secret) if user else f"Bearer {secret}", "")
        except HttpRefusal as refusal:
            return [Problem(f"this server's permissions cannot be checked: {refusal.message}")]
        problems = []
        for operation, kind, name, scope in dependencies.permissions:
            # An operator may grant CreateTokens for each owner separately.
            names = [acl.name for acl in access.acls.authorizer.acls if acl.resource is kind] if kind is ResourceKind.USER else []
            if not any(own.allows(operation, kind, candidate) for candidate in (name, *names)):
                problems.append(Problem(f"{who(own.principal)} lacks {operation.name.title().replace('_', '')} on {scope}"))
        return problems
