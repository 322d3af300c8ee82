"""`odradek up --nodes N`: runs a local cluster from one data folder, or with `--join` one machine's nodes of a larger cluster.

The settings, the folder's existing data and the ports are all checked before anything is written.
"""

from __future__ import annotations

import argparse
import logging
import os
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from odradek.base.errors import StartRefused
from odradek.base.path_checks import path_exists
from odradek.base.structured_log import LogFormat
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.advertise import public_and_internal, reject_certificate_names, with_advertised
from odradek.cli.node.cluster_folder import described_cluster, format_nodes, has_fixed_voters, refuse_other_data
from odradek.cli.node.companion_plan import registry_properties
from odradek.cli.node.exposure import exposure_notice, make_new_files_private, new_cluster_notice
from odradek.cli.node.growth_marker import growth_marker
from odradek.cli.node.local_cluster import cluster_properties
from odradek.cli.node.location import check_location, recording_location
from odradek.cli.node.log_lines import name_node_in_log
from odradek.cli.node.member_file import keep_member_file, read_member_file
from odradek.cli.node.properties import data_directory_default
from odradek.cli.node.run import internal_detail, log_options, refuse_ports_in_use, start_logging, take_metrics_setting, warn_if_interpreted
from odradek.cli.node.secured_node import how_clients_connect, is_secured, secured
from odradek.cli.node.security_folder import SecurityFolder
from odradek.cli.node.up_companions import bootstrap_of, companions_of
from odradek.cli.problems import CommandFailed, described
from odradek.config.broker.automatic_replication import FULL_REPLICATION_FACTOR
from odradek.config.broker.listeners import WILDCARD_HOSTS, listeners
from odradek.config.broker.settings_file import load_broker_settings, start_notice
from odradek.config.properties_file import PropertiesFile
from odradek.config.settings import Settings
from odradek.supervisor.announcement import Announcement
from odradek.supervisor.cluster_run import ClusterRun, ServingNode
from odradek.supervisor.node_defaults import SINGLE_NODE_PROPERTIES
from odradek.supervisor.node_process import NodePlan
from odradek.supervisor.ready_output import print_line
from odradek.supervisor.servers import Companions

log = logging.getLogger("odradek.cli")

# The default folder differs from a single node's, so that a user can have both.
FOLDER_SUFFIX = "-cluster"


@dataclass(frozen=True, slots=True)
class _Nodes:
    """The nodes to run, in the order of their ports. `prepare` and `on_ready` run in a node's process, and `settle` in the supervisor."""

    settings_by_node: Mapping[int, Settings]
    logins: SecurityFolder | None
    prepare: Callable[[int], None]
    on_ready: Callable[[ReadyReport], None]
    settle: Callable[[], None] = lambda: None


def run_cluster(options: argparse.Namespace, file: PropertiesFile, assignments: Mapping[str, str]) -> int:
    """Run `options.nodes` nodes until a signal stops them. Returns the exit code.

    Raises:
        CommandFailed: a check failed, and nothing was changed.
    """
    folder = cluster_data_folder(options.data)
    given = {**file.properties, **assignments}
    metrics = options.metrics_port or take_metrics_setting(given)
    found = described_cluster(folder)
    known = read_member_file(folder)
    is_member = options.join is not None or (known is not None if found is None else found.has_joined)
    nodes = (_member_nodes if is_member else _local_nodes)(options, file, given, folder)
    settings_by_node = nodes.settings_by_node
    # The settings of a local cluster have the addresses of all its nodes.
    check_location(list(settings_by_node.values()), is_moved=options.moved, is_cluster_named=options.join is not None or not is_member)
    if known is not None:
        from odradek.cli.node.peer_history import check_peer_history

        check_peer_history(known, options.join or (), list(settings_by_node.values()))
    plans = {}
    for position, (node_id, settings) in enumerate(settings_by_node.items()):
        on_ready = recording_location(settings, nodes.on_ready)
        plans[node_id] = NodePlan(settings, _metrics_of(metrics, position), partial(nodes.prepare, node_id), on_ready)
    first = next(iter(settings_by_node.values()))
    companions = companions_of(options, first, nodes.logins, folder)

    def on_serving(serving: Mapping[int, ServingNode]) -> None:
        nodes.settle()
        _say_serving(folder, settings_by_node, companions, nodes.logins, serving, has_table=options.all)

    return ClusterRun(plans, on_serving, companions).run()


def _local_nodes(options: argparse.Namespace, file: PropertiesFile, given: Mapping[str, str], folder: Path) -> _Nodes:
    properties = cluster_properties(
        options.nodes, host=options.host, port=options.port, data=folder, given=given, has_fixed_voters=has_fixed_voters(folder)
    )
    settings_by_node, logins = _checked_settings(options, file, given, folder, properties)
    before = described_cluster(folder)
    has_grown = before is not None and before.nodes_count < FULL_REPLICATION_FACTOR <= options.nodes
    _format(folder, settings_by_node)
    notice = new_cluster_notice(options.host)
    if before is None and notice is not None:
        log.warning(notice)
    if has_grown:
        growth_marker(settings_by_node[1]).touch()
    prepare = partial(_prepare, log_options(options), folder, settings_by_node)
    return _Nodes(settings_by_node, logins, prepare, partial(_on_local_node_ready, folder, settings_by_node))


def _member_nodes(options: argparse.Namespace, file: PropertiesFile, given: Mapping[str, str], folder: Path) -> _Nodes:
    # Loads the admin client, which a local cluster does not need.
    from odradek.cli.node.machine_nodes import await_machines, has_remote_peers, join_machine

    refuse_other_data(folder, options.nodes)
    if has_fixed_voters(folder):
        raise CommandFailed(f"{folder} has a cluster with static voters", help_line="start it without --join")
    is_new = described_cluster(folder) is None and read_member_file(folder) is None
    settings_by_node, logins = join_machine(options, folder, given, partial(_checked_settings, options, file, given, folder))
    if notice := exposure_notice(next(iter(settings_by_node.values()))):
        log.warning(notice)
    on_ready = partial(_on_member_ready, folder, settings_by_node, shares_vote=has_remote_peers(options, folder))
    settle = partial(await_machines, folder, options.join if is_new else ())
    return _Nodes(settings_by_node, logins, partial(_start_node_log, log_options(options)), on_ready, settle)


def _checked_settings(
    options: argparse.Namespace, file: PropertiesFile, given: Mapping[str, str], folder: Path, by_node: Mapping[int, Mapping[str, str]]
) -> tuple[dict[int, Settings], SecurityFolder | None]:
    """Complete each node's settings, and check them, the folder and the ports."""
    properties = {node_id: dict(own) for node_id, own in by_node.items()}
    first_id = next(iter(properties))
    logins: SecurityFolder | None = None
    if is_secured(properties[first_id], folder, is_asked=options.secure):
        for node_id, own in properties.items():
            properties[node_id], logins = secured(own, folder, options.host, options.advertise, options.certificate_name)
    else:
        reject_certificate_names(options)
    for position, (node_id, own) in enumerate(properties.items()):
        properties[node_id] = with_advertised(own, options.advertise, options.host, position)
    registry = registry_properties(options, given, logins)
    settings_by_node = {node_id: load_broker_settings(registry | own, file) for node_id, own in properties.items()}
    if options.standby_of is not None:
        from odradek.cli.node.up_standby import check_standby_security

        check_standby_security(settings_by_node[first_id])
    notice = start_notice(settings_by_node[first_id], SINGLE_NODE_PROPERTIES.keys() - given.keys())
    if notice is not None:
        log.warning(notice)
    if options.host in WILDCARD_HOSTS and options.advertise is None:
        log.warning("most nodes advertise localhost, which clients on other machines cannot reach: set --host NAME to this machine's name")
    refuse_other_data(folder, options.nodes)
    _refuse_ports_in_use(settings_by_node)
    warn_if_interpreted()
    make_new_files_private(settings_by_node[first_id])
    return settings_by_node, logins


def _on_local_node_ready(folder: Path, settings_by_node: Mapping[int, Settings], report: ReadyReport) -> None:
    if report.node_id != 1:
        return
    settings = settings_by_node[1]
    keep_member_file(folder, settings, settings_by_node.keys(), report)
    if len(settings_by_node) >= FULL_REPLICATION_FACTOR and path_exists(growth_marker(settings)):
        # Loads the admin client, which other starts do not need.
        from odradek.cli.node.quorum_growth import raise_replication_beside

        raise_replication_beside(settings, bootstrap_of(settings, report.client_addresses))


def _on_member_ready(folder: Path, settings_by_node: Mapping[int, Settings], report: ReadyReport, *, shares_vote: bool) -> None:
    from odradek.cli.node.quorum_growth import grow_quorum_beside

    settings = settings_by_node[report.node_id]
    if report.node_id == max(settings_by_node):
        keep_member_file(folder, settings, settings_by_node.keys(), report)
    grow_quorum_beside(settings, bootstrap_of(settings, report.client_addresses), settings_by_node.keys() if shares_vote else ())


def cluster_data_folder(data: Path | None) -> Path:
    if data is not None:
        return data.absolute()
    single = data_directory_default(os.environ)
    return single.with_name(single.name + FOLDER_SUFFIX)


def _refuse_ports_in_use(settings_by_node: Mapping[int, Settings]) -> None:
    for node_id, settings in settings_by_node.items():
        try:
            refuse_ports_in_use(listeners(settings))
        except CommandFailed as failure:
            first, *_, last = map(listeners, settings_by_node.values())
            rows = " and ".join(f"{low.port} to {high.port}" for low, high in zip(first, last, strict=True))
            raise CommandFailed(
                f"node {node_id} {failure.what}", help_line=f"stop it, or choose other ports with --port: the nodes need {rows}"
            ) from failure


def _metrics_of(first: MetricsAddress | None, position: int) -> MetricsAddress | None:
    """The metrics ports are consecutive, like the client ports."""
    return first if first is None or first.port == 0 else replace(first, port=first.port + position)


def _format(folder: Path, settings_by_node: Mapping[int, Settings], only: Collection[int] | None = None) -> None:
    for node_id in format_nodes(folder, settings_by_node, only):
        log.warning(
            f"node {node_id} has lost its data: it starts empty and replicates from the other nodes",
            extra={"help": "keep the other nodes up until `odradek cluster status` shows that it has caught up"},
        )


def _prepare(options: argparse.Namespace, folder: Path, settings_by_node: Mapping[int, Settings], node_id: int) -> None:
    """Runs before every start of a node, because its directory can also be lost while the cluster runs."""
    try:
        _format(folder, settings_by_node, (node_id,))
    except CommandFailed as failure:
        raise StartRefused(described(failure.what, failure.why, failure.help_line).removeprefix("error: ")) from failure
    _start_node_log(options, node_id)


def _start_node_log(options: argparse.Namespace, node_id: int) -> None:
    start_logging(options)
    name_node_in_log(node_id, LogFormat(options.log_format))


def _say_serving(
    folder: Path,
    settings_by_node: Mapping[int, Settings],
    companions: Companions | None,
    logins: SecurityFolder | None,
    nodes: Mapping[int, ServingNode],
    *,
    has_table: bool,
) -> None:
    divided = [public_and_internal(settings_by_node[node_id], node.client_addresses) for node_id, node in nodes.items()]
    addresses = ",".join(address for public, _ in divided for address in public)
    metrics = ", ".join(node.metrics_address for node in nodes.values() if node.metrics_address is not None)
    shown = internal_detail(address for _, internal in divided for address in internal)
    shown += f"   metrics: {metrics}" if metrics else ""
    connecting = "" if logins is None else f"\n{how_clients_connect(logins, addresses)}"
    line = (f"Odradek serves Kafka clients at {addresses}", f"   nodes: {len(nodes)}   data: {folder}{shown}   stop: Ctrl-C{connecting}")
    if companions is None:
        print_line("".join(line))
    else:
        bootstrap = ",".join(bootstrap_of(settings_by_node[node_id], node.client_addresses) for node_id, node in nodes.items())
        companions.start(bootstrap, Announcement(line, addresses, has_table=has_table))
