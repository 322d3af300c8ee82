"""Reads and writes a sequence of AWS Glue GetSchemaVersion responses.

Glue identifies versions by UUID. An export encodes each schema ID as a zero-padded UUID, which Glue never generates, so that an import can
recover the ID.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote, unquote
from uuid import UUID

from odradek.base.json_value import JsonObject
from odradek.registry.importing.saved_schemas import SavedVersion

IDS_MAX: Final = 2**31
_AVAILABLE, _DELETED = "AVAILABLE", "DELETING"
_ARN: Final = "arn:aws:glue:us-east-1:000000000000:schema/odradek/"


def version_in_answer(row: JsonObject) -> SavedVersion:
    """The subject is the last part of `arn:aws:glue:REGION:ACCOUNT:schema/REGISTRY/NAME`."""
    body: JsonObject = {"schemaType": str(row.get("DataFormat") or "AVRO"), "schema": row["SchemaDefinition"]}
    return SavedVersion(
        subject=unquote(str(row["SchemaArn"]).rpartition("/")[2]),
        version=int(str(row["VersionNumber"])),
        id=_id_in(str(row.get("SchemaVersionId"))),
        body=body,
        is_deleted=row.get("Status") == _DELETED,
    )


def answers_of(versions: Iterable[SavedVersion]) -> tuple[str, list[str]]:
    """Return the export text, and the reasons for the versions that were skipped."""
    lines, skipped = [], []
    for one in versions:
        if one.references:
            skipped.append(f"version {one.version} of {one.subject} has references, which Glue does not support")
            continue
        answer = {
            "SchemaVersionId": None if one.id is None else str(UUID(int=one.id)),
            "SchemaDefinition": one.body["schema"],
            "DataFormat": one.body.get("schemaType") or "AVRO",
            "SchemaArn": _ARN + quote(one.subject, safe=""),
            "VersionNumber": one.version,
            "Status": _DELETED if one.is_deleted else _AVAILABLE,
        }
        lines.append(json.dumps(answer, ensure_ascii=False) + "\n")
    return "".join(lines), skipped


def _id_in(text: str) -> int | None:
    try:
        number = UUID(text).int
    except ValueError:
        return None
    return number if 0 < number < IDS_MAX else None
