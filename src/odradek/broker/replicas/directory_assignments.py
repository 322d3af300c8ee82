"""Reports the log directory of each local replica to the controller (KIP-858, `AssignmentsManager.java`).

A broker with several log directories chooses where to create a log. Choices that differ from the metadata are queued here and sent in
batches. Failed requests are retried.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import cast

from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.protocol.messages.assign_replicas_to_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
    AssignReplicasToDirsResponse,
)

log = logging.getLogger(__name__)

# The same limit as Kafka's, so that one request does not occupy the controller for long.
PARTITIONS_PER_REQUEST_MAX = 2_250
RETRY_S = 1.0

# Topic id and index of a partition.
Replica = tuple[Uuid, int]


class DirectoryAssignments:
    """Directory assignments that the controller has not received yet. `broker_epoch` returns the current broker epoch."""

    def __init__(self, controller: ControllerDoor, broker_id: int, broker_epoch: Callable[[], int]) -> None:
        self._controller = controller
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._waiting: dict[Replica, Uuid] = {}
        self._work = asyncio.Event()

    def note(self, topic_id: Uuid, index: int, directory_id: Uuid) -> None:
        """Queue a report that the replica is in `directory_id`."""
        self._waiting[topic_id, index] = directory_id
        self._work.set()

    async def run(self) -> None:
        """Send reports until cancelled."""
        while True:
            await self._work.wait()
            self._work.clear()
            while self._waiting:
                sent = dict(list(self._waiting.items())[:PARTITIONS_PER_REQUEST_MAX])
                if await self._send(sent):
                    # Keep the assignments that changed while the request was in flight.
                    self._waiting = {replica: where for replica, where in self._waiting.items() if sent.get(replica) != where}
                else:
                    await asyncio.sleep(RETRY_S)

    async def _send(self, assignments: Mapping[Replica, Uuid]) -> bool:
        request = AssignReplicasToDirsRequest(
            broker_id=self._broker_id, broker_epoch=self._broker_epoch(), directories=_by_directory(assignments)
        )
        try:
            response = cast(AssignReplicasToDirsResponse, await self._controller.decide(request, AssignReplicasToDirsRequest.VERSION_MAX))
        except RequestRefused as refusal:
            log.warning(
                "assignment of replicas to directories was rejected",
                extra={"reason": str(refusal), "help": "check whether the controller's disk is full; the broker retries"},
            )
            return False
        for directory in response.directories:
            for topic in directory.topics:
                for partition in topic.partitions:
                    if partition.error_code:
                        # The topic was deleted or reassigned meanwhile, so there is nothing left to report.
                        log.debug("assignment of a replica was rejected", extra={"index": partition.partition_index})
        return True


def _by_directory(assignments: Mapping[Replica, Uuid]) -> list[AssignReplicasToDirsRequestDirectoryData]:
    indexes: dict[Uuid, dict[Uuid, list[int]]] = defaultdict(lambda: defaultdict(list))
    for (topic_id, index), directory_id in assignments.items():
        indexes[directory_id][topic_id].append(index)
    return [
        AssignReplicasToDirsRequestDirectoryData(
            id=directory_id,
            topics=[
                AssignReplicasToDirsRequestTopicData(
                    topic_id=topic_id,
                    partitions=[AssignReplicasToDirsRequestPartitionData(partition_index=index) for index in sorted(of_topic)],
                )
                for topic_id, of_topic in topics.items()
            ],
        )
        for directory_id, topics in indexes.items()
    ]
