"""A log with batches from before Kafka 0.11, found after a crash: it costs its partition, and nothing else."""

from __future__ import annotations

import struct
import zlib

from odradek.base.error_codes import ErrorCode
from tests.broker.sick_node import SickNode, run_scenario
from tests.simulator.machine.disk import CrashKind


def old_message(offset: int, value: bytes) -> bytes:
    """A message of magic 1 without a key (`LegacyRecord.java`)."""
    body = bytes([1, 0]) + bytes(8) + struct.pack(">ii", -1, len(value)) + value
    return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body


def test_log_with_old_batches_costs_its_partition_and_not_its_directory() -> None:
    """Apache Kafka 4.3.1 serves such batches as they are."""

    async def scenario(node: SickNode) -> None:
        await node.create("orders", partitions=2)
        assert await node.produce("orders", b"new", index=1) == (0, 0)
        await node.node.crash(CrashKind.PROCESS)
        path = "/data/orders-0/00000000000000000000.log"
        content = b"".join(old_message(offset, b"from 2016") for offset in range(3))
        node.disk.mount().write_bytes(path, content, sync=True)

        await node.restart()

        assert await node.fetch("orders", index=1) == (0, [b"new"])
        assert await node.produce("orders", b"x", index=1) == (0, 1)
        assert (await node.fetch("orders"))[0] == ErrorCode.KAFKA_STORAGE_ERROR
        assert await node.produce("orders", b"x") == (ErrorCode.KAFKA_STORAGE_ERROR, -1)
        assert node.said("has batches older than magic 2") >= 1
        assert node.disk.mount().read_bytes(path) == content
        # Whoever does not need it can delete the topic, and use its name again.
        assert await node.delete("orders") == 0
        assert await node.create("orders") == 0
        assert await node.produce("orders", b"anew") == (0, 0)

    run_scenario(scenario)
