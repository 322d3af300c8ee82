"""Any interleaving of producers of two names with timeouts, markers, reloads, and crashes before and after every batch is durable.

Each name has two producers that do not know of each other, so one of them is a zombie much of the time. They do as clients do: they write
to a partition when they have heard that it is in their transaction, and ask again when an response was lost.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import ClassVar

import pytest
from hypothesis import settings
from hypothesis import strategies as some
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.shard import Outcome, Response, Ticket
from odradek.coordinator.transaction.ending import ProducerAfterEnd
from odradek.coordinator.transaction.transaction import AT_REST, EPOCH_BUMP_VERSION
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from tests.coordinator.transaction.transaction_cluster import PartitionName, TransactionCluster, Write, code_of
from tests.coordinator.transaction.transaction_fields import fields_of
from tests.coordinator.transaction.transaction_scenario import Producer
from tests.support.from_sources import output_from_sources

# What `planted_machine` plants.
PLANTED_NAMES = ("fenced_producers_are_believed", "decided_transactions_are_not_resumed", "late_transactions_are_left_open")
PLANTED_SECONDS_MAX = 280
IDS = ("alpha", "beta")
PARTITIONS: tuple[PartitionName, ...] = (("orders", 0), ("orders", 1), ("bills", 0))
TIMEOUT_MS = 30_000
# Rounds in which everything that can happen by itself does: a timeout, an id for it, its markers, its completion.
QUIET_ROUNDS = 6


@dataclass(slots=True)
class Session:
    """A producer as it knows itself."""

    name: str
    transactional_id: str
    is_new: bool
    producer: Producer | None = None
    # After which batch of the log it was made what it is.
    began_at: int = 0
    added: set[PartitionName] = field(default_factory=set)
    transactions_count: int = 0
    writes: list[Write] = field(default_factory=list)
    # What it waits for, to be asked again when the response is lost.
    question: Callable[[], None] | None = None
    is_waiting: bool = False

    @property
    def transaction(self) -> str:
        return f"{self.name}/{self.transactions_count}"

    def go_on(self) -> None:
        """What was under way is over."""
        self.transactions_count += 1
        self.added.clear()
        self.writes = []


class TransactionMachine(RuleBasedStateMachine):
    """Four producers, two names; `version` is the cluster's transaction version."""

    version: ClassVar[int] = EPOCH_BUMP_VERSION

    def __init__(self) -> None:
        super().__init__()
        self.cluster = TransactionCluster(PARTITIONS, version=self.version)
        self.sessions = [
            Session(f"{name}-{number}", name, is_new=is_new and self.version >= EPOCH_BUMP_VERSION)
            for name in IDS
            for number, is_new in enumerate((True, False))
        ]
        # Of each name, who became its producer with which batch of the log.
        self.takeovers: dict[str, list[tuple[int, str]]] = {name: [] for name in IDS}
        # What producers heard of the end of their transactions.
        self.ended: list[tuple[list[Write], bool]] = []

    @initialize(worn_out=some.sets(some.sampled_from(IDS)))
    def begin(self, worn_out: set[str]) -> None:
        for transactional_id in sorted(worn_out):
            self.cluster.wear_out(transactional_id)

    number = some.integers(0, 3)

    @rule(number=number)
    def init(self, number: int) -> None:
        session = self.sessions[number]
        if session.is_waiting:
            return
        request = InitProducerIdRequest(transactional_id=session.transactional_id, transaction_timeout_ms=TIMEOUT_MS)
        # It has no past: whatever it has begun before, it knows nothing of it.
        session.producer = None
        session.go_on()

        def on_response(response: Response) -> None:
            assert isinstance(response, InitProducerIdResponse)
            if response.error_code == ErrorCode.NONE:
                session.producer = (response.producer_id, response.producer_epoch)

        def ask() -> None:
            fresh_id = self.cluster.fresh_id_for(session.transactional_id)
            decided = self._ask(
                session, lambda ticket: self.cluster.shard.init_producer_id(ticket, request, fresh_id, self.cluster.now), on_response
            )
            if code_of(decided) is ErrorCode.NONE:
                session.began_at = len(self.cluster.batches)
                self.takeovers[session.transactional_id].append((session.began_at, session.name))
            else:
                assert code_of(decided) is ErrorCode.CONCURRENT_TRANSACTIONS

        session.question = ask
        ask()

    @rule(number=number, name=some.sampled_from(PARTITIONS))
    def add(self, number: int, name: PartitionName) -> None:
        session = self.sessions[number]
        if session.is_waiting or session.producer is None:
            return
        producer, version = session.producer, EPOCH_BUMP_VERSION if session.is_new else 0

        def on_response(response: Response) -> None:
            if code_of(response) is ErrorCode.NONE:
                session.added.add(name)

        def ask() -> None:
            decided = self._ask(
                session,
                lambda ticket: self.cluster.shard.add_partitions(
                    ticket, session.transactional_id, producer, frozenset({name}), version, self.cluster.now
                ),
                on_response,
            )
            self._check_not_fenced(session, code_of(decided))

        session.question = ask
        ask()

    @rule(number=number, name=some.sampled_from(PARTITIONS))
    def write(self, number: int, name: PartitionName) -> None:
        """A produce request, with the look at the coordinator that the partition's leader takes before it writes."""
        session = self.sessions[number]
        if session.is_waiting or session.producer is None or name not in session.added:
            return
        partition = self.cluster.partitions[name]
        if not partition.has_open(session.producer):
            code = self.cluster.shard.verify_partition(session.transactional_id, session.producer, name, high_watermark=2**62)
            if code is not ErrorCode.NONE:
                return
        write = Write(session.transaction)
        if partition.write(session.producer, write):
            self._check_not_fenced(session, ErrorCode.NONE)
            session.writes.append(write)

    @rule(number=number, is_commit=some.booleans())
    def end(self, number: int, is_commit: bool) -> None:
        session = self.sessions[number]
        if session.is_waiting or session.producer is None or not session.added:
            return
        producer, version, writes = session.producer, EPOCH_BUMP_VERSION if session.is_new else 0, session.writes

        def on_response(response: Response) -> None:
            if isinstance(response, ProducerAfterEnd):
                assert all(write.is_committed in (None, is_commit) for write in writes), f"{session.transaction} was ended otherwise"
                self.ended.append((writes, is_commit))
                if session.is_new:
                    session.producer = (response.producer_id, response.epoch)
                session.go_on()
            elif code_of(response) is not ErrorCode.CONCURRENT_TRANSACTIONS:
                # Fenced: it writes nothing more.
                session.producer = None
                session.go_on()

        def ask() -> None:
            fresh_id = self.cluster.fresh_id_for(session.transactional_id)
            decided = self._ask(
                session,
                lambda ticket: self.cluster.shard.end(
                    ticket,
                    session.transactional_id,
                    producer,
                    is_commit=is_commit,
                    client_version=version,
                    fresh_producer_id=fresh_id,
                    now=self.cluster.now,
                ),
                on_response,
            )
            self._check_not_fenced(session, code_of(decided))

        session.question = ask
        ask()

    @rule(number=number)
    def ask_again(self, number: int) -> None:
        """What has no response is asked once more."""
        session = self.sessions[number]
        if not session.is_waiting and session.question is not None:
            session.question()

    @rule(batches_count=some.integers(1, 3))
    def flush(self, batches_count: int) -> None:
        self.cluster.flush(batches_count)

    @rule()
    def flush_all(self) -> None:
        self.cluster.flush()

    @rule(number=some.integers(0, 5))
    def write_marker(self, number: int) -> None:
        self.cluster.write_marker(number)

    @rule()
    def give_producer_ids(self) -> None:
        self.cluster.give_producer_ids()

    @rule(elapsed_ms=some.sampled_from([1, 10_000, 41_000]))
    def let_time_pass(self, elapsed_ms: int) -> None:
        self.cluster.advance(elapsed_ms)

    @rule(batches_kept=some.integers(0, 3))
    def crash(self, batches_kept: int) -> None:
        end = self.cluster.crash(batches_kept)
        for name, takeovers in self.takeovers.items():
            self.takeovers[name] = [takeover for takeover in takeovers if takeover[0] <= end]
        for session in self.sessions:
            session.is_waiting = False

    @invariant()
    def replay_is_what_lives(self) -> None:
        again = self.cluster.replayed()
        live = {it.transactional_id: fields_of(self.cluster.recorded(it)) for it in self.cluster.shard}
        assert {it.transactional_id: fields_of(it) for it in again} == live

    @invariant()
    def markers_are_for_partitions_that_were_added(self) -> None:
        for due in self.cluster.due_markers:
            assert set(due.remaining) <= due.markers.partitions <= set(PARTITIONS)

    @invariant()
    def producers_heard_what_happened(self) -> None:
        for writes, is_commit in self.ended:
            assert all(write.is_committed in (None, is_commit) for write in writes)

    def teardown(self) -> None:
        """Nobody asks for anything any more: every transaction comes to an end, everywhere."""
        for _ in range(QUIET_ROUNDS):
            self.cluster.advance(TIMEOUT_MS + 20_000)
            self.cluster.flush()
            self.cluster.give_producer_ids()
            self.cluster.flush()
            while self.cluster.due_markers:
                self.cluster.write_marker(0)
            self.cluster.flush()
        assert [it for it in self.cluster.shard if it.state not in AT_REST] == []
        for name, partition in self.cluster.partitions.items():
            assert not any(partition.open_writes.values()), f"a transaction hangs in {name}"
        for writes, is_commit in self.ended:
            assert all(write.is_committed is is_commit for write in writes)

    def _ask(self, session: Session, question: Callable[[Ticket], Outcome], on_response: Callable[[Response], None]) -> Response:
        def on_responded(response: Response) -> None:
            session.is_waiting, session.question = False, None
            on_response(response)

        session.is_waiting = True
        decided = self.cluster.ask(question, on_responded)
        self.cluster.flush(0)
        return decided

    def _check_not_fenced(self, session: Session, code: ErrorCode) -> None:
        """Who succeeds is the last producer of its name."""
        if code is ErrorCode.NONE:
            last = self.takeovers[session.transactional_id][-1][1]
            assert last == session.name, f"{session.name} succeeds, and {last} has taken its name"


class FlexibleRecordsMachine(TransactionMachine):
    """Transaction version 1: producers of the old protocol, records of the new form."""

    version = 1


class OldRecordsMachine(TransactionMachine):
    """Transaction version 0."""

    version = 0


@pytest.mark.parametrize("machine", [TransactionMachine, FlexibleRecordsMachine, OldRecordsMachine])
def test_transactions_hold_to_their_rules_whatever_happens(machine: type[TransactionMachine]) -> None:
    run_state_machine_as_test(machine, settings=settings(max_examples=60, stateful_step_count=50, deadline=None))


@pytest.mark.parametrize("name", PLANTED_NAMES)
def test_machine_finds_the_bug(name: str) -> None:
    """Bugs that the simulator has to find (`tests.system.simulation`) break the rules of this machine too."""
    printed = output_from_sources("tests.coordinator.transaction.planted_machine", name, seconds_max=PLANTED_SECONDS_MAX)

    assert printed == "found\n"
