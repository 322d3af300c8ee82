"""librdkafka during a rolling restart, with the arguments `BOOTSTRAP NAME`. restart_load.py describes the roles and the lines."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from typing import Final

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer

PARTITIONS: Final = 3
PAUSE_S: Final = 0.05
POLL_S: Final = 0.2
BATCH_RECORDS_MAX: Final = 500


def _raise_first(errors: Iterable[object]) -> None:
    for error in filter(None, errors):
        raise KafkaException(error)


class Role:
    """One client, which works until `stop` is set."""

    def __init__(self, bootstrap: str, name: str, role: str, stop: threading.Event) -> None:
        self._settings = {"bootstrap.servers": bootstrap}
        self._name = name
        self._role = role
        self._stop = stop

    def run(self, work: Callable[[Role], None]) -> None:
        with self._reporting_errors():
            work(self)
        self._report("closed", "")

    def produce(self) -> None:
        is_transactional = self._role == "transactions"
        producer = Producer(
            {**self._settings, "enable.idempotence": True, **({"transactional.id": self._name} if is_transactional else {})}
        )
        if is_transactional:
            producer.init_transactions()
        values = range(0)
        results: list[KafkaError | None] = []
        while not self._stop.wait(PAUSE_S):
            values = range(values.stop, values.stop + PARTITIONS)
            results.clear()
            try:
                if is_transactional:
                    producer.begin_transaction()
                for partition, value in enumerate(values):
                    topic = f"{self._name}-{self._role}"
                    producer.produce(topic, str(value), partition=partition, on_delivery=lambda error, _: results.append(error))
                producer.flush()
                _raise_first(results)
                if is_transactional:
                    producer.commit_transaction()
                for value in values:
                    self._report("record", value)
            except KafkaException as error:
                self._report("error", error)
                if is_transactional:
                    producer.abort_transaction()

    def consume(self) -> None:
        group = {"group.id": f"{self._name}-{self._role}", "group.protocol": self._role, "auto.offset.reset": "earliest"}
        with closing(Consumer({**self._settings, **group, "enable.auto.commit": False})) as consumer:
            consumer.subscribe([f"{self._name}-{'producer' if self._role == 'classic' else 'transactions'}"])
            while not self._stop.is_set():
                with self._reporting_errors():
                    if (first := consumer.poll(POLL_S)) is not None:
                        self._report_all([first, *consumer.consume(BATCH_RECORDS_MAX, 0)])
                        _raise_first(partition.error for partition in consumer.commit(asynchronous=False))

    def share(self) -> None:
        with ShareConsumer({**self._settings, "group.id": f"{self._name}-share"}) as consumer:
            consumer.subscribe([f"{self._name}-producer"])
            while not self._stop.is_set():
                with self._reporting_errors():
                    self._report_all(list(consumer.poll(POLL_S)))
                    _raise_first(consumer.commit_sync().values())

    def _report_all(self, messages: list[Message]) -> None:
        for message in messages:
            if message.error() is None:
                self._report("record", int(message.value() or b""))
        _raise_first(message.error() for message in messages)

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except KafkaException as error:
            self._report("error", error)

    def _report(self, event: str, detail: object) -> None:
        # One write per line keeps the lines of the threads apart.
        os.write(sys.stdout.fileno(), f"{self._role} {event} {detail}\n".encode())


def main(bootstrap: str, name: str) -> None:
    producers, consumers = threading.Event(), threading.Event()
    for role, work, stop in (
        ("producer", Role.produce, producers),
        ("transactions", Role.produce, producers),
        ("classic", Role.consume, consumers),
        ("consumer", Role.consume, consumers),
        ("share", Role.share, consumers),
    ):
        threading.Thread(target=Role(bootstrap, name, role, stop).run, args=(work,)).start()
    for stop in (producers, consumers):
        sys.stdin.readline()
        stop.set()


if __name__ == "__main__":
    main(*sys.argv[1:])
