"""How clusters and tools talk about a standby: through the broker config resource `odradek.standby`, as `odradek trace` does.

A query is DescribeConfigs, and a command for the controller is IncrementalAlterConfigs. Both carry one JSON object with an `op`, split
into protocol strings. So a cluster advertises no further API, and Apache Kafka rejects the resource with INVALID_REQUEST.

Any broker answers a query and forwards a command. A command only stores a request, and is idempotent; STATUS shows its progress.
A command that does not fit the cluster's role fails with POLICY_VIOLATION. The operations of tools:

- STATUS returns a `StandbyStatus`.
- SAVED returns `saved`, a list of this broker's `SavedRecords`.
- FOLLOW makes the cluster a standby, or changes a standby's link. It has `servers` and `settings` (a client.properties as an object).
  The broker connects with them first. A cluster with topics can follow only one that was promoted from its own history.
- PROMOTE starts a planned switch. With `force`, it promotes without the primary, or resumes the writes of a stopped cluster. `detach`
  implies `force`, and never stops the primary, as for a halted standby. `allow_inconsistent` accepts a standby that has no point.
  `later_point` returns to the later point, and `discard_unsaved` does not wait until the records after the point are saved.
- CANCEL ends a promotion that has not started to change the logs, and resumes the primary's writes.
- FORGET_BACKUP removes the lease of the continuous backup at `url`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from typing import Any, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.tracing import STANDBY_RESOURCE

Json = dict[str, Any]

# A protocol string holds 32,767 bytes.
PART_LENGTH_MAX: Final = 30_000
# How long a restarted primary waits to hear from its standbys before it writes to outside systems. One may have been promoted meanwhile.
UNHEARD_WAIT_S: Final = 15.0
UNHEARD_POLL_S: Final = 0.25

# Queries of tools.
STATUS: Final = "status"
SAVED: Final = "saved"
# Queries of a standby to its primary.
SNAPSHOT: Final = "snapshot"
FORK: Final = "fork"
# Queries between the brokers of a primary.
PREPARE: Final = "prepare"
HOLD: Final = "hold"
RELEASE: Final = "release"
# The query of a standby's controller to its brokers.
PROGRESS: Final = "progress"

# As a query, the ids of a broker's cluster secrets, and those of the standbys. As a command, a standby's report of its own.
SECRETS: Final = "secrets"
# The generated key with an `id`, if the broker has it. The broker first stores the query's `key` (`broker/standby/link_keys.py`).
LINK_KEY: Final = "link_key"

# Commands of an operator.
FOLLOW: Final = "follow"
PROMOTE: Final = "promote"
CANCEL: Final = "cancel"
REMOVE: Final = "remove"
FORGET_BACKUP: Final = "forget_backup"
# Commands of a standby to its primary.
ATTACH: Final = "attach"
RENEW: Final = "renew"
STOP: Final = "stop"
RESUME: Final = "resume"
ANNOUNCE: Final = "announce"
REPORT: Final = "report"
SYNC: Final = "sync"
# The command of a primary's broker that has accepted `gaps` in its logs (`metadata/standby_gaps.py`).
STORE_GAPS: Final = "store_gaps"
# Commands of a backup service.
CONFIGURE_BACKUP: Final = "configure_backup"
CLAIM_BACKUP: Final = "claim_backup"
RENEW_BACKUP: Final = "renew_backup"
OPERATOR_COMMANDS: Final = (FOLLOW, PROMOTE, CANCEL, REMOVE, FORGET_BACKUP)

# Why a standby does not protect its primary.
HALTED: Final = "halted"
STALE: Final = "stale"
INCOMPLETE: Final = "incomplete"
# A standby with an older point is stale. This is also the threshold of the alert OdradekStandbyPointOld.
POINT_AGE_MS_MAX: Final = 60_000
# Another service takes over a backup whose lease has not been renewed for this long.
BACKUP_TAKEOVER_MS: Final = 20_000
# How late a backup's point, or the renewal of its lease, may be.
BACKUP_DELAY_MS_MAX: Final = 60_000
# The kinds of a backup's problem. With the first, any service that can use the store may take over. The others do not stop its points.
BACKUP_STORE_FAILS: Final = "store"
BACKUP_INCOMPLETE: Final = "incomplete"
BACKUP_ARCHIVED: Final = "archived"
BACKUP_NOT_EXPIRING: Final = "expiry"
BACKUP_SHARED: Final = "shared"


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupStatus:
    """A continuous backup, as its service has last reported it. `id` is a digest of the URL, for users who may not see that."""

    id: str
    url: str
    interval_ms: int
    # The last complete point in the bucket.
    point_ms: int | None
    point_age_ms: int | None
    # False after a clean stop. A service that was killed is only silent.
    is_running: bool
    silence_ms: int
    problem: str
    # The other histories in the bucket, which this service never expires.
    other_histories_count: int = 0
    # None until a service has stored it.
    window_ms: int | None = None
    # One of the `BACKUP_` kinds or empty, and the operator's next command without `odradek`, if the service has named one.
    problem_kind: str = ""
    problem_command: tuple[str, ...] = ()
    # The last point, if that lacks records of some partitions.
    incomplete_point_ms: int | None = None
    # When the service found that objects were missing or damaged, until that time has left the window.
    damaged_ms: int | None = None

    @classmethod
    def from_json(cls, data: Json) -> BackupStatus:
        """Ignores the keys of later releases."""
        known = {field.name: data[field.name] for field in fields(cls) if field.name in data}
        known["problem_command"] = tuple(known.get("problem_command", ()))
        return cls(**known)


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyStatus:
    """A cluster's role, and its consistent point. Times are Unix milliseconds.

    `role` is `primary`, `standby`, `promoting` or `stopped`. The peer is a standby's primary, a stopped cluster's successor, or a promoted
    cluster's predecessor. `point_ms` stays set after a promotion, which returned to that point.
    """

    cluster_id: str
    role: str
    # Increases with every promotion and restore.
    generation: int = 0
    # The generation of the latest restore or forced promotion, or 0. After a planned switch, it is the former primary's.
    loss_generation: int = 0
    peer_id: str = ""
    peer_servers: str = ""
    point_ms: int | None = None
    point_age_ms: int | None = None
    # The records that the primary is known to have after the point. Without a point, those that are not copied yet.
    lag_records: int = 0
    # An operator's request that is in progress: `planned`, `forced` or `cancel`.
    request: str = ""
    # Why the point does not advance. With `is_halted`, it will not until an operator acts.
    problem: str = ""
    is_halted: bool = False
    is_rejoining: bool = False
    warnings: tuple[str, ...] = ()
    promoted_ms: int | None = None
    was_planned: bool = False
    is_predecessor_stopped: bool = False
    # When each standby of this cluster last renewed its lease, by cluster id.
    standbys: Mapping[str, int] | None = None
    # The `trouble` that this primary's standbys have reported, by cluster id. A halted one may have no lease.
    standby_troubles: Mapping[str, str] | None = None
    # The last renewal of each lease that has expired, until that standby rejoins or is removed.
    lost_standbys: Mapping[str, int] | None = None
    # Whether one of the standbys is the predecessor, and has not rejoined yet.
    awaits_predecessor: bool = False
    # Whether one of them has not renewed its lease since the queried node started.
    has_unheard_standby: bool = False
    # A standby's later point. After a promotion, it is set if the cluster has returned to that point.
    later_point_ms: int | None = None
    # The first of the partitions whose last records the later point may lack, and their number.
    incomplete_partitions: tuple[str, ...] = ()
    incomplete_partitions_count: int = 0
    # The partitions whose records after the point a forced promotion still has to save.
    unsaved_partitions_count: int = 0
    # The offsets after its point that the latest promotion has saved.
    saved_records_count: int = 0
    # The cluster id of this primary's predecessor, successor or sibling, if that also accepts writes.
    other_primary_id: str = ""
    # Whether this promoted cluster still contacts its predecessor.
    watches_predecessor: bool = False
    # The other standbys of this cluster's primary, or of its predecessor.
    sibling_ids: tuple[str, ...] = ()
    # Whether a full disk holds a standby's point back, and the first of the topics whose records it has deleted from that point.
    is_full: bool = False
    trimmed_topics: tuple[str, ...] = ()
    # Whether `odradek cluster fork` has made this cluster. The forks of 0.6.0 do not report that.
    is_fork: bool = False
    # Whether the queried broker rejects a link with a password, because it lacks the `cryptography` package.
    lacks_encryption: bool = False
    # None if the broker is of a release without continuous backups.
    backups: tuple[BackupStatus, ...] | None = None

    @property
    def renewals_ms(self) -> dict[str, int]:
        """When each standby last renewed its lease, including those whose lease has expired."""
        return {**(self.lost_standbys or {}), **(self.standbys or {})}

    @property
    def accepts_writes(self) -> bool:
        return self.role == "primary"

    @property
    def trouble(self) -> str:
        """HALTED, STALE, INCOMPLETE for a standby without a point, or else an empty string."""
        if self.is_halted:
            return HALTED
        if self.role != "standby":
            return ""
        if self.point_age_ms is None:
            return INCOMPLETE
        return STALE if self.point_age_ms > POINT_AGE_MS_MAX else ""

    def to_json(self) -> Json:
        return asdict(self)

    @classmethod
    def from_json(cls, data: Json) -> StandbyStatus:
        """Ignores the keys of later releases."""
        known = {field.name: data[field.name] for field in fields(cls) if field.name in data}
        for name in ("warnings", "incomplete_partitions", "sibling_ids", "trimmed_topics"):
            known[name] = tuple(known.get(name, ()))
        if known.get("backups") is not None:
            known["backups"] = tuple(map(BackupStatus.from_json, known["backups"]))
        return cls(**known)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedRecords:
    """Records that a rejoin or a promotion has removed. `path` is a segment file on the broker, which `odradek log dump` reads."""

    topic: str
    partition: int
    first_offset: int
    end_offset: int
    path: str
    size_bytes: int


def query_request(query: Json) -> DescribeConfigsRequest:
    resource = DescribeConfigsResource(resource_type=ResourceType.BROKER, resource_name=STANDBY_RESOURCE, configuration_keys=_split(query))
    return DescribeConfigsRequest(resources=[resource])


def query_of(request: DescribeConfigsRequest) -> Json:
    """Raises RequestRefused if the request is malformed."""
    return _joined(request.resources[0].configuration_keys or ())


def query_response(result: Json) -> DescribeConfigsResponse:
    entries = [DescribeConfigsResourceResult(name=str(number), value=part, read_only=True) for number, part in enumerate(_split(result))]
    described = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=STANDBY_RESOURCE, configs=entries)
    return DescribeConfigsResponse(results=[described])


def query_result(response: DescribeConfigsResponse) -> Json:
    """Raises RequestRefused with the broker's error."""
    described = response.results[0]
    _check(described.error_code, described.error_message)
    return _joined(entry.value or "" for entry in described.configs)


def query_error(error: RequestRefused) -> DescribeConfigsResponse:
    result = DescribeConfigsResult(error.code, error.message, ResourceType.BROKER, STANDBY_RESOURCE)
    return DescribeConfigsResponse(results=[result])


def command_request(command: Json, *, validate_only: bool = False) -> IncrementalAlterConfigsRequest:
    parts = [AlterableConfig(name=str(number), config_operation=0, value=part) for number, part in enumerate(_split(command))]
    return IncrementalAlterConfigsRequest(
        resources=[AlterConfigsResource(ResourceType.BROKER, STANDBY_RESOURCE, parts)], validate_only=validate_only
    )


def command_of(request: IncrementalAlterConfigsRequest) -> Json:
    """Raises RequestRefused if the request is malformed."""
    return _joined(config.value or "" for config in request.resources[0].configs)


def command_response(offset: int) -> IncrementalAlterConfigsResponse:
    """The response to a command. The metadata at `offset` includes its effect."""
    result = AlterConfigsResourceResponse(error_message=str(offset), resource_type=ResourceType.BROKER, resource_name=STANDBY_RESOURCE)
    return IncrementalAlterConfigsResponse(responses=[result])


def command_offset(response: IncrementalAlterConfigsResponse) -> int:
    """Raises RequestRefused with the controller's error."""
    result = response.responses[0]
    _check(result.error_code, result.error_message)
    return int(result.error_message or 0)


def outdated_peer(peer: str) -> str:
    return f"{peer} runs a release of Odradek before 0.7.0. Upgrade it"


def require_supported(message: Json, key: str, peer: str) -> None:
    """Raises RequestRefused if a peer's message lacks `key`, which every supported release sends."""
    if key not in message:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, f"{outdated_peer(peer)}.")


def _check(error_code: int, message: str | None) -> None:
    if error_code == ErrorCode.INVALID_REQUEST:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, "a node runs Apache Kafka, or a release of Odradek without standby clusters")
    if error_code != ErrorCode.NONE:
        raise RequestRefused(ErrorCode(error_code), message)


def _split(data: Json) -> list[str]:
    text = json.dumps(data, separators=(",", ":"))
    return [text[start : start + PART_LENGTH_MAX] for start in range(0, len(text), PART_LENGTH_MAX)]


def _joined(parts: Iterable[str]) -> Json:
    try:
        data = json.loads("".join(parts))
    except ValueError, RecursionError:
        data = None
    if not isinstance(data, dict):
        raise RequestRefused(ErrorCode.INVALID_CONFIG, f"The resource {STANDBY_RESOURCE} takes a JSON object.")
    return data
