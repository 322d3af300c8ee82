"""Encodes the values of records as the content of one object."""

from __future__ import annotations

import gzip
import io
import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.connect.converters.avro_schemas import avro_of, change_for_writing
from odradek.connect.converters.json_text import json_bytes, reject_long_decimals, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import struct_of
from odradek.connect.transforms.change_rows import ChangeRows

log = logging.getLogger("odradek.connect")


class ObjectFormat(NamedTuple):
    """`prepare` takes each record as it arrives, and `encode` takes prepared records of one schema. Both raise DataError."""

    suffix: str
    encode: Callable[[Sequence[ConnectRecord]], bytes]
    prepare: Callable[[ConnectRecord], ConnectRecord] = lambda record: record


def _lines(records: Sequence[ConnectRecord], separator: bytes = b"\n") -> bytes:
    return b"".join([one.value + separator for one in records])


def _separated(records: Sequence[ConnectRecord], separator: bytes) -> bytes:
    ambiguous = [one for one in records if separator in one.value] if separator or len(records) > 1 else []
    if ambiguous:
        fields = {"topic": ambiguous[0].original_topic, "offset": ambiguous[0].offset, "records": len(ambiguous)}
        log.warning(
            "archived values cannot be told apart by their separator",
            extra={**fields, "help": "a reader would split or merge them; choose another separator"},
        )
    return _lines(records, separator)


def _as_json(record: ConnectRecord) -> ConnectRecord:
    try:
        return record.with_value(json_bytes(record.value))
    except DataError:
        return record.with_value(json_bytes(with_quoted_floats(record.value)))


def _as_bytes(record: ConnectRecord) -> ConnectRecord:
    if isinstance(record.value, dict | list):
        return _as_json(record)
    try:
        return record if isinstance(record.value, bytes) else record.with_value(str(record.value).encode())
    except UnicodeEncodeError as error:
        raise DataError("a string has an unpaired surrogate, which UTF-8 cannot encode") from error


def _with_schema(record: ConnectRecord) -> ConnectRecord:
    if record.value_schema is None:
        raise DataError("an Avro file needs records with a schema; JsonFormat and ParquetFormat need none")
    return _without_long_decimals(record)


def _without_long_decimals(record: ConnectRecord) -> ConnectRecord:
    reject_long_decimals(record.value)
    return record


def _avro(records: Sequence[ConnectRecord]) -> bytes:
    try:
        import fastavro
    except ImportError as error:
        raise SettingError(f"format.class=AvroFormat needs fastavro: {install_command('serde')}") from error
    schema = records[0].value_schema
    assert schema is not None, "others were reported"
    change = change_for_writing(schema)
    out = io.BytesIO()
    fastavro.writer(out, fastavro.parse_schema(avro_of(schema)), [one.value if change is None else change(one.value) for one in records])
    return out.getvalue()


def _parquet(records: Sequence[ConnectRecord], *, decodes: bool = False) -> bytes:
    try:
        import pyarrow
        from pyarrow import parquet
    except ImportError as error:
        raise SettingError(f"format.class=ParquetFormat needs pyarrow: {install_command('tables')}") from error
    from odradek.connect.connectors.s3.parquet_schemas import table_of

    schema = records[0].value_schema
    is_struct = None if schema is None else schema.type == "struct"
    rows = [one.value if isinstance(one.value, dict) and is_struct is not False else {"value": one.value} for one in records]
    try:
        if schema is not None:
            table = table_of(rows, schema if is_struct else struct_of({"value": schema}), decodes=decodes)
        else:
            # `from_pylist` would take the columns from the first row only.
            table = pyarrow.table({name: [row.get(name) for row in rows] for name in dict.fromkeys(name for row in rows for name in row)})
    except (ValueError, TypeError, OverflowError) as error:
        raise DataError(f"a value does not fit the type of its Parquet column: {error}") from error
    out = io.BytesIO()
    parquet.write_table(table, out, compression="zstd")
    return out.getvalue()


_FORMATS: Final[Mapping[str, ObjectFormat]] = {
    "json": ObjectFormat(".json", _lines, _as_json),
    "bytearray": ObjectFormat(".bin", _lines, _as_bytes),
    "avro": ObjectFormat(".avro", _avro, _with_schema),
    "parquet": ObjectFormat(".parquet", _parquet, _without_long_decimals),
}


def _decoded(rows: ChangeRows, prepare: Callable[[ConnectRecord], ConnectRecord], record: ConnectRecord) -> ConnectRecord:
    return prepare(record.with_value(rows.value(record)))


def format_named(
    name: str, *, is_compressed: bool, extension: str = ".bin", separator: bytes = b"\n", decodes: bool = False
) -> ObjectFormat:
    """Look up a format by its Java class name. `extension` and `separator` apply to ByteArrayFormat. Raises SettingError.

    `decodes` applies to Debezium's types. Avro keeps them, because its files have the schema that names them.
    """
    short = name.rpartition(".")[2].lower().removesuffix("format")
    found = _FORMATS.get(short)
    if found is None:
        raise SettingError(f"format.class={name} is not one of JsonFormat, ByteArrayFormat, AvroFormat and ParquetFormat")
    if short == "bytearray":
        found = found._replace(suffix=extension, encode=partial(_separated, separator=separator))
    if decodes and short == "parquet":
        found = found._replace(encode=partial(_parquet, decodes=True))
    elif decodes and short != "avro":
        found = found._replace(prepare=partial(_decoded, ChangeRows(), found.prepare))
    if not is_compressed or short in ("avro", "parquet"):
        return found
    return ObjectFormat(f"{found.suffix}.gz", lambda records: gzip.compress(found.encode(records), mtime=0), found.prepare)
