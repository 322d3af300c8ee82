"""`odradek kafka-topics` and its like print what the scripts of Apache Kafka print, and end with the same exit codes.

`kafka_scripts/transcripts/` has command lines and what Kafka's own tools print on a broker of Apache Kafka; `--record-reference` runs them
there again and writes it down. What ours print on purpose otherwise stands beside it. `with_apache_kafka/` has what Odradek does not serve
yet, so that ours run on Apache Kafka there.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final, NoReturn

import pytest

from odradek.testing import Kafka
from tests.support.reference_kafka import ReferenceNode, missing_reason
from tests.support.tool_server import ToolServer
from tests.system.conformance.kafka_scripts.runs import run_again, with_apache_kafka, with_ours
from tests.system.conformance.kafka_scripts.transcript import Step, read_steps, written

_DIRECTORY: Final = Path(__file__).parents[1] / "kafka_scripts"
_TRANSCRIPTS: Final = sorted(_DIRECTORY.glob("transcripts/*.txt"))
# For `kafka-acls`; everybody else may do everything, as without one.
_AUTHORIZER: Final = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
_WITH_APACHE_KAFKA: Final = sorted(_DIRECTORY.glob("with_apache_kafka/*.txt"))


@pytest.fixture
def reference_node(tmp_path: Path) -> Iterator[Callable[[], ReferenceNode]]:
    """Starts a node of Apache Kafka when a test asks for it, and stops it in the end."""
    with ExitStack() as nodes:

        def start() -> ReferenceNode:
            directory = tmp_path / "node"
            directory.mkdir(exist_ok=True)
            node = ReferenceNode(directory, _AUTHORIZER)
            nodes.callback(node.stop)
            node.start()
            return node

        yield start


@pytest.fixture
def recorded(
    request: pytest.FixtureRequest, record_reference: bool, absent: Callable[[str], NoReturn], tmp_path: Path
) -> Callable[[Path], Sequence[Step]]:
    """What a transcript says, after Apache Kafka has been asked again where that is wanted."""

    def read(transcript: Path) -> Sequence[Step]:
        if record_reference:
            reason = missing_reason()
            if reason:
                absent(reason)
            start: Callable[[], ReferenceNode] = request.getfixturevalue("reference_node")
            server: Callable[[], ToolServer] = request.getfixturevalue("java")
            node = start()
            steps = run_again(transcript.read_text(), with_apache_kafka(server()), node.bootstrap, tmp_path)
            transcript.write_text(written(steps))
            node.stop()
        return read_steps(transcript.read_text())

    return read


def compare(expected: Sequence[Step], transcript: Path, bootstrap: str, directory: Path) -> None:
    """Run our commands, and compare what each prints."""
    printed = run_again(transcript.read_text(), with_ours, bootstrap, directory)

    assert [(step.line, step.printed) for step in printed] == [(step.line, step.expected) for step in expected]


@pytest.mark.parametrize("transcript", _TRANSCRIPTS, ids=lambda file: file.stem)
def test_script_prints_what_kafkas_does(transcript: Path, recorded: Callable[[Path], Sequence[Step]], tmp_path: Path) -> None:
    expected = recorded(transcript)

    with Kafka(settings=_AUTHORIZER | {"write.caching": "false"}) as kafka:
        compare(expected, transcript, kafka.bootstrap, tmp_path)


@pytest.mark.parametrize("transcript", _WITH_APACHE_KAFKA, ids=lambda file: file.stem)
def test_script_prints_the_same_with_apache_kafka(
    transcript: Path,
    recorded: Callable[[Path], Sequence[Step]],
    reference_node: Callable[[], ReferenceNode],
    absent: Callable[[str], NoReturn],
    tmp_path: Path,
) -> None:
    expected = recorded(transcript)
    reason = missing_reason()
    if reason:
        absent(reason)

    compare(expected, transcript, reference_node().bootstrap, tmp_path)
