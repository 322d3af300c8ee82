"""Measures a message by its array entries, to tell whether handling it at once would hold up the other requests.

mypyc compiles this module, because every response of a general handler is measured.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.wire.structure import Structure

# Encoding this many array entries takes about a millisecond.
ENTRIES_PER_STEP_MAX: Final = 500
_SCALARS: Final = frozenset({"int", "bool", "float", "str", "bytes", "Uuid", "None"})
_nested_fields_by_type: Final[dict[object, list[str]]] = {}


def nested_fields(structure_type: Any) -> list[str]:
    """The fields that hold arrays or structures."""
    names = _nested_fields_by_type.get(structure_type)
    if names is None:
        annotations = structure_type.__init__.__annotations__
        names = [name for name, annotation in annotations.items() if not _SCALARS.issuperset(annotation.split(" | "))]
        _nested_fields_by_type[structure_type] = names
    return names


def count_entries(structure: object, count_max: int) -> int:
    """Count `structure` and its array entries at any depth. Counting stops once the result exceeds `count_max`.

    An array that is already encoded (`large_responses.EncodedArray`) does not count.
    """
    count = 1
    for name in nested_fields(type(structure)):
        value = getattr(structure, name)
        if isinstance(value, (list, tuple)):
            count += _count_elements(value, count_max - count)
        elif isinstance(value, Structure):
            count += count_entries(value, count_max - count)
    return count


def _count_elements(elements: list[object] | tuple[object, ...], count_max: int) -> int:
    length = len(elements)
    if length == 0 or length > count_max:
        return length
    first = elements[0]
    if not isinstance(first, Structure) or not nested_fields(type(first)):
        return length
    count = 0
    for element in elements:
        count += count_entries(element, count_max - count)
        if count > count_max:
            break
    return count


def is_large(structure: object) -> bool:
    return count_entries(structure, ENTRIES_PER_STEP_MAX) > ENTRIES_PER_STEP_MAX
