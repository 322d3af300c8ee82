"""Runs the command lines of a transcript: with our commands, or with Apache Kafka's own tools."""

from __future__ import annotations

import io
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Final

from odradek.cli.main import main
from odradek.client.blocking import Consumer
from tests.support.tool_server import ToolServer
from tests.system.conformance.kafka_scripts.logs import write_log
from tests.system.conformance.kafka_scripts.transcript import COMMAND, Printed, Step, read_steps

CLASSES: Final = {
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-client-metrics": "org.apache.kafka.tools.ClientMetricsCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "kafka-features": "org.apache.kafka.tools.FeatureCommand",
    "kafka-get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-groups": "org.apache.kafka.tools.GroupsCommand",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
    "kafka-transactions": "org.apache.kafka.tools.TransactionsCommand",
}

SETTLED_SECONDS_MAX: Final = 60

# Runs the words of a command with these bytes as its input.
Runner = Callable[[Sequence[str], bytes], Printed]


def with_ours(words: Sequence[str], standard_input: bytes) -> Printed:
    """Run `odradek WORDS` in this process."""
    output, errors = io.BytesIO(), io.BytesIO()
    before, sys.stdin = sys.stdin, io.TextIOWrapper(io.BytesIO(standard_input), encoding="utf-8")
    try:
        with redirect_stdout(io.TextIOWrapper(output, write_through=True)), redirect_stderr(io.TextIOWrapper(errors, write_through=True)):
            exit_code = main(words)
            sys.stdout.flush()
            sys.stderr.flush()
            return Printed(output.getvalue().decode(), errors.getvalue().decode(), exit_code)
    finally:
        sys.stdin = before


def with_apache_kafka(server: ToolServer) -> Runner:
    """Run the tool of that name in the JVM of the tools."""

    def run(words: Sequence[str], standard_input: bytes) -> Printed:
        outcome = server.run(CLASSES[words[0]], words[1:], standard_input=standard_input)
        return Printed(outcome.text, outcome.errors, outcome.exit_code)

    return run


def run_again(text: str, run: Runner, bootstrap: str, directory: Path) -> list[Step]:
    """The steps of a transcript with what is printed now."""
    steps = read_steps(text)
    with ExitStack() as members:
        for step in steps:
            words = step.words(bootstrap, directory)
            if step.is_command:
                step.printed = run(words, step.input_bytes()).lines(directory, is_ordered=step.line.startswith(COMMAND))
            elif words[0] == "file":
                (directory / words[1]).write_bytes(step.input_bytes())
            elif words[0] == "log":
                write_log(directory)
            elif words[0] == "member":
                members.enter_context(_member(bootstrap, *words[1:]))
            else:
                members.close()
    return steps


@contextmanager
def _member(bootstrap: str, group_id: str, topics: str, protocol: str) -> Iterator[None]:
    """A consumer that has read what there is, which has to be something, and has committed it."""
    settings = {"group.id": group_id, "client.id": "reader", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    is_over, is_settled = threading.Event(), threading.Event()

    def read() -> None:
        with Consumer(bootstrap, settings) as consumer:
            consumer.subscribe(topics.split(","))
            has_read = False
            while not is_over.is_set():
                records = consumer.get_many(timeout_s=0.1)
                has_read = has_read or bool(records)
                if has_read and not records and not is_settled.is_set():
                    consumer.commit()
                    # An empty poll can also mean that the fetch of another partition is late.
                    if all(consumer.position(partition) >= end for partition, end in consumer.offsets_at(2**62).items()):
                        is_settled.set()

    thread = threading.Thread(target=read)
    thread.start()
    try:
        assert is_settled.wait(SETTLED_SECONDS_MAX), f"no partitions for a member of {group_id}"
        yield
    finally:
        is_over.set()
        thread.join()
