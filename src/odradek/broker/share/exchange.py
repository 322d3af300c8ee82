"""One ShareFetch or ShareAcknowledge request whose session is valid, from its acknowledgements to its response.

The acknowledgements are applied first. Their state writes and the fetch then run concurrently, and the response waits for all of them.
The request blocks only its own connection.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.access.permissions import READ, TOPIC
from odradek.broker.cluster_view.leader_hints import LeaderEndpoint, leader_hint
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.response_frame import encode_response
from odradek.broker.share.acknowledgements import AcknowledgementBatch, are_requeues, are_well_formed
from odradek.broker.share.acquisition import Demand
from odradek.broker.share.fetch import WaitingFetch
from odradek.broker.share.leader import SharePartitionLeader
from odradek.broker.share.leaders import SharePartitionLeaders
from odradek.broker.share.request import ShareRequest
from odradek.broker.share.response import PartitionOutcome, share_acknowledge_response, share_fetch_pieces
from odradek.broker.share.sessions import CLOSE_EPOCH, OPEN_EPOCH, ShareSession, TopicIdPartition
from odradek.config.broker.table import FETCH_MAX_BYTES
from odradek.coordinator.shard import Refusal
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import FileRange, HeldResponse
from odradek.protocol import api_keys

RECORD_LIMIT_MODE: Final = 1
# A session keeps this many partitions that do not exist. Further ones get their error once, so that they cannot fill the memory.
UNKNOWN_PARTITIONS_MAX: Final = 100
# During a shutdown, a waiting fetch must not delay the acknowledgements that follow it.
SHUTDOWN_WAIT_MS_MAX: Final = 20

_MOVED: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)

Acknowledgements = dict[TopicIdPartition, list[AcknowledgementBatch]]


@final
class Exchange:
    """Call `acknowledge` and `fetch` as the request requires, and then `finish`."""

    __slots__ = (
        "_acknowledged",
        "_connection",
        "_context",
        "_fetch",
        "_fetched",
        "_has_extensions",
        "_held",
        "_leaders",
        "_may_read",
        "_parts",
        "_pending_count",
        "_request_epoch",
        "_session",
        "_session_epoch",
    )

    def __init__(
        self, leaders: SharePartitionLeaders, connection: FrameConnection, context: RequestContext, session: ShareSession, epoch: int
    ) -> None:
        """`epoch` is the session epoch in the request."""
        self._leaders = leaders
        self._parts = leaders.parts
        self._connection = connection
        self._context = context
        self._session = session
        self._request_epoch = epoch
        self._session_epoch = session.epoch
        self._acknowledged: dict[TopicIdPartition, Refusal | None] = {}
        self._fetched: dict[TopicIdPartition, PartitionOutcome] = {}
        self._may_read: dict[str, bool] = {}
        self._fetch: WaitingFetch | None = None
        self._held: HeldResponse | None = None
        self._has_extensions = False
        # The state writes and the fetch in progress, plus one until `finish`.
        self._pending_count = 1

    def _look_up(self, name: TopicIdPartition) -> tuple[ErrorCode, str]:
        """Return the error for a partition that does not exist or may not be read, and the name of its topic."""
        topic = self._parts.node.metadata.image.topics.by_id.get(name[0])
        if topic is None:
            return ErrorCode.UNKNOWN_TOPIC_ID, ""
        access = self._parts.access
        if access is not None:
            if topic.name not in self._may_read:
                self._may_read[topic.name] = access.may(self._context, READ, TOPIC, topic.name)
            if not self._may_read[topic.name]:
                return ErrorCode.TOPIC_AUTHORIZATION_FAILED, topic.name
        return NO_ERROR if name[1] in topic.partitions else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic.name

    # Acknowledging

    def acknowledge(self, acknowledgements: Acknowledgements, *, may_renew: bool) -> None:
        """Apply the acknowledgements of each partition."""
        session = self._session
        rules = self._parts.rules_of(session.group_id)
        without_batches = []
        has_valid = False
        for name, batches in acknowledgements.items():
            error, topic = self._look_up(name)
            if error != ErrorCode.UNKNOWN_TOPIC_ID and not are_well_formed(batches, may_renew=may_renew):
                if are_requeues(batches):
                    self._requeue(name, topic, batches, error)
                    continue
                error = ErrorCode.INVALID_REQUEST
            if error != NO_ERROR:
                self._acknowledged[name] = Refusal(error)
            elif not batches:
                without_batches.append(name)
            elif (leader := self._leaders.get(session.group_id, name)) is None:
                has_valid = True
                self._acknowledged[name] = Refusal(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "This server does not host this topic-partition.")
            else:
                has_valid = True
                self._pending_count += 1
                leader.acknowledge(session.member_id, batches, rules, partial(self._on_acknowledged, name, batches))
        if has_valid:
            self._acknowledged.update(dict.fromkeys(without_batches))

    def _requeue(self, name: TopicIdPartition, topic: str, batches: Sequence[AcknowledgementBatch], error: ErrorCode) -> None:
        """`error` is the result of `_look_up`."""
        try:
            if error != NO_ERROR:
                raise RequestRefused(error)
            if self._parts.broker_without_dlq_support() is not None:
                # That broker can be the share coordinator, which would store an invalid state.
                raise RequestRefused(ErrorCode.INVALID_REQUEST)
            leader = self._leaders.get_or_load(self._session.group_id, topic, name)
        except RequestRefused as refused:
            self._acknowledged[name] = Refusal(refused.code)
            return
        self._pending_count += 1
        leader.requeue(batches, partial(self._on_acknowledged, name, ()))

    def _on_acknowledged(self, name: TopicIdPartition, batches: Sequence[AcknowledgementBatch], refusal: Refusal | None) -> None:
        self._acknowledged[name] = refusal
        if refusal is None:
            counts = self._parts.counts.acknowledged
            for batch in batches:
                if len(batch.acknowledge_types) == 1:
                    counts[batch.acknowledge_types[0]] += batch.last_offset - batch.first_offset + 1
                else:
                    counts.update(batch.acknowledge_types)
        self._finish_part()

    # Fetching

    def fetch(self, request: ShareRequest) -> None:
        """Start fetching from the partitions of the session."""
        session = self._session
        self._has_extensions = request.has_extensions
        bytes_max = min(request.max_bytes, self._parts.node.settings[FETCH_MAX_BYTES])
        topics = self._readable_partitions()
        if request.max_records <= 0 or bytes_max <= 0 or not topics:
            return
        # The session's order is fair. Kafka also rotates it by the session epoch, which starves a partition if a ShareAcknowledge follows
        # every fetch.
        leaders: dict[TopicIdPartition, SharePartitionLeader] = {}
        for name, topic in topics:
            try:
                leaders[name] = self._leaders.get_or_load(session.group_id, topic, name)
            except RequestRefused as refused:
                self._fetched[name] = PartitionOutcome(refused.code)
                continue
            if self._request_epoch == OPEN_EPOCH or session.partitions.get(name):
                # The partition is new in this session, or its last fetch failed.
                leaders[name].check_stored_state()
        if leaders:
            demand = Demand(session.member_id, request.max_records, request.batch_size, request.share_acquire_mode == RECORD_LIMIT_MODE)
            bytes_range = (min(request.min_bytes, bytes_max), bytes_max)
            self._pending_count += 1
            self._fetch = WaitingFetch(self._parts, session, leaders, demand, bytes_range, request.cached, self._fetched, self._finish_part)
            self._fetch.begin(request.max_wait_ms if self._leaders.is_delivering else min(request.max_wait_ms, SHUTDOWN_WAIT_MS_MAX))

    def _readable_partitions(self) -> list[tuple[TopicIdPartition, str]]:
        """Return the session's partitions that the client may read, with their topics. The others get their errors."""
        readable = []
        unknown = []
        topics = self._parts.node.metadata.image.topics
        for name in self._session.partitions:
            error, topic = self._look_up(name)
            if error == NO_ERROR:
                readable.append((name, topic))
                continue
            self._fetched[name] = PartitionOutcome(error)
            if topics.partition(topic, name[1]) is None:
                unknown.append(name)
        if unknown:
            self._session.update((), unknown[UNKNOWN_PARTITIONS_MAX:])
        return readable

    # Responding

    def finish(self) -> None:
        """Respond now, or block the connection until the writes and the fetch are done."""
        if self._pending_count > 1:
            connection = self._connection
            self._held = connection.hold()
            connection.is_blocked = True
            connection.waiting_request = self
        self._finish_part()

    def cancel(self) -> None:
        """Stop waiting for records, because the connection has closed."""
        self.hurry()

    def hurry(self) -> None:
        """Stop waiting for records, because the client has half-closed the connection."""
        if self._fetch is not None:
            self._fetch.abandon()

    def _finish_part(self) -> None:
        self._pending_count -= 1
        if self._pending_count:
            return
        self._fetch = None
        pieces = self._fetch_response() if self._context.api_key == api_keys.SHARE_FETCH else self._acknowledge_response()
        connection = self._connection
        if self._held is None:
            connection.send_pieces(pieces)
        else:
            connection.waiting_request = None
            connection.is_blocked = False
            self._held.fulfil(pieces)
        if self._request_epoch == CLOSE_EPOCH:
            self._leaders.end_session(self._session)

    def _fetch_response(self) -> list[bytes | FileRange]:
        session, outcomes, error = self._session, self._fetched, NO_ERROR
        if self._request_epoch not in (OPEN_EPOCH, CLOSE_EPOCH):
            if session.epoch != self._session_epoch:
                # The member has sent its next request on another connection.
                outcomes, error = {}, ErrorCode.INVALID_SHARE_SESSION_EPOCH
            outcomes = {
                name: outcome
                for name, outcome in outcomes.items()
                if session.must_list(name, has_records=bool(outcome.acquired), has_error=outcome.error != NO_ERROR)
            }
        endpoints: dict[int, LeaderEndpoint] = {}
        for name, outcome in outcomes.items():
            if outcome.error in _MOVED:
                self._name_leader(name, outcome, endpoints)
        self._add_acknowledged(outcomes)
        lock_duration_ms = self._parts.rules_of(session.group_id).lock_duration_ms
        self._report_errors(error, outcomes)
        return share_fetch_pieces(
            self._context.correlation_id, error, lock_duration_ms, outcomes, endpoints, has_extensions=self._has_extensions
        )

    def _acknowledge_response(self) -> list[bytes | FileRange]:
        outcomes: dict[TopicIdPartition, PartitionOutcome] = {}
        endpoints: dict[int, LeaderEndpoint] = {}
        self._add_acknowledged(outcomes)
        for name, outcome in outcomes.items():
            if outcome.acknowledge_error in _MOVED:
                self._name_leader(name, outcome, endpoints)
        lock_duration_ms = self._parts.rules_of(self._session.group_id).lock_duration_ms
        self._report_errors(NO_ERROR, outcomes)
        return [encode_response(self._context, share_acknowledge_response(lock_duration_ms, outcomes, endpoints))]

    def _report_errors(self, error: int, outcomes: dict[TopicIdPartition, PartitionOutcome]) -> None:
        on_error = self._context.on_error
        if on_error is not None:
            for code in (error, *(code for outcome in outcomes.values() for code in (outcome.error, outcome.acknowledge_error))):
                if code != NO_ERROR:
                    on_error(self._context.api_key, code, None)

    def _add_acknowledged(self, outcomes: dict[TopicIdPartition, PartitionOutcome]) -> None:
        for name, refusal in self._acknowledged.items():
            outcome = outcomes.get(name)
            if outcome is None:
                outcome = outcomes[name] = PartitionOutcome()
            if refusal is not None:
                outcome.acknowledge_error, outcome.acknowledge_message = refusal.code, refusal.message

    def _name_leader(self, name: TopicIdPartition, outcome: PartitionOutcome, endpoints: dict[int, LeaderEndpoint]) -> None:
        """Add the current leader, which saves the client a Metadata request (KIP-951)."""
        image = self._parts.node.metadata.image
        topic = image.topics.by_id.get(name[0])
        hint = leader_hint(image.cluster, self._parts.endpoints, self._context, None if topic is None else topic.partitions.get(name[1]))
        outcome.leader_id, outcome.leader_epoch = hint.leader_id, hint.leader_epoch
        if hint.endpoint is not None:
            endpoints[hint.leader_id] = hint.endpoint
