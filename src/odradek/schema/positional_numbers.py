"""Recognizes the Protobuf messages of a converter, which numbers a table's columns by position, so that a new column shifts the others."""

from __future__ import annotations

from collections.abc import Mapping


def is_shifted(old_numbers: Mapping[str, int], new_numbers: Mapping[str, int]) -> bool:
    """Whether both versions are numbered from 1 without a gap, and fields have moved but kept their order. Readers then match by name."""
    if not _is_positional(old_numbers) or not _is_positional(new_numbers):
        return False
    common_names = [name for name in old_numbers if name in new_numbers]
    has_moved = any(old_numbers[name] != new_numbers[name] for name in common_names)
    return has_moved and sorted(common_names, key=old_numbers.__getitem__) == sorted(common_names, key=new_numbers.__getitem__)


def _is_positional(numbers: Mapping[str, int]) -> bool:
    return bool(numbers) and max(numbers.values()) == len(numbers)
