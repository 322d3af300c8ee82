"""Checks that the registry still has what readers and writers of a restored topic need.

A record names its schema by id, so `orders-old` is readable as long as the registry has that id. But a serializer, SQL and schema
validation look for the subject `orders-old-value`, which a new name does not have.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from uuid import UUID

from odradek.backup.topic.restore import Plan, Request
from odradek.base.name_lists import abbreviated
from odradek.records.schema_ids import ID_SIZE
from odradek.serde.errors import RegistryError, RegistryRefused

if TYPE_CHECKING:
    from odradek.serde.registry_client import RegistryClient

NAMED_MAX: Final = 10


def schema_warnings(registry: RegistryClient | None, plan: Plan, request: Request) -> list[str]:
    if not plan.schema_frames:
        return []
    if registry is None:
        return ["the records appear to have schema ids, which were not checked; add --registry URL to check them"]
    warnings = []
    try:
        with registry:
            for side, frames in plan.schema_frames.items():
                warnings += _warnings_of(registry, side, [_id_in(frame) for frame in frames], request)
    except RegistryError as error:
        warnings.append(f"the records' schemas were not checked: {error}")
    return warnings


def _id_in(frame: bytes) -> int | UUID:
    return int.from_bytes(frame[1:]) if len(frame) == ID_SIZE else UUID(bytes=frame[1:])


def _warnings_of(registry: RegistryClient, side: str, schema_ids: list[int | UUID], request: Request) -> list[str]:
    warnings = []
    missing, subject = [], f"{request.target}-{side}"
    for schema_id in schema_ids:
        try:
            registry.schema(schema_id)
        except RegistryRefused as error:
            _raise_unless_missing(error)
            missing.append(str(schema_id))
    if missing:
        warnings.append(
            f"the registry lacks the schema ids that the {side}s appear to have: {abbreviated(missing, NAMED_MAX)}. Consumers cannot "
            "decode those records. Restore the whole cluster into another folder, and import the schemas from there with their ids"
        )
    if len(missing) < len(schema_ids):
        try:
            registry.latest(subject)
        except RegistryRefused as error:
            _raise_unless_missing(error)
            warnings.append(
                f'the registry has no subject "{subject}". Consumers find schemas by id, but SQL, schema validation and producers that '
                f"name subjects after topics need the schemas of the {side}s registered there"
            )
    return warnings


def _raise_unless_missing(error: RegistryRefused) -> None:
    if error.refusal.status != HTTPStatus.NOT_FOUND:
        raise error
