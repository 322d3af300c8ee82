"""A member of a share group that appends each record of `requests` to a file. Its argument is the cluster."""

import asyncio
import sys

from odradek.client import ShareConsumer


async def handle(record):
    with open("queued.txt", "a") as file:
        print(record.value, file=file)


async def main():
    async with ShareConsumer(sys.argv[1], group_id="queue", value=str) as consumer:
        await consumer.subscribe("requests")
        await consumer.process(handle, concurrency=4)


if __name__ == "__main__":
    asyncio.run(main())
