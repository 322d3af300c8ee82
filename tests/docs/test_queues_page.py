"""The examples of docs/queues.md run as they are."""

import shlex

from odradek.cli.main import main
from odradek.client.blocking import Producer
from odradek.testing import Kafka
from tests.docs.guide_text import fenced_blocks, guide_and_reference
from tests.docs.test_client_page import EXAMPLE, run


def test_examples_of_the_queues_page_run(capfd):
    page = guide_and_reference("queues.md")
    lines = "".join(fenced_blocks(page, "sh")).splitlines()
    create, *later_commands, consume = (shlex.split(line)[1:] for line in lines)

    with Kafka({"share.coordinator.state.topic.num.partitions": 1}) as kafka, Producer(kafka.bootstrap) as producer:
        assert main([*create, "-b", kafka.bootstrap]) == 0
        producer.send_many("emails", ["first", "last"])
        printed = [run(example.replace("127.0.0.1:9092", kafka.bootstrap)) for example in EXAMPLE.findall(page)[:2]]
        for command in later_commands:
            assert main([*command, "-b", kafka.bootstrap]) == 0
        producer.send_many("emails", [str(number) for number in range(11)])
        capfd.readouterr()
        assert main([*consume, "-b", kafka.bootstrap]) == 0

    assert printed == ["first 1\nlast 1\n", "0\n1\n"]
    assert capfd.readouterr().out.split() == [str(number) for number in range(10)]
