"""Converts or rejects arguments that are written as for kafka-python, aiokafka or confluent-kafka.

Without these checks, several such calls would succeed with a wrong result: a string is a collection of one-letter names, and
confluent-kafka's `TopicPartition` equals none of ours.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache
from numbers import Integral
from typing import Any, Final, TypeVar, cast

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.consumer.core.offsets import OffsetAndMetadata, as_offset
from odradek.client.signatures import signature_of

log = logging.getLogger("odradek.client")

Names = TypeVar("Names", bound=Iterable[str] | None)
# The offsets of the next records to read, or the last records that were processed.
Offsets = Mapping[TopicPartition, int | OffsetAndMetadata] | ConsumerRecord | Iterable[ConsumerRecord]

# As seconds, these are the years 2014 to 2096. As milliseconds, they are in January and February 1970.
_PROBABLY_SECONDS: Final = range(1_400_000_000, 4_000_000_000)
# confluent-kafka's OFFSET_STORED and OFFSET_INVALID, which both mean the committed offset.
_NO_START_OFFSETS: Final = (-1000, -1001)


def as_names(given: Names) -> Names:
    """Accept a single name in place of a collection of names."""
    return cast("Names", [given]) if isinstance(given, str) else given


def check_topic_names(names: Iterable[object], pattern_remedy: str) -> None:
    """Raise Misuse for a subscription that could never match a topic."""
    for name in names:
        if not isinstance(name, str):
            raise Misuse(f"`subscribe` takes topic names as str, not {name!r}")
        if name.startswith("^"):
            raise Misuse(f"{name!r} is not a topic name: {pattern_remedy}")


def as_partition(given: Any) -> TopicPartition:
    """Accept another library's `TopicPartition`, or a pair of topic and number. Raises Misuse for anything else."""
    if isinstance(given, TopicPartition):
        return given
    if isinstance(given, tuple) and len(given) == 2:
        topic, number = given
    else:
        topic, number = getattr(given, "topic", None), getattr(given, "partition", None)
    if not isinstance(topic, str) or not isinstance(number, Integral) or int(number) < 0:
        raise Misuse(f"{given!r} is not a partition: pass TopicPartition(topic, number)")
    return TopicPartition(topic, int(number))


def as_partitions(given: Iterable[Any]) -> Collection[TopicPartition]:
    """Like `as_partition` for each item. A single partition is accepted in place of a collection."""
    if isinstance(given, str) or _is_partition(given):
        return [as_partition(given)]
    items = given if isinstance(given, Collection) else list(given)
    if all(isinstance(item, TopicPartition) for item in items):
        return items
    return [as_partition(item) for item in items]


def _is_partition(given: object) -> bool:
    return hasattr(given, "topic") and hasattr(given, "partition")


def as_assignment(given: Iterable[Any]) -> dict[TopicPartition, OffsetAndMetadata | None]:
    """The partitions of `assign`, each with the start offset that confluent-kafka's `TopicPartition` may have."""
    assignment: dict[TopicPartition, OffsetAndMetadata | None] = {}
    items: Iterable[Any] = [given] if isinstance(given, str) or _is_partition(given) else given
    for item in items:
        if isinstance(item, str):
            raise Misuse(f"assign takes TopicPartition(topic, number), not {item!r}; `subscribe` takes names of topics")
        has_offset = hasattr(item, "offset") and item.offset not in _NO_START_OFFSETS
        assignment[as_partition(item)] = as_offset(item) if has_offset else None
    return assignment


def as_offsets(given: Offsets) -> dict[TopicPartition, OffsetAndMetadata]:
    """The offsets to commit. A record stands for the offset after it, and confluent-kafka's `TopicPartition` for its own offset."""
    if isinstance(given, Mapping):
        return {as_partition(partition): as_offset(offset) for partition, offset in given.items()}
    offsets: dict[TopicPartition, OffsetAndMetadata] = {}
    items: Iterable[Any] = given if isinstance(given, Iterable) and not _is_partition(given) else [given]
    for item in items:
        if isinstance(item, ConsumerRecord):
            offset = OffsetAndMetadata(item.offset + 1)
        elif _is_partition(item) and hasattr(item, "offset") and type(item).__name__ == "TopicPartition":
            offset = as_offset(item)
        else:
            raise Misuse(f"{type(item).__name__} has no offset to commit: pass a record, a list of records, or offsets by TopicPartition")
        partition = as_partition(item)
        if partition not in offsets or offsets[partition].offset < offset.offset:
            offsets[partition] = offset
    return offsets


def as_offset_numbers(given: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """The offsets of an admin call, which has no use for their metadata. Raises Misuse."""
    if not isinstance(given, Mapping) or not all(isinstance(offset, Integral) for offset in given.values()):
        raise Misuse("pass the offsets as a dictionary of numbers, such as {TopicPartition('orders', 0): 42}")
    return {as_partition(partition): offset for partition, offset in given.items()}


def check_timestamp(timestamp_ms: object) -> None:
    """Raise Misuse unless it is an integer. One that looks like seconds is valid, for example in a copy of a topic, so it is logged."""
    if type(timestamp_ms) is not int:
        if not isinstance(timestamp_ms, Integral):
            raise Misuse(f"timestamp_ms must be an int, not {type(timestamp_ms).__name__}: pass int(seconds_since_1970 * 1000)")
    elif timestamp_ms in _PROBABLY_SECONDS:
        _warn_of_seconds()


@cache
def _warn_of_seconds() -> None:
    log.warning("a timestamp_ms is in early 1970; multiply it by 1000 if it is in seconds")


@cache
def warn_of_negative_timeout() -> None:
    """In confluent-kafka, -1 means no limit. Here it is a deadline that has passed, like any other negative timeout."""
    log.warning("a poll with timeout_s=-1 does not wait; pass None to wait without a limit")


def check_callback(argument: str, callback: Callable[..., object] | None, *parameters: str) -> None:
    """Raise Misuse unless `callback` is None or can be called with these parameters."""
    if callback is None:
        return
    expected = f"{argument} must be a function of ({', '.join(parameters)})"
    if not callable(callback):
        raise Misuse(f"{expected}, not {type(callback).__name__}")
    # A decorator may supply some arguments of the function that it wraps.
    signature = signature_of(callback, follow_wrapped=False)
    if signature is None:
        return
    try:
        signature.bind(*parameters)
    except TypeError:
        raise Misuse(f"{expected}, but it takes ({', '.join(signature.parameters)})") from None


def check_rebalance_callbacks(**callbacks: Callable[..., object] | None) -> None:
    """confluent-kafka also passes the consumer, and the other libraries take a listener object."""
    for argument, callback in callbacks.items():
        check_callback(argument, callback, "partitions")
