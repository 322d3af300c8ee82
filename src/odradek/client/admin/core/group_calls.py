"""Requests about groups: list, describe and delete them
(`DescribeConsumerGroupsHandler`, `DeleteConsumerGroupsHandler`, `KafkaAdminClient.listGroups`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.group_description import (
    CONSUMER_PROTOCOL_TYPE,
    DEAD,
    GroupDescription,
    MemberDescription,
    classic_group,
    consumer_group,
)
from odradek.client.admin.core.group_listing import LISTING_RULE
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup, KnownBroker
from odradek.client.errors import BrokerError, ClientError
from odradek.config.resource_type import ResourceType
from odradek.protocol.field_versions import LEAVE_GROUP_MEMBERS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages import consumer_group_describe, describe_groups
from odradek.protocol.messages.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberIdentity

_SESSION_TIMEOUT: Final = "consumer.session.timeout.ms"


@final
class NoConsumerGroup(ClientError):
    """The group is of another kind (a Connect cluster, a share group), whose members have no assigned partitions."""


@final
class DescribeGroups:
    """Consumer groups of either protocol: each is requested as a group of KIP-848 first, then as a classic one."""

    def __init__(self, protocol_type: str = CONSUMER_PROTOCOL_TYPE) -> None:
        """`protocol_type` also admits the classic groups of another kind of member."""
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._protocol_types = ("", CONSUMER_PROTOCOL_TYPE, protocol_type)
        self._not_found_message_of_classic: dict[str, str | None] = {}

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        as_classic = self._not_found_message_of_classic
        for part in in_parts(key for key in keys if key not in as_classic):
            request = consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=list(part))
            # A broker without the API of KIP-848 has classic groups only.
            yield Ask(request, consumer_group_describe.ConsumerGroupDescribeResponse, part, instead=partial(self._as_classic, part))
        for part in in_parts(key for key in keys if key in as_classic):
            yield from self._as_classic(part)

    def _as_classic(self, group_ids: Sequence[str]) -> Iterator[Ask[str]]:
        yield Ask(describe_groups.DescribeGroupsRequest(groups=list(group_ids)), describe_groups.DescribeGroupsResponse, group_ids)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, GroupDescription]:
        if isinstance(response, consumer_group_describe.ConsumerGroupDescribeResponse):
            return self._read_consumer(node_id, response)
        assert isinstance(response, describe_groups.DescribeGroupsResponse)
        return self._read_classic(node_id, response)

    def _read_consumer(
        self, node_id: int, response: consumer_group_describe.ConsumerGroupDescribeResponse
    ) -> ApiResult[str, GroupDescription]:
        api_result: ApiResult[str, GroupDescription] = ApiResult()
        for group in response.groups:
            if group.error_code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION):
                # This message explains why the group was not found, which the next response may not do.
                is_not_found = group.error_code == ErrorCode.GROUP_ID_NOT_FOUND
                self._not_found_message_of_classic[group.group_id] = group.error_message if is_not_found else None
                api_result.is_next_at_once = True
            elif group.error_code != ErrorCode.NONE:
                api_result.add_error(group.group_id, group.error_code, group.error_message, AT_COORDINATOR)
            else:
                api_result.done[group.group_id] = consumer_group(node_id, group)
        return api_result

    def _read_classic(self, node_id: int, response: describe_groups.DescribeGroupsResponse) -> ApiResult[str, GroupDescription]:
        api_result: ApiResult[str, GroupDescription] = ApiResult()
        for group in response.groups:
            group_id = group.group_id
            # Before version 6 a group that does not exist is described as dead.
            code = ErrorCode.GROUP_ID_NOT_FOUND if not group.error_code and group.group_state == DEAD else group.error_code
            if code == ErrorCode.GROUP_ID_NOT_FOUND:
                api_result.refused[group_id] = BrokerError(code, self._not_found_message_of_classic.get(group_id) or group.error_message)
            elif code != ErrorCode.NONE:
                api_result.add_error(group_id, code, group.error_message, AT_COORDINATOR)
            elif group.protocol_type not in self._protocol_types:
                api_result.refused[group_id] = NoConsumerGroup(f"group {group_id} is not a consumer group ({group.protocol_type})")
            else:
                api_result.done[group_id] = classic_group(node_id, group)
        return api_result


@final
class DescribeStates:
    """The states of groups of any kind, for brokers that list groups without them (before Kafka 2.6)."""

    def __init__(self, coordinator_ids: Mapping[str, int]) -> None:
        self.lookup: KnownBroker[str] = KnownBroker(coordinator_ids.__getitem__)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            yield Ask(describe_groups.DescribeGroupsRequest(groups=list(part)), describe_groups.DescribeGroupsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, str]:
        assert isinstance(response, describe_groups.DescribeGroupsResponse)
        api_result: ApiResult[str, str] = ApiResult()
        for group in response.groups:
            if group.error_code == ErrorCode.NONE:
                api_result.done[group.group_id] = group.group_state
            else:
                api_result.add_error(group.group_id, group.error_code, group.error_message, LISTING_RULE)
        return api_result


@final
class DescribeSessionTimeouts:
    """The session timeouts of groups of KIP-848 in milliseconds: the group's setting, or the cluster's."""

    def __init__(self) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            resources = [DescribeConfigsResource(ResourceType.GROUP, group_id, [_SESSION_TIMEOUT]) for group_id in part]
            yield Ask(DescribeConfigsRequest(resources=resources), DescribeConfigsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, int]:
        assert isinstance(response, DescribeConfigsResponse)
        api_result: ApiResult[str, int] = ApiResult()
        for result in response.results:
            values = [config.value for config in result.configs if config.name == _SESSION_TIMEOUT]
            if values and values[0] is not None:
                api_result.done[result.resource_name] = int(values[0])
            else:
                api_result.refused[result.resource_name] = BrokerError(result.error_code, result.error_message)
        return api_result


@final
class RemoveMembers:
    """Removes members from a classic group (KIP-345). The key is the group.

    The value has each member's error, by instance id for a static member and by member id otherwise.
    """

    def __init__(self, members: Sequence[MemberDescription], reason: str) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        # A static member is identified by its instance id, whatever its current member id is.
        self._members = [MemberIdentity("" if one.instance_id else one.member_id, one.instance_id, reason) for one in members]

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for group_id in keys:
            request = LeaveGroupRequest(group_id=group_id, members=self._members)
            yield Ask(request, LeaveGroupResponse, [group_id], version_min=LEAVE_GROUP_MEMBERS_SINCE)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[str, BrokerError | None]]:
        assert isinstance(response, LeaveGroupResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, dict[str, BrokerError | None]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(group_id, response.error_code, None, AT_COORDINATOR)
            return api_result
        api_result.done[group_id] = {
            one.group_instance_id or one.member_id: None if one.error_code == ErrorCode.NONE else BrokerError(one.error_code)
            for one in response.members
        }
        return api_result


@final
class DeleteGroups:
    """Deletes groups, with their committed offsets."""

    def __init__(self) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for part in in_parts(keys):
            yield Ask(DeleteGroupsRequest(groups_names=list(part)), DeleteGroupsResponse, part)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, DeleteGroupsResponse)
        api_result: ApiResult[str, None] = ApiResult()
        for result in response.results:
            api_result.add_outcome(result.group_id, result.error_code, None, AT_COORDINATOR)
        return api_result
