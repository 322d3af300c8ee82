"""What the background tasks of a share consumer pass to the application: acquired records and errors. It also tracks the demand.

Sessions fetch only while the application waits and no record is buffered. A busy consumer therefore leaves the records to other members.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.errors import BrokerError
from odradek.client.runtime.signals import Signal
from odradek.client.serialization import Deserializer, RecordDeserializer, WouldWait, deserializing, without_waiting
from odradek.client.share.core.locks import Lock, Locks
from odradek.client.share.record import ShareRecord

log = logging.getLogger("odradek.client")

# Failed acknowledgements are logged at most this often.
WARNING_INTERVAL_S: Final = 1.0


@final
class Inbox:
    """`changed` is set when a record or an error arrives, or an acknowledgement is resolved."""

    def __init__(
        self, key_deserializer: Deserializer | RecordDeserializer | None, value_deserializer: Deserializer | RecordDeserializer | None
    ) -> None:
        self._key_of = deserializing(key_deserializer, is_key=True)
        self._value_of = deserializing(value_deserializer, is_key=False)
        self._warn_at_s = 0.0
        self.changed = Signal()
        self.records: deque[ShareRecord] = deque()
        # The error that the next poll raises.
        self.error: OdradekError | None = None
        self.failed_acknowledgements: dict[TopicPartition, BrokerError] = {}
        # The record counts of the waiting polls. That of `process` grows as its handlers finish.
        self.polls: list[Callable[[], int]] = []
        # The count of a poll that has timed out. It causes one more fetch, so that polls with a zero timeout receive records too.
        self.unmet_count = 0
        self.commits_count = 0
        # Until when the locks of buffered records are renewed. Each poll extends it.
        self.renew_until_s = 0.0

    @property
    def wanted_count(self) -> int:
        return 0 if self.records else sum(count() for count in self.polls) or self.unmet_count

    def take(self, count_max: int, now_s: float, renew_until_s: float) -> list[ShareRecord]:
        """Remove and return buffered records. Those whose lock is gone are dropped, because the broker delivers them again."""
        self.renew_until_s = renew_until_s
        taken: list[ShareRecord] = []
        while self.records and len(taken) < count_max:
            record = self.records.popleft()
            lock = record._lock
            if lock is not None and not lock.is_lost and now_s < lock.expires_s:
                lock.renew_until_s = renew_until_s
                taken.append(record)
            elif lock is not None:
                lock.renew_until_s = now_s
        if taken:
            self.unmet_count = 0
        return taken

    def remove_buffered(self, owner: Locks) -> list[Lock]:
        """Remove the buffered records of one session, and return their locks."""
        locks = [record._lock for record in self.records if record._lock is not None and record._lock.owner is owner]
        self.records = deque(record for record in self.records if record._lock is None or record._lock.owner is not owner)
        return locks

    def keep_buffered(self, now_s: float) -> None:
        """Apply `renew_until_s` to the buffered records before a renewal.

        Otherwise a record that waits for slow work on other records would expire, and could reach the delivery limit without being seen.
        """
        for record in self.records:
            lock = record._lock
            if lock is not None and now_s < lock.expires_s:
                lock.renew_until_s = self.renew_until_s

    def fail(self, error: OdradekError) -> None:
        self.error = self.error or error
        self.changed.set()

    def fail_acknowledgement(self, partition: TopicPartition, code: int) -> None:
        error = self.failed_acknowledgements.setdefault(partition, BrokerError(code))
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._warn_at_s:
            self._warn_at_s = now_s + WARNING_INTERVAL_S
            extra = {"partition": str(partition), "error": error.name if error.code == code else BrokerError(code).name}
            log.warning("acknowledgement failed; the record may be delivered again", extra=extra)

    async def deserialize(self, records: Sequence[ConsumerRecord]) -> list[tuple[object, object] | Exception]:
        """Return each record's key and value, or the deserializer's error."""
        try:
            with without_waiting():
                return self._deserialize_here(records)
        except WouldWait:
            return await asyncio.to_thread(self._deserialize_here, records)

    def _deserialize_here(self, records: Sequence[ConsumerRecord]) -> list[tuple[object, object] | Exception]:
        results: list[tuple[object, object] | Exception] = []
        for it in records:
            try:
                results.append((self._key_of(it.topic, it.key, it.headers), self._value_of(it.topic, it.value, it.headers)))
            except WouldWait:
                raise
            except Exception as error:  # from the application's code or from a serde
                results.append(error)
        return results
