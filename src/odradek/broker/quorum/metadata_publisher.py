"""Holds the latest committed metadata image and notifies subscribers of each change.

Subscribers are called in the order they were added. The partition registry is first, so later subscribers see partitions that match the
image. An exception in one subscriber is logged, and affects neither the others nor the image.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from typing import Protocol, final

from odradek.base.identifiers import Uuid
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage

log = logging.getLogger(__name__)


class MetadataSubscriber(Protocol):
    """A listener for metadata changes."""

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Called with the new `image` and the `delta` since the previous call."""
        ...


@final
class MetadataPublisher:
    """The newest committed image of this node."""

    __slots__ = ("_image", "_subscribers", "errors_count")

    def __init__(self) -> None:
        self._image = EMPTY_IMAGE
        self._subscribers: list[MetadataSubscriber] = []
        self.errors_count = 0

    @property
    def image(self) -> MetadataImage:
        return self._image

    def add(self, subscriber: MetadataSubscriber, *, reads_delta: bool = True) -> None:
        """Subscribe to all changes. If there already is an image, the subscriber receives it immediately.

        Building that first delta replays all metadata, so it is left empty unless `reads_delta` is set.
        """
        self._subscribers.append(subscriber)
        if self._image is not EMPTY_IMAGE:
            self._notify(subscriber, MetadataDelta.of_everything(self._image) if reads_delta else MetadataDelta(self._image), self._image)

    def publish(self, delta: MetadataDelta | None, image: MetadataImage) -> None:
        """Publish a committed image. Without a delta only its offset has changed, and subscribers are not notified."""
        self._image = image
        if delta is None:
            return
        for subscriber in self._subscribers:
            self._notify(subscriber, delta, image)

    def repeat_partition(self, topic_id: Uuid, index: int) -> None:
        """Publish a partition's registration again, because the local replica did not match it the last time."""
        delta = MetadataDelta(self._image)
        delta.topics.repeat_partition(topic_id, index)
        self.publish(delta, self._image)

    def _notify(self, subscriber: MetadataSubscriber, delta: MetadataDelta, image: MetadataImage) -> None:
        try:
            subscriber.on_metadata_update(delta, image)
        except Exception:
            self.errors_count += 1
            log.exception("metadata update failed", extra={"subscriber": type(subscriber).__name__, "offset": image.offset})
