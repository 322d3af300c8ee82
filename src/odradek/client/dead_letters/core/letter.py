"""Reads the headers with which workers, connectors, Streams applications and share groups describe a dead letter.

Any writer of the topic can set these headers, so they are claims that a retry has to check.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from enum import StrEnum
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.client.processing.core.dead_letter import HEADER_PREFIX, TEXT_BYTES_MAX
from odradek.config.redaction import redacted_text
from odradek.records.record import Header, Record

STREAMS_PREFIX: Final = "__streams.errors."
SHARE_PREFIX: Final = "__dlq.errors."
NO_REASON: Final = "unknown; errors.deadletterqueue.context.headers.enable=true adds the reason to new records"
SHOWN_CHARACTERS_MAX: Final = 400
_PREFIXES: Final = (HEADER_PREFIX, STREAMS_PREFIX, SHARE_PREFIX)
_GROUP_MARKER: Final = "group:"
_NAME_CHARACTERS_MAX: Final = 1_000
_KIND_LENGTH: Final = 6
_DIGITS_MAX: Final = 18
# The parts of an error message that vary between records with the same cause: quoted text, objects, UUIDs and numbers.
_PARTICULARS: Final = re.compile(r"""b?'(?:[^'\\]|\\.)*'|b?"(?:[^"\\]|\\.)*"|\{.*\}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d+""")


class OwnerKind(StrEnum):
    GROUP = "group"
    CONNECTOR = "connector"
    SHARE_GROUP = "share-group"
    STREAMS = "streams"
    UNKNOWN = "unknown"


class Owner(NamedTuple):
    """What failed to process a record. The headers of Streams have no application id, so its name is empty."""

    kind: OwnerKind
    name: str = ""

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}" if self.name else str(self.kind)


UNKNOWN_OWNER: Final = Owner(OwnerKind.UNKNOWN)


class Origin(NamedTuple):
    """The position of the record that failed."""

    topic: str
    partition: int
    offset: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}@{self.offset}"


class DeadLetter(NamedTuple):
    """A record of a DLQ topic. `reason` is the exception's class and message."""

    partition: TopicPartition
    record: Record
    owner: Owner
    origin: Origin | None
    stage: str | None
    error_class: str
    reason: str

    @property
    def id(self) -> str:
        return f"{self.partition.partition}:{self.record.offset}"

    @property
    def kind(self) -> str:
        return error_kind(self.stage, self.reason)

    @property
    def error(self) -> str:
        """The reason for display: short, and without the passwords of URLs."""
        return redacted_text(self.reason[:TEXT_BYTES_MAX])[:SHOWN_CHARACTERS_MAX]

    @property
    def size(self) -> int:
        record = self.record
        return len(record.key or b"") + len(record.value or b"") + sum(len(header.value or b"") for header in record.headers)

    @property
    def original_headers(self) -> list[Header]:
        prefix = SHARE_PREFIX if self.owner.kind is OwnerKind.SHARE_GROUP else HEADER_PREFIX
        return [header for header in self.record.headers if not header.key.startswith(prefix)]


def dead_letter_of(partition: TopicPartition, record: Record) -> DeadLetter:
    """If the record failed several times, the last failure counts."""
    prefix = _last_prefix(record.headers)
    if prefix is None:
        return DeadLetter(partition, record, UNKNOWN_OWNER, None, None, "", NO_REASON)
    details = _Details(dict(record.headers), prefix)
    if prefix == HEADER_PREFIX:
        owner = _named_owner(details.text("connector.name"))
        error_class, message = details.text("exception.class.name"), details.text("exception.message")
    elif prefix == STREAMS_PREFIX:
        owner = Owner(OwnerKind.STREAMS)
        error_class, message = details.text("exception"), details.text("message")
    else:
        owner = Owner(OwnerKind.SHARE_GROUP, details.text("group"))
        error_class, message = "", details.text("message")
    if len(owner.name) > _NAME_CHARACTERS_MAX:
        owner = UNKNOWN_OWNER
    error_class = error_class.rpartition(".")[2]
    reason = f"{error_class}: {message}" if error_class else message or NO_REASON
    return DeadLetter(partition, record, owner, _origin(details), details.text("stage") or None, error_class, reason)


def error_kind(stage: str | None, reason: str) -> str:
    """A short hash that is the same for all dead letters with the same cause."""
    return _hash(f"{stage} {_PARTICULARS.sub('…', reason[:TEXT_BYTES_MAX])}"[:TEXT_BYTES_MAX])


@lru_cache(maxsize=256)
def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:_KIND_LENGTH]


class _Details(NamedTuple):
    value_by_name: Mapping[str, bytes | None]
    prefix: str

    def text(self, name: str) -> str:
        return (self.value_by_name.get(self.prefix + name) or b"").decode(errors="replace")


def _last_prefix(headers: Sequence[Header]) -> str | None:
    for header in reversed(headers):
        for prefix in _PREFIXES:
            if header.key.startswith(prefix):
                return prefix
    return None


def _named_owner(name: str) -> Owner:
    if name.startswith(_GROUP_MARKER):
        return Owner(OwnerKind.GROUP, name.removeprefix(_GROUP_MARKER))
    return Owner(OwnerKind.CONNECTOR, name) if name else UNKNOWN_OWNER


def _origin(details: _Details) -> Origin | None:
    topic, partition, offset = details.text("topic"), details.text("partition"), details.text("offset")
    if not 0 < len(topic) <= _NAME_CHARACTERS_MAX or not _is_number(partition) or not _is_number(offset):
        return None
    return Origin(topic, int(partition), int(offset))


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX
