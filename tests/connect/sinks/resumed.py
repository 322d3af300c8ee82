"""Runs a sink without a worker, but like a task that resumes one run at the positions in its target."""

import asyncio
from contextlib import asynccontextmanager
from zlib import crc32

from odradek.client.history.core.position import LogPosition
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.harness import ATTEMPTS_MAX, SinkRun
from odradek.connect.plugin.positions import PositionMoved, Run, partition_of
from odradek.connect.plugin.settings import settings_from


@asynccontextmanager
async def resumed(connector, config, records, report=None):
    """An open sink that has read the positions of the records' partitions."""
    context = SinkRun(config)
    if report is not None:
        context = type("Context", (SinkRun,), {"report": staticmethod(report)})(config)
    sink = connector(settings_from(connector.settings_class, config), context)
    await sink.open()
    try:
        for partition in map(partition_of, records) if sink.positions else ():
            sink.positions.runs[partition] = Run(crc32(str(partition).encode()), 0)
            sink.positions.histories[partition] = LogPosition(0)
        await read_positions(sink)
        yield sink
    finally:
        await sink.close()


async def read_positions(sink):
    if (positions := sink.positions) is not None and positions.read is not None:
        found = await positions.read(slots := [positions.slot(partition) for partition in positions.runs])
        for slot in slots:
            positions.set(slot.partition, found.get(slot))


async def deliver(sink, records):
    """A stored range is a separate batch."""
    if sink.positions is None:
        return await sink.write(records)
    records = sink.positions.unwritten(records)
    repeated = [record for record in records if sink.positions.unfinished(record)]
    for batch in filter(None, (repeated, [record for record in records if record not in repeated])):
        for attempt in range(ATTEMPTS_MAX):
            try:
                await sink.write(batch)
                break
            except PositionMoved:
                await read_positions(sink)
                return await deliver(sink, records)
            except RetriableError:
                if attempt == ATTEMPTS_MAX - 1:
                    raise
    return None


def write_resumed(connector, config, *batches, report=None):
    async def run():
        async with resumed(connector, config, [record for batch in batches for record in batch], report) as sink:
            for batch in batches:
                await deliver(sink, batch)
            await sink.flush()
            return sink.context

    return asyncio.run(run())
