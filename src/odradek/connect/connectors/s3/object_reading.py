"""Decodes the objects that `formats` encodes."""

from __future__ import annotations

import gzip
import io
from typing import Any

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.connect.converters.avro_schemas import file_reader
from odradek.connect.converters.json_text import parsed_json
from odradek.connect.data.errors import DataError
from odradek.connect.data.schema import BYTES, Schema


def values_in(
    content: bytes, suffix: str, *, is_compressed: bool, bytes_max: int, separator: bytes = b"\n"
) -> list[tuple[Any, Schema | None]]:
    """The values with their schemas; JSON and Parquet values have none. Raises DataError, or Misuse if a library is missing."""
    try:
        if is_compressed:
            with gzip.open(io.BytesIO(content)) as stream:
                content = stream.read(bytes_max + 1)
            if len(content) > bytes_max:
                raise DataError(f"it expands to more than s3.object.max.bytes={bytes_max}")
        if suffix == ".json":
            return [(parsed_json(line, has_decimals=True), None) for line in content.split(b"\n") if line.strip()]
        if suffix == ".bin":
            values = content.split(separator) if separator else [content]
            return [(value, BYTES) for value in (values if values[-1] else values[:-1])]
        return _avro(content) if suffix == ".avro" else _parquet(content)
    except ImportError as error:
        raise Misuse(f"{suffix} objects need {error.name}: {install_command('serde' if suffix == '.avro' else 'tables')}") from error
    except (ValueError, OverflowError, EOFError, OSError) as error:
        raise DataError(f"it is not a valid {suffix} file: {error}") from error


def _avro(content: bytes) -> list[tuple[Any, Schema | None]]:
    import fastavro

    reader = fastavro.reader(io.BytesIO(content))
    schema, change = file_reader(reader.metadata["avro.schema"])
    return [(change(value), schema) for value in reader]


def _parquet(content: bytes) -> list[tuple[Any, Schema | None]]:
    from pyarrow import parquet

    return [(row, None) for row in parquet.ParquetFile(io.BytesIO(content)).read().to_pylist(maps_as_pydicts="strict")]
