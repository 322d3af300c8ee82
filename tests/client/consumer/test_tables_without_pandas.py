"""Tables are made without pandas, which Arrow loads for half a second when it is asked in the usual way."""

from __future__ import annotations

import os
import subprocess
import sys

PROGRAM = """
import asyncio, sys

class Asked:
    names = []
    def find_spec(self, name, path=None, target=None):
        self.names.append(name)

sys.meta_path.insert(0, Asked())
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.testing import Kafka

async def read(address):
    async with Consumer(address, {"auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([TopicPartition("orders", 0)])
        return await consumer.get_table()

with Kafka() as kafka:
    orders = kafka.create_topic("orders")
    orders.send("tea", key="1", headers={"from": b"shop"})
    orders.send(None, key="1")
    table = asyncio.run(read(kafka.bootstrap))
print(table.column("topic").to_pylist(), table.column("partition").to_pylist(), table.column("value").to_pylist())
print("pyarrow" in Asked.names, "pandas" in Asked.names)
"""


def test_first_table_of_a_consumer_does_not_load_pandas() -> None:
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-c", PROGRAM], env=environment, check=True, stdout=subprocess.PIPE, text=True)

    assert done.stdout == "['orders', 'orders'] [0, 0] [b'tea', None]\nTrue False\n"
