"""Caches the encoded topics of Metadata responses until the topic or a broker changes.

Clients request the same topics repeatedly, and a response with thousands of partitions takes tens of milliseconds to build and encode.
Images are immutable, so an identical object means unchanged content and the cache needs no invalidation. For a given version and listener,
a topic is encoded identically for every client.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final

from odradek.base.identifiers import Uuid
from odradek.base.quick_tuple import NamedTuple
from odradek.broker.requests.large_responses import EncodedArray
from odradek.metadata.cluster import ClusterImage
from odradek.metadata.image import MetadataImage
from odradek.metadata.topics import TopicImage
from odradek.protocol.messages.metadata import MetadataResponseTopic

# The cache size limit in bytes. When it is exceeded, the whole cache is cleared.
ENCODED_TOPICS_BYTES: Final = 16 * 1024 * 1024


class View(NamedTuple):
    """What a topic's encoding depends on besides its image and the brokers."""

    listener_name: str
    version: int
    authorized_operations: int


class EncodedTopic(MetadataResponseTopic):
    """A topic that is already encoded for one version. Its fields are not set."""

    __slots__ = ("encoded",)

    def __init__(self, encoded: bytes) -> None:
        super().__init__()
        self.encoded = encoded

    def encode(self, out: bytearray, version: int) -> None:
        """Append the cached bytes. `version` must be the one they were encoded for."""
        out += self.encoded


class EncodedTopics:
    """The cache of one node."""

    __slots__ = ("_by_view", "_cluster", "_listed_from", "_listings", "bytes_kept")

    def __init__(self) -> None:
        self._cluster: ClusterImage | None = None
        self._by_view: dict[tuple[View, Uuid], tuple[TopicImage, EncodedTopic]] = {}
        self._listed_from: tuple[object, ...] = (None, None, None)
        self._listings: dict[Hashable, EncodedArray] = {}
        # The current cache size.
        self.bytes_kept = 0

    def topic(
        self, view: View, topic: TopicImage, cluster: ClusterImage, build: Callable[[TopicImage], MetadataResponseTopic]
    ) -> MetadataResponseTopic:
        """Return the encoded `topic` for `view` and `cluster`, calling `build` on a cache miss."""
        if cluster is not self._cluster:
            self._forget()
            self._cluster = cluster
        key = (view, topic.id)
        known = self._by_view.get(key)
        if known is not None:
            if known[0] is topic:
                return known[1]
            self.bytes_kept -= len(known[1].encoded)
            del self._by_view[key]
        out = bytearray()
        build(topic).encode(out, view.version)
        encoded = EncodedTopic(bytes(out))
        self._keep(key, topic, encoded)
        return encoded

    def listings(self, image: MetadataImage) -> dict[Hashable, EncodedArray]:
        """The encoded lists of all topics of `image`, by whatever else they depend on. The caller adds to the result."""
        source = (image.topics, image.cluster, image.acls)
        is_current = all(new is old for new, old in zip(source, self._listed_from, strict=True))
        if not is_current or sum(len(listing.encoded) for listing in self._listings.values()) > ENCODED_TOPICS_BYTES:
            self._listed_from, self._listings = source, {}
        return self._listings

    def _keep(self, key: tuple[View, Uuid], topic: TopicImage, encoded: EncodedTopic) -> None:
        size = len(encoded.encoded)
        if self.bytes_kept + size > ENCODED_TOPICS_BYTES:
            self._forget()
        if size <= ENCODED_TOPICS_BYTES:
            self._by_view[key] = (topic, encoded)
            self.bytes_kept += size

    def _forget(self) -> None:
        self._by_view = {}
        self.bytes_kept = 0
