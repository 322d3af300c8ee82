"""Fetch (key 1), from the request frame to the pieces of the response, which is sent immediately or once enough data is available.

The request is decoded, and its session selects the partitions to read (`sessions`), which excludes the idle ones. Each is read within the
size limits (`plan`). If the total is below `min_bytes` and no partition has an error, the request is parked (`parked`). A partition that
changes is then read alone. When the total is enough, the selected and the changed partitions are read again and the response is written
(`response`). Consumers and followers, both isolation levels, and topic names and ids share this path (`KafkaApis.handleFetchRequest`,
`DelayedFetch`). A consumer without a session gets an implicit one (`implicit_session`).

The event loop never waits for the disk: pages that are not in memory are loaded first (`cold_reads`), and then the fetch is retried.
Records that exist only in remote storage are read by `remote_fetch`.

Version 5: the response has the log start offset.
Version 6: an offline log returns KAFKA_STORAGE_ERROR; older versions get NOT_LEADER_OR_FOLLOWER, so that clients refresh their metadata.
Version 7: fetch sessions (KIP-227).
Version 9: the request can carry the client's current leader epoch (KIP-320).
Version 11: consumers can fetch from followers (KIP-392).
Version 12: the request can carry the last fetched epoch, and the response the diverging epoch (KIP-595); flexible (KIP-482).
Version 13: topics have ids instead of names (KIP-516).
Version 15: followers identify themselves in a tagged field (KIP-903).
Version 16: the response includes the current leader's endpoint if the client contacted the wrong broker (KIP-951).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, final

from mypy_extensions import i64

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.base.compiled_constants import NO_ERROR, ZERO_UUID
from odradek.base.error_codes import ErrorCode
from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
from odradek.broker.cluster_view.leader_hints import leader_hint
from odradek.broker.fetch.cold_reads import ColdReads, Warming
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.implicit_session import IDLE_MAX, PARTITIONS_MIN, IdleBudget, ImplicitFetch, ImplicitSession
from odradek.broker.fetch.parked import AwaitedPartition, ParkedFetch
from odradek.broker.fetch.plan import READ_COMMITTED, FetchParameters, PartitionFetch, PartitionResult, find, has_remote, locate, read_all
from odradek.broker.fetch.request import FetchFrame, read_fetch
from odradek.broker.fetch.response import NodeEndpoint, ResponseWriter
from odradek.broker.fetch.session_partitions import position_of
from odradek.broker.fetch.sessions import FetchContext, FetchSessionCache, Incremental
from odradek.broker.fetch.throttled_reads import hold_back
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.replicas.replication_throttle import ReplicationThrottle
from odradek.broker.requests.context import RequestContext, context_of
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.purgatory import Purgatory
from odradek.metadata.image import MetadataImage
from odradek.net.frame_connection import FrameConnection
from odradek.net.lanes import NODE_LANES
from odradek.net.output import FileRange, HeldResponse
from odradek.protocol.field_versions import (
    FETCH_FLEXIBLE_SINCE,
    FETCH_NODE_ENDPOINTS_SINCE,
    FETCH_PREFERRED_READ_REPLICA_SINCE,
    FETCH_TOPIC_ID_SINCE,
)
from odradek.replication.session_epochs import FINAL_EPOCH
from odradek.storage.files.page_cache import ColdPages
from odradek.wire.frame_cursor import FrameCursor

if TYPE_CHECKING:
    # A node without remote storage never imports this module.
    from odradek.broker.fetch.remote_fetch import RemoteFetch, RemoteFetches

log = logging.getLogger(__name__)

# Receives the pieces of the response, or an empty list if building it failed.
Reply = Callable[[list[bytes | FileRange]], None]

# Older clients do not know KAFKA_STORAGE_ERROR and get NOT_LEADER_OR_FOLLOWER instead.
STORAGE_ERROR_VERSION_MIN: Final = 6
# Under memory pressure, pages can be evicted before they are sent. After this many attempts the fetch blocks on the disk.
WARMINGS_MAX: Final = 5


def _do_nothing() -> None:
    return


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchParts:
    """The dependencies of the fetch path. A response exceeds `response_bytes_max` only if its first batch does.

    Without `gate`, consumers read every requested partition from its leader. Without `throttle`, replication is not throttled.
    `remote_fetches` is set if the node has remote storage.
    """

    sessions: FetchSessionCache
    partitions: PartitionRegistry
    metadata: MetadataPublisher
    endpoints: ClientEndpoints
    purgatory: Purgatory
    cold_reads: ColdReads
    clock: Clock
    response_bytes_max: int
    gate: FetchGate | None = None
    throttle: ReplicationThrottle | None = None
    remote_fetches: RemoteFetches | None = None


@final
class _LaterResponse:
    """The response to a fetch that waits for records, for pages or for remote storage.

    The awaited operation references this object. References in the other direction are temporary, so both are freed with the response and
    need no garbage collection.
    """

    __slots__ = (
        "_acls",
        "_context",
        "_encode",
        "_fetches",
        "_found_now",
        "_parameters",
        "_parts",
        "_remote",
        "_reply",
        "_warming",
        "_warmings_left",
        "is_in_request_order",
    )

    def __init__(
        self,
        parts: FetchParts,
        context: RequestContext,
        parameters: FetchParameters,
        fetches: list[PartitionFetch],
        encode: Callable[[list[PartitionResult]], list[bytes | FileRange]],
        reply: Reply,
    ) -> None:
        self._parts = parts
        self._context = context
        # The ACLs with which the request was authorized.
        self._acls: object = parts.metadata.image.acls
        self._parameters = parameters
        self._fetches = fetches
        self._encode = encode
        self._reply = reply
        self._remote: RemoteFetch | None = None
        self._found_now: list[PartitionResult] | None = None
        self._warming: Warming | None = None
        self._warmings_left = WARMINGS_MAX
        # Whether included partitions are read at their position in the request, instead of last.
        self.is_in_request_order = False

    def include(self, parked: ParkedFetch, partition: Partition, fetch: PartitionFetch) -> None:
        """An idle partition of the session has changed while the request is parked: wait for it, and read it for the response."""
        if not parked.is_over:
            self._fetches.append(fetch)
            parked.include(partition, fetch)

    def after_warming(self, missing: list[ColdPages]) -> Warming:
        """Finish when these pages are in memory."""
        self._warmings_left -= 1
        return self._parts.cold_reads.warm(missing, self.finish)

    def after_remote(self, remote_fetches: RemoteFetches, results: list[PartitionResult]) -> Warming | RemoteFetch | None:
        """Finish when the remote reads for `results` complete. Returns the pending operation, if any."""
        remote = self._remote = remote_fetches.make(self._parameters, self.finish)
        # Prefetched data completes synchronously, in which case the other partitions' results are still current.
        self._found_now = results
        remote.begin(results, self._parts.purgatory)
        self._found_now = None
        return self.take_warming() if remote.is_over else remote

    def take_warming(self) -> Warming | None:
        """Return the page load that a synchronous call of `finish` started, if any."""
        warming, self._warming = self._warming, None
        return warming

    def finish(self) -> None:
        """Read again and respond. During the wait, records may have been deleted, and leadership or the ACLs may have changed."""
        pieces: list[bytes | FileRange] = []
        try:
            self._parameters.never_waits = self._warmings_left > 0
            results, self._found_now = self._found_now, None
            if results is None:
                if self.is_in_request_order and len(self._fetches) > 1:
                    self._fetches.sort(key=position_of)
                results = read_all(self._fetches, self._parameters, self._parts.partitions, self._parts.metadata.image)
            if self._remote is not None:
                results = self._remote.fill(results)
            gate = self._parts.gate
            if gate is not None and self._parts.metadata.image.acls is not self._acls:
                results = gate.without_revoked(results, int(self._parameters.replica_id), self._context)
            missing = [result.cold for result in results if result.cold is not None]
            if missing:
                self._warming = self.after_warming(missing)
                return
            pieces = self._encode(results)
        except Exception:
            log.exception("waiting fetch failed")
        self._remote = self._warming = None
        self._reply(pieces)


@final
class FetchPath(FramePath):
    """Serves the Fetch requests of one node."""

    __slots__ = ("_idle_budget", "_parts")

    def __init__(self, parts: FetchParts, idle_max: int = IDLE_MAX) -> None:
        """`idle_max` is the most partitions that the implicit sessions remember together."""
        self._idle_budget = IdleBudget(idle_max)
        self._parts = parts

    def take_back(self, session_id: int, is_new_session: bool) -> None:
        """Roll the session back after a response was discarded because the client is throttled."""
        self._parts.sessions.take_back(session_id, is_new_session)

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. A delayed fetch blocks only its own connection.

        Raises:
            ProtocolViolation: the frame is not a valid Fetch request of its version.
        """
        frame = data[start:end]
        cursor = FrameCursor(frame, 0, end - start)
        context = context_of(connection, cursor.i16(), cursor.i16(), cursor.i32(), cursor.client_id())
        if context.api_version >= FETCH_FLEXIBLE_SINCE:
            cursor.skip_tagged_fields()
        is_sent = False
        held: HeldResponse | None = None

        def reply(pieces: list[bytes | FileRange]) -> None:
            nonlocal is_sent
            is_sent = True
            if held is None:
                connection.send_pieces(pieces)
                return
            connection.waiting_request = None
            connection.is_blocked = False
            if not pieces:
                connection.close("a fetch failed without a response")
            held.fulfil(pieces)

        waiting = self.fetch(context, frame, cursor.position, reply, connection)
        if context.is_from_follower:
            connection.lanes = NODE_LANES
        if not is_sent and waiting is not None:
            held = connection.hold()
            connection.is_blocked = True
            connection.waiting_request = waiting
        return True

    def fetch(
        self, context: RequestContext, frame: bytes, body_position: int, reply: Reply, connection: FrameConnection | None = None
    ) -> ParkedFetch | Warming | RemoteFetch | None:
        """Call `reply` exactly once, now or later, with the response to `frame`. Returns the pending operation, if any.

        `connection` keeps the implicit session.

        Raises:
            ProtocolViolation: the frame is not a valid Fetch request of its version.
        """
        parts = self._parts
        version = context.api_version
        kept = None if connection is None else connection.implicit_session
        implicit = kept if isinstance(kept, ImplicitSession) else None
        request = read_fetch(frame, body_position, len(frame), version, None if implicit is None else implicit.by_topic)
        if request.isolation_level > READ_COMMITTED:
            # The generated codec is not loaded at startup.
            from odradek.broker.fetch.rejection import rejection

            reply([rejection(context, frame, body_position, ErrorCode.UNKNOWN_SERVER_ERROR)])
            return None
        replica_id = request.replica_id
        image = parts.metadata.image
        session: FetchContext | ImplicitFetch | None = None if connection is None else self._begin_implicit(request, context, connection)
        if session is None:
            session = parts.sessions.begin(
                request.session_id,
                request.session_epoch,
                request.fetches,
                request.forgotten,
                is_follower=replica_id >= 0,
                uses_topic_ids=version >= FETCH_TOPIC_ID_SINCE,
                read_conditions=_read_conditions(request, context, image) if request.session_epoch > 0 else None,
            )
        known, unknown = find(session.fetches(), parts.partitions, image)
        parameters = _parameters(request, version, parts.response_bytes_max)
        is_redirected = False
        if parts.gate is not None:
            known, unknown, is_redirected = parts.gate.sort_out(known, unknown, request, context)
        context.is_from_follower = replica_id >= 0 and bool(known)
        throttle = parts.throttle
        is_held_back = False
        if replica_id >= 0 and throttle is not None and throttle.is_active:
            known, held_back = hold_back(throttle, known, parameters, parts.partitions)
            unknown += held_back
            is_held_back = bool(held_back)
        # A follower's fetch advances the high watermarks of many partitions.
        parts.purgatory.defer()
        try:
            results = read_all(known, parameters, parts.partitions, image)
        finally:
            parts.purgatory.resume()
        can_wait = bool(results) or is_held_back or _has_idle(session)
        is_enough = not can_wait or is_redirected or parameters.wait_max_ms <= 0 or _is_enough(results, parameters.bytes_min)
        remote_fetches = parts.remote_fetches
        is_remote = remote_fetches is not None and has_remote(results) and not remote_fetches.is_throttled
        cold = [result.cold for result in results if result.cold is not None] if is_enough or is_remote else []
        if is_enough and not cold and not is_remote:
            reply(self._response(context, session, results, unknown, parameters))
            return None
        if not is_enough and not is_remote and len(results) > 1 and isinstance(session, Incremental):
            # Most of these have just been consumed to their end, and will not change during the wait.
            results = [result for result in results if not session.partitions.deactivate(result, parameters, parts.purgatory)]
            known = [result.fetch for result in results]
        elif not is_enough and not is_remote and isinstance(session, ImplicitFetch):
            results = session.deactivate(results, parameters)
            known = [result.fetch for result in results]
        later = _LaterResponse(
            parts, context, parameters, known, lambda found: self._response(context, session, found, unknown, parameters), reply
        )
        if remote_fetches is not None and is_remote:
            if cold:
                # Load the local pages during the remote read, so that they are ready for the response.
                parts.cold_reads.warm(cold, _do_nothing)
            return later.after_remote(remote_fetches, results)
        if is_enough:
            return later.after_warming(cold)
        parked = self._park(later.finish, parameters, results)
        if parked is None:
            return later.take_warming()
        if isinstance(session, Incremental) and session.partitions.has_idle:
            session.partitions.on_activated = _including(later, parked)
        elif isinstance(session, ImplicitFetch):
            later.is_in_request_order = True
            session.session.on_activated = _including(later, parked)
        return parked

    def _begin_implicit(self, request: FetchFrame, context: RequestContext, connection: FrameConnection) -> ImplicitFetch | None:
        """Continue or start the connection's implicit session, if the request can use one."""
        parts = self._parts
        kept = connection.implicit_session
        session = kept if isinstance(kept, ImplicitSession) else None
        found: ImplicitFetch | None = None
        if request.session_epoch == FINAL_EPOCH and request.replica_id < 0 and len(request.fetches) >= PARTITIONS_MIN:
            if session is None:
                session = ImplicitSession(parts.purgatory, self._idle_budget)
                connection.implicit_session = session
            parts.sessions.remove(request.session_id)
            found = session.begin(request.fetches, _read_conditions(request, context, parts.metadata.image), parts.clock.monotonic_ms())
        if found is None and session is not None:
            session.clear()
        return found

    def _park(self, finish: Callable[[], None], parameters: FetchParameters, results: list[PartitionResult]) -> ParkedFetch | None:
        """Wait for more data. Returns None if the purgatory is full and the fetch completed immediately."""
        awaited: dict[Partition, AwaitedPartition] = {}
        for result in results:
            fetch = result.fetch
            partition = locate(fetch, self._parts.partitions)
            assert partition is not None
            awaited[partition] = AwaitedPartition(fetch, result.size)
        parked = ParkedFetch(finish, parameters, awaited)
        parked.park(self._parts.purgatory, monotonic_ms_of(self._parts.clock) + parameters.wait_max_ms)
        return None if parked.is_over else parked

    def _response(
        self,
        context: RequestContext,
        session: FetchContext | ImplicitFetch,
        found: list[PartitionResult],
        unread: list[PartitionResult],
        parameters: FetchParameters,
    ) -> list[bytes | FileRange]:
        """`unread` are the results of the partitions that are unknown, denied, redirected or held back."""
        throttle = self._parts.throttle
        if isinstance(session, ImplicitFetch):
            found = session.complete(found, parameters)
        error, session_id, selected = session.select(found + unread if unread else found)
        if isinstance(session, Incremental):
            session.deactivate_unchanged(parameters, self._parts.purgatory)
        is_follower = parameters.replica_id >= 0
        version = context.api_version
        endpoints: list[NodeEndpoint] = []
        on_error = context.on_error
        if on_error is not None and error is not NO_ERROR:
            on_error(context.api_key, int(error), None)
        for result in selected:
            if result.error == 0:
                if result.partition is not None:
                    result.partition.note_fetch(result.size, is_follower=is_follower)
                    if is_follower and result.size > 0 and throttle is not None and throttle.is_active:
                        throttle.on_copied(result.partition, result.size, int(parameters.replica_id))
                continue
            if result.error == ErrorCode.KAFKA_STORAGE_ERROR and version < STORAGE_ERROR_VERSION_MIN:
                result.error = ErrorCode.NOT_LEADER_OR_FOLLOWER
            if on_error is not None:
                on_error(context.api_key, int(result.error), None if result.partition is None else result.partition.topic)
            if version >= FETCH_NODE_ENDPOINTS_SINCE and result.error in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH):
                self._name_leader(context, result, endpoints)
        return ResponseWriter(version).write(context.correlation_id, error, session_id, selected, endpoints)

    def _name_leader(self, context: RequestContext, result: PartitionResult, endpoints: list[NodeEndpoint]) -> None:
        """Add the current leader to the result, which saves the client a Metadata request (KIP-951)."""
        image = self._parts.metadata.image
        fetch = result.fetch
        topic = image.topics.by_id.get(fetch.topic_id) if fetch.topic_id != ZERO_UUID else image.topics.by_name.get(fetch.topic)
        registration = None if topic is None else topic.partitions.get(fetch.index)
        if registration is None:
            return
        hint = leader_hint(image.cluster, self._parts.endpoints, context, registration)
        result.current_leader_id = hint.leader_id
        result.current_leader_epoch = hint.leader_epoch
        if hint.endpoint is not None and all(known.node_id != hint.leader_id for known in endpoints):
            endpoints.append(NodeEndpoint(hint.leader_id, hint.endpoint.host, hint.endpoint.port, hint.endpoint.rack))


def _including(later: _LaterResponse, parked: ParkedFetch) -> Callable[[Partition, PartitionFetch], None]:
    """A closure inside `FetchPath.fetch` would share its variables with the encoder of `later`, which would be a reference cycle."""
    return lambda partition, fetch: later.include(parked, partition, fetch)


def _has_idle(session: FetchContext | ImplicitFetch) -> bool:
    if isinstance(session, ImplicitFetch):
        return session.session.has_idle
    return isinstance(session, Incremental) and session.partitions.has_idle


def _parameters(request: FetchFrame, version: i64, response_bytes_max: int) -> FetchParameters:
    bytes_max = min(request.bytes_max, response_bytes_max)
    return FetchParameters(
        replica_id=request.replica_id,
        replica_epoch=request.replica_epoch,
        wait_max_ms=request.wait_max_ms,
        bytes_min=min(request.bytes_min, bytes_max),
        bytes_max=bytes_max,
        isolation_level=request.isolation_level,
        # Followers serve clients that support a preferred read replica (KIP-392).
        is_leader_required=request.replica_id >= 0 or version < FETCH_PREFERRED_READ_REPLICA_SINCE,
    )


def _read_conditions(request: FetchFrame, context: RequestContext, image: MetadataImage) -> object:
    """Everything besides the partition that a result depends on: the client, its request options, the ACLs, and the brokers' racks."""
    identity = context.identity
    return (
        request.replica_id,
        request.replica_epoch,
        request.isolation_level,
        request.rack,
        context.api_version,
        context.listener_name,
        identity.principal,
        identity.host,
        image.acls,
        image.cluster,
    )


def _is_enough(results: list[PartitionResult], bytes_min: int) -> bool:
    """Whether to respond now: there is enough data, or a partition has an error, a diverging epoch or pages to load."""
    size = 0
    for result in results:
        if result.error != 0 or result.diverging_epoch >= 0 or result.cold is not None:
            return True
        size += result.size
    return size >= bytes_min
