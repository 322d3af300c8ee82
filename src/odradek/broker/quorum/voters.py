"""Derives voters from the settings: the voter set of a static quorum, and this node as a voter.

A dynamic quorum (kraft.version 1) stores its voters in the log. `controller.quorum.voters` applies only if the log has none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from odradek.base.identifiers import Uuid
from odradek.config.broker.listeners import Endpoint
from odradek.config.broker.node_settings import (
    CONTROLLER_LISTENER_NAMES,
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS,
    CONTROLLER_QUORUM_VOTERS,
    NODE_ID,
)
from odradek.config.broker.own_settings import CONTROLLER_ADDRESSES
from odradek.config.broker.quorum_addresses import parse_bootstrap_servers, parse_initial_controllers, parse_voters
from odradek.config.settings import Settings
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet

# That module loads asyncio, which the commands that only format a directory do not need.
if TYPE_CHECKING:
    from odradek.net.peer_client import Address


def static_voters(settings: Settings) -> VoterSet | None:
    """The voters of `controller.quorum.voters`; None when it is not set.

    Raises:
        SettingError: an entry is not of the form id@host:port.
    """
    addresses = parse_voters(settings[CONTROLLER_QUORUM_VOTERS])
    if not addresses:
        return None
    name = settings[CONTROLLER_LISTENER_NAMES][0]
    return VoterSet.of(
        Voter(key=VoterKey(node_id), endpoints=(VoterEndpoint(name, address.host, address.port),)) for node_id, address in addresses.items()
    )


def initial_voters(settings: Settings, text: str) -> VoterSet:
    """The initial voters of a new quorum, parsed from `--initial-controllers`.

    Raises:
        SettingError: an entry is not of the form id@host:port:directory.
    """
    name = settings[CONTROLLER_LISTENER_NAMES][0]
    return VoterSet.of(
        Voter(
            key=VoterKey(node_id, controller.directory_id),
            endpoints=(VoterEndpoint(name, controller.address.host, controller.address.port),),
        )
        for node_id, controller in parse_initial_controllers(text).items()
    )


def bootstrap_controllers(settings: Settings) -> tuple[VoterEndpoint, ...]:
    """The endpoints from `controller.quorum.bootstrap.servers`, used to discover the quorum while no voter is known."""
    name = settings[CONTROLLER_LISTENER_NAMES][0]
    addresses = parse_bootstrap_servers(settings[CONTROLLER_QUORUM_BOOTSTRAP_SERVERS])
    return tuple(VoterEndpoint(name, address.host, address.port) for address in addresses)


def known_addresses(settings: Settings) -> dict[int, Address]:
    """The addresses from `odradek.controller.addresses`, which override those controllers' own endpoints."""
    from odradek.net.peer_client import Address

    return {node_id: Address(where.host, where.port) for node_id, where in parse_voters(settings[CONTROLLER_ADDRESSES]).items()}


def controller_address(
    node_id: int, endpoints: Sequence[VoterEndpoint], listener_names: Sequence[str], known: Mapping[int, Address]
) -> Address:
    """Return a controller's address: its entry in `known`, else its first endpoint in `listener_names`, else its first endpoint."""
    from odradek.net.peer_client import Address

    if node_id in known:
        return known[node_id]
    end = next((end for end in endpoints if end.name in listener_names), endpoints[0])
    return Address(end.host, end.port)


def local_voter(settings: Settings, directory_id: Uuid, endpoints: Sequence[Endpoint]) -> Voter:
    """This node as a voter."""
    return Voter(
        key=VoterKey(settings[NODE_ID], directory_id),
        endpoints=tuple(VoterEndpoint(endpoint.name, endpoint.host, endpoint.port) for endpoint in endpoints),
    )
