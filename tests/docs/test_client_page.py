"""The examples of docs/client.md run as they stand, one after the other, with a node."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from odradek.testing import Kafka
from tests.docs.guide_text import guide, guide_and_reference

PROJECT = Path(__file__).resolve().parents[2]
EXAMPLE = re.compile(r"^```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def test_examples_of_the_page_on_the_client_run() -> None:
    produce, blocking, admin, metrics = EXAMPLE.findall(guide_and_reference("client.md"))
    copy, _ = EXAMPLE.findall(guide("transactions.md"))
    examples = [produce, copy, blocking, admin, metrics]

    with Kafka() as kafka:
        printed = [run(example.replace("127.0.0.1:9092", kafka.bootstrap)) for example in examples]
        copied = kafka.topic("orders-in-capitals").records()

    assert printed[0] == "0 0\n"
    assert printed[2].endswith("b'{\"order\": 2}'\n")
    assert printed[3].startswith("6\ncopy ")
    assert printed[4] == "2 records delivered, 0 failed, 0 bytes buffered\nb'tea' then {TopicPartition(topic='drinks', partition=0): 1}\n"
    assert copied[0].value == b'{"NUMBER":1}'


def test_abort_branch_of_the_page_on_transactions_reads_the_record_again() -> None:
    example = EXAMPLE.findall((PROJECT / "docs" / "transactions.md").read_text(encoding="utf-8"))[1]

    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        fault = kafka.faults.fail("TxnOffsetCommit", "ILLEGAL_GENERATION", times=1)
        printed = run(example.replace("127.0.0.1:9092", kafka.bootstrap))

    assert fault.hits == 1
    assert printed.splitlines() == [f"bill of order {number}" for number in range(3)]


def test_example_of_the_confluent_kafka_page_runs() -> None:
    (example,) = EXAMPLE.findall((PROJECT / "docs" / "confluent-kafka.md").read_text(encoding="utf-8"))

    with Kafka() as kafka:
        assert run(example.replace("127.0.0.1:9092", kafka.bootstrap)) == "0\nb'anna' b'tea'\n"


def test_web_applications_of_the_frameworks_page_run() -> None:
    flask, fastapi = EXAMPLE.findall((PROJECT / "docs" / "frameworks.md").read_text(encoding="utf-8"))
    flask += "print(app.test_client().post('/orders/7').json)"
    fastapi += "from fastapi.testclient import TestClient\nwith TestClient(app) as http: print(http.post('/orders/8').json())"

    with Kafka() as kafka:
        assert [run(one.replace("127.0.0.1:9092", kafka.bootstrap)) for one in (flask, fastapi)] == ["{'offset': 0}\n", "{'offset': 1}\n"]


def run(example: str) -> str:
    done = subprocess.run([sys.executable, "-c", example], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
