"""The examples of docs/consumer.md run as they are, and commit what they printed."""

from odradek.testing import Kafka
from tests.docs.test_client_page import EXAMPLE, PROJECT, run


def test_examples_of_the_consumer_page_run():
    examples = EXAMPLE.findall((PROJECT / "docs" / "consumer.md").read_text(encoding="utf-8"))

    with Kafka() as kafka:
        topic = kafka.create_topic("orders")
        for number in range(1, 4):
            topic.send({"number": number}, key="anna")
        printed = [run(example.replace("127.0.0.1:9092", kafka.bootstrap)) for example in examples]

        assert printed == ["""0 b'{"number":1}'\n1 b'{"number":2}'\n""", "anna 1\n", "0\n"]
        assert (kafka.group("billing").lag(), kafka.group("reports").lag()) == (1, 2)
