"""Reads registry exports, detecting the format from the content:

- responses of Confluent's `GET /schemas` or `GET /subjects/S/versions/V`, alone, in a list or concatenated
- `_schemas` records, as kafka-console-consumer prints them with keys, or as JSON with `key` and `value` or `payload` (`odradek consume -o
  json`, `kcat -J`)
- Karapace backups, in all three versions
- Apicurio's ZIP export
- responses of Glue's GetSchemaVersion
"""

from __future__ import annotations

import binascii
import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from odradek.base.json_value import JsonObject, JsonValue, compact_json
from odradek.base.utf8 import decoded_text
from odradek.registry.importing.apicurio import schemas_in_zip
from odradek.registry.importing.glue import version_in_answer
from odradek.registry.importing.karapace import records_of_version_3
from odradek.registry.importing.saved_schemas import SavedSchemas, SavedVersion, schemas_in_records

HEX_BACKUP: Final = "/V2"
METADATA: Final = b"/V3\n"
# The text between two JSON values: whitespace, or a tool's key-value separator.
_BETWEEN: Final = re.compile(r"[\s,;|:#]*")


def schemas_in(path: Path, data: bytes) -> SavedSchemas:
    """Raises ValueError, KeyError, TypeError or RecursionError if the format is unknown."""
    if data.startswith(b"PK"):
        return schemas_in_zip(path)
    if data.startswith(METADATA):
        raise ValueError(f"it holds only the backup's metadata; pass the .data file in the same directory, such as {path.stem}:0.data")
    if path.suffix.lower() == ".data":
        return schemas_in_records(records_of_version_3(data))
    text = decoded_text(data)
    if text.startswith(HEX_BACKUP):
        return schemas_in_records(_records_in_hex(text.splitlines()[1:]))
    values = list(_values_in(text))
    first = values[0] if values else None
    if isinstance(first, list):
        return schemas_in_records(
            (str(key).encode(), None if value in (None, "null", "") else str(value).encode()) for key, value in _pairs(values)
        )
    if not isinstance(first, dict):
        raise ValueError("it is empty or not valid JSON")
    rows = [value for value in values if isinstance(value, dict) or value is None]
    if "keytype" in first:
        return schemas_in_records(_keys_with_values(rows))
    if "key" in first:
        return schemas_in_records(
            (_bytes(row["key"]) or b"", _bytes(row.get("value", row.get("payload")))) for row in rows if row is not None
        )
    objects = [row for row in rows if row is not None]
    return SavedSchemas([version_in_answer(row) if "SchemaDefinition" in row else version_in_rest(row) for row in objects])


def _values_in(text: str) -> Iterator[JsonValue]:
    """Return the concatenated JSON values in a text. Top-level lists are unwrapped."""
    decoder, position = json.JSONDecoder(), _after_separator(text, 0)
    values: list[JsonValue] = []
    while position < len(text):
        value, position = decoder.raw_decode(text, position)
        values.append(value)
        position = _after_separator(text, position)
    if len(values) == 1 and isinstance(values[0], list):
        return iter(values[0])
    return (one for value in values for one in (value if isinstance(value, list) else [value]))


def _after_separator(text: str, position: int) -> int:
    found = _BETWEEN.match(text, position)
    return position if found is None else found.end()


def _pairs(values: Sequence[JsonValue]) -> Iterator[tuple[JsonValue, JsonValue]]:
    for value in values:
        if not isinstance(value, list) or len(value) != 2:
            raise ValueError("a record of the backup is not a key-value pair")
        yield value[0], value[1]


def _keys_with_values(rows: Sequence[JsonObject | None]) -> Iterator[tuple[bytes, bytes | None]]:
    """Pair each key with the value after it. A key without a value is a tombstone."""
    for position, row in enumerate(rows):
        if row is not None and "keytype" in row:
            value = rows[position + 1] if position + 1 < len(rows) else None
            yield compact_json(row), None if value is None or "keytype" in value else compact_json(value)


def _records_in_hex(lines: Sequence[str]) -> Iterator[tuple[bytes, bytes | None]]:
    for line in lines:
        if line.strip():
            key, _, value = line.partition("\t")
            yield binascii.unhexlify(key.strip()), None if value.strip() == "null" else binascii.unhexlify(value.strip())


def _bytes(value: JsonValue) -> bytes | None:
    """Convert a key or value that a tool printed as text or as parsed JSON back to bytes."""
    return None if value is None else value.encode() if isinstance(value, str) else compact_json(value)


def version_in_rest(row: JsonObject) -> SavedVersion:
    """Parse one version from a response of Confluent's registry. Raises KeyError or TypeError if it is malformed."""
    subject, version, schema_id, text = row["subject"], row["version"], row["id"], row["schema"]
    if not isinstance(subject, str) or not isinstance(version, int) or not isinstance(schema_id, int) or not isinstance(text, str):
        raise TypeError("subject and schema must be strings, and version and id numbers")
    body = {name: row[name] for name in ("schemaType", "references", "metadata", "ruleSet", "schema") if row.get(name)}
    return SavedVersion(subject=subject, version=version, id=schema_id, body=body, is_deleted=row.get("deleted") is True)
