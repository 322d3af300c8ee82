"""The messages between a node and its cleaner process. They are pickled, because both run the same installation.

While working, the process periodically sends the number of bytes it has read or written as a plain integer, and continues if the reply is
True.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from odradek.storage.cleaner.cleaning import CleanerMemory
from odradek.storage.cleaner.plan import CleaningPlan
from odradek.storage.cleaner.statistics import CleaningStatistics


@dataclass(frozen=True, slots=True)
class ReadKeys:
    """Start a new cleaning."""

    plan: CleaningPlan
    memory: CleanerMemory
    secret: int


@dataclass(frozen=True, slots=True)
class CleanGroup:
    """Rewrite the segments with these base offsets."""

    base_offsets: Sequence[int]


@dataclass(frozen=True, slots=True)
class KeysRead:
    """The log will be clean up to `end_offset`, when these groups have been cleaned."""

    end_offset: int
    groups: Sequence[Sequence[int]]
    statistics: CleaningStatistics


@dataclass(frozen=True, slots=True)
class GroupCleaned:
    """`size` is the number of bytes of batches in the new segment."""

    size: int
    statistics: CleaningStatistics
