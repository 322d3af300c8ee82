"""One shard of the group coordinator with topics, a log of records and a clock that is moved by hand: what scenarios are played on.

After every step: no partition of a consumer group has two owners, and a second shard that replays the records which were written
knows the same of everything that outlives a crash.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import NO_PRODUCER_ID, Uuid
from odradek.base.steps import complete
from odradek.coordinator.group.caller import Caller
from odradek.coordinator.group.classic.group import ClassicGroup, ClassicState
from odradek.coordinator.group.consumer.group import ConsumerGroup
from odradek.coordinator.group.records import RECORD_TYPES
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.group.shard import GroupShard
from odradek.coordinator.record import CoordinatorRecord, MessageRecord, decode_record
from odradek.coordinator.shard import Accepted, Moment, Outcome, Refusal, Response, Result, Ticket, Unfinished, code_of
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.protocol.internal_records.metadata import PartitionRecord, RemoveTopicRecord, TopicRecord

GROUP = "readers"
START_MS = 1_700_000_000_000
# The ids of the others are multiples of it: 0202... and so on.
FIRST_TOPIC_ID = int.from_bytes(b"\x01" * 16)

AnyResponse = TypeVar("AnyResponse")


class ShardScenario:
    """Plays a scenario on a shard. Answers are kept by ticket until somebody asks for them; topics are named, with their partitions."""

    def __init__(self, topics: Mapping[str, int] | None = None, **settings: object) -> None:
        self.settings = replace(GroupSettings(), **settings)  # type: ignore[arg-type]
        self.records: list[MessageRecord] = []
        # The producer in whose transaction a record is, by the record's offset; and the markers before each offset.
        self._producers: dict[int, int] = {}
        self._markers: dict[int, list[tuple[int, bool]]] = {}
        self.responses: dict[Ticket, Response] = {}
        self.elapsed_ms = 0
        # Whom requests are about.
        self.group_id = GROUP
        self.image = EMPTY_IMAGE
        # No outcome with more records than this fits into a batch.
        self.records_max: int | None = None
        self._ids: dict[str, Uuid] = {}
        self._tickets = 0
        self._runs = 0
        self._is_loading = False
        self._topics_made = 0
        self.shard = self._new_shard()
        # Never asked anything: it replays each record as it is written.
        self._shadow = self._new_shard()
        self._take(self.shard.on_loaded(self.image, self.now))
        for name, count in (topics or {}).items():
            self.create_topic(name, count)

    @property
    def now(self) -> Moment:
        return Moment(START_MS + self.elapsed_ms, self.elapsed_ms)

    @property
    def classic_group(self) -> ClassicGroup:
        group = self.shard.groups.get(GROUP)
        assert isinstance(group, ClassicGroup)
        return group

    @property
    def consumer_group(self) -> ConsumerGroup:
        group = self.shard.groups.get(GROUP)
        assert isinstance(group, ConsumerGroup)
        return group

    # The cluster

    def create_topic(self, name: str, partitions: int) -> None:
        """Make a topic, or give it more partitions."""
        delta = MetadataDelta(self.image)
        first = 0
        if name in self._ids:
            first = len(self.image.topics.by_name[name].partitions)
        else:
            self._topics_made += 1
            self._ids[name] = Uuid((self._topics_made * FIRST_TOPIC_ID % (1 << 128)).to_bytes(16))
            delta.replay(TopicRecord(name=name, topic_id=self._ids[name]))
        for index in range(first, partitions):
            delta.replay(PartitionRecord(partition_id=index, topic_id=self._ids[name], replicas=[1], isr=[1], leader=1))
        self._publish(delta)

    def delete_topic(self, name: str) -> None:
        delta = MetadataDelta(self.image)
        delta.replay(RemoveTopicRecord(topic_id=self._ids.pop(name)))
        self._publish(delta)

    def _publish(self, delta: MetadataDelta) -> None:
        self.image = applied(delta, self.image)
        if self._is_loading:
            return
        for outcome in self.shard.on_metadata_update(delta, self.image, self.now):
            self._take(outcome)

    def name_of(self, topic: Uuid) -> str:
        return next(name for name, topic_id in self._ids.items() if topic_id == topic)

    # Asking

    def caller(self, version: int) -> Caller:
        """A client that asks in this version."""
        return Caller(version, "client", "/127.0.0.1")

    def ask(self, question: Callable[[Ticket], Outcome]) -> Ticket:
        """Ask the shard; the ticket of the response, which may come later."""
        self._tickets += 1
        ticket = Ticket(self._tickets)
        self._take(question(ticket))
        return ticket

    def response_to(self, ticket: Ticket, kind: type[AnyResponse]) -> AnyResponse:
        """The response to `ticket`."""
        response = self.responses[ticket]
        if isinstance(response, Unfinished):
            response = self.responses[ticket] = complete(response.steps)
        assert isinstance(response, kind), f"the response is {response}"
        return response

    def code(self, ticket: Ticket) -> ErrorCode:
        """The error of the response, whatever form it has."""
        response = self.responses[ticket]
        return code_of(response) if isinstance(response, Refusal | Accepted | Result) else ErrorCode(response.error_code)  # type: ignore[attr-defined]

    def advance(self, elapsed_ms: int) -> None:
        """Let time pass, from deadline to deadline."""
        end_ms = self.elapsed_ms + elapsed_ms
        while (deadline_ms := self.shard.next_deadline_ms()) is not None and deadline_ms <= end_ms:
            self.elapsed_ms = max(deadline_ms, self.elapsed_ms)
            for outcome in self.shard.act_on_time(self.now):
                self._take(outcome)
        self.elapsed_ms = end_ms

    def reload(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """The coordinator crashes, and another one loads what it wrote; nobody who waited gets a response.

        `meanwhile` happens to the cluster while the records are read, of which a coordinator hears only when it has begun.
        """
        self.shard = self._replayed()
        self._is_loading = True
        meanwhile()
        self._is_loading = False
        self._take(self.shard.on_loaded(self.image, self.now))

    # The log

    def _take(self, outcome: Outcome) -> None:
        while self.records_max is not None and len(outcome.records) > self.records_max:
            outcome = outcome.instead(self.now)
        producer_id = NO_PRODUCER_ID if outcome.producer is None else outcome.producer[0]
        for record in outcome.records:
            if not record.is_applied:
                self.shard.replay(record, offset=len(self.records), producer_id=producer_id)
            read = encoded_and_decoded(record)
            self._shadow.replay(read, offset=len(self.records), producer_id=producer_id)
            self._producers[len(self.records)] = producer_id
            self.records.append(read)
        for ticket, response in outcome.responses:
            assert ticket not in self.responses, "a request has one response"
            self.responses[ticket] = response
        self._check()

    def end_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """A marker is written to the log."""
        self._markers.setdefault(len(self.records), []).append((producer_id, is_committed))
        for shard in (self.shard, self._shadow):
            shard.replay_end_of_transaction(producer_id, is_committed=is_committed)
        self._check()

    def _new_shard(self) -> GroupShard:
        # No two runs of the coordinator give out the same member ids.
        self._runs += 1
        return GroupShard(lambda: self.settings, random.Random(self._runs), self.image)

    def _replayed(self) -> GroupShard:
        shard = self._new_shard()
        for offset in range(len(self.records) + 1):
            for producer_id, is_committed in self._markers.get(offset, ()):
                shard.replay_end_of_transaction(producer_id, is_committed=is_committed)
            if offset < len(self.records):
                shard.replay(self.records[offset], offset=offset, producer_id=self._producers[offset])
        return shard

    def _check(self) -> None:
        replayed = self._shadow
        for group_id in {*self.shard.offsets.groups(), *replayed.offsets.groups()}:
            assert self.shard.offsets.of_group(group_id) == replayed.offsets.of_group(group_id)
        assert {group.group_id for group in self.shard.groups} == {group.group_id for group in replayed.groups}
        for group in self.shard.groups:
            again = replayed.groups.get(group.group_id)
            if isinstance(group, ClassicGroup):
                assert isinstance(again, ClassicGroup)
                check_classic(group, again)
            else:
                assert isinstance(group, ConsumerGroup)
                assert isinstance(again, ConsumerGroup)
                check_consumer(group, again)


def encoded_and_decoded(record: CoordinatorRecord) -> MessageRecord:
    """The record as it is read from the log."""
    decoded = decode_record(RECORD_TYPES, record.encoded_key(), record.encoded_value())
    assert decoded is not None
    return decoded


def check_classic(group: ClassicGroup, again: ClassicGroup) -> None:
    """A group, and the same one replayed."""
    waiting = {member.member_id for member in group.members.values() if member.join_ticket is not None}
    assert group.awaiting_join == waiting
    if group.state is ClassicState.STABLE:
        assert again.generation == group.generation
        # Those who have gone since are found missing when their sessions end.
        assert {key: it.assignment for key, it in group.members.items()}.items() <= {
            key: it.assignment for key, it in again.members.items()
        }.items()


def check_consumer(group: ConsumerGroup, again: ConsumerGroup) -> None:
    """A group, and the same one replayed."""
    owners: dict[tuple[Uuid, int], str] = {}
    for member in group.members.values():
        for assigned in (member.assigned, member.pending_revocation):
            for topic, partitions in assigned.items():
                for index in partitions:
                    assert owners.setdefault((topic, index), member.member_id) == member.member_id, "a partition has two owners"
    assert again.members == group.members
    assert (again.epoch, again.metadata_hash, again.target_epoch) == (group.epoch, group.metadata_hash, group.target_epoch)
    assert again.targets == group.targets
    assert again.static_members == group.static_members
    assert (again.regex_counts, again.classic_count) == (group.regex_counts, group.classic_count)
    assert again.classic_supporters == group.classic_supporters
    assert group.classic_count == sum(member.classic is not None for member in group.members.values())


def applied(delta: MetadataDelta, image: MetadataImage) -> MetadataImage:
    """The image after `delta`."""
    return delta.apply(offset=image.offset + 1, epoch=1, append_time_ms=START_MS)
