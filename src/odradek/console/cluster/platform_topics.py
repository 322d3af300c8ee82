"""The topics of a sample that the console's lists hide by default."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from odradek.health.sample import Sample
from odradek.toolkit.display.platform_topics import has_state_suffix, is_platform_topic

CACHED_NAMES_MAX: Final = 50_000


def platform_topics(sample: Sample) -> set[str]:
    topics = sample.cluster.topics
    internal = {name for name, topic in topics.items() if topic.is_internal}
    return internal | {name for name in filter(may_be_platform_topic, topics) if is_platform_topic(name, sample.groups)}


@lru_cache(maxsize=CACHED_NAMES_MAX)
def may_be_platform_topic(name: str) -> bool:
    """Whether it is one with some groups. Several pages test every name at each refresh."""
    return is_platform_topic(name, ()) or has_state_suffix(name)
