"""Keeps the versions of documents increasing, and IDs made of offsets unique, when a topic is recreated and its offsets restart at 0.

A version is an offset plus a multiple of `OFFSETS_PER_GENERATION`. The `_meta` of the index's mapping stores that multiple and the id of
each topic. It grows when an id changes. Tasks that race compute the same result. The worker's offset store counts the
recreations too, for a sink that may not read or change the mapping. That count is lost with the connector's name, so the IDs of a new
connector then end with the topic's id.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple, Protocol, runtime_checkable

from odradek.base.identifiers import TopicPartition, Uuid

OFFSETS_PER_GENERATION: Final = 1 << 48
_KEY: Final = "odradek"


@runtime_checkable
class TopicIds(Protocol):
    """The context of a running task or of a DLQ retry."""

    def topic_id(self, partition: TopicPartition) -> Uuid: ...

    async def recreation_count(self, topic: str, topic_id: Uuid) -> int: ...


class Generation(NamedTuple):
    """`unstored_topic_id` is set if the mapping lacks the topic's id, so that `number` cannot distinguish it from a former topic."""

    number: int = 0
    unstored_topic_id: Uuid | None = None

    @property
    def version_base(self) -> int:
        return self.number * OFFSETS_PER_GENERATION

    @property
    def id_suffix(self) -> str:
        if self.unstored_topic_id is not None:
            return f"+{self.unstored_topic_id.hex()}"
        return f"+{self.number}" if self.number else ""


def mappings_in(content: bytes) -> list[dict[str, Any]]:
    """The mapping of each index in a response to `GET /NAME/_mapping`. An alias can have several."""
    try:
        return [index["mappings"] for index in json.loads(content).values()]
    except ValueError, TypeError, KeyError, AttributeError:
        return []


def generation_of(meta: Mapping[str, Any]) -> int:
    return int(meta.get(_KEY, {}).get("generation", 0))


def has_other_topic_id(meta: Mapping[str, Any], topic: str, topic_id: Uuid) -> bool:
    return bool(meta.get(_KEY, {}).get("topics", {}).get(topic, topic_id.hex()) != topic_id.hex())


def with_topic(meta: Mapping[str, Any], topic: str, topic_id: Uuid) -> dict[str, Any]:
    """The `_meta` for records of this topic. Entries of other programs stay."""
    topics = meta.get(_KEY, {}).get("topics", {})
    is_recreated = has_other_topic_id(meta, topic, topic_id)
    return {**meta, _KEY: {"generation": generation_of(meta) + is_recreated, "topics": {**topics, topic: topic_id.hex()}}}
