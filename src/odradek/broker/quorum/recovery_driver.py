"""Runs unclean recovery on the active controller: collects the log ends of leaderless partitions and triggers the elections.

The decisions are in `controller.unclean_recovery`. This driver is idle while every replicated partition has a leader.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

from odradek.base.backoff import Backoff
from odradek.base.clock import Clock
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.decision_gate import serve_others
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER

if TYPE_CHECKING:
    from odradek.controller.unclean_recovery import LogQuery, PartitionKey

log = logging.getLogger(__name__)

# A broker opens its port and applies new metadata shortly after the controller has committed it, so the first retries are quick.
RETRIES_S: Final = Backoff(0.05, 1.0)
# Queries that fail for this long are logged as a warning. By then a broker that has died is fenced and no longer queried.
FAILING_MS_MAX: Final = 15_000
# A round is followed by a pause of this many times its scan of all partitions.
REST_FACTOR: Final = 4
REST_S_MAX: Final = 5.0


@final
class RecoveryDriver:
    """A subscriber of the metadata on every controller. Only the active controller sends requests."""

    __slots__ = ("_brokers", "_clock", "_driver", "_failing_since_ms", "_logged_overdue", "_retry_s", "_scan_s", "_tracking", "_wake")

    def __init__(self, driver: ControllerDriver, brokers: BrokerPeers, clock: Clock) -> None:
        self._driver = driver
        self._brokers = brokers
        self._clock = clock
        self._wake = asyncio.Event()
        self._retry_s = RETRIES_S.first
        self._tracking = asyncio.Lock()
        # The duration of the last scan of all partitions.
        self._scan_s = 0.0
        self._logged_overdue: dict[str, list[int]] = {}
        # By broker id. None once the failure has been logged.
        self._failing_since_ms: dict[int, int | None] = {}

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Start a round when a partition loses its leader, or when a change may let a waiting partition recover."""
        if not self._driver.is_active:
            # Becoming active starts a round.
            return
        changed = delta.topics.changed_topics.values()
        # A scan in progress reads an older image, and may yet find leaderless partitions.
        has_leaderless = self._tracking.locked() or self._driver.controller.recovery.has_leaderless
        has_progress = has_leaderless and bool(changed or delta.cluster.changed_brokers)
        if has_progress or any(state.leader == NO_LEADER for topic in changed for state in topic.changed_partitions.values()):
            self.wake()

    def wake(self) -> None:
        """Start a round now."""
        self._retry_s = RETRIES_S.first
        self._wake.set()

    async def run(self) -> None:
        """Recover partitions until cancelled."""
        while True:
            self._wake.clear()
            await self.collect_log_ends()
            slices = self._driver.controller.recovery.slices() if self._driver.is_active else []
            if slices:
                await self._elect(slices)
            # Partitions often lose their leaders in a burst, and each round scans all partitions.
            await asyncio.sleep(max(RETRIES_S.first, min(REST_FACTOR * self._scan_s, REST_S_MAX)))
            with suppress(TimeoutError):
                async with asyncio.timeout(self._retry_s if slices else None):
                    self._retry_s = RETRIES_S.after(self._retry_s)
                    await self._wake.wait()

    async def collect_log_ends(self) -> None:
        """Query every active broker once for the log ends that are still missing."""
        queries = await self._missing_log_ends() if self._driver.is_active else {}
        self._failing_since_ms = {broker_id: since for broker_id, since in self._failing_since_ms.items() if broker_id in queries}
        if queries:
            await asyncio.gather(*(self._query(broker_id, of_broker) for broker_id, of_broker in queries.items()))

    async def _missing_log_ends(self) -> dict[int, list[LogQuery]]:
        controller = self._driver.controller
        async with self._tracking:
            started_ms = self._clock.monotonic_ms()
            for _ in controller.recovery.track(controller.image, controller.leadership):
                await asyncio.sleep(0)
            self._scan_s = (self._clock.monotonic_ms() - started_ms) / 1000
        queries: dict[int, list[LogQuery]] = {}
        for number, keys in enumerate(controller.recovery.slices()):
            if number > 0:
                await asyncio.sleep(0)
            for broker_id, of_broker in controller.recovery.queries(controller.image, keys).items():
                queries.setdefault(broker_id, []).extend(of_broker)
        return queries

    async def _query(self, broker_id: int, queries: Sequence[LogQuery]) -> None:
        from odradek.broker.quorum.log_end_queries import query_log_ends

        try:
            ends = await query_log_ends(self._brokers, broker_id, queries)
        except (OSError, ProtocolViolation) as error:
            self._note_failure(broker_id, str(error) or type(error).__name__)
            return
        self._driver.controller.recovery.note_log_ends(broker_id, ends)
        if ends:
            self._failing_since_ms.pop(broker_id, None)
        else:
            self._note_failure(broker_id, "the replicas are offline, or the controller lacks the Describe and Read ACLs on their topics")

    def _note_failure(self, broker_id: int, reason: str) -> None:
        log.debug("log end query failed", extra={"broker": broker_id, "reason": reason})
        now_ms = self._clock.monotonic_ms()
        since_ms = self._failing_since_ms.setdefault(broker_id, now_ms)
        if since_ms is not None and now_ms - since_ms >= FAILING_MS_MAX:
            self._failing_since_ms[broker_id] = None
            log.warning("unclean recovery cannot query a broker for its log ends", extra={"broker": broker_id, "reason": reason})

    async def _elect(self, slices: Sequence[Sequence[PartitionKey]]) -> None:
        controller = self._driver.controller
        elected_count = 0
        overdue: dict[str, list[int]] = {}
        for number, keys in enumerate(slices):
            if number > 0:
                await serve_others()
            if not await self._driver.wait_until_writable():
                return
            now_ms = self._clock.monotonic_ms()
            records = controller.recovery.elections(controller.image, controller.leadership, keys, now_ms)
            if early := controller.recovery.starting_early(controller.image, records):
                log.warning(
                    "unclean recovery elected replicas that may have deleted records",
                    extra={
                        "partitions": ",".join(early),
                        "help": (
                            "another replica's log starts later than the new leader's; "
                            "if those records were deleted on purpose, repeat `odradek topic truncate`"
                        ),
                    },
                )
            self._driver.write(records)
            elected_count += len(records)
            overdue |= controller.recovery.overdue(controller.image, keys, now_ms)
        if elected_count:
            log.warning("unclean recovery elected the replicas with the longest logs", extra={"partitions": elected_count})
            return
        if overdue and overdue != self._logged_overdue:
            missing = sorted({broker for brokers in overdue.values() for broker in brokers})
            log.warning(
                "partitions stay leaderless until the missing replicas return or an operator runs an unclean election",
                extra={"partitions": len(overdue), "first": min(overdue), "missing_brokers": ",".join(map(str, missing))},
            )
        self._logged_overdue = overdue
