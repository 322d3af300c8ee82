"""The consumer's methods for running a handler on each record. `client/processing` does the work, and is imported on first use."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, overload

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client.connection.connector import Connector
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.committing import OffsetCommitter
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.fetcher import Fetcher
from odradek.client.consumer.group_topics import WatchedTopics
from odradek.client.consumer.position_finder import PositionFinder
from odradek.client.consumer.rebalancing import ConsumerRebalancing
from odradek.client.consumer.record_stream import RecordStream
from odradek.client.processing.core.options import (
    BATCH_WAIT_S,
    BUFFER_BYTES,
    BUFFER_RECORDS,
    DEFAULT_RETRY,
    OUTAGE_LIMIT_S,
    Order,
    ProcessOptions,
    check_handler,
)
from odradek.client.processing.core.retry import Retry
from odradek.client.processing.core.statistics import ProcessingStatistics
from odradek.client.record_types import KeyOrBytes, ValueOrBytes
from odradek.config.client.consumer_settings import AUTO_COMMIT_INTERVAL_MS
from odradek.config.settings import Settings

if TYPE_CHECKING:
    from odradek.client.metrics.tracing import Tracing
    from odradek.client.processing.dead_letter_topic import DeadLetterTopic
    from odradek.client.processing.run import ConsumerParts, ProcessingRun


class RecordProcessing(RecordStream[KeyOrBytes, ValueOrBytes]):
    """A part of `Consumer`."""

    _settings: Settings
    _group_id: str | None
    _positions: Positions
    _finder: PositionFinder
    _fetcher: Fetcher
    _timeout_s: float
    _topics: WatchedTopics
    _committer: OffsetCommitter
    _rebalancing: ConsumerRebalancing
    _requester: Requester
    _connector: Connector
    _tracing: Tracing | None
    _time_ns: Callable[[], int]
    _max_poll_interval_s: float
    _is_committed_only: bool
    # Set while `process` runs.
    _run: ProcessingRun | None = None
    _is_stop_pending = False

    @abstractmethod
    def _is_evicted(self) -> bool:
        """Whether the consumer has lost its partitions, and has not joined the group again."""

    @abstractmethod
    def _has_joined(self) -> bool:
        """Whether the consumer is a member of its group, or needs no group."""

    @abstractmethod
    def _is_assignment_changing(self) -> bool:
        """Whether the consumer is joining its group, or has a rebalance to complete."""

    @abstractmethod
    def _session_share_left(self) -> float:
        """The share of the session timeout for which the consumer is sure to keep its partitions."""

    @abstractmethod
    def _wake(self) -> None:
        """Make the fetcher and a waiting poll check the partitions again."""

    @overload
    async def process(
        self,
        handler: Callable[[ConsumerRecord[KeyOrBytes, ValueOrBytes]], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: None = None,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None: ...

    @overload
    async def process(
        self,
        handler: Callable[[list[ConsumerRecord[KeyOrBytes, ValueOrBytes]]], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: int,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None: ...

    async def process(
        self,
        handler: Callable[[Any], object],
        *,
        concurrency: int = 1,
        order: Order = "key",
        retry: Retry | None = DEFAULT_RETRY,
        timeout_s: float | None = None,
        dead_letter: str | None = None,
        buffer_records: int = BUFFER_RECORDS,
        buffer_bytes: int = BUFFER_BYTES,
        pause_on_outage: bool = False,
        outage_limit_s: float | None = OUTAGE_LIMIT_S,
        rate: float | None = None,
        batch_size: int | None = None,
        batch_wait_s: float = BATCH_WAIT_S,
        stop_timeout_s: float | None = None,
        until_caught_up: bool = False,
    ) -> None:
        """Call `handler` for each record, up to `concurrency` at a time, until `stop` is called. Only finished records are committed.

        `order` selects the records that run one after the other: those with the same key, those of a partition, or none.
        An exception, or an attempt that exceeds `timeout_s`, is retried by `retry`. After the last attempt, the record is written to the
        topic `dead_letter`, as is a record that cannot be deserialized. `buffer_records` and `buffer_bytes` limit the unfinished records.

        With `pause_on_outage`, failures use no attempts while no call succeeds, for up to `outage_limit_s`. `rate` limits the calls per
        second. With `batch_size`, the handler takes a list of up to that many records, and a shorter list waits `batch_wait_s` for more.

        `stop_timeout_s` limits the time from `stop` to the return, even if a handler hangs. With `until_caught_up`, the call also returns
        when the records that each partition had at its assignment have finished and are committed.
        Cancelling this call cancels the handlers, and commits what has finished.

        Raises:
            ProcessingFailed: a record failed for good, and there is no dead-letter topic or it rejected the record.
            What `get_many` raises. In either case, the running handlers have finished and were committed.

        >>> async def ship(record):
        ...     consumer.stop()
        >>> await consumer.process(ship, concurrency=64, dead_letter="orders.dead")
        """
        check_handler(handler)
        options = ProcessOptions(
            concurrency=concurrency,
            order=order,
            retry=retry,
            timeout_s=timeout_s,
            dead_letter=dead_letter,
            buffer_records=buffer_records,
            buffer_bytes=buffer_bytes,
            pause_on_outage=pause_on_outage,
            outage_limit_s=outage_limit_s,
            rate=rate,
            batch_size=batch_size,
            batch_wait_s=batch_wait_s,
            stop_timeout_s=stop_timeout_s,
            until_caught_up=until_caught_up,
        )
        await self._process(handler, options, is_threaded=False)

    def stop(self) -> None:
        """Make `process` commit and return once the running handlers have finished. A handler or a signal handler of the loop may call it.

        If `process` is not running, its next call returns immediately.

        >>> consumer.stop()
        """
        if self._run is None:
            self._is_stop_pending = True
        else:
            self._run.stop()

    def processing_statistics(self) -> ProcessingStatistics | None:
        """The progress of `process`, or None while it is not running. Any thread may call this, and it never waits for the event loop.

        >>> consumer.processing_statistics() is None
        True
        """
        run = self._run
        return None if run is None else run.statistics()

    async def _process(self, function: Callable[[Any], object], options: ProcessOptions, *, is_threaded: bool) -> None:
        from odradek.client.processing.handler import Handler
        from odradek.client.processing.run import ProcessingRun

        self._check_can_process(options)
        if self._is_stop_pending:
            self._is_stop_pending = False
            return
        self._delivery.confirm()
        self._delivery.window.close()
        span = None if self._tracing is None else self._tracing.processing
        handler = Handler(function=function, is_threaded=is_threaded, deserializers=self._delivery.deserializers, span=span)
        dead_letters = None if options.dead_letter is None else self._dead_letter_topic(options.dead_letter)
        run = ProcessingRun(self._parts(), handler, options, dead_letters)
        self._run = self._rebalancing.processing = run
        self._committer.finished_offsets = run.backlog.commits
        try:
            await run.run()
        finally:
            self._run = self._rebalancing.processing = self._committer.finished_offsets = None
            self._fetcher.counters.records += run.finished_count
            run.ended.set()
            if dead_letters is not None:
                await dead_letters.close()

    def _check_can_process(self, options: ProcessOptions) -> None:
        self._check_open()
        self._check_not_processing("a second `process`")
        if self._rebalancing.is_in_callback:
            raise Misuse("a rebalance callback cannot call `process`: it runs inside a poll")
        subscription = self._topics.subscription
        topics = {partition.topic for partition in self._positions}
        if subscription is None and not topics:
            raise Misuse("this consumer would wait forever: `subscribe` to topics, or `assign` partitions to it")
        name = options.dead_letter
        if name is not None and (name in topics or (subscription is not None and name in subscription.topics_of([name]))):
            raise Misuse(f"this consumer reads its own dead-letter topic {name!r}; choose another name, or exclude it from the pattern")

    def _parts(self) -> ConsumerParts:
        from odradek.client.processing.run import ConsumerParts

        return ConsumerParts(
            positions=self._positions,
            delivery=self._delivery,
            committer=None if self._group_id is None else self._committer,
            await_records=self._await_records,
            wake_fetcher=self._wake,
            is_evicted=self._is_evicted,
            has_joined=self._has_joined,
            is_rebalancing=self._is_assignment_changing,
            is_group_stable=self._is_group_stable,
            end_offsets=partial(self._finder.offsets_at, timestamp=LATEST_TIMESTAMP),
            session_share_left=self._session_share_left,
            group_id=self._group_id,
            is_committed_only=self._is_committed_only,
            commit_interval_s=self._settings[AUTO_COMMIT_INTERVAL_MS] / 1_000,
            max_poll_interval_s=self._max_poll_interval_s,
            max_poll_records=self._max_poll_records,
            rng=self._requester.pool.rng,
        )

    async def _is_group_stable(self) -> bool:
        """Whether a consumer without partitions will get none: other members have them, or its topics do not exist."""
        from odradek.client.admin.core.group_calls import DescribeGroups

        subscription = self._topics.subscription
        if subscription is None or self._group_id is None:
            return True
        described = await self._requester.ask(DescribeGroups(), [self._group_id], Deadline.after(self._timeout_s))
        group = described.single()
        if group.state != "Stable":
            return False
        if len(group.members) > 1 and any(member.assignment for member in group.members):
            return True
        # The coordinator resolves a pattern, and learns of a new topic, after the group has become stable.
        names = None if subscription.pattern is not None else sorted(subscription.names)
        cluster = await self._requester.cluster(names, Deadline.after(self._timeout_s))
        existing = {name for name, topic in cluster.topics.items() if topic.error_code == ErrorCode.NONE}
        return existing.isdisjoint(subscription.topics_of(existing))

    def _dead_letter_topic(self, name: str) -> DeadLetterTopic:
        from odradek.client.processing.dead_letter_topic import DeadLetterTopic

        subscription = self._topics.subscription
        sources = () if subscription is None else subscription.names
        return DeadLetterTopic(name, self._settings, self._connector, self._requester.pool.rng, self._time_ns, self._group_id, sources)

    def _check_not_processing(self, action: str) -> None:
        if self._run is not None:
            raise Misuse(f"{action} is not possible while `process` runs, because it takes all records; call `stop` first")

    def _check_not_in_handler(self, call: str) -> None:
        if self._run is not None and self._run.workers.is_caller_a_handler:
            raise Misuse(f"a handler cannot call `{call}`, which would wait for that handler; call `stop`")
