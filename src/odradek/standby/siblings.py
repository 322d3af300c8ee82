"""Decides what a cluster does when a *sibling*, another standby of the same primary, has been promoted.

Suppose `west` and `north` both follow `east`, and `west` is promoted. If `north` did nothing, it would keep a current copy of a cluster
that no application uses. So each standby tells its primary its addresses, learns its siblings from the snapshots, and checks their roles.
`north` follows `west` once `east` has stopped its writes or no longer responds. While `east` still accepts writes, `north` keeps following
it, and warns that it does not protect `west`. If `north` is promoted too, both report two primaries.
"""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.broker.listeners import SecurityProtocol
from odradek.config.broker.standby_link import StandbyLink
from odradek.controller.standby_commands import StandbyCommands
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_state import OtherPrimary, standby_state
from odradek.protocol import standby
from odradek.protocol.standby import Json
from odradek.standby.snapshot import Snapshot

SERVERS_MAX: Final = 10


def own_servers(image: MetadataImage, link: StandbyLink) -> str:
    """The addresses at which a sibling can reach this cluster. It probably uses the same security protocol as `link`."""
    protocol = link.settings.get("security.protocol", "PLAINTEXT").upper()
    endpoints = [endpoint for _, broker in sorted(image.cluster.brokers.items()) for endpoint in broker.listeners.values() if endpoint.host]
    matching = [endpoint for endpoint in endpoints if SecurityProtocol(endpoint.security_protocol).name == protocol]
    return ",".join(f"{endpoint.host}:{endpoint.port}" for endpoint in (matching or endpoints)[:SERVERS_MAX])


def address_records(image: MetadataImage, snapshot: Snapshot) -> list[MetadataRecord]:
    """Store the siblings that a snapshot names. A restored primary knows only those of its backup."""
    is_same_history = snapshot.generation == standby_state(image).peer_generation
    return list(stored.value_changes(image, stored.SIBLING, snapshot.siblings)) if is_same_history else []


def is_promoted_sibling(image: MetadataImage, fork: Json) -> bool:
    """Whether the cluster that has answered FORK was promoted from the history that this one follows, or was itself promoted from."""
    state = standby_state(image)
    is_standby = state.role == stored.STANDBY
    history = (state.peer_id, state.peer_generation) if is_standby else (state.predecessor_id, state.predecessor_generation)
    return (fork["predecessor_id"], fork["predecessor_generation"]) == history


def following_records(image: MetadataImage, cluster_id: str, link: StandbyLink, fork: Json, now_ms: int) -> list[MetadataRecord]:
    """The records of a rejoin to a promoted sibling. Raises RequestRefused if this standby cannot follow it now."""
    if standby_state(image).is_saving:
        raise RequestRefused(ErrorCode.POLICY_VIOLATION, "This standby is still saving the records of an earlier rejoin.")
    command = {"op": standby.FOLLOW, "servers": link.servers, "settings": link.settings, "primary": fork}
    return StandbyCommands(image=image, cluster_id=cluster_id, now_ms=now_ms).decide(command)


def sighting_records(image: MetadataImage, sibling_id: str, now_ms: int, *, accepts_writes: bool) -> list[MetadataRecord]:
    """Store whether a sibling accepts writes."""
    other = OtherPrimary(sibling_id, now_ms, is_successor=False, is_sibling=True)
    if accepts_writes:
        return [other.record()] if sibling_id in stored.values_under(image, stored.SIBLING) else []
    is_stored = any(known.cluster_id == sibling_id and known.is_sibling for known in stored.other_primaries(image, now_ms))
    return [stored.other_primary_removal(sibling_id)] if is_stored else []


def successor_problem(successor_id: str, reason: str) -> str:
    """The problem of a standby whose primary has stopped for a sibling. `reason` is why it does not follow that one yet."""
    return (
        f"the primary has stopped its writes for cluster {successor_id}, which this standby does not protect: {reason}. "
        "If that cluster is the primary now, run `odradek standby rejoin` here with its context"
    )
