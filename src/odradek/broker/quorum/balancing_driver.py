"""Runs self-balancing on the active controller: measures the brokers' disks, and submits the moves as an admin client would.

The decisions are in `balancer.self_balancing`. They run in the thread pool on an immutable image, because planning for a large cluster
takes seconds. A move is dropped if its partition or its target has changed in the meantime.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import replace
from functools import partial
from typing import Final, cast, final

from odradek.balancer.load import NO_LOAD, Disk, Load, measured_load
from odradek.balancer.moves import DiskMove, Move
from odradek.balancer.self_balancing import Actions, Policy, SelfBalancer
from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.config.broker import own_settings
from odradek.config.broker.log_settings import LOG_SEGMENT_DELETE_DELAY_MS
from odradek.controller.reassignment import redirect
from odradek.controller.refusal import Refusal
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages import alter_partition_reassignments as reassignments
from odradek.protocol.messages import alter_replica_log_dirs as log_dirs
from odradek.protocol.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions

# The manual names this logger.
log = logging.getLogger("odradek.broker.self_balancing")

# How often moves in progress are checked. A round starts early when one of them has finished.
POLL_MS: Final = 500
REQUEST_TIMEOUT_S: Final = 10.0
# Rounds take at most about a tenth of the controller's time.
REST_FACTOR: Final = 10


@final
class BalancingDriver:
    """A task of every controller with `odradek.self.balancing.enable`. It acts only while that controller is active."""

    def __init__(
        self, driver: ControllerDriver, brokers: BrokerPeers, configuration: DynamicConfiguration, clock: Clock, pool: Executor
    ) -> None:
        self._driver = driver
        self._brokers = brokers
        self._clock = clock
        self._pool = pool
        self._configuration = configuration
        settings = configuration.static
        self._policy = Policy(
            interval_ms=settings[own_settings.SELF_BALANCING_INTERVAL_MS],
            broker_timeout_ms=settings[own_settings.SELF_BALANCING_BROKER_TIMEOUT_MS],
            moves_max=settings[own_settings.SELF_BALANCING_MAX_MOVES],
            down_percentage_max=settings[own_settings.SELF_BALANCING_MAX_DOWN_PERCENTAGE],
            deletion_delay_ms=settings[LOG_SEGMENT_DELETE_DELAY_MS],
        )
        self._load = NO_LOAD
        self._measured_at_ms: int | None = None
        self._has_disk_moves = False
        self._down: Sequence[int] = ()
        self._started: list[TopicPartition] = []
        self._planned_count = 0
        self.obstacle: str | None = None
        # The actions since this node started, by kind.
        self.counts = Counter(dict.fromkeys(("move", "disk_move", "redirect", "cancel", "rejected"), 0))

    @property
    def pending_count(self) -> int:
        """The moves between brokers that are running or planned."""
        return len(self._started) + self._planned_count

    async def run(self) -> None:
        """Balance until cancelled."""
        while True:
            if self._driver.is_active:
                await self._run_term(self._driver.raft.node.epoch)
                self.obstacle, self._down, self._started, self._planned_count, self._measured_at_ms = None, (), [], 0, None
            await asyncio.sleep(POLL_MS / 1_000)

    async def _run_term(self, epoch: int) -> None:
        balancer = SelfBalancer(self._policy)
        while self._is_active_in(epoch):
            await self._measure_when_due()
            policy = self._current_policy()
            balancer.set_policy(policy)
            image, started_ms = self._driver.controller.image, self._clock.monotonic_ms()
            decide = partial(balancer.decide, image, self._load, started_ms, has_disk_moves=self._has_disk_moves)
            actions = await asyncio.get_running_loop().run_in_executor(self._pool, decide)
            self._planned_count = balancer.planned_count
            rest_ms = min(REST_FACTOR * (self._clock.monotonic_ms() - started_ms), self._policy.interval_ms)
            if not self._is_active_in(epoch):
                return
            if policy != self._current_policy():
                # The operator has paused it or excluded a topic during the planning.
                continue
            try:
                balancer.on_rejected(await self._act(actions, image))
                await asyncio.sleep(rest_ms / 1_000)
                await self._wait(self._policy.interval_ms - rest_ms)
            except RequestRefused as error:
                # The controller is no longer active, or cannot write now. The next round starts from the metadata.
                log.debug("self-balancing request failed", extra={"reason": str(error)})
                await asyncio.sleep(self._policy.interval_ms / 1_000)

    def _current_policy(self) -> Policy:
        return replace(
            self._policy,
            is_paused=not self._configuration[own_settings.SELF_BALANCING_ENABLE],
            excluded_topics=self._configuration[own_settings.SELF_BALANCING_EXCLUDE_TOPICS],
        )

    def _is_active_in(self, epoch: int) -> bool:
        return self._driver.is_active and self._driver.raft.node.epoch == epoch

    async def _wait(self, duration_ms: int) -> None:
        """Wait for the next round, and elect the preferred leaders of the partitions that have arrived."""
        deadline_ms = self._clock.monotonic_ms() + duration_ms
        while True:
            await asyncio.sleep(POLL_MS / 1_000)
            topics = self._driver.controller.image.topics
            finished = [one for one in self._started if (state := topics.partition(*one)) is None or not state.is_reassigning]
            if finished:
                self._started = [one for one in self._started if one not in finished]
                elected = [TopicPartitions(topic, [one.partition for one in found]) for topic, found in _by_topic(finished).items()]
                await self._driver.decide(ElectLeadersRequest(topic_partitions=elected), 2)
                if not self.pending_count:
                    log.info("self-balancing has no more moves in progress")
            if finished or self._clock.monotonic_ms() >= deadline_ms:
                return

    async def _act(self, actions: Actions, planned_on: MetadataImage) -> list[TopicPartition]:
        """Submit the actions, and return the partitions whose moves were not started."""
        self._report(actions)
        for move in actions.redirected:
            if await self._driver.wait_until_writable():
                self._redirect(move, planned_on)
        # The request below must be decided against the image that its moves are checked against.
        await self._driver.wait_until_writable()
        image = self._driver.controller.image
        moves = [move for move in actions.moves if _is_current(move, planned_on, image)]
        cancelled = [move for move in actions.cancelled if _is_current(Move(move.partition, (), ()), planned_on, image)]
        accepted = await self._reassign({move.partition: move.after for move in moves} | {move.partition: None for move in cancelled})
        for move in moves:
            if move.partition in accepted:
                log.info("self-balancing moves a partition", extra=_fields(move, self._load))
                self._started.append(move.partition)
                self.counts["move"] += 1
        for move in cancelled:
            if move.partition in accepted:
                log.info("self-balancing cancelled a reassignment", extra=_fields(move, self._load))
                self.counts["cancel"] += 1
        for disk_move in actions.disk_moves:
            await self._move_between_disks(disk_move)
        return [move.partition for move in actions.moves if move.partition not in accepted]

    def _report(self, actions: Actions) -> None:
        if actions.obstacle is not None and actions.obstacle != self.obstacle:
            log.warning("self-balancing is waiting", extra={"reason": actions.obstacle})
        elif actions.obstacle is None and self.obstacle is not None:
            log.info("self-balancing is no longer waiting")
        for broker_id in actions.down:
            if broker_id not in self._down:
                fields = {"broker": broker_id, "timeout_ms": self._policy.broker_timeout_ms}
                log.info("self-balancing will rebuild the replicas of a broker unless it returns", extra=fields)
        self.obstacle, self._down = actions.obstacle, actions.down

    def _redirect(self, move: Move, planned_on: MetadataImage) -> None:
        controller = self._driver.controller
        if not _is_current(move, planned_on, controller.image):
            return
        outcome = redirect(controller.image, controller.leadership, move.partition, move.after)
        if isinstance(outcome, Refusal):
            self._on_failure(move.partition, outcome.message or outcome.code.name)
        elif outcome is not None:
            self._driver.write([outcome])
            self.counts["redirect"] += 1
            log.info("self-balancing redirected a reassignment", extra=_fields(move, self._load))

    def _on_failure(self, partition: TopicPartition, reason: str) -> None:
        self.counts["rejected"] += 1
        log.warning(
            "self-balancing cannot move a partition",
            extra={"partition": str(partition), "reason": reason, "help": "no action is needed; the move is planned again later"},
        )

    async def _reassign(self, targets: Mapping[TopicPartition, Sequence[int] | None]) -> set[TopicPartition]:
        if not targets:
            return set()
        request = reassignments.AlterPartitionReassignmentsRequest(allow_replication_factor_change=False)
        for topic, partitions in _by_topic(targets).items():
            wanted = [reassignments.ReassignablePartition(one.partition, list(targets[one] or ()) or None) for one in partitions]
            request.topics.append(reassignments.ReassignableTopic(topic, wanted))
        response = cast("reassignments.AlterPartitionReassignmentsResponse", await self._driver.decide(request, 1))
        accepted = set()
        for result in response.responses:
            for one in result.partitions:
                partition = TopicPartition(result.name, one.partition_index)
                if one.error_code == ErrorCode.NONE:
                    accepted.add(partition)
                else:
                    self._on_failure(partition, one.error_message or ErrorCode(one.error_code).name)
        return accepted

    async def _move_between_disks(self, move: DiskMove) -> None:
        topic = log_dirs.AlterReplicaLogDirTopic(move.partition.topic, [move.partition.partition])
        request = log_dirs.AlterReplicaLogDirsRequest([log_dirs.AlterReplicaLogDir(move.target, [topic])])
        try:
            response = await self._brokers.request(
                move.broker_id, type(request), lambda _: request, log_dirs.AlterReplicaLogDirsResponse, REQUEST_TIMEOUT_S
            )
        except (OSError, ProtocolViolation) as error:
            self._on_failure(move.partition, str(error) or type(error).__name__)
            return
        if code := next((one.error_code for result in response.results for one in result.partitions), ErrorCode.NONE):
            self._on_failure(move.partition, ErrorCode(code).name)
            return
        self._has_disk_moves = True
        self.counts["disk_move"] += 1
        fields = {"partition": str(move.partition), "broker": move.broker_id, "directory": move.target, "reason": move.reason}
        log.info("self-balancing moves a replica to another disk", extra=fields)

    async def _measure_when_due(self) -> None:
        now_ms = self._clock.monotonic_ms()
        elapsed_ms = 0 if self._measured_at_ms is None else now_ms - self._measured_at_ms
        if self._measured_at_ms is not None and elapsed_ms < self._policy.interval_ms:
            return
        active = sorted(broker_id for broker_id, broker in self._driver.controller.image.cluster.brokers.items() if broker.is_active)
        responses = dict(zip(active, await asyncio.gather(*map(self._describe, active)), strict=True))
        described = {broker_id: response for broker_id, response in responses.items() if response is not None}
        loop = asyncio.get_running_loop()
        self._load, self._has_disk_moves = await loop.run_in_executor(self._pool, _load_of, described, self._load, elapsed_ms)
        self._measured_at_ms = now_ms

    async def _describe(self, broker_id: int) -> DescribeLogDirsResponse | None:
        request = DescribeLogDirsRequest(topics=None)
        try:
            response = await self._brokers.request(broker_id, type(request), lambda _: request, DescribeLogDirsResponse, REQUEST_TIMEOUT_S)
        except (OSError, ProtocolViolation) as error:
            log.debug("log directory query failed", extra={"broker": broker_id, "reason": str(error)})
            return None
        return response if response.error_code == ErrorCode.NONE else None


def _load_of(responses: Mapping[int, DescribeLogDirsResponse], earlier: Load, elapsed_ms: int) -> tuple[Load, bool]:
    """The load, and whether a replica is moving between disks."""
    disks: dict[int, list[Disk]] = {broker_id: [] for broker_id in responses}
    has_disk_moves = False
    for broker_id, response in responses.items():
        for found in response.results:
            replicas = [(topic.name, one) for topic in found.topics for one in topic.partitions]
            sizes = {TopicPartition(name, one.partition_index): one.partition_size for name, one in replicas if not one.is_future_key}
            has_disk_moves |= len(sizes) < len(replicas)
            if found.error_code == ErrorCode.NONE:
                total_bytes = found.total_bytes if found.total_bytes > 0 else None
                disks[broker_id].append(Disk(found.log_dir, sizes, total_bytes, found.usable_bytes, found.is_cordoned))
    return measured_load(disks, earlier, elapsed_ms), has_disk_moves


def _is_current(move: Move, planned_on: MetadataImage, image: MetadataImage) -> bool:
    brokers = image.cluster.brokers
    is_unchanged = image.topics.partition(*move.partition) == planned_on.topics.partition(*move.partition)
    return is_unchanged and all(one in brokers and brokers[one].is_active for one in move.added_ids)


def _by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[TopicPartition]]:
    by_topic: dict[str, list[TopicPartition]] = {}
    for partition in partitions:
        by_topic.setdefault(partition.topic, []).append(partition)
    return by_topic


def _fields(move: Move, load: Load) -> dict[str, object]:
    return {
        "partition": str(move.partition),
        "replicas": ",".join(map(str, move.before)),
        "new_replicas": ",".join(map(str, move.after)),
        "bytes": load.sizes.get(move.partition, 0),
        "reason": move.reason,
    }
