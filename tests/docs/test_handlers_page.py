"""The examples of docs/handlers.md run as they are, and stop cleanly on their signals."""

import signal
import subprocess
import sys

from odradek.client.blocking import Admin, Producer
from odradek.testing import Kafka
from tests.docs.test_client_page import EXAMPLE, PROJECT
from tests.support.polling import TIMEOUT_S


def lines_until_signal(example, count, number):
    # A background job of a shell inherits an ignored SIGINT.
    program = f"import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n{example}"
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as worker:
        lines = [worker.stdout.readline().strip() for _ in range(count)]
        worker.send_signal(number)
        return lines, worker.wait(TIMEOUT_S)


def test_examples_of_the_page_on_handlers_run():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        page = (PROJECT / "docs" / "handlers.md").read_text(encoding="utf-8").replace("127.0.0.1:9092", kafka.bootstrap)
        billing, shipping = EXAMPLE.findall(page)
        with Producer(kafka.bootstrap) as producer:
            for value in ('{"amount": 3}', "not JSON", "{}", '{"amount": 5}'):
                producer.send("orders", value, key="anna")

        assert lines_until_signal(billing, 2, signal.SIGTERM) == (["charged 3", "charged 5"], 0)
        assert lines_until_signal(shipping, 4, signal.SIGINT) == (["shipped anna"] * 4, -signal.SIGINT)
        assert [record.value for record in kafka.topic("orders.dead").records()] == [b"not JSON", b"{}"]
        with Admin(kafka.bootstrap) as admin:
            groups = admin.committed_offsets(["billing", "shipping"]).all()
        assert [commit.offset for offsets in groups.values() for commit in offsets.values()] == [4, 4]
