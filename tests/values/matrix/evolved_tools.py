"""Reads the records of two schema versions with every tool. Each `check_` method returns what it found and what was expected."""

import json
from base64 import b64encode
from datetime import datetime, timedelta
from decimal import Decimal

from odradek.serde import AvroSerde, ProtobufSerde
from odradek.sql.engines.adhoc.registered_columns import RegisteredColumns
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, ArrayType, Field, StructType
from odradek.streams.serdes.registry import RegistrySerde
from odradek.tables.layout import Form
from tests.values.matrix.evolution import message_value
from tests.values.matrix.generator import EPOCH, listed
from tests.values.matrix.tools import Tools


def mapped(value, leaf=lambda one: one, name=str, without=()):
    if isinstance(value, dict):
        return {name(key): mapped(one, leaf, name, without) for key, one in value.items() if not key.lower().startswith(without)}
    return [mapped(one, leaf, name, without) for one in value] if isinstance(value, list) else leaf(value)


def former_name(name):
    return name.removesuffix("_new")


def in_sql(value, kind):
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(microseconds=listed("sql-bigint", 1) if kind == BIGINT else 1_000)
    if isinstance(value, list):
        return [in_sql(one, kind.item) for one in value]
    if isinstance(value, dict) and isinstance(kind, StructType):
        return {name.upper(): in_sql(one, dict(kind.fields)[name.upper()]) for name, one in value.items()}
    return {key: in_sql(one, kind.value) for key, one in value.items()} if isinstance(value, dict) else value


def row_of(columns):
    return StructType(tuple(Field(one.name, one.type) for one in columns))


def with_timestamps(kind, value):
    """Declare TIMESTAMP wherever this value has a time."""
    if isinstance(value, datetime):
        return parse_type("TIMESTAMP")
    if value and isinstance(kind, StructType):
        return StructType(tuple(Field(name, with_timestamps(one, value[name.lower()])) for name, one in kind.fields))
    return ArrayType(with_timestamps(kind.item, value[0])) if value and isinstance(kind, ArrayType) else kind


def without_nulls(value):
    if isinstance(value, dict):
        return {key: without_nulls(one) for key, one in value.items() if one is not None}
    return list(map(without_nulls, value)) if isinstance(value, list) else value


class EvolvedTools:
    """`early` is a stream or table that was created before the second version."""

    def __init__(self, case, *arguments):
        self.case, self.tools = case, Tools(case, *arguments)
        spec = format_spec(case.format, {"fullSchemaName": case.message} if case.message else {})
        case.write()
        self.early_stream, early = self.tools.formats.infer(spec, case.topic, False), Tools(case, *arguments)
        self.early_table = early.values.layout(case.topic, [early.raw], keys=Form.AUTO, values=Form.SCHEMA, is_iceberg=True)
        case.write()
        self.stream = self.tools.formats.infer(spec, case.topic, False)

    def selected(self, record, columns, spec):
        row = self.tools.formats.reader(spec, columns, self.case.topic, False)(record.data, record.headers)
        return {column.name: one for column, one in zip(columns, row, strict=True)}

    def check_evolved_sql(self, record):
        return self.selected(record, *self.stream), in_sql(record.views["latest"], row_of(self.stream[0]))

    def check_evolved_sql_timestamps(self, record):
        row = with_timestamps(row_of(self.stream[0]), record.views["latest"])
        if row == row_of(self.stream[0]):
            return None
        return self.selected(record, [Column(*one) for one in row.fields], self.stream[1]), in_sql(record.views["latest"], row)

    def check_evolved_early_stream(self, record):
        found, row = self.selected, row_of(self.early_stream[0])
        if record is self.case.records[0]:
            return found(record, *self.early_stream), in_sql(record.views["own"], row)
        if self.case.changes_types:
            return None
        expected = mapped(record.views["own"], name=former_name, without="added")
        return mapped(found(record, *self.early_stream), without="removed"), in_sql(expected, row)

    def check_evolved_ad_hoc(self, record):
        (columns, spec), offset, misfits = self.stream, self.tools.offset(record), []
        options = {"is_key": False, "on_misfit": lambda _, reason: misfits.append(reason)}
        reader = RegisteredColumns(self.tools.formats, spec, columns, self.case.topic, range(len(columns)), **options)
        arrays = reader.decode(self.tools.raw.slice(offset, 1).to_batches()[0])
        found = {one.name: storage_of(one.type).values(array)[0] for one, array in zip(columns, arrays, strict=True)}
        return (misfits, found), ([], in_sql(record.views["latest"], row_of(columns)))

    def check_evolved_streams(self, record):
        case, tools = self.case, self.tools
        serde = (ProtobufSerde if case.message else AvroSerde)(tools.registry, settings={"use.latest.version": True})
        tools.context.headers = record.headers
        value = RegistrySerde(serde).decoder(tools.use)(record.data)
        return (message_value(value), record.views["latest"]) if case.message else (value, record.views["unrounded"])

    def check_evolved_connect(self, record):
        value, _ = self.tools.converter({"use.latest.version": "true"}).read(self.case.topic, record.data, record.headers)
        return value, record.views["latest"]

    def check_evolved_text_columns(self, record):
        def text(value):
            render = {bytes: lambda data: b64encode(data).decode(), datetime: datetime.isoformat, Decimal: str}.get(type(value))
            return render(value) if render else value

        found = json.loads(self.tools.values.as_json(self.case.topic, self.tools.raw)["value"][self.tools.offset(record)].as_py())
        return without_nulls(mapped(found, without=listed("removed-fields", "removed"))), without_nulls(
            mapped(record.views["latest"], text)
        )

    def stored(self, record, layout, **options):
        rows = self.tools.values.arranged(self.case.topic, layout, self.tools.raw.slice(self.tools.offset(record), 1), **options)
        value = mapped(rows["value"][0].as_py(maps_as_pydicts="strict"), without=listed("removed-fields", "removed"))
        return mapped(value, lambda one: one.replace(tzinfo=EPOCH.tzinfo) if isinstance(one, datetime) else one), rows["value_bytes"][
            0
        ].as_py()

    def check_evolved_export(self, record):
        layout = self.tools.values.layout(self.case.topic, [self.tools.raw], keys=Form.AUTO, values=Form.SCHEMA)
        return self.stored(record, layout), (record.views["latest"], None)

    def check_evolved_early_table(self, record):
        if self.case.changes_types or record is self.case.records[0]:
            return None
        # The fields of an added message keep their new names.
        (found, kept), expected = self.stored(record, self.early_table, may_grow=True), mapped(record.views["own"], name=former_name)
        return (mapped(found, without="added"), mapped(found, name=former_name), kept), (mapped(expected, without="added"), expected, None)
