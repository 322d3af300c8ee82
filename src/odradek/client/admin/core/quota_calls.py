"""Requests about quotas of users, clients and addresses (`Admin.describeClientQuotas`, `alterClientQuotas`; KIP-546)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from enum import IntEnum
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.protocol.message import Message
from odradek.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasRequestEntityData,
    AlterClientQuotasRequestEntryData,
    AlterClientQuotasResponse,
    OpData,
)
from odradek.protocol.messages.describe_client_quotas import ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"

# A quota entity as (type, name) pairs, sorted by type. The name None is the default of its type.
QuotaEntity = tuple[tuple[str, str | None], ...]
Quotas = Mapping[str, float]


def entity(**names: str | None) -> QuotaEntity:
    """`entity(user="alice", client_id="etl")`; None is the default: `entity(user=None)`."""
    return tuple(sorted((name.replace("_", "-"), value) for name, value in names.items()))


class _Match(IntEnum):
    EXACT = 0
    DEFAULT = 1


@final
class DescribeQuotas:
    """Lists the quotas of the entities that have all components of the key, and with `is_strict` no others."""

    def __init__(self, *, is_strict: bool) -> None:
        self.lookup: ControllerLookup[QuotaEntity] = ControllerLookup()
        self._is_strict = is_strict

    def asks(self, keys: Collection[QuotaEntity]) -> Iterator[Ask[QuotaEntity]]:
        for one in keys:
            components = [ComponentData(kind, _Match.DEFAULT if name is None else _Match.EXACT, name) for kind, name in one]
            yield Ask(DescribeClientQuotasRequest(components=components, strict=self._is_strict), DescribeClientQuotasResponse, [one])

    def read(self, node_id: int, ask: Ask[QuotaEntity], response: Message) -> ApiResult[QuotaEntity, Mapping[QuotaEntity, Quotas]]:
        assert isinstance(response, DescribeClientQuotasResponse)
        (key,) = ask.keys
        api_result: ApiResult[QuotaEntity, Mapping[QuotaEntity, Quotas]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(key, response.error_code, response.error_message, AT_CONTROLLER)
            return api_result
        api_result.done[key] = {
            tuple(sorted((part.entity_type, part.entity_name) for part in entry.entity)): {one.key: one.value for one in entry.values}
            for entry in response.entries or ()
        }
        return api_result


@final
class AlterQuotas:
    """Sets quotas. None removes one."""

    def __init__(self, changes: Mapping[QuotaEntity, Mapping[str, float | None]], *, is_dry_run: bool) -> None:
        self.lookup: ControllerLookup[QuotaEntity] = ControllerLookup()
        self._changes = changes
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[QuotaEntity]) -> Iterator[Ask[QuotaEntity]]:
        for part in in_parts(keys):
            entries = [
                AlterClientQuotasRequestEntryData(
                    [AlterClientQuotasRequestEntityData(kind, name) for kind, name in one],
                    [OpData(quota, value or 0.0, value is None) for quota, value in self._changes[one].items()],
                )
                for one in part
            ]
            yield Ask(AlterClientQuotasRequest(entries=entries, validate_only=self._is_dry_run), AlterClientQuotasResponse, part)

    def read(self, node_id: int, ask: Ask[QuotaEntity], response: Message) -> ApiResult[QuotaEntity, None]:
        assert isinstance(response, AlterClientQuotasResponse)
        api_result: ApiResult[QuotaEntity, None] = ApiResult()
        for entry in response.entries:
            key = tuple(sorted((part.entity_type, part.entity_name) for part in entry.entity))
            api_result.add_outcome(key, entry.error_code, entry.error_message, AT_CONTROLLER)
        return api_result
