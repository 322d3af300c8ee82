"""Group members whose application misbehaves at random, with the asyncio consumer or the blocking one.

The application breaks out of loops, raises, is cancelled at any await, stalls past `max.poll.interval.ms`, and calls `commit`, `seek`
and `close` from callbacks and other tasks. Only records that it finished processing are reported to `HandedOut`, which therefore fails if
a commit passes any other record.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import Any

from odradek.base.identifiers import TopicPartition
from odradek.client import Consumer, ConsumerClosed, ConsumerRecord
from odradek.client.errors import ClientError
from tests.simulator.checkers.handed_out import HandedOut
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.transaction_operations import Isolation
from tests.simulator.clients.group_members import REBALANCE_TIMEOUT_MS, GroupProtocol
from tests.simulator.clients.lockstep_consumer import Interrupted, LockstepConsumer
from tests.simulator.clients.program_members import Member
from tests.simulator.cluster_scene import ClusterScene


class ApplicationError(Exception):
    """A bug in the simulated application."""


EXPECTED = (ApplicationError, Interrupted, ClientError)


class UnrulyReader(Member):
    """Runs one `_Application` after the other."""

    def __init__(
        self, scene: ClusterScene, name: str, group: str, topics: tuple[str, ...], protocols: tuple[GroupProtocol, ...], done: HandedOut
    ) -> None:
        super().__init__(scene, name, group, topics, protocols)
        self._done = done

    async def _live(self) -> None:
        rng = self._machine.rng
        kind = rng.choice((Consumer, LockstepConsumer))
        self._scene.count("blocking applications" if kind is LockstepConsumer else "asyncio applications")
        consumer = self._consumer(rng.choice(list(Isolation)), is_committing=rng.random() < 0.8, kind=kind)
        await _Application(self, consumer).run()


class _Application:
    """One consumer, from its start to its end."""

    def __init__(self, member: UnrulyReader, consumer: Any) -> None:
        self._member, self._consumer = member, consumer
        self._scene, self._machine, self._ledger, self._rng = member._scene, member._machine, member._ledger, member._machine.rng
        # The partitions whose `on_assigned` has ended and whose `on_revoked` has not started.
        self._owned: set[TopicPartition] = set()
        self._started: set[TopicPartition] = set()
        # The position that the consumer last reported. No record before it may follow.
        self._reported: dict[TopicPartition, int] = {}
        # What callbacks have found. They cannot raise it, because the application may ignore the errors of a poll.
        self._faults: list[str] = []
        self._in_hand: Sequence[ConsumerRecord] = ()

    def _happens(self, what: str, ratio: float) -> bool:
        if self._scene.is_over or self._machine.is_asked_by_the_dead or self._rng.random() >= ratio:
            return False
        self._scene.count(what)
        self._scene.note(self._member.name, what)
        return True

    async def run(self) -> None:
        reading = asyncio.create_task(self._read())
        meddling = asyncio.create_task(self._meddle(reading))
        try:
            await asyncio.wait([reading, meddling], return_when=asyncio.FIRST_EXCEPTION)
        finally:
            reading.cancel()
            meddling.cancel()
        for task in (reading, meddling):
            if task.done() and not task.cancelled():
                task.result()
        if self._faults:
            raise BrokenPromise("rebalances complete", self._faults[0])
        # A cancelled `close` skips `on_revoked`.
        self._ledger.vanished(self._member.name)

    async def _read(self) -> None:
        consumer = self._consumer
        is_blocking = isinstance(consumer, LockstepConsumer)
        callback = self._blocking_callback if is_blocking else self._callback
        with suppress(*EXPECTED, ConsumerClosed):
            async with consumer:
                await consumer.subscribe(self._member._topics, on_assigned=partial(callback, True), on_revoked=partial(callback, False))
                while not self._scene.is_done:
                    await self._rng.choice((self._iterate, self._poll, self._poll))()
                    self._report_positions()
                    if self._rng.random() < 0.1:
                        await self._commit()

    async def _poll(self) -> None:
        self._machine.asked_ms = self._scene.now_ms
        records = []
        # The application survives an error that a callback raised, and gives up on the poll at an arbitrary await.
        with suppress(TimeoutError, *EXPECTED):
            async with asyncio.timeout(self._rng.choice((0, 0.002, 0.05, 1))):
                if self._rng.random() < 0.5:
                    records = await self._consumer.get_many(self._rng.choice((None, 3)), timeout_s=self._rng.choice((0, 0.3)))
                elif (record := await self._consumer.get(timeout_s=0.3)) is not None:
                    records = [record]
        await self._process(records)

    async def _iterate(self) -> None:
        self._machine.asked_ms = self._scene.now_ms
        with suppress(TimeoutError):
            async with aclosing(aiter(self._consumer)) as records, asyncio.timeout(0.3) as waiting:
                async for record in records:
                    waiting.reschedule(None)
                    await self._process([record])
                    if self._rng.random() < 0.3:
                        self._scene.count("loops left")
                        break
                    waiting.reschedule(asyncio.get_running_loop().time() + 0.3)

    async def _process(self, records: Sequence[ConsumerRecord]) -> None:
        for record in records:
            partition = TopicPartition(record.topic, record.partition)
            if partition not in self._owned and not self._machine.is_asked_by_the_dead:
                raise BrokenPromise("rebalances complete", f"{self._member.name} got a record of {partition} outside its callbacks")
            if record.offset < self._reported.get(partition, 0):
                raise BrokenPromise("position", f"{self._member.name} reported a position past offset {record.offset} of {partition}")
            if partition not in self._started:
                self._started.add(partition)
                self._add(partition, record.offset, [], record.offset)
        self._in_hand = records
        self._scene.count("read", len(records))
        self._note_positions()
        await asyncio.sleep(self._rng.choice((0, 0, 0.01, 0.1)))
        if records and self._happens("applications stalled", 0.004):
            await asyncio.sleep(REBALANCE_TIMEOUT_MS / 1_000 + 3)
            await self._commit()
        if records and self._happens("applications raised", 0.03):
            raise ApplicationError
        self._finish()

    def _finish(self) -> None:
        """The records in hand are processed, or the application takes the responsibility for them by committing or seeking."""
        records, self._in_hand = self._in_hand, ()
        for record in records:
            self._add(TopicPartition(record.topic, record.partition), None, [record.offset], record.offset + 1)

    def _add(self, partition: TopicPartition, first: int | None, offsets: list[int], position: int) -> None:
        done = self._member._done
        done.add(self._member.name, partition, first, offsets, max(position, done.positions.get(partition, 0)))

    def _note_positions(self) -> dict[TopicPartition, int]:
        positions: dict[TopicPartition, int] = self._consumer.positions()
        self._reported |= positions
        return positions

    def _report_positions(self) -> None:
        for partition, position in self._note_positions().items():
            if position > self._member._done.positions.get(partition, 0):
                self._add(partition, position, [], position)

    async def _commit(self) -> None:
        self._finish()
        moved = [one for one in self._consumer.positions() if self._ledger.successor_of(self._member.name, one) is not None]
        with suppress(ClientError):
            await self._consumer.commit()
            if moved and not self._machine.is_asked_by_the_dead:
                raise BrokenPromise("no commit after a loss", f"{self._member.name} committed {moved[0]}, which another member owns")

    def _seek_back(self, consumer: Any) -> None:
        if positions := consumer.positions():
            partition = self._rng.choice(sorted(positions))
            self._finish()
            self._reported.pop(partition, None)
            consumer.seek(partition, max(positions[partition] - self._rng.randint(0, 3), 0))

    async def _meddle(self, reading: asyncio.Task[None]) -> None:
        """Another task of the application."""
        while not (await asyncio.wait([reading], timeout=self._rng.randint(1, 600) / 1_000))[0]:
            with suppress(*EXPECTED, ConsumerClosed):
                if self._happens("commits from other tasks", 0.1):
                    self._finish()
                    await self._consumer.commit()
                elif self._happens("seeks from other tasks", 0.1):
                    self._seek_back(self._consumer)
                elif self._happens("applications cancelled", 0.04):
                    reading.cancel()
                elif self._happens("closes from other tasks", 0.02):
                    self._finish()
                    await self._consumer.close(timeout_s=self._rng.choice((0, 5)))

    # Callbacks

    async def _callback(self, is_assigned: bool, partitions: Collection[TopicPartition]) -> None:
        self._start_callback(is_assigned, partitions)
        await asyncio.sleep(self._rng.choice((0, 0.01, 0.4)))
        self._end_callback(is_assigned, partitions)
        if (call := self._mischief(self._consumer)) is not None:
            await call()

    def _blocking_callback(self, is_assigned: bool, partitions: Collection[TopicPartition]) -> None:
        self._start_callback(is_assigned, partitions)
        self._end_callback(is_assigned, partitions)
        if (call := self._mischief(self._consumer.blocking)) is not None:
            call()

    def _start_callback(self, is_assigned: bool, partitions: Collection[TopicPartition]) -> None:
        if self._machine.is_asked_by_the_dead:
            return
        name = self._member.name
        self._scene.note(name, "is given" if is_assigned else "gives up", {"partitions": [str(one) for one in sorted(partitions)]})
        for partition in sorted(partitions):
            if (partition in self._owned) is is_assigned:
                self._faults.append(f"{name} got the same callback twice for {partition}")
            self._owned.discard(partition)
            self._started.discard(partition)
            self._reported.pop(partition, None)
            if not is_assigned:
                self._ledger.gave_up(name, partition)
                continue
            try:
                self._ledger.took(name, partition, self._scene.now_ms)
            except BrokenPromise as broken:
                self._faults.append(str(broken))

    def _end_callback(self, is_assigned: bool, partitions: Collection[TopicPartition]) -> None:
        if is_assigned:
            self._owned.update(partitions)

    def _mischief(self, consumer: Any) -> Callable[[], Any] | None:
        if self._happens("callbacks raised", 0.15):
            raise ApplicationError
        if self._happens("seeks from callbacks", 0.15):
            self._seek_back(consumer)
        if self._happens("closes from callbacks", 0.05):
            return consumer.close  # type: ignore[no-any-return]
        return consumer.commit if self._happens("commits from callbacks", 0.3) else None
