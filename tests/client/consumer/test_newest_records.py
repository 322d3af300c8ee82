"""The newest records of a topic, from which sinks and views learn a table's current shape."""

import asyncio

from odradek.client import Admin, NewTopic, Producer
from odradek.client.consumer.newest_records import newest_records


def test_the_newest_value_is_found_before_a_long_run_of_tombstones(node):
    async def read():
        async with Admin(node.bootstrap) as admin:
            (await admin.create_topics({"emptied": NewTopic(4, 1)})).single()
            async with Producer(node.bootstrap) as producer:
                for partition, values in enumerate(([b"row"] + [None] * 5_000, [None] * 100, [b"row"] * 100)):
                    for value in values:
                        producer.send("emptied", value, key=b"k", partition=partition)
            return [(one.partition, one.offset) async for one in newest_records(admin, ["emptied", "missing"], 60)]

    assert sorted(asyncio.run(read())) == [(0, 0), *((2, offset) for offset in range(68, 100))]
