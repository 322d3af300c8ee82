"""Encodes transaction state records, producing the same bytes as the generated `TransactionLogKey` and `TransactionLogValue` codecs.

The encoder is hand-written because each transaction writes three records. Compiled by mypyc; the module also runs interpreted.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i16, i32

from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.coordinator.record import CoordinatorRecord, name_of_record
from odradek.coordinator.transaction.transaction import Transaction, TransactionState
from odradek.wire.frame_writing import write_length, write_unsigned_varint

KEY_TYPE: Final[i16] = 0
# From this transaction version, records are flexible and include the previous and next producer id.
FLEXIBLE_SINCE_TRANSACTION_VERSION: Final = 1
# Tagged fields: number and size.
PREVIOUS_PRODUCER_ID_TAG: Final = b"\x00\x08"
NEXT_PRODUCER_ID_TAG: Final = b"\x01\x08"
CLIENT_VERSION_TAG: Final = b"\x02\x02"


@final
class TransactionRecord(CoordinatorRecord):
    """The new state of a transactional id. The cluster's transaction version determines the format."""

    __slots__ = ("_is_flexible", "transaction")

    def __init__(self, transaction: Transaction, transaction_version: int) -> None:
        super().__init__()
        self.transaction = transaction
        self._is_flexible = transaction_version >= FLEXIBLE_SINCE_TRANSACTION_VERSION

    def encoded_key(self) -> bytes:
        out = BytesWriter()
        write_i16_be(out, KEY_TYPE)
        write_name(out, name_of_record(self.transaction.transactional_id), False)
        return out.getvalue()

    def encoded_value(self) -> bytes | None:
        return encode_state(self.transaction, self._is_flexible)


def encode_state(transaction: Transaction, is_flexible: bool) -> bytes:
    """Encode the value in version 1 if `is_flexible`, otherwise in version 0."""
    out = BytesWriter()
    write_i16_be(out, i16(1 if is_flexible else 0))
    write_i64_be(out, transaction.producer_id)
    write_i16_be(out, i16(transaction.epoch))
    write_i32_be(out, i32(transaction.timeout_ms))
    out.append(int(transaction.state))
    write_partitions(out, transaction, is_flexible)
    write_i64_be(out, transaction.update_ms)
    write_i64_be(out, transaction.start_ms)
    if is_flexible:
        write_tags(out, transaction)
    return out.getvalue()


def write_partitions(out: BytesWriter, transaction: Transaction, is_flexible: bool) -> None:
    """Write the topics sorted by name, each with its partitions, or null in state Empty."""
    if transaction.state is TransactionState.EMPTY:
        write_length(out, -1, is_flexible)
        return
    by_topic: dict[str, list[int]] = {}
    for topic, index in sorted(transaction.partitions):
        by_topic.setdefault(topic, []).append(index)
    write_length(out, len(by_topic), is_flexible)
    for topic, indexes in by_topic.items():
        write_name(out, topic.encode(), is_flexible)
        write_length(out, len(indexes), is_flexible)
        for index in indexes:
            write_i32_be(out, i32(index))
        if is_flexible:
            out.append(0)


def write_name(out: BytesWriter, name: bytes, is_flexible: bool) -> None:
    if is_flexible:
        write_unsigned_varint(out, len(name) + 1)
    else:
        write_i16_be(out, i16(len(name)))
    out.write(name)


def write_tags(out: BytesWriter, transaction: Transaction) -> None:
    """Write the tagged fields that differ from their defaults, in tag order."""
    has_previous = transaction.previous_producer_id != NO_PRODUCER_ID
    has_next = transaction.next_producer_id != NO_PRODUCER_ID
    has_client_version = transaction.client_version != 0
    out.append(int(has_previous) + int(has_next) + int(has_client_version))
    if has_previous:
        out.write(PREVIOUS_PRODUCER_ID_TAG)
        write_i64_be(out, transaction.previous_producer_id)
    if has_next:
        out.write(NEXT_PRODUCER_ID_TAG)
        write_i64_be(out, transaction.next_producer_id)
    if has_client_version:
        out.write(CLIENT_VERSION_TAG)
        write_i16_be(out, i16(transaction.client_version))
