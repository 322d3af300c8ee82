"""The examples of docs/queues.md run as they are."""

import re
import shlex

from odradek.cli.main import main
from odradek.client.blocking import Producer
from odradek.testing import Kafka
from tests.docs.test_client_page import EXAMPLE, PROJECT, run


def test_examples_of_the_queues_page_run(capfd):
    page = (PROJECT / "docs" / "queues.md").read_text(encoding="utf-8")
    configure, consume = (shlex.split(line) for line in re.findall(r"^```sh\nodradek (.*)$", page, re.MULTILINE)[:2])

    with Kafka({"share.coordinator.state.topic.num.partitions": 1}) as kafka, Producer(kafka.bootstrap) as producer:
        kafka.create_topic("emails")
        producer.send_many("emails", ["first", "last"])
        for group in ("mailers", "auditors"):
            assert main([group if word == "mailers" else word for word in configure] + ["--yes", "-b", kafka.bootstrap]) == 0
        printed = [run(example.replace("127.0.0.1:9092", kafka.bootstrap)) for example in EXAMPLE.findall(page)[:2]]
        producer.send_many("emails", [str(number) for number in range(11)])
        capfd.readouterr()
        assert main([*consume, "-b", kafka.bootstrap]) == 0

    assert printed == ["first 1\nlast 1\n", "0\n1\n"]
    assert capfd.readouterr().out.split() == [str(number) for number in range(10)]
