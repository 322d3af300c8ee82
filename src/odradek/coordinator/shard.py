"""The interface between a coordinator state machine and the runtime that drives it (`CoordinatorShard.java`).

A shard holds the state of one partition of an internal topic. The runtime passes it requests (with a ticket and the current time), timer
ticks (`act_on_time`) and records (`replay`). Requests and timers return an `Outcome`: records, and responses for this ticket or for pending
ones. The runtime writes the records, replays those that are not yet applied, and sends the responses once all earlier writes are committed.
Clients therefore never see state that a crash could undo. If a write fails, the runtime discards the shard and reloads it from the log, so
no rollback is needed.

A shard changes soft state (pending rebalances, session deadlines) directly, and durable state only through records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NewType, Protocol, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.steps import Steps
from odradek.coordinator.record import CoordinatorRecord
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.protocol.message import Message
from odradek.records.key_values import KeyValue
from odradek.records.plain_walk import Gatherer

# Identifies a request that is waiting for its response. The runtime issues tickets.
Ticket = NewType("Ticket", int)


@final
class Moment:
    """The current time: `wall_ms` (Unix time) for records and `monotonic_ms` for deadlines."""

    __slots__ = ("monotonic_ms", "wall_ms")

    def __init__(self, wall_ms: int, monotonic_ms: int) -> None:
        self.wall_ms = wall_ms
        self.monotonic_ms = monotonic_ms


@final
class Refusal:
    """An error result, which the handler converts to its API's response."""

    __slots__ = ("code", "message")

    def __init__(self, code: ErrorCode, message: str | None = None) -> None:
        self.code = code
        self.message = message

    def __repr__(self) -> str:
        return f"Refusal({self.code.name}, {self.message!r})"


@final
class Accepted:
    """A successful result without data."""

    __slots__ = ()


ACCEPTED: Final = Accepted()


class Result:
    """A shard-specific result, which the handler or the compiled fast path converts to its API's response."""

    __slots__ = ()


@final
class Payload(Result):
    """A result of a shard that is not compiled, and therefore cannot subclass `Result`."""

    __slots__ = ("value",)

    def __init__(self, value: object) -> None:
        self.value = value


# A response with more entries than this is built after the decision, from a snapshot.
INLINE_ENTRIES_MAX: Final = 1_000


@final
class Unfinished(Result):
    """A large response that the handler builds by running `steps`, which read no state of the shard."""

    __slots__ = ("steps",)

    def __init__(self, steps: Steps[Message]) -> None:
        self.steps = steps


Response = Message | Refusal | Accepted | Result


def code_of(response: Response) -> ErrorCode:
    """Return the error code of a `Refusal`, otherwise NONE. Do not use it for `Message` responses."""
    return response.code if isinstance(response, Refusal) else NO_ERROR


@final
class Outcome:
    """The records, responses and effects of one decision.

    The records are written atomically in one batch. If `is_atomic` is false they may span several batches, and a crash can leave only the
    first ones written.

    `if_too_large` returns the fallback outcome for records that exceed the topic's batch size limit; by default the waiting requests fail.
    `effects` are shard-specific actions that the runtime runs after the records are committed. `producer` is the id and epoch of the
    producer whose transaction contains the records; they take effect when it commits.
    """

    __slots__ = ("effects", "if_too_large", "is_atomic", "producer", "records", "responses")

    def __init__(
        self,
        records: list[CoordinatorRecord] | None = None,
        responses: list[tuple[Ticket, Response]] | None = None,
        if_too_large: Callable[[Moment], Outcome] | None = None,
        effects: Sequence[object] = (),
        producer: tuple[int, int] | None = None,
        is_atomic: bool = True,
    ) -> None:
        self.records: list[CoordinatorRecord] = [] if records is None else records
        self.responses: list[tuple[Ticket, Response]] = [] if responses is None else responses
        self.if_too_large = if_too_large
        self.effects = list(effects)
        self.producer = producer
        self.is_atomic = is_atomic

    @classmethod
    def respond(cls, ticket: Ticket, response: Response) -> Outcome:
        """Return an outcome that answers `ticket` and writes nothing."""
        return cls(responses=[(ticket, response)])

    @classmethod
    def refusal(cls, ticket: Ticket, code: ErrorCode, message: str | None = None) -> Outcome:
        """Return an outcome that fails `ticket` and writes nothing."""
        return cls(responses=[(ticket, Refusal(code, message))])

    def add(self, other: Outcome) -> None:
        """Append `other` to this outcome, in the same batch."""
        self.records += other.records
        self.responses += other.responses
        self.effects += other.effects
        self.if_too_large = self.if_too_large or other.if_too_large
        self.is_atomic = self.is_atomic or other.is_atomic

    def instead(self, now: Moment) -> Outcome:
        """Return the fallback outcome for records that are too large to write."""
        if self.if_too_large is not None:
            return self.if_too_large(now)
        return Outcome(responses=[(ticket, Refusal(ErrorCode.UNKNOWN_SERVER_ERROR)) for ticket, _ in self.responses])


class ShardGatherer(Gatherer, Protocol):
    """Collects a partition's non-transactional records before the shard replays them."""

    def others(self) -> Iterable[KeyValue]:
        """Return the records for `Shard.replay`, in offset order. `Shard.replay_gathered` applies the rest."""
        ...


class Shard(Protocol):
    """The coordinator state machine for one partition of an internal topic."""

    def gatherer(self) -> ShardGatherer:
        """Return the collector that loading feeds from another thread. Called once, before any record is replayed."""
        ...

    def replay(self, record: CoordinatorRecord, *, offset: int, producer_id: int) -> None:
        """Apply a record. `producer_id` is -1 unless the record belongs to an open transaction.

        Raises:
            CorruptRecords: this release does not understand the record. The state is unchanged.
        """
        ...

    def replay_end_of_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """Apply a producer's transaction marker."""
        ...

    def replay_gathered(self) -> Iterable[int]:
        """Apply the collected records after all others, in chunks of a few milliseconds. Yield the record count of each chunk."""
        ...

    def on_loaded(self, image: MetadataImage, now: Moment) -> Outcome:
        """Start coordinating after all records have been replayed."""
        ...

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage, now: Moment) -> Iterable[Outcome]:
        """Handle a metadata update. The runtime applies each outcome before it requests the next."""
        ...

    def next_deadline_ms(self) -> int | None:
        """Return the monotonic time at which `act_on_time` next has work."""
        ...

    def act_on_time(self, now: Moment) -> Iterable[Outcome]:
        """Run the due actions. The runtime applies each outcome before it requests the next."""
        ...
