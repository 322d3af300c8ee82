"""Makes a fetch without a session cost about as much as one with a session. librdkafka and Sarama never open sessions.

Such a consumer lists all its partitions in every request, and gets all of them in every response, although few have changed. Its connection
therefore remembers the idle partitions: those whose last result had no records and no error. While the client repeats a partition's
parameters and the purgatory reports no change of it, that result is sent again without reading the partition or parking on it.

The client cannot tell: each response is the one that reading all partitions would give.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.broker.fetch.plan import READ_COMMITTED, FetchParameters, PartitionFetch, PartitionKey, PartitionResult
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.replication.session_epochs import NO_SESSION

# Fewer partitions are cheaper to read than to remember.
PARTITIONS_MIN: Final = 4
# The idle partitions of all connections together, which take about 600 bytes each. Further ones are read for every request.
IDLE_MAX: Final = 100_000
# All partitions are read and authorized again after this time, so that a consumer of idle topics keeps appearing in the audit log.
REFRESH_MS: Final = 5_000


@final
class IdleBudget:
    """How many more idle partitions the connections of a node may remember."""

    __slots__ = ("left",)

    def __init__(self, count_max: i64) -> None:
        self.left = count_max


@final
class IdlePartition:
    """A partition's last result, which is valid until the purgatory reports a change."""

    __slots__ = ("_owner", "fetch", "partition", "request_number", "result")

    def __init__(self, owner: ImplicitSession, partition: Partition, result: PartitionResult, request_number: i64) -> None:
        self._owner = owner
        self.partition = partition
        self.result = result
        self.fetch = result.fetch
        # The last request that listed the partition.
        self.request_number = request_number

    def on_change(self) -> None:
        self._owner.activate(self)


@final
class ImplicitSession:
    """The idle partitions of one connection, which has at most one request in progress."""

    __slots__ = (
        "_budget",
        "_idle",
        "_is_closed",
        "_purgatory",
        "_read_conditions",
        "_refresh_at_ms",
        "_request_number",
        "by_topic",
        "on_activated",
    )

    def __init__(self, purgatory: Purgatory, budget: IdleBudget) -> None:
        self._purgatory = purgatory
        self._budget = budget
        self._idle: dict[PartitionFetch, IdlePartition] = {}
        # The same fetches by topic name or id, and index. The parser reuses them for entries that have not changed.
        self.by_topic: dict[str | bytes, dict[int, PartitionFetch]] = {}
        self._read_conditions: object = None
        self._refresh_at_ms = 0
        self._is_closed = False
        self._request_number: i64 = 0
        # Set while a request is parked, which then has to wait for the activated partition too.
        self.on_activated: Callable[[Partition, PartitionFetch], None] | None = None

    @property
    def has_idle(self) -> bool:
        return len(self._idle) > 0

    def begin(self, fetches: list[PartitionFetch], read_conditions: object, now_ms: int) -> ImplicitFetch | None:
        """Start a request. Returns None if it repeats a partition. See `FetchSessionCache.begin` for `read_conditions`."""
        self.on_activated = None
        if now_ms >= self._refresh_at_ms or read_conditions != self._read_conditions:
            self.clear()
            self._refresh_at_ms = now_ms + REFRESH_MS
        self._read_conditions = read_conditions
        self._request_number += 1
        active: list[PartitionFetch] = []
        results: list[PartitionResult | None] = []
        for fetch in fetches:
            fetch.position = len(results)
            idle = self._idle.get(fetch)
            if idle is None:
                active.append(fetch)
                results.append(None)
            elif idle.request_number == self._request_number:
                return None
            else:
                idle.request_number = self._request_number
                results.append(idle.result)
        if len(fetches) - len(active) < len(self._idle):
            for idle in list(self._idle.values()):
                if idle.request_number != self._request_number:
                    self._forget(idle)
        return None if self._repeats_partition(active) else ImplicitFetch(self, active, results)

    def _repeats_partition(self, active: list[PartitionFetch]) -> bool:
        keys: set[PartitionKey] = set()
        for fetch in active:
            by_index = self.by_topic.get(fetch.key[0])
            if by_index is not None and fetch.index in by_index:
                return True
            keys.add(fetch.key)
        return len(keys) < len(active)

    def deactivate(self, result: PartitionResult, parameters: FetchParameters) -> bool:
        """Remember `result` if reading again would give the same one until the partition changes. Returns whether it did."""
        partition = result.partition
        if partition is None or self._is_closed or self._budget.left <= 0 or not _is_repeatable(partition, result, parameters):
            return False
        fetch = result.fetch
        idle = IdlePartition(self, partition, result, self._request_number)
        self._idle[fetch] = idle
        self.by_topic.setdefault(fetch.key[0], {})[fetch.index] = fetch
        self._budget.left -= 1
        self._purgatory.watch(partition, idle)
        return True

    def activate(self, idle: IdlePartition) -> None:
        """The partition has changed."""
        if self._idle.get(idle.fetch) is not idle:
            return
        self._forget(idle)
        on_activated = self.on_activated
        if on_activated is not None:
            on_activated(idle.partition, idle.fetch)

    def close(self) -> None:
        """The connection has closed. A request that still completes remembers nothing."""
        self._is_closed = True
        self.clear()

    def clear(self) -> None:
        """Forget all partitions. The purgatory holds no reference to the session afterwards."""
        self.on_activated = None
        for idle in list(self._idle.values()):
            self._forget(idle)

    def _forget(self, idle: IdlePartition) -> None:
        fetch = idle.fetch
        del self._idle[fetch]
        by_index = self.by_topic[fetch.key[0]]
        del by_index[fetch.index]
        if not by_index:
            del self.by_topic[fetch.key[0]]
        self._budget.left += 1
        self._purgatory.unwatch(idle.partition, idle)


@final
class ImplicitFetch:
    """One request of an implicit session."""

    __slots__ = ("_active", "_results", "session")

    def __init__(self, session: ImplicitSession, active: list[PartitionFetch], results: list[PartitionResult | None]) -> None:
        self.session = session
        self._active = active
        # In the order of the request. None stands for a partition that has to be read.
        self._results = results

    def fetches(self) -> list[PartitionFetch]:
        return self._active

    def deactivate(self, results: list[PartitionResult], parameters: FetchParameters) -> list[PartitionResult]:
        """Before the request waits: make the partitions idle that can be, and return the results of the others."""
        active: list[PartitionResult] = []
        for result in results:
            if self.session.deactivate(result, parameters):
                self._results[result.fetch.position] = result
            else:
                active.append(result)
        return active

    def complete(self, found: list[PartitionResult], parameters: FetchParameters) -> list[PartitionResult]:
        """Return the results that were read and those of the idle partitions, in the order of the request."""
        self.session.on_activated = None
        for result in found:
            self._results[result.fetch.position] = result
            self.session.deactivate(result, parameters)
        return [result for result in self._results if result is not None]

    def select(self, results: list[PartitionResult]) -> tuple[ErrorCode, int, list[PartitionResult]]:
        return NO_ERROR, NO_SESSION, results


def _is_repeatable(partition: Partition, result: PartitionResult, parameters: FetchParameters) -> bool:
    """This checks the partition itself, which may have changed since it was read."""
    if result.error != 0 or result.size > 0 or result.diverging_epoch >= 0:
        return False
    fetch = result.fetch
    if partition.refusal(fetch.current_leader_epoch, is_leader_required=parameters.is_leader_required) is not NO_ERROR:
        return False
    log = partition.log
    return (
        result.high_watermark == log.high_watermark
        and result.last_stable_offset == log.last_stable_offset
        and result.log_start_offset == log.log_start_offset
        and fetch.offset == partition.consumer_end(parameters.isolation_level == READ_COMMITTED)
    )
