"""Decides how a new stream or table reads the keys of its topic.

ksqlDB reads a single key column as a bare value, by default in the KAFKA format. Flink, Debezium and materialized views write a record with
one field instead. In the standard dialect, a declaration therefore follows the keys that its topic already has.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final, NamedTuple

import msgspec

from odradek.serde.errors import RegistryError, RegistryRefused
from odradek.sql.engines.streaming.environment import HAS_NEW_FORMAT, Facts
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.json_format import decode_json
from odradek.sql.language.formats.key_checks import (
    ENVELOPE_ADVICE,
    NUMBER_SIZES,
    has_connect_envelope,
    has_schema_id,
    is_json_number,
    listed_fields,
)
from odradek.sql.language.formats.registered_formats import FORMAT_NAMES, subject_of
from odradek.sql.language.formats.spec import CONTAINER_TYPES, ENCODING, FormatSpec, format_spec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, BYTES, DOUBLE, INTEGER, JSON, JSONB, STRING, StructType

_FACT: Final = "key-layout"
_NOTICE_FACT: Final = "key-notice"
_WRAP: Final = "WRAP_SINGLE_KEY"


class KeyLayout(NamedTuple):
    """It is recorded as a list. The last two fields become `checks_keys` and `likely_format` of the `FormatSpec`."""

    format_name: str
    is_wrapped: bool = False
    has_shown_names: bool = False
    is_checked: bool = False
    likely_format: str = ""

    def applied(self, spec: FormatSpec) -> FormatSpec:
        properties = {**spec.properties, ENCODING: "standard"} if self.has_shown_names else spec.properties
        unwrap = spec.unwrap and not self.is_wrapped
        return replace(spec, properties=properties, unwrap=unwrap, checks_keys=self.is_checked, likely_format=self.likely_format)


class _FoundKeys(NamedTuple):
    """`fields` is None for bare values. `counted` has the upper-case names of the JSON fields that hold numbers."""

    format_name: str
    fields: Sequence[str] | None = None
    counted: frozenset[str] = frozenset()


def key_layout(
    topic: str, keys: Sequence[Column], value_format: str, clause: WithClause, facts: Facts, old: Source | None, *, is_table: bool
) -> KeyLayout:
    """`old` is the source that the statement replaces, whose keys stay as they are. Raises SqlError."""
    stated_format, wrap = clause.format_name(True), clause.choice(_WRAP, ("TRUE", "FALSE"))
    layout = KeyLayout(stated_format or facts.default_key_format(), is_wrapped=wrap == "TRUE")
    if wrap is not None:
        facts.recorded[HAS_NEW_FORMAT] = True
        if len(keys) != 1 or not format_spec(layout.format_name, is_key=True).unwrap:
            raise clause.error(_WRAP, f"{_WRAP} needs one key column, and the KEY_FORMAT JSON, JSON_SR or AVRO.")
    if facts.is_replay:
        return KeyLayout(*facts.recorded.get(_FACT, layout))
    if old is not None:
        decided = _kept(layout, old, is_stated=stated_format is not None, states_wrap=wrap is not None)
    elif keys and wrap != "FALSE" and clause.window() is None:
        decided = _decided(layout, topic, keys, value_format, facts, is_stated=stated_format is not None, is_table=is_table)
    elif is_table and not keys and clause.window() is None:
        # The key columns come from the registry.
        decided = layout._replace(is_checked=facts.dialect.is_standard)
    else:
        decided = layout
    if decided != layout:
        facts.recorded[_FACT] = list(decided)
    if decided._replace(is_checked=False, likely_format="") != layout:
        facts.recorded[HAS_NEW_FORMAT] = True
    return decided


def key_notices(facts: Facts) -> tuple[str, ...]:
    return (facts.recorded[_NOTICE_FACT],) if _NOTICE_FACT in facts.recorded else ()


def _kept(layout: KeyLayout, old: Source, *, is_stated: bool, states_wrap: bool) -> KeyLayout:
    spec = old.key_format
    was_wrapped = len(old.schema.keys) == 1 and format_spec(spec.name, is_key=True).unwrap and not spec.unwrap
    name = layout.format_name if is_stated else spec.name
    return KeyLayout(
        name,
        is_wrapped=layout.is_wrapped if states_wrap else was_wrapped,
        has_shown_names=spec.has_standard_encoding,
        is_checked=spec.checks_keys and not (is_stated and name == "KAFKA"),
        likely_format="" if is_stated else spec.likely_format,
    )


def _decided(
    layout: KeyLayout, topic: str, keys: Sequence[Column], value_format: str, facts: Facts, *, is_stated: bool, is_table: bool
) -> KeyLayout:
    is_standard = facts.dialect.is_standard
    is_scalar = len(keys) == 1 and keys[0].type.base not in CONTAINER_TYPES and keys[0].type not in (JSON, JSONB)
    # The ksqldb dialect warns only of a text column.
    reads_any_key = is_scalar and keys[0].type == STRING and (layout.format_name in ("JSON", "JSON_SR") or not is_stated)
    if (is_stated and layout.format_name == "KAFKA") or not (is_standard or reads_any_key):
        return layout
    samples = facts.newest_keys(topic) if facts.topic(topic) is not None else ()
    found = _found_keys(topic, keys, layout.format_name if is_stated else value_format, samples, facts)
    if found is None and not samples and is_standard and not is_stated:
        # The keys may turn out to be binary numbers, whose declaration needs no registry.
        with suppress(RegistryError):
            found = _registered_keys(topic, facts)
    if found is not None and is_stated and found.format_name != layout.format_name:
        found = None
    if not is_standard:
        if found is not None and found.fields is not None and not layout.is_wrapped:
            facts.recorded[_NOTICE_FACT] = (
                f"The keys of {topic} are records, so {keys[0].name} has each whole key as its text. To read a key's only field, "
                f"declare it with KEY_FORMAT = '{found.format_name}', {_WRAP} = TRUE."
            )
        return layout
    if keys[0].type == BYTES and layout.format_name == "KAFKA" and not _has_field(found, keys[0]):
        # Any key is valid as bytes.
        return layout
    has_json_records = found is not None and found.format_name == "JSON" and found.fields is not None
    has_envelope = has_json_records and any(map(has_connect_envelope, samples))
    if reads_any_key and has_json_records and not has_envelope and not layout.is_wrapped and not _has_field(found, keys[0]):
        name = keys[0].standard_name
        facts.recorded[_NOTICE_FACT] = (
            f"The keys of {topic} are records without a field {name}, so {name} has each whole key as its text. "
            "To read their fields, declare key columns with those names."
        )
        return layout
    # A stream may declare only some fields of its keys, because that merges no rows.
    has_fields = len(keys) > 1 or isinstance(keys[0].type, StructType)
    is_checked = is_scalar or layout.is_wrapped or (is_table and has_fields)
    if found is None:
        has_shown_names = layout.is_wrapped and layout.format_name == "JSON"
        likely_format = _likely_format(keys[0], value_format, samples) if layout.format_name == "KAFKA" else ""
        return layout._replace(has_shown_names=has_shown_names, is_checked=is_checked, likely_format=likely_format)
    if found.fields is None or (len(keys) == 1 and not is_scalar and not layout.is_wrapped):
        return layout._replace(format_name=found.format_name, is_checked=is_checked)
    if has_envelope:
        raise SqlError(f"The keys of the topic {topic} have the schema and the payload of Kafka Connect's JSON.", hint=ENVELOPE_ADVICE)
    if is_checked or not all(_has_field(found, key) for key in keys):
        _check_fields(topic, keys, found.fields)
    # A written key must have the same bytes as the others, because they choose its partition.
    has_shown_names = found.format_name == "JSON" and set(found.fields) == {key.standard_name for key in keys}
    has_counted_time = any(key.type.base.startswith(("DATE", "TIME")) and key.name.upper() in found.counted for key in keys)
    return KeyLayout(
        found.format_name, is_wrapped=len(keys) == 1, has_shown_names=has_shown_names and not has_counted_time, is_checked=is_checked
    )


def _has_field(found: _FoundKeys | None, key: Column) -> bool:
    return found is not None and key.name.upper() in map(str.upper, found.fields or ())


def _likely_format(key: Column, value_format: str, samples: Sequence[bytes]) -> str:
    """Empty if a key has confirmed that the numbers are binary, and for other types."""
    size = NUMBER_SIZES.get(key.type.base)
    if size is None or any(len(sample) == size and not is_json_number(sample) for sample in samples):
        return ""
    return value_format


def _check_fields(topic: str, keys: Sequence[Column], fields: Sequence[str]) -> None:
    """Keys that differ only in an undeclared field would be one row, and a column without a field would be null."""
    if {field.upper() for field in fields} == {key.name.upper() for key in keys}:
        return
    raise SqlError(
        f"The keys of the topic {topic} have the fields ({listed_fields(fields)}), but the key columns are "
        f"({', '.join(key.standard_name for key in keys)}).",
        hint="Declare exactly those fields as key columns. To read each key as its text, set KEY_FORMAT = 'KAFKA'.",
    )


def _found_keys(topic: str, keys: Sequence[Column], likely_format: str, samples: Sequence[bytes], facts: Facts) -> _FoundKeys | None:
    if likely_format in FORMAT_NAMES.values() and all(sample[:1] == b"\0" for sample in samples):
        return _registered_keys(topic, facts)
    if samples and all(map(has_schema_id, samples)):
        # These may be binary numbers, whose declaration needs no registry.
        with suppress(RegistryError):
            return _registered_keys(topic, facts)
    try:
        documents = list(map(decode_json, samples))
    except ValueError, msgspec.DecodeError, ArithmeticError, RecursionError:
        return None
    return _json_keys(documents, keys) if documents else None


def _registered_keys(topic: str, facts: Facts) -> _FoundKeys | None:
    """A user who may not read the subject can still declare the topic."""
    registry = facts.formats.registry
    with suppress(RegistryRefused, SqlError):
        latest = None if registry is None else registry.latest(subject_of(topic, True))
        if latest is None:
            return None
        name = FORMAT_NAMES[latest.schema.schema_type]
        columns, spec = facts.formats.infer(FormatSpec(name), topic, True, latest.schema)
        if not spec.unwrap:
            return _FoundKeys(name, [column.name for column in columns])
        key_type = columns[0].type
        return _FoundKeys(name, [field.name for field in key_type.fields] if isinstance(key_type, StructType) else None)
    return None


def _json_keys(documents: Sequence[Any], keys: Sequence[Column]) -> _FoundKeys | None:
    kinds = set(map(type, documents))
    if kinds == {dict}:
        counted = frozenset(name.upper() for document in documents for name, value in document.items() if type(value) is int)
        return _FoundKeys("JSON", list(dict.fromkeys(name for document in documents for name in document)), counted)
    is_quoted_text = kinds == {str} and keys[0].type == STRING
    is_number = kinds <= {int, Decimal} if keys[0].type == DOUBLE else kinds == {int} and keys[0].type in (INTEGER, BIGINT)
    return _FoundKeys("JSON") if len(keys) == 1 and (is_quoted_text or is_number) else None
