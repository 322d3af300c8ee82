"""A self-balancer with the real controller's decisions, on brokers whose replicas catch up on demand."""

from collections import Counter

from odradek.balancer.load import Disk, Load
from odradek.balancer.self_balancing import Policy, SelfBalancer
from odradek.base.identifiers import TopicPartition
from odradek.controller.leadership import Leadership
from odradek.controller.reassignment import decide_alter_partition_reassignments, redirect
from odradek.controller.refusal import Refusal
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE
from odradek.protocol.internal_records import metadata as records
from odradek.protocol.messages import alter_partition_reassignments as messages

POLICY = Policy(interval_ms=1_000, broker_timeout_ms=10_000, moves_max=4, down_percentage_max=34)
DIRECTORY = b"\x07" * 16
TOPIC = "orders"


def spread(broker_ids, count, factor):
    return [tuple(broker_ids[(index + shift) % len(broker_ids)] for shift in range(factor)) for index in range(count)]


class Model:
    """Fails if the controller rejects an action, or if an action lowers a replication factor or shrinks an ISR below it."""

    def __init__(self, broker_ids, rows, policy=POLICY):
        self.image = EMPTY_IMAGE
        self.policy = policy
        self.load = None
        self.now_ms = 0
        # These brokers copy nothing.
        self.frozen = set()
        self._topics_count = 0
        for one in broker_ids:
            self.register(one)
        self.create_topic(rows)
        self.fail_over()

    def fail_over(self):
        self.balancer = SelfBalancer(self.policy)

    def apply(self, *changes):
        delta = MetadataDelta(self.image)
        for record in filter(None, changes):
            assert not isinstance(record, Refusal), record
            delta.replay(record)
        self.image = delta.apply(self.image.offset + 1, 0, 0)

    @property
    def leadership(self):
        return Leadership(self.image, TopicDefaults())

    @property
    def states(self):
        return self.image.topics.by_name[TOPIC].partitions

    @property
    def rows(self):
        return [self.states[index].replicas for index in sorted(self.states)]

    def counts(self):
        return Counter(one for row in self.rows for one in row)

    def register(self, broker_id):
        self.apply(records.RegisterBrokerRecord(broker_id=broker_id, broker_epoch=1, fenced=False, log_dirs=[DIRECTORY]))

    def unregister(self, broker_id):
        self.apply(*self.leadership.on_unregistered(broker_id), records.UnregisterBrokerRecord(broker_id=broker_id, broker_epoch=1))

    def fence(self, *broker_ids):
        for one in broker_ids:
            self.apply(*self.leadership.on_fenced(self.image.cluster.brokers[one]))

    def unfence(self, broker_id):
        self.apply(*self.leadership.on_unfenced(self.image.cluster.brokers[broker_id]))

    def cordon(self, broker_id, is_cordoned=True):
        self.apply(records.BrokerRegistrationChangeRecord(broker_id=broker_id, broker_epoch=1, cordoned_log_dirs=[DIRECTORY] * is_cordoned))

    def create_topic(self, rows):
        """Replaces the topic if it exists."""
        if TOPIC in self.image.topics.by_name:
            self.apply(records.RemoveTopicRecord(topic_id=self.image.topics.by_name[TOPIC].id))
        self._topics_count += 1
        topic_id = bytes([self._topics_count]) * 16
        partitions = [
            records.PartitionRecord(
                partition_id=index, topic_id=topic_id, replicas=list(row), isr=list(row), leader=row[0], directories=[DIRECTORY] * len(row)
            )
            for index, row in enumerate(rows)
        ]
        self.apply(records.TopicRecord(name=TOPIC, topic_id=topic_id), *partitions)

    def reassign(self, index, replicas):
        topic = messages.ReassignableTopic(TOPIC, [messages.ReassignablePartition(index, replicas and list(replicas))])
        decision = decide_alter_partition_reassignments(
            self.image, self.leadership, messages.AlterPartitionReassignmentsRequest(topics=[topic])
        )
        (result,) = decision.response.responses[0].partitions
        assert not result.error_code, result.error_message
        self.apply(*decision.records)

    def set_isr(self, index, isr):
        self.apply(self.leadership.resynced(self.image.topics.by_name[TOPIC], index, tuple(isr), 0))

    def catch_up(self):
        copying = {one for one, broker in self.image.cluster.brokers.items() if broker.is_active} - self.frozen
        for index, state in list(self.states.items()):
            if state.has_leader and (behind := [one for one in state.replicas if one in copying and one not in state.isr]):
                self.set_isr(index, [*state.isr, *behind])

    def step(self):
        load = self.load or Load(disks={one: [Disk("/data")] for one in self.image.cluster.brokers})
        self.now_ms += self.policy.interval_ms
        actions = self.balancer.decide(self.image, load, self.now_ms)
        before = dict(self.states)
        for move in actions.moves:
            assert not before[move.partition.partition].is_reassigning
            self.reassign(move.partition.partition, move.after)
        for move in actions.redirected:
            self.apply(redirect(self.image, self.leadership, move.partition, move.after))
        for move in actions.cancelled:
            self.reassign(move.partition.partition, None)
        for move in (*actions.moves, *actions.redirected, *actions.cancelled):
            old, new = before[move.partition.partition], self.states[move.partition.partition]
            factor = len(move.before if move in actions.cancelled else set(old.replicas) - set(old.removing_replicas))
            assert len(new.replicas) - len(new.removing_replicas) == factor, (old, new)
            assert len(new.isr) >= min(len(old.isr), factor), (old, new)
        return actions

    def run(self, steps):
        """Returns the new moves. Each finishes before the next step, unless its target is down or frozen."""
        moves = []
        for _ in range(steps):
            moves += self.step().moves
            self.catch_up()
        return moves


def partition(index):
    return TopicPartition(TOPIC, index)
