"""The queries and commands of `protocol/standby.py`."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, Generic, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER, WHOLE_CLUSTER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, K, Lookup
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.protocol.standby import Json, command_offset, command_request, query_request, query_result

PERMISSIONS: Final = "Promoting, rejoining and removing a standby require both Alter and AlterConfigs on the cluster."


@final
class StandbyQuery(Generic[K]):
    """Sends one query to each broker that `lookup` selects."""

    def __init__(self, query: Json, lookup: Lookup[K]) -> None:
        self.lookup = lookup
        self._query = query

    def asks(self, keys: Collection[K]) -> Iterator[Ask[K]]:
        yield Ask(query_request(self._query), DescribeConfigsResponse, list(keys))

    def read(self, node_id: int, ask: Ask[K], response: Message) -> ApiResult[K, Json]:
        assert isinstance(response, DescribeConfigsResponse)
        api_result: ApiResult[K, Json] = ApiResult()
        for key in ask.keys:
            try:
                api_result.done[key] = query_result(response)
            except RequestRefused as error:
                api_result.add_error(key, error.code, error.message, AT_CONTROLLER)
        return api_result


@final
class StandbyCommand:
    """Sends a command to the controller, through the broker that also answers the next query."""

    def __init__(self, command: Json, *, is_dry_run: bool) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup(is_monotonic=True)
        self._command = command
        self._is_dry_run = is_dry_run

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        yield Ask(command_request(self._command, validate_only=self._is_dry_run), IncrementalAlterConfigsResponse, [WHOLE_CLUSTER])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, IncrementalAlterConfigsResponse)
        api_result: ApiResult[str, None] = ApiResult()
        try:
            command_offset(response)
        except RequestRefused as error:
            is_denied = error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            api_result.add_error(WHOLE_CLUSTER, error.code, PERMISSIONS if is_denied else error.message, AT_CONTROLLER)
        else:
            api_result.done[WHOLE_CLUSTER] = None
        return api_result
