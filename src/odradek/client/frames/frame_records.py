"""Splits a data frame into blocks of keys, values and timestamps. Only one block is converted at a time."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.client.frames.serializers import BatchSerializer
from odradek.client.serialization import RecordSerializer, Serializer, serializing
from odradek.records.record import Header

try:
    import pyarrow as pa
    import pyarrow.compute as pc

    from odradek.client.frames.json_rows import cell_texts, json_headers, json_rows, plain_column
    from odradek.client.frames.pandas_frames import table_of, without_pandas_types
except ImportError as error:
    raise ImportError(f"data frames need pyarrow: {install_command('tables')}") from error

BLOCK_ROWS_MAX: Final = 20_000
BLOCK_BYTES_MAX: Final = 8 << 20
_SIZE_SAMPLES: Final = 200


class Block(NamedTuple):
    values: list[Any]
    keys: list[Any] | None
    timestamps_ms: list[int | None] | None
    headers: list[list[Header]] | None

    @property
    def size_bytes(self) -> int:
        """An estimate from a sample of the values that are already serialized."""
        step = len(self.values) // _SIZE_SAMPLES + 1
        return step * sum(len(one) for one in self.values[::step] if isinstance(one, bytes))


def frame_blocks(
    topic: str,
    frame: Any,
    key: str | None,
    timestamp: str | None,
    serializer: BatchSerializer | RecordSerializer | Serializer | None,
    has_serializers: tuple[bool, bool],
    on_note: Callable[[str], None],
) -> Iterator[Block]:
    """Keys and values stay Python objects if the producer has a serializer for them. Raises Misuse."""
    serializes_keys, serializes_values = has_serializers
    if serializer is not None and serializes_values:
        raise Misuse("this producer has a value_serializer, so send_frame cannot take another serializer")
    serialize_row = None
    if serializer is not None and not isinstance(serializer, BatchSerializer):
        serialize_row = serializing(serializer, is_key=False, argument="serializer")
    reader = _reader(frame, on_note)
    names = reader.schema.names
    if not names or len(set(names)) < len(names):
        raise Misuse(f"the frame needs columns with distinct names, but has {names}")
    for name in (key, timestamp):
        if name is not None and name not in names:
            raise Misuse(f"the frame has no column {name!r}; its columns are {', '.join(names)}")
    for batch in plain_batches(reader, on_note):
        keys = None if key is None else batch[key].to_pylist(maps_as_pydicts="strict") if serializes_keys else cell_texts(batch[key])
        times = None if timestamp is None else timestamps_ms(batch[timestamp], timestamp)
        if isinstance(serializer, BatchSerializer):
            yield Block(serializer.serialize_batch(topic, batch), keys, times, None)
        elif serialize_row is not None:
            headers: list[list[Header]] = [[] for _ in range(len(batch))]
            pairs = zip(batch.to_pylist(maps_as_pydicts="strict"), headers, strict=True)
            yield Block([serialize_row(topic, row, own) for row, own in pairs], keys, times, headers if any(headers) else None)
        elif serializes_values:
            yield Block(batch.to_pylist(maps_as_pydicts="strict"), keys, times, None)
        else:
            shared = json_headers(batch.schema)
            yield Block(json_rows(batch), keys, times, [shared] * len(batch) if shared else None)


def _reader(frame: Any, on_note: Callable[[str], None]) -> pa.RecordBatchReader:
    if (polars := sys.modules.get("polars")) and isinstance(frame, polars.DataFrame):
        for name, kind in frame.schema.items():
            # Polars exports such a column as the objects' memory addresses.
            if kind == polars.Object:
                raise Misuse(f"the column {name!r} holds Python objects: convert it, for example with map_elements(str)")
    try:
        if hasattr(frame, "iloc") and hasattr(frame, "columns"):
            frame = table_of(frame, on_note)
        return pa.RecordBatchReader.from_stream(frame)
    except (TypeError, ValueError, pa.ArrowException) as error:
        raise Misuse(f"the {type(frame).__name__} cannot be read as an Arrow table, or a pandas or Polars frame: {error}") from error


def plain_batches(batches: Iterable[pa.RecordBatch], on_note: Callable[[str], None]) -> Iterator[pa.RecordBatch]:
    """Yield batches of a limited size that have only Arrow's own types."""
    noted: set[str] = set()
    for batch in batches:
        for name, column in zip(batch.schema.names, batch.columns, strict=True):
            if name not in noted and _has_own_order(column):
                noted.add(name)
                on_note(f"the categories of {name!r} lose their order, and will sort by their values; send their codes as well")
        yield from map(without_pandas_types, _bounded(batch))


def _has_own_order(column: pa.Array) -> bool:
    if not (pa.types.is_dictionary(column.type) and column.type.ordered) or isinstance(column.type.value_type, pa.ExtensionType):
        return False
    categories = plain_column(column.dictionary)
    return not categories.equals(categories.sort())


def _bounded(batch: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
    count = max(1, min(BLOCK_ROWS_MAX, BLOCK_BYTES_MAX * len(batch) // max(1, batch.nbytes)))
    return (batch.slice(start, count) for start in range(0, len(batch), count))


def timestamps_ms(column: pa.Array, name: str) -> list[int | None]:
    """A time without a zone is in UTC, and an integer counts milliseconds."""
    kind = column.type
    if not (pa.types.is_timestamp(kind) or pa.types.is_date(kind) or pa.types.is_integer(kind)):
        raise Misuse(f"the column {name!r} has the type {kind}; a record's timestamp needs a time, a date or milliseconds since 1970")
    numbers = (column if pa.types.is_integer(kind) else column.cast(pa.timestamp("ms"), safe=False)).cast(pa.int64())
    if (pc.min(numbers).as_py() or 0) < 0:
        raise Misuse(f"the column {name!r} has a time before 1970, which a record's timestamp cannot hold")
    if numbers.null_count:
        return list(numbers.to_pylist())
    return list(memoryview(numbers.buffers()[1].slice(8 * numbers.offset, 8 * len(numbers))).cast("q"))
