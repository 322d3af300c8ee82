"""The paths of the group protocols, each as a drawing; docs/internals/groups.md shows them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from odradek.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
    ConsumerGroupHeartbeatResponse,
)
from tests.coordinator.group.migration.migration_scenario import assignment_bytes, subscription_bytes
from tests.coordinator.group.shard_scenario import GROUP
from tests.coordinator.sequences.diagram import Diagram
from tests.coordinator.sequences.group_drawing import COORDINATOR, GroupDrawing

DELAY_MS: Final = 100
SESSION_MS: Final = 10_000


def classic_join() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "bob")
    drawing.join("alice")
    drawing.join("alice")
    drawing.join("bob")
    drawing.join("bob")
    drawing.wait(DELAY_MS * 2, "the coordinator waits for group.initial.rebalance.delay.ms")
    drawing.sync("bob", 1)
    drawing.sync("alice", 1, {"alice": b"0 1", "bob": b"2 3"})
    drawing.heartbeat("alice", 1)
    return drawing.diagram


def classic_rebalance() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "bob")
    drawing.join("alice")
    drawing.join("alice")
    drawing.wait(DELAY_MS * 2, "alice is the only member")
    drawing.sync("alice", 1, {"alice": b"0 1 2 3"})
    drawing.join("bob")
    drawing.join("bob")
    drawing.heartbeat("alice", 1)
    drawing.join("alice")
    drawing.sync("alice", 2, {"alice": b"0 1", "bob": b"2 3"})
    drawing.sync("bob", 2)
    drawing.heartbeat("bob", 2)
    drawing.diagram.note("bob is silent for session.timeout.ms; alice is not")
    for _ in range(2):
        drawing.scenario.advance(SESSION_MS // 2)
        drawing.scenario.heartbeat(drawing.id_of("alice") or "", 2)
    drawing.heartbeat("bob", 2)
    drawing.heartbeat("alice", 2)
    drawing.join("alice")
    drawing.sync("alice", 3, {"alice": b"0 1 2 3"})
    return drawing.diagram


def classic_static_restart() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "alice (old)")
    drawing.join("alice (old)", instance_id="a")
    drawing.wait(DELAY_MS * 2, "alice is the only member")
    drawing.sync("alice (old)", 1, {"alice (old)": b"0 1 2 3"}, instance_id="a")
    drawing.diagram.note("alice restarts while her old process is still running")
    drawing.join("alice", instance_id="a")
    drawing.sync("alice", 1, instance_id="a")
    drawing.heartbeat("alice (old)", 1, instance_id="a")
    return drawing.diagram


class Modern:
    """A consumer of KIP-848 that says what it has."""

    def __init__(self, drawing: GroupDrawing, name: str) -> None:
        self._drawing = drawing
        self._name = name
        self._epoch = 0
        self.has: dict[str, list[int]] = {}

    def join(self, *, topics: Sequence[str] = ("orders",), regex: str | None = None) -> None:
        request = ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id=self._name,
            rebalance_timeout_ms=30_000,
            subscribed_topic_names=[] if regex else list(topics),
            subscribed_topic_regex=regex,
            topic_partitions=[],
        )
        self._beat(f"joins, subscribes to {regex or ' '.join(topics)}", request)

    def beat(self, said: str = "") -> None:
        """Say what it has, or nothing where nothing has changed."""
        self._beat(f"epoch {self._epoch}{said}", self._request(None))

    def give_up(self, *kept: int) -> None:
        self.has = {"orders": list(kept)}
        drawing = " ".join(str(index) for index in kept)
        self._beat(f"epoch {self._epoch}, owns {drawing}", self._request(self.has))

    def leave(self) -> None:
        request = ConsumerGroupHeartbeatRequest(group_id=GROUP, member_id=self._name, member_epoch=-1)
        self._beat("leaves (epoch -1)", request)

    def _request(self, has: dict[str, list[int]] | None) -> ConsumerGroupHeartbeatRequest:
        partitions = None
        if has is not None:
            ids = self._drawing.scenario.image.topics.by_name
            partitions = [
                ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=ids[name].id, partitions=indexes) for name, indexes in has.items()
            ]
        return ConsumerGroupHeartbeatRequest(group_id=GROUP, member_id=self._name, member_epoch=self._epoch, topic_partitions=partitions)

    def _beat(self, said: str, request: ConsumerGroupHeartbeatRequest) -> None:
        response: ConsumerGroupHeartbeatResponse = self._drawing.beat(self._name, said, request)
        if response.error_code == 0 and response.member_epoch > 0:
            self._epoch = response.member_epoch


def consumer_join_and_revoke() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "bob")
    alice, bob = Modern(drawing, "alice"), Modern(drawing, "bob")
    alice.join()
    bob.join()
    alice.beat()
    bob.beat()
    drawing.diagram.note("alice commits what she has read of 2 and 3, and stops reading them")
    alice.give_up(0, 1)
    bob.beat()
    alice.beat()
    return drawing.diagram


def consumer_leave() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "bob")
    alice, bob = Modern(drawing, "alice"), Modern(drawing, "bob")
    alice.join()
    bob.join()
    alice.beat()
    alice.give_up(0, 1)
    bob.beat()
    bob.leave()
    alice.beat()
    alice.leave()
    return drawing.diagram


def consumer_regex() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, topics={"orders": 2, "bills": 1})
    alice = Modern(drawing, "alice")
    alice.join(regex="orders.*")
    drawing.diagram.note("the topic orders-eu is created with one partition")
    drawing.scenario.create_topic("orders-eu", 1)
    drawing.scenario.consumer_group.metadata_deadline_ms = 0
    alice.beat()
    return drawing.diagram


def migration() -> Diagram:
    drawing = GroupDrawing("alice", COORDINATOR, "bob")
    protocols = (("range", subscription_bytes(["orders"], {})),)
    drawing.join("alice", protocols=protocols)
    drawing.join("alice", protocols=protocols)
    drawing.wait(DELAY_MS * 2, "alice is the only member, and uses the classic protocol")
    drawing.sync("alice", 1, {"alice": _assignment(0, 1, 2, 3)})
    drawing.diagram.note("bob has group.protocol=consumer, so the group is upgraded")
    bob = Modern(drawing, "bob")
    bob.join()
    drawing.heartbeat("alice", 1)
    drawing.join("alice", protocols=protocols)
    drawing.sync("alice", 2)
    bob.beat()
    bob.leave()
    drawing.diagram.note("only alice is left, so the group is downgraded")
    drawing.heartbeat("alice", 2)
    drawing.join("alice", protocols=protocols)
    drawing.sync("alice", 3, {"alice": _assignment(0, 1, 2, 3)})
    return drawing.diagram


def _assignment(*partitions: int) -> bytes:
    return assignment_bytes({"orders": set(partitions)})


GROUP_SEQUENCES: Final[dict[str, Callable[[], Diagram]]] = {
    function.__name__: function
    for function in (
        classic_join,
        classic_rebalance,
        classic_static_restart,
        consumer_join_and_revoke,
        consumer_leave,
        consumer_regex,
        migration,
    )
}
