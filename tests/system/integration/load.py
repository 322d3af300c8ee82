"""Producers that go on writing while a node dies and comes back, each in a thread of its own with a client of librdkafka or another.

They write short bursts to one partition after the other, so that many requests are on their way at any moment, and stop sending when too
much is without response. What was sent and what was answered goes into the producer's `Account`; nothing here checks it.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Protocol

from confluent_kafka import KafkaError, KafkaException, Producer

from odradek.base.identifiers import TopicPartition
from tests.support.polling import Deadline
from tests.system.integration.account import Account, Identity, value_of

# Unacknowledged records of one producer at most; a node that is down is not to be met by a flood.
UNACKNOWLEDGED_MAX: Final = 400
BURST_MAX: Final = 30
PAUSE_SECONDS_MAX: Final = 0.04
SETTLE_SECONDS_MAX: Final = 60

_PURGED: Final = frozenset({KafkaError._PURGE_QUEUE, KafkaError._PURGE_INFLIGHT})


# How long a client waits for a broker that stands still or is cut off before it looks for another; a minute by default.
SILENCE_SECONDS_MAX: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerKind:
    """How one producer writes."""

    name: str
    codec: str
    acks: int
    is_idempotent: bool = False
    in_flight_max: int = 5

    @property
    def keeps_order(self) -> bool:
        return self.is_idempotent or self.in_flight_max == 1


# Codecs, promises and pipelines that occur; every partition gets all of them.
PRODUCER_KINDS: Final = (
    ProducerKind(name="idempotent-lz4", codec="lz4", acks=-1, is_idempotent=True),
    ProducerKind(name="idempotent-none", codec="none", acks=-1, is_idempotent=True),
    ProducerKind(name="idempotent-one-by-one", codec="gzip", acks=-1, is_idempotent=True, in_flight_max=1),
    ProducerKind(name="plain-all", codec="zstd", acks=-1, in_flight_max=1),
    ProducerKind(name="plain-leader", codec="snappy", acks=1, in_flight_max=1),
    ProducerKind(name="plain-pipelined", codec="none", acks=1),
)


class Delivered(Protocol):
    """What is known of a record that was acknowledged."""

    def offset(self) -> int | None: ...


class Client(Protocol):
    """A producer as confluent-kafka has it, as far as it is used here. Its length is how many records are without response."""

    def produce(self, topic: str, value: bytes, *, partition: int, on_delivery: Callable[[KafkaError | None, Delivered], None]) -> None: ...

    def poll(self, timeout: float) -> int: ...

    def flush(self, timeout: float) -> int: ...

    def purge(self) -> None: ...

    def __len__(self) -> int: ...


class LoadedProducer:
    """One producer at work from `start` to `settle`."""

    def __init__(
        self, client: Client, kind: ProducerKind, partitions: Sequence[TopicPartition], seed: int, *, rest_seconds: float = 0
    ) -> None:
        """It rests for `rest_seconds` after each burst."""
        self.account = Account(kind.name, kind.is_idempotent, kind.keeps_order)
        self._partitions = partitions
        self._rng = random.Random(seed)
        self._is_stopping = threading.Event()
        self._has_given_up = False
        self._producer = client
        self._rest_seconds = rest_seconds
        self._thread = threading.Thread(target=self._run, name=kind.name, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def settle(self) -> None:
        """Send nothing more, and wait until everything that was sent is answered; the node has to be up."""
        self._is_stopping.set()
        self._thread.join(SETTLE_SECONDS_MAX)
        if self._has_given_up:
            return
        unacknowledged = self._producer.flush(SETTLE_SECONDS_MAX)
        if unacknowledged:
            self.account.refused.append(f"{unacknowledged} records were not answered within {SETTLE_SECONDS_MAX} s")

    def abandon(self) -> None:
        """Give up whatever is without response: the node is gone for good, or comes back as another."""
        self._is_stopping.set()
        self._thread.join(SETTLE_SECONDS_MAX)
        self._producer.purge()
        self._producer.flush(SETTLE_SECONDS_MAX)

    def _run(self) -> None:
        while not self._is_stopping.is_set():
            if len(self._producer) < UNACKNOWLEDGED_MAX:
                self._send_burst()
            try:
                self._producer.poll(self._rng.random() * PAUSE_SECONDS_MAX)
            except KafkaException as failure:
                # An idempotent producer that can no longer keep its promise: nothing of it works from now on.
                self._has_given_up = True
                self.account.refused.append(f"the client gave up: {failure}")
                return
            if self._rest_seconds:
                self._is_stopping.wait(self._rest_seconds)

    def _send_burst(self) -> None:
        account = self.account
        for partition in self._partitions:
            for _ in range(self._rng.randrange(BURST_MAX)):
                identity = Identity(account.producer, partition, account.sent[partition])
                try:
                    self._producer.produce(
                        partition.topic, value_of(identity), partition=partition.partition, on_delivery=_Delivery(account, identity)
                    )
                except (KafkaException, BufferError) as failure:
                    account.refused.append(f"{identity}: {failure}")
                    return
                account.sent[partition] += 1


def librdkafka_producer(bootstrap: str, kind: ProducerKind) -> Client:
    """A producer of confluent-kafka that writes as `kind` says."""
    return Producer(
        {
            "bootstrap.servers": bootstrap,
            "compression.type": kind.codec,
            "acks": kind.acks,
            "enable.idempotence": kind.is_idempotent,
            "max.in.flight.requests.per.connection": kind.in_flight_max,
            "linger.ms": 3,
            "batch.size": 30_000,
            # On a loaded machine, the restarts add up to any timeout. `settle` reports the records that get no response.
            "message.timeout.ms": 0,
            "socket.timeout.ms": SILENCE_SECONDS_MAX * 1000,
            "retry.backoff.ms": 10,
            "retry.backoff.max.ms": 100,
            "reconnect.backoff.ms": 10,
            "reconnect.backoff.max.ms": 100,
            "log_level": 0,
        }
    )


class _Delivery:
    """Notes what became of one record."""

    __slots__ = ("_account", "_identity")

    def __init__(self, account: Account, identity: Identity) -> None:
        self._account = account
        self._identity = identity

    def __call__(self, error: KafkaError | None, message: Delivered) -> None:
        if error is not None and error.code() in _PURGED:
            return
        if error is not None:
            self._account.refused.append(f"{self._identity}: {error.name()} {error.str()}")
            return
        self._account.acknowledged[self._identity] = message.offset()


class Load:
    """All producers together: those of `kinds` are librdkafka's, `others` have clients of their own.

    `name_suffix` tells one load of a topic from another.
    """

    def __init__(
        self,
        bootstrap: str,
        partitions: Sequence[TopicPartition],
        seed: int,
        *,
        kinds: Sequence[ProducerKind] = PRODUCER_KINDS,
        others: Mapping[ProducerKind, Client] | None = None,
        name_suffix: str = "",
        rest_seconds: float = 0,
    ) -> None:
        kinds = [replace(kind, name=kind.name + name_suffix) for kind in kinds]
        clients = {kind: librdkafka_producer(bootstrap, kind) for kind in kinds} | dict(others or {})
        self._producers = [
            LoadedProducer(client, kind, partitions, seed + number, rest_seconds=rest_seconds)
            for number, (kind, client) in enumerate(clients.items())
        ]

    @property
    def accounts(self) -> list[Account]:
        return [producer.account for producer in self._producers]

    @property
    def acknowledged_count(self) -> int:
        return sum(len(account.acknowledged) for account in self.accounts)

    @property
    def counts(self) -> dict[str, int]:
        """How many records of each producer are acknowledged."""
        return {account.producer: len(account.acknowledged) for account in self.accounts}

    def start(self) -> None:
        for producer in self._producers:
            producer.start()

    def settle(self) -> None:
        for producer in self._producers:
            producer.settle()

    def abandon(self) -> None:
        for producer in self._producers:
            producer.abandon()

    def wait_for_responses(self, count: int, seconds_max: float) -> bool:
        """Wait until so many more records are acknowledged; False if that took too long."""
        wanted = self.acknowledged_count + count
        return _comes(lambda: self.acknowledged_count >= wanted, seconds_max)

    def wait_for_each(self, count: int, seconds_max: float) -> str | None:
        """As `wait_for_responses`, with so many more records of every producer; who was the last, None if that took too long."""
        before = self.counts
        waiting = list(before)

        def are_all_served() -> bool:
            counts = self.counts
            waiting[:] = [name for name in waiting if counts[name] < before[name] + count] or waiting[-1:]
            return counts[waiting[-1]] >= before[waiting[-1]] + count

        return waiting[-1] if _comes(are_all_served, seconds_max) else None


def _comes(condition: Callable[[], bool], seconds_max: float) -> bool:
    """Wait for it; False if that took too long."""
    deadline = Deadline(seconds_max)
    while not condition():
        if not deadline.is_ahead:
            return False
        time.sleep(0.005)
    return True
