"""Requests that change a broker's dynamic settings or unregister a node (`Admin.unregisterBroker`, `unregisterController`)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import final

from odradek.client.admin.core.cluster_calls import AT_CONTROLLER
from odradek.client.admin.core.topic_calls import altered
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import ControllerLookup, each_broker
from odradek.config.resource_type import ResourceType
from odradek.protocol.message import Message
from odradek.protocol.messages.incremental_alter_configs import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse
from odradek.protocol.messages.unregister_controller import UnregisterControllerRequest, UnregisterControllerResponse


@final
class AlterBrokerSettings:
    """Changes broker settings. A broker accepts only its own, so each gets a separate request."""

    def __init__(self, changes: Mapping[str, object]) -> None:
        self.lookup = each_broker()
        self._changes = changes

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        for node_id in keys:
            resource = AlterConfigsResource(ResourceType.BROKER, str(node_id), altered(self._changes))
            yield Ask(IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse, [node_id])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, None]:
        assert isinstance(response, IncrementalAlterConfigsResponse)
        api_result: ApiResult[int, None] = ApiResult()
        for found in response.responses:
            api_result.add_outcome(node_id, found.error_code, found.error_message, AT_CONTROLLER)
        return api_result


@final
class UnregisterBroker:
    """Unregisters a broker. The key is its id."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[int] = ControllerLookup()

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        for broker_id in keys:
            yield Ask(UnregisterBrokerRequest(broker_id=broker_id), UnregisterBrokerResponse, [broker_id])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, None]:
        assert isinstance(response, UnregisterBrokerResponse)
        (broker_id,) = ask.keys
        api_result: ApiResult[int, None] = ApiResult()
        api_result.add_outcome(broker_id, response.error_code, response.error_message or None, AT_CONTROLLER)
        return api_result


@final
class UnregisterController:
    """Unregisters a controller. The key is its id."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[int] = ControllerLookup()

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        for controller_id in keys:
            yield Ask(UnregisterControllerRequest(controller_id=controller_id), UnregisterControllerResponse, [controller_id])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, None]:
        assert isinstance(response, UnregisterControllerResponse)
        (controller_id,) = ask.keys
        api_result: ApiResult[int, None] = ApiResult()
        api_result.add_outcome(controller_id, response.error_code, response.error_message or None, AT_CONTROLLER)
        return api_result
