"""`odradek cluster secret status`: shows each broker's secrets, and what its machine has to do next."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.base.path_checks import path_exists
from odradek.cli.cluster.secret.brokers import broker_secrets, connect_as_node
from odradek.cli.cluster.secret.machine import add_data_argument, opened_folder
from odradek.cli.cluster.secret.standbys import other_clusters
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, perform
from odradek.cli.node.security_folder import current_secret, read_secret, retired_ids
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.toolkit.tracing.calls import BrokerCredentials

COLUMNS: Final = ("broker", "address", "uses", "accepts", "next_step")
# Shown only if a standby shares the secret.
STANDBY_COLUMN: Final = "standby"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_data_argument(parser)
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    with opened_folder(options) as folder:
        connect_as_node(options, folder)
        current_id = current_secret(folder).id
        next_ids = [read_secret(folder.next_secret).id] if path_exists(folder.next_secret) else []
        old_ids = retired_ids(folder) | ({read_secret(folder.previous_secret).id} if path_exists(folder.previous_secret) else set())

    async def report(admin: AdminClient) -> Report:
        found = await broker_secrets(admin)
        failures = [
            CommandFailed(f"broker {node_id} {accepted_id}") for node_id, accepted_id in found.items() if isinstance(accepted_id, str)
        ]
        brokers = {node_id: accepted_id for node_id, accepted_id in found.items() if not isinstance(accepted_id, str)}
        peers = await other_clusters(admin, brokers, {current_id, *next_ids, *old_ids})
        failures += [CommandFailed(f"standby {cluster_id} has not reported its secrets") for cluster_id in peers.silent_ids]
        # The rotation may have started on another machine.
        others = [
            accepted_id
            for broker in brokers.values()
            for accepted_id in broker.accepted_secrets
            if accepted_id != current_id and accepted_id not in old_ids
        ]
        newest_id = (*next_ids, *others, current_id)[0]
        rows = []
        for node_id, broker in brokers.items():
            address = str(known.address) if (known := admin.broker(node_id)) else None
            cells = node_id, address, broker.used_secret, broker.accepted_secrets, _next_step(broker, newest_id)
            rows.append(dict(zip(COLUMNS, cells, strict=True)))
        for (cluster_id, node_id), reported in peers.standby_brokers.items():
            if isinstance(reported, str):
                failures.append(CommandFailed(f"broker {node_id} of standby {cluster_id} {reported}"))
            else:
                cells = node_id, None, reported.used_secret, reported.accepted_secrets, _next_step(reported, newest_id)
                rows.append({**dict(zip(COLUMNS, cells, strict=True)), STANDBY_COLUMN: cluster_id})
        if not peers.standby_brokers:
            return Report(lines_of(options.output, COLUMNS, rows), failures)
        return Report(lines_of(options.output, (*COLUMNS, STANDBY_COLUMN), [{STANDBY_COLUMN: None, **row} for row in rows]), failures)

    return perform(options, report)


def _next_step(broker: BrokerCredentials, newest_id: str) -> str | None:
    has_two = len(broker.accepted_secrets) > 1
    if newest_id not in broker.accepted_secrets:
        return "cancel or retire" if has_two else "add"
    if broker.used_secret != newest_id:
        return "restart" if broker.accepted_secrets[0] == newest_id else "use"
    return "retire" if has_two else None
