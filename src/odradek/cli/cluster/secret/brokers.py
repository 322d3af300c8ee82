"""Queries which secrets the running brokers use and accept, so that no machine gets more than one step ahead of another."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Callable
from typing import Final

from odradek.cli.cluster.secret.machine import add_data_argument
from odradek.cli.common.cluster_command import add_cluster_arguments, on_cluster
from odradek.cli.node.security_folder import SecurityFolder, read_node_password
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.client.tracing.calls import BrokerCredentials, broker_credentials
from odradek.security.cluster_secret import NODE_USER

# A node needs a second to notice the previous step, and a few more to restart.
WAIT_S_MAX: Final = 10.0
RETRY_S: Final = 0.25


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


def require_of_brokers(
    options: argparse.Namespace, folder: SecurityFolder, is_ready: Callable[[BrokerCredentials], bool], *, otherwise: str, help_line: str
) -> None:
    """Raises CommandFailed unless every registered broker is ready. `otherwise` describes a broker that is not."""

    async def check(admin: AdminClient) -> int:
        now_s = asyncio.get_running_loop().time
        deadline_s = now_s() + min(WAIT_S_MAX, options.timeout / 1_000)
        while True:
            found = await broker_secrets(admin)
            unknown = [f"broker {node_id} {one}" for node_id, one in found.items() if isinstance(one, str)]
            unready = [f"broker {node_id} {otherwise}" for node_id, one in found.items() if not isinstance(one, str) and not is_ready(one)]
            if not unknown and not unready:
                return ExitCode.DONE
            if now_s() >= deadline_s:
                missing = "start or upgrade those brokers, or `odradek broker remove` them; --force continues without them"
                raise CommandFailed("nothing was changed", why="; ".join(unready + unknown), help_line=help_line if unready else missing)
            await asyncio.sleep(RETRY_S)

    if not options.force:
        connect_as_node(options, folder)
        on_cluster(options, check)
