"""Waits until the stores of a view or a table show the commits that Kafka has.

A worker applies a commit to its stores when the response arrives, and another client can see the committed offsets before that.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.running.runner_base import Runner
from odradek.streams.query.model import StoreUnavailable
from odradek.streams.runtime.worker import Worker

_POLL_S: Final = 0.002


async def await_visible_commits(runner: Runner, peers: Peers | None) -> None:
    """Wait for all servers. One that cannot be reached returns no rows either, and an older one does not hold back its writes."""
    running = runner.running
    if running is None or running.query.table is None:
        return
    await await_local_commits(runner)
    if peers is None:
        return
    try:
        partitions = await running.router.hosts(running.query.table.store)
    except StoreUnavailable:
        return
    active_hosts = {hosts.active for hosts in partitions.values() if hosts.active is not None}
    for host in active_hosts - {peers.endpoint}:
        with suppress(StoreUnavailable):
            await peers.post(host, "commits", {"queryId": runner.deployment.query.id}, bool)


async def await_local_commits(runner: Runner) -> None:
    """Wait for the outcome of the commits that this server's workers have requested so far."""
    awaited = await _open_commits(runner)
    while awaited:
        await asyncio.sleep(_POLL_S)
        awaited &= await _open_commits(runner)


async def _open_commits(runner: Runner) -> set[tuple[int, int]]:
    """The position of each committing worker, with the number of its commit."""
    if runner.running is None:
        return set()
    commits = await runner.running.instance.call(Worker.open_commit)
    return {(position, commit) for position, commit in enumerate(commits) if commit is not None}
