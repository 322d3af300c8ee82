"""What a client has to do with any release of Apache Kafka, one function each: none of them knows which release it has before it.

A check raises `UnsupportedByBroker` where the release lacks an API, which is an outcome too: the error has to name the release that brought
it. Everything else that is raised is a fault.
"""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.admin.core.transaction_calls import TransactionFilter
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer

CODECS: Final = ("none", "gzip", "snappy", "lz4", "zstd")
# The client's own words for what came later than the broker.
CAME_WITH: Final = re.compile(r"which was added in Kafka ([0-9.]+)")
READ_S_MAX: Final = 60
COMMAND_S_MAX: Final = 120
FROM_START: Final = {"auto.offset.reset": "earliest"}


async def write_with_every_codec(bootstrap: str) -> None:
    values = [f"value {number}".encode() for number in range(100)]
    for codec in CODECS:
        async with Producer(bootstrap, {"compression.type": codec, "enable.idempotence": False}) as producer:
            assert await producer.send_many(f"codec-{codec}", values) == len(values)
        assert await _read(bootstrap, f"codec-{codec}", len(values)) == values, codec


async def write_once_and_in_order(bootstrap: str) -> None:
    async with Producer(bootstrap, {"batch.size": 200, "linger.ms": 0}) as producer:
        deliveries = [producer.send("idempotent", f"{number}", partition=0) for number in range(500)]
        assert [(await one).offset for one in deliveries] == list(range(500))
    assert await _read(bootstrap, "idempotent", 500) == [b"%d" % number for number in range(500)]


async def write_in_transactions(bootstrap: str) -> None:
    async with Producer(bootstrap, {"transactional.id": "till"}) as producer:
        for number in range(6):
            producer.begin_transaction()
            producer.send("receipts", f"{number}", partition=0)
            await producer.send_offsets_to_transaction({TopicPartition("idempotent", 0): number + 1}, "copy")
            await (producer.commit_transaction() if number % 2 else producer.abort_transaction())
    assert await _read(bootstrap, "receipts", 3, {"isolation.level": "read_committed"}) == [b"1", b"3", b"5"]
    async with Admin(bootstrap) as admin:
        committed = (await admin.committed_offsets(["copy"])).all()["copy"]
        assert committed[TopicPartition("idempotent", 0)].offset == 6


async def share_in_a_classic_group(bootstrap: str) -> None:
    await _share(bootstrap, "classic")


async def share_in_a_consumer_group(bootstrap: str) -> None:
    await _share(bootstrap, "consumer")


async def look_up_by_time(bootstrap: str) -> None:
    partition = TopicPartition("times", 0)
    async with Producer(bootstrap) as producer, Consumer(bootstrap, FROM_START) as consumer:
        for timestamp_ms in (1_000, 2_000, 3_000):
            await producer.send("times", "tick", partition=0, timestamp_ms=1_700_000_000_000 + timestamp_ms)
        assert await consumer.offsets_at(1_700_000_001_500, [partition]) == {partition: 1}
        assert await consumer.offsets_at(1_700_000_009_000, [partition]) == {partition: 3}


async def look_after_topics(bootstrap: str) -> None:
    async with Admin(bootstrap) as admin:
        (await admin.create_topics({"parcels": NewTopic(2, 1, {"retention.ms": "86400000"})})).all()
        (await admin.add_partitions({"parcels": 3})).all()
        settings = (await admin.topic_settings(["parcels"], ["retention.ms"])).all()["parcels"]
        assert {name: one.value for name, one in settings.items()} == {"retention.ms": "86400000"}
        assert len((await admin.describe_topics(["parcels"])).topics["parcels"].partitions) == 3
        async with Producer(bootstrap) as producer:
            await producer.send("parcels", "a box", partition=0)
        assert (await admin.delete_records({TopicPartition("parcels", 0): 1})).all() == {TopicPartition("parcels", 0): 1}
        (await admin.delete_topics(["parcels"])).all()


async def change_settings_of_topics(bootstrap: str) -> None:
    async with Admin(bootstrap) as admin:
        (await admin.alter_topic_settings(["times"], {"retention.ms": "86400000"})).all()
        async with asyncio.timeout(READ_S_MAX):
            # A broker hears of it a moment after the controller has said yes.
            while (await admin.topic_settings(["times"], ["retention.ms"])).all()["times"]["retention.ms"].value != "86400000":
                await asyncio.sleep(0.1)


async def look_after_groups(bootstrap: str) -> None:
    partition = TopicPartition("times", 0)
    async with Admin(bootstrap) as admin:
        assert await admin.commit_offsets("reports", {partition: 1}) == {partition: None}
        assert "reports" in [group.group_id for group in await admin.list_groups()]
        assert (await admin.describe_groups(["reports"])).all()["reports"].state == "Empty"
        assert (await admin.delete_groups(["reports"])).all() == {"reports": None}


async def delete_offsets_of_a_group(bootstrap: str) -> None:
    partition = TopicPartition("times", 0)
    async with Admin(bootstrap) as admin:
        await admin.commit_offsets("old reports", {partition: 1})
        assert await admin.delete_offsets("old reports", [partition]) == {partition: None}


async def describe_the_quorum(bootstrap: str) -> None:
    async with Admin(bootstrap) as admin:
        assert (await admin.describe_quorum()).leader_id == 1


async def list_transactions(bootstrap: str) -> None:
    async with Admin(bootstrap) as admin:
        assert "till" in [found.transactional_id for found in await admin.list_transactions(TransactionFilter())]


async def move_replicas(bootstrap: str) -> None:
    async with Admin(bootstrap) as admin:
        assert await admin.reassignments() == {}


async def use_the_command_line(bootstrap: str) -> None:
    """The verbs of every day."""
    for line, given, wanted in (
        ("topic create drinks --partitions 2 --replication-factor 1", "", ""),
        ("produce drinks -k anna", "tea\ncoffee\n", ""),
        ("consume drinks -e", "", "coffee"),
        ("consume drinks -e -g guests", "", "tea"),
        ("topic list", "", "drinks"),
        ("topic describe drinks", "", "drinks"),
        ("topic alter drinks --set retention.ms=86400000 --yes", "", ""),
        ("group list", "", "guests"),
        ("group describe guests", "", "drinks"),
        ("group reset-offsets guests --all-topics --to-earliest --yes", "", ""),
        ("group delete guests --yes", "", ""),
        ("broker list", "", "127.0.0.1"),
        ("cluster status", "", ""),
        ("topic delete drinks --yes", "", ""),
    ):
        command = [sys.executable, "-m", "odradek.cli.main", *line.split(), "-b", bootstrap]
        done = await asyncio.to_thread(
            subprocess.run, command, input=given.encode(), capture_output=True, timeout=COMMAND_S_MAX, check=False
        )
        output = (done.stdout + done.stderr).decode()
        if done.returncode == 1 and CAME_WITH.search(output):
            # There is no such thing yet, and the command says so.
            continue
        assert done.returncode == 0, f"odradek {line}: {output[-600:]}"
        assert wanted in output, f"odradek {line}: {output[-600:]}"


Check = Callable[[str], Awaitable[None]]

# In this order, because some look at what others have left.
CHECKS: Final[Mapping[str, Check]] = {
    "all compression codecs": write_with_every_codec,
    "idempotent producer": write_once_and_in_order,
    "transactions with offset commits": write_in_transactions,
    "classic group protocol": share_in_a_classic_group,
    "consumer group protocol (KIP-848)": share_in_a_consumer_group,
    "offset lookup by timestamp": look_up_by_time,
    "topic administration": look_after_topics,
    "altering topic settings": change_settings_of_topics,
    "group administration": look_after_groups,
    "deleting committed offsets": delete_offsets_of_a_group,
    "describing the KRaft quorum": describe_the_quorum,
    "listing transactions": list_transactions,
    "partition reassignment": move_replicas,
    "the command line": use_the_command_line,
}


async def _read(bootstrap: str, topic: str, count: int, settings: Mapping[str, str] | None = None) -> list[bytes | None]:
    """The values of the first `count` records of partition 0."""
    values: list[bytes | None] = []
    async with Consumer(bootstrap, {**FROM_START, **(settings or {})}) as consumer:
        await consumer.assign([TopicPartition(topic, 0)])
        async with asyncio.timeout(READ_S_MAX):
            while len(values) < count:
                values += await consumer.get_values()
    return values


async def _share(bootstrap: str, protocol: str) -> None:
    """Two members have a partition each; when one leaves, the other goes on where it has been."""
    topic, group = f"shared-{protocol}", f"members-{protocol}"
    settings = {"group.id": group, "group.protocol": protocol, **FROM_START}
    async with Admin(bootstrap) as admin:
        (await admin.create_topics({topic: NewTopic(2, 1)})).all()
    async with Consumer(bootstrap, settings) as one, Producer(bootstrap) as producer:
        await one.subscribe(topic)
        async with asyncio.timeout(READ_S_MAX):
            async with Consumer(bootstrap, settings) as other:
                await other.subscribe(topic)
                while len(one.assignment) != 1 or len(other.assignment) != 1:
                    await asyncio.gather(one.get_many(timeout_s=0.1), other.get_many(timeout_s=0.1))
                for index in range(2):
                    await producer.send(topic, f"first {index}", partition=index)
                found = [record.value for member in (one, other) if (record := await member.get()) is not None]
                assert sorted(found) == [b"first 0", b"first 1"], found
            for index in range(2):
                await producer.send(topic, f"second {index}", partition=index)
            found = []
            while len(found) < 2:
                found += [record.value for record in await one.get_many()]
            assert sorted(found) == [b"second 0", b"second 1"], found
