"""A worker's periodic background work: purging repartition topics, and deleting the local state of tasks that have moved."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.state.state_directory import StateDirectory
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.settings import PURGE_INTERVAL_MS, STATE_CLEANUP_DELAY_MS

log = logging.getLogger("odradek.streams")

_INTERVAL_MS_MIN: Final = 100


async def purge_repartition_topics(clients: Clients, admin: AdminClient, tasks: TaskSet) -> None:
    """Delete the records below the committed offsets, until cancelled. A failure is retried at the next interval."""
    purged: dict[TopicPartition, int] = {}
    was_failing = False
    while True:
        await asyncio.sleep(max(clients.settings[PURGE_INTERVAL_MS], _INTERVAL_MS_MIN) / 1_000)
        due = {
            partition: committed.offset
            for task in tasks.running.values()
            for partition, committed in task.committed.items()
            if partition.topic in task.core.sub_topology.repartition_sources and committed.offset != purged.get(partition, 0)
        }
        try:
            if due:
                (await admin.delete_records(due)).all()
        except ClientError as error:
            if not (was_failing or error.retriable):
                log.warning(
                    "processed records cannot be deleted from repartition topics",
                    extra={"reason": str(error), "help": "grant Delete on them, or they grow without limit"},
                )
            was_failing = was_failing or not error.retriable
        else:
            purged |= due
            was_failing = False


async def remove_unused_state(clients: Clients, directory: StateDirectory, tasks: TaskSet) -> None:
    """Delete the task directories that were not used for `state.cleanup.delay.ms`, until cancelled."""
    delay_ms = clients.settings[STATE_CLEANUP_DELAY_MS]
    while True:
        await asyncio.sleep(max(delay_ms, _INTERVAL_MS_MIN) / 1_000)
        # A worker without tasks may still be waiting for its assignment.
        if tasks.states:
            try:
                # A process that is killed cannot record when it last used its directories.
                for state in tasks.states.values():
                    state.mark_used()
                for task in directory.remove_unused(clients.environment.now_ms() - delay_ms):
                    log.info("deleted the local state of a task that has moved", extra={"task": str(task)})
            except OSError as error:
                log.warning(
                    "unused local state cannot be deleted", extra={"reason": str(error), "help": "check the permissions of state.dir"}
                )
