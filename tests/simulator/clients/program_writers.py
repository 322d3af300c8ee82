"""Programs that write with `odradek.client`: idempotent records, and records in transactions.

In the history, a plain record is a transaction whose outcome is known when its delivery is. A failed record may or may not be in the
log, at any position, but at most once.

The programs misbehave at random. They cancel sends, flushes and commits, leave the producer's block by an exception, send records that
cannot be delivered inside transactions, and send during a commit. With `is_blocking` they use the blocking producer, and
a cancellation becomes Ctrl-C.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from odradek.base.errors import Misuse
from odradek.client.errors import ClientError, Fenced
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import Producer
from tests.simulator.checkers.transaction_operations import (
    Acknowledged,
    EndAcknowledged,
    EndAsked,
    Place,
    ProducerBegan,
    Sent,
    TransactionBegan,
)
from tests.simulator.clients.lockstep_producer import LockstepProducer
from tests.simulator.clients.programs import Machine
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.record_scene import back_off

TRANSACTION_TIMEOUTS_MS = (4_000, 15_000)
SESSION_TRANSACTIONS_MAX = 15
TRANSACTION_RECORDS_MAX = 12
# How long an impatient program waits before it cancels a call.
PATIENCES_S = (0, 0.001, 0.003, 0.01, 0.05, 0.3)


class PlainWriter:
    """Writes to any partition of `topics` without waiting, and awaits everything now and then."""

    def __init__(self, scene: ClusterScene, name: str, topics: tuple[str, ...], *, is_blocking: bool = False) -> None:
        self._kind: Callable[..., Any] = LockstepProducer if is_blocking else Producer
        self._scene = scene
        self._name = name
        self._topics = topics
        self._machine = Machine(scene, name)
        self._mischief = scene.rng_for(f"{name}/mischief")
        self._session = ""
        self._sessions_count = 0
        # When it was sent, and where to.
        self._undecided: dict[str, tuple[int, Place]] = {}

    async def run(self) -> None:
        rng = self._machine.rng
        while not self._scene.is_over:
            self._sessions_count += 1
            self._session = f"{self._name}/{self._sessions_count}"
            await self._machine.run(self._live(), dies_after_s=rng.randint(1, 8) if rng.random() < 0.3 else None)
            # What had not been acknowledged when the machine died.
            for value in list(self._undecided):
                self._tell(value, f"{value} alone")

    async def _live(self) -> None:
        with suppress(_ChangedItsMind):
            async with self._machine.producer(kind=self._kind) as producer:
                await self._write(producer)
                if self._mischief.random() < 0.5:
                    self._scene.count("producers left by an exception")
                    raise _ChangedItsMind
        assert not self._undecided, f"the closed producer neither delivered nor failed {list(self._undecided)}"

    async def _write(self, producer: Producer) -> None:
        scene, rng, mischief = self._scene, self._machine.rng, self._mischief
        pace_ms = rng.choice((20, 60, 200))
        for number in range(rng.randint(20, 200)):
            await asyncio.sleep(rng.randint(0, pace_ms) / 1_000)
            if scene.is_over:
                return
            topic = scene.growing[rng.choice(self._topics)]
            place = topic.name, rng.randrange(topic.partitions_count)
            value = f"{self._session}/{number}"
            self._undecided[value] = scene.transactions.moment(), place
            delivery = producer.send(place[0], value, partition=place[1])
            delivery.when_done(partial(self._on_done, value, delivery))
            if rng.random() < 0.02:
                await producer.flush()
                assert not self._undecided, f"flush returned before {list(self._undecided)}"
            elif mischief.random() < 0.1:
                scene.count("impatient sends")
                with suppress(TimeoutError, ClientError):
                    async with asyncio.timeout(mischief.choice(PATIENCES_S)):
                        await (delivery if mischief.random() < 0.5 else producer.flush())

    def _on_done(self, value: str, delivery: Delivery) -> None:
        scene, history = self._scene, self._scene.transactions
        if value not in self._undecided:
            return
        if delivery.error is not None:
            scene.note(self._name, f"gives up {value}", {"error": delivery.error})
            scene.count("given up")
            self._tell(value, f"{value} alone")
            return
        self._tell(value, self._session)
        at, offset = history.moment(), delivery.result().offset
        history.add(EndAcknowledged(at=at, transaction=value, is_commit=True))
        if offset is not None:
            history.add(Acknowledged(at=at, value=value, offset=offset))
        scene.count("acknowledged")

    def _tell(self, value: str, session: str) -> None:
        """Only now is it known whether the record has its place among the others of its producer."""
        sent_at, (topic, partition) = self._undecided.pop(value)
        history = self._scene.transactions
        history.add(TransactionBegan(at=sent_at, transaction=value, session=session))
        history.add(Sent(at=sent_at, transaction=value, topic=topic, partition=partition, value=value))
        history.add(EndAsked(at=sent_at, transaction=value, is_commit=True))


class TransactionWriter:
    """Sessions of a transactional id one after the other; two writers may have one name, and one of them is a zombie then."""

    def __init__(
        self, scene: ClusterScene, name: str, transactional_id: str, topics: tuple[str, ...], *, is_blocking: bool = False
    ) -> None:
        self._kind: Callable[..., Any] = LockstepProducer if is_blocking else Producer
        self._scene = scene
        self._name = name
        self._transactional_id = transactional_id
        self._topics = topics
        self._machine = Machine(scene, name)
        self._mischief = scene.rng_for(f"{name}/mischief")
        self._sessions_count = 0

    async def run(self) -> None:
        rng = self._machine.rng
        while not self._scene.is_over:
            self._sessions_count += 1
            session = f"{self._name}/{self._sessions_count}"
            try:
                await self._machine.run(self._live(session), dies_after_s=rng.randint(1, 8) if rng.random() < 0.3 else None)
            except Fenced:
                self._scene.note(session, "is fenced")
                self._scene.count("producers fenced")
            except ClientError as error:
                self._scene.note(session, "gives up", {"error": error})
                self._scene.count("sessions given up")
            await back_off(rng)

    async def _live(self, session: str) -> None:
        scene, rng, history = self._scene, self._machine.rng, self._scene.transactions
        settings = {"transactional.id": self._transactional_id, "transaction.timeout.ms": rng.choice(TRANSACTION_TIMEOUTS_MS)}
        asked_at = history.moment()
        async with self._machine.producer(settings, self._kind) as producer:
            history.add(ProducerBegan(asked_at=asked_at, at=history.moment(), transactional_id=self._transactional_id, session=session))
            for number in range(rng.randint(1, SESSION_TRANSACTIONS_MAX)):
                try:
                    await self._transact(producer, session, f"{session}/{number}")
                except Fenced:
                    raise
                except ClientError as error:
                    # As the manual says: the block can be tried again.
                    scene.note(session, "has aborted", {"error": error})
                except TimeoutError:
                    scene.note(session, "has cancelled a transaction")
                    scene.count("transactions cancelled")
                if scene.is_over:
                    return

    async def _transact(self, producer: Producer, session: str, transaction: str) -> None:
        scene, rng, history = self._scene, self._machine.rng, self._scene.transactions
        is_commit = rng.random() < 0.8
        history.add(TransactionBegan(at=history.moment(), transaction=transaction, session=session))
        mischief, loop = self._mischief, asyncio.get_running_loop()
        is_doomed = mischief.random() < 0.15
        intruder: asyncio.Task[bool] | None = None
        try:
            async with asyncio.timeout(None) as patience, producer.transaction():
                if mischief.random() < 0.05:
                    patience.reschedule(loop.time() + mischief.choice(PATIENCES_S))
                await self._write(producer, transaction)
                if rng.random() < 0.05:
                    # Longer than some timeouts.
                    await asyncio.sleep(rng.randint(1_000, 8_000) / 1_000)
                if not is_commit:
                    raise _ChangedItsMind
                if is_doomed:
                    self._send_undeliverable(producer)
                else:
                    history.add(EndAsked(at=history.moment(), transaction=transaction, is_commit=True))
                if mischief.random() < 0.2:
                    patience.reschedule(loop.time() + mischief.choice(PATIENCES_S))
                if mischief.random() < 0.2:
                    intruder = asyncio.create_task(_is_send_accepted(producer, self._topics[0]))
        except _ChangedItsMind:
            history.add(EndAcknowledged(at=history.moment(), transaction=transaction, is_commit=False))
            scene.count("transactions aborted")
        else:
            assert not is_doomed, f"{transaction} was committed without a record that failed"
            assert intruder is None or not await intruder, f"a record was accepted during the commit of {transaction}"
            history.add(EndAcknowledged(at=history.moment(), transaction=transaction, is_commit=True))
            scene.count("transactions committed")
        finally:
            if intruder is not None:
                intruder.cancel()

    def _send_undeliverable(self, producer: Producer) -> None:
        self._scene.count("undeliverable records")
        topic, how = self._topics[0], self._mischief.randrange(3)
        with suppress(Misuse):
            producer.send("no such/topic" if how == 0 else topic, bytes(2_000_000 if how == 1 else 1), partition=-1 if how == 2 else 0)

    async def _write(self, producer: Producer, transaction: str) -> None:
        scene, rng, history = self._scene, self._machine.rng, self._scene.transactions
        for number in range(rng.randint(1, TRANSACTION_RECORDS_MAX)):
            topic = scene.growing[rng.choice(self._topics)]
            place, value = (topic.name, rng.randrange(topic.partitions_count)), f"{transaction}/{number}"
            history.add(Sent(at=history.moment(), transaction=transaction, topic=place[0], partition=place[1], value=value))
            delivery = producer.send(place[0], value, partition=place[1])
            delivery.when_done(partial(acknowledge, scene, value, delivery))
            await asyncio.sleep(rng.choice((0, 0, 0, 0.05, 0.4)))


async def _is_send_accepted(producer: Producer | LockstepProducer, topic: str) -> bool:
    if isinstance(producer, LockstepProducer):
        # Its commit starts one turn of the loop later.
        await asyncio.sleep(0)
    try:
        producer.send(topic, "sent during a commit", partition=0)
    except Misuse, ClientError:
        return False
    return True


class _ChangedItsMind(Exception):
    """Raised by a writer to leave a transaction, or the producer's block."""


def acknowledge(scene: ClusterScene, value: str, delivery: Delivery) -> None:
    """Tell the history where a record of a transaction lies, if it was written."""
    if delivery.error is None and (offset := delivery.result().offset) is not None:
        scene.transactions.add(Acknowledged(at=scene.transactions.moment(), value=value, offset=offset))
