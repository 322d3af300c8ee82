"""The formats of keys that a query computes."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.formats.spec import FormatSpec, format_spec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import MapType, SqlType, backquoted, nested_types

WINDOWED_REPARTITION = "Implicit repartitioning of windowed sources is not supported. See https://github.com/confluentinc/ksql/issues/4385."


def internal_key_format(inherited: FormatSpec, keys: Sequence[Column], facts: Facts, *, is_computed: bool = False) -> FormatSpec:
    """Return the format of a new key in internal topics: the inherited one if it can hold the key, and otherwise JSON.

    `is_computed` means that the key was not read from the inherited format, so it may have values that this format loses.
    """
    check_key_types(keys)
    name = facts.default_key_format() if inherited.name == "NONE" else inherited.name
    properties = {key: value for key, value in inherited.properties.items() if key != "schemaId"}
    if is_computed and any(loses_values(name, key.type) for key in keys) and facts.plans_exactly():
        name, properties = "JSON", {}
    columns = positional_keys(keys)
    try:
        spec = format_spec(name, properties, columns=len(keys), is_key=True)
        facts.formats.validate(spec, columns, True)
    except SqlError:
        spec = format_spec("JSON", {}, columns=len(keys), is_key=True)
        facts.formats.validate(spec, keys, True)
    return spec


def loses_values(format_name: str, sql_type: SqlType) -> bool:
    """DELIMITED reads an empty string as NULL, and Protobuf reads a NULL inside a value as a default."""
    if format_name == "DELIMITED":
        return sql_type.base in ("STRING", "BYTES")
    return format_name.startswith("PROTOBUF") and sql_type.base in ("STRUCT", "ARRAY")


def check_key_types(keys: Sequence[Column]) -> None:
    for key in keys:
        if any(isinstance(each, MapType) for each in nested_types(key.type)):
            raise NotSupported(
                "Map keys, including types that contain maps, are not supported as they may lead to unexpected behavior due to "
                f"inconsistent serialization. Key column name: {backquoted(key.name)}. Column type: {key.type}. "
                "See https://github.com/confluentinc/ksql/issues/6621 for more."
            )


def positional_keys(keys: Sequence[Column]) -> tuple[Column, ...]:
    """Name key columns by position. Both sides of a join must serialize equal keys to equal bytes, whatever their columns' names are."""
    return tuple(Column(f"ROWKEY_{index}" if index else "ROWKEY", key.type, "key") for index, key in enumerate(keys))
