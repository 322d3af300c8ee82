"""The metadata cache of a producer or consumer. It refreshes partitions and leaders when they are needed, suspect or too old."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.client.connection.agreed_metadata import agreed_topics
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.connection.core.cluster import NO_LEADER, NO_LEADER_EPOCH, TopicDescription
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import ClientError, CredentialsRejected
from odradek.client.producer.core.absent_partitions import is_any_absent

log = logging.getLogger("odradek.client")

# When all metadata of a topic has looked outdated for this long, the brokers are asked whether the cluster itself went back.
OUTDATED_S_MAX: Final = 2.0


@final
class TopicLeaders:
    """The client runs `run` as a task. `on_change` is called after each metadata update."""

    def __init__(
        self,
        requester: Requester,
        *,
        age_ms_max: int,
        may_create: bool,
        on_change: Callable[[], None],
        on_rejection: Callable[[ClientError], None] = lambda error: None,
        idle_ms_max: int | None = None,
        call_in_loop: Callable[[Callable[[], None]], None] = lambda wake: wake(),
    ) -> None:
        """With `idle_ms_max`, a topic is forgotten after that time without a lookup, or when it is deleted. Only a lookup then creates it.

        `topic` and `want` wake the task through `call_in_loop`, because the blocking producer calls them from other threads.
        """
        self._call_in_loop = call_in_loop
        self._idle_s_max = None if idle_ms_max is None else idle_ms_max / 1_000
        # Only idle topics need a clock. It is bound here, because the blocking producer calls `topic` from threads without a loop.
        self._clock: Callable[[], float] = (lambda: 0.0) if idle_ms_max is None else asyncio.get_running_loop().time
        self._used_s: dict[str, float] = {}
        # Whether to track all topics in the cluster, as a pattern subscription requires.
        self.follows_all = False
        self._requester = requester
        self._age_s_max = age_ms_max / 1_000
        self._may_create = may_create
        self._on_change = on_change
        self._on_rejection = on_rejection
        self._topics: dict[str, TopicDescription | None] = {}
        self._is_doubted = asyncio.Event()
        self._errors: dict[str, int] = {}
        self._wanted: set[TopicPartition] = set()
        self.last_error: ClientError | None = None
        self._outdated_since_s: dict[str, float] = {}
        self._former_ids: dict[str, Uuid] = {}
        # The topics that the latest update has taken back to an earlier state.
        self.restored: list[str] = []
        self.rack_by_broker: dict[int, str] = {}

    def topic(self, name: str) -> TopicDescription | None:
        """Return the topic's metadata if it is known and usable. Otherwise request a refresh and return None."""
        if self._idle_s_max is not None:
            self._used_s[name] = self._clock()
        found = self._topics.get(name)
        if found is None:
            self._topics.setdefault(name, None)
            self._call_in_loop(self._is_doubted.set)
        return found

    @property
    def rejection(self) -> CredentialsRejected | None:
        """The error to report if the latest refresh failed because a broker rejected the client's credentials."""
        if self.last_error is not None and isinstance(self.last_error.__cause__, CredentialsRejected):
            return CredentialsRejected(f"{self.last_error}; check the SASL mechanism and credentials")
        return None

    def follow_all(self) -> None:
        """Track every topic in the cluster from now on, including future ones."""
        self.follows_all = True
        self._is_doubted.set()

    def error_of(self, name: str) -> int:
        """Return the topic's error code from the latest metadata."""
        return self._errors.get(name, ErrorCode.NONE)

    def use_only(self, names: Iterable[str]) -> None:
        """Track only these topics."""
        self._topics = {name: self._topics.get(name) for name in names}
        if not all(self._topics.values()):
            self._is_doubted.set()

    def partition_counts(self) -> dict[str, int]:
        """Return the partition count of each topic that is known to exist."""
        return {name: len(topic.partitions) for name, topic in self._topics.items() if topic is not None}

    def internal_topics(self) -> frozenset[str]:
        """Return the names of the known internal topics."""
        return frozenset(name for name, topic in self._topics.items() if topic is not None and topic.is_internal)

    def name_of(self, topic_id: Uuid) -> str | None:
        """Return the name of the topic with this id. If the id is unknown, start tracking all topics and return None."""
        for name, topic in self._topics.items():
            if topic is not None and topic.topic_id == topic_id:
                return name
        self.follow_all()
        return None

    def leader_epoch(self, partition: TopicPartition) -> int:
        """Return the latest known leader epoch, or -1 for an unknown partition."""
        topic = self._topics.get(partition.topic)
        described = topic.partitions.get(partition.partition) if topic is not None else None
        return NO_LEADER_EPOCH if described is None else described.leader_epoch

    def doubt(self, topics: Iterable[str]) -> None:
        """Request a refresh, because a broker's error or silence suggests that these topics have changed."""
        if any(name in self._topics for name in topics):
            self._is_doubted.set()

    def doubt_id(self, name: str, topic_id: Uuid) -> None:
        """Request a refresh, because the metadata has the id of a topic that was deleted."""
        self._former_ids[name] = topic_id
        self.doubt([name])

    def want(self, partition: TopicPartition) -> None:
        """Keep refreshing until this missing partition appears or `want_no_more` is called."""
        self._wanted.add(partition)
        self._call_in_loop(self._is_doubted.set)

    def want_no_more(self, partition: TopicPartition) -> None:
        """Stop waiting for a partition, because it exists or is no longer needed."""
        self._wanted.discard(partition)

    def by_leader(self, partitions: Iterable[TopicPartition]) -> dict[int, list[TopicPartition]]:
        """Group partitions by leader. Partitions without a known leader are omitted and trigger a refresh."""
        found: dict[int, list[TopicPartition]] = {}
        for partition in partitions:
            topic = self.topic(partition.topic)
            described = topic.partitions.get(partition.partition) if topic is not None else None
            if described is None or described.leader_id == NO_LEADER:
                self._is_doubted.set()
            else:
                found.setdefault(described.leader_id, []).append(partition)
        return found

    async def run(self) -> None:
        """Refresh the metadata until cancelled."""
        attempt = 0
        while True:
            try:
                async with asyncio.timeout(self._age_s_max):
                    await self._is_doubted.wait()
            except TimeoutError:
                pass
            self._forget_idle()
            self._is_doubted.clear()
            names = None if self.follows_all else list(self._topics)
            if names == []:
                continue
            # Snapshot the set, so that a partition that is dropped and wanted again during the request still causes a backoff.
            wanted = frozenset(self._wanted)
            self._requester.pool.ask_another()
            try:
                found = await self._fetch(names)
            except ClientError as error:
                self.last_error = error
                if (rejection := self.rejection) is not None:
                    self._on_rejection(rejection)
                self._is_doubted.set()
            else:
                self.last_error = None
                await self._accept_restored(found)
                for name in names if names is not None else {**self._topics, **found}:
                    topic = found.get(name)
                    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if topic is None else topic.error_code
                    self._errors[name] = code
                    if names is None or name in self._topics:
                        self._topics[name] = _newest(self._topics.get(name), topic) if code == ErrorCode.NONE else None
                self._on_change()
            if self._is_whole() and not is_any_absent(wanted, self._topics):
                attempt = 0
                continue
            await asyncio.sleep(retry_backoff_ms(attempt, self._requester.pool.rng) / 1_000)
            self._is_doubted.set()
            attempt += 1

    async def _fetch(self, names: list[str] | None) -> Mapping[str, TopicDescription]:
        async def describe(topics: list[str] | None, *, may_create: bool) -> Mapping[str, TopicDescription]:
            cluster = await self._requester.cluster(topics, Deadline.after(self._age_s_max), may_create=may_create)
            self.rack_by_broker = dict(cluster.racks)
            return cluster.topics

        known = {name for name in names or () if self._topics[name] is not None}
        if not known or not self._may_create or self._idle_s_max is None:
            return await describe(names, may_create=self._may_create)
        # A request creates all of its missing topics or none, and a refresh must not undo a deletion.
        found = await describe(names, may_create=False)
        missing = {name for name, topic in found.items() if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        if missing - known:
            found = {**found, **await describe(sorted(missing - known), may_create=True)}
        for name in missing & known:
            # The client looks it up again if it still has records for it.
            self._topics.pop(name, None)
        return found

    async def _accept_restored(self, found: Mapping[str, TopicDescription]) -> None:
        """After a backup was copied back, the metadata stays older than the cache, which would otherwise reject it forever."""
        now_s = asyncio.get_running_loop().time()
        self._former_ids = {name: one for name, one in self._former_ids.items() if name in found and found[name].topic_id == one}
        outdated = [name for name, topic in found.items() if name in self._former_ids or _newest(self._topics.get(name), topic) != topic]
        self._outdated_since_s = {name: self._outdated_since_s.get(name, now_s) for name in outdated}
        due = {name: found[name] for name, since_s in self._outdated_since_s.items() if now_s - since_s >= OUTDATED_S_MAX}
        self.restored = await agreed_topics(self._requester.pool, due) if due else []
        for name in due:
            del self._outdated_since_s[name]
        for name in self.restored:
            log.warning("a topic's metadata went back to an earlier state, probably after a restore", extra={"topic": name})
            self._former_ids.pop(name, None)
            if name in self._topics:
                self._topics[name] = found[name]

    def _forget_idle(self) -> None:
        if self._idle_s_max is None:
            return
        oldest_s = self._clock() - self._idle_s_max
        idle = [name for name, used_s in self._used_s.items() if used_s < oldest_s]
        for name in idle:
            del self._used_s[name]
            self._topics.pop(name, None)
            self._errors.pop(name, None)
        if idle:
            # The client looks up again the topics for which it still has records.
            self._on_change()

    def _is_whole(self) -> bool:
        return all(
            topic is not None and all(one.leader_id != NO_LEADER for one in topic.partitions.values()) for topic in self._topics.values()
        )


def _newest(known: TopicDescription | None, found: TopicDescription | None) -> TopicDescription | None:
    """Return `found`, keeping known leaders with a higher epoch, because a partitioned broker reports stale leaders."""
    # Without topic ids, a recreated topic, whose epochs restart, cannot be distinguished from the old one.
    if known is None or found is None or known.topic_id != found.topic_id or found.topic_id == ZERO_UUID:
        return found
    partitions = dict(found.partitions)
    for index, before in known.partitions.items():
        now = partitions.get(index)
        if now is None or before.leader_epoch > now.leader_epoch > NO_LEADER_EPOCH:
            partitions[index] = before
    return replace(found, partitions=partitions)
