"""A broker without a remote store in a cluster that has tiered topics.

Like Apache Kafka, such a broker does not start. If a topic becomes tiered while the broker is already running, it reports an error. It
still treats the topic's logs as tiered, so it never advances their start or deletes segments that have not been copied.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final, final

from odradek.base.errors import StartRefused
from odradek.config.broker.own_settings import REMOTE_STORE_URL
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.topic.remote_rules import has_remote_storage
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage

log = logging.getLogger(__name__)

TOPICS_NAMED_MAX: Final = 5


def require_no_tiered_topics(image: MetadataImage) -> None:
    """Check that a broker without a remote store may start.

    Raises:
        StartRefused: a topic has `remote.storage.enable=true`.
    """
    if topics := _tiered_among(image.topics.by_name, image):
        raise StartRefused(
            f"tiered storage is not enabled on this broker, but these topics have remote.storage.enable=true: {topics}. "
            f"Start it with {REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name}=true and {REMOTE_STORE_URL.name}. "
            "To turn tiered storage off, first delete these topics or disable it for them"
        )


@final
class MissingStoreReporter:
    """A metadata subscriber that reports topics that become tiered while this broker has no store."""

    __slots__ = ()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if topics := _tiered_among(delta.configs.changed_topics, image):
            log.error(
                "tiered storage is not enabled on this broker: it cannot copy, expire or read remote segments until it restarts with it",
                extra={"topics": topics, "setting": REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name},
            )


def _tiered_among(names: Iterable[str], image: MetadataImage) -> str:
    """The first few tiered topics as text; empty if there is none."""
    topics = sorted(name for name in names if has_remote_storage(image.configs.of_topic(name)))
    more = f" and {len(topics) - TOPICS_NAMED_MAX} more" if len(topics) > TOPICS_NAMED_MAX else ""
    return ", ".join(topics[:TOPICS_NAMED_MAX]) + more
