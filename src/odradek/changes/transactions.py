"""Debezium's transaction metadata, and what Odradek's sources add to it.

A topic is *unsettled* while a snapshot or a repair gives it rows that the database never had together. The source lists those topics in
the status of its transaction topic, and during a repair also in a header of each END record. A long list becomes ALL_TOPICS. A source's
catalog has no such limit, and shows a table's state before any record that depends on it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final
from zlib import crc32

ALL_TOPICS: Final = "*"
# This many fit in a status.
_LISTED_TOPICS_MAX: Final = 50


def transaction_id(written: str) -> str:
    """In PostgreSQL, each record has its own LSN after the id."""
    number = written.partition(":")[0]
    return number if number.isdecimal() else written


def collection_of(source: Mapping[str, Any]) -> str:
    """Return the name under which an END record counts the events with this `source`."""
    return f"{source.get('schema') or source.get('db')}.{source.get('table')}"


def unsettled_text(topics: Collection[str]) -> str:
    return ALL_TOPICS if len(topics) > _LISTED_TOPICS_MAX else " ".join(sorted(f"{crc32(topic.encode()):08x}" for topic in topics))


def is_unsettled(text: str, topics: Collection[str]) -> bool:
    """Whether a status or a header lists one of these topics."""
    return text == ALL_TOPICS or any(unsettled_text([topic]) in text for topic in topics)
