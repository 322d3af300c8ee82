"""What third-party clients do while a broker dies that leads partitions and coordinates: write, read in a group, commit a transaction.

Each activity begins its work, says so, waits until the broker is dead, and ends it: `Failover` is what it knows of its surroundings. All of
them go on at one time, so that one death is enough for everybody.
"""

from __future__ import annotations

import asyncio
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final

from aiokafka import AIOKafkaProducer  # type: ignore[import-untyped]
from confluent_kafka import KafkaException, Producer

from odradek.client.admin.admin import Admin
from tests.support.polling import Deadline
from tests.support.tool_server import ToolServer
from tests.system.conformance.clients import toolchain
from tests.system.conformance.clients.client import Client, Message, Refused
from tests.system.conformance.clients.json_lines_process import JsonLinesProcess
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.conformance.clients.registry import THIRD_PARTY_CLIENTS
from tests.system.conformance.copiers import COPIER_TOOL
from tests.system.conformance.group_clients import Place, Seen
from tests.system.conformance.group_members import Member

# Of the topic that all read. What a client writes to has one, because not every client can choose.
PARTITIONS: Final = 2
# What is written before the death and after it: one record each, in every partition.
BEFORE: Final = "before"
AFTER: Final = "after"
OPERATION_SECONDS_MAX: Final = 30.0
# On a busy machine some runtimes take long to start, and all others wait for the last.
BEGINNING_SECONDS_MAX: Final = 90.0
# A client that has not done its work so long after the death never will.
ENDING_SECONDS_MAX: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Failover:
    """One activity's view. `topic` is its own; `source`, which all read, has a record in each partition, and another after the death."""

    bootstrap: str
    topic: str
    source: str
    java: Callable[[], ToolServer]
    has_begun: threading.Event
    is_dead: threading.Event

    def live_through(self) -> None:
        """Say that everything is under way, and go on when the broker is dead."""
        self.has_begun.set()
        assert self.is_dead.wait(BEGINNING_SECONDS_MAX + OPERATION_SECONDS_MAX), "the broker does not die"


Activity = Callable[[Failover], None]


def insist(operation: Callable[[], object]) -> None:
    """Do it again for as long as the cluster may need; some clients give up sooner."""
    deadline = Deadline(OPERATION_SECONDS_MAX)
    while True:
        try:
            operation()
        except Refused:
            if not deadline.is_ahead:
                raise
        else:
            return


# Writing with acks=all


def _writer(name: str) -> Activity:
    def write(around: Failover) -> None:
        client: Client = THIRD_PARTY_CLIENTS[name].connect(around.bootstrap)
        try:
            insist(lambda: client.write(around.topic, 0, [Message(value=BEFORE.encode())]))
            around.live_through()
            insist(lambda: client.write(around.topic, 0, [Message(value=AFTER.encode())]))
        finally:
            client.close()

    return write


def _write_with_sarama(around: Failover) -> None:
    client = JsonLinesProcess([str(toolchain.sarama_program()), around.bootstrap])
    try:
        client.ask("write", topic=around.topic, messages=[{"value": "YmVmb3Jl"}])
        around.live_through()
        client.ask("write", topic=around.topic, messages=[{"value": "YWZ0ZXI="}])
    finally:
        client.close()


# Reading in a group


def _reader(kind: str) -> Activity:
    def read(around: Failover) -> None:
        """The group is called as the topic is."""
        member = Member(kind, Place(bootstrap=around.bootstrap, group=around.topic, topic=around.source, java=around.java))

        def seen() -> list[Seen]:
            if member.failure is not None:
                raise member.failure
            return member.seen

        try:
            _await_read(seen, 1, BEGINNING_SECONDS_MAX)
            around.live_through()
            _await_read(seen, 2, ENDING_SECONDS_MAX)
            member.commit()
        finally:
            member.leave()

    return read


def _read_with_kcat(around: Failover) -> None:
    """It commits what it has printed when it is asked to end."""
    command = [
        "kcat",
        "-b",
        around.bootstrap,
        "-G",
        around.topic,
        "-u",
        "-f",
        r"%p %o\n",
        "-X",
        "auto.offset.reset=earliest",
        around.source,
    ]
    seen: list[Seen] = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        threading.Thread(target=_note, args=(process.stdout, seen), daemon=True).start()
        try:
            _await_read(lambda: seen, 1, BEGINNING_SECONDS_MAX)
            around.live_through()
            _await_read(lambda: seen, 2, ENDING_SECONDS_MAX)
        finally:
            process.terminate()
        assert process.wait(OPERATION_SECONDS_MAX) == 0


def _note(output: Iterable[str], seen: list[Seen]) -> None:
    for line in output:
        partition, offset = line.split()
        seen.append((int(partition), int(offset)))


def _await_read(seen: Callable[[], list[Seen]], each: int, seconds_max: float) -> None:
    """Until all have come; what it had not committed when its coordinator died it may see again."""
    expected = {(partition, offset) for partition in range(PARTITIONS) for offset in range(each)}
    deadline = Deadline(seconds_max)
    while missing := expected - set(seen()):
        assert deadline.is_ahead, f"not read: {sorted(missing)}"
        time.sleep(0.02)


# Transactions: the first value is written before the death, and committed after it


def _commit_with_librdkafka(around: Failover) -> None:
    producer = Producer({"bootstrap.servers": around.bootstrap, "transactional.id": around.topic, "log_level": 0})
    producer.init_transactions(OPERATION_SECONDS_MAX)
    producer.begin_transaction()
    producer.produce(around.topic, BEFORE, partition=0)
    assert producer.flush(OPERATION_SECONDS_MAX) == 0
    around.live_through()
    producer.produce(around.topic, AFTER, partition=0)
    producer.commit_transaction(OPERATION_SECONDS_MAX)


def _commit_with_aiokafka(around: Failover) -> None:
    async def commit() -> None:
        producer = AIOKafkaProducer(bootstrap_servers=around.bootstrap, transactional_id=around.topic)
        await producer.start()
        try:
            async with producer.transaction():
                await producer.send_and_wait(around.topic, BEFORE.encode(), partition=0)
                await asyncio.to_thread(around.live_through)
                await producer.send_and_wait(around.topic, AFTER.encode(), partition=0)
        finally:
            await producer.stop()

    asyncio.run(commit())


def _commit_with_kcat(around: Failover) -> None:
    """Whatever it is given is one transaction, which it begins when its input has ended: so all of it comes after the death."""
    options = ["-P", "-t", around.topic, "-p", "0", "-X", f"transactional.id={around.topic}"]

    def commit() -> None:
        command = ["kcat", "-b", around.bootstrap, *options]
        done = subprocess.run(command, input=f"{BEFORE}\n{AFTER}\n", capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Refused("ERROR", done.stderr)

    around.live_through()
    insist(commit)


@contextmanager
def _open_through_death(command: list[str], around: Failover) -> Iterator[JsonLinesProcess]:
    """A client whose transaction was open when the broker died."""
    client = JsonLinesProcess([*command, around.bootstrap])
    try:
        client.ask("write_open", transactional_id=around.topic, topic=around.topic, values=[BEFORE, AFTER])
        around.live_through()
        yield client
    finally:
        client.close()


def _committer(command: Callable[[], list[str]]) -> Activity:
    def commit(around: Failover) -> None:
        with _open_through_death(command(), around) as client:
            insist(lambda: client.ask("commit_open"))

    return commit


def _commit_with_kafkajs(around: Failover) -> None:
    """It asks for the end of a transaction only once, so it waits until a coordinator has loaded the transaction."""

    async def await_coordinator() -> None:
        async with Admin(around.bootstrap) as admin:
            (await admin.describe_transactions([around.topic])).all()

    with _open_through_death(toolchain.kafkajs_command(), around) as client:
        asyncio.run(await_coordinator())
        client.ask("commit_open")


def _commit_with_java(around: Failover) -> None:
    """Apache Kafka's copier has a transaction for what is there when it begins, so there is one before the death and one after it."""
    arguments = {
        "--broker-list": around.bootstrap,
        "--input-topic": around.source,
        "--input-partition": "0",
        "--output-topic": around.topic,
        "--consumer-group": around.topic,
        "--transactional-id": around.topic,
        "--max-messages": "1",
    }
    flat = [part for argument in arguments.items() for part in argument]

    def copy() -> None:
        outcome = around.java().run(COPIER_TOOL, [*flat, "--use-group-metadata"])
        assert outcome.exit_code == 0, outcome.text + outcome.errors

    copy()
    around.live_through()
    _await_end(around, around.source, 2)
    copy()


def _await_end(around: Failover, topic: str, end: int) -> None:
    """Until so many records are in the first partition of `topic`, committed or not."""
    client = Librdkafka(around.bootstrap)
    deadline = Deadline(OPERATION_SECONDS_MAX)
    while True:
        # A broker that has just died is asked in vain.
        with suppress(KafkaException, Refused):
            if client.offsets(topic, 0)[1] >= end:
                return
        assert deadline.is_ahead, f"{topic} does not get its {end} records"


@dataclass(frozen=True, slots=True)
class FailoverClient:
    """One client's activities, and why it may be missing. What it cannot do, FINDINGS.md explains."""

    missing_reason: Callable[[], str | None]
    write: Activity
    read: Activity
    commit: Activity | None


FAILOVER_CLIENTS: Final[Mapping[str, FailoverClient]] = {
    "librdkafka": FailoverClient(toolchain.nothing_missing, _writer("librdkafka"), _reader("librdkafka-consumer"), _commit_with_librdkafka),
    "kafka-python": FailoverClient(toolchain.nothing_missing, _writer("kafka-python"), _reader("kafka-python"), None),
    "aiokafka": FailoverClient(toolchain.nothing_missing, _writer("aiokafka"), _reader("aiokafka"), _commit_with_aiokafka),
    "kcat": FailoverClient(toolchain.missing_kcat, _writer("kcat"), _read_with_kcat, _commit_with_kcat),
    "franz-go": FailoverClient(
        toolchain.missing_franz_go,
        _writer("franz-go"),
        _reader("franz-go-consumer"),
        _committer(lambda: [str(toolchain.franz_go_program())]),
    ),
    "sarama": FailoverClient(
        toolchain.missing_sarama, _write_with_sarama, _reader("sarama"), _committer(lambda: [str(toolchain.sarama_program())])
    ),
    "kafkajs": FailoverClient(toolchain.missing_kafkajs, _writer("kafkajs"), _reader("kafkajs"), _commit_with_kafkajs),
    "java": FailoverClient(toolchain.missing_java_tools, _writer("java-tools"), _reader("java-consumer"), _commit_with_java),
}
