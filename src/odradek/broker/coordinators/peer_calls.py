"""The calls that a peer channel carries, and the queue that decides which of them form the next request.

A call is one transaction check, one marker or one share state operation. Calls of the same API and scope form a lane, and the waiting calls
of a lane share a request. A lane sends immediately while it has few requests in flight. Otherwise its calls wait, so batches grow with the
load. A request that has stalled stops counting, so it delays later calls by `STALLED_MS` at most.

Invariants: calls with the same key are sent in order, each after the previous one has its result. An API has at most `IN_FLIGHT_MAX`
requests in flight, and cannot use the share of another API.

The queue is pure: the time is an argument. mypyc compiles this module.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable
from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from odradek.wire.frame_cursor import FrameCursor

# The requests of a lane that may be in flight without having stalled.
PROMPT_MAX: Final = 4
STALLED_MS: Final = 50
# Each request in flight has its own connection.
IN_FLIGHT_MAX: Final = 64
# The receiver's fast paths decline frames of `LARGE_REQUEST_SIZE_MIN` and more.
BATCH_BYTES_MAX: Final = 24 << 10


class PeerApi(ABC):
    """Encodes the requests of one API and decodes its responses. Every version from `version_min` on must be flexible."""

    __slots__ = ("key", "timeout_ms", "version_min")

    def __init__(self, key: int, version_min: int, timeout_ms: int) -> None:
        self.key = key
        self.version_min = version_min
        self.timeout_ms = timeout_ms

    @abstractmethod
    def write_request(self, out: BytesWriter, calls: list[PeerCall], version: i64) -> None:
        """Append the body of the request. The calls have one scope and distinct keys."""

    @abstractmethod
    def read_response(self, cursor: FrameCursor, calls: list[PeerCall], version: i64) -> None:
        """Store each result in its call.

        Raises:
            ProtocolViolation: the response is malformed; no call was changed.
        """


class PeerCall(ABC):
    """One item of a request. `size` is an upper bound of its encoded bytes."""

    __slots__ = ("api", "deadline_ms", "key", "scope", "size")

    def __init__(self, api: PeerApi, scope: str, key: Hashable, size: int) -> None:
        self.api = api
        self.scope = scope
        self.key = key
        self.size = size
        self.deadline_ms = 0

    @abstractmethod
    def finish(self) -> None:
        """Report the stored result. Without one, report NETWORK_EXCEPTION: the call may or may not have taken effect."""


@final
class Lane:
    """The unfinished calls of one API and scope."""

    __slots__ = ("api", "busy_keys", "in_flight", "name", "waiting")

    def __init__(self, api: PeerApi, scope: str) -> None:
        self.api = api
        self.name = (api.key, scope)
        self.waiting: list[PeerCall] = []
        # Oldest first.
        self.in_flight: list[Batch] = []
        self.busy_keys: set[Hashable] = set()

    def open_from_ms(self) -> int:
        """The time from which this lane may send another request."""
        if len(self.in_flight) < PROMPT_MAX:
            return 0
        return self.in_flight[-PROMPT_MAX].sent_ms + STALLED_MS

    def has_sendable_call(self) -> bool:
        for call in self.waiting:  # noqa: SIM110  # a generator would be an object for every request
            if call.key not in self.busy_keys:
                return True
        return False


@final
class Batch:
    """The calls of one request."""

    __slots__ = ("calls", "deadline_ms", "lane", "sent_ms")

    def __init__(self, lane: Lane, calls: list[PeerCall], sent_ms: int) -> None:
        self.lane = lane
        self.calls = calls
        self.sent_ms = sent_ms
        self.deadline_ms = sent_ms + lane.api.timeout_ms


@final
class CallQueue:
    """The unfinished calls to one broker."""

    __slots__ = ("_in_flight_by_api", "_lanes", "_waiting_lanes")

    def __init__(self) -> None:
        self._lanes: dict[tuple[int, str], Lane] = {}
        # The lanes that have waiting calls, in the order in which they get a connection.
        self._waiting_lanes: dict[Lane, None] = {}
        self._in_flight_by_api: dict[int, int] = {}

    @property
    def has_waiting_calls(self) -> bool:
        return len(self._waiting_lanes) > 0

    def add(self, call: PeerCall, now_ms: int) -> None:
        lane = self._lanes.get((call.api.key, call.scope))
        if lane is None:
            lane = Lane(call.api, call.scope)
            self._lanes[lane.name] = lane
        call.deadline_ms = now_ms + call.api.timeout_ms
        lane.waiting.append(call)
        self._waiting_lanes[lane] = None

    def ready_lanes(self, now_ms: int) -> list[Lane]:
        """The lanes that can send a request now."""
        return [lane for lane in self._waiting_lanes if self.is_ready(lane, now_ms)]

    def is_ready(self, lane: Lane, now_ms: int) -> bool:
        is_below_limit = self._in_flight_by_api.get(lane.api.key, 0) < IN_FLIGHT_MAX
        return is_below_limit and lane.open_from_ms() <= now_ms and lane.has_sendable_call()

    def begin(self, lane: Lane, now_ms: int) -> Batch:
        """Take the next request of a ready lane."""
        taken: list[PeerCall] = []
        kept: list[PeerCall] = []
        size = 0
        is_full = False
        for call in lane.waiting:
            is_full = is_full or (len(taken) > 0 and size + call.size > BATCH_BYTES_MAX)
            if is_full or call.key in lane.busy_keys:
                kept.append(call)
            else:
                lane.busy_keys.add(call.key)
                taken.append(call)
                size += call.size
        batch = Batch(lane, taken, now_ms)
        lane.in_flight.append(batch)
        self._in_flight_by_api[lane.api.key] = self._in_flight_by_api.get(lane.api.key, 0) + 1
        self._keep(lane, kept)
        return batch

    def end(self, batch: Batch) -> None:
        """The request has its response, or has failed."""
        lane = batch.lane
        lane.in_flight.remove(batch)
        self._in_flight_by_api[lane.api.key] -= 1
        for call in batch.calls:
            lane.busy_keys.remove(call.key)
        if not lane.waiting and not lane.in_flight:
            del self._lanes[lane.name]

    def take_waiting(self, lane: Lane) -> list[PeerCall]:
        """Remove the calls of `lane` that have not been sent."""
        waiting = lane.waiting
        if waiting:
            self._keep(lane, [])
        return waiting

    def take_all_waiting(self) -> list[PeerCall]:
        return [call for lane in list(self._waiting_lanes) for call in self.take_waiting(lane)]

    def take_expired(self, now_ms: int) -> list[PeerCall]:
        """Remove the calls that have waited for their whole timeout."""
        expired: list[PeerCall] = []
        for lane in list(self._waiting_lanes):
            if lane.waiting[0].deadline_ms <= now_ms:
                expired += [call for call in lane.waiting if call.deadline_ms <= now_ms]
                self._keep(lane, [call for call in lane.waiting if call.deadline_ms > now_ms])
        return expired

    def wake_times_ms(self, now_ms: int) -> list[int]:
        """The times at which a waiting call expires, or a lane may send again because a request has stalled."""
        times: list[int] = []
        for lane in self._waiting_lanes:
            times.append(lane.waiting[0].deadline_ms)
            if lane.open_from_ms() > now_ms:
                times.append(lane.open_from_ms())
        return times

    def _keep(self, lane: Lane, waiting: list[PeerCall]) -> None:
        """Replace the waiting calls of `lane`, and move it behind the other lanes."""
        lane.waiting = waiting
        del self._waiting_lanes[lane]
        if waiting:
            self._waiting_lanes[lane] = None
        elif not lane.in_flight:
            del self._lanes[lane.name]
