"""The topics of a sample that the console's lists hide by default."""

from __future__ import annotations

from odradek.health.sample import Sample
from odradek.toolkit.display.platform_topics import is_platform_topic


def platform_topics(sample: Sample) -> set[str]:
    return {name for name, topic in sample.cluster.topics.items() if topic.is_internal or is_platform_topic(name, sample.groups)}
