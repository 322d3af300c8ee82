"""The hash of a group's topic metadata. A change triggers a new assignment (`Utils.computeGroupHash`).

It is XXH3 over the topics' ids, names, partitions and racks, computed exactly as in Apache Kafka, so that groups move between Kafka and
Odradek coordinators without a rebalance.
"""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from typing import Final, final

import xxhash

from odradek.base.cache_eviction import make_room
from odradek.base.identifiers import Uuid
from odradek.base.steps import Steps
from odradek.metadata.cluster import NO_NODES
from odradek.metadata.image import MetadataImage
from odradek.metadata.topics import NO_TOPICS, TopicImage

_INT: Final = Struct("<i")
_LONG: Final = Struct("<q")
_MAGIC: Final = b"\x00"
_SIGN: Final = 1 << 63
# Maximum number of distinct subscriptions in the cache.
SUBSCRIPTIONS_KEPT_MAX: Final = 64


def subscription_hash(names: Iterable[str], image: MetadataImage) -> int:
    """The hash of the topics among `names` that exist, as a signed number; 0 if none does."""
    return _memory.hash_of(frozenset(names), image)


def prepare_hash(names: frozenset[str], image: MetadataImage) -> Steps[None]:
    """Fill the cache one topic at a time, so that `subscription_hash` is quick for a subscription of thousands of topics."""
    return _memory.prepare(names, image)


def subscribed_ids(names: frozenset[str], image: MetadataImage) -> frozenset[Uuid]:
    """Return the ids of the existing topics among `names`. Equal names return the same set object."""
    return _memory.ids_of(names, image)


@final
class _Memory:
    """Caches results until the topics or brokers change, because every join and leave needs them again."""

    def __init__(self) -> None:
        self._topics = NO_TOPICS
        self._cluster = NO_NODES
        self._hashes_by_topic: dict[Uuid, tuple[TopicImage, int]] = {}
        self._hashes_by_names: dict[frozenset[str], int] = {}
        self._ids_by_names: dict[frozenset[str], frozenset[Uuid]] = {}

    def _follow(self, image: MetadataImage) -> None:
        """Drop the entries that `image` invalidates, and enforce the size limits."""
        make_room(self._hashes_by_names, SUBSCRIPTIONS_KEPT_MAX)
        make_room(self._ids_by_names, SUBSCRIPTIONS_KEPT_MAX)
        if image.topics is not self._topics:
            self._ids_by_names.clear()
            self._hashes_by_names.clear()
        if image.cluster is not self._cluster or len(self._hashes_by_topic) > 2 * len(image.topics.by_id):
            self._hashes_by_names.clear()
            self._hashes_by_topic.clear()
        self._topics, self._cluster = image.topics, image.cluster

    def ids_of(self, names: frozenset[str], image: MetadataImage) -> frozenset[Uuid]:
        self._follow(image)
        found = self._ids_by_names.get(names)
        if found is None:
            by_name = image.topics.by_name
            found = self._ids_by_names[names] = frozenset([by_name[name].id for name in names if name in by_name])
        return found

    def prepare(self, names: frozenset[str], image: MetadataImage) -> Steps[None]:
        self._follow(image)
        for name in names:
            # Between two steps, another request may finish the same work, or move the cache to other brokers.
            if names in self._hashes_by_names or image.cluster is not self._cluster:
                return
            topic = image.topics.by_name.get(name)
            if topic is not None:
                self._topic_hash(topic, image)
            yield
        self.hash_of(names, image)
        yield

    def hash_of(self, names: frozenset[str], image: MetadataImage) -> int:
        self._follow(image)
        known = self._hashes_by_names.get(names)
        if known is not None:
            return known
        by_name = image.topics.by_name
        hashes = [self._topic_hash(by_name[name], image) for name in sorted(names & by_name.keys(), key=_utf16)]
        value = _signed(b"".join(_LONG.pack(value) for value in hashes)) if hashes else 0
        self._hashes_by_names[names] = value
        return value

    def _topic_hash(self, topic: TopicImage, image: MetadataImage) -> int:
        known = self._hashes_by_topic.get(topic.id)
        if known is not None and known[0] is topic:
            return known[1]
        value = topic_hash(topic, image)
        self._hashes_by_topic[topic.id] = (topic, value)
        return value


_memory: Final = _Memory()


def topic_hash(topic: TopicImage, image: MetadataImage) -> int:
    data = bytearray(_MAGIC)
    # A Java UUID is two longs. Each is written little-endian.
    data += topic.id[7::-1] + topic.id[15:7:-1]
    data += _text(topic.name)
    data += _INT.pack(len(topic.partitions))
    for index in range(len(topic.partitions)):
        data += _INT.pack(index)
        for rack in sorted(_racks(topic, index, image), key=_utf16):
            data += _INT.pack(len(_utf16(rack)) // 2) + _text(rack)
    return _signed(bytes(data))


def _racks(topic: TopicImage, index: int, image: MetadataImage) -> list[str]:
    brokers = (image.cluster.brokers.get(replica) for replica in topic.partitions[index].replicas)
    return [broker.rack for broker in brokers if broker is not None and broker.rack is not None]


def _text(text: str) -> bytes:
    """Encode text as little-endian UTF-16 code units followed by their count."""
    units = text.encode("utf-16-le", "surrogatepass")
    return units + _INT.pack(len(units) // 2)


def _utf16(text: str) -> bytes:
    return text.encode("utf-16-be", "surrogatepass")


def _signed(data: bytes) -> int:
    value = xxhash.xxh3_64_intdigest(data)
    return value - (_SIGN << 1) if value & _SIGN else value
