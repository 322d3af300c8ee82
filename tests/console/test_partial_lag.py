"""The commands and the console say when a group's total lag omits partitions that have records."""

import asyncio
from collections import Counter

import httpx

from odradek.base.error_codes import ErrorCode
from odradek.client import Admin as AsyncAdmin
from odradek.client import TopicPartition
from odradek.client.admin.core.share_group_calls import FetchShareStarts
from odradek.client.blocking import Admin
from odradek.health.sample import _groups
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


def test_share_group_lag_names_a_topic_whose_offsets_are_unavailable(monkeypatch):
    read = FetchShareStarts.read
    ends = {TopicPartition(name, 0): 1 for name in ("orders", "bills")}

    def failing(call, node_id, ask, response):
        (bills,) = (topic for topic in response.groups[0].topics if topic.topic_name == "bills")
        bills.partitions[0].error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return read(call, node_id, ask, response)

    async def console_sample(bootstrap):
        async with AsyncAdmin(bootstrap) as admin:
            (group,) = await _groups(admin, ())
        return group.against({}, ends, Counter(one.topic for one in ends))

    with Kafka() as kafka, Admin(kafka.bootstrap) as admin:
        for partition in ends:
            kafka.create_topic(partition.topic).send("x")
        assert not any(admin.share_groups.set_starts("workers", dict.fromkeys(ends, 0)).values())
        monkeypatch.setattr(FetchShareStarts, "read", failing)

        assert run_line(f"odradek group list --lag -b {kafka.bootstrap}").err.endswith(": bills-0\n")
        sample = asyncio.run(console_sample(kafka.bootstrap))
        assert (sample.lag, sample.omits_partitions) == (1, True)
