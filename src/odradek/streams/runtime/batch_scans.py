"""The checks of the runtime that read every record of a batch. mypyc compiles this module; it also runs interpreted."""

from __future__ import annotations

from typing import Any

from odradek.client import ConsumerRecord, partition_of_key
from odradek.streams.topology.key_partitioners import KeyPartitioner


def keys_fit(records: list[ConsumerRecord], suffix_bytes: int, partitioner: KeyPartitioner, count: int, partition: int) -> bool:
    """Whether the partitioner maps every key to this partition. `suffix_bytes` is the length of a key's window, which it ignores."""
    default: Any = partition_of_key
    is_default = partitioner is default
    # Other partitioners are interpreted, so it pays to call them once for each key.
    checked: set[bytes] = set()
    for record in records:
        key: bytes | None = record.key
        if key is None:
            continue
        if suffix_bytes:
            key = key[:-suffix_bytes]
        if is_default:
            if partition_of_key(key, count) != partition:
                return False
        elif key not in checked:
            if partitioner(key, count) != partition:
                return False
            checked.add(key)
    return True


def _size_of(record: Any) -> int:
    key: Any = record[2]
    value: Any = record[3]
    key_bytes = 0 if key is None else len(key)
    return key_bytes if value is None else key_bytes + len(value)


def size_bytes_of(output: list[Any]) -> int:
    """The size of the keys and values of output records."""
    size_bytes = 0
    for record in output:
        size_bytes += _size_of(record)
    return size_bytes


def end_within(output: list[Any], start: int, end_max: int, bytes_max: int) -> int:
    """Return the end of the output records from `start` on that fit into `bytes_max`. The first one always fits."""
    size_bytes = 0
    for index in range(start, end_max):
        size_bytes += _size_of(output[index])
        if size_bytes > bytes_max and index > start:
            return index
    return end_max


def with_largest_value(output: list[Any], largest: Any) -> Any:
    """Return the first output record whose value is the longest, or `largest` if none is longer than its value."""
    size_max = -1 if largest is None else len(largest[3] or b"")
    for record in output:
        value: Any = record[3]
        size = 0 if value is None else len(value)
        if size > size_max:
            size_max, largest = size, record
    return largest
