"""A topic that no statement has declared. Its columns come from the schema registry or from a sample of its records.

Only the columns that a query uses are decoded. A record that does not fit them is a *misfit*. The scan omits it if `omissions` allows that.
Otherwise the standard dialect fails, and ksqlDB's has NULL and a warning.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Final, NamedTuple, final

import pyarrow as pa

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.serde.frame import find_frame
from odradek.sql.engines.adhoc.cached_scan import CachedScan, Decoding
from odradek.sql.engines.adhoc.conditions import Bounds, Span
from odradek.sql.engines.adhoc.json_topic import JsonTopic, json_objects
from odradek.sql.engines.adhoc.omissions import Omissions
from odradek.sql.engines.adhoc.raw_records import byte_strings, consumer_records, raw_batch, raw_batches_within
from odradek.sql.engines.adhoc.registered_columns import RegisteredColumns
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.schema_lookups import SchemaLookups, fingerprint
from odradek.sql.engines.adhoc.skipped_records import SkippedRecord
from odradek.sql.engines.adhoc.sources import ColumnBatch, Scan
from odradek.sql.engines.adhoc.topics import Topics, offset_count
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.names import unique_names
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.skips import SkipDecisions, Skips, SkipSubject
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registered_formats import FORMAT_NAMES, AnonymousSchema, subject_of
from odradek.sql.language.formats.spec import FormatSpec, format_spec
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT, BYTES, HEADERS_TYPE, INTEGER, STRING, Row
from odradek.values.decimal_header import DECIMALS_HEADER, parse_headers
from odradek.values.inference import integer_format

Decoder = Callable[[pa.RecordBatch], list[pa.Array]]

_METADATA: Final[dict[Column, Decoder]] = {
    Column("ROWTIME", BIGINT): lambda records: [records["timestamp"].cast(pa.int64())],
    Column("ROWPARTITION", INTEGER): lambda records: [records["partition"].cast(pa.int64())],
    Column("ROWOFFSET", BIGINT): lambda records: [records["offset"]],
    Column("ROWHEADERS", HEADERS_TYPE): lambda records: [records["headers"].view(storage_of(HEADERS_TYPE).arrow)],
}
_RESERVED: Final = (*(column.name for column in _METADATA), "ROWVALUE")
_MISFIT_HINT: Final = "ROWVALUE has each record's value as it is, and CREATE STREAM declares the types."


class _Part(NamedTuple):
    """The columns that keys or values provide. `decoder` takes the indexes of those to decode."""

    format: str
    columns: Sequence[Column]
    decoder: Callable[[Sequence[int]], Decoder]
    # How a declared stream would read the columns.
    spec: FormatSpec = FormatSpec("KAFKA")


class _Misfit(NamedTuple):
    number: int
    record: ConsumerRecord
    reason: str


@final
class TopicSource:
    is_declared = False

    def __init__(self, topic: str, topics: Topics, formats: Formats, run: Run, skips: Skips | None = None) -> None:
        self._topic = topic
        self._skips = skips or Skips()
        # By row number, the reasons that the decoders have reported for the current batch.
        self._misfits: dict[int, str] = {}
        self._topics = topics
        self._lookups = SchemaLookups(formats)
        self._formats = self._lookups.formats
        self._run = run
        sample = topics.sample(topic)
        keys = [record.key for record in sample if record.key is not None]
        values = [record.value for record in sample if record.value is not None]
        self._raw_key = self._raw("ROWKEY", keys)
        self._key = self._registered(sample, is_key=True) or self._numeric_key(keys) or self._raw_key
        self._raw_value = self._raw("ROWVALUE", values)
        self._has_keys = bool(keys)
        self._has_values = bool(values)
        self._value = self._registered(sample, is_key=False)
        self._json: JsonTopic | None = None
        # Whether a scan may change the columns.
        self.is_provisional = False
        if self._value is None and 2 * len(objects := json_objects(values, keeps_digits=formats.is_standard)) >= len(values):
            self.is_provisional = len(sample) < offset_count(topics.ranges(topic, Bounds())) or len(objects) < len(values)
            decimals = (header.value for record in sample for header in record.headers if header.key == DECIMALS_HEADER)
            self._json = JsonTopic(
                topic,
                objects,
                self._values if self.is_provisional else None,
                _RESERVED,
                run,
                self._on_misfit,
                is_standard=formats.is_standard,
                decimal_headers=parse_headers(decimals) if formats.is_standard else (),
            )
        self.update_columns()

    def _values(self) -> Iterator[list[bytes | None]]:
        return self._topics.values(self._topics.ranges(self._topic, Bounds()))

    def search(self, name: str | None, used: Iterable[int]) -> bool:
        """Scan for a field with this name, or else for the true types of the used columns. Return whether columns changed."""
        if self._json is None:
            return False
        fields = dict(enumerate(self._json.fields, len(self._key.columns)))
        return self._json.search(name, [fields[index] for index in used if index in fields])

    def use_binary_key(self) -> bool:
        """Make a numeric ROWKEY a BYTES column, for a query that decodes it itself. Return whether it has changed."""
        if is_numeric := self._key.format == "KAFKA":
            self._key = self._raw_key
        return is_numeric

    def update_columns(self) -> None:
        if self._json is not None and self._json.fields:
            self._value = _Part(
                "JSON",
                [
                    Column(
                        field.name,
                        field.shape.type,
                        label=field.key if self._formats.is_standard and field.name.upper() == field.key.upper() else None,
                    )
                    for field in self._json.fields
                ],
                self._json.decoder,
                FormatSpec("JSON"),
            )
        value_columns = () if self._value is None else self._value.columns
        names = unique_names([*_RESERVED, *(column.name for column in (*value_columns, *self._key.columns))])[len(_RESERVED) :]
        names = names[len(value_columns) :] + names[: len(value_columns)]
        decoded = [
            column if name == column.name else replace(column, name=name, label=None)
            for column, name in zip((*self._key.columns, *value_columns), names, strict=True)
        ]
        self.columns = (*decoded, *self._raw_value.columns, *_METADATA)
        unused_keys = [] if self._has_keys else names[: len(self._key.columns)]
        self.hidden = frozenset([*(column.name for column in _METADATA), *unused_keys, *["ROWVALUE"] * (self._value is not None)])

    def as_stream(self) -> Source:
        """Return a stream with the columns that `*` selects now."""
        if self._value is None and not self._has_values:
            message = f"The columns of the topic {self._topic} are unknown, because it has neither records nor a registered schema."
            raise SqlError(message, hint="Produce a record first, or declare the columns with CREATE STREAM.")
        value = self._value or self._raw_value
        keys = [replace(one, part="key") for one in self.columns[: len(self._key.columns)] if self._has_keys]
        schema = Schema((*keys, *value.columns, Column("ROWHEADERS", HEADERS_TYPE, "headers")))
        return Source(self._topic, "STREAM", schema, self._topic, self._key.spec, value.spec)

    def scan(self, used: Sequence[int], bounds: Bounds) -> Scan:
        ranges = self._topics.ranges(self._topic, bounds)
        label = f"scan topic {self._topic} as {(self._value or self._raw_value).format}: {self._topics.describe(self._topic, ranges)}"
        return Scan(label, CachedScan(self._topics, ranges, bounds.timestamps, self._decoding(used, bounds), self._run).batches)

    def skipped_records(self, bounds: Bounds) -> Iterator[list[SkippedRecord]]:
        """Yield the misfits of the columns that `*` selects."""
        ranges, omissions = self._topics.ranges(self._topic, bounds), self._omissions(bounds)
        decoders = self._decoders([index for index, column in enumerate(self.columns) if column.name not in self.hidden])
        self._run.offsets_total += offset_count(ranges)
        for read in self._topics.fetches(ranges):
            for records in raw_batches_within(read, bounds.timestamps):
                _, misfits = self._decode(decoders, records)
                yield [SkippedRecord(record, reason, omissions.is_accepted(record)) for _, record, reason in misfits]

    def _omissions(self, bounds: Bounds) -> Omissions:
        subject, topic_id = SkipSubject("TOPIC", self._topic, self._topic), self._topics.short_id(self._topic)
        return Omissions(SkipDecisions(subject, self._skips, topic_id), self._run, bounds, self.columns, self._open_part)

    def _open_part(self, names: Sequence[str]) -> Callable[[ConsumerRecord], Row | None]:
        used = [index for index, column in enumerate(self.columns) if column.name in names]
        decoders, columns = self._decoders(used), [self.columns[index] for index in used]

        def read(record: ConsumerRecord) -> Row | None:
            arrays, misfits = self._decode(decoders, raw_batch([record]))
            values = {column.name: storage_of(column.type).values(array)[0] for column, array in zip(columns, arrays, strict=True)}
            return None if misfits else tuple([values[name] for name in names])

        return read

    def _decode(self, decoders: Sequence[Decoder], records: pa.RecordBatch) -> tuple[list[pa.Array], list[_Misfit]]:
        self._misfits.clear()
        arrays = [array for decode in decoders for array in decode(records)]
        numbers = sorted(self._misfits)
        found = consumer_records(self._topic, records.take(numbers)) if numbers else []
        return arrays, [_Misfit(number, record, self._misfits[number]) for number, record in zip(numbers, found, strict=True)]

    def _decode_records(
        self, decoders: Sequence[Decoder], omissions: Omissions, read: ReadBatches, timestamps: Span
    ) -> Iterator[ColumnBatch]:
        what = f"Records of {self._topic} that do not fit the inferred schema and have NULL instead"
        for records in raw_batches_within(read, timestamps):
            arrays, misfits = self._decode(decoders, records)
            omitted = set()
            for number, record, reason in misfits:
                if omissions.allows(record):
                    omitted.add(number)
                else:
                    omissions.report(record, what, reason, _MISFIT_HINT)
            if omitted:
                is_kept = pa.array([number not in omitted for number in range(len(records))])
                arrays = [array.filter(is_kept) for array in arrays]
            yield ColumnBatch(len(records) - len(omitted), arrays)

    def _used_parts(self, used: Sequence[int]) -> Iterator[tuple[_Part, list[int]]]:
        """Yield the parts that have some of these columns, each with its own indexes of them."""
        start = 0
        for part in filter(None, (self._key, self._value, self._raw_value)):
            if indexes := [index - start for index in used if start <= index < start + len(part.columns)]:
                yield part, indexes
            start += len(part.columns)

    def _used_metadata(self, used: Sequence[int]) -> list[Column]:
        return [self.columns[index] for index in used if index >= len(self.columns) - len(_METADATA)]

    def _decoders(self, used: Sequence[int]) -> list[Decoder]:
        of_parts = [part.decoder(indexes) for part, indexes in self._used_parts(used)]
        return of_parts + [_METADATA[column] for column in self._used_metadata(used)]

    def _decoding(self, used: Sequence[int], bounds: Bounds) -> Decoding:
        definitions: list[Hashable] = []
        marker: Hashable = "records"
        for part, indexes in self._used_parts(used):
            if self._json is not None and part is self._value:
                definitions += self._json.definitions(indexes)
                if len(indexes) == len(part.columns):
                    # Such a scan also checks that the records have no other fields.
                    marker = fingerprint([field.key for field in self._json.fields])
            else:
                whole = fingerprint(
                    part is self._key, part.format, part.spec, part.columns, self._formats.truncates, self._formats.keeps_json
                )
                definitions += [(whole, index) for index in indexes]
        definitions += [column.name for column in self._used_metadata(used)]
        decode = partial(self._decode_records, self._decoders(used), self._omissions(bounds))
        return Decoding(decode=decode, columns=definitions, marker=marker, lookups=self._lookups)

    def _on_misfit(self, number: int, reason: str) -> None:
        self._misfits.setdefault(number, reason)

    def _registered(self, sample: Sequence[ConsumerRecord], *, is_key: bool) -> _Part | None:
        """Use the topic's subject, or else the newest schema id in the sample, if the records are in the registry's wire format."""
        registry = self._formats.registry
        frames = [find_frame(data, one.headers, is_key=is_key) for one in sample if (data := one.key if is_key else one.value) is not None]
        ids = [frame.schema_id for frame in frames if frame is not None]
        if 2 * len(ids) < len(frames):
            return None
        if registry is None:
            # A query without `*` names all columns that it needs.
            if not is_key and any(ids) and (self._run.has_star or not self._run.rejects_faults):
                self._run.report_fault(
                    f"The values of {self._topic} seem to have schema ids, but are not decoded: no schema registry is configured. "
                    "Set the server's ksql.schema.registry.url, or select the columns by name."
                )
            return None
        latest = registry.latest(subject_of(self._topic, is_key))
        # GUIDs have no order, so the last one counts.
        newest = max(reversed(ids), key=lambda one: one if isinstance(one, int) else 0, default=0)
        # A key that is an 8-byte number starts with zeros too, so only a subject identifies keys.
        is_usable = not is_key and (not isinstance(newest, int) or 0 < newest < 2**31)
        schema = latest.schema if latest is not None else registry.schema(newest) if is_usable else None
        if schema is None:
            return None
        spec = format_spec(FORMAT_NAMES[schema.schema_type], is_key=is_key)
        try:
            columns, spec = self._formats.infer(spec, self._topic, is_key, None if latest else schema)
        except AnonymousSchema:
            columns, spec = self._formats.infer(replace(spec, unwrap=True), self._topic, is_key, None if latest else schema)
        if latest is None:
            spec = replace(spec, reader_id=newest if isinstance(newest, int) else None)
        reader = partial(RegisteredColumns, self._formats, spec, columns, self._topic, is_key=is_key, on_misfit=self._on_misfit)
        return _Part(spec.name, columns, lambda indexes: reader(indexes).decode, spec)

    def _numeric_key(self, sample: Sequence[bytes]) -> _Part | None:
        if (name := integer_format(sample)) is None:
            return None
        column, size = Column("ROWKEY", BIGINT if name == "long" else INTEGER), len(sample[0])

        def number(row: int, data: bytes | None) -> int | None:
            if data is not None and len(data) != size:
                self._on_misfit(row, f"ROWKEY has {len(data)} bytes, but a Java {name} has {size}")
                return None
            return None if data is None else int.from_bytes(data, signed=True)

        storage = storage_of(column.type)
        return _Part("KAFKA", [column], lambda _: lambda records: [storage.array(list(map(number, count(), byte_strings(records["key"]))))])

    def _raw(self, name: str, sample: Sequence[bytes]) -> _Part:
        """Return one column with the whole key or value, as a STRING if most of the sample is text."""
        part = "key" if name == "ROWKEY" else "value"
        if 2 * sum(map(_is_text, sample)) < len(sample):
            return _Part("bytes", [Column(name, BYTES)], lambda _: lambda records: [records[part]])

        def text(row: int, data: bytes | None) -> str | None:
            try:
                return None if data is None else data.decode()
            except UnicodeDecodeError:
                self._on_misfit(row, f"{name} is not valid UTF-8")
                return None

        def decode(records: pa.RecordBatch) -> list[pa.Array]:
            try:
                return [records[part].cast(pa.string())]
            except pa.ArrowInvalid:
                return [pa.array(map(text, count(), byte_strings(records[part])), pa.string())]

        return _Part("text", [Column(name, STRING)], lambda _: decode)


def _is_text(data: bytes) -> bool:
    try:
        return "\0" not in data.decode()
    except UnicodeDecodeError:
        return False
