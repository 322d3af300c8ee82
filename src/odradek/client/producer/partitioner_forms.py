"""Distinguishes aiokafka's partitioners from ours. Both take three arguments, so the wrong call would hash the topic's name as the key."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.client.arguments import check_callback
from odradek.client.producer.placement import Partitioner
from odradek.client.signatures import signature_of


def as_partitioner(given: Callable[..., Any] | None) -> Partitioner | None:
    """Adapt a function of `(key, all_partitions, available)`, as aiokafka and kafka-python 2 call it. Raises Misuse for an unknown form."""
    check_callback("partitioner", given, "topic", "key", "partition_count")
    if given is None or not _takes_key_first(given):
        return given

    def partition(topic: str, key: bytes | None, count: int) -> int | None:
        partitions = list(range(count))
        chosen: int | None = given(key, partitions, partitions)
        return chosen

    return partition


def _takes_key_first(partitioner: Callable[..., Any]) -> bool:
    signature = signature_of(partitioner)
    names = [] if signature is None else list(signature.parameters)
    if len(names) < 3 or "topic" in names[0] or "key" in names[1]:
        return False
    return "key" in names[0] or names[0] == "k" or "partitions" in names[1] or "avail" in names[2]
