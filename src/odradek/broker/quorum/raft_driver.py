"""Runs this node's KRaft replica: feeds it events and performs its effects in order.

Appends go to the page cache synchronously. Blocking disk I/O runs on the pool, so that the event loop keeps serving. Writing the quorum
state file blocks all later effects, while a flush blocks none. Records proposed during a flush share the next one.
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
from odradek.broker.quorum.address_watch import AddressWatch
from odradek.broker.quorum.commit_waiters import CommitWaiters
from odradek.broker.quorum.disk_work import DiskWork
from odradek.broker.quorum.ended_voters import EndedVoters
from odradek.broker.quorum.history_guard import HistoryGuard
from odradek.broker.quorum.metadata_flush import MetadataFlush
from odradek.broker.quorum.raft_peers import RaftPeers, is_from_another_node
from odradek.broker.quorum.restore_watch import RestoreWatch
from odradek.broker.quorum.stored_quorum import quorum_history
from odradek.broker.quorum.wait_log import Waits
from odradek.broker.requests.later import Later
from odradek.net.peer_client import PeerClient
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
from odradek.raft.messages import NO_LEADER, FetchRequest, FetchResponse, FetchSnapshotResponse, PeerRequest, PeerResponse, VersionsRequest
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.node import RaftNode, RaftTimeouts
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.restores import Restore
from odradek.raft.snapshot_files import Snapshot, SnapshotId
from odradek.raft.voters import Voter, VoterEndpoint, VoterSet
from odradek.raft.wire.common import PART_BYTES_MAX, RESPONSE_BYTES_MAX, Dialect
from odradek.storage.errors import NoRoom, is_shortage

log = logging.getLogger(__name__)

# How long a resigning leader waits for the voters to respond.
HAND_OVER_S_MAX = 0.5
# A disk error or a missed restore.
FATAL_ERRORS = (OSError, StorageFailure, CorruptRecords, StartRefused)


class RaftDriver:
    """Connects the Raft state machine to its log, its quorum state file and its peers."""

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
        peers.is_leader = lambda: node.is_leader
        peers.is_voter = lambda: node.is_voter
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
        # The replica's next deadline. Nearly every event postpones it, so the timer may be armed for an earlier time.
        self._deadline_ms: int | None = None
        self._armed_for_ms = 0
        self._waiters = CommitWaiters()
        self._tickets: dict[int, Later[PeerResponse]] = {}
        self._ticket_numbers = count()
        self._refused_append: NoRoom | None = None
        # Set once the other voters have been notified of this leader's resignation.
        self._told: asyncio.Event | None = None
        self._failure: BaseException | None = None
        # Called when the leader or the high watermark changes, and when a snapshot replaces the log.
        self.on_change: Callable[[], None] = _nothing
        # Called with a node's id each time that node refuses a connection.
        self.on_ended: Callable[[int], None] = _nothing
        self._ended = EndedVoters(lambda: self._node.voter_ids)
        self._restores = RestoreWatch(node)
        self.address_watch = AddressWatch(node)
        self._history = HistoryGuard(node, metadata_log)
        # The monotonic time of the last message from each node. A new leader has no other information about silent nodes.
        self.heard_at_ms: dict[int, int] = {}
        # The last leader other than this node, and the monotonic time at which this node last became the leader.
        self.previous_leader_id = NO_LEADER
        self.leading_since_ms = clock.monotonic_ms()
        # The highest high watermark that a leader has sent, whether or not this log has reached it, and the responses that had one.
        self.leader_high_watermark = 0
        self.fetches_count = 0
        self._shortage_lines = Waits(quiet_s=0)
        # The number of snapshots installed from the leader.
        self.installed_count = 0
        # For metrics: records appended as the leader and as a follower, and the commits with their total time.
        self.appended_count = self.fetched_count = self.commits_count = self.commit_ms_total = 0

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
        restore: Restore | None = None,
        timeouts: RaftTimeouts,
        peers: RaftPeers,
        clock: Clock,
        pool: Executor,
        rng: random.Random,
    ) -> RaftDriver:
        """Create the replica from its files. `static_voters` apply only if neither the log nor a snapshot has a voter set.

        Raises:
            StartRefused: there is no voter set and no bootstrap controller.
        """
        history = quorum_history(metadata_log)
        if history.voters is None:
            history.voters = static_voters
        if history.voters is None and not bootstrap:
            raise StartRefused(
                f"the metadata log in {metadata_log.directory} has no voters: format it with --standalone or --initial-controllers, or "
                "set controller.quorum.voters"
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
            restore=restore,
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
        """All records below this offset are committed."""
        return self._high_watermark

    @property
    def without_majority(self) -> asyncio.Event:
        """Set while too few voters remain to commit records or elect a leader."""
        return self._ended.without_majority

    def is_refusing(self, node_id: int) -> bool:
        """Whether a node's controller port has refused a connection since its last message."""
        return node_id in self._ended

    @property
    def dialect(self) -> Dialect:
        """The cluster id and listener name used in Raft requests."""
        return self._peers.dialect

    @property
    def client(self) -> PeerClient:
        return self._peers.client

    def check(self) -> None:
        """Raise the replica's fatal error (StorageFailure, OSError, CorruptRecords or StartRefused), if it has one."""
        if self._failure is not None:
            raise self._failure

    async def start(self) -> None:
        """Join the quorum. If this node is the only voter, it is the leader on return and its log is committed.

        Raises:
            StartRefused: the quorum state or the leader's first record could not be written.
        """
        try:
            self._history.check_start()
            self._take(Started())
            self.check()
            if self._node.is_whole_quorum:
                await self._until_committed(self._node.log_end_offset)
        except (OSError, StorageFailure) as error:
            raise StartRefused(
                f"cannot become quorum leader with {self._log.directory}: {error}; check whether the disk is full, read-only or broken"
            ) from error

    async def commit(self, batches: Sequence[ProposedBatch]) -> int:
        """Append `batches`, wait until they are committed, and return the high watermark.

        Raises:
            RequestRefused: NOT_CONTROLLER; this node is not the leader, or lost leadership and the outcome is unknown.
            NoRoom: nothing was appended, and the log remains usable.
            StorageFailure: the disk failed, which is fatal.
        """
        self.check()
        if not self._node.is_leader:
            raise RequestRefused(ErrorCode.NOT_CONTROLLER)
        # An earlier append of control records may have left an error here.
        self._refused_append = None
        self._take(BatchesProposed(tuple(batches)))
        refused, self._refused_append = self._refused_append, None
        if refused is not None:
            raise refused
        self.check()
        started_ms = self._clock.monotonic_ms()
        await self._until_committed(self._node.log_end_offset)
        self.commits_count += 1
        self.commit_ms_total += self._clock.monotonic_ms() - started_ms
        return self._high_watermark

    async def upgrade(self) -> None:
        """Raise kraft.version so that voters can be added and removed, and wait until that is committed.

        Raises:
            RequestRefused: NOT_CONTROLLER; this node is not the leader, or lost leadership before the commit.
        """
        self._take(UpgradeRequested())
        await self._until_committed(self._node.log_end_offset)

    async def respond(self, request: PeerRequest) -> PeerResponse:
        """Return the response to another replica's request, which may wait for new data."""
        if isinstance(request, FetchRequest):
            # A leader sends no requests to its followers, so only their fetches show that they are alive.
            self._note_alive(request.replica.node_id)
        ticket = next(self._ticket_numbers)
        response: Later[PeerResponse] = Later()
        self._tickets[ticket] = response
        self._take(RequestReceived(ticket, request))
        return await response

    async def probe(self, voter: Voter) -> str | None:
        """Return why this node cannot reach `voter`, or None if it can."""
        return await self._peers.probe(voter, self._node.key, self._node.epoch)

    def resign(self) -> None:
        """Resign as leader or candidate, unless this node is the only voter."""
        if not self._node.is_whole_quorum:
            self._take(ResignRequested())

    async def hand_over(self) -> None:
        """Resign, and wait briefly until the other voters are notified, so that they need not wait for their fetch timeout.

        This node no longer runs for election: it is about to stop accepting requests, and would be a leader that the quorum cannot reach.
        """
        self.resign()
        if self._node.has_to_tell:
            self._told = asyncio.Event()
            with suppress(TimeoutError):
                async with asyncio.timeout(HAND_OVER_S_MAX):
                    await self._told.wait()
        self._has_handed_over = True

    def on_snapshot_written(self, snapshot_id: SnapshotId) -> None:
        """Notify the replica of a new local snapshot and the resulting log start offset."""
        outline = self._log.outline()
        self._take(SnapshotWritten(OffsetAndEpoch(*snapshot_id), outline.start))

    def abandon(self) -> None:
        """Stop all communication, and leave the log unclosed as a crash would."""
        self._is_closed = True
        self._flush.close()
        self._disk.close()
        self._peers.close()
        if self._timer is not None:
            self._timer.cancel()

    def close(self) -> None:
        """Stop all communication, and close the log.

        Raises:
            OSError or StorageFailure: the log may not be fully flushed.
        """
        self.abandon()
        self._log.close()

    # Events and effects

    def _take(self, event: Event) -> None:
        """Feed an event to the replica, and perform its effects until one has to wait for the disk."""
        if self._is_closed or self._failure is not None:
            return
        try:
            self._decide(event)
            self._perform()
            self._arm(self._node.deadline_ms())
        except FATAL_ERRORS as error:
            self._fail(error)

    def _decide(self, event: Event) -> None:
        knew_committed_end = self._node.knows_committed_end
        effects = self._node.step(event, self._clock.monotonic_ms())
        self._cuts.note(effects)
        self._effects += effects
        if not knew_committed_end and self._node.knows_committed_end and self._high_watermark == self._node.committed_offset:
            # No commit will announce this: an installed snapshot already ends at the leader's high watermark.
            self.on_change()

    def _on_outcome(self, outcome: ResponseReceived | RequestFailed) -> None:
        try:
            self._restores.check(outcome)
            if isinstance(outcome, ResponseReceived) and not self._is_closed:
                self._history.check_response(outcome)
                self.address_watch.check(outcome)
        except FATAL_ERRORS as error:
            self._fail(error)
        self._take(outcome)
        # A VersionsRequest probes the address that an operator gave for a new voter. A refusal there may only mean a typo.
        if isinstance(outcome, RequestFailed) and outcome.is_refused and not isinstance(outcome.request, VersionsRequest):
            self._ended.note_ended(outcome.node_id)
            self.on_ended(outcome.node_id)
        elif isinstance(outcome, ResponseReceived) and not is_from_another_node(outcome.response):
            self._note_alive(outcome.node_id)
            self._note_high_watermark(outcome.response)
        if self._told is not None and not self._node.has_to_tell:
            self._told.set()

    def _note_high_watermark(self, response: PeerResponse) -> None:
        if isinstance(response, FetchResponse) and response.error is ErrorCode.NONE and response.high_watermark >= 0:
            self.leader_high_watermark = max(self.leader_high_watermark, response.high_watermark)
            self.fetches_count += 1

    def _note_alive(self, node_id: int) -> None:
        self.heard_at_ms[node_id] = self._clock.monotonic_ms()
        self._ended.note_alive(node_id)

    def _perform(self) -> None:
        # An effect may trigger another event, whose effects must run after those already queued.
        if self._is_performing:
            return
        self._is_performing = True
        try:
            while self._effects and not self._disk.is_under_way:
                self._do(self._effects.popleft())
        finally:
            self._is_performing = False

    def _do(self, effect: Effect) -> None:
        # The cases are tried in order, so the effects of a fetch come first.
        match effect:
            case SendRequest():
                self._peers.send(effect, self._on_outcome)
            case Respond(ticket, response):
                self._respond(ticket, response)
            case RespondWithRecords(ticket, offset, response):
                self._respond(ticket, replace(response, records=self._log.read_bytes(offset, RESPONSE_BYTES_MAX)))
            case PersistElection(state):
                if not self._is_election_outdated():
                    self._write_election(state)
            case AppendToLog(base_offset, leader_epoch, batches):
                assert base_offset == self._log.end_offset, f"append at {base_offset}, the log ends at {self._log.end_offset}"
                self._append(base_offset, partial(self._log.append, batches, leader_epoch))
                self.appended_count += self._log.end_offset - base_offset
            case AppendFetched(base_offset, data):
                self._append_fetched(data)
                self.fetched_count += max(self._log.end_offset - base_offset, 0)
            case TruncateLog(end_offset):
                log.info("truncated the metadata log to match the leader", extra={"from": self._log.end_offset, "to": end_offset})
                self._log.truncate(end_offset)
                self._on_cut()
            case FlushLog():
                self._flush.begin()
            case RespondWithSnapshot(ticket, _, response):
                self._respond(ticket, self._snapshot_part(response))
            case WriteSnapshotPart(snapshot, position, data):
                self._write_snapshot_part(SnapshotId(*snapshot), position, data)
            case InstallSnapshot(snapshot):
                self._install(SnapshotId(*snapshot))
            case LeadershipChanged(leader_id, epoch):
                self._on_leadership(leader_id, epoch)
            case HighWatermarkAdvanced(offset):
                self._on_committed(offset)
            case ProposalRefused():
                raise AssertionError("a proposal was made by a non-leader")
            case _:
                assert_never(effect)

    def _arm(self, deadline_ms: int | None) -> None:
        self._deadline_ms = deadline_ms
        if deadline_ms is None or (self._timer is not None and self._armed_for_ms <= deadline_ms):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._armed_for_ms = deadline_ms
        self._timer = self._loop.call_later(max(deadline_ms - self._clock.monotonic_ms(), 0) / 1000, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        deadline_ms = self._deadline_ms
        if deadline_ms != self._armed_for_ms:
            self._arm(deadline_ms)
        else:
            self._on_deadline(self._armed_for_ms)

    def _on_deadline(self, deadline_ms: int) -> None:
        # A leader without a successor keeps its timers running, because parked fetches wait for their responses.
        if not self._has_handed_over or self._node.is_leader:
            self._take(DeadlineReached(max(self._clock.monotonic_ms() - deadline_ms, 0)))

    @contextmanager
    def _failing(self) -> Iterator[None]:
        """Treat a disk error or a missed restore in this block as fatal for the replica."""
        try:
            yield
        except FATAL_ERRORS as error:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        self._failure = error
        self._waiters.fail(error)
        self.on_change()

    # The disk

    def _is_election_outdated(self) -> bool:
        """Whether a newer state replaces this one before any peer sees it, as when a single voter becomes candidate and then leader."""
        following = next((effect for effect in self._effects if not isinstance(effect, LeadershipChanged)), None)
        return isinstance(following, PersistElection)

    def _write_election(self, state: ElectionState) -> None:
        """Persist the election state. No peer has seen the vote yet, so the write is retried if disk space or descriptors run out.

        A single voter writes it only at startup, which fails instead.
        """
        write = partial(self._quorum_state.write, state, self._node.kraft_version, self._node.voter_ids)
        self._disk.do(write, _nothing, is_patient=not self._node.is_whole_quorum)

    def _append(self, base_offset: int, append: Callable[[], None]) -> None:
        try:
            append()
        except NoRoom as error:
            if self._log.end_offset != base_offset:
                raise StorageFailure(f"the metadata log holds only part of an atomic write: {error}") from error
            self._refused_append = error
            self._decide(AppendRefused(base_offset))
            if self._node.is_leader and not self._node.has_committed_epoch:
                # A leader cannot commit anything without its first record. Another voter may have disk space.
                if self._node.is_whole_quorum:
                    raise
                self.resign()

    def _append_fetched(self, data: bytes) -> None:
        try:
            self._log.append_fetched(data)
        except NoRoom as error:
            self._log_shortage(error)
            self._decide(AppendRefused(self._log.end_offset))

    def _write_snapshot_part(self, snapshot_id: SnapshotId, position: int, data: bytes) -> None:
        """A follower with a full disk falls behind until it needs a snapshot, so the write is retried until there is space."""
        write = partial(self._log.write_snapshot_part, snapshot_id, position, data)
        try:
            write()
        except OSError as error:
            if not is_shortage(error):
                raise
            self._log_shortage(error)
            self._disk.do(write, _nothing, is_patient=True)

    def _log_shortage(self, error: Exception) -> None:
        if self._shortage_lines.due("append", self._loop.time()) is not None:
            log.error(
                "metadata log has no disk space for the leader's records",
                extra={
                    "reason": str(error),
                    "help": "free disk space; until then, this controller does not count toward the quorum's majority",
                },
            )

    def _on_flushed(self, end_offset: int) -> None:
        self._take(LogFlushed(min(end_offset, self._node.log_end_offset)))

    def _on_cut(self) -> None:
        """Flush the log after a truncation, because earlier flushes no longer count."""
        self._cuts.perform()
        self._flush.begin()

    def _install(self, snapshot_id: SnapshotId) -> None:
        def install(snapshot: Snapshot) -> None:
            self._history.check_snapshot(snapshot)
            self._log.install_snapshot(snapshot_id)
            self.installed_count += 1
            history = snapshot.quorum or self._node.committed_quorum
            log.info("installed the leader's metadata snapshot", extra={"end_offset": snapshot_id.end_offset, "epoch": snapshot_id.epoch})
            self._take(SnapshotInstalled(OffsetAndEpoch(*snapshot_id), history))
            self._on_cut()

        self._disk.do(partial(self._log.verify_snapshot, snapshot_id), install)

    # Waiters

    async def _until_committed(self, end_offset: int) -> None:
        if self._high_watermark < end_offset:
            await self._waiters.until(end_offset)

    def _on_committed(self, offset: int) -> None:
        if offset > self._log.end_offset:
            # The corresponding append failed for lack of disk space. The high watermark advances again with the records.
            return
        self._high_watermark = offset
        self._log.advance_high_watermark(offset)
        self._waiters.on_committed(offset)
        self.on_change()

    def _on_leadership(self, leader_id: int, epoch: int) -> None:
        if leader_id != NO_LEADER:
            log.info("quorum leadership changed", extra={"leader": leader_id, "epoch": epoch})
        if self._node.is_leader:
            self.leading_since_ms = self._clock.monotonic_ms()
        else:
            if leader_id != NO_LEADER:
                self.previous_leader_id = leader_id
            self._waiters.fail(RequestRefused(ErrorCode.NOT_CONTROLLER))
        self.on_change()

    def _respond(self, ticket: int, response: PeerResponse) -> None:
        self._tickets.pop(ticket).give(response)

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
