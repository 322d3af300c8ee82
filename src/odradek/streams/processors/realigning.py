"""The operators on both sides of the repartition topic of a realigned input (see `topology.realignment`).

A record travels unchanged in an envelope, with its topic, partition and offset. The envelope's timestamp is the highest one so far in
the record's partition. Sorting by it keeps the order of each partition, and merges the partitions as a task merges its inputs. The
receivers hold each envelope until the watermarks of all inputs have reached it.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Final, NamedTuple

from odradek.client import Header
from odradek.services.core.offset_values import value_name
from odradek.streams.context import TaskContext
from odradek.streams.errors import FatalError
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.row_versions import is_version, note_earlier_row
from odradek.streams.serdes.serde import InputUse, SerdeUse
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.realign_buffer import RealignBuffer
from odradek.streams.stores.record_context import decode_context, encode_context
from odradek.streams.topology.nodes import SourceNode

# The record's own timestamp, and the lengths of its key and value, which are -1 for null.
_HEAD: Final = struct.Struct(">qii")
# Of two records with the same time, a table's goes first.
_TABLE, _STREAM = b"\0", b"\1"
# The kinds of committed values that have the times up to which a buffer has held and delivered its records.
_HELD: Final = "held"
_DELIVERED: Final = "delivered"


@dataclass(frozen=True, slots=True)
class Origin:
    """The source whose children receive the records. One that reads the program's own repartition topic has no envelopes."""

    label: str
    source: SourceNode
    is_repartitioned: bool
    # The store with the versions of a table's rows.
    versions_name: str | None = None


class _Record(NamedTuple):
    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]


def send(node: NodeContext) -> Process:
    """The source has already deserialized the record, so it has handled a malformed one, and has extracted the timestamp."""
    context, forward, seal = node.context, node.forward, _sealer(node.context)

    def process(key: Any, value: Any) -> None:
        saved = context.save()
        envelope = seal()
        assert context.record is not None
        forward(context.record.key, envelope)
        context.load(saved)

    return process


def _sealer(context: TaskContext) -> Callable[[], bytes]:
    """The function returns the envelope of the record in process, and gives the context the envelope's timestamp."""
    name_of = cache(lambda topic: value_name("order", topic))

    def seal() -> bytes:
        record = context.record
        assert record is not None
        key, value = record.key, record.value
        head = _HEAD.pack(record.timestamp_ms, -1 if key is None else len(key), -1 if value is None else len(value))
        envelope = b"".join((encode_context(record, context.timestamp, record.headers), head, key or b"", value or b""))
        name = name_of(record.topic)
        context.timestamp = context.offset_metadata[name] = max(context.timestamp, context.offset_metadata.get(name, -1))
        context.headers = ()
        return envelope

    return seal


def _opener(origin: Origin, node: NodeContext) -> Callable[[bytes], None]:
    """The function passes the record of an envelope to the children, as its source would."""
    context, source, use = node.context, origin.source, SerdeUse if origin.is_repartitioned else InputUse

    @cache
    def decoders(topic: str) -> tuple[Callable[[bytes], Any], Callable[[bytes], Any]]:
        return source.key_serde.decoder(use(topic, True, context)), source.value_serde.decoder(use(topic, False, context))

    def deliver(envelope: bytes) -> None:
        (position, timestamp, headers), start = decode_context(envelope)
        assert position is not None
        record_ms, key_size, value_size = _HEAD.unpack_from(envelope, start)
        key_start = start + _HEAD.size
        value_start = key_start + max(key_size, 0)
        key = None if key_size < 0 else envelope[key_start:value_start]
        value = None if value_size < 0 else envelope[value_start:]
        saved, (decode_key, decode_value) = context.save(), decoders(position.topic)
        context.load((_Record(position.topic, position.partition, position.offset, record_ms, key, value, headers), timestamp, headers))
        # If the error handler skips one record, the others that are due must still be delivered.
        try:
            node.forward(None if key is None else decode_key(key), None if value is None else decode_value(value))
        except Exception as error:
            if not node.may_skip:
                raise
            node.handle(error)
        context.load(saved)

    return deliver


def receive(origin: Origin, node: NodeContext) -> Process:
    """For a preloaded input, whose records go before those of the other inputs."""
    deliver = _opener(origin, node)
    return _with_earlier_rows(origin, node, lambda key, envelope: deliver(envelope))


def _with_earlier_rows(origin: Origin, node: NodeContext, process_envelope: Process) -> Process:
    """A table's repartition topic starts with the versions of the rows that were processed before the realignment."""
    if origin.versions_name is None:
        return process_envelope
    versions: KeyValueStore[bytes, bytes] = node.store(origin.versions_name)

    def process(key: Any, value: Any) -> None:
        if is_version(value):
            note_earlier_row(versions, key, value)
        else:
            process_envelope(key, value)

    return process


def has_delivered(before: Mapping[str, int], current: Mapping[str, int]) -> bool:
    """Whether a task has delivered the records that it held at an earlier commit. The arguments are the values of its offset metadata."""
    held = {_DELIVERED + name.removeprefix(_HELD): time_ms for name, time_ms in before.items() if name.startswith(f"{_HELD}:")}
    return all(current.get(name, -1) >= time_ms for name, time_ms in held.items())


def receive_in_order(buffer_name: str, origin: Origin, node: NodeContext) -> Process:
    buffer: RealignBuffer = node.store(buffer_name)
    context, time, deliver, seal = node.context, node.time, _opener(origin, node), _sealer(node.context)
    own_name = (_TABLE if origin.source.is_table else _STREAM) + origin.label.encode()
    buffer.receivers[own_name] = deliver
    held_name, delivered_name = value_name(_HELD, buffer_name), value_name(_DELIVERED, buffer_name)

    def process(key: Any, value: Any) -> None:
        saved = context.save()
        envelope = seal() if origin.is_repartitioned else value
        now_ms = time.advance(context.timestamp)
        deliver_due()
        if context.timestamp <= now_ms:
            deliver(envelope)
        else:
            buffer.add(own_name, envelope, now_ms)
            context.offset_metadata[held_name] = max(context.timestamp, context.offset_metadata.get(held_name, -1))
        context.load(saved)

    def deliver_due() -> None:
        for name, envelope, _ in buffer.take_due(time.now):
            if name not in buffer.receivers:
                raise FatalError(f"the store {buffer_name} has records of the removed input {name[1:].decode()}; undo that edit")
            buffer.receivers[name](envelope)
            context.offset_metadata[delivered_name] = time.now

    time.on_advance = deliver_due
    time.seen = max(time.seen, buffer.newest_time())
    return _with_earlier_rows(origin, node, process)
