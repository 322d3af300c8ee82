"""The examples of docs/client.md run as they stand, one after the other, with a node."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from odradek.testing import Kafka

PROJECT = Path(__file__).resolve().parents[2]
EXAMPLE = re.compile(r"^```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def test_examples_of_the_page_on_the_client_run() -> None:
    examples = EXAMPLE.findall((PROJECT / "docs" / "client.md").read_text(encoding="utf-8"))
    assert len(examples) == 6

    with Kafka() as kafka:
        printed = [run(example.replace("127.0.0.1:9092", kafka.bootstrap)) for example in examples]
        copied = kafka.topic("orders-in-capitals").records()

    assert printed[0] == "0 0\n"
    assert printed[1].startswith("b'customer-7' b'{\"order\": 1}'\n")
    assert printed[3].endswith("b'{\"order\": 2}'\n")
    assert printed[4].startswith("6\nbilling ")
    assert printed[5] == "2 records written, 0 given up, 0 bytes wait\nb'tea' then {TopicPartition(topic='drinks', partition=0): 1}\n"
    assert copied[0].value == b'{"ORDER": 1}'


def run(example: str) -> str:
    done = subprocess.run([sys.executable, "-c", example], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
