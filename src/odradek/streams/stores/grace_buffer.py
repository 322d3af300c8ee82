"""The buffer in which a stream-table join holds stream records for its grace period (KIP-923)."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from odradek.streams.context import SavedContext
from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord
from odradek.streams.stores.backend import iterate
from odradek.streams.stores.record_context import decode_context, encode_context
from odradek.streams.stores.store import StateStore, StoreContext, StoreSpec

_PREFIX_AND_TIME = struct.Struct(">xq")
_SEQUENCE_MASK = 0x7FFFFFFF
# Java shares the value format with the suppression buffer. Here the prior and the old value are null, and the buffer time is 0.
_NO_PRIOR_VALUES = b"\xff" * 8
_BUFFER_TIME = bytes(8)
# Holds the last sequence number. It sorts after all entries.
_SEQUENCE = b"\xff"


@dataclass(kw_only=True, eq=False)
class GraceBufferSpec(StoreSpec):
    kind = "join-buffer"
    holds_results = True

    grace_ms: int

    def open(self, context: StoreContext) -> GraceBuffer:
        return GraceBuffer(self, context)


class GraceBuffer(StateStore):
    """Orders records by timestamp, key and arrival. The backend and the changelog use the same bytes."""

    def __init__(self, spec: GraceBufferSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context, self._backend, self._grace_ms = context, context.backend, spec.grace_ms
        keys, values = context.serde_use(is_key=True), context.serde_use(is_key=False)
        self._encode_key, self.decode_key = spec.key_serde.encoder(keys), spec.key_serde.decoder(keys)
        self._encode, self.decode_value = spec.value_serde.encoder(values), spec.value_serde.decoder(values)
        self._sequence = self._saved_sequence = int.from_bytes(self._backend.get(_SEQUENCE) or b"")
        # No entry is older than this.
        self._oldest = 0

    def newest_time(self) -> int:
        newest = self._backend.scan(b"", _SEQUENCE, 1, True)
        time: int = _PREFIX_AND_TIME.unpack_from(newest[0][0])[0] if newest else -1
        return time

    def add(self, key: Any, value: Any, time: int) -> bool:
        """Buffer the record in process. Returns False, without buffering it, if its grace period has already passed."""
        task = self._context.task
        timestamp = task.timestamp
        if timestamp < time - self._grace_ms:
            return False
        data = self._encode(value)
        self._sequence = (self._sequence + 1) & _SEQUENCE_MASK
        entry = _PREFIX_AND_TIME.pack(timestamp) + self._encode_key(key) + self._sequence.to_bytes(4)
        self._write(
            entry, encode_context(task.record, timestamp, task.headers) + _NO_PRIOR_VALUES + len(data).to_bytes(4) + data + _BUFFER_TIME
        )
        self._oldest = min(self._oldest, timestamp)
        return True

    def take_due(self, time: int) -> Iterator[tuple[bytes, bytes, SavedContext]]:
        """Delete the records whose grace period has passed, and iterate over their keys, values and contexts."""
        end = time - self._grace_ms + 1
        if self._oldest < end:
            for entry, stored in iterate(self._backend, _PREFIX_AND_TIME.pack(self._oldest), _PREFIX_AND_TIME.pack(min(end, TIME_MAX))):
                self._write(entry, None)
                saved, position = decode_context(stored)
                position += len(_NO_PRIOR_VALUES) + 4
                yield entry[9:-4], stored[position : position + int.from_bytes(stored[position - 4 : position])], saved
            self._oldest = end

    def _write(self, entry: bytes, stored: bytes | None) -> None:
        self._backend.put(entry, stored)
        self._context.log(entry, stored, self._context.task.now_ms())

    def restore(self, records: Iterable[RawRecord]) -> None:
        for record in records:
            if record.key is not None:
                self._backend.put(record.key, record.value)
                self._sequence = max(self._sequence, int.from_bytes(record.key[-4:]))
        self._oldest = 0
        self.flush()

    def flush(self) -> bool:
        if self._saved_sequence != self._sequence:
            self._backend.put(_SEQUENCE, self._sequence.to_bytes(4))
            self._saved_sequence = self._sequence
        return False
