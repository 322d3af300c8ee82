import pytest

from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin, Producer
from tests.support.odradek_node import OdradekNode
from tests.support.polling import eventually
from tests.year.ledger import Payment
from tests.year.payments import write_payments

SETTINGS = {
    "transactional.id.expiration.ms": "1000",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "100",
    "transaction.state.log.num.partitions": "1",
}
PARTITION = TopicPartition("payments", 0)


@pytest.fixture
def node(tmp_path):
    node = OdradekNode(tmp_path, SETTINGS)
    node.start()
    yield node
    node.stop()


@pytest.mark.parametrize("is_send_slow", [False, True], ids=["failure after the last send", "failure between two sends"])
def test_aborted_payments_are_written_after_the_transactional_id_has_expired(node, monkeypatch, is_send_slow):
    payments = [Payment("account", 1, 0), Payment("account", 2, 0)]
    send = Producer.send

    def slow_send(producer, *arguments, **options):
        delivery = send(producer, *arguments, **options)
        producer.flush()
        return delivery

    if is_send_slow:
        monkeypatch.setattr(Producer, "send", slow_send)
    with Admin(node.bootstrap) as admin, Producer(node.bootstrap, transactional_id="payer") as producer:
        admin.create_topics({"payments": NewTopic(1)}).all()
        eventually(admin.list_transactions, [])

        write_payments(producer, payments, is_aborted=True)

        marker_count = 1
        eventually(lambda: admin.log_end_offsets([PARTITION]), {PARTITION: len(payments) + marker_count})
