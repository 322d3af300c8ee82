"""Lets an application wait until a source with `table.catalog=true` has published everything that its database has committed.

The request has no token, so the source's task responds in the topic `PREFIX.barrier` instead of the catalog, once its changes and its
catalog are in Kafka. The caller needs only Write and Read on that topic.
"""

from __future__ import annotations

from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.changes.channels import REQUEST_KEY, RESPONSE_KEY, barrier_topic
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer

__all__ = ["READING", "REQUEST_KEY", "RESPONSE_KEY", "await_barrier"]

# The settings of the consumer.
READING: Final = {
    "enable.auto.commit": "false", "auto.offset.reset": "earliest", "allow.auto.create.topics": "false", "fetch.min.bytes": "1",
    "isolation.level": "read_uncommitted",
}  # fmt: skip


async def await_barrier(producer: Producer, consumer: Consumer, prefix: str) -> None:
    """Return when the topics and the catalog have every transaction that the database had committed at the time of the call.

    A table that the catalog then lists as settling has them once it is ready. The consumer has no group and no other use during the call,
    which replaces its assignment. The caller sets the timeout, because a source that is stopped never responds. Raises ClientError.
    """
    partition = TopicPartition(barrier_topic(prefix), 0)
    request = await producer.send(partition.topic, b"", key=REQUEST_KEY, partition=0)
    assert request.offset is not None, "the producer waits for acknowledgements"
    await consumer.assign([partition])
    consumer.seek(partition, request.offset)
    while True:
        for record in await consumer.get_many():
            if record.key == RESPONSE_KEY and record.value and record.value.isdigit() and int(record.value) >= request.offset:
                return
