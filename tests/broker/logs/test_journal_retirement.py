"""A journal's files go when they are old or large, on a full disk, and with the files of a deleted log."""

import asyncio

import pytest

from odradek.broker.logs.journal_retirement import RETIREMENT_AGE_MS, RETIREMENT_BYTES, JournalRetirement
from tests.broker.small_node import InlineExecutor
from tests.simulator.machine.virtual_loop import run_in_virtual_time
from tests.storage.journal.journaled_node import ORDERS, JournaledNode


@pytest.mark.parametrize(("cause", "wait_s"), [("age", RETIREMENT_AGE_MS / 1000), ("size", 0.001), ("full disk", 1), ("removal", 1)])
def test_value_of_a_deleted_topic_leaves_the_journal(cause, wait_s):
    node = JournaledNode().start()
    (journal,) = node.journals

    async def scenario():
        retirement = JournalRetirement(journal, node.clock, InlineExecutor())
        task = asyncio.create_task(retirement.run())
        await asyncio.sleep(0.5)
        node.create()
        node.append(b"erased")
        node.sync()
        node.logs.delete_async(ORDERS)
        await asyncio.sleep(5)
        assert node.journal_names() != []

        if cause == "size":
            journal.size = RETIREMENT_BYTES
            retirement.check_size()
        if cause == "removal":
            retirement.note_removal("/data/orders-0.0-delete")
        journal.directory.space.is_full = cause == "full disk"
        await asyncio.sleep(wait_s)

        assert node.journal_names() == []
        task.cancel()

    run_in_virtual_time(node.clock, scenario())
