"""Runs the controller of this node: decides at once, writes in groups, responds when what was decided is committed.

A request is decided in the turn of the loop that brings it, on the metadata as of the last decision. Its records wait in `_staged` until
the commit under way, if any, is through; then all that wait go into the log together and share one wait for the disk. After the commit,
in the order of the decisions: the image is published, then the response leaves. A decision without records may rest on ones that are not
committed yet, so it too waits for what was staged before it.

While another node leads the quorum, nothing is decided here: what is committed is taken from the log and published. A node that wins the
leadership becomes active when everything before it is committed, and one that loses it goes back to what it has published.

What follows from time alone is done here as well: a record without content when the log was idle, and the fencing of silent brokers.

When there is no room for the log, everything that waits for it is refused and forgotten, and the next request is decided on what is
committed; the node serves on, and the log grows again as soon as it can. Any other error of the disk ends the node.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.metadata_flush import SHORTAGE_RETRY_S
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.broker.quorum.raft_peers import respond
from odradek.broker.quorum.snapshot_writer import SnapshotWriter
from odradek.broker.quorum.staged_decision import StagedDecision
from odradek.broker.quorum.stored_quorum import snapshot_to_load
from odradek.controller import elections, features
from odradek.controller.brokers import look_interval_ms
from odradek.controller.controller import Controller, MetadataUpdate, Situation
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.record_codec import MetadataRecord, decode_metadata_records, encode_metadata_records
from odradek.protocol import api_keys
from odradek.protocol.internal_records.metadata import NoOpRecord
from odradek.protocol.message import Message
from odradek.raft import describe
from odradek.raft.batches import ReadBatch, pack
from odradek.raft.snapshot_schedule import SnapshotSettings
from odradek.storage.errors import NoDescriptors, NoRoom

if TYPE_CHECKING:
    from odradek.protocol.messages.describe_quorum import DescribeQuorumRequest
    from odradek.protocol.messages.elect_leaders import ElectLeadersRequest
    from odradek.protocol.messages.update_features import UpdateFeaturesRequest

log = logging.getLogger("odradek.broker.controller_driver")

# How long a controller that stops waits for brokers that stop, too.
OTHERS_LEAVING_S_MAX = 3.0
OTHERS_LEAVING_PAUSE_S = 0.01
# In which a signal to stop reaches the other nodes, and their brokers ask to be let go, if it is meant for the whole cluster.
OTHERS_SIGNAL_S = 0.1
# Decisions that may wait for a commit. Requests beyond it are refused as retriable rather than kept without end.
STAGED_MAX = 10_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerTimes:
    """How often the driver acts on its own; milliseconds, 0 for never."""

    idle_interval_ms_max: int = 500
    broker_session_timeout_ms: int = 9_000


def _is_unclean_election(message: Message) -> bool:
    if message.API_KEY != api_keys.ELECT_LEADERS:
        return False
    return elections.is_unclean(cast("ElectLeadersRequest", message))


class ControllerDriver:
    """The controller of one node: active while the node leads the quorum, else it follows what the active one decides."""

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
    ) -> None:
        self._controller = controller
        self._raft = raft
        self._publisher = publisher
        self._bootstrap = bootstrap
        self._clock = clock
        self._times = times
        self._snapshots = SnapshotWriter(raft, clock, pool, snapshots)
        self._staged: deque[StagedDecision] = deque()
        self._next_offset = 0
        # Everything below was given to the controller while it followed.
        self._followed_offset = 0
        self._followed_snapshots = 0
        self._committing: list[StagedDecision] = []
        self._work = asyncio.Event()
        self._is_running = False
        self._is_starting = True
        self._active_epoch: int | None = None
        self._failure: BaseException | None = None
        self._has_room = True
        self._last_append_ms = clock.monotonic_ms()
        self._last_session_check_ms = clock.monotonic_ms()
        # Hooks for unclean recovery: called when this controller has become active, and awaited before an operator's unclean election.
        self.on_active: Callable[[], None] | None = None
        self.before_unclean_election: Callable[[], Awaitable[None]] | None = None

    @property
    def controller(self) -> Controller:
        return self._controller

    @property
    def raft(self) -> RaftDriver:
        return self._raft

    @property
    def is_active(self) -> bool:
        """Whether this node decides for the cluster now."""
        return self._active_epoch is not None and self._raft.node.is_leader and self._active_epoch == self._raft.node.epoch

    async def start(self) -> None:
        """Take part in the quorum. When this returns, what the quorum has committed is published.

        Raises:
            StartRefused: the log belongs to a release this one cannot follow.
            CorruptRecords: the log or its newest snapshot is damaged.
        """
        self._raft.on_change = self._work.set
        await self._raft.start()
        while not self._raft.node.knows_committed_end:
            await self._wait_for_work()
            self._raft.check()
        self._load()
        self._is_running = True
        while not await self._follow_quorum():
            await self._wait_for_work()
        self._is_starting = False

    async def run(self) -> None:
        """Commit what is staged and do what time calls for, until `stop`. A failure of the disk leaves as it is and ends the node."""
        try:
            while self._is_running:
                await self._wait_for_work()
                self._raft.check()
                await self._follow_quorum()
                if not self.is_active:
                    continue
                try:
                    self._act_on_time()
                except Exception as error:  # a mistake in what time calls for costs nobody else anything
                    log.error("periodic work of the controller failed and is tried again", exc_info=error)
                # What was staged while a commit failed for want of the leadership is refused together with what was to be committed.
                while self._staged and self.is_active:
                    await self._commit_staged()
        except BaseException as error:
            self._fail(error)
            raise

    async def decide(self, message: Message, api_version: int, principal: str = "") -> Message:
        """Decide `message` of `principal` and return the response when its records are committed and applied on this node.

        Raises:
            RequestRefused: the request as a whole ends with an error; NOT_CONTROLLER where another node decides.
        """
        if self.before_unclean_election is not None and _is_unclean_election(message):
            await self.before_unclean_election()
        if not self._is_running or not self.is_active:
            raise RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node is not active.")
        if message.API_KEY == api_keys.DESCRIBE_QUORUM:
            return self._describe_quorum(cast("DescribeQuorumRequest", message), api_version)
        if message.API_KEY in (api_keys.ADD_RAFT_VOTER, api_keys.REMOVE_RAFT_VOTER):
            return await respond(self._raft, message, api_version)
        if len(self._staged) >= STAGED_MAX:
            raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, "The controller has more requests than it can write.")
        decision = self._controller.decide(message, self._situation(api_version, principal))
        if self._raises_kraft_version(message, decision.response):
            await self._raft.upgrade()
            self._publish(MetadataUpdate(self._publisher.image, None))
        # The snapshot file and the log hold one decision whole or not at all; larger ones than a batch do not exist (10,000 records).
        staged = self._stage(decision.records)
        if staged is not None:
            await staged.outcome()
        return decision.response

    def write(self, records: Sequence[MetadataRecord]) -> None:
        """Commit records that the active controller has just decided without a request."""
        assert self.is_active
        self._stage(records)

    def _describe_quorum(self, request: DescribeQuorumRequest, api_version: int) -> Message:
        now_ms = self._clock.monotonic_ms()
        ahead_ms = self._clock.now_ms() - now_ms
        return describe.describe_quorum(self._raft.node, request, api_version, now_ms, self._raft.heard_at_ms, wall_clock_ahead_ms=ahead_ms)

    def _raises_kraft_version(self, request: Message, response: Message) -> bool:
        if request.API_KEY != api_keys.UPDATE_FEATURES:
            return False
        return features.raises_kraft_version(cast("UpdateFeaturesRequest", request), response, self._raft.node.kraft_version)

    async def stop(self) -> None:
        """Commit what is staged, then no more, and leave the quorum to the others."""
        with suppress(TimeoutError):
            async with asyncio.timeout(OTHERS_LEAVING_S_MAX):
                await self._see_others_off()
                while self._can_commit and (self._staged or self._committing):
                    self._work.set()
                    await asyncio.wait([(self._staged or self._committing)[-1].outcome()], timeout=OTHERS_LEAVING_PAUSE_S)
        self._is_running = False
        self._work.set()
        await self._raft.hand_over()
        # What could not be committed any more: the node does not end before all its requests have.
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node has stopped."))
        await self._snapshots.finish()

    @property
    def _can_commit(self) -> bool:
        return self._failure is None and not self._raft.without_majority.is_set()

    async def _see_others_off(self) -> None:
        """Where a whole cluster stops, its last brokers can only be let go while a majority of the controllers is there."""
        if not self._raft.node.is_whole_quorum:
            await asyncio.sleep(OTHERS_SIGNAL_S)
        while self._can_commit and any(
            broker.in_controlled_shutdown and not broker.is_fenced for broker in self._publisher.image.cluster.brokers.values()
        ):
            await asyncio.sleep(OTHERS_LEAVING_PAUSE_S)

    # The quorum

    async def _follow_quorum(self) -> bool:
        """Become active or stop being it, as the quorum says, and take in what others have committed; False if some of that has to wait."""
        if self._active_epoch is not None and not self.is_active:
            self._step_down()
        if self._active_epoch is None:
            try:
                self._apply_committed()
            except NoDescriptors as error:
                # What was read before counts; the rest is taken in when files can be opened again.
                log.warning("metadata log waits for a file to be opened", extra={"reason": str(error)})
                asyncio.get_running_loop().call_later(SHORTAGE_RETRY_S, self._work.set)
                return False
            # A leader that has committed a record of its own epoch has committed everything before. What the quorum has written about
            # itself since then comes first.
            if self._raft.node.has_committed_epoch and self._followed_offset == self._raft.node.log_end_offset:
                await self._activate()
        return True

    def on_node_ended(self, node_id: int) -> None:
        """A node's port refuses, so its process has ended, and the broker in it: its partitions need not wait for its session."""
        if self.is_active:
            self._controller.on_broker_ended(node_id)
            self._last_session_check_ms = 0
            self._work.set()

    async def _activate(self) -> None:
        node = self._raft.node
        self._next_offset = node.log_end_offset
        assert self._followed_offset == self._next_offset, f"active at {self._next_offset} with records up to {self._followed_offset}"
        records = self._controller.activate(self._bootstrap, self._clock.monotonic_ms(), is_starting=self._is_starting)
        self._active_epoch = node.epoch
        self._stage(records)
        await self._commit_staged()
        if self.on_active is not None:
            self.on_active()

    def _step_down(self) -> None:
        """Another node decides from now on. What was decided here and did not get into the log in time may still be in it."""
        log.info("controller is not active any more", extra={"epoch": self._active_epoch})
        self._active_epoch = None
        self._controller.go_back_to(self._publisher.image)
        self._followed_offset = max(self._publisher.image.offset + 1, self._raft.log.start_offset)
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "Another node has become the active controller."))

    def _apply_committed(self) -> None:
        if self._raft.installed_count != self._followed_snapshots:
            self._load()
            return
        for batch in self._raft.log.read(self._followed_offset):
            if batch.next_offset > self._raft.high_watermark:
                break
            self._followed_offset = batch.next_offset
            self._snapshots.on_records(batch.size)
            if batch.values:
                update = self._replay(batch)
                self._publish(update)
        self._write_snapshot_when_due()

    def _write_snapshot_when_due(self) -> None:
        if not self._controller.has_open_transaction:
            self._snapshots.write_when_due(self._publisher.image)

    def _publish(self, update: MetadataUpdate) -> None:
        """Tell what is committed. The level of the quorum stands in records of its own, which the controller does not see."""
        kraft_version = self._raft.node.kraft_version
        image = update.image if update.image.kraft_version == kraft_version else replace(update.image, kraft_version=kraft_version)
        self._publisher.publish(update.delta, image)

    def _replay(self, batch: ReadBatch) -> MetadataUpdate:
        return self._controller.replay(
            decode_metadata_records(batch.values),
            base_offset=batch.base_offset,
            epoch=batch.epoch,
            append_time_ms=batch.max_timestamp_ms,
        )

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

    def _stage(self, records: Sequence[MetadataRecord]) -> StagedDecision | None:
        """Take a decision's records into the controller and queue them; what a response rests on, None when nothing is outstanding."""
        if not records:
            return self._staged[-1] if self._staged else self._committing[-1] if self._committing else None
        before = self._controller.image
        try:
            update = self._controller.replay(
                records, base_offset=self._next_offset, epoch=self._raft.node.epoch, append_time_ms=self._clock.now_ms()
            )
            # The level that these records raise holds for them too: readers take the level first.
            metadata_version = update.image.features.metadata_version_or_minimum
            values = list(encode_metadata_records(records, metadata_version))
        except Exception:
            # What cannot be written must not be decided upon: the next offset would be another one in the log than here.
            self._controller.go_back_to(before)
            raise
        self._next_offset += len(records)
        staged = StagedDecision(records, values, update)
        self._staged.append(staged)
        self._work.set()
        return staged

    async def _commit_staged(self) -> None:
        assert not self._committing, "somebody would wait for ever for what was to be committed before"
        self._committing = list(self._staged)
        self._staged.clear()
        if not self._committing:
            return
        self._make_way_for_quorum()
        batches = pack((staged.values for staged in self._committing), timestamp_ms=self._clock.now_ms())
        self._last_append_ms = self._clock.monotonic_ms()
        try:
            high_watermark = await self._raft.commit(batches)
        except NoRoom as error:
            self._refuse_staged(error)
            return
        except RequestRefused:
            # The leadership is lost; `_follow_quorum` has the rest.
            self._work.set()
            return
        if not self._has_room:
            self._has_room = True
            log.info("metadata log has room again")
        self._snapshots.on_records(sum(len(batch.data) for batch in batches))
        for staged in self._committing:
            assert staged.update.image.offset < high_watermark, "published before it was committed"
            self._publish(staged.update)
            staged.complete()
        self._committing = []
        self._write_snapshot_when_due()

    def _make_way_for_quorum(self) -> None:
        """Records of the quorum itself may have come into the log since the last commit: what was decided upon stands behind them."""
        base_offset = self._raft.node.log_end_offset
        if base_offset == self._next_offset - sum(len(staged.records) for staged in self._committing):
            return
        # Nothing else is under way, so the metadata before the first of these decisions are those that are published.
        self._controller.go_back_to(self._publisher.image)
        for staged in self._committing:
            staged.update = self._controller.replay(
                staged.records, base_offset=base_offset, epoch=self._raft.node.epoch, append_time_ms=self._clock.now_ms()
            )
            base_offset += len(staged.records)
        self._next_offset = base_offset

    def _refuse_staged(self, error: NoRoom) -> None:
        """Nothing of what was decided since the last commit is in the log, nor ever will be."""
        if self._has_room:
            self._has_room = False
            log.error("metadata log has no room: changes are refused until there is", extra={"reason": str(error)})
        self._controller.go_back_to(self._publisher.image)
        self._next_offset = self._raft.node.log_end_offset
        self._refuse_waiting(RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR, "The disk of the controller has no room for the change."))

    def _refuse_waiting(self, refusal: RequestRefused) -> None:
        for staged in [*self._committing, *self._staged]:
            staged.refuse(refusal)
        self._committing = []
        self._staged.clear()

    async def _wait_for_work(self) -> None:
        if self._staged and self.is_active:
            return
        delay_ms = self._delay_ms()
        handle = asyncio.get_running_loop().call_later(delay_ms / 1000, self._work.set) if delay_ms is not None else None
        try:
            await self._work.wait()
        finally:
            if handle is not None:
                handle.cancel()
        # Only now: what happened while a commit was waited for has to be looked at, too.
        self._work.clear()

    def _delay_ms(self) -> int | None:
        if not self.is_active:
            return None
        now_ms = self._clock.monotonic_ms()
        deadlines = [self._last_session_check_ms + self._session_check_interval_ms]
        if self._is_kept_moving(now_ms):
            deadlines.append(self._last_append_ms + self._times.idle_interval_ms_max)
        return max(min(deadlines) - now_ms, 0)

    @property
    def _session_check_interval_ms(self) -> int:
        return look_interval_ms(self._times.broker_session_timeout_ms)

    def _act_on_time(self) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._last_session_check_ms >= self._session_check_interval_ms:
            self._last_session_check_ms = now_ms
            self._stage(self._controller.on_time_passed(self._situation(0)))
        is_idle = not self._staged and now_ms - self._last_append_ms >= self._times.idle_interval_ms_max
        if is_idle and self._is_kept_moving(now_ms):
            self._last_append_ms = now_ms
            self._stage([NoOpRecord()])
        # Also where nothing is ever written again, as on a node that is alone and idle.
        self._write_snapshot_when_due()

    def _is_kept_moving(self, now_ms: int) -> bool:
        """Whether something is written when there is nothing to write.

        Followers and observers measure by it how far behind they are (KIP-835). A node that is alone has none, and lets its disk sleep.
        """
        return self._times.idle_interval_ms_max > 0 and self._raft.node.is_followed(now_ms)

    def _load(self) -> None:
        """Bring the controller and the image to the committed end of the log."""
        metadata_log = self._raft.log
        self._controller.begin(self._raft.node.kraft_version)
        loaded = snapshot_to_load(metadata_log)
        from_offset = metadata_log.start_offset
        if loaded is not None:
            snapshot_id, snapshot = loaded
            from_offset = snapshot_id.end_offset
            records = decode_metadata_records(snapshot.values)
            self._controller.load_snapshot(
                records,
                end_offset=snapshot_id.end_offset,
                epoch=snapshot_id.epoch,
                append_time_ms=snapshot.last_contained_log_timestamp_ms,
            )
        self._followed_offset = from_offset
        self._followed_snapshots = self._raft.installed_count
        for batch in metadata_log.read(from_offset):
            if batch.next_offset > self._raft.high_watermark:
                break
            self._followed_offset = batch.next_offset
            self._snapshots.on_records(batch.size)
            if batch.values:
                self._replay(batch)
        self._snapshots.on_start()
        image = self._controller.image
        self._publisher.publish(MetadataDelta.of_everything(image, known=self._publisher.image), image)

    def _fail(self, error: BaseException) -> None:
        """Nothing can be promised any more: waiting requests are refused, and no new one is taken."""
        self._is_running = False
        self._failure = error
        self._refuse_waiting(RequestRefused(ErrorCode.NOT_CONTROLLER, "The controller of this node has failed."))
