"""Decides how a machine with `--join` or a member file starts: it joins its cluster, starts from its own data, or creates the cluster.

The machine's own data outranks its member file, which outranks whatever responds at the addresses of `--join`.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

from odradek.base.path_checks import path_exists
from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.cli.node.advertise import has_advertised_listener, with_advertised
from odradek.cli.node.cluster_search import ClusterUnreachable, FoundCluster, find_active_cluster, find_cluster
from odradek.cli.node.founding import await_cluster, internal_addresses, listening_nodes
from odradek.cli.node.joining import abandon, check_no_sole_replicas, is_same_address, join, member_properties, prepare
from odradek.cli.node.member_file import KnownCluster, member_file_of
from odradek.cli.node.membership import Membership, check_reachable, directory_of, stored_membership
from odradek.cli.node.run import refuse_ports_in_use
from odradek.cli.node.secured_node import check_folder_of_member, is_secured, secured
from odradek.cli.node.security_folder import import_secret, security_folder_of
from odradek.cli.problems import CommandFailed
from odradek.client.connection.core.address import Address
from odradek.config.broker.listeners import WILDCARD_HOSTS, Endpoint, broker_listeners, controller_listeners, listeners
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_VOTERS, NODE_ID
from odradek.config.broker.own_listener import own_listener
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.node_defaults import controller_port

log = logging.getLogger("odradek.cli")


def admit(
    options: argparse.Namespace, data: Path, planned: Sequence[Mapping[str, str]], known: KnownCluster | None, chosen_id: str | None = None
) -> list[Membership]:
    """The membership of each node of the machine with the directory `data`. `planned` has their settings without security.

    A node whose directory is empty gets an empty membership only if this machine is to create the cluster.

    Raises:
        CommandFailed: the machine cannot join its cluster, and cannot start without it.
    """
    stored = [stored_membership(directory_of(properties)) for properties in planned]
    identities = [read_meta_properties(RealFileSystem(), str(membership.directory)) for membership in stored]
    stored_id = next((identity.cluster_id for identity in identities if identity is not None), None)
    cluster_id = stored_id or (None if known is None else known.cluster_id)
    listed: Sequence[Address] = options.join or ()
    is_new = cluster_id is None
    settings = _with_security(options, data, planned, is_new=is_new)
    login = own_client_settings(settings[0])
    own = _own_entry(listed, settings[0])
    is_member = any(membership.properties for membership in stored) or (known is not None and known.cluster_id == stored_id)
    peers = [] if known is None else known.addresses()
    if not listed:
        check_reachable(options.host, peers, has_own_listeners=False)
    others = [address for address in listed if address != own]
    has_internal_ports = options.advertise is not None
    if has_internal_ports:
        others = asyncio.run(internal_addresses(others))
    contacts = [address for address in dict.fromkeys([*others, *peers]) if address != own]
    try:
        if is_new and own is not None:
            refuse_ports_in_use(endpoint for node in settings for endpoint in listeners(node))
            found = asyncio.run(await_cluster(listed, own, login, bound=_bound_address(settings[0]), has_internal_ports=has_internal_ports))
            if found is None:
                return stored
        elif is_member and None not in identities:
            found = asyncio.run(find_active_cluster(contacts, login, cluster_id))
        else:
            found = asyncio.run(find_cluster(contacts, login, cluster_id))
        # For a standalone node with other data, `join` has the better message.
        if cluster_id not in (None, found.cluster_id) and (is_member or stored_id is None):
            raise ClusterUnreachable(found.addresses, f"it is another cluster, {found.cluster_id}")
        return _join_all(
            options, found, login, dict(zip((membership.directory for membership in stored), settings, strict=True)), chosen_id
        )
    except ClusterUnreachable as failure:
        empty = [membership.directory for membership, identity in zip(stored, identities, strict=True) if identity is None]
        if cluster_id is not None and empty:
            raise _empty_member(empty[0], data, cluster_id, failure) from failure
        if empty or not (is_member or own is not None):
            raise
        # After an outage of the whole cluster, no broker serves until a majority of the voters has started.
        if contacts:
            log.warning(
                "starting before the rest of the cluster",
                extra={"reason": failure.what, "help": "this is expected when the whole cluster restarts or moves"},
            )
        controllers = _listed_controllers(listed, settings)
        return [replace(membership, listed_controllers=controllers) for membership in stored]


def _listed_controllers(listed: Sequence[Address], settings: Sequence[Settings]) -> list[str]:
    """The controller addresses of the listed machines, assuming that they have as many nodes as this one, and the default ports."""
    if settings[0][CONTROLLER_QUORUM_VOTERS] or _client_listener(settings[0]) is None:
        return []
    positions = range(len(settings))
    return [str(Address(host, controller_port(port + position))) for host, port in listed for position in positions]


def _empty_member(directory: Path, data: Path, cluster_id: str, failure: CommandFailed) -> CommandFailed:
    return CommandFailed(
        f"{directory} is empty, but this machine belongs to cluster {cluster_id}",
        why=failure.what,
        help_line=f"mount the data disk, or start the other machines; if most are lost, run `odradek cluster rebuild` on a survivor. "
        f"To leave that cluster, delete {member_file_of(data)}",
    )


def _with_security(options: argparse.Namespace, data: Path, planned: Sequence[Mapping[str, str]], *, is_new: bool) -> list[Settings]:
    """Import the cluster's secret if there is one, and return the settings of each node."""
    creates_secret = is_new and options.secure and _may_create_secret(options, planned[0])
    if options.secret is not None and not creates_secret:
        import_secret(security_folder_of(data), options.secret)
    if is_secured(planned[0], data, is_asked=options.secure):
        if not creates_secret:
            check_folder_of_member(data)
        planned = [secured(properties, data, options.host, options.advertise, options.certificate_name)[0] for properties in planned]
    return [_load(options, properties, position) for position, properties in enumerate(planned)]


def _load(options: argparse.Namespace, properties: Mapping[str, str], position: int = 0) -> Settings:
    return load_broker_settings(with_advertised(properties, options.advertise, options.host, position))


def _may_create_secret(options: argparse.Namespace, planned: Mapping[str, str]) -> bool:
    """The first machine of a new cluster creates the secret that the others get. If one of them serves, the cluster is not new."""
    if options.secret is not None and path_exists(options.secret):
        return False
    first, *others = options.join
    return _own_entry(options.join, _load(options, planned)) == first and not asyncio.run(listening_nodes(others))


def _own_entry(listed: Sequence[Address], settings: Settings) -> Address | None:
    """This machine's entry in a list of several machines. It can be an advertised address, or one at which the node listens."""
    if len(listed) < 2:
        return None
    endpoints = broker_listeners(settings)
    own = [Address(endpoint.host, endpoint.port) for endpoint in (*registered_endpoints(settings, endpoints, {}), *endpoints)]
    own = [address for address in own if address.host not in WILDCARD_HOSTS]
    return next((entry for address in own for entry in listed if is_same_address(entry, address)), None)


def _client_listener(settings: Settings) -> Endpoint | None:
    """The listener from whose port the controller port is derived, or None if the user has chosen another controller port."""
    controller_ports = [endpoint.port for endpoint in controller_listeners(settings)]
    return next((endpoint for endpoint in broker_listeners(settings) if controller_port(endpoint.port) in controller_ports), None)


def _bound_address(settings: Settings) -> Address | None:
    """The address of the client listener, unless it is on all interfaces."""
    listener = _client_listener(settings)
    if listener is None or listener.host in WILDCARD_HOSTS:
        return None
    return Address(listener.host, listener.port)


def _addresses_of(settings: Settings) -> list[Address]:
    """The addresses that a predecessor of the node would have registered for other brokers. A mere controller has none."""
    endpoints = registered_endpoints(settings, broker_listeners(settings), {})
    if not endpoints:
        return []
    endpoint = own_listener(settings, endpoints)
    addresses = [Address(endpoint.host, endpoint.port)]
    if has_advertised_listener(settings) and (client_address := _bound_address(settings)) is not None:
        # The predecessor may have run without `--advertise`.
        addresses.append(client_address)
    return addresses


def _join_all(
    options: argparse.Namespace, found: FoundCluster, login: Mapping[str, str], nodes: Mapping[Path, Settings], chosen_id: str | None
) -> list[Membership]:
    chosen = {} if chosen_id is None else {NODE_ID.name: chosen_id}
    memberships = []
    replaced_ids = []
    with ExitStack() as claims:
        for directory, settings in nodes.items():
            invited = join(found.addresses, directory, login, needs_id=not chosen, own=_addresses_of(settings))
            membership = Membership(directory, member_properties(invited) | chosen, invited.cluster_id)
            if invited.is_claimed:
                release = partial(abandon, found.addresses, login, invited.node_id)
                membership = replace(membership, release=release, prepare=partial(prepare, found.addresses, login))
                claims.enter_context(membership.released_on_failure())
            if invited.is_replacement:
                # A free port shows that the node which had this address is no longer running.
                refuse_ports_in_use(listeners(settings))
                replaced_ids.append(invited.node_id)
            memberships.append(membership)
        if replaced_ids and not options.accept_data_loss:
            check_no_sole_replicas(found.addresses, login, replaced_ids)
    for node_id in replaced_ids:
        log.warning(
            f"node {node_id} has lost its data: it starts empty and replicates from the other nodes",
            extra={"help": "keep the other nodes up until `odradek cluster status` shows that it has caught up"},
        )
    return memberships
