"""Topics and their partitions at one offset of the metadata log.

`TopicsImage` is immutable, and `TopicsDelta` applies records to build the next one. For the partition registry, the delta also lists the
new or changed topics and the deleted topics by id. A topic that is deleted and recreated within one delta appears in both lists, with
different ids.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field

from odradek.base.errors import Misuse
from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.base.quick_dataclass import dataclass
from odradek.metadata.layered_map import updated
from odradek.metadata.partition_registration import PartitionRegistration, change_of, state_of
from odradek.protocol.internal_records.metadata import (
    ClearElrRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)


@dataclass(frozen=True, slots=True)
class TopicImage:
    """One topic. Partition indexes are 0 to `len(partitions) - 1`."""

    name: str
    id: Uuid
    partitions: Mapping[int, PartitionRegistration]


@dataclass(frozen=True, slots=True)
class TopicsImage:
    """All topics, by name and by id."""

    by_name: Mapping[str, TopicImage] = field(default_factory=dict)
    by_id: Mapping[Uuid, TopicImage] = field(default_factory=dict)

    def partition(self, topic: str, partition_index: int) -> PartitionRegistration | None:
        """The registration of one partition; None when the topic or the partition does not exist."""
        image = self.by_name.get(topic)
        return None if image is None else image.partitions.get(partition_index)

    def records(self) -> Iterator[TopicRecord | PartitionRecord]:
        """Yield the records that rebuild this image: each topic followed by its partitions."""
        for topic in self.by_id.values():
            yield TopicRecord(name=topic.name, topic_id=topic.id)
            for partition_index, registration in topic.partitions.items():
                yield registration.to_record(topic.id, partition_index)


NO_TOPICS = TopicsImage()


class TopicDelta:
    """Changes to one topic. `before` is None for a new topic. `changed_partitions` holds new and changed registrations."""

    __slots__ = ("_last", "_last_change", "before", "changed_partitions", "id", "name")

    def __init__(self, name: str, topic_id: Uuid, before: TopicImage | None) -> None:
        self.name = name
        self.id = topic_id
        self.before = before
        self.changed_partitions: dict[int, PartitionRegistration] = {}
        self._last: PartitionRegistration | None = None
        # The previous registration (if any) and the record fields that produced `_last`.
        self._last_change: tuple[PartitionRegistration | None, object] | None = None

    def partition(self, partition_index: int) -> PartitionRegistration | None:
        """Return the partition's current registration, including this delta's changes."""
        changed = self.changed_partitions.get(partition_index)
        if changed is None and self.before is not None:
            return self.before.partitions.get(partition_index)
        return changed

    def replay_partition(self, record: PartitionRecord) -> None:
        change = (None, state_of(record))
        if self._last is None or change != self._last_change:
            self._last_change = change
            self._last = self._shared(PartitionRegistration.from_record(record))
        self.changed_partitions[record.partition_id] = self._last

    def replay_partition_change(self, record: PartitionChangeRecord) -> None:
        registration = self.partition(record.partition_id)
        if registration is None:
            raise Misuse(f"the metadata log changes partition {record.partition_id} of topic {self.name}, which it never created")
        change = (registration, change_of(record))
        if self._last is None or change != self._last_change:
            self._last_change = change
            self._last = self._shared(registration.changed_by(record))
        self.changed_partitions[record.partition_id] = self._last

    def _shared(self, registration: PartitionRegistration) -> PartitionRegistration:
        """Reuse the previous partition's registration if it is equal, as most are, to save memory."""
        if self._last is not None and self._last == registration:
            return self._last
        self._last = registration
        return registration

    def replay_clear_elr(self) -> None:
        indexes = set(self.changed_partitions) | set(self.before.partitions if self.before is not None else ())
        for partition_index in sorted(indexes):
            registration = self.partition(partition_index)
            assert registration is not None
            cleared = registration.without_eligible_leaders()
            if cleared is not registration:
                self.changed_partitions[partition_index] = cleared

    def apply(self) -> TopicImage:
        """The topic after this delta."""
        partitions = dict(self.before.partitions) if self.before is not None else {}
        partitions.update(self.changed_partitions)
        return TopicImage(self.name, self.id, partitions)


class TopicsDelta:
    """Changes to a `TopicsImage`."""

    __slots__ = ("_changed", "_deleted", "_everything", "_id_by_new_name", "before")

    def __init__(self, before: TopicsImage) -> None:
        self.before = before
        self._changed: dict[Uuid, TopicDelta] = {}
        self._deleted: dict[Uuid, TopicImage] = {}
        self._id_by_new_name: dict[str, Uuid] = {}
        # The argument of `replace_everything`, until its topics are listed in `_changed`.
        self._everything: TopicsImage | None = None

    @property
    def changed_topics(self) -> Mapping[Uuid, TopicDelta]:
        """New and altered topics that still exist."""
        if self._everything is not None:
            image, self._everything = self._everything, None
            before = self.before.by_id
            for topic in image.by_id.values():
                delta = self._changed[topic.id] = TopicDelta(topic.name, topic.id, before.get(topic.id))
                delta.changed_partitions = dict(topic.partitions)
        return self._changed

    @property
    def deleted_topics(self) -> Mapping[Uuid, TopicImage]:
        """The topics of the previous image that were deleted."""
        return self._deleted

    def replace_everything(self, image: TopicsImage) -> None:
        """Delete the topics that `image` lacks, and mark all of its topics and partitions as changed. No topic record may follow.

        The changed topics are listed on first use, because every new subscriber gets such a delta and few read its topics.
        """
        self._deleted.update((topic.id, topic) for topic in self.before.by_id.values() if topic.id not in image.by_id)
        self._everything = image

    def repeat_partition(self, topic_id: Uuid, index: int) -> None:
        """Mark an existing partition as changed, with its present registration."""
        self._topic(topic_id).changed_partitions[index] = self.before.by_id[topic_id].partitions[index]

    def replay_topic(self, record: TopicRecord) -> None:
        self._changed[record.topic_id] = TopicDelta(record.name, record.topic_id, None)
        self._id_by_new_name[record.name] = record.topic_id

    def replay_partition(self, record: PartitionRecord) -> None:
        self._topic(record.topic_id).replay_partition(record)

    def replay_partition_change(self, record: PartitionChangeRecord) -> None:
        self._topic(record.topic_id).replay_partition_change(record)

    def replay_clear_elr(self, record: ClearElrRecord) -> None:
        if record.topic_name:
            topic_id = self._id_of(record.topic_name)
            if topic_id is None:
                raise Misuse(f"the metadata log clears the eligible leaders of topic {record.topic_name}, which it never created")
            self._topic(topic_id).replay_clear_elr()
            return
        affected = [
            topic.id
            for topic in self.before.by_id.values()
            if any(state.eligible_leader_replicas or state.last_known_elr for state in topic.partitions.values())
        ]
        for topic_id in [*affected, *self._changed]:
            if topic_id not in self._deleted:
                self._topic(topic_id).replay_clear_elr()

    def replay_remove_topic(self, record: RemoveTopicRecord) -> str:
        """Delete the topic and return its name, so that its configs can be deleted too."""
        created_here = self._changed.pop(record.topic_id, None)
        existing = self.before.by_id.get(record.topic_id)
        if existing is not None:
            self._deleted[existing.id] = existing
            return existing.name
        if created_here is None:
            raise Misuse(f"the metadata log removes topic {uuid_to_text(record.topic_id)}, which it never created")
        if self._id_by_new_name.get(created_here.name) == created_here.id:
            del self._id_by_new_name[created_here.name]
        return created_here.name

    def apply(self) -> TopicsImage:
        """Return the new image, or the same object if nothing changed."""
        if not self.changed_topics and not self._deleted:
            return self.before
        changed = {topic_id: delta.apply() for topic_id, delta in self._changed.items()}
        deleted_names = [topic.name for topic in self._deleted.values()]
        return TopicsImage(
            updated(self.before.by_name, {topic.name: topic for topic in changed.values()}, deleted_names),
            updated(self.before.by_id, changed, self._deleted),
        )

    def _id_of(self, name: str) -> Uuid | None:
        if name in self._id_by_new_name:
            return self._id_by_new_name[name]
        topic = self.before.by_name.get(name)
        return None if topic is None or topic.id in self._deleted else topic.id

    def _topic(self, topic_id: Uuid) -> TopicDelta:
        delta = self._changed.get(topic_id)
        if delta is None:
            before = self.before.by_id.get(topic_id)
            if before is None or topic_id in self._deleted:
                raise Misuse(f"the metadata log refers to topic {uuid_to_text(topic_id)}, which it never created")
            delta = self._changed[topic_id] = TopicDelta(before.name, topic_id, before)
        return delta
