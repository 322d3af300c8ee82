"""AlterClientQuotas: quotas for users, client ids and IP addresses, on the controller (`ClientQuotaControlManager`).

The changes to one entity are atomic. An unchanged quota needs no record. `security.quotas` enforces the quotas.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX, Refusal, too_many_records
from odradek.metadata.client_quotas import QuotaEntity, QuotaEntityPart
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import ClientQuotaRecord, EntityData
from odradek.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasRequestEntryData,
    AlterClientQuotasResponse,
    AlterClientQuotasResponseEntityData,
    AlterClientQuotasResponseEntryData,
    OpData,
)
from odradek.security.quota_keys import CLIENT_ID, IP, OF_ADDRESSES, OF_CLIENTS, USER, Range

# The tolerance for integer quotas, because the protocol carries all values as doubles.
FRACTION_MAX: Final = 1e-6


def decide_alter_client_quotas(
    image: MetadataImage, request: AlterClientQuotasRequest
) -> Decision[MetadataRecord, AlterClientQuotasResponse]:
    """Return records for every entity whose changes are all valid, and a result for each entity.

    Raises:
        RequestRefused: POLICY_VIOLATION, the request would write too many records.
    """
    records: list[MetadataRecord] = []
    results: dict[QuotaEntity, AlterClientQuotasResponseEntryData] = {}
    for entry in request.entries:
        entity = frozenset(QuotaEntityPart(part.entity_type, part.entity_name) for part in entry.entity)
        if entity in results:
            outcome: Refusal | list[ClientQuotaRecord] = _invalid("Ignoring duplicate entity")
        else:
            outcome = _changes(entry, image.client_quotas.quotas.get(entity, {}))
        parts = {part.entity_type: part.entity_name for part in entry.entity}
        result = results[entity] = AlterClientQuotasResponseEntryData(
            error_message=None, entity=[AlterClientQuotasResponseEntityData(*part) for part in parts.items()]
        )
        if isinstance(outcome, Refusal):
            result.error_code, result.error_message = outcome.code, outcome.message
        else:
            records += outcome
    if len(records) > RECORDS_PER_REQUEST_MAX:
        raise too_many_records()
    return Decision(records=[] if request.validate_only else records, response=AlterClientQuotasResponse(entries=list(results.values())))


def _changes(entry: AlterClientQuotasRequestEntryData, current: Mapping[str, float]) -> Refusal | list[ClientQuotaRecord]:
    keys = _keys_of(entry)
    if isinstance(keys, Refusal):
        return keys
    if len({operation.key for operation in entry.ops}) < len(entry.ops):
        return _invalid("Duplicate quota key, not updating quota for this entity")
    parts = [EntityData(entity_type=part.entity_type, entity_name=part.entity_name) for part in entry.entity]
    records = []
    for operation in entry.ops:
        if operation.remove:
            if operation.key in current:
                records.append(ClientQuotaRecord(entity=parts, key=operation.key, remove=True))
            continue
        refusal = _value_refusal(operation, keys)
        if refusal is not None:
            return refusal
        if current.get(operation.key) != operation.value:
            records.append(ClientQuotaRecord(entity=parts, key=operation.key, value=operation.value))
    return records


def _keys_of(entry: AlterClientQuotasRequestEntryData) -> Mapping[str, Range] | Refusal:
    """Return the quota keys that are valid for the entity, or the error if the entity is invalid."""
    names: dict[str, str | None] = {}
    for part in entry.entity:
        if part.entity_type in names:
            return _invalid(f"Invalid client quota entity, duplicate entity entry {part.entity_type}")
        if part.entity_type not in (USER, CLIENT_ID, IP):
            return _invalid(f"Unhandled client quota entity type: {part.entity_type}")
        if part.entity_name == "":
            return _invalid(f"Empty {part.entity_type} not supported")
        names[part.entity_type] = part.entity_name
    if not names:
        return _invalid("Invalid empty client quota entity")
    if IP not in names:
        return OF_CLIENTS
    if len(names) > 1:
        return _invalid("Invalid quota entity combination, IP entity should not be combined with User or ClientId")
    return OF_ADDRESSES if _is_address(names[IP]) else _invalid(f"{names[IP]} is not a valid IP or resolvable host.")


def _value_refusal(operation: OpData, keys: Mapping[str, Range]) -> Refusal | None:
    if operation.key not in keys:
        return _invalid(f"Invalid configuration key {operation.key}")
    if not math.isfinite(operation.value):
        return _invalid(f"Quota {operation.key} must be a finite number")
    if operation.value <= 0:
        return _invalid(f"Quota {operation.key} must be greater than 0")
    whole = keys[operation.key]
    if whole is None:
        return None
    value_max, type_name = whole
    if operation.value > value_max:
        return _invalid(f"Proposed value for {operation.key} is too large for {type_name}.")
    return _invalid(f"{operation.key} cannot be a fractional value.") if operation.value % 1.0 > FRACTION_MAX else None


def _is_address(name: str | None) -> bool:
    """Host names are not resolved, because other nodes could resolve them differently."""
    if name is None:
        return True
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def _invalid(message: str) -> Refusal:
    return Refusal(ErrorCode.INVALID_REQUEST, message)
