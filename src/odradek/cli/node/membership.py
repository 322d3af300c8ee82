"""Decides whether `odradek up` starts a standalone node or a member of a cluster, and keeps the settings that a member got when it joined.

`--join` fetches these settings once. They are stored in `joined.properties` in the data directory, so that a later `odradek up` starts
the same member. `admission` decides for a node that has to contact its cluster first.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.errors import Misuse
from odradek.base.path_checks import path_exists
from odradek.base.quick_dataclass import dataclass
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.machine_addresses import is_this_machine
from odradek.cli.node.member_file import keep_member_file, read_member_file
from odradek.cli.node.properties import read_properties_file, up_properties
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, NODE_ID
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.client_listener import PORT_DEFAULT

if TYPE_CHECKING:
    from odradek.client.connection.core.address import Address

JOINED_PROPERTIES: Final = "joined.properties"


@dataclass(frozen=True, slots=True)
class Membership:
    """The settings that the node in `directory` got from its cluster; empty for a standalone node. `cluster_id` is set while it joins."""

    directory: Path
    properties: Mapping[str, str]
    cluster_id: str | None = None
    # Releases the node id that was reserved for this node, if one was.
    release: Callable[[], None] | None = None
    # Prepares the cluster for a new node, given the node's settings.
    prepare: Callable[[Settings], None] | None = None
    # The controller addresses that follow from `--join`, if the cluster is down. It may have moved there.
    listed_controllers: Sequence[str] = ()

    def with_listed_controllers(self, properties: Mapping[str, str]) -> dict[str, str]:
        """`properties` with the listed controllers as further bootstrap servers, among which the voters then find each other."""
        if not self.listed_controllers:
            return dict(properties)
        stored = [server.strip() for server in properties.get(CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name, "").split(",")]
        servers = dict.fromkeys(filter(None, [*self.listed_controllers, *stored]))
        return {**properties, CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name: ",".join(servers)}

    @contextmanager
    def released_on_failure(self) -> Iterator[None]:
        """Release the reserved node id if the block, which ends with formatting the directory, fails."""
        try:
            yield
        except BaseException:
            if self.release is not None:
                self.release()
            raise

    def remember(self) -> None:
        """Store the settings durably in the data directory, which has been formatted by now."""
        lines = (f"{name}={value}\n" for name, value in self.properties.items())
        path = self.directory / JOINED_PROPERTIES
        try:
            RealFileSystem().replace(str(path), "".join(lines).encode(), sync=True)
        except OSError:
            # A member must also start on a full disk. Its earlier settings still lead to the cluster.
            if not path_exists(path):
                raise


def membership_of(options: argparse.Namespace, file: Mapping[str, str], assignments: Mapping[str, str]) -> Membership:
    """The membership of the node that the options of `odradek up` describe.

    Raises:
        CommandFailed: the cluster cannot be joined.
    """
    planned = up_properties(host=options.host, port=options.port, data=options.data, file=file, assignments=assignments, is_alone=False)
    directory = directory_of(planned)
    known = read_member_file(directory)
    if options.join is None and (known is None or _is_formatted(planned)):
        return stored_membership(directory)
    # Loads a client, which a node that starts alone does not need.
    from odradek.cli.node.admission import admit

    (membership,) = admit(options, directory, [planned], known, {**file, **assignments}.get(NODE_ID.name))
    return membership


def stored_membership(directory: Path) -> Membership:
    kept = directory / JOINED_PROPERTIES
    return Membership(directory, read_properties_file(kept).properties if path_exists(kept) else {})


def directory_of(properties: Mapping[str, str]) -> Path:
    """A node's first log directory."""
    return _directories_of(properties)[0]


def _directories_of(properties: Mapping[str, str]) -> list[Path]:
    return [Path(text.strip()) for text in (properties.get("log.dirs") or properties["log.dir"]).split(",")]


def _is_formatted(properties: Mapping[str, str]) -> bool:
    return any(os.path.exists(directory / META_PROPERTIES) for directory in _directories_of(properties))


def start_member_tasks(data: Path, settings: Settings, report: ReadyReport, *, seeks_vote: bool) -> None:
    """Start the background work of a single node that has become ready. It runs in the node's process, because a supervisor forks."""
    keep_member_file(data, settings, [report.node_id], report)
    if seeks_vote:
        from odradek.cli.node.quorum_growth import grow_quorum_beside
        from odradek.cli.node.up_companions import bootstrap_of

        grow_quorum_beside(settings, bootstrap_of(settings, report.client_addresses))


def choose_host(options: argparse.Namespace, *, has_own_listeners: bool) -> None:
    """With `--join`, default `--host` to this machine's entry in the list.

    Raises:
        CommandFailed: the other nodes could not reach this one.
    """
    if options.host is None and not has_own_listeners and len(options.join) > 1:
        port = PORT_DEFAULT if options.port is None else options.port
        own_hosts = [address.host for address in options.join if address.port == port and is_this_machine(address.host)]
        if len(own_hosts) == 1:
            options.host = own_hosts[0]
    check_reachable(options.host, options.join, has_own_listeners=has_own_listeners)


def check_reachable(host: str | None, peers: Sequence[Address], *, has_own_listeners: bool) -> None:
    """Raises CommandFailed if `peers` could not reach a node with this `--host`."""
    # With a wildcard, the controller listens on loopback unless the settings have their own controller listener.
    is_unreachable = host is None or (host in WILDCARD_HOSTS and not has_own_listeners)
    if is_unreachable and not all(is_loopback(address.host) for address in peers):
        raise CommandFailed(
            "the other nodes must be able to reach this one",
            help_line="add --host NAME, a host name or address that they can reach; 0.0.0.0 is not one",
            code=ExitCode.WRONG_USAGE,
        )


def cluster_addresses(text: str) -> Sequence[Address]:
    """Parse the argument of `--join`, for argparse.

    Raises:
        argparse.ArgumentTypeError: the list is empty, or an address is malformed.
    """
    from odradek.client.connection.core.address import parse_addresses

    try:
        return parse_addresses(text)
    except Misuse as error:
        raise argparse.ArgumentTypeError(str(error)) from error
