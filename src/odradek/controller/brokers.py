"""Broker and controller registration, heartbeats, fencing and controlled shutdown on the controller (KIP-631).

Each broker incarnation has a broker epoch, derived from the log offset of its registration. The broker stays fenced until it has caught up
with that record, and is fenced again if it sends no heartbeat for a session timeout. Sessions are not stored in the log: a newly active
controller gives every broker a full session.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid, is_reserved_uuid, uuid_to_text
from odradek.base.process.standstill import Standstill
from odradek.base.quick_dataclass import dataclass
from odradek.config.resource_type import ResourceType
from odradek.controller.leadership import Leadership
from odradek.controller.shared_denials import check_new_broker
from odradek.metadata.cluster import BrokerRegistration
from odradek.metadata.feature_levels import (
    CORDONED_DIRECTORIES_SINCE,
    DIRECTORY_IDS_SINCE,
    KRAFT_VERSION,
    METADATA_VERSION,
)
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.version_range import VersionRange
from odradek.protocol.internal_records.metadata import (
    BrokerEndpoint,
    BrokerFeature,
    BrokerRegistrationChangeRecord,
    ConfigRecord,
    RegisterBrokerRecord,
    UnregisterBrokerRecord,
)
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from odradek.protocol.messages.broker_registration import BrokerRegistrationRequest, BrokerRegistrationResponse
from odradek.protocol.messages.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse

# How often sessions are checked per session timeout, so that a broker is fenced soon after its session expires.
LOOKS_PER_SESSION: Final = 8


def look_interval_ms(session_ms: int) -> int:
    """Return the interval between session checks."""
    return max(session_ms // LOOKS_PER_SESSION, 1)


@dataclass(slots=True)
class BrokerSession:
    """The in-memory state of a live broker. `controlled_shutdown_offset` is -1 unless it is in controlled shutdown."""

    epoch: int
    last_contact_ms: int
    metadata_offset: int = -1
    controlled_shutdown_offset: int = -1


class BrokerSessions:
    """The sessions of all brokers that are in contact with this controller, by id."""

    __slots__ = ("_awaited_id", "_refused_epochs", "_sessions", "_standstill", "timeout_ms")

    def __init__(self, timeout_ms: int) -> None:
        self.timeout_ms = timeout_ms
        self._sessions: dict[int, BrokerSession] = {}
        # The epoch of each broker's last session that `expire_refused` ended.
        self._refused_epochs: dict[int, int] = {}
        self._standstill = Standstill(look_interval_ms(timeout_ms), 0)
        # The cluster's only broker, until its first contact.
        self._awaited_id: int | None = None

    def start(self, image: MetadataImage, now_ms: int, *, starting_node_id: int | None) -> None:
        """Give every unfenced broker a full session when this controller becomes active.

        The exception is `starting_node_id`, which is just starting. Its previous incarnation is gone, and waiting for that session to
        expire would delay a crashed node's restart.
        """
        self._standstill = Standstill(look_interval_ms(self.timeout_ms), now_ms)
        self._refused_epochs.clear()
        self._sessions = {
            broker.node_id: BrokerSession(broker.epoch, now_ms)
            for broker in image.cluster.brokers.values()
            if not broker.is_fenced and broker.node_id != starting_node_id
        }
        self._awaited_id = starting_node_id if list(image.cluster.brokers) == [starting_node_id] else None

    def is_live(self, broker: BrokerRegistration, now_ms: int) -> bool:
        """Whether this incarnation has an unexpired session."""
        session = self._sessions.get(broker.node_id)
        return session is not None and session.epoch == broker.epoch and now_ms - session.last_contact_ms < self.timeout_ms

    def touch(self, broker_id: int, epoch: int, now_ms: int) -> BrokerSession:
        """Record a contact with the broker, and return its session."""
        self._awaited_id = None
        if self._refused_epochs.get(broker_id) == epoch:
            del self._refused_epochs[broker_id]
        session = self._sessions.get(broker_id)
        if session is None or session.epoch != epoch:
            session = self._sessions[broker_id] = BrokerSession(epoch, now_ms)
        session.last_contact_ms = now_ms
        return session

    def extend(self, broker_id: int, epoch: int, now_ms: int) -> None:
        """Like `touch`, for a request whose epoch has not been checked. It affects only an existing session of that epoch."""
        session = self._sessions.get(broker_id)
        if session is not None and session.epoch == epoch:
            session.last_contact_ms = now_ms

    def look(self, now_ms: int) -> None:
        """Extend the sessions by any time for which this controller was stalled. Called every `look_interval_ms`.

        Otherwise a single node could fence itself after a pause and report no brokers, from which some clients never recover.
        """
        deaf_ms = self._standstill.look(now_ms)
        if deaf_ms == 0:
            return
        for session in self._sessions.values():
            session.last_contact_ms = min(session.last_contact_ms + deaf_ms, now_ms)

    def forget(self, broker_id: int) -> None:
        self._sessions.pop(broker_id, None)

    def expire_refused(self, broker_id: int) -> None:
        """End the session of a broker whose port refuses connections."""
        session = self._sessions.pop(broker_id, None)
        if session is not None:
            self._refused_epochs[broker_id] = session.epoch

    def stale_broker(self, image: MetadataImage, now_ms: int) -> BrokerRegistration | None:
        """Return an unfenced broker whose session has expired. Brokers are fenced one at a time to keep batches small.

        A cluster's only broker is exempt while it starts: no broker could take over its partitions, and registration fences it anyway.
        """
        for broker in image.cluster.brokers.values():
            if not broker.is_fenced and broker.node_id != self._awaited_id and not self.is_live(broker, now_ms):
                return broker
        return None

    def expiry_cause(self, broker_id: int, epoch: int) -> str:
        if self._refused_epochs.get(broker_id) == epoch:
            return "its port refuses connections, and it has no open heartbeat connection to this controller"
        session = self._sessions.get(broker_id)
        if session is None or session.epoch != epoch:
            return "it has no session with this controller"
        return f"no heartbeat within broker.session.timeout.ms ({self.timeout_ms})"

    def lowest_active_offset(self, image: MetadataImage) -> int | None:
        """Return the lowest metadata offset of the active brokers, or None if none is active."""
        offsets = [
            session.metadata_offset
            for broker_id, session in self._sessions.items()
            if (broker := image.cluster.brokers.get(broker_id)) is not None and broker.is_active
        ]
        return min(offsets, default=None)


def checked_broker(image: MetadataImage, broker_id: int, broker_epoch: int) -> BrokerRegistration:
    """Return the broker's registration, after checking its epoch.

    Raises:
        RequestRefused: BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH.
    """
    broker = image.cluster.brokers.get(broker_id)
    if broker is None:
        raise RequestRefused(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No broker registration found for broker id {broker_id}")
    if broker.epoch != broker_epoch:
        raise RequestRefused(ErrorCode.STALE_BROKER_EPOCH, f"Expected broker epoch {broker_epoch}, but found broker epoch {broker.epoch}")
    return broker


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerDecisions:
    """Decides broker requests against one image. `next_offset` is the log offset of the next record."""

    image: MetadataImage
    leadership: Leadership
    sessions: BrokerSessions
    cluster_id: str
    kraft_version: int
    next_offset: int
    now_ms: int

    def register(self, request: BrokerRegistrationRequest) -> Decision[MetadataRecord, BrokerRegistrationResponse]:
        """Register a new broker incarnation, or re-register the current one.

        Raises:
            RequestRefused: the cluster id differs, the broker id is in use, or the broker does not support a finalized feature level.
        """
        if request.cluster_id != self.cluster_id:
            raise RequestRefused(
                ErrorCode.INCONSISTENT_CLUSTER_ID, f"Expected cluster ID {self.cluster_id}, but got cluster ID {request.cluster_id}"
            )
        existing = self.image.cluster.brokers.get(request.broker_id)
        is_new_incarnation = existing is None or existing.incarnation_id != request.incarnation_id
        is_live = existing is not None and self.sessions.is_live(existing, self.now_ms)
        if existing is not None and is_new_incarnation and is_live and not _has_succeeded(existing, request):
            raise RequestRefused(
                ErrorCode.DUPLICATE_BROKER_REGISTRATION,
                "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve once "
                "the heartbeat manager expires the broker's session.",
            )
        if request.is_migrating_zk_broker:
            raise RequestRefused(ErrorCode.BROKER_ID_NOT_REGISTERED, "Controller does not support registering ZK brokers.")
        self._check_directories(request)
        self._check_features(request)
        check_new_broker(self.image, request)
        record = self._registration_record(request)
        records: list[MetadataRecord] = []
        if existing is not None and not is_new_incarnation:
            record.fenced = existing.is_fenced
            record.in_controlled_shutdown = existing.in_controlled_shutdown
            record.broker_epoch = existing.epoch
        else:
            was_clean = existing is not None and existing.epoch == request.previous_broker_epoch
            records += self.leadership.on_new_incarnation(request.broker_id, was_clean_shutdown=was_clean, directories=record.log_dirs)
            record.broker_epoch = self.next_offset
        records.append(record)
        self.sessions.touch(request.broker_id, record.broker_epoch, self.now_ms)
        # The cleanup can be large. Because the registration comes last, a controller failure midway only makes the broker retry.
        return Decision(records=records, response=BrokerRegistrationResponse(broker_epoch=record.broker_epoch), is_atomic=False)

    def heartbeat(self, request: BrokerHeartbeatRequest, *, registration_offset: int) -> Decision[MetadataRecord, BrokerHeartbeatResponse]:
        """Handle a heartbeat, which carries the broker's metadata offset and its desired state.

        Raises:
            RequestRefused: the broker is not registered, or its epoch is stale.
        """
        broker = checked_broker(self.image, request.broker_id, request.broker_epoch)
        session = self.sessions.touch(broker.node_id, broker.epoch, self.now_ms)
        session.metadata_offset = request.current_metadata_offset
        is_caught_up = request.current_metadata_offset >= registration_offset
        records, is_fenced, should_shut_down = self._next_state(broker, session, request, is_caught_up=is_caught_up)
        records += self._directory_records(broker, request)
        if should_shut_down:
            # After a controlled shutdown, the next incarnation need not wait for the session to expire.
            self.sessions.forget(broker.node_id)
        response = BrokerHeartbeatResponse(is_caught_up=is_caught_up, is_fenced=is_fenced, should_shut_down=should_shut_down)
        return Decision(records=records, response=response, is_atomic=False)

    def fence_stale(self) -> list[MetadataRecord]:
        """Return the records that fence one broker whose session has expired."""
        stale = self.sessions.stale_broker(self.image, self.now_ms)
        return [] if stale is None else self.leadership.on_fenced(stale)

    def unregister(
        self, request: UnregisterBrokerRequest, voter_ids: Collection[int] = ()
    ) -> Decision[MetadataRecord, UnregisterBrokerResponse]:
        """Permanently remove a broker's registration at an operator's request.

        Unlike in Kafka, a retired node also loses its dynamic settings, such as a cordon, which the next node with its id would inherit.
        No client can delete them, because only a running broker accepts changes to its own settings.

        Raises:
            RequestRefused: BROKER_ID_NOT_REGISTERED.
        """
        broker = self.image.cluster.brokers.get(request.broker_id)
        if broker is None:
            raise RequestRefused(ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker ID {request.broker_id} is not currently registered")
        records = self.leadership.on_unregistered(broker.node_id)
        if broker.is_fenced and broker.node_id not in voter_ids and not self._has_replicas(broker.node_id):
            records += [
                ConfigRecord(resource_type=ResourceType.BROKER, resource_name=str(broker.node_id), name=name, value=None)
                for name in self.image.configs.of_broker(broker.node_id)
            ]
        records.append(UnregisterBrokerRecord(broker_id=broker.node_id, broker_epoch=broker.epoch))
        self.sessions.forget(broker.node_id)
        return Decision(records=records, response=UnregisterBrokerResponse(), is_atomic=False)

    def _has_replicas(self, broker_id: int) -> bool:
        topics = self.image.topics.by_id.values()
        return any(broker_id in partition.replicas for topic in topics for partition in topic.partitions.values())

    def _next_state(
        self, broker: BrokerRegistration, session: BrokerSession, request: BrokerHeartbeatRequest, *, is_caught_up: bool
    ) -> tuple[list[MetadataRecord], bool, bool]:
        """Return the records of the broker's state transition, whether it is then fenced, and whether it may shut down."""
        if broker.is_fenced:
            if request.want_shut_down:
                return [], True, True
            # A failed directory is recorded first. Unfencing in the same heartbeat, as Kafka does, would elect the replicas in it.
            has_new_failure = any(directory in request.offline_log_dirs for directory in broker.directories)
            if request.want_fence or not is_caught_up or has_new_failure:
                return [], True, False
            return self.leadership.on_unfenced(broker), False, False
        if broker.in_controlled_shutdown:
            if session.controlled_shutdown_offset >= self.next_offset:
                # The later slices of the previous decision were not written, so no broker can reach that offset.
                return self._controlled_shutdown(broker, session), False, False
            # The broker polls while it waits for the others, so this test precedes the scan of all partitions.
            lowest = self.sessions.lowest_active_offset(self.image)
            if lowest is not None and session.controlled_shutdown_offset > lowest:
                return [], False, False
            if self.leadership.has_leaderships(broker.node_id):
                return self._controlled_shutdown(broker, session), False, False
            return self.leadership.on_fenced(broker), True, True
        if request.want_fence:
            return self.leadership.on_fenced(broker), True, request.want_shut_down
        if not request.want_shut_down:
            return [], False, False
        if not self.leadership.has_leaderships(broker.node_id):
            return self.leadership.on_fenced(broker), True, True
        return self._controlled_shutdown(broker, session), False, False

    def _controlled_shutdown(self, broker: BrokerRegistration, session: BrokerSession) -> list[MetadataRecord]:
        records = self.leadership.on_controlled_shutdown(broker)
        # The records may span several batches, and the other brokers must have applied the last one.
        session.controlled_shutdown_offset = self.next_offset + len(records) - 1
        return records

    def _directory_records(self, broker: BrokerRegistration, request: BrokerHeartbeatRequest) -> list[MetadataRecord]:
        records: list[MetadataRecord] = []
        if self.image.features.metadata_version_or_minimum >= DIRECTORY_IDS_SINCE:
            records += self.leadership.on_directories_offline(broker, request.offline_log_dirs)
        return records + self._cordoned_records(broker, request)

    def _cordoned_records(self, broker: BrokerRegistration, request: BrokerHeartbeatRequest) -> list[MetadataRecord]:
        if self.image.features.metadata_version_or_minimum < CORDONED_DIRECTORIES_SINCE or request.cordoned_log_dirs is None:
            return []
        if broker.cordoned_directories is not None and set(request.cordoned_log_dirs) == set(broker.cordoned_directories):
            return []
        return [
            BrokerRegistrationChangeRecord(
                broker_id=broker.node_id, broker_epoch=broker.epoch, cordoned_log_dirs=list(request.cordoned_log_dirs)
            )
        ]

    def _check_directories(self, request: BrokerRegistrationRequest) -> None:
        if self.image.features.metadata_version_or_minimum < DIRECTORY_IDS_SINCE:
            return
        if not request.log_dirs:
            raise RequestRefused(ErrorCode.INVALID_REGISTRATION, "No directories specified in request")
        if any(is_reserved_uuid(directory) for directory in request.log_dirs):
            raise RequestRefused(ErrorCode.INVALID_REGISTRATION, "Reserved directory ID in request")
        if len(set(request.log_dirs)) != len(request.log_dirs):
            raise RequestRefused(ErrorCode.INVALID_REGISTRATION, "Duplicate directory ID in request")
        for other in self.image.cluster.brokers.values():
            taken = set(request.log_dirs) & set(other.directories)
            if other.node_id != request.broker_id and taken:
                raise RequestRefused(
                    ErrorCode.INVALID_REGISTRATION,
                    f"Broker {other.node_id} is already registered with directory {uuid_to_text(min(taken))}",
                )

    def _check_features(self, request: BrokerRegistrationRequest) -> None:
        supported = {
            feature.name: VersionRange(feature.min_supported_version, feature.max_supported_version) for feature in request.features
        }
        finalized = {**self.image.features.levels(), KRAFT_VERSION: self.kraft_version}
        for name, levels in supported.items():
            _check_level(name, levels, finalized.get(name, 0))
        if METADATA_VERSION not in supported:
            raise RequestRefused(ErrorCode.INVALID_REGISTRATION, f"Request features do not contain '{METADATA_VERSION}'")
        for name, level in finalized.items():
            if level != 0 and name not in supported:
                _check_level(name, VersionRange(0, 0), level)

    def _registration_record(self, request: BrokerRegistrationRequest) -> RegisterBrokerRecord:
        has_directories = self.image.features.metadata_version_or_minimum >= DIRECTORY_IDS_SINCE
        return RegisterBrokerRecord(
            broker_id=request.broker_id,
            incarnation_id=request.incarnation_id,
            end_points=[
                BrokerEndpoint(name=end.name, host=end.host, port=end.port, security_protocol=end.security_protocol)
                for end in request.listeners
            ],
            features=[
                BrokerFeature(
                    name=feature.name,
                    min_supported_version=feature.min_supported_version,
                    max_supported_version=feature.max_supported_version,
                )
                for feature in request.features
            ],
            rack=request.rack,
            fenced=True,
            log_dirs=list(request.log_dirs) if has_directories else _NO_DIRECTORIES,
        )


_NO_DIRECTORIES: list[Uuid] = []


def _has_succeeded(existing: BrokerRegistration, request: BrokerRegistrationRequest) -> bool:
    """Whether `request` proves that the process of `existing` has ended, however recent its last heartbeat.

    Only one process at a time can lock a log directory and listen on a port. Apache Kafka waits for the session to expire instead.
    """
    listeners = {end.name: (end.host, end.port) for end in request.listeners}
    has_same_listeners = listeners == {end.name: (end.host, end.port) for end in existing.listeners.values()}
    return has_same_listeners and bool(request.log_dirs) and set(request.log_dirs) == set(existing.directories)


def _check_level(name: str, supported: VersionRange, finalized: int) -> None:
    if not supported.allows(finalized):
        raise RequestRefused(
            ErrorCode.UNSUPPORTED_VERSION,
            f"Unable to register because the broker does not support finalized version {finalized} of {name}. The broker wants a "
            f"version between {supported.minimum} and {supported.maximum}, inclusive.",
        )
