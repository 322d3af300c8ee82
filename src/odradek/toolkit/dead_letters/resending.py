"""Writes a worker's dead letters back to a topic that it reads.

A dead letter is resolved only after the brokers have acknowledged its copy. A crash before the state is stored leaves it open, so a
record can be repeated but is never lost.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from odradek.base.errors import ExplainedError, OdradekError
from odradek.client.admin.admin_client import AdminClient
from odradek.client.dead_letters.core.letter import DeadLetter
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.dead_letters.core.retry_route import RetryRoute
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import Producer
from odradek.services.upstream.table_record import TableRecord
from odradek.toolkit.dead_letters.reading import READ_TIMEOUT_S

IN_FLIGHT_RECORDS_MAX: Final = 1_000
IN_FLIGHT_BYTES_MAX: Final = 1 << 20


async def reject_followed_tables(admin: AdminClient, route: RetryRoute, targets: Iterable[str]) -> None:
    """Raise ExplainedError if a target holds a followed table. An old event would replace the current row in every table and view."""
    for target in targets:
        record = TableRecord(admin, target, timeout_s=READ_TIMEOUT_S, denied_retry_s=0)
        await record.refresh()
        if record.table is not None:
            raise ExplainedError(
                f"a retry would overwrite rows of the followed table {record.table.collection}, whose topic is {target}",
                help_line=f"nothing was retried; create the topic {route.retry_topic} and add it to the worker's topics",
            )


@final
class Resender:
    """At most one record of a key is in flight, so no record overtakes an earlier one of its key that is rejected."""

    def __init__(self, producer: Producer, route: RetryRoute, queue: Queue) -> None:
        self.sent_count = 0
        self._producer = producer
        self._route = route
        self._queue = queue
        self._in_flight: list[tuple[DeadLetter, Delivery]] = []
        self._keys: set[bytes] = set()
        self._bytes = 0

    async def send(self, letters: Iterable[DeadLetter]) -> None:
        """Send the records, and resolve them in the queue. Raises the first error, once no record is in flight."""
        try:
            for letter in letters:
                is_full = len(self._in_flight) >= IN_FLIGHT_RECORDS_MAX or self._bytes + letter.size > IN_FLIGHT_BYTES_MAX
                if is_full or letter.record.key in self._keys:
                    await self._settle()
                self._start(letter)
        finally:
            await self._settle()

    def _start(self, letter: DeadLetter) -> None:
        record, origin = letter.record, letter.origin
        assert origin is not None, "the route was checked for every origin"
        target = self._route.target(origin.topic)
        partition = origin.partition if target == origin.topic else None
        delivery = self._producer.send(target, record.value, key=record.key, partition=partition, headers=letter.original_headers)
        self._in_flight.append((letter, delivery))
        self._bytes += letter.size
        if record.key is not None:
            self._keys.add(record.key)

    async def _settle(self) -> None:
        in_flight = self._in_flight
        self._in_flight, self._keys, self._bytes = [], set(), 0
        errors = []
        for letter, delivery in in_flight:
            try:
                await delivery
            except OdradekError as error:
                errors.append(error)
            else:
                self._queue.resolve(letter)
                self.sent_count += 1
        if errors:
            raise errors[0]
