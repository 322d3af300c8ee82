"""A range of levels of one feature, both ends included."""

from __future__ import annotations

from odradek.base.quick_tuple import NamedTuple


class VersionRange(NamedTuple):
    """The supported levels, from `minimum` to `maximum`."""

    minimum: int
    maximum: int

    def allows(self, level: int) -> bool:
        return self.minimum <= level <= self.maximum
