"""The client without `await`, in threads."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.blocking import Consumer, Producer
from odradek.client.errors import BrokerError, ClientError
from odradek.testing import Kafka


def test_programs_without_a_loop_write_and_read() -> None:
    with Kafka() as kafka:
        with Producer(kafka.bootstrap) as producer:
            assert producer.send("orders", "0").result(20).offset == 0
            with ThreadPoolExecutor(4) as threads:
                written = threads.map(lambda number: producer.send("orders", str(number)).result(20).offset, range(1, 20))
                assert sorted(offset or 0 for offset in written) == list(range(1, 20))
            assert producer.send_many("orders", map(str, range(20, 30))) == 10
            with pytest.raises(ClientError, match="has partitions 0 to 0"):
                producer.send("orders", "x", partition=-1).result(20)

        with Consumer(kafka.bootstrap, {"group.id": "readers", "auto.offset.reset": "earliest"}) as consumer:
            consumer.subscribe("orders")
            read = [int(record.value or b"") for record in islice(consumer, 30)]
            consumer.commit()
            consumer.seek(TopicPartition("orders", 0), 5)
            again = consumer.get_many(3)

        assert sorted(read) == list(range(30))
        assert [record.offset for record in again] == [5, 6, 7]
        assert kafka.group("readers").lag() == 22


def test_transaction_of_a_block_counts_as_a_whole() -> None:
    with Kafka() as kafka:
        topic = kafka.create_topic()
        with Producer(kafka.bootstrap, {"transactional.id": "t"}) as producer:
            with suppress(ZeroDivisionError), producer.transaction():
                producer.send(topic, "aborted").result(20)
                raise ZeroDivisionError
            with pytest.raises(BrokerError, match="INVALID_RECORD"), kafka.faults.fail("Produce", "INVALID_RECORD"), producer.transaction():
                producer.send(topic, "refused when it is committed")
            with producer.transaction():
                producer.send(topic, "committed")

        assert [record.value for record in topic.records()] == [b"committed"]
