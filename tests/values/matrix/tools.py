"""Passes the records of a case through every reader and writer. Each `check_` method returns what it found and what was expected."""

import io
import json
from functools import cached_property

import pyarrow as pa
from pyarrow import parquet

from odradek.client import ConsumerRecord
from odradek.connect.converters.choice import converter_for
from odradek.iceberg.registered_values import RegisteredValues
from odradek.serde import AvroSerde, JsonSchemaSerde, ProtobufSerde
from odradek.serde.value_decoding import SchemaDecoder
from odradek.serde.writer import RecordWriter
from odradek.sql.engines.streaming.serdes import FormatSerde
from odradek.sql.errors import FormatError
from odradek.sql.language.formats.spec import format_spec
from odradek.streams.context import TaskContext
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import SerdeUse
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Form
from odradek.tables.log_position import LogPosition
from odradek.tables.record_columns import RAW_SCHEMA
from odradek.toolkit.display.record_json import json_line
from tests.values.matrix.generator import listed

CONVERTERS = {"AVRO": "avro.AvroConverter", "PROTOBUF": "protobuf.ProtobufConverter", "JSON_SR": "json.JsonSchemaConverter"}
SERDES = {"AVRO": AvroSerde, "PROTOBUF": ProtobufSerde, "JSON_SR": JsonSchemaSerde}
# A commit is slow, so only one case in this many gets an Iceberg table. The others write Iceberg's layout to Parquet.
CASES_PER_TABLE = 10


class Tools:
    def __init__(self, case, url, registry, formats, folder):
        self.case, self.url, self.registry, self.formats, self.folder = case, url, registry, formats, folder
        self.context = TaskContext("matrix", "", 0, lambda: 0)
        self.use = SerdeUse(case.topic, case.is_key, self.context)
        self.decoder, self.values, self._kept = SchemaDecoder(registry, print, is_expected=True), RegisteredValues(registry), {}

    def kept(self, key, make):
        if key not in self._kept:
            self._kept[key] = make()
        return self._kept[key]

    def check_consume(self, record):
        case = self.case
        key, value = (record.data, None) if case.is_key else (None, record.data)
        shown = json.loads(json_line(self.decoder.record(ConsumerRecord(case.topic, 0, 0, 0, key, value, record.headers))))[case.part]
        return json.loads(shown) if case.is_key and case.format == "JSON_SR" else shown, record.views["shown"]

    def check_produce(self, record):
        # Each writer uses the other framing, and receives the headers of the input.
        case, headers, in_header = self.case, list(record.headers), not record.has_id_in_header
        latest = self.registry.latest(f"{case.topic}-{case.part}")
        options = {"is_key": case.is_key, "message": case.message, "has_id_in_header": in_header}
        writer = self.kept(("produce", in_header), lambda: RecordWriter(self.registry, latest, case.topic, **options))
        return case.read(writer.write_text(json.dumps(record.views["shown"]).encode(), headers), headers), record.views["given"]

    def framing(self, record):
        return {f"{self.case.part}.schema.id.serializer": "prefix" if record.has_id_in_header else "header"}

    def converter(self, settings):
        prefix = f"{self.case.part}.converter"
        config = {f"{prefix}.{name}": text for name, text in {"schema.registry.url": self.url, **settings}.items()}
        config[prefix] = f"io.confluent.connect.{CONVERTERS[self.case.format]}"
        return self.kept(tuple(settings.items()), lambda: converter_for(self.case.part, config, {}))

    def check_connect_reads(self, record):
        value, schema = self.converter({}).read(self.case.topic, record.data, record.headers)
        return (value, schema is None), (record.views["connect"], "schemaless" in record.effects)

    def check_connect_writes(self, record):
        if "schemaless" in record.effects:
            return None
        case, headers = self.case, list(record.headers)
        # The oracle needs a class for Protobuf, so Connect writes with the subject's schema instead of its own.
        topic, settings = (case.topic, {"use.latest.version": "true"}) if case.message else (f"{case.topic}-copy", {})
        value, schema = self.converter({}).read(case.topic, record.data, record.headers)
        data = self.converter(settings | self.framing(record)).write(topic, value, schema, headers)
        return case.read(data, headers, topic), record.views["from_connect"]

    def check_streams(self, record):
        settings = {"use.latest.version": True, **self.framing(record)}
        serde = self.kept(
            ("streams", record.has_id_in_header), lambda: RegistrySerde(SERDES[self.case.format](self.registry, settings=settings))
        )
        self.context.headers = record.headers
        value = serde.decoder(self.use)(record.data)
        data = serde.encoder(self.use)(value)
        return (value, self.case.read(data, self.context.headers)), (record.views["given"],) * 2

    @cached_property
    def sql(self):
        case = self.case
        spec = format_spec(case.format, {"fullSchemaName": case.message} if case.message else {})
        columns, spec = self.formats.infer(spec, case.topic, case.is_key)
        write = self.formats.writer(spec, columns, case.topic, case.is_key, use_latest=True)
        return None if spec.unwrap else [one.name for one in columns], FormatSerde(self.formats, spec, columns).decoder(self.use), write

    def check_sql_reads(self, record):
        (names, read, _), self.context.headers = self.sql, record.headers
        expected = "out of range" if "sql-unsigned" in record.effects else record.views["sql"]
        try:
            row = read(record.data)
        except FormatError as error:
            return "out of range" if "out of range for BIGINT" in str(error) else str(error), expected
        return row[0] if names is None else dict(zip(names, row, strict=True)), expected

    def check_sql_writes(self, record):
        if "sql-unsigned" in record.effects:
            return None
        (names, _, write), value = self.sql, record.views["sql"]
        return self.case.read(write([value] if names is None else [value[name] for name in names]), []), record.views["from_sql"]

    @cached_property
    def raw(self):
        rows = [
            {"partition": 0, "offset": offset, self.case.part: one.data, "headers": [header._asdict() for header in one.headers]}
            for offset, one in enumerate(self.case.records)
        ]
        return pa.Table.from_pylist(rows, RAW_SCHEMA)

    def offset(self, record):
        return next(offset for offset, one in enumerate(self.case.records) if one is record)

    def check_text_columns(self, record):
        if self.case.is_key:
            return None
        rows = self.kept("text", lambda: self.values.as_json(self.case.topic, self.raw))
        return json.loads(rows["value"][self.offset(record)].as_py()), record.views["text"]

    def stored(self, is_iceberg):
        topic = self.case.topic
        layout = self.values.layout(topic, [self.raw], keys=Form.SCHEMA, values=Form.SCHEMA, is_iceberg=is_iceberg)
        if not is_iceberg or self.case.seed % CASES_PER_TABLE:
            parquet.write_table(self.values.arranged(topic, layout, self.raw), file := io.BytesIO())
            return parquet.ParquetFile(file).read()
        table = IcebergTable(catalog_properties(str(self.folder), "", {}), "kafka", topic, "id")
        for start in (0, 2):
            positions = table.positions()
            rows = self.values.arranged(topic, table.layout or layout, self.raw.slice(start, 2), may_grow=True)
            table.append(rows, positions, {0: LogPosition(start + 2)})
        return table.table.scan().to_arrow().sort_by("offset")

    def check_parquet(self, record, view="parquet"):
        rows, part = self.kept(view, lambda: self.stored(view == "iceberg")), self.case.part
        is_misfit = repr(record.views[view]) != repr(record.views["parquet"])
        expected = record.views[view]
        if view == "iceberg" and self.case.seed % CASES_PER_TABLE == 0:
            expected = listed("iceberg-null-list", _with_empty_lists(expected, rows[part].type))
        found = [_cell(rows[name][self.offset(record)]) for name in (part, f"{part}_bytes")]
        return found, [expected, record.data if is_misfit else None]

    def check_iceberg(self, record):
        return self.check_parquet(record, "iceberg")


def _with_empty_lists(value, kind):
    if isinstance(value, dict):
        return {key: _with_empty_lists(one, kind.item_type if pa.types.is_map(kind) else kind[key].type) for key, one in value.items()}
    if (pa.types.is_list(kind) or pa.types.is_large_list(kind)) and (value is not None or pa.types.is_struct(kind.value_type)):
        return [_with_empty_lists(one, kind.value_type) for one in value or ()]
    return {} if pa.types.is_map(kind) and pa.types.is_struct(kind.item_type) else value


def _cell(scalar):
    """Times are their kind and their nanoseconds, which `as_py` would lose."""
    kind = scalar.type
    if not scalar.is_valid:
        return None
    if pa.types.is_struct(kind):
        return {name: _cell(one) for name, one in scalar.items()}
    if pa.types.is_map(kind):
        return {_cell(one[0]): _cell(one[1]) for one in scalar.values}
    if pa.types.is_nested(kind):
        return list(map(_cell, scalar.values))
    if pa.types.is_time(kind) or pa.types.is_timestamp(kind):
        name = "time" if pa.types.is_time(kind) else "timestamp" if kind.tz else "local-timestamp"
        return name, scalar.value * {"us": 1_000, "ns": 1}[kind.unit]
    return scalar.as_py()
