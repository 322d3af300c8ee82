"""The jobs of one seed: which were written, handled and dead-lettered, and which are therefore lost.

For example, the key `failing-17` names a job that every share consumer releases. It must end in the DLQ with the last delivery count.
`good-18` must be handled, or be in the DLQ with that count too, because lost acknowledgements and closed members can use up its deliveries.
"""

from __future__ import annotations

import random
from typing import Final

from confluent_kafka import KafkaError, Message, Producer

PARTITIONS_COUNT: Final = 6
DELIVERIES_MAX: Final = 5
SHARE_KIND_WEIGHTS: Final = {"good": 85, "flaky": 9, "failing": 3, "rejected": 3}
PAYLOAD: Final = bytes(200)
SHOWN_MAX: Final = 10


class Jobs:
    def __init__(self, topic: str, producer: Producer, rng: random.Random, *, is_share: bool) -> None:
        self._topic = topic
        self._producer = producer
        self._rng = rng
        self._weights = SHARE_KIND_WEIGHTS if is_share else {"good": 1}
        # The partition of each job, and the offset of each one whose write was acknowledged.
        self.written: dict[str, int] = {}
        self._offsets: dict[str, int] = {}
        self.handled: set[str] = set()
        self.repeated_count = 0
        self.dead_lettered: set[str] = set()
        self.faults: list[str] = []

    def write_random(self) -> None:
        (kind,) = self._rng.choices(list(self._weights), list(self._weights.values()))
        self._write(kind, self._rng.randrange(PARTITIONS_COUNT))

    def write_to_every_partition(self) -> set[str]:
        return {self._write("good", partition) for partition in range(PARTITIONS_COUNT)}

    def _write(self, kind: str, partition: int) -> str:
        key = f"{kind}-{len(self.written)}"
        self.written[key] = partition

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is not None:
                self.faults.append(f"{key} was not written: {error}")
            self._offsets[key] = message.offset()

        self._producer.produce(self._topic, PAYLOAD, key, partition, on_delivery=on_delivery)
        return key

    def on_handled(self, keys: list[str]) -> None:
        self.repeated_count += len(self.handled.intersection(keys))
        self.handled.update(keys)

    def on_dead_letter(self, key: str, delivery_count: int) -> None:
        self.dead_lettered.add(key)
        if not key.startswith("rejected") and delivery_count != DELIVERIES_MAX:
            self.faults.append(f"{key} is in the DLQ after {delivery_count} deliveries")

    def unfinished(self) -> set[str]:
        return self.written.keys() - self.handled - self.dead_lettered

    def describe(self, keys: set[str]) -> str:
        """The first of `keys`, each with its partition and offset."""
        ordered = [key for key in self.written if key in keys]
        return ", ".join(f"{key} ({self.written[key]}@{self._offsets.get(key, 'unwritten')})" for key in ordered[:SHOWN_MAX])
