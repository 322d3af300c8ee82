"""Queries which secrets the running brokers use and accept, so that no machine gets more than one step ahead of another."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from odradek.base.path_checks import path_exists
from odradek.cli.cluster.secret.machine import add_data_argument
from odradek.cli.cluster.secret.standbys import other_clusters
from odradek.cli.common.cluster_command import add_cluster_arguments, on_cluster
from odradek.cli.node.security_folder import SecurityFolder, current_secret, read_node_password, read_secret, retired_ids
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.security.cluster_secret import NODE_USER
from odradek.toolkit.tracing.calls import BrokerCredentials, broker_credentials

# A node needs a second to notice the previous step, and a few more to restart.
WAIT_S_MAX: Final = 10.0
RETRY_S: Final = 0.25
PRIMARY_TIMEOUT_MS: Final = 10_000
_MISSING_HELP: Final = "start or upgrade those brokers, or `odradek broker remove` them; --force continues without them"
_SILENT_HELP: Final = "start or upgrade that standby, rejoin an old primary, or `odradek standby remove` it; --force continues without it"


class Requirement(NamedTuple):
    """What a step needs of a broker. `otherwise` describes a broker that is not ready."""

    is_ready: Callable[[BrokerCredentials], bool]
    otherwise: str
    help_line: str


def add_checked_step_arguments(parser: argparse.ArgumentParser) -> None:
    add_data_argument(parser)
    parser.add_argument("--force", action="store_true", help="do not check the brokers; this can cut some off")
    add_cluster_arguments(parser)


def connect_as_node(options: argparse.Namespace, folder: SecurityFolder) -> None:
    """Replace the credentials in `options`, because those of a context expire during the rotation."""
    options.client_settings = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.location": str(folder.certificate),
        "sasl.mechanism": "PLAIN",
        "sasl.username": NODE_USER,
        "sasl.password": read_node_password(folder),
    }


async def broker_secrets(admin: AdminClient) -> dict[int, BrokerCredentials | str]:
    """The report of every registered broker, or the reason why there is none."""

    async def query(node_id: int) -> BrokerCredentials | str:
        if brokers[node_id].is_fenced:
            return "is down"
        try:
            found = await broker_credentials(admin, node_id)
        except ClientError as error:
            return f"does not respond ({error})"
        return found if found is not None and found.used_secret else "does not run `up --secure` of version 0.5.0 or later"

    brokers = (await admin.describe_cluster()).brokers
    node_ids = sorted(brokers)
    return dict(zip(node_ids, await asyncio.gather(*map(query, node_ids)), strict=True))


def known_secret_ids(folder: SecurityFolder) -> set[str]:
    """The secrets that this machine has or had."""
    rotating = [read_secret(path).id for path in (folder.next_secret, folder.previous_secret) if path_exists(path)]
    return {current_secret(folder).id, *rotating, *retired_ids(folder)}


def require_of_brokers(
    options: argparse.Namespace, folder: SecurityFolder, requirement: Requirement, *, before_retiring: Requirement | None = None
) -> list[str]:
    """Check every registered broker, and those of the standbys or the primary that share the secret. Returns notes for the operator.

    `before_retiring` is a further requirement of the standbys' brokers.

    Raises:
        CommandFailed: a broker is not ready.
    """
    notes: list[str] = []
    secret_ids = known_secret_ids(folder)

    async def find_problems(admin: AdminClient) -> list[tuple[str, str]]:
        """Each problem with its remedy."""
        own = await broker_secrets(admin)
        others = await other_clusters(admin, [node_id for node_id, found in own.items() if not isinstance(found, str)], secret_ids)
        notes[:] = [
            f"note: standby {cluster_id} has a separate secret. Save its context for this cluster again, and run `odradek standby rejoin`"
            for cluster_id in others.separate_ids
        ]
        standbys = {f"broker {node_id} of standby {cluster_id}": found for (cluster_id, node_id), found in others.standby_brokers.items()}
        brokers = {f"broker {node_id}": found for node_id, found in own.items()} | standbys
        if others.primary_servers:
            brokers |= await _brokers_of_primary(others.primary_servers, options.client_settings)
        problems = _unready(brokers, requirement)
        if before_retiring is not None and not problems:
            problems += _unready(standbys, before_retiring)
            if others.has_outdated_link:
                problems.append(("the credentials for the other cluster are still encrypted with the old secret", "repeat the command"))
        problems += [(f"{name} {found}", _MISSING_HELP) for name, found in brokers.items() if isinstance(found, str)]
        return problems + [(f"standby {cluster_id} has not reported its secrets", _SILENT_HELP) for cluster_id in others.silent_ids]

    async def check(admin: AdminClient) -> int:
        now_s = asyncio.get_running_loop().time
        deadline_s = now_s() + min(WAIT_S_MAX, options.timeout / 1_000)
        while problems := await find_problems(admin):
            if now_s() >= deadline_s:
                raise CommandFailed("nothing was changed", why="; ".join(problem for problem, _ in problems), help_line=problems[0][1])
            await asyncio.sleep(RETRY_S)
        return ExitCode.DONE

    if not options.force:
        connect_as_node(options, folder)
        on_cluster(options, check)
    return notes


def _unready(brokers: Mapping[str, BrokerCredentials | str], requirement: Requirement) -> list[tuple[str, str]]:
    names = [name for name, found in brokers.items() if not isinstance(found, str) and not requirement.is_ready(found)]
    return [(f"{name} {requirement.otherwise}", requirement.help_line) for name in names]


async def _brokers_of_primary(servers: str, settings: Mapping[str, str]) -> dict[str, BrokerCredentials | str]:
    try:
        async with Admin(servers, {**settings, "default.api.timeout.ms": PRIMARY_TIMEOUT_MS}) as admin:
            return {f"broker {node_id} of the primary": found for node_id, found in (await broker_secrets(admin)).items()}
    except ClientError as error:
        return {"the primary": f"does not respond ({error})"}
