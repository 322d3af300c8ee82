"""A group commit over a small node's journals, whose disks finish a round when a test says so."""

import asyncio
from concurrent.futures import Executor, Future

from odradek.broker.logs.group_commit import GroupCommit
from odradek.broker.logs.journal_retirement import CHECK_S, RETIREMENT_AGE_MS
from odradek.net.turn import Turn
from odradek.net.workers import Workers


async def wait_for_retirement():
    """Wait, on virtual time, until no journal has the records written so far, or occupies disk space for them."""
    await asyncio.sleep(RETIREMENT_AGE_MS / 1000 + 3 * CHECK_S)


class ManualExecutor(Executor):
    def __init__(self):
        self.waiting = []

    def submit(self, function, /, *arguments, **named):
        future = Future()
        self.waiting.append(lambda: future.set_result(function(*arguments, **named)))
        return future


class Rounds:
    """Create this in a running event loop. The logs that `node` creates afterwards wait for their journals."""

    def __init__(self, node, turn=None):
        self.turn = turn or Turn(lambda callback: None)
        self.disk = ManualExecutor()
        loop = asyncio.get_running_loop()
        workers = Workers(loop, loop, lambda: False, 0, self.disk)
        self.commit = GroupCommit(self.turn, node.purgatory, workers)
        self.commit.drive(node.logs, node.partitions)
        for pool in workers.pools:
            pool.executor = self.disk
        self.turn.after_hooks = self.commit.begin_rounds

    @property
    def running_count(self):
        return len(self.disk.waiting)

    async def finish(self, position=0):
        """Let a disk finish its round, by default the one that started first, and end the turn that learns of it."""
        self.disk.waiting.pop(position)()
        for _ in range(3):
            await asyncio.sleep(0)
        self.turn.end()
