"""Kafka's features as ApiVersions reports them: their ranges and their order.

Kafka keeps features in hash maps, so their order on the wire is arbitrary. It is reproduced here because tools print it, and because
identical bytes are the simplest proof of an identical response.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

# Clients below this ApiVersions version fail on a range that starts at 0, so such features are omitted (KAFKA-17492).
ZERO_MINIMUM_SINCE_VERSION = 4


@dataclass(frozen=True, slots=True)
class SupportedFeature:
    """The levels of one feature that this release can run at."""

    name: str
    level_min: int
    level_max: int


SUPPORTED_FEATURES = (
    SupportedFeature("group.version", 0, 1),
    SupportedFeature("kraft.version", 0, 1),
    SupportedFeature("metadata.version", 7, 33),
    SupportedFeature("share.version", 0, 2),
    SupportedFeature("streams.version", 0, 1),
    SupportedFeature("transaction.version", 0, 2),
    SupportedFeature("eligible.leader.replicas.version", 0, 1),
)

_FINALIZED_ORDER = (
    "group.version",
    "kraft.version",
    "share.version",
    "metadata.version",
    "streams.version",
    "transaction.version",
    "eligible.leader.replicas.version",
)


def supported_features(api_version: int) -> Iterable[SupportedFeature]:
    """The supported features that an ApiVersions response of this version may mention, in order."""
    is_all = api_version >= ZERO_MINIMUM_SINCE_VERSION
    return [feature for feature in SUPPORTED_FEATURES if is_all or feature.level_min > 0]


def finalized_levels(levels: Mapping[str, int]) -> list[tuple[str, int]]:
    """Return the finalized features and levels in wire order. Level 0 means not finalized and is omitted."""
    unknown = sorted(levels.keys() - set(_FINALIZED_ORDER))
    return [(name, levels[name]) for name in [*_FINALIZED_ORDER, *unknown] if levels.get(name, 0) != 0]
