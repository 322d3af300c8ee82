"""The error with which `Consumer.process` stops at a record."""

from __future__ import annotations

from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.errors import ClientError


@final
class ProcessingFailed(ClientError):
    """A record failed for good, and could not go to a dead-letter topic. It was not committed, so the group reads it again.

    `record` is the raw record, and `__cause__` is the error of the handler, the deserializer or the dead-letter producer.
    """

    def __init__(self, record: ConsumerRecord, problem: str) -> None:
        self.partition = TopicPartition(record.topic, record.partition)
        self.record = record
        super().__init__(f"offset {record.offset} of {self.partition} {problem}")
