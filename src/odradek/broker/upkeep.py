"""A broker's background work: replication, log maintenance, and reporting both to the controller.

`begin` needs only the logs. Work that involves other nodes starts in `begin_registered`, once the broker is registered.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from functools import partial
from typing import TYPE_CHECKING, Final, final

from odradek.broker.background import Background
from odradek.broker.configs.dynamic import SettingsChange
from odradek.broker.foundation import Foundation
from odradek.broker.groups.positions import GroupPositions, PositionParts
from odradek.broker.logs.cleaner import LogCleaner
from odradek.broker.logs.cleaner_peers import CleanerPeers
from odradek.broker.logs.disk_watch import DiskWatch
from odradek.broker.logs.flush_watch import FlushWatch
from odradek.broker.logs.group_commit import GroupCommit
from odradek.broker.logs.healing.healer import Healer
from odradek.broker.logs.healing.parts import HealingParts
from odradek.broker.logs.healing.truncated_files import watch_truncated_files
from odradek.broker.logs.housekeeping import LogHousekeeping
from odradek.broker.logs.journal_retirement import JournalRetirement
from odradek.broker.logs.problems import problems_of
from odradek.broker.logs.scrub_state import ScrubState
from odradek.broker.logs.scrubber import Scrubber
from odradek.broker.logs.write_times import WriteTimes
from odradek.broker.node import Node
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.stale_metadata import StaleMetadataWatch
from odradek.broker.replicas.directory_watch import DirectoryWatch
from odradek.broker.replicas.follower_fetchers import FetcherParts, FollowerFetchers
from odradek.broker.replicas.in_sync_proposals import InSyncProposals
from odradek.broker.replicas.large_writes import LargeWrites
from odradek.broker.replicas.last_leader_starts import LastLeaderStarts
from odradek.broker.replicas.leader_session import FetchLimits
from odradek.broker.replicas.log_start_sync import LogStartSync
from odradek.broker.replicas.reachability import Reachability
from odradek.broker.replicas.replication_throttle import ReplicationThrottle
from odradek.broker.replicas.withdrawals import Withdrawals
from odradek.config.broker import table as setting
from odradek.config.broker.own_settings import (
    LOG_DIR_RESERVE_BYTES,
    LOG_DIR_STALL_TIMEOUT_MS,
    LOG_SCRUB_BYTES_PER_SECOND,
    METADATA_STALE_TIMEOUT_MS,
    UNREACHABLE_TIMEOUT_MS,
)
from odradek.config.broker.precedence import cordoned_log_directories, metadata_log_directory
from odradek.config.settings import Settings
from odradek.net.dialler import Dialler

if TYPE_CHECKING:
    from odradek.broker.replicas.tiered_start import TieredStart

# After a start, the disks are busy with replicas that catch up.
SCRUB_DELAY_S: Final = 600


@final
class Upkeep:
    """The background components of one broker. With tiered storage, `node.tiered` must already be set."""

    def __init__(
        self,
        foundation: Foundation,
        brokers: BrokerPeers,
        dialler: Dialler,
        tasks: Background,
        large_writes: LargeWrites,
        group_commit: GroupCommit,
        *,
        cleaner_pool: Executor | None,
    ) -> None:
        """Without `cleaner_pool`, the log cleaner uses dedicated threads."""
        self._foundation = foundation
        self._tasks = tasks
        self._is_registered = False
        self._running: list[asyncio.Task[None]] = []
        node, lifecycle, logs = foundation.node, foundation.lifecycle, foundation.logs
        throttle = ReplicationThrottle.as_follower(node.clock, node.node_id, node.settings)
        node.metadata.add(throttle)
        self._start_sync = LogStartSync(logs, node.pool)
        self._last_leader_starts = LastLeaderStarts(node.partitions, brokers, logs, node.pool)
        fetcher_parts = FetcherParts(
            node_id=node.node_id,
            broker_epoch=lambda: lifecycle.epoch,
            partitions=node.partitions,
            brokers=brokers,
            dialler=dialler,
            clock=node.clock,
            limits=FetchLimits(node.settings),
            throttle=throttle,
            large_writes=large_writes,
            sync_log_start=self._start_sync.request,
            after_round=group_commit.after_round,
            tiered_start=_tiered_start(node, brokers),
            connect_timeout_ms=node.settings[setting.SOCKET_CONNECTION_SETUP_TIMEOUT_MS],
        )
        self.fetchers = FollowerFetchers(fetcher_parts, tasks)
        self.proposals = InSyncProposals(node.partitions, foundation.link, node.node_id, lambda: lifecycle.epoch, node.clock)
        position_parts = PositionParts(
            node_id=node.node_id,
            groups=lambda: node.groups if self._is_registered else None,
            partitions=node.partitions,
            metadata=node.metadata,
            configuration=node.configuration,
            brokers=brokers,
            clock=node.clock,
            slices=node.slices,
        )
        cleaner_peers = CleanerPeers(node.node_id, node.partitions, node.metadata, brokers, GroupPositions(position_parts), node.clock)
        self.cleaner = node.cleaner = LogCleaner(logs, node.configuration, node.clock, node.rng, tasks, cleaner_pool, peers=cleaner_peers)
        self._write_times = WriteTimes(node.node_id, node.partitions, brokers)
        self.group_commit = group_commit
        self._watch = DirectoryWatch(logs, node.partitions, lifecycle, metadata_directory=metadata_log_directory(node.settings))
        stall_timeout_s = node.settings[LOG_DIR_STALL_TIMEOUT_MS] / 1000
        self.disks = DiskWatch(logs, node.partitions, metadata_directory=metadata_log_directory(node.settings), timeout_s=stall_timeout_s)
        logs.on_directory_failure = self._watch.on_failure
        self.reachability = Reachability(
            node_id=node.node_id,
            metadata=node.metadata,
            partitions=node.partitions,
            clock=node.clock,
            brokers=brokers,
            timeout_ms=node.settings[UNREACHABLE_TIMEOUT_MS],
        )
        self.withdrawals = Withdrawals(
            node_id=node.node_id,
            logs=logs,
            partitions=node.partitions,
            metadata=node.metadata,
            assignments=foundation.assignments,
            brokers=brokers,
            reachability=self.reachability,
            configuration_of=node.configuration.log_configuration,
            reserve_bytes=node.settings[LOG_DIR_RESERVE_BYTES],
        )
        # A round follows each measurement immediately. Without a reserve, nothing is measured, but writes can still fail.
        ticking = foundation.space if foundation.space.is_enabled else self.disks
        ticking.after_check = self.withdrawals.check
        stale_timeout_ms = node.settings[METADATA_STALE_TIMEOUT_MS]
        self.staleness = StaleMetadataWatch(node.node_id, foundation.controller, foundation.link, node.metadata, brokers, stale_timeout_ms)
        self.staleness.listeners.append(lifecycle.request_fencing)
        scrub_rate = node.settings[LOG_SCRUB_BYTES_PER_SECOND]
        scrub_state = ScrubState(logs.filesystem, metadata_log_directory(node.settings), node.pool)
        self._checks_segments = scrub_rate > 0
        self._scrubber = node.scrubber = Scrubber(logs, node.pool, scrub_state, node.clock, scrub_rate)
        healing_parts = HealingParts(
            node_id=node.node_id,
            logs=logs,
            partitions=node.partitions,
            metadata=node.metadata,
            brokers=brokers,
            fetchers=self.fetchers,
            clock=node.clock,
            pool=node.pool,
        )
        self._healer = Healer(healing_parts, scrub_state, self.cleaner.retry)
        self.flush_watch = FlushWatch(logs, node.clock)
        replica_problems = partial(
            problems_of,
            node.settings,
            logs.directories,
            self._scrubber,
            self.disks,
            self.fetchers,
            reachability=self.reachability,
            flushes=self.flush_watch,
        )
        node.problems = lambda: [*replica_problems(), *(() if node.tables is None else node.tables.problems())]

    async def restore_findings(self) -> None:
        """Block the ranges that an earlier run found corrupt, before anything reads them."""
        if self._checks_segments:
            await self._healer.restore()

    def begin(self) -> None:
        """Start log maintenance."""
        node = self._foundation.node
        self._cordon(node.configuration.current)
        node.configuration.on_change(self._on_settings_changed)
        node.metadata.add(self.cleaner)
        housekeeping = LogHousekeeping(node.logs, node.partitions, node.configuration, node.clock, node.pool)
        self._running += [
            self._tasks.keep(node.deferred_logs.run, name="deferred logs"),
            self._tasks.keep(self.disks.run, name="disk watch"),
            self._tasks.keep(housekeeping.run, name="log housekeeping"),
            self._tasks.keep(self.flush_watch.run, name="flush watch"),
            self._tasks.keep(self.cleaner.run, name="log cleaner"),
        ]
        for disk in self.group_commit.disks:
            retirement = JournalRetirement(disk.journal, node.clock, node.pool)
            disk.on_growth = retirement.check_size
            housekeeping.removal_listeners.append(retirement.note_removal)
            self._running.append(self._tasks.keep(retirement.run, name="journal retirement"))
        if self._checks_segments:
            self._running.append(self._tasks.keep(self._scrub, name="log scrubber"))

    def begin_registered(self) -> None:
        """Start replication, heartbeats, and the reports of ISR and directory changes to the controller."""
        self._is_registered = True
        foundation, node = self._foundation, self._foundation.node
        self._running += [
            self._tasks.keep(foundation.lifecycle.run, name="heartbeats"),
            self._tasks.keep(self._watch.run, name="log directories"),
            self._tasks.keep(foundation.assignments.run, name="directory assignments"),
            self._tasks.keep(self.proposals.run, name="in-sync replicas"),
            self._tasks.keep(self.withdrawals.run, name="withdrawals"),
            self._tasks.keep(self._start_sync.run, name="log start offsets"),
            self._tasks.keep(self._last_leader_starts.run, name="log start offsets"),
            self._tasks.keep(partial(watch_truncated_files, node.logs, node.pool), name="log repair"),
            self._tasks.keep(self._write_times.run, name="write times"),
        ]
        if node.settings[UNREACHABLE_TIMEOUT_MS] > 0:
            self._running.append(self._tasks.keep(self.reachability.run, name="reachability"))
        if node.settings[METADATA_STALE_TIMEOUT_MS] > 0:
            self._running.append(self._tasks.keep(self.staleness.run, name="stale metadata"))
            self._running.append(self._tasks.keep(self.staleness.query_while_idle, name="stale metadata"))
        if self._checks_segments:
            self._running.append(self._tasks.keep(self._healer.inspect_suspects, name="log repair"))
            self._running.append(self._tasks.keep(self._healer.repair_logs, name="log repair"))
        node.metadata.add(foundation.lifecycle)
        node.metadata.add(self.fetchers)
        node.metadata.add(self.proposals)
        node.metadata.add(self._last_leader_starts)
        if node.tiered is not None:
            self._running.append(self._tasks.keep(node.tiered.run, name="tiered storage"))

    async def close(self) -> None:
        """Stop all background work. A compaction in progress is abandoned, and its log stays unchanged."""
        self.fetchers.close()
        for task in self._running:
            task.cancel()
        self.disks.close()
        await self.cleaner.close()

    async def _scrub(self) -> None:
        await asyncio.sleep(SCRUB_DELAY_S)
        await self._scrubber.run()

    def _on_settings_changed(self, change: SettingsChange) -> None:
        if cordoned_log_directories(change.before) != cordoned_log_directories(change.after):
            self._cordon(change.after)
            self._foundation.lifecycle.hurry()

    def _cordon(self, settings: Settings) -> None:
        self._foundation.logs.directories.cordoned_paths = frozenset(cordoned_log_directories(settings))


def _tiered_start(node: Node, brokers: BrokerPeers) -> TieredStart | None:
    """Create the initializer for followers of tiered partitions, if the node has tiered storage."""
    if node.tiered is None:
        return None
    # A node without tiered storage never imports this module.
    from odradek.broker.replicas.tiered_start import TieredStart

    return TieredStart(
        node.node_id,
        brokers,
        node.tiered,
        node.tiered.store,
        node.tiered.parts.pool,
        timeout_s=node.settings[setting.REPLICA_SOCKET_TIMEOUT_MS] / 1_000,
        begins_at_last_tiered=lambda: node.configuration[setting.FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE],
    )
