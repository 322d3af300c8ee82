"""Records of the coordinators' internal topics (`CoordinatorRecordSerde.java`).

A key is an int16 record type followed by the key's fields in version 0. A value is an int16 version followed by its fields. A record
without a value is a tombstone. Unknown record types are skipped during loading, so that a downgrade to this release works.

The most frequent records have dedicated classes that hold the state directly (`CommitRecord`, `TransactionRecord`). All other records, and
every record read from a log, are `MessageRecord`s. Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from struct import Struct
from typing import Final, final

from odradek.base.errors import CorruptRecords, Misuse, ProtocolViolation
from odradek.protocol.message import Message
from odradek.records.plain_batch import PlainBatch

_NUMBER: Final = Struct(">h")
KEY_VERSION: Final = 0
NAME_SIZE_MAX: Final = 0x7FFF


class CoordinatorRecord(ABC):
    """A coordinator record. If `is_applied`, the shard already has this state, so the record is written but not replayed."""

    __slots__ = ("is_applied",)

    def __init__(self, *, is_applied: bool = False) -> None:
        self.is_applied = is_applied

    @abstractmethod
    def encoded_key(self) -> bytes: ...

    @abstractmethod
    def encoded_value(self) -> bytes | None:
        """Return the encoded value, or None for a tombstone."""

    def add_to(self, batch: PlainBatch) -> None:
        batch.add(self.encoded_key(), self.encoded_value())


@final
class MessageRecord(CoordinatorRecord):
    """A record whose key and value are generated messages."""

    __slots__ = ("_encoded_value", "key", "value", "value_version")

    def __init__(self, key: Message, value: Message | None, value_version: int = 0, *, is_applied: bool = False) -> None:
        super().__init__(is_applied=is_applied)
        self.key = key
        self.value = value
        self.value_version = value_version
        self._encoded_value: bytes | None = None

    def encode_ahead(self) -> None:
        """Encode the value now, so that writing many large records together takes little time. The value must not change afterwards."""
        self._encoded_value = self.encoded_value()

    def encoded_key(self) -> bytes:
        out = bytearray(_NUMBER.pack(self.key.API_KEY))
        self.key.encode(out, KEY_VERSION)
        return bytes(out)

    def encoded_value(self) -> bytes | None:
        if self.value is None or self._encoded_value is not None:
            return self._encoded_value
        out = bytearray(_NUMBER.pack(self.value_version))
        self.value.encode(out, self.value_version)
        return bytes(out)


def name_of_record(name: str) -> bytes:
    """Encode a group id, topic name or transactional id for a key, where it follows an int16 length.

    Raises:
        Misuse: the name is too long.
    """
    encoded = name.encode()
    if len(encoded) > NAME_SIZE_MAX:
        raise Misuse(f"a name in a coordinator record has {len(encoded)} bytes; at most {NAME_SIZE_MAX} are allowed")
    return encoded


# The key and value classes by record type.
RecordTypes = Mapping[int, tuple[type[Message], type[Message]]]


def decode_record(types: RecordTypes, key: bytes | None, value: bytes | None) -> MessageRecord | None:
    """Decode a record. Return None if its type is unknown.

    Raises:
        CorruptRecords: the key is missing, the bytes are malformed, or a known type has an unknown version.
    """
    if key is None or len(key) < _NUMBER.size:
        raise CorruptRecords("a coordinator record has no key")
    (record_type,) = _NUMBER.unpack_from(key)
    known = types.get(record_type)
    if known is None:
        return None
    key_class, value_class = known
    try:
        decoded_key, _ = key_class.decode(key, _NUMBER.size, KEY_VERSION)
        if value is None:
            return MessageRecord(decoded_key, None)
        if len(value) < _NUMBER.size:
            raise CorruptRecords(f"a {value_class.NAME} has no version")
        (version,) = _NUMBER.unpack_from(value)
        decoded_value, _ = value_class.decode(value, _NUMBER.size, version)
    except ProtocolViolation as violation:
        raise CorruptRecords(f"a coordinator record cannot be read: {violation}") from violation
    return MessageRecord(decoded_key, decoded_value, version)
