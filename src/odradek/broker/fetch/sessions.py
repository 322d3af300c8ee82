"""Incremental fetch sessions (KIP-227): the broker remembers what a client fetches, so that requests and responses carry only changes.

A full fetch opens a session, and each following request carries the next epoch. `FetchSessionCache.begin` turns a request into one of
four contexts, which decides what is read and which results are sent:

    Refused      the session or its epoch is unknown: one error, no partitions
    Sessionless  epoch -1: read and send what was requested, and keep nothing
    Full         epoch 0: the same, and open a session if the cache has space
    Incremental  read the active partitions (`session_partitions`), and send those with data, an error or new offsets

The cache is bounded. A new session evicts one that was unused for two minutes, or else one that is worth less: a consumer's before a
follower's, and a smaller one before a larger one. Only a follower can evict a session that is younger than two minutes
(`FetchSessionCacheShard.java`; one event loop needs no shards).

A session is not opened, or is closed, if it names too many partitions that are denied or unknown. Otherwise a client without any
permission could add names with every request, and each later request would have to answer all of them.

Invariants: a partition that returned data is read last in the next request, and each epoch is used once.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final, final

from odradek.base.clock import Clock, monotonic_ms_of
from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.broker.fetch.plan import UNKNOWN_OFFSET, FetchParameters, PartitionFetch, PartitionKey, PartitionResult
from odradek.broker.fetch.session_partitions import SessionPartitions
from odradek.broker.requests.purgatory import Purgatory
from odradek.controller.topic_names import NAME_LENGTH_MAX
from odradek.replication.session_epochs import EPOCH_MAX, FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, next_epoch

SESSIONS_MAX_DEFAULT: Final = 1000
# Any new session can evict a session that has been idle this long. Only a follower can evict a session younger than this.
EVICTION_MS: Final = 120_000
# The most denied or unknown partitions that a session keeps.
UNREADABLE_MAX: Final = 200


@final
class FetchSession:
    """The state of one client. `epoch` is the epoch that its next request must carry."""

    __slots__ = (
        "created_ms",
        "epoch",
        "is_open",
        "is_privileged",
        "partitions",
        "read_conditions",
        "session_id",
        "used_at",
        "uses_topic_ids",
    )

    def __init__(self, session_id: int, *, is_privileged: bool, uses_topic_ids: bool, now_ms: int) -> None:
        self.session_id = session_id
        self.epoch = 1
        self.is_open = True
        self.is_privileged = is_privileged
        self.uses_topic_ids = uses_topic_ids
        self.created_ms = now_ms
        # The cache's count of uses at the last use of this session.
        self.used_at = 0
        self.partitions = SessionPartitions(now_ms)
        self.read_conditions: object = None

    def close(self) -> None:
        """Stop watching the idle partitions. A request that is still parked waits for all partitions and gets its response."""
        self.is_open = False
        self.partitions.activate_all()
        self.partitions.on_activated = None


@final
class Refused:
    """A session error; the client must open a new session."""

    __slots__ = ("error",)

    def __init__(self, error: ErrorCode) -> None:
        self.error = error

    def fetches(self) -> list[PartitionFetch]:
        return []

    def select(self, results: list[PartitionResult]) -> tuple[ErrorCode, int, list[PartitionResult]]:
        return self.error, NO_SESSION, []


@final
class Sessionless:
    """A fetch without a session."""

    __slots__ = ("_fetches",)

    def __init__(self, fetches: list[PartitionFetch]) -> None:
        """For a duplicate partition, the last entry's values are used at the first entry's position."""
        self._fetches = fetches if len(fetches) < 2 else list({fetch.key: fetch for fetch in fetches}.values())

    def fetches(self) -> list[PartitionFetch]:
        return self._fetches

    def select(self, results: list[PartitionResult]) -> tuple[ErrorCode, int, list[PartitionResult]]:
        return NO_ERROR, NO_SESSION, results


@final
class Full:
    """A full fetch that asks for a new session."""

    __slots__ = ("_cache", "_fetches", "_is_privileged", "_uses_topic_ids")

    def __init__(
        self, cache: FetchSessionCache, fetches: dict[PartitionKey, PartitionFetch], *, is_privileged: bool, uses_topic_ids: bool
    ) -> None:
        self._cache = cache
        self._fetches = fetches
        self._is_privileged = is_privileged
        self._uses_topic_ids = uses_topic_ids

    def fetches(self) -> list[PartitionFetch]:
        return list(self._fetches.values())

    def select(self, results: list[PartitionResult]) -> tuple[ErrorCode, int, list[PartitionResult]]:
        """Create the session only now, so that a client that disconnects while its fetch is parked leaves none."""
        if _has_too_many_unreadable(results, self._is_privileged):
            return NO_ERROR, NO_SESSION, results
        session = self._cache.create(len(results), is_privileged=self._is_privileged, uses_topic_ids=self._uses_topic_ids)
        if session is None:
            return NO_ERROR, NO_SESSION, results
        for result in results:
            fetch = result.fetch
            fetch.sent_high_watermark = result.high_watermark
            fetch.sent_log_start_offset = result.log_start_offset
        session.partitions.update([result.fetch for result in results], [])
        return NO_ERROR, session.session_id, results


@final
class Incremental:
    """A later request of a session."""

    __slots__ = ("_cache", "_expected_epoch", "_session", "_unchanged")

    def __init__(self, cache: FetchSessionCache, session: FetchSession) -> None:
        self._cache = cache
        self._session = session
        self._expected_epoch = session.epoch
        self._unchanged: list[PartitionResult] = []

    @property
    def partitions(self) -> SessionPartitions:
        return self._session.partitions

    def fetches(self) -> list[PartitionFetch]:
        return self._session.partitions.active()

    def select(self, results: list[PartitionResult]) -> tuple[ErrorCode, int, list[PartitionResult]]:
        """Keep the results that the client does not know yet. A request that a later one has overtaken gets an error."""
        session = self._session
        if session.epoch != self._expected_epoch:
            return ErrorCode.INVALID_FETCH_SESSION_EPOCH, session.session_id, []
        partitions = session.partitions
        partitions.on_activated = None
        selected = []
        for result in results:
            fetch = result.fetch
            if not fetch.is_active:
                continue
            if not fetch.is_news(result):
                self._unchanged.append(result)
                continue
            selected.append(result)
            if result.size > 0:
                # When responses are small, this gives every partition a turn at the front.
                partitions.move_to_end(fetch)
        if session.is_open and _has_too_many_unreadable(results, session.is_privileged):
            # To the client this is an eviction: its next request fails, and it sends a full one.
            self._cache.remove(session.session_id)
        return NO_ERROR, session.session_id, selected

    def deactivate_unchanged(self, parameters: FetchParameters, purgatory: Purgatory) -> None:
        """After `select`: stop reading the partitions that had nothing to report, until they change."""
        if self._session.is_open:
            for result in self._unchanged:
                self._session.partitions.deactivate(result, parameters, purgatory)


FetchContext = Refused | Sessionless | Full | Incremental


@final
class FetchSessionCache:
    """The sessions of one node."""

    __slots__ = ("_clock", "_evicted_count", "_rng", "_sessions", "_sessions_max", "_uses_count")

    def __init__(self, clock: Clock, rng: random.Random, sessions_max: int | Callable[[], int] = SESSIONS_MAX_DEFAULT) -> None:
        self._clock = clock
        self._rng = rng
        self._sessions_max = sessions_max if callable(sessions_max) else lambda: sessions_max
        self._sessions: dict[int, FetchSession] = {}
        self._uses_count = 0
        self._evicted_count = 0

    def __len__(self) -> int:
        return len(self._sessions)

    def begin(
        self,
        session_id: int,
        session_epoch: int,
        fetches: list[PartitionFetch],
        forgotten: list[PartitionKey],
        *,
        is_follower: bool,
        uses_topic_ids: bool,
        read_conditions: object = None,
    ) -> FetchContext:
        """The context of a request with this session id and epoch.

        `read_conditions` is everything outside the partitions that a result depends on. When it differs from that of the previous request,
        the idle partitions are read again.
        """
        if session_epoch in (INITIAL_EPOCH, FINAL_EPOCH):
            self.remove(session_id)
            if session_epoch == FINAL_EPOCH:
                return Sessionless(fetches)
            by_key = {fetch.key: fetch for fetch in fetches}
            return Full(self, by_key, is_privileged=is_follower, uses_topic_ids=uses_topic_ids)
        session = self._sessions.get(session_id)
        if session is None:
            return Refused(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if session.epoch != session_epoch:
            return Refused(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        if session.uses_topic_ids != uses_topic_ids:
            return Refused(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
        partitions = session.partitions
        partitions.on_activated = None
        if read_conditions != session.read_conditions:
            partitions.activate_all()
        session.read_conditions = read_conditions
        partitions.update(fetches, forgotten)
        if len(partitions) == 0:
            # The session has no partitions left, so it ends with this response.
            self.remove(session_id)
            return Sessionless(fetches)
        session.epoch = next_epoch(session.epoch)
        # Set last: this request does not confirm the offsets that it has replaced or forgotten.
        partitions.last_fetch_ms = monotonic_ms_of(self._clock)
        self._note_use(session)
        return Incremental(self, session)

    def _note_use(self, session: FetchSession) -> None:
        self._uses_count += 1
        session.used_at = self._uses_count

    def create(self, partitions_count: int, *, is_privileged: bool, uses_topic_ids: bool) -> FetchSession | None:
        """A new session for `partitions_count` partitions; None when the cache is full of sessions that are worth more."""
        now_ms = self._clock.monotonic_ms()
        if len(self._sessions) >= self._sessions_max() and not self._evict(partitions_count, is_privileged, now_ms):
            return None
        session_id = self._rng.randint(1, EPOCH_MAX)
        while session_id in self._sessions:
            session_id = self._rng.randint(1, EPOCH_MAX)
        session = FetchSession(session_id, is_privileged=is_privileged, uses_topic_ids=uses_topic_ids, now_ms=now_ms)
        self._sessions[session_id] = session
        self._note_use(session)
        return session

    def take_back(self, session_id: int, is_new: bool) -> None:
        """The last response of a session was not sent. A new session is removed; otherwise the next response repeats the offsets."""
        session = self._sessions.get(session_id)
        if session is None:
            return
        if is_new:
            self.remove(session_id)
        # The partitions of the last response are all still active.
        for fetch in session.partitions.active():
            fetch.sent_high_watermark = UNKNOWN_OFFSET

    def statistics(self) -> dict[str, int]:
        """Return the gauges `sessions` and `partitions` and the counter `evicted`."""
        return {
            "sessions": len(self._sessions),
            "partitions": sum(len(session.partitions) for session in self._sessions.values()),
            "evicted": self._evicted_count,
        }

    def remove(self, session_id: int) -> None:
        """Close a session, if it exists."""
        session = self._sessions.pop(session_id, None)
        if session is not None:
            session.close()

    def _evict(self, partitions_count: int, is_privileged: bool, now_ms: int) -> bool:
        """These linear searches run only when a session is created and the cache is full."""
        oldest: FetchSession | None = None
        for candidate in self._sessions.values():
            if oldest is None or candidate.used_at < oldest.used_at:
                oldest = candidate
        if oldest is None:
            return False
        if now_ms - oldest.partitions.last_fetch_ms > EVICTION_MS:
            victim = oldest
        else:
            evictable = [session for session in self._sessions.values() if _may_be_evicted(session, is_privileged, now_ms)]
            if not evictable:
                return False
            victim = min(evictable, key=_worth)
            if (is_privileged, partitions_count, 0) < _worth(victim):
                return False
        self.remove(victim.session_id)
        self._evicted_count += 1
        return True


def _has_too_many_unreadable(results: list[PartitionResult], is_follower: bool) -> bool:
    """Unknown partitions of a follower do not count: it can learn of a new topic before its leader does."""
    count = 0
    for result in results:
        error = result.error
        if error == 0:
            continue
        if len(result.fetch.topic) > NAME_LENGTH_MAX:
            return True
        is_unknown = error in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
        if error == ErrorCode.TOPIC_AUTHORIZATION_FAILED or (is_unknown and not is_follower):
            count += 1
    return count > UNREADABLE_MAX


def _may_be_evicted(session: FetchSession, for_privileged: bool, now_ms: int) -> bool:
    return now_ms - session.created_ms > EVICTION_MS or (for_privileged and not session.is_privileged)


def _worth(session: FetchSession) -> tuple[bool, int, int]:
    return session.is_privileged, len(session.partitions), session.session_id
