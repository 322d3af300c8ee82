"""The examples of docs/serializers.md run as they stand, one after the other, with a node and a registry."""

from __future__ import annotations

import re
import subprocess
import sys

from odradek.testing import Kafka
from tests.docs.guide_text import guide_and_reference
from tests.serde.scripted_registry import ScriptedRegistry

EXAMPLE = re.compile(r"^```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)
PRINTED = re.compile(r"^It prints `(.*?)`", re.MULTILINE)


def test_examples_of_the_page_on_serializers_print_what_it_says() -> None:
    text = guide_and_reference("serializers.md")
    # tests/serde/test_change_serde.py runs the example that needs a database.
    examples = [example for example in EXAMPLE.findall(text) if "ChangeSerde" not in example]
    assert len(examples) == 5

    with Kafka() as kafka, ScriptedRegistry() as registry:
        printed = [run(one.replace("127.0.0.1:9092", kafka.bootstrap).replace("http://127.0.0.1:8081", registry.url)) for one in examples]

    assert printed == [*PRINTED.findall(text), "1"]


def run(example: str) -> str:
    done = subprocess.run([sys.executable, "-c", example], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()
