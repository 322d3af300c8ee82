"""A cluster's role as a primary or a standby, stored in its metadata (docs/internals/standby.md).

Like the restore generation, the values are configs of a broker that cannot exist: ordinary records, which survive snapshots and which no
config request can read or change. A cluster that has never been a standby, or had one, stores nothing.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC, Uuid
from odradek.config.resource_type import ResourceType
from odradek.metadata.configs import ConfigResource
from odradek.metadata.image import MetadataImage
from odradek.metadata.restore_generation import generation_of
from odradek.metadata.standby_presence import STATE_BROKER
from odradek.protocol.internal_records.metadata import ConfigRecord

PRIMARY: Final = "primary"
STANDBY: Final = "standby"
PROMOTING: Final = "promoting"
# A former primary, which rejects writes because a standby has taken over or is about to.
STOPPED: Final = "stopped"

# What an operator has requested of a standby.
PLANNED: Final = "planned"
FORCED: Final = "forced"
CANCEL: Final = "cancel"

_STATE: Final = "state"
# How to reach the peer, as JSON with `servers` and the client's `settings`.
LINK: Final = "link"
POINT_MS: Final = "point.ms"
LAG_RECORDS: Final = "lag.records"
# Prefixes of keys: the SCRAM users and ACLs that the primary's do not replace, and the partitions to copy again.
LOCAL_USER: Final = "local.user."
LOCAL_ACL: Final = "local.acl."
CLEARING: Final = "clearing."
# The value of a LOCAL_USER key that is known not to come from a rejoin with 0.6.0.
CONFIRMED: Final = "confirmed"
# Prefixes of user names (`standby/separate_users.py`): a digest of the primary's password of each user that is not copied, and the users
# for which that has changed.
SEPARATE_USER: Final = "separate.user."
OUTDATED_USER: Final = "outdated.user."
# Prefixes of broker settings (`standby/inherited_defaults.py`). Only snapshots have DYNAMIC_DEFAULT.
INHERITED_DEFAULT: Final = "inherited.default."
FROZEN_DEFAULT: Final = "frozen.default."
DYNAMIC_DEFAULT: Final = "dynamic.default."
DEFAULTS_MARKED: Final = "defaults.marked"
LATER_POINT: Final = "later.point"
# The prefix of the partitions that had no leader to save their records before a promotion. Each replica saves its own.
UNSAVED: Final = "unsaved."
# The link over which a promoted cluster checks whether its predecessor accepts writes. It never stops that cluster.
PREDECESSOR_LINK: Final = "predecessor.link"
# The ids of the cluster secrets that this standby accepts, although its primary has retired them.
RETIRED_SECRETS: Final = "retired.secrets"
# Prefixes of cluster ids. The other clusters of this history that accept writes (`OtherPrimary`).
OTHER_PRIMARY: Final = "other.primary."
# The addresses of this primary's standbys.
STANDBY_SERVERS: Final = "standby.servers."
# The addresses of the other standbys of this cluster's primary, or of its predecessor (`standby/siblings.py`).
SIBLING: Final = "sibling."
# The prefix of the standbys whose promotion does not stop this cluster: an operator has removed them, or resumed the writes by force.
DISMISSED_STANDBY: Final = "dismissed.standby."
# The prefix of the standbys whose lease has expired, with its last renewal. They are reported until they rejoin or are removed.
LOST_STANDBY: Final = "lost.standby."
# A cluster stops reporting another primary after this long without contact.
OTHER_PRIMARY_MS_MAX: Final = 60_000
# `odradek up --join` reserves a node id with such a topic.
_NODE_ID_CLAIM: Final = "__odradek_joining_node_"


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyState:
    """The peer is a standby's primary, or a stopped cluster's successor."""

    role: str = PRIMARY
    peer_id: str = ""
    peer_generation: int = 0
    # The peer's brokers, in case the servers of the link are gone.
    peer_servers: str = ""
    # A digest of the link in the nodes' settings, so that a link that a command has set lasts until those settings change.
    configured_link: str = ""

    # This cluster's restore generation when it started to follow. A restored backup has another, and must not act as the original.
    restore_generation: int = 0
    # The id of the lease under which the primary keeps tombstones for this standby. Nothing is copied without one.
    lease_id: str = ""
    # Whether the stored offsets are a consistent point. Otherwise they only bound what readers see.
    has_point: bool = False
    # The logs may have records that the primary lacks. This lasts until the first point.
    is_rejoining: bool = False
    # The first step of a rejoin. The stored offsets are those at which the primary was promoted, and the records after them are saved.
    is_saving: bool = False
    # The compacted logs may have missed tombstones, and are copied again.
    must_clear: bool = False
    # This cluster was restored from a backup, or promoted too, after the fork, so all its logs are copied again.
    is_restored_after_fork: bool = False
    # The standby has halted because an earlier release has run it as a primary (`standby/foreign_records.py`).
    has_foreign_records: bool = False
    # Topics of the point that the primary has since deleted and created again. A promotion finds them empty.
    emptied_topics: tuple[str, ...] = ()
    # Topics whose records in the point a full standby has deleted, because the primary had (`standby/trimming.py`).
    trimmed_topics: tuple[str, ...] = ()
    # A disk is full, and the point is overdue.
    is_full: bool = False
    problem: str = ""
    is_halted: bool = False
    warnings: tuple[str, ...] = ()

    request: str = ""
    # Numbers the planned switches, so that a late request to stop cannot follow its cancellation.
    switch_number: int = 0
    # The promotion leaves the primary running. After a promotion, this is also set if the predecessor has declined to stop.
    is_detaching: bool = False
    allows_inconsistent: bool = False
    uses_later_point: bool = False
    discards_unsaved: bool = False
    # Not 0 while a forced promotion has stopped copying, and the leaders save the records after its point. Each attempt has another number.
    saving_number: int = 0
    # The partitions that are not saved yet.
    unsaved_count: int = 0
    # The offsets after its point that the latest promotion has saved.
    saved_count: int = 0

    # The lowest leader epoch after this cluster's latest promotion, or 0.
    generation: int = 0
    # The generation of the latest forced promotion or restore that this cluster's records have been through in any cluster, or 0.
    loss_generation: int = 0
    promoted_ms: int = 0
    was_planned: bool = False
    # The cluster that was the primary before, and its generation.
    predecessor_id: str = ""
    predecessor_generation: int = 0
    is_predecessor_stopped: bool = False

    def record(self) -> ConfigRecord:
        return value_record(_STATE, json.dumps(asdict(self), separators=(",", ":")))


NO_STATE: Final = StandbyState()


class OtherPrimary(NamedTuple):
    """A cluster that accepted writes at `seen_ms`. It is this one's successor, its sibling, or else its predecessor."""

    cluster_id: str
    seen_ms: int
    is_successor: bool
    is_sibling: bool = False

    def record(self) -> ConfigRecord:
        return value_record(f"{OTHER_PRIMARY}{self.cluster_id}", json.dumps(self))


def other_primary_removal(cluster_id: str) -> ConfigRecord:
    return value_record(f"{OTHER_PRIMARY}{cluster_id}", None)


def other_primaries(image: MetadataImage, now_ms: int) -> list[OtherPrimary]:
    """Those with which this cluster has had contact recently. On a standby, they are siblings that have taken over from its primary."""
    if standby_state(image).role not in (PRIMARY, STANDBY):
        return []
    others = sorted(OtherPrimary(*json.loads(text)) for text in values_under(image, OTHER_PRIMARY).values())
    return [other for other in others if now_ms - other.seen_ms < OTHER_PRIMARY_MS_MAX]


def watched_link(image: MetadataImage) -> str | None:
    """The value of PREDECESSOR_LINK. A restored or forked copy of the cluster has none, because it must not act as the original."""
    is_original = standby_state(image).restore_generation == generation_of(image)
    return standby_values(image).get(PREDECESSOR_LINK) if is_original else None


def standby_state(image: MetadataImage) -> StandbyState:
    """`NO_STATE` itself for a cluster that has always been a primary."""
    text = standby_values(image).get(_STATE)
    return NO_STATE if text is None else _parsed(text)


@lru_cache(maxsize=8)
def _parsed(text: str) -> StandbyState:
    data = json.loads(text)
    known = {field.name: data[field.name] for field in fields(StandbyState) if field.name in data}
    for name in ("emptied_topics", "trimmed_topics", "warnings"):
        known[name] = tuple(known.get(name, ()))
    return StandbyState(**known)


def standby_values(image: MetadataImage) -> Mapping[str, str]:
    return image.configs.of_broker(STATE_BROKER)


def is_local_topic(name: str) -> bool:
    """Whether a topic describes one cluster's own remote store or nodes. It is never copied, and never read-only."""
    return name == REMOTE_LOG_METADATA_TOPIC or name.startswith(_NODE_ID_CLAIM)


def is_state_resource(resource: ConfigResource) -> bool:
    """Whether a config resource is a broker that cannot exist."""
    return resource.type == ResourceType.BROKER and resource.name.startswith("-")


def value_record(name: str, value: str | None, broker: int = STATE_BROKER) -> ConfigRecord:
    return ConfigRecord(resource_type=ResourceType.BROKER, resource_name=str(broker), name=name, value=value)


def removal_records(image: MetadataImage, prefixes: Iterable[str], broker: int = STATE_BROKER) -> list[ConfigRecord]:
    """The records that remove every key with one of these prefixes."""
    wanted = tuple(prefixes)
    return [value_record(name, None, broker) for name in image.configs.of_broker(broker) if name.startswith(wanted)]


def values_under(image: MetadataImage, prefix: str) -> dict[str, str]:
    """The values whose keys have this prefix, by the rest of the key."""
    return {name.removeprefix(prefix): value for name, value in standby_values(image).items() if name.startswith(prefix)}


def value_changes(image: MetadataImage, prefix: str, wanted: Mapping[str, str]) -> list[ConfigRecord]:
    """The records after which `values_under` returns `wanted`."""
    present = values_under(image, prefix)
    changed = [name for name in sorted({*present, *wanted}) if present.get(name) != wanted.get(name)]
    return [value_record(f"{prefix}{name}", wanted.get(name)) for name in changed]


def unsaved_key(topic_id: Uuid, index: int) -> str:
    return f"{UNSAVED}{topic_id.hex()}.{index}"


def clearing_key(topic_id: Uuid, index: int) -> str:
    return f"{CLEARING}{topic_id.hex()}.{index}"


def history_generation(image: MetadataImage) -> int:
    """The generation of the latest restore or promotion, or 0. Lower producer ids belong to an earlier history."""
    return max(generation_of(image), standby_state(image).generation)


def loss_generation(image: MetadataImage) -> int:
    """Like `history_generation`, but a planned switch does not count, because it loses nothing."""
    return max(generation_of(image), standby_state(image).loss_generation)


def is_restored_standby(image: MetadataImage) -> bool:
    """Whether the cluster is a restored backup, or a fork, of a standby. It never contacts that standby's primary."""
    state = standby_state(image)
    return state.role == STANDBY and state.restore_generation != generation_of(image)


def is_switching(image: MetadataImage) -> bool:
    """Whether a planned switch has stopped this primary, and its standby has not reported its promotion yet."""
    state = standby_state(image)
    return state.role == STOPPED and not state.peer_generation


def write_rejection(image: MetadataImage) -> str | None:
    """Why the cluster rejects writes and metadata changes, or None if it accepts them."""
    state = standby_state(image)
    if state.role == PRIMARY:
        return None
    if state.role == STOPPED:
        return f"This cluster is read-only, because its standby {state.peer_id} takes over. Connect to that cluster."
    return "This cluster is a read-only standby. Connect to its primary, or promote it with `odradek standby promote`."
