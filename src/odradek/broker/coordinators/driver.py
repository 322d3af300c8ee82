"""Runs a coordinator's shards on this node, one for each partition of its topic that the node leads (`CoordinatorRuntime.java`).

The driver follows the metadata: it loads a shard when the node gains leadership, unloads it when leadership is lost, and reloads a failed
shard with exponential backoff. One timer serves the earliest deadline of all shards. `coordinator.placement` maps keys to partitions, the
shard makes the decisions, and `shard_runner` writes them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.background import Tasks
from odradek.broker.coordinators.shard_runner import ACTIVE, RunnerParts, RunnerState, ShardRunner
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.purgatory import Cancellable
from odradek.coordinator.placement import partition_of
from odradek.coordinator.shard import Moment, Outcome, Refusal, Response, Shard, Ticket
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage

log = logging.getLogger(__name__)

AnyShard = TypeVar("AnyShard", bound=Shard)

# The first reload is immediate. After repeated failures, the backoff doubles within these bounds.
RELOAD_PAUSES_MS = Backoff(100, 5_000)
# Reloading a log with unreadable records helps only after an operator has repaired it.
RELOAD_PAUSE_OF_WRONG_LOG_MS = 60_000
# The backoff resets after a shard has run this long without a failure.
WELL_MS_MIN = 10_000
# The time budget for the timer work of all shards, before the event loop is released.
ACTING_MS_MAX = 10
# A timer this late means that the process was suspended or overloaded. Members' heartbeats are then still unread, or about to be sent, so
# no session expires for `LISTENING_MS`.
LATE_MS_MAX = 2_000
LISTENING_MS = 2_000


class CoordinatorDriver(Generic[AnyShard]):
    """The coordinator whose state is stored in `topic`. It subscribes to the metadata after the partition registry."""

    def __init__(
        self,
        topic: str,
        make_shard: Callable[[int], AnyShard],
        partitions: PartitionRegistry,
        parts: RunnerParts,
        tasks: Tasks,
        call_later: Callable[[float, Callable[[], None]], Cancellable],
        perform: Callable[[ShardRunner[AnyShard], object], None] | None = None,
    ) -> None:
        """`make_shard(partition_index)` creates an empty shard. `tasks` owns the loading tasks."""
        self.topic = topic
        self._make_shard = make_shard
        self._partitions = partitions
        self._parts = parts
        self._tasks = tasks
        self._call_later = call_later
        self._perform = perform or _refuse_effect
        self._runners: dict[int, ShardRunner[AnyShard]] = {}
        self._image = EMPTY_IMAGE
        # The topic's partition count; 0 while it does not exist.
        self._partitions_count = 0
        self._timer: Cancellable | None = None
        self._armed_for_ms = 0
        self._listens_until_ms = 0
        self._is_closed = False
        # The runners to check after the next writes. A node has about fifty, and most turns concern none of them.
        self._to_look_at: dict[ShardRunner[AnyShard], None] = {}
        # By partition: the time of the latest reload, past or scheduled, and its backoff.
        self._reloads: dict[int, tuple[int, int]] = {}
        parts.appends.add_follower(self._after_writes)

    # Requests

    async def ask(self, key: str, question: Callable[[AnyShard, Ticket, Moment], Outcome]) -> Response:
        """Run `question` on the shard that owns `key`, and return its response.

        Raises:
            RequestRefused: the shard returned an error, is on another node (NOT_COORDINATOR) or is loading, or the topic does not exist.
        """
        runner = self._runner_of(key)
        later = runner.ask(question)
        # The decision may have set a new deadline.
        self._arm_for(runner.next_deadline_ms())
        response = await later
        if isinstance(response, Refusal):
            raise RequestRefused(response.code, response.message)
        return response

    def decide(self, key: str, question: Callable[[AnyShard, Ticket, Moment], Outcome], then: Callable[[Response], None]) -> bool:
        """Call `ShardRunner.decide` on the shard that owns `key`. Returns False, with no effect, if that shard is not active here."""
        index = self.partition_index_of(key)
        runner = None if index is None else self._runners.get(index)
        if runner is None or runner.state is not ACTIVE:
            return False
        runner.decide(question, then)
        self._arm_for(runner.next_deadline_ms())
        return True

    def shards(self) -> Iterator[AnyShard]:
        """Yield every active shard, for reading.

        Raises:
            RequestRefused: a shard is loading.
        """
        for _, runner in sorted(self._runners.items()):
            if runner.state is RunnerState.LOADING:
                raise RequestRefused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            shard = runner.peek()
            if shard is not None:
                yield shard

    def loaded_shards(self) -> list[AnyShard]:
        """Return the active shards, for reading."""
        return [shard for _, runner in sorted(self._runners.items()) if (shard := runner.peek()) is not None]

    def partition_index_of(self, key: str) -> int | None:
        """Return the partition that owns `key`, or None while the topic does not exist."""
        return None if self._partitions_count == 0 else partition_of(key, self._partitions_count)

    def runner_at(self, index: int) -> ShardRunner[AnyShard] | None:
        """The runner of a partition that this node coordinates."""
        return self._runners.get(index)

    def peek(self, key: str) -> AnyShard:
        """Return the shard that owns `key`, for reading. Its state may include uncommitted changes.

        Raises:
            RequestRefused: the shard is not active on this node.
        """
        runner = self._runner_of(key)
        shard = runner.peek()
        if shard is None:
            is_loading = runner.state is RunnerState.LOADING
            raise RequestRefused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if is_loading else ErrorCode.NOT_COORDINATOR)
        return shard

    def peek_or_none(self, key: str) -> AnyShard | None:
        """Like `peek`, but returns None if the shard is not active on this node."""
        index = self.partition_index_of(key)
        runner = None if index is None else self._runners.get(index)
        return None if runner is None else runner.peek()

    def high_watermark_of(self, key: str) -> int:
        """The offset below which the records of the shard that owns `key` are committed. Raises like `peek`."""
        return self._runner_of(key).partition.high_watermark

    def _runner_of(self, key: str) -> ShardRunner[AnyShard]:
        index = self.partition_index_of(key)
        if self._is_closed:
            raise RequestRefused(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        runner = None if index is None else self._runners.get(index)
        if runner is None:
            raise RequestRefused(ErrorCode.NOT_COORDINATOR)
        return runner

    # Leadership

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Load newly led partitions, unload those no longer led, and pass the update to the other shards."""
        self._image = image
        topic = image.topics.by_name.get(self.topic)
        self._partitions_count = 0 if topic is None else len(topic.partitions)
        if self._is_closed:
            return
        led = {partition.index: partition for partition in self._led()}
        for index in [index for index, runner in self._runners.items() if led.get(index) is not runner.partition]:
            self._runners.pop(index).stop()
        for runner in list(self._runners.values()):
            try:
                runner.on_metadata_update(delta, image)
            except Exception:
                # A bug affects only this shard, which is reloaded from its log.
                log.exception("coordinator failed to apply a metadata update", extra={"partition": str(runner.partition.topic_partition)})
                runner.fail()
        for index, partition in led.items():
            if index not in self._runners:
                self._start(index, partition)
        self._arm()

    def _led(self) -> Iterator[Partition]:
        topic = self._image.topics.by_name.get(self.topic)
        for index in topic.partitions if topic is not None else ():
            partition = self._partitions.get(self.topic, index)
            if partition is not None and partition.is_leader and not partition.is_read_only and not partition.log.is_offline:
                yield partition

    def _start(self, index: int, partition: Partition) -> None:
        runner = ShardRunner(partition, lambda: self._make_shard(index), lambda: self._image, self._parts, self._perform, self._look_later)
        self._runners[index] = runner
        self._tasks.create_task(self._load(runner), name="loading of a coordinator")

    async def _load(self, runner: ShardRunner[AnyShard]) -> None:
        await runner.load()
        self._arm()

    def _look_later(self, runner: ShardRunner[AnyShard]) -> None:
        self._to_look_at[runner] = None

    def _after_writes(self) -> None:
        if not self._to_look_at:
            return
        runners, self._to_look_at = self._to_look_at, {}
        for runner in runners:
            try:
                runner.after_writes()
            except Exception:
                # A bug affects only this shard, which is reloaded from its log.
                log.exception("coordinator failed unexpectedly", extra={"partition": str(runner.partition.topic_partition)})
                runner.fail()
            if runner.state is RunnerState.FAILED:
                self._reload(runner)

    def _reload(self, failed: ShardRunner[AnyShard]) -> None:
        """Schedule a reload of a failed shard from its log, with backoff."""
        index = failed.partition.index
        if self._runners.get(index) is not failed or failed.is_given_up:
            return
        failed.is_given_up = True
        now_ms = self._parts.clock.monotonic_ms()
        reloaded_ms, pause_ms = self._reloads.get(index, (-WELL_MS_MIN, 0))
        is_again = now_ms - reloaded_ms < WELL_MS_MIN
        pause_ms = RELOAD_PAUSES_MS.after(pause_ms) if is_again else 0
        if failed.is_log_wrong:
            pause_ms = RELOAD_PAUSE_OF_WRONG_LOG_MS
        self._reloads[index] = (now_ms + pause_ms, pause_ms)
        self._call_later(pause_ms / 1000, lambda: self._restart(failed))

    def _restart(self, failed: ShardRunner[AnyShard]) -> None:
        partition = failed.partition
        # If leadership has changed meanwhile, the partition has another runner or none.
        if self._runners.get(partition.index) is failed and partition.is_leader and not partition.log.is_offline and not self._is_closed:
            self._start(partition.index, partition)

    # Timers

    def _arm(self) -> None:
        deadlines = [deadline_ms for runner in self._runners.values() if (deadline_ms := runner.next_deadline_ms()) is not None]
        self._arm_for(min(deadlines, default=None))

    def _arm_for(self, deadline_ms: int | None) -> None:
        """Arm the timer for `deadline_ms`, unless it is already armed for an earlier time."""
        if self._is_closed or deadline_ms is None:
            return
        deadline_ms = max(deadline_ms, self._listens_until_ms)
        if self._timer is not None:
            if self._armed_for_ms <= deadline_ms:
                return
            self._timer.cancel()
        self._armed_for_ms = deadline_ms
        delay_ms = max(deadline_ms - self._parts.clock.monotonic_ms(), 0)
        self._timer = self._call_later(delay_ms / 1000, self._on_time)

    def _on_time(self) -> None:
        """Run the shards' due work, earliest deadline first, within the time budget. The rest stays due for the next turn."""
        self._timer = None
        began_ms = self._parts.clock.monotonic_ms()
        # Never twice in a row, so that sessions still expire on a node that is always late.
        if began_ms - self._armed_for_ms > LATE_MS_MAX and self._armed_for_ms != self._listens_until_ms:
            self._listens_until_ms = began_ms + LISTENING_MS
            self._arm()
            return
        waiting = [
            (deadline_ms, index) for index, runner in self._runners.items() if (deadline_ms := runner.next_deadline_ms()) is not None
        ]
        for _, index in sorted(waiting):
            self._runners[index].act_on_time()
            if self._parts.clock.monotonic_ms() - began_ms >= ACTING_MS_MAX:
                break
        self._arm()

    # Shutdown

    def close(self) -> None:
        """Stop all shards. Waiting requests fail with NOT_COORDINATOR."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        for runner in self._runners.values():
            runner.stop()
        self._runners.clear()


def _refuse_effect(runner: object, effect: object) -> None:
    raise AssertionError(f"no handler for {effect}")
