"""Recognizes the steps of `crash_points` as they happen, from controller decisions, published metadata and disk operations."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from unittest.mock import patch

from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.controller.controller import Controller
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.protocol import api_keys
from tests.simulator.elasticity.crash_points import Party, Step

Parties = Mapping[Party, int]
VOTER_STEPS = {api_keys.ADD_RAFT_VOTER: Step.VOTER_ADDITION, api_keys.REMOVE_RAFT_VOTER: Step.VOTER_REMOVAL}
# A partition's directory, or a segment in it.
DISK_EVENT = re.compile(r"disk (make_directory|rename|write\w*) /data/([\w.]+-\d+)(/\d+\.log)?")


class StepWatcher:
    """Calls `on_step` within the node's own code, so that a crash can happen before the node's next operation."""

    def __init__(self, on_step: Callable[[Step, Parties], None]) -> None:
        self._on_step = on_step
        self._decided_offset = -1
        # The parties of each partition's latest move, by directory name.
        self._moves: dict[str, Parties] = {}
        self._copying: set[str] = set()

    @contextmanager
    def watching_controllers(self) -> Iterator[None]:
        replay, decide = Controller.replay, ControllerDriver.decide

        def on_replay(controller, records, **position):
            update = replay(controller, records, **position)
            # The active controller applies a record first, when it decides it.
            if update.delta is not None and update.image.offset > self._decided_offset:
                self._decided_offset = update.image.offset
                self._on_decided(update.delta, update.image)
            return update

        async def on_request(driver, message, *arguments, **options):
            if message.API_KEY in VOTER_STEPS and driver.is_active:
                self._on_step(VOTER_STEPS[message.API_KEY], {Party.TARGET: message.voter_id})
            return await decide(driver, message, *arguments, **options)

        with patch.object(Controller, "replay", on_replay), patch.object(ControllerDriver, "decide", on_request):
            yield

    def _on_decided(self, delta: MetadataDelta, image: MetadataImage) -> None:
        before, after = delta.before.cluster.brokers, image.cluster.brokers
        for broker_id in sorted({*before, *after}):
            if broker_id not in before:
                self._on_step(Step.REGISTRATION, {Party.TARGET: broker_id})
            elif broker_id not in after:
                self._on_step(Step.UNREGISTRATION, {})
            elif after[broker_id].cordoned_directories and not before[broker_id].cordoned_directories:
                self._on_step(Step.CORDON, {Party.TARGET: broker_id})
        for name, old, new in changed_partitions(delta):
            if new.adding_replicas and not old.adding_replicas:
                target, removed = new.adding_replicas[0], new.removing_replicas[0]
                self._moves[name] = {Party.LEADER: new.leader, Party.TARGET: target, Party.OLD_REPLICA: removed}
                self._copying.add(name)
                self._on_step(Step.MOVE_START, self._moves[name])
            elif name in self._moves and set(old.adding_replicas) & set(new.isr) - set(old.isr):
                self._copying.discard(name)
                self._on_step(Step.ISR_EXPANSION, {**self._moves[name], Party.LEADER: old.leader})

    def on_published(self, delta: MetadataDelta) -> None:
        """Takes each committed change once."""
        for name, old, new in changed_partitions(delta):
            if name in self._moves and old.adding_replicas and not new.is_reassigning:
                self._on_step(Step.COMPLETION, {**self._moves[name], Party.LEADER: old.leader})

    def on_note(self, node_id: int, event: str) -> None:
        if event.startswith("disk write") and "/__cluster_metadata-0/" in event and event.endswith(".log"):
            self._on_step(Step.JOIN, {Party.TARGET: node_id})
        if (found := DISK_EVENT.fullmatch(event)) is None or (parties := self._moves.get(found[2])) is None:
            return
        operation, name, segment = found.groups()
        if node_id == parties[Party.TARGET] and name in self._copying:
            if operation == "make_directory":
                self._on_step(Step.REPLICA_CREATION, parties)
            elif operation.startswith("write") and segment:
                self._on_step(Step.CATCH_UP, parties)
        elif node_id == parties.get(Party.OLD_REPLICA) and operation == "rename" and not segment:
            self._on_step(Step.DELETION, parties)


def changed_partitions(delta: MetadataDelta):
    """Yields the directory name and the old and new state of each existing partition that has changed."""
    for topic in delta.topics.changed_topics.values():
        for index, new in topic.changed_partitions.items():
            if (old := delta.before.topics.partition(topic.name, index)) is not None:
                yield f"{topic.name}-{index}", old, new
