"""Finalized features: the feature levels in effect for the whole cluster (KIP-584).

`metadata.version` differs from other features in two ways: it has no level 0, and it is written first because it determines the versions of
all other records. `kraft.version` is not stored here but in the Raft control records.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field

from odradek.base.quick_dataclass import dataclass
from odradek.metadata.feature_levels import METADATA_VERSION, METADATA_VERSION_MINIMUM
from odradek.protocol.internal_records.metadata import FeatureLevelRecord


@dataclass(frozen=True, slots=True)
class FeaturesImage:
    """`finalized` holds every feature above level 0 except `metadata.version`, which is None until the log sets it."""

    metadata_version: int | None = None
    finalized: Mapping[str, int] = field(default_factory=dict)

    def level(self, name: str) -> int:
        """The level of one feature; 0 when it was never raised."""
        if name == METADATA_VERSION:
            return self.metadata_version_or_minimum
        return self.finalized.get(name, 0)

    @property
    def metadata_version_or_minimum(self) -> int:
        """The level that determines record versions: the minimum until the log sets one."""
        return METADATA_VERSION_MINIMUM if self.metadata_version is None else self.metadata_version

    def levels(self) -> dict[str, int]:
        """All finalized levels, `metadata.version` among them."""
        levels = dict(self.finalized)
        if self.metadata_version is not None:
            levels[METADATA_VERSION] = self.metadata_version
        return levels

    def records(self) -> Iterator[FeatureLevelRecord]:
        """Yield the records that rebuild this image, `metadata.version` first."""
        if self.metadata_version is not None:
            yield FeatureLevelRecord(name=METADATA_VERSION, feature_level=self.metadata_version)
        for name, level in self.finalized.items():
            yield FeatureLevelRecord(name=name, feature_level=level)


NO_FEATURES = FeaturesImage()


class FeaturesDelta:
    """Changes to a `FeaturesImage`."""

    __slots__ = ("_finalized", "_metadata_version", "before")

    def __init__(self, before: FeaturesImage) -> None:
        self.before = before
        self._metadata_version = before.metadata_version
        self._finalized: dict[str, int] | None = None

    def replay_feature_level(self, record: FeatureLevelRecord) -> None:
        if record.name == METADATA_VERSION:
            self._metadata_version = record.feature_level
            return
        if self._finalized is None:
            self._finalized = dict(self.before.finalized)
        if record.feature_level == 0:
            self._finalized.pop(record.name, None)
        else:
            self._finalized[record.name] = record.feature_level

    def apply(self) -> FeaturesImage:
        """Return the new image, or the same object if nothing changed."""
        if self._finalized is None and self._metadata_version == self.before.metadata_version:
            return self.before
        finalized = self.before.finalized if self._finalized is None else dict(self._finalized)
        return FeaturesImage(self._metadata_version, finalized)
