"""A node that finds no file descriptor for a while: nothing that it acknowledged is lost, and it serves again when there are some."""

from __future__ import annotations

import asyncio
import errno

import pytest

from odradek.base.error_codes import ErrorCode
from tests.broker.sick_node import SickNode, run_scenario
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.disk_faults import disk_error
from tests.simulator.machine.disk_operations import OPENINGS, Fault, Operation

SAID = "too many files and connections are open"


def take_descriptors(node: SickNode, under: str = "/data", *, number: int = errno.EMFILE) -> None:
    """Nothing below `under` can be opened from now on."""

    def refuse(operation: Operation, path: str, size: int) -> Fault | None:
        return Fault(disk_error(number, path)) if operation in OPENINGS and path.startswith(under) else None

    node.node.disk_fault = refuse


@pytest.mark.parametrize("number", [errno.EMFILE, errno.ENFILE])
@pytest.mark.parametrize("write_caching", ["false", "true"])
def test_node_without_descriptors_for_a_while_goes_on_and_keeps_what_it_acknowledged(number: int, write_caching: str) -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("orders", segment_bytes="1048576", write_caching=write_caching)
        acknowledged: list[bytes] = []

        async def produce(count: int) -> None:
            for _ in range(count):
                value = b"%d" % len(acknowledged) * 100_000
                code, _ = await node.produce("orders", value)
                if code == 0:
                    acknowledged.append(value)
                else:
                    assert code == ErrorCode.KAFKA_STORAGE_ERROR

        await produce(8)
        take_descriptors(node, number=number)
        # Segments are rolled meanwhile, made durable, and written down in checkpoints; the metadata log goes on, too.
        for _ in range(10):
            await produce(2)
            await asyncio.sleep(8)
        node.node.disk_fault = None
        await asyncio.sleep(10)
        before = len(acknowledged)
        await produce(3)
        assert len(acknowledged) == before + 3
        assert await node.create("later") == 0
        assert await node.produce("later", b"x") == (0, 0)
        # The disk is not blamed.
        assert node.said("log directory is out of disk space") == node.said("log directory is offline") == 0
        await node.crash_and_start(CrashKind.PROCESS)
        found: list[bytes] = []
        while True:
            _, values = await node.fetch("orders", len(found))
            if not values:
                break
            found += values
        assert [value for value in acknowledged if value not in found] == []

    run_scenario(scenario, log_flush_offset_checkpoint_interval_ms="1000")


def test_topic_made_without_descriptors_is_served_when_there_are_some() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("before")
        take_descriptors(node, "/data/orders-")
        assert await node.create("orders") == 0
        assert (await node.produce("orders", b"x"))[0] == ErrorCode.KAFKA_STORAGE_ERROR
        assert await node.produce("before", b"x") == (0, 0)
        assert node.said(SAID) == 1
        node.node.disk_fault = None
        await asyncio.sleep(8)
        assert await node.produce("orders", b"x") == (0, 0)
        assert node.said("files can be opened again") == 1

    run_scenario(scenario)


def test_log_that_cannot_be_opened_at_the_start_is_not_made_anew_but_opened_later() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("orders", partitions=4)
        for index in range(4):
            assert await node.produce("orders", b"%d" % index, index=index) == (0, 0)
        await node.node.stop()
        take_descriptors(node, "/data/orders-2")
        await node.restart()
        assert await node.fetch("orders", index=1) == (0, [b"1"])
        assert (await node.fetch("orders", index=2))[0] == ErrorCode.KAFKA_STORAGE_ERROR
        assert await node.produce("orders", b"x", index=2) == (ErrorCode.KAFKA_STORAGE_ERROR, -1)

        node.node.disk_fault = None
        await asyncio.sleep(5)
        for index in range(4):
            assert await node.fetch("orders", index=index) == (0, [b"%d" % index])
        assert await node.produce("orders", b"more", index=2) == (0, 1)

    run_scenario(scenario, log_dirs="/data,/other", metadata_log_dir="/data")
