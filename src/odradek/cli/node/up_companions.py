"""`odradek up --all`: runs a schema registry, a Connect worker, a SQL server, the console and the REST proxy alongside the nodes.

Each runs in a separate process, so that it does not delay producers and consumers. They start once the nodes are ready and stop before the
nodes do.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.advertise import has_advertised_listener, public_and_internal
from odradek.cli.node.companion_plan import plan_servers
from odradek.cli.node.location import recording_location
from odradek.cli.node.properties import read_properties_file
from odradek.cli.node.run import log_options, ready_line, start_logging
from odradek.cli.node.secured_node import how_clients_connect
from odradek.cli.node.security_folder import SecurityFolder
from odradek.cli.node.up_folder import FolderRun
from odradek.config.broker.listeners import broker_listeners
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.own_listener import own_address
from odradek.config.broker.precedence import log_directories
from odradek.config.settings import Settings
from odradek.supervisor.announcement import Announcement
from odradek.supervisor.cluster_run import ClusterRun, ServingNode
from odradek.supervisor.node_process import NodePlan
from odradek.supervisor.server_kinds import CONNECT, REGISTRY, SQL
from odradek.supervisor.servers import Companions, ServerBeside


def companions_of(options: argparse.Namespace, settings: Settings, logins: SecurityFolder | None, data: Path) -> Companions | None:
    """Return the servers that the options request next to a node with `settings`. `logins` is the folder of `--secure`.

    Raises:
        CommandFailed: the node restricts access, and the servers would not.
    """
    plans = plan_servers(options, settings, logins, data)
    servers = [ServerBeside(plan, str(data)) for plan in plans]
    backup = None
    if options.backup_to is not None:
        from odradek.cli.node.up_backup import backup_process

        backup = backup_process(options, settings, data)
    if options.apply is not None:
        urls = {plan.kind.name: plan.url for plan in plans if plan.kind in (REGISTRY, CONNECT, SQL)}
        # The administrator, and not the node, then owns the connectors and queries.
        login = own_client_settings(settings) if logins is None else read_properties_file(logins.properties).properties
        return Companions(servers, FolderRun(options, urls, dict(login)), backup)
    return Companions(servers, backup=backup) if servers or backup else None


def bootstrap_of(settings: Settings, client_addresses: Sequence[str]) -> str:
    """The bootstrap servers through which companions reach a node with these client addresses."""
    if not own_client_settings(settings) and not has_advertised_listener(settings):
        return ",".join(client_addresses)
    listeners = zip(broker_listeners(settings), client_addresses, strict=True)
    return own_address(settings, {endpoint.name: int(address.rpartition(":")[2]) for endpoint, address in listeners})


def run_with_companions(
    options: argparse.Namespace,
    settings: Settings,
    metrics: MetricsAddress | None,
    logins: SecurityFolder | None,
    on_ready: Callable[[ReadyReport], None],
) -> int:
    """Run one node and its companions until a signal stops them. Returns the exit code.

    `logins` is the folder of `--secure`. `on_ready` runs in the node's process.
    """
    node_id = settings[NODE_ID]
    companions = companions_of(options, settings, logins, Path(log_directories(settings)[0]))
    assert companions is not None, "the options enable them"

    def on_serving(nodes: Mapping[int, ServingNode]) -> None:
        node = nodes[node_id]
        public, internal = public_and_internal(settings, node.client_addresses)
        first, last = ready_line(public, log_directories(settings), node.metrics_address, internal)
        if logins is not None:
            last += f"\n{how_clients_connect(logins, public[0])}"
        announcement = Announcement((first, last), ", ".join(public), has_table=options.all)
        companions.start(bootstrap_of(settings, node.client_addresses), announcement)

    plan = NodePlan(settings, metrics, partial(start_logging, log_options(options)), recording_location(settings, on_ready))
    return ClusterRun({node_id: plan}, on_serving, companions).run()
