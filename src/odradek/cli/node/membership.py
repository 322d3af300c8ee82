"""Decides whether `odradek up` starts a standalone node or a member of a cluster, and keeps the settings that a member got when it joined.

`--join` fetches these settings once. They are stored in `joined.properties` in the data directory, so that a later `odradek up` starts
the same member.
"""

from __future__ import annotations

import argparse
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.errors import Misuse
from odradek.base.quick_dataclass import dataclass
from odradek.cli.node.properties import read_properties_file, up_properties
from odradek.cli.node.secured_node import check_folder_of_member, is_secured, secured
from odradek.cli.node.security_folder import import_secret, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.storage.files.filesystem import RealFileSystem

if TYPE_CHECKING:
    from odradek.client.connection.core.address import Address

log = logging.getLogger("odradek.cli")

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
        RealFileSystem().replace(str(self.directory / JOINED_PROPERTIES), "".join(lines).encode(), sync=True)


def membership_of(options: argparse.Namespace, file: Mapping[str, str], assignments: Mapping[str, str]) -> Membership:
    """The membership of the node that the options of `odradek up` describe.

    Raises:
        CommandFailed: the cluster cannot be joined.
    """
    planned = up_properties(host=options.host, port=options.port, data=options.data, file=file, assignments=assignments, is_alone=False)
    directory = Path((planned.get("log.dirs") or planned["log.dir"]).split(",")[0])
    kept = directory / JOINED_PROPERTIES
    if options.join is None:
        return Membership(directory, read_properties_file(kept).properties if kept.exists() else {})
    # With a wildcard, the controller listens on loopback unless the settings have their own controller listener.
    has_own_listeners = "listeners" in file or "listeners" in assignments
    is_unreachable = options.host is None or (options.host in WILDCARD_HOSTS and not has_own_listeners)
    if is_unreachable and not all(is_loopback(address.host) for address in options.join):
        raise CommandFailed(
            "the other nodes must be able to reach this one",
            help_line="add --host NAME, a host name or address that they can reach; 0.0.0.0 is not one",
            code=ExitCode.WRONG_USAGE,
        )
    # Loads a client, which a node that starts alone does not need.
    from odradek.broker.authentication.own_clients import own_client_settings
    from odradek.cli.node.joining import ClusterUnreachable, abandon, join, member_properties, prepare

    if options.secret is not None:
        import_secret(security_folder_of(directory), options.secret)
    if is_secured(planned, directory, is_asked=options.secure):
        check_folder_of_member(directory)
        planned, _ = secured(planned, directory, options.host)
    login = own_client_settings(load_broker_settings(planned))
    # A node that replaces a lost one is given that node's id.
    chosen = {name: value for name, value in {**file, **assignments}.items() if name == NODE_ID.name}
    try:
        found = join(options.join, directory, login, needs_id=not chosen)
    except ClusterUnreachable as failure:
        if not kept.exists():
            raise
        # After an outage of the whole cluster, no broker serves until a majority of the voters has started.
        log.warning("starting with the stored addresses of the cluster", extra={"reason": failure.what})
        return Membership(directory, read_properties_file(kept).properties)
    membership = Membership(directory, member_properties(found) | chosen, found.cluster_id)
    if not found.is_claimed:
        return membership
    return replace(membership, release=partial(abandon, options.join, login, found.node_id), prepare=partial(prepare, options.join, login))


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
