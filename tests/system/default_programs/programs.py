"""The shortest program of each kind, with no option. Each runs in its own process, in the folder of its run.

An order is a record whose value is its number. `deliver` stands for a call to a service that is down while the file `outage` exists.
"""

import asyncio
import os
import sys
from pathlib import Path

from odradek import client
from odradek.client import blocking
from odradek.streams import Streams
from odradek.worker import Worker, send

INPUT = "orders"
OUTAGE_FILE = "outage"
SCRIPT_RECORDS = 300


def deliver(program, record):
    if os.path.exists(OUTAGE_FILE):
        raise ConnectionRefusedError("the service is down")
    with open(f"{program}.delivered", "ab") as file:
        file.write(record.value + b"\n")


def script_values(attempt):
    return [f"{attempt}-{number}" for number in range(SCRIPT_RECORDS)]


def blocking_producer(bootstrap, attempt):
    with blocking.Producer(bootstrap) as producer:
        for value in script_values(attempt):
            producer.send("written", value, key="script")


async def asyncio_producer(bootstrap, attempt):
    async with client.Producer(bootstrap) as producer:
        for value in script_values(attempt):
            producer.send("written", value, key="script")


def blocking_loop(bootstrap, attempt):
    consumer = blocking.Consumer(bootstrap, group_id="loop").start()
    try:
        consumer.subscribe(INPUT)
        while True:
            for record in consumer.get_many():
                deliver("loop", record)
    finally:
        consumer.close()


async def asyncio_loop(bootstrap, attempt):
    async with client.Consumer(bootstrap, group_id="loop") as consumer:
        await consumer.subscribe(INPUT)
        async for record in consumer:
            deliver("loop", record)


def blocking_worker(bootstrap, attempt):
    def handle(record):
        deliver("worker", record)
        send("handled", record.value, key=record.key)

    Worker(handle, INPUT, group_id="worker", bootstrap=bootstrap).run()


def asyncio_worker(bootstrap, attempt):
    async def handle(record):
        deliver("worker", record)
        send("handled", record.value, key=record.key)

    Worker(handle, INPUT, group_id="worker", bootstrap=bootstrap).run()


def blocking_queue(bootstrap, attempt):
    with blocking.ShareConsumer(bootstrap, group_id="queue") as consumer:
        consumer.subscribe(INPUT)
        consumer.process(lambda record: deliver("queue", record))


async def asyncio_queue(bootstrap, attempt):
    async def handle(record):
        deliver("queue", record)

    async with client.ShareConsumer(bootstrap, group_id="queue") as consumer:
        await consumer.subscribe(INPUT)
        await consumer.process(handle)


def blocking_copy(bootstrap, attempt):
    with blocking.Consumer(bootstrap, group_id="copy") as consumer, blocking.Producer(bootstrap, transactional_id="copy") as producer:
        consumer.subscribe(INPUT)
        while True:
            with producer.transaction_from(consumer) as records:
                for record in records:
                    producer.send("copied", record.value, key=record.key)
                    deliver("copy", record)


async def asyncio_copy(bootstrap, attempt):
    async with client.Consumer(bootstrap, group_id="copy") as consumer, client.Producer(bootstrap, transactional_id="copy") as producer:
        await consumer.subscribe(INPUT)
        while True:
            async with producer.transaction_from(consumer) as records:
                for record in records:
                    producer.send("copied", record.value, key=record.key)
                    deliver("copy", record)


def streams(bootstrap, attempt):
    """Lists each customer's orders, so that a result shows every order that is missing or repeated."""
    app = Streams("streams", settings={"bootstrap.servers": bootstrap})
    orders = app.stream(INPUT, key=str, value=str).group_by_key()
    orders.reduce(lambda listed, order: f"{listed} {order}").to_stream().to("listed")
    app.run()


VARIANTS = {
    "producer": (blocking_producer, asyncio_producer),
    "loop": (blocking_loop, asyncio_loop),
    "worker": (blocking_worker, asyncio_worker),
    "queue": (blocking_queue, asyncio_queue),
    "copy": (blocking_copy, asyncio_copy),
    "streams": (streams,),
}


def main(program, bootstrap, folder, attempt):
    os.chdir(folder)
    # The default state directory of Streams is below this one.
    os.environ["TMPDIR"] = str(folder)
    with Path(f"{program.__name__}.log").open("a") as log:
        os.dup2(log.fileno(), sys.stderr.fileno())
    result = program(bootstrap, attempt)
    if asyncio.iscoroutine(result):
        asyncio.run(result)
