"""Runs a node in the foreground, for `up` and `start`.

The order of the steps gives the clearest errors: set up logging, validate all settings, check that the ports are free, then run the node.
"""

from __future__ import annotations

import argparse
import errno
import logging
import socket
import sys
from collections.abc import Callable, Container, Iterable, Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.importing import without_collector
from odradek.base.interpreted import interpreted_notice
from odradek.base.structured_log import LEVEL_BY_NAME, ROOT_LOGGER_NAME, LogFormat, configure, set_level
from odradek.broker.loopback import hosts_to_bind
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.location import recording_location
from odradek.cli.node.properties import port_number
from odradek.cli.output.recovery_line import RecoveryLine
from odradek.cli.output.terminal import terminal_columns
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS, Endpoint, listeners
from odradek.config.broker.settings_file import start_notice
from odradek.config.settings import Settings
from odradek.net.port_overlap import reject_overlap
from odradek.supervisor.ready_output import end_line, print_line

log = logging.getLogger("odradek.cli")

# The metrics have the names of all topics and groups, so only this machine can read them by default.
METRICS_HOST_DEFAULT: Final = "127.0.0.1"
METRICS_SETTING: Final = "odradek.metrics.listener"


def add_log_arguments(parser: argparse.ArgumentParser, *, level_default: str) -> None:
    """The logging options of a command that runs a node."""
    parser.add_argument("--log-format", choices=[form.value for form in LogFormat], default=LogFormat.HUMAN.value, help="default: human")
    parser.add_argument(
        "--log-level",
        action="append",
        default=[],
        metavar="[LOGGER=]LEVEL",
        help=f"TRACE to FATAL, or odradek.net=DEBUG; default: {level_default}",
    )
    parser.set_defaults(log_level_default=level_default)


def log_options(options: argparse.Namespace) -> argparse.Namespace:
    """The options that `start_logging` reads. Unlike the others, they can be passed to another process."""
    return argparse.Namespace(log_format=options.log_format, log_level=options.log_level, log_level_default=options.log_level_default)


def start_logging(options: argparse.Namespace) -> None:
    """Configure logging to stderr from the options.

    Raises:
        CommandFailed: a log level is unknown.
    """
    level_by_logger = {ROOT_LOGGER_NAME: str(options.log_level_default), **_levels(options.log_level)}
    configure(sys.stderr, LogFormat(options.log_format), level_by_logger.pop(ROOT_LOGGER_NAME))
    for name, level in level_by_logger.items():
        set_level(name, level)


def check_start(settings: Settings, *, chosen: Container[str] = ()) -> None:
    """Log the settings that have no effect, and check that the ports are free. `chosen` names the settings that the command set itself.

    Raises:
        CommandFailed: a port is in use.
    """
    notice = start_notice(settings, chosen)
    if notice is not None:
        log.warning(notice)
    refuse_ports_in_use(listeners(settings))
    warn_if_interpreted()


def warn_if_interpreted() -> None:
    """pip hides the build's output, so this is where a user learns that the install did not compile."""
    if notice := interpreted_notice():
        log.warning(notice)


def add_metrics_argument(parser: argparse.ArgumentParser) -> None:
    """The metrics option of a command that runs a node."""
    parser.add_argument(
        "--metrics-port",
        type=metrics_address,
        metavar="[HOST:]PORT",
        help=f"serve Prometheus metrics; default host: {METRICS_HOST_DEFAULT}",
    )


def metrics_address(text: str) -> MetricsAddress:
    """Parse the argument of `--metrics-port`, for argparse.

    Raises:
        argparse.ArgumentTypeError: it is neither a port nor host:port.
    """
    host, colon, port = text.rpartition(":")
    if colon and not host:
        raise argparse.ArgumentTypeError(f"{text!r} is not [HOST:]PORT")
    return MetricsAddress(host.strip("[]") or METRICS_HOST_DEFAULT, port_number(port))


def take_metrics_setting(properties: dict[str, str]) -> MetricsAddress | None:
    """Remove the metrics address from `properties` and return it, because it is not a Kafka setting.

    Raises:
        SettingError: the address is invalid.
    """
    text = properties.pop(METRICS_SETTING, "").strip()
    try:
        return metrics_address(text) if text else None
    except argparse.ArgumentTypeError as error:
        raise SettingError(f"Invalid value {text} for configuration {METRICS_SETTING}: {error}") from error


def run_node(
    settings: Settings,
    metrics: MetricsAddress | None = None,
    *,
    health: MetricsAddress | None = None,
    ready: Callable[[ReadyReport], None] | None = None,
) -> int:
    """Run a node until it is stopped, and return the exit code. `ready` replaces `print_ready`.

    Raises:
        StartRefused: the node cannot start.
        CommandFailed: it cannot serve the data that Apache Kafka left.
    """
    # Importing asyncio and the broker is slow, so it is deferred until the earlier checks have passed.
    with without_collector(is_for_good=True):
        from odradek.broker.main import serve
        from odradek.cli.node.takeover import check_first_takeover

    check_first_takeover(settings)
    line = RecoveryLine(sys.stderr, terminal_columns()) if sys.stderr.isatty() else None
    try:
        return serve(
            settings,
            ready=recording_location(settings, ready or print_ready),
            on_recovery=None if line is None else line.show,
            on_interrupt=None if line is None else end_line,
            metrics=metrics,
            health=health,
        )
    finally:
        if line is not None:
            line.clear()


def refuse_ports_in_use(endpoints: Iterable[Endpoint]) -> None:
    """Probe every port before any file is changed, and name the process that uses one.

    The node's own bind can still fail if another process takes the port first. That error does not name the process.

    Raises:
        CommandFailed: a port is in use, or an address is not this machine's.
    """
    for endpoint in endpoints:
        if _bind_error(hosts_to_bind(endpoint.host)[0], 0) == errno.EADDRNOTAVAIL:
            raise CommandFailed(
                f"cannot listen on port {endpoint.port} for listener {endpoint.name}: {endpoint.host} is not an address of this machine",
                help_line="correct `--host` or `listeners`; a forwarded address belongs in `--advertise` or `advertised.listeners`",
            )
        if not is_port_in_use(endpoint.host, endpoint.port):
            continue
        from odradek.cli.node.port_owner import owner_of

        owner = owner_of(endpoint.port)
        host = "every address" if endpoint.host in WILDCARD_HOSTS else endpoint.host
        raise CommandFailed(
            f"cannot listen on port {endpoint.port} of {host} for listener {endpoint.name}: "
            + (f"{owner} is using it" if owner is not None else "another process is using it"),
            help_line="stop it, or choose another port (`--port` of `odradek up`, `listeners` in a server.properties)",
        )


def print_ready(report: ReadyReport) -> None:
    """Print the ready line with the node's addresses."""
    print_line("".join(ready_line(report.client_addresses, report.log_directories, report.metrics_address)))


def ready_line(
    client_addresses: Iterable[str], log_directories: Iterable[str], metrics_address: str | None, internal_addresses: Iterable[str] = ()
) -> tuple[str, str]:
    """The two parts of the ready line: the node's addresses, and the remaining details."""
    addresses = ", ".join(client_addresses)
    metrics = "" if metrics_address is None else f"   metrics: {metrics_address}"
    # A dedicated controller has no client address.
    return (
        f"Odradek serves Kafka clients at {addresses}" if addresses else "Odradek runs a controller",
        f"   data: {', '.join(log_directories)}{internal_detail(internal_addresses)}{metrics}   stop: Ctrl-C",
    )


def internal_detail(internal_addresses: Iterable[str]) -> str:
    """The part of the ready line that only a node with `--advertise` has."""
    addresses = ",".join(internal_addresses)
    return f"   internal: {addresses}" if addresses else ""


def is_port_in_use(host: str, port: int) -> bool:
    """Whether another socket has the port on an address that a listener on `host` would bind."""
    return port != 0 and any(_bind_error(address, port) == errno.EADDRINUSE for address in hosts_to_bind(host))


def _bind_error(host: str, port: int) -> int | None:
    """Return the errno of a trial bind, or None if it succeeds."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        reject_overlap(host, port)
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            # As the node does: connections of an earlier node in TIME_WAIT do not count as "in use".
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((host, port))
    except OSError as error:
        return error.errno
    return None


def _levels(arguments: Iterable[str]) -> Mapping[str, str]:
    levels = {}
    for argument in arguments:
        name, _, level = argument.rpartition("=")
        if level.upper() not in LEVEL_BY_NAME:
            allowed = ", ".join(LEVEL_BY_NAME)
            raise CommandFailed(f"--log-level {argument}: unknown level {level!r}; choose from {allowed}", code=ExitCode.WRONG_USAGE)
        levels[name or ROOT_LOGGER_NAME] = level.upper()
    return levels
