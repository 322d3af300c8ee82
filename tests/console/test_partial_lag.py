"""The commands and the console say when a group's total lag omits partitions that have records."""

import httpx

from odradek.client import TopicPartition
from odradek.client.blocking import Admin
from odradek.testing import Kafka
from tests.console.harness import console
from tests.support.shell_line import run_line


def test_partition_with_records_and_without_a_commit_is_named(tmp_path):
    with Kafka() as kafka, Admin(kafka.bootstrap) as admin:
        topic = kafka.create_topic("orders", partitions=3)
        for partition in (0, 1):
            topic.send("x", partition=partition)
        admin.commit_offsets("partial", {TopicPartition("orders", 0): 0})
        admin.commit_offsets("whole", {TopicPartition("orders", index): 0 for index in (0, 1)})

        for command in ("list --lag", "describe partial whole", "describe partial -o json"):
            note = run_line(f"odradek group {command} -b {kafka.bootstrap}").err
            assert note == "note: the lag of partial omits partitions without a committed offset or a leader: orders-1\n"
        with console(tmp_path, "-b", kafka.bootstrap) as url:
            partial, whole, listed = (httpx.get(f"{url}/c/local/group{end}", timeout=60).text for end in ("?id=partial", "?id=whole", "s"))

    assert "partitions not counted: 1" in partial
    assert "not counted" not in whole
    assert listed.count(">at least ") == listed.count(">at least 1<") == 1
