"""Runs this node's controller: decides requests immediately, group-commits their records, and responds after the commit.

A request is decided in the event loop turn in which it arrives, against metadata that includes all earlier decisions. Its records wait in
`_staged` until the commit in progress has finished; then all staged records are appended together and share one fsync. After the commit, in
decision order, each image is published and then its response is sent. A decision without records may depend on uncommitted ones, so it also
waits for everything staged before it.

A decision that need not be atomic, such as fencing a broker, may have any number of records. It is staged and committed in slices of one
batch each, and other decisions wait until its last slice is staged. As in Apache Kafka, a failover can leave only the first slices.

A standby controller decides nothing: it replays committed records from the log and publishes them. A new quorum leader becomes active once
all earlier records are committed, and a deposed one reverts to its last published image.

The driver also runs periodic work: it writes a NoOpRecord when the log is idle, and fences brokers whose sessions have expired.

If the log runs out of disk space, all staged decisions fail and are discarded, and the controller resigns unless it is the only voter. The
node keeps serving, and writes resume when space is available. Any other disk error stops the node.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, cast

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.quorum.committed_metadata import CommittedMetadata
from odradek.broker.quorum.controller_schedule import MORE_WORK_PAUSE_MS, ControllerSchedule, ControllerTimes
from odradek.broker.quorum.decision_gate import DecisionGate
from odradek.broker.quorum.election_slices import elect_in_slices
from odradek.broker.quorum.fencing_log import log_fencing
from odradek.broker.quorum.metadata_flush import SHORTAGE_RETRY_S
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.broker.quorum.raft_peers import respond
from odradek.broker.quorum.snapshot_writer import SnapshotWriter
from odradek.broker.quorum.staged_decision import StagedDecision
from odradek.broker.quorum.wait_log import Waits
from odradek.controller import elections, features
from odradek.controller.controller import Controller, MetadataUpdate, Situation
from odradek.controller.controller_registrations import QuorumPresence
from odradek.controller.new_history import new_history_records, required_generation
from odradek.metadata.record_codec import MetadataRecord, encode_metadata_records
from odradek.protocol import api_keys
from odradek.protocol.internal_records.metadata import NoOpRecord
from odradek.protocol.message import Message
from odradek.raft import describe
from odradek.raft.batches import BATCH_SIZE_MAX, fits_into_batch, pack
from odradek.raft.snapshot_schedule import SnapshotSettings
from odradek.storage.errors import NoDescriptors, NoRoom

if TYPE_CHECKING:
    from odradek.protocol.messages.describe_quorum import DescribeQuorumRequest
    from odradek.protocol.messages.elect_leaders import ElectLeadersRequest
    from odradek.protocol.messages.update_features import UpdateFeaturesRequest

log = logging.getLogger(__name__)

# How long a stopping controller waits for brokers that are shutting down too.
OTHERS_LEAVING_S_MAX = 3.0
OTHERS_LEAVING_PAUSE_S = 0.01
# Time for a cluster-wide stop signal to reach the other nodes, and for their brokers to request a controlled shutdown.
OTHERS_SIGNAL_S = 0.1
# The most decisions that may wait for a commit. Further requests fail with a retriable error.
STAGED_MAX = 10_000
# A decision that need not be atomic is one batch up to this many records, as in Kafka.
UNSLICED_RECORDS_MAX = 10_000
# Beyond that, it is written in slices of this many records.
SLICE_RECORDS_MAX = 3_000


def _is_unclean_election(message: Message) -> bool:
    if message.API_KEY != api_keys.ELECT_LEADERS:
        return False
    return elections.is_unclean(cast("ElectLeadersRequest", message))


class ControllerDriver:
    """The controller of one node: active while the node leads the quorum, and a standby otherwise."""

    def __init__(
        self,
        *,
        controller: Controller,
        raft: RaftDriver,
        publisher: MetadataPublisher,
        bootstrap: Sequence[MetadataRecord],
        clock: Clock,
        pool: Executor,
        times: ControllerTimes,
        snapshots: SnapshotSettings,
        restored_generation: int = 0,
    ) -> None:
        self._controller = controller
        self._raft = raft
        self._publisher = publisher
        self._bootstrap = bootstrap
        self._restored_generation = restored_generation
        self._clock = clock
        self._silence_ms_max = times.broker_session_timeout_ms
        self._schedule = ControllerSchedule(times, raft.node.is_followed, clock.monotonic_ms())
        self._snapshots = SnapshotWriter(raft, clock, pool, snapshots)
        self._committed = CommittedMetadata(controller, raft, publisher, self._snapshots)
        self._staged: deque[StagedDecision] = deque()
        self._next_offset = 0
        self._committing: list[StagedDecision] = []
        self._gate = DecisionGate()
        self._work = asyncio.Event()
        self._is_running = False
        self._is_starting = True
        self._active_epoch: int | None = None
        self._failure: BaseException | None = None
        self._has_room = True
        self._shortage_lines = Waits(quiet_s=0)
        # Hooks for unclean recovery. The first is called when this controller has become active, and when it can write again after
        # discarding decisions. The second is awaited before an operator's unclean election.
        self.on_active: Callable[[], None] | None = None
        self.before_unclean_election: Callable[[], Awaitable[None]] | None = None
        # Returns records that are committed with those of an activation, before any broker can register.
        self.after_activation: Callable[[], Sequence[MetadataRecord]] | None = None

    @property
    def controller(self) -> Controller:
        return self._controller

    @property
    def raft(self) -> RaftDriver:
        return self._raft

    @property
    def is_active(self) -> bool:
        """Whether this node is the active controller."""
        return self._active_epoch is not None and self._raft.node.is_leader and self._active_epoch == self._raft.node.epoch

    @property
    def applied_offset(self) -> int:
        """This node has applied all metadata below this offset."""
        return self._raft.high_watermark if self.is_active else max(self._committed.next_offset, self._publisher.image.offset + 1)

    async def start(self) -> None:
        """Join the quorum. On return, the committed metadata has been published.

        Raises:
            StartRefused: the log has a metadata version that this release does not support.
            CorruptRecords: the log or its newest snapshot is damaged.
        """
        self._raft.on_change = self._work.set
        await self._raft.start()
        while not self._raft.node.knows_committed_end:
            await self._wait_for_work()
            self._raft.check()
        await self._committed.load()
        self._is_running = True
        while not await self._follow_quorum():
            await self._wait_for_work()
        self._is_starting = False

    async def run(self) -> None:
        """Commit staged decisions and run periodic work until `stop`. A disk failure propagates and stops the node."""
        try:
            while self._is_running:
                await self._wait_for_work()
                self._raft.check()
                await self._follow_quorum()
                if not self.is_active:
                    continue
                try:
                    self._act_on_time()
                except Exception as error:  # a bug in periodic work must not affect requests
                    log.error("periodic controller task failed; retrying", exc_info=error)
                # Only one commit per iteration, so that a steady stream of requests cannot postpone fencing.
                await self._commit_staged()
        except BaseException as error:
            self._fail(error)
            raise

    async def decide(self, message: Message, api_version: int, principal: str = "") -> Message:
        """Decide `message` for `principal`, and return the response once its records are committed and applied on this node.

        Raises:
            RequestRefused: the whole request failed; NOT_CONTROLLER if this controller is not active.
        """
        if message.API_KEY == api_keys.ELECT_LEADERS:
            # The partitions and their log ends are selected before the decision, and a partly staged image would hide some of them.
            await self._gate.wait(message)
        if self.before_unclean_election is not None and _is_unclean_election(message):
            await self.before_unclean_election()
        if message.API_KEY == api_keys.ELECT_LEADERS and self.is_active:
            decide_slice = partial(self._decide, api_version=api_version, principal=principal)
            return await elect_in_slices(self._controller.image, cast("ElectLeadersRequest", message), decide_slice)
        return await self._decide(message, api_version, principal)

    async def _decide(self, message: Message, api_version: int, principal: str) -> Message:
        if message.API_KEY != api_keys.DESCRIBE_QUORUM:
            await self._gate.wait(message)
        if not self._is_running or not self.is_active:
            raise RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node is not active.")
        if message.API_KEY == api_keys.DESCRIBE_QUORUM:
            return self._describe_quorum(cast("DescribeQuorumRequest", message), api_version)
        if message.API_KEY in (api_keys.ADD_RAFT_VOTER, api_keys.REMOVE_RAFT_VOTER):
            return await respond(self._raft, message, api_version)
        if len(self._staged) >= STAGED_MAX:
            raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, "The controller has more requests than it can write.")
        started_ms = self._clock.monotonic_ms()
        situation = self._situation(api_version, principal)
        if message.API_KEY in (api_keys.UPDATE_FEATURES, api_keys.UNREGISTER_BROKER):
            situation = replace(situation, presence=self._presence())
        decision = self._controller.decide(message, situation)
        if self._raises_kraft_version(message, decision.response):
            await self._raft.upgrade()
            self._committed.publish(MetadataUpdate(self._publisher.image, None))
            if not await self.wait_until_writable():
                raise RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node is not active.")
            started_ms = self._clock.monotonic_ms()
        staged = self._stage(decision.records, is_atomic=decision.is_atomic, request=message)
        self._gate.on_decided(self._clock.monotonic_ms() - started_ms)
        if staged is not None:
            await staged.outcome()
        return decision.response

    async def wait_until_writable(self) -> bool:
        """Wait until the controller's image includes all earlier decisions. Return whether this controller is active."""
        await self._gate.wait()
        return self.is_active

    def write(self, records: Sequence[MetadataRecord]) -> None:
        """Commit records that the active controller has decided without a request, in the turn in which `wait_until_writable` returned."""
        assert self.is_active
        self._stage(records)

    async def commit(self, records: Sequence[MetadataRecord], *, is_atomic: bool = True) -> None:
        """Like `write`, but return once the records are committed and published.

        Raises:
            RequestRefused: the records are too large, or may not have been committed.
        """
        assert self.is_active
        staged = self._stage(records, is_atomic=is_atomic)
        if staged is not None:
            await staged.outcome()

    def _describe_quorum(self, request: DescribeQuorumRequest, api_version: int) -> Message:
        now_ms = self._clock.monotonic_ms()
        ahead_ms = self._clock.now_ms() - now_ms
        return describe.describe_quorum(self._raft.node, request, api_version, now_ms, self._raft.heard_at_ms, wall_clock_ahead_ms=ahead_ms)

    def _raises_kraft_version(self, request: Message, response: Message) -> bool:
        if request.API_KEY != api_keys.UPDATE_FEATURES:
            return False
        return features.raises_kraft_version(cast("UpdateFeaturesRequest", request), response, self._raft.node.kraft_version)

    async def stop(self) -> None:
        """Commit the staged decisions, stop accepting new ones, and resign from the quorum."""
        with suppress(TimeoutError):
            async with asyncio.timeout(OTHERS_LEAVING_S_MAX):
                await self._see_others_off()
                while self._can_commit and (self._staged or self._committing):
                    self._work.set()
                    await asyncio.wait([(self._staged or self._committing)[-1].outcome()], timeout=OTHERS_LEAVING_PAUSE_S)
        self._is_running = False
        self._work.set()
        await self._raft.hand_over()
        # Fail what could not be committed, because the node waits for all its requests before it exits.
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node has stopped."))
        await self._snapshots.finish()

    @property
    def _can_commit(self) -> bool:
        return self._failure is None and not self._raft.without_majority.is_set()

    async def _see_others_off(self) -> None:
        """Wait for brokers in controlled shutdown. When a whole cluster stops, they need a majority of the controllers to finish."""
        if not self._raft.node.is_whole_quorum:
            await asyncio.sleep(OTHERS_SIGNAL_S)
        while self._can_commit and any(
            broker.in_controlled_shutdown and not broker.is_fenced for broker in self._publisher.image.cluster.brokers.values()
        ):
            await asyncio.sleep(OTHERS_LEAVING_PAUSE_S)

    # The quorum

    async def _follow_quorum(self) -> bool:
        """Follow leadership changes and replay committed records. Returns False if the replay or the activation must be retried later."""
        if self._active_epoch is not None and not self.is_active:
            self._step_down()
        if self._active_epoch is None:
            try:
                await self._committed.apply_committed()
            except NoDescriptors as error:
                # The records read so far stay applied. The rest is replayed once file descriptors are available.
                if self._shortage_lines.due("replay", asyncio.get_running_loop().time()) is not None:
                    log.warning(
                        "metadata log is waiting for a free file descriptor",
                        extra={"reason": str(error), "help": "raise the limit (ulimit -n, LimitNOFILE=), or lower max.connections"},
                    )
                asyncio.get_running_loop().call_later(SHORTAGE_RETRY_S, self._work.set)
                return False
            # A leader that has committed a record of its own epoch has committed all earlier ones. Any later control records must be
            # replayed first.
            if self._raft.node.has_committed_epoch and self._committed.next_offset == self._raft.node.log_end_offset:
                return await self._activate()
        return True

    def on_node_ended(self, node_id: int) -> None:
        """Fence a broker without waiting for its session to expire: its port refuses connections, and its heartbeats have no connection."""
        if self.is_active:
            self._controller.on_broker_ended(node_id)
            self._schedule.check_sessions_by(self._clock.monotonic_ms())
            self._work.set()

    async def _activate(self) -> bool:
        """Become active. Returns False if the log has no disk space for the activation records."""
        node = self._raft.node
        self._next_offset = node.log_end_offset
        assert self._committed.next_offset == self._next_offset, f"active at {self._next_offset}, replayed to {self._committed.next_offset}"
        records = self._controller.activate(self._bootstrap, self._clock.monotonic_ms(), is_starting=self._is_starting)
        generation = required_generation(self._controller.image, node.epoch, self._restored_generation, self._clock.now_ms())
        if restoring := new_history_records(self._controller.image, generation):
            log.info("starting a new history after a restore", extra={"leader_epoch": generation})
        records += restoring
        self._active_epoch = node.epoch
        self._stage(records, is_atomic=not restoring)
        if self.after_activation is not None and not restoring:
            configured = self.after_activation()
            self._stage(configured)
            records = [*records, *configured]
        await self._commit_staged()
        if records and self.is_active and not self._has_room:
            # Nothing may precede these records: it would become part of the open transaction, and be aborted with it.
            self._active_epoch = None
            asyncio.get_running_loop().call_later(SHORTAGE_RETRY_S, self._work.set)
            return False
        if self.on_active is not None:
            self.on_active()
        return True

    def _step_down(self) -> None:
        """Become a standby. Decisions that were not committed in time fail, although their records may still be in the log."""
        log.info("controller is no longer active", extra={"epoch": self._active_epoch})
        self._active_epoch = None
        self._committed.rewind()
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "Another node has become the active controller."))

    # Decisions

    def _situation(self, api_version: int, principal: str = "") -> Situation:
        return Situation(
            now_ms=self._clock.monotonic_ms(),
            next_offset=self._next_offset,
            kraft_version=self._raft.node.kraft_version,
            api_version=api_version,
            obstacle_to_dynamic_voters=self._raft.node.obstacle_to_upgrade,
            wall_ms=self._clock.now_ms(),
            principal=principal,
        )

    def _presence(self) -> QuorumPresence:
        """Observers fetch only from the leader, so their silence counts from this node's election."""
        silent_since_ms = self._clock.monotonic_ms() - self._silence_ms_max
        silent_ids = {
            node_id
            for node_id in self._controller.image.cluster.controllers
            if max(self._raft.heard_at_ms.get(node_id, silent_since_ms), self._raft.leading_since_ms) <= silent_since_ms
        }
        return QuorumPresence(frozenset(self._raft.node.voters.by_node_id), silent_ids - {self._raft.node.leader_id})

    def _stage(
        self, records: Sequence[MetadataRecord], *, is_atomic: bool = True, is_rest: bool = False, request: Message | None = None
    ) -> StagedDecision | None:
        """Apply a decision's records, or their first slice, to the controller and queue them. Returns what the response must wait for.

        With `is_rest`, the records continue the decision whose previous slice has just been committed.

        Raises:
            RequestRefused: POLICY_VIOLATION; the decision is atomic and does not fit into a batch.
        """
        assert is_rest == self._gate.is_partly_staged, "a decision was made against an incomplete image"
        if not records:
            return self._staged[-1] if self._staged else self._committing[-1] if self._committing else None
        is_sliced = is_rest or (not is_atomic and len(records) > UNSLICED_RECORDS_MAX)
        records, rest = (records[:SLICE_RECORDS_MAX], records[SLICE_RECORDS_MAX:]) if is_sliced else (records, ())
        before = self._controller.image
        try:
            update = self._controller.replay(
                records, base_offset=self._next_offset, epoch=self._raft.node.epoch, append_time_ms=self._clock.now_ms()
            )
            # A metadata version that these records raise applies to them too, because readers apply the version first.
            metadata_version = update.image.features.metadata_version_or_minimum
            values = list(encode_metadata_records(records, metadata_version))
            if is_atomic and not fits_into_batch(values):
                raise RequestRefused(
                    ErrorCode.POLICY_VIOLATION,
                    f"The request changes more metadata than one batch holds ({BATCH_SIZE_MAX >> 20} MiB). Split it into smaller requests.",
                )
        except Exception:
            # Roll back records that cannot be written, or the controller's next offset would differ from the log's.
            self._controller.go_back_to(before)
            raise
        self._next_offset += len(records)
        staged = StagedDecision(records, values, update, rest, request)
        self._gate.set_partly_staged(bool(rest))
        self._staged.append(staged)
        self._work.set()
        return staged

    async def _commit_staged(self) -> None:
        assert not self._committing, "requests would wait forever for earlier records to be committed"
        self._committing = list(self._staged)
        self._staged.clear()
        if not self._committing:
            return
        self._make_way_for_quorum()
        batches = pack((staged.values for staged in self._committing), timestamp_ms=self._clock.now_ms())
        self._schedule.on_append(self._clock.monotonic_ms())
        try:
            high_watermark = await self._raft.commit(batches)
        except NoRoom as error:
            self._refuse_staged(error)
            return
        except RequestRefused:
            # Leadership was lost; `_follow_quorum` cleans up.
            self._work.set()
            return
        if not self._has_room:
            self._has_room = True
            log.info("metadata log has disk space again")
            if self.on_active is not None:
                self.on_active()
        self._snapshots.on_records(sum(len(batch.data) for batch in batches))
        for staged in self._committing:
            assert staged.update.image.offset < high_watermark, "published before it was committed"
            log_fencing(self._publisher.image.cluster, staged.update.image.cluster, staged.request, self._controller)
            self._committed.publish(staged.update)
            self._complete_or_continue(staged)
        self._committing = []
        self._committed.write_snapshot_when_due()

    def _complete_or_continue(self, committed: StagedDecision) -> None:
        if not committed.rest:
            committed.complete()
            return
        following = self._stage(committed.rest, is_atomic=False, is_rest=True, request=committed.request)
        assert following is not None
        following.waiting = committed.waiting

    def _make_way_for_quorum(self) -> None:
        """Replay the decisions at later offsets if Raft control records were appended since the last commit."""
        base_offset = self._raft.node.log_end_offset
        if base_offset == self._next_offset - sum(len(staged.records) for staged in self._committing):
            return
        # No other commit is in progress, so the published image is the state before the first of these decisions.
        self._controller.go_back_to(self._publisher.image)
        for staged in self._committing:
            staged.update = self._controller.replay(
                staged.records, base_offset=base_offset, epoch=self._raft.node.epoch, append_time_ms=self._clock.now_ms()
            )
            base_offset += len(staged.records)
        self._next_offset = base_offset

    def _refuse_staged(self, error: NoRoom) -> None:
        """Discard and fail all decisions since the last commit. None of their records is in the log."""
        if self._has_room:
            self._has_room = False
            log.error("metadata log is out of disk space: changes are rejected until space is freed", extra={"reason": str(error)})
        self._controller.go_back_to(self._publisher.image)
        self._next_offset = self._raft.node.log_end_offset
        self._refuse_waiting(RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR, "The controller has no disk space for the change."))
        # This controller can neither fence brokers nor elect leaders, and another voter may have space.
        self._raft.resign()

    def _refuse_waiting(self, refusal: RequestRefused) -> None:
        for staged in [*self._committing, *self._staged]:
            staged.refuse(refusal)
        self._committing = []
        self._staged.clear()
        self._gate.set_partly_staged(False)

    async def _wait_for_work(self) -> None:
        if self._staged and self.is_active:
            return
        delay_ms = self._schedule.delay_ms(self._clock.monotonic_ms()) if self.is_active else None
        handle = asyncio.get_running_loop().call_later(delay_ms / 1000, self._work.set) if delay_ms is not None else None
        try:
            await self._work.wait()
        finally:
            if handle is not None:
                handle.cancel()
        # Clear only after waiting, so that events set during a commit are not lost.
        self._work.clear()

    def _act_on_time(self) -> None:
        if self._gate.is_partly_staged:
            return
        now_ms = self._clock.monotonic_ms()
        if self._schedule.take_session_check(now_ms):
            self._controller.on_requests_waiting(self._gate.waiting.values(), now_ms)
            records = self._controller.on_time_passed(self._situation(0))
            self._stage(records, is_atomic=False)
            if records and self._has_room:
                self._schedule.check_sessions_by(now_ms + MORE_WORK_PAUSE_MS)
        if not self._staged and self._schedule.is_no_op_due(now_ms):
            self._schedule.on_append(now_ms)
            self._stage([NoOpRecord()])
        # Needed when no further records are written, as on an idle single node.
        self._committed.write_snapshot_when_due()

    def _fail(self, error: BaseException) -> None:
        """After a fatal error, fail the waiting requests and reject new ones."""
        self._is_running = False
        self._failure = error
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node has failed."))
