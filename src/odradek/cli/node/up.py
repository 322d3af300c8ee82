"""`odradek up`: starts a combined broker and controller without a configuration file, or a local cluster with `--nodes`.

A missing or empty directory is formatted as by `odradek storage format --standalone`, with a new cluster id. A formatted one is used
unchanged. `--config` and `--set` accept every Kafka setting. `up_cluster` implements `--nodes`, and `membership` implements `--join`.
"""

from __future__ import annotations

import argparse
import logging
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from odradek.broker.formatting import format_if_empty
from odradek.broker.ready_report import ReadyReport
from odradek.cli.common.assignments import add_variable_arguments, parse_assignments
from odradek.cli.common.durations import span_type
from odradek.cli.node.advertise import (
    advertise_notice,
    advertised_address,
    certificate_name,
    check_advertise,
    public_and_internal,
    reject_certificate_names,
    with_advertised,
)
from odradek.cli.node.cluster_folder import refuse_cluster
from odradek.cli.node.companion_choice import add_companion_arguments, check_companions, chosen_ports
from odradek.cli.node.exposure import exposure_notice, loopback_name_notice, make_new_files_private, new_cluster_notice
from odradek.cli.node.local_cluster import NODES_MAX, automatic_replication
from odradek.cli.node.location import add_moved_argument, check_location
from odradek.cli.node.member_file import read_member_file
from odradek.cli.node.membership import choose_host, cluster_addresses, directory_of, membership_of, start_member_tasks
from odradek.cli.node.properties import port_number, read_properties_file, up_properties
from odradek.cli.node.run import (
    add_log_arguments,
    add_metrics_argument,
    check_start,
    ready_line,
    run_node,
    start_logging,
    take_metrics_setting,
)
from odradek.cli.node.secured_node import how_clients_connect, is_secured, secured
from odradek.cli.node.security_folder import SecurityFolder
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, CONTROLLER_QUORUM_VOTERS, NODE_ID
from odradek.config.broker.precedence import log_directories
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.properties_file import PropertiesFile
from odradek.config.settings import Settings
from odradek.supervisor.client_listener import HOST_DEFAULT, PORT_DEFAULT
from odradek.supervisor.node_defaults import SINGLE_NODE_PROPERTIES
from odradek.supervisor.orphans import wait_for_orphans
from odradek.supervisor.ready_output import print_line

log = logging.getLogger("odradek.cli")

_CONTROLLER_SETTINGS: Final = frozenset({CONTROLLER_QUORUM_VOTERS.name, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name})


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--nodes", type=node_count, default=1, metavar="N", help="start N nodes on consecutive ports; default: 1")
    parser.add_argument("--join", type=cluster_addresses, metavar="HOST:PORT,...", help="join the cluster of these machines")
    add_moved_argument(parser)
    parser.add_argument("--standby-of", metavar="CONTEXT", help="run as a read-only standby of this cluster")
    parser.add_argument("--accept-data-loss", action="store_true", help="rejoin although unreplicated partitions are lost")
    parser.add_argument("--backup-to", metavar="URL", help="back up continuously to this folder or bucket")
    parser.add_argument(
        "--backup-window", type=span_type(unit=None), metavar="TIME", help="keep points this long; default: unchanged, or 7d"
    )
    parser.add_argument("--data", type=Path, metavar="DIR", help="data directory; default: ~/.local/share/odradek")
    parser.add_argument("--host", help=f"address to listen on, or 0.0.0.0; default: {HOST_DEFAULT}")
    parser.add_argument("--port", type=port_number, help=f"default: {PORT_DEFAULT}; 0 picks a free port")
    parser.add_argument(
        "--advertise", type=advertised_address, metavar="HOST[:PORT]", help="the address for clients, behind NAT or a port mapping"
    )
    parser.add_argument("--config", type=Path, metavar="FILE", help="a Kafka server.properties")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a Kafka setting; can be repeated")
    parser.add_argument("--secure", action="store_true", help="require TLS and SASL; prints how clients connect")
    parser.add_argument(
        "--certificate-name",
        type=certificate_name,
        action="append",
        default=[],
        metavar="HOST",
        help="with --secure: a further host name; repeatable",
    )
    parser.add_argument("--secret", type=Path, metavar="FILE", help="the cluster.secret of the cluster to join or follow")
    parser.add_argument("--apply", type=Path, metavar="DIR", help="apply this folder, and run the servers that it needs")
    add_variable_arguments(parser)
    add_companion_arguments(parser)
    add_metrics_argument(parser)
    add_log_arguments(parser, level_default="WARN")


def run(options: argparse.Namespace) -> int:
    start_logging(options)
    file = read_properties_file(options.config) if options.config is not None else PropertiesFile()
    assignments = parse_assignments(options.set, option="--set")
    if options.secret is not None and options.join is None and options.standby_of is None:
        raise CommandFailed("--secret applies only to --join and --standby-of", code=ExitCode.WRONG_USAGE)
    if options.join is not None:
        choose_host(options, has_own_listeners="listeners" in file.properties or "listeners" in assignments)
    check_advertise(options, {**file.properties, **assignments})
    _warn(loopback_name_notice(options.host))
    _warn(advertise_notice(options))
    if options.apply or options.var or options.var_file:
        from odradek.cli.node.up_folder import prepare_folder

        prepare_folder(options)
    directories = _data_directories(options, file, assignments)
    if options.backup_to is not None or options.backup_window is not None:
        from odradek.cli.node.up_backup import check_backup

        check_backup(options, [*directories, *_configured_directories({**file.properties, **assignments})])
    wait_for_orphans(directories)
    check_companions(options)
    if options.standby_of is not None:
        from odradek.cli.node.up_standby import standby_properties

        assignments = {**assignments, **standby_properties(options, {**file.properties, **assignments}, directories)}
    if options.nodes > 1:
        # This imports the broker before the checks, so that every forked node starts with it loaded.
        from odradek.cli.node.up_cluster import run_cluster

        return run_cluster(options, file, assignments)
    membership = membership_of(options, file.properties, assignments)
    with membership.released_on_failure():
        automatic = automatic_replication({**file.properties, **assignments}, is_alone=not membership.properties)
        given = {**automatic, **membership.properties, **file.properties}
        properties = up_properties(
            host=options.host, port=options.port, data=options.data, file=given, assignments=assignments, is_alone=not membership.properties
        )
        properties = membership.with_listed_controllers(properties)
        logins: SecurityFolder | None = None
        if is_secured(properties, membership.directory, is_asked=options.secure):
            properties, logins = secured(properties, membership.directory, options.host, options.advertise, options.certificate_name)
        else:
            reject_certificate_names(options)
        properties = with_advertised(properties, options.advertise, options.host)
        if chosen_ports(options):
            from odradek.cli.node.companion_plan import registry_properties

            properties = registry_properties(options, properties, logins) | properties
        metrics = take_metrics_setting(properties)
        settings = load_broker_settings(properties, file)
        if options.standby_of is not None:
            from odradek.cli.node.up_standby import check_standby_security

            check_standby_security(settings)
        check_start(settings, chosen=SINGLE_NODE_PROPERTIES.keys() - file.properties.keys() - assignments.keys())
        make_new_files_private(settings)
        notice = exposure_notice(settings)
        for path in log_directories(settings):
            refuse_cluster(Path(path))
        formatted_id = format_if_empty(settings, joined=membership.cluster_id)
    has_own_controllers = bool(_CONTROLLER_SETTINGS & {*file.properties, *assignments})
    check_location([settings], is_moved=options.moved, is_cluster_named=options.join is not None or has_own_controllers)
    if formatted_id is not None and membership.cluster_id is None and options.join is None:
        _warn(new_cluster_notice(options.host))
    if membership.cluster_id is not None:
        membership.remember()
    if membership.prepare is not None:
        membership.prepare(settings)
    known = read_member_file(membership.directory)
    if known is not None:
        from odradek.cli.node.peer_history import check_peer_history

        check_peer_history(known, options.join or (), [settings])
    # The first node of a cluster has no stored settings, but it too must get its vote back when it returns with an earlier disk.
    has_peers = known is not None or bool(membership.listed_controllers)
    is_first_node = has_peers and NODE_ID.name not in {**file.properties, **assignments}
    member_tasks = partial(start_member_tasks, membership.directory, settings, seeks_vote=bool(membership.properties) or is_first_node)
    if chosen_ports(options) or options.apply or options.backup_to:
        from odradek.cli.node.up_companions import run_with_companions

        _warn(notice)
        return run_with_companions(options, settings, options.metrics_port or metrics, logins, member_tasks)
    return run_node(settings, options.metrics_port or metrics, ready=partial(_say_ready, settings, logins, member_tasks, notice))


def _data_directories(options: argparse.Namespace, file: PropertiesFile, assignments: Mapping[str, str]) -> list[Path]:
    if options.nodes > 1:
        from odradek.cli.node.up_cluster import cluster_data_folder

        folder = cluster_data_folder(options.data)
        return [folder, *folder.glob("node-*")]
    planned = up_properties(
        host=options.host, port=options.port, data=options.data, file=file.properties, assignments=assignments, is_alone=False
    )
    return [directory_of(planned)]


def _configured_directories(properties: Mapping[str, str]) -> list[Path]:
    paths = ",".join(properties.get(name, "") for name in ("log.dirs", "log.dir", "metadata.log.dir"))
    return [Path(path.strip()) for path in paths.split(",") if path.strip()]


def _say_ready(
    settings: Settings, logins: SecurityFolder | None, member_tasks: Callable[[ReadyReport], None], notice: str | None, report: ReadyReport
) -> None:
    public, internal = public_and_internal(settings, report.client_addresses)
    print_line("".join(ready_line(public, report.log_directories, report.metrics_address, internal)))
    if logins is not None:
        print_line(how_clients_connect(logins, public[0]))
    member_tasks(report)
    _warn(notice)


def _warn(notice: str | None) -> None:
    if notice is not None:
        log.warning(notice)


def node_count(text: str) -> int:
    """Parse the argument of `--nodes`, for argparse.

    Raises:
        argparse.ArgumentTypeError: it is not a valid number of nodes.
    """
    if not text.isascii() or not text.isdecimal() or not 1 <= int(text) <= NODES_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of nodes from 1 to {NODES_MAX}")
    return int(text)
