"""Runs the replica of the metadata log that lives on this node: hands it events, and does what it decides, in its order.

Appending goes to the page cache and happens at once. What has to wait for the disk goes to the pool: the election file holds up every later
effect, a flush none, so that the loop goes on serving. What is proposed while a flush is under way goes together into the next.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from typing import assert_never

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, RequestRefused, StartRefused, StorageFailure
from odradek.broker.quorum.commit_waiters import CommitWaiters
from odradek.broker.quorum.disk_work import DiskWork
from odradek.broker.quorum.ended_voters import EndedVoters
from odradek.broker.quorum.metadata_flush import MetadataFlush
from odradek.broker.quorum.raft_peers import RaftPeers
from odradek.broker.quorum.stored_quorum import quorum_history
from odradek.raft.effects import (
    AppendFetched,
    AppendToLog,
    Effect,
    FlushLog,
    HighWatermarkAdvanced,
    InstallSnapshot,
    LeadershipChanged,
    PersistElection,
    ProposalRefused,
    Respond,
    RespondWithRecords,
    RespondWithSnapshot,
    SendRequest,
    TruncateLog,
    WriteSnapshotPart,
)
from odradek.raft.election_state import ElectionState
from odradek.raft.events import (
    AppendRefused,
    BatchesProposed,
    DeadlineReached,
    Event,
    LogFlushed,
    ProposedBatch,
    RequestFailed,
    RequestReceived,
    ResignRequested,
    ResponseReceived,
    SnapshotInstalled,
    SnapshotWritten,
    Started,
    UpgradeRequested,
)
from odradek.raft.log_cuts import LogCuts
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import NO_LEADER, FetchRequest, FetchSnapshotResponse, PeerRequest, PeerResponse, VersionsRequest
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.node import RaftNode, RaftTimeouts
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.snapshot_files import Snapshot, SnapshotId
from odradek.raft.voters import Voter, VoterEndpoint, VoterSet
from odradek.raft.wire.common import PART_BYTES_MAX, RESPONSE_BYTES_MAX, Dialect
from odradek.storage.errors import NoRoom

log = logging.getLogger("odradek.broker.raft_driver")

# A voter that does not respond in this time is not waited for by a leader that goes.
HAND_OVER_S_MAX = 0.5


class RaftDriver:
    """The replica, its log, its election file, and the way to its peers."""

    def __init__(
        self,
        node: RaftNode,
        metadata_log: MetadataLog,
        quorum_state: QuorumStateFile,
        peers: RaftPeers,
        clock: Clock,
        pool: Executor,
    ) -> None:
        self._node = node
        self._log = metadata_log
        self._quorum_state = quorum_state
        self._peers = peers
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._high_watermark = metadata_log.start_offset
        self._effects: deque[Effect] = deque()
        self._is_performing = False
        self._disk = DiskWork(pool, go_on=self._perform, failing=self._failing)
        self._cuts = LogCuts()
        self._flush = MetadataFlush(metadata_log, pool, self._cuts, on_flushed=self._on_flushed, failing=self._failing)
        self._is_closed = False
        self._has_handed_over = False
        self._timer: asyncio.TimerHandle | None = None
        self._waiters = CommitWaiters()
        self._tickets: dict[int, asyncio.Future[PeerResponse]] = {}
        self._ticket_numbers = count()
        self._refused_append: NoRoom | None = None
        # Set when the others know that this leader goes.
        self._told: asyncio.Event | None = None
        self._failure: BaseException | None = None
        # Called after every change of the leadership, of the high watermark, and when a snapshot took the place of the log.
        self.on_change: Callable[[], None] = _nothing
        # Called with the id of a node that has ended, as often as somebody finds its port closed.
        self.on_ended: Callable[[int], None] = _nothing
        self._ended = EndedVoters(lambda: self._node.voter_ids)
        # When this node last heard of each other one, on the clock that never jumps. A new leader would know of nobody who is silent.
        self.heard_at_ms: dict[int, int] = {}
        # How often a snapshot of the leader took the place of the log.
        self.installed_count = 0

    @classmethod
    def open(
        cls,
        metadata_log: MetadataLog,
        quorum_state: QuorumStateFile,
        *,
        local: Voter,
        static_voters: VoterSet | None,
        bootstrap: tuple[VoterEndpoint, ...],
        joins_by_itself: bool = False,
        timeouts: RaftTimeouts,
        peers: RaftPeers,
        clock: Clock,
        pool: Executor,
        rng: random.Random,
    ) -> RaftDriver:
        """Make the replica from what is on disk. `static_voters` count only where neither log nor snapshot names voters.

        Raises:
            StartRefused: nobody names the voters, nor a controller that could.
        """
        history = quorum_history(metadata_log)
        if history.voters is None:
            history.voters = static_voters
        if history.voters is None and not bootstrap:
            raise StartRefused(
                f"the metadata log in {metadata_log.directory} names no voters: format it for a quorum of its own, or set "
                "controller.quorum.voters"
            )
        node = RaftNode(
            local=local,
            history=history,
            election=quorum_state.read(),
            log=metadata_log.outline(),
            timeouts=timeouts,
            rng=rng,
            append_time_ms=clock.now_ms,
            bootstrap=bootstrap,
            joins_by_itself=joins_by_itself,
        )
        return cls(node, metadata_log, quorum_state, peers, clock, pool)

    @property
    def node(self) -> RaftNode:
        return self._node

    @property
    def log(self) -> MetadataLog:
        return self._log

    @property
    def high_watermark(self) -> int:
        """Everything below is committed."""
        return self._high_watermark

    @property
    def without_majority(self) -> asyncio.Event:
        """Set while so many voters have ended that the others can neither commit nor elect anybody."""
        return self._ended.without_majority

    @property
    def dialect(self) -> Dialect:
        """How controllers of this cluster speak of it."""
        return self._peers.dialect

    def check(self) -> None:
        """Raises:
        StorageFailure, OSError or CorruptRecords: this replica has failed for good, with that error.
        """
        if self._failure is not None:
            raise self._failure

    async def start(self) -> None:
        """Take part in the quorum; a node that is the whole quorum leads when this returns, and its log is committed.

        Raises:
            StartRefused: the disk takes neither the election nor the leader's first record.
        """
        try:
            self._take(Started())
            self.check()
            if self._node.is_whole_quorum:
                await self._until_committed(self._node.log_end_offset)
        except (OSError, StorageFailure) as error:
            raise StartRefused(f"the quorum cannot be led from {self._log.directory}: {error}") from error

    async def commit(self, batches: Sequence[ProposedBatch]) -> int:
        """Append `batches`, wait until they are committed; the high watermark then.

        Raises:
            RequestRefused: NOT_CONTROLLER, this node does not lead, or not long enough to know what became of them.
            NoRoom: nothing of it is in the log, which goes on as if it had not been asked for.
            StorageFailure: the disk failed; nothing more can be promised.
        """
        self.check()
        if not self._node.is_leader:
            raise RequestRefused(ErrorCode.NOT_CONTROLLER)
        # What the quorum writes about itself may have been refused before.
        self._refused_append = None
        self._take(BatchesProposed(tuple(batches)))
        refused, self._refused_append = self._refused_append, None
        if refused is not None:
            raise refused
        self.check()
        await self._until_committed(self._node.log_end_offset)
        return self._high_watermark

    async def upgrade(self) -> None:
        """Raise kraft.version so that voters can be added and removed, and wait until that is committed.

        Raises:
            RequestRefused: NOT_CONTROLLER, this node does not lead, or not long enough.
        """
        self._take(UpgradeRequested())
        await self._until_committed(self._node.log_end_offset)

    async def respond(self, request: PeerRequest) -> PeerResponse:
        """What another replica gets for `request`, now or when there is something to say."""
        if isinstance(request, FetchRequest):
            # A leader asks nobody who fetches from it.
            self._note_alive(request.replica.node_id)
        ticket = next(self._ticket_numbers)
        response: asyncio.Future[PeerResponse] = self._loop.create_future()
        self._tickets[ticket] = response
        self._take(RequestReceived(ticket, request))
        return await response

    def resign(self) -> None:
        """Leave the leadership to another voter, if this node has it or may get it, and there is one."""
        if not self._node.is_whole_quorum:
            self._take(ResignRequested())

    async def hand_over(self) -> None:
        """As `resign`, and wait a moment until the others have heard of it: they need not miss this leader first.

        This node does not stand for election any more. It takes no requests of others soon, and would lead a quorum that cannot reach it.
        """
        self.resign()
        if self._node.has_to_tell:
            self._told = asyncio.Event()
            with suppress(TimeoutError):
                async with asyncio.timeout(HAND_OVER_S_MAX):
                    await self._told.wait()
        self._has_handed_over = True

    def on_snapshot_written(self, snapshot_id: SnapshotId) -> None:
        """This node has a new snapshot; what it makes obsolete in the log is gone."""
        outline = self._log.outline()
        self._take(SnapshotWritten(OffsetAndEpoch(*snapshot_id), outline.start))

    def abandon(self) -> None:
        """Speak to nobody any more, and leave the log as a crash would."""
        self._is_closed = True
        self._flush.close()
        self._disk.close()
        self._peers.close()
        for waiting in self._tickets.values():
            waiting.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def close(self) -> None:
        """Speak to nobody any more, and close the log.

        Raises:
            OSError or StorageFailure: what is in the log may not be on the disk.
        """
        self.abandon()
        self._log.close()

    # Events and effects

    def _take(self, event: Event) -> None:
        """Have the replica decide, and do what it decided as far as nothing has to be waited for."""
        if self._is_closed or self._failure is not None:
            return
        with self._failing():
            self._decide(event)
            self._perform()
            self._arm()

    def _decide(self, event: Event) -> None:
        effects = self._node.step(event, self._clock.monotonic_ms())
        self._cuts.note(effects)
        self._effects += effects

    def _on_outcome(self, outcome: ResponseReceived | RequestFailed) -> None:
        self._take(outcome)
        # A VersionsRequest probes the address that an operator gave for a new voter. A refusal there may only mean a typo.
        if isinstance(outcome, RequestFailed) and outcome.is_refused and not isinstance(outcome.request, VersionsRequest):
            self._ended.note_ended(outcome.node_id)
            self.on_ended(outcome.node_id)
        elif isinstance(outcome, ResponseReceived):
            self._note_alive(outcome.node_id)
        if self._told is not None and not self._node.has_to_tell:
            self._told.set()

    def _note_alive(self, node_id: int) -> None:
        self.heard_at_ms[node_id] = self._clock.monotonic_ms()
        self._ended.note_alive(node_id)

    def _perform(self) -> None:
        # An effect may cause the next event: what follows from that comes after all that was decided before.
        if self._is_performing:
            return
        self._is_performing = True
        try:
            while self._effects and not self._disk.is_under_way:
                self._do(self._effects.popleft())
        finally:
            self._is_performing = False

    def _do(self, effect: Effect) -> None:
        match effect:
            case PersistElection(state):
                if not self._is_election_outdated():
                    self._write_election(state)
            case AppendToLog(base_offset, leader_epoch, batches):
                assert base_offset == self._log.end_offset, f"append at {base_offset}, the log ends at {self._log.end_offset}"
                self._append(base_offset, partial(self._log.append, batches, leader_epoch))
            case AppendFetched(base_offset, data):
                self._append_fetched(data)
            case TruncateLog(end_offset):
                log.info("metadata log cut to the leader's", extra={"from": self._log.end_offset, "to": end_offset})
                self._log.truncate(end_offset)
                self._on_cut()
            case FlushLog():
                self._flush.begin()
            case SendRequest():
                self._peers.send(effect, self._on_outcome)
            case Respond(ticket, response):
                self._respond(ticket, response)
            case RespondWithRecords(ticket, offset, response):
                self._respond(ticket, replace(response, records=self._log.read_bytes(offset, RESPONSE_BYTES_MAX)))
            case RespondWithSnapshot(ticket, _, response):
                self._respond(ticket, self._snapshot_part(response))
            case WriteSnapshotPart(snapshot, position, data):
                self._log.write_snapshot_part(SnapshotId(*snapshot), position, data)
            case InstallSnapshot(snapshot):
                self._install(SnapshotId(*snapshot))
            case LeadershipChanged(leader_id, epoch):
                self._on_leadership(leader_id, epoch)
            case HighWatermarkAdvanced(offset):
                self._on_committed(offset)
            case ProposalRefused():
                raise AssertionError("a proposal was made without the leadership")
            case _:
                assert_never(effect)

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        deadline_ms = self._node.deadline_ms()
        if deadline_ms is not None:
            delay_ms = max(deadline_ms - self._clock.monotonic_ms(), 0)
            self._timer = self._loop.call_later(delay_ms / 1000, self._on_deadline, deadline_ms)

    def _on_deadline(self, deadline_ms: int) -> None:
        # Who has nobody to hand over to leads to the end: those who fetch from it wait for their responses.
        if not self._has_handed_over or self._node.is_leader:
            self._take(DeadlineReached(max(self._clock.monotonic_ms() - deadline_ms, 0)))

    @contextmanager
    def _failing(self) -> Iterator[None]:
        """An error of the disk in here is the end of this replica."""
        try:
            yield
        except (OSError, StorageFailure, CorruptRecords) as error:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        """Nothing can be promised any more."""
        self._failure = error
        self._waiters.fail(error)
        self.on_change()

    # The disk

    def _is_election_outdated(self) -> bool:
        """Whether another state follows before anybody hears of this one: a node that is the whole quorum stands and is elected at once."""
        following = next((effect for effect in self._effects if not isinstance(effect, LeadershipChanged)), None)
        return isinstance(following, PersistElection)

    def _write_election(self, state: ElectionState) -> None:
        """For want of room or descriptors it is written anew a moment later: nobody has heard of the vote yet.

        A node that is the whole quorum does so only at its start, which is refused instead.
        """
        write = partial(self._quorum_state.write, state, self._node.kraft_version, self._node.voter_ids)
        self._disk.do(write, _nothing, is_patient=not self._node.is_whole_quorum)

    def _append(self, base_offset: int, append: Callable[[], None]) -> None:
        try:
            append()
        except NoRoom as error:
            if self._log.end_offset != base_offset:
                raise StorageFailure(f"the metadata log took a part of what belongs together: {error}") from error
            self._refused_append = error
            self._decide(AppendRefused(base_offset))
            if self._node.is_leader and not self._node.has_committed_epoch:
                # Without its first record a leader can commit nothing. Another may have the room.
                if self._node.is_whole_quorum:
                    raise
                self.resign()

    def _append_fetched(self, data: bytes) -> None:
        try:
            self._log.append_fetched(data)
        except NoRoom as error:
            log.error("metadata log has no room for what the leader has written", extra={"reason": str(error)})
            self._decide(AppendRefused(self._log.end_offset))

    def _on_flushed(self, end_offset: int) -> None:
        self._take(LogFlushed(min(end_offset, self._node.log_end_offset)))

    def _on_cut(self) -> None:
        """What is left of the log has to be known to be on the disk; flushes of before do not count."""
        self._cuts.perform()
        self._flush.begin()

    def _install(self, snapshot_id: SnapshotId) -> None:
        def installed(snapshot: Snapshot) -> None:
            self.installed_count += 1
            history = snapshot.quorum or self._node.committed_quorum
            log.info("metadata snapshot of the leader taken over", extra={"end_offset": snapshot_id.end_offset, "epoch": snapshot_id.epoch})
            self._take(SnapshotInstalled(OffsetAndEpoch(*snapshot_id), history))
            self._on_cut()

        self._disk.do(partial(self._log.install_snapshot, snapshot_id), installed)

    # Who waits

    async def _until_committed(self, end_offset: int) -> None:
        if self._high_watermark < end_offset:
            await self._waiters.until(end_offset)

    def _on_committed(self, offset: int) -> None:
        if offset > self._log.end_offset:
            # Decided together with an append for which there was no room; it comes again with the records.
            return
        self._high_watermark = offset
        self._log.advance_high_watermark(offset)
        self._waiters.on_committed(offset)
        self.on_change()

    def _on_leadership(self, leader_id: int, epoch: int) -> None:
        if leader_id != NO_LEADER:
            log.info("quorum leadership changed", extra={"leader": leader_id, "epoch": epoch})
        if not self._node.is_leader:
            self._waiters.fail(RequestRefused(ErrorCode.NOT_CONTROLLER))
        self.on_change()

    def _respond(self, ticket: int, response: PeerResponse) -> None:
        waiting = self._tickets.pop(ticket)
        # Whoever has asked may have gone meanwhile.
        if not waiting.done():
            waiting.set_result(response)

    def _snapshot_part(self, response: FetchSnapshotResponse) -> FetchSnapshotResponse:
        part = self._log.read_snapshot_part(SnapshotId(*response.snapshot), response.position, PART_BYTES_MAX)
        if part is None:
            return replace(response, error=ErrorCode.SNAPSHOT_NOT_FOUND)
        size, data = part
        if response.position >= size:
            return replace(response, error=ErrorCode.POSITION_OUT_OF_RANGE)
        return replace(response, size=size, data=data)


def _nothing(_: object = None) -> None:
    pass
