"""The paths of transactions, each as a drawing; docs/internals/transactions.md shows them.

The coordinator is the real one. A partition does what it does in a node: it asks the coordinator before it writes, and gets
the outcome by a marker.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from tests.coordinator.sequences.diagram import COLUMN_WIDTH, Diagram
from tests.coordinator.transaction.transaction_scenario import ID, Producer, TransactionScenario

COORDINATOR: Final = "coordinator"
PARTITION: Final = "orders 0"
_PARTITION: Final = ("orders", 0)
_TIMEOUT_MS: Final = 60_000
# How often the coordinator looks for transactions that are late.
_SWEEP_MS: Final = 10_000


class TransactionDrawing:
    """`client_version` 0 is the old protocol, 2 that of KIP-890."""

    def __init__(self, *participants: str, client_version: int, column_width: int = COLUMN_WIDTH) -> None:
        self.scenario = TransactionScenario()
        self.diagram = Diagram(participants, column_width)
        self._client_version = client_version
        self._is_new = client_version >= EPOCH_BUMP_VERSION

    def init(self, name: str) -> Producer:
        self.diagram.message(name, COORDINATOR, f"InitProducerId {ID}")
        code, producer = self.scenario.init(timeout_ms=_TIMEOUT_MS)
        self._respond(name, f"epoch {producer[1]}" if code is ErrorCode.NONE else code.name)
        return producer

    def announce(self, name: str, producer: Producer) -> None:
        """Only in the old protocol."""
        self.diagram.message(name, COORDINATOR, f"AddPartitionsToTxn {PARTITION}, epoch {producer[1]}")
        self._respond(name, _said(self.scenario.add(producer, _PARTITION)))

    def produce(self, name: str, producer: Producer, values: str) -> None:
        """Records go to the partition, which asks whether they may."""
        self.diagram.message(name, PARTITION, f"Produce {values}, epoch {producer[1]}")
        if self._is_new:
            self.diagram.message(PARTITION, COORDINATOR, "AddPartitionsToTxn")
            code = self.scenario.add(producer, _PARTITION, client_version=self._client_version)
        else:
            self.diagram.message(PARTITION, COORDINATOR, "AddPartitionsToTxn, to verify")
            code = self.scenario.verify(ID, producer, _PARTITION)
        self.diagram.message(COORDINATOR, PARTITION, _said(code))
        # Producers know the fence at a partition by another name.
        heard = ErrorCode.INVALID_PRODUCER_EPOCH if code is ErrorCode.PRODUCER_FENCED else code
        self.diagram.message(PARTITION, name, _said(heard))

    def end(self, name: str, producer: Producer, *, is_commit: bool) -> Producer:
        """The outcome, which the producer hears first and the partition then."""
        word = "commit" if is_commit else "abort"
        self.diagram.message(name, COORDINATOR, f"EndTxn {word}, epoch {producer[1]}")
        code, following = self.scenario.end(producer, is_commit=is_commit, client_version=self._client_version)
        outcome = f"ok, from now on epoch {following[1]}" if self._is_new and code is ErrorCode.NONE else _said(code)
        self._respond(name, outcome)
        return following if self._is_new else producer

    def write_marker(self) -> None:
        """What was decided reaches the partition."""
        for due in self.scenario.due:
            self.diagram.message(COORDINATOR, PARTITION, f"marker {'COMMIT' if due.is_commit else 'ABORT'}, epoch {due.epoch}")
            self.diagram.message(PARTITION, COORDINATOR, "ok")
        self.scenario.write_markers()

    def wait(self, elapsed_ms: int, text: str) -> None:
        self.diagram.note(text)
        self.scenario.advance(elapsed_ms)

    def _respond(self, name: str, text: str) -> None:
        self.diagram.message(COORDINATOR, name, text)


def _said(code: ErrorCode) -> str:
    return "ok" if code is ErrorCode.NONE else code.name


def old_protocol_commit() -> Diagram:
    drawing = TransactionDrawing("producer", COORDINATOR, PARTITION, client_version=0)
    producer = drawing.init("producer")
    drawing.announce("producer", producer)
    drawing.produce("producer", producer, "a b")
    drawing.diagram.note("read_committed consumers wait before record a")
    drawing.end("producer", producer, is_commit=True)
    drawing.write_marker()
    drawing.diagram.note("read_committed consumers see a and b")
    return drawing.diagram


def new_protocol_commit() -> Diagram:
    drawing = TransactionDrawing("producer", COORDINATOR, PARTITION, client_version=EPOCH_BUMP_VERSION)
    producer = drawing.init("producer")
    drawing.produce("producer", producer, "a b")
    following = drawing.end("producer", producer, is_commit=True)
    drawing.write_marker()
    drawing.diagram.note("a late record of the previous transaction cannot join the next one")
    drawing.produce("producer", producer, "late")
    drawing.produce("producer", following, "c")
    return drawing.diagram


def new_protocol_abort() -> Diagram:
    drawing = TransactionDrawing("producer", COORDINATOR, PARTITION, client_version=EPOCH_BUMP_VERSION)
    producer = drawing.init("producer")
    drawing.produce("producer", producer, "a b")
    drawing.end("producer", producer, is_commit=False)
    drawing.write_marker()
    drawing.diagram.note("a and b stay in the log, and read_committed consumers skip them")
    return drawing.diagram


def fence() -> Diagram:
    drawing = TransactionDrawing("zombie", COORDINATOR, "successor", PARTITION, client_version=0, column_width=46)
    zombie = drawing.init("zombie")
    drawing.announce("zombie", zombie)
    drawing.diagram.note("zombie hangs, and its supervisor starts another process with the same transactional.id")
    drawing.init("successor")
    drawing.write_marker()
    successor = drawing.init("successor")
    drawing.announce("successor", successor)
    drawing.diagram.note("zombie resumes")
    drawing.announce("zombie", zombie)
    drawing.end("zombie", zombie, is_commit=True)
    return drawing.diagram


def timeout() -> Diagram:
    drawing = TransactionDrawing("producer", COORDINATOR, PARTITION, client_version=0)
    producer = drawing.init("producer")
    drawing.announce("producer", producer)
    drawing.produce("producer", producer, "a b")
    drawing.wait(_TIMEOUT_MS + 2 * _SWEEP_MS, "the producer sends nothing for transaction.timeout.ms")
    drawing.write_marker()
    drawing.end("producer", producer, is_commit=True)
    return drawing.diagram


TRANSACTION_SEQUENCES: Final[dict[str, Callable[[], Diagram]]] = {
    function.__name__: function for function in (old_protocol_commit, new_protocol_commit, new_protocol_abort, fence, timeout)
}
