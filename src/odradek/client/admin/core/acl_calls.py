"""Requests about access control lists (`Admin.createAcls`, `describeAcls`, `deleteAcls`)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER
from odradek.client.connection.core.keyed_call import ApiResult, Ask, in_parts
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.client.errors import BrokerError
from odradek.protocol.field_versions import METADATA_TOPIC_AUTHORIZED_OPERATIONS_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse
from odradek.protocol.messages.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.security.acl import Acl, AclFilter, AclOperation, PatternType, Permission, ResourceKind


@final
class CreateAcls:
    """Creates ACLs. An existing ACL is not an error."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[Acl] = ControllerLookup()

    def asks(self, keys: Collection[Acl]) -> Iterator[Ask[Acl]]:
        for part in in_parts(keys):
            creations = [
                AclCreation(one.resource, one.name, one.pattern, one.principal, one.host, one.operation, one.permission) for one in part
            ]
            yield Ask(CreateAclsRequest(creations=creations), CreateAclsResponse, part)

    def read(self, node_id: int, ask: Ask[Acl], response: Message) -> ApiResult[Acl, None]:
        assert isinstance(response, CreateAclsResponse)
        api_result: ApiResult[Acl, None] = ApiResult()
        # The results have no names and are in the order of the request.
        for acl, result in zip(ask.keys, response.results, strict=True):
            api_result.add_outcome(acl, result.error_code, result.error_message, AT_CONTROLLER)
        return api_result


@final
class DescribeAcls:
    """Lists the ACLs that match a filter, which is the key."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[AclFilter] = ControllerLookup()

    def asks(self, keys: Collection[AclFilter]) -> Iterator[Ask[AclFilter]]:
        for one in keys:
            request = DescribeAclsRequest(
                resource_type_filter=one.resource,
                resource_name_filter=one.name,
                pattern_type_filter=one.pattern,
                principal_filter=one.principal,
                host_filter=one.host,
                operation=one.operation,
                permission_type=one.permission,
            )
            yield Ask(request, DescribeAclsResponse, [one])

    def read(self, node_id: int, ask: Ask[AclFilter], response: Message) -> ApiResult[AclFilter, Sequence[Acl]]:
        assert isinstance(response, DescribeAclsResponse)
        (key,) = ask.keys
        api_result: ApiResult[AclFilter, Sequence[Acl]] = ApiResult()
        if response.error_code == ErrorCode.NONE:
            api_result.done[key] = [
                _acl(found.resource_type, found.resource_name, found.pattern_type, entry)
                for found in response.resources
                for entry in found.acls
            ]
        else:
            api_result.add_error(key, response.error_code, response.error_message, AT_CONTROLLER)
        return api_result


@final
class DeleteAcls:
    """Deletes and returns the ACLs that match each filter. If one cannot be deleted, its filter fails."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[AclFilter] = ControllerLookup()

    def asks(self, keys: Collection[AclFilter]) -> Iterator[Ask[AclFilter]]:
        for part in in_parts(keys):
            filters = [
                DeleteAclsFilter(one.resource, one.name, one.pattern, one.principal, one.host, one.operation, one.permission)
                for one in part
            ]
            yield Ask(DeleteAclsRequest(filters=filters), DeleteAclsResponse, part)

    def read(self, node_id: int, ask: Ask[AclFilter], response: Message) -> ApiResult[AclFilter, Sequence[Acl]]:
        assert isinstance(response, DeleteAclsResponse)
        api_result: ApiResult[AclFilter, Sequence[Acl]] = ApiResult()
        for key, result in zip(ask.keys, response.filter_results, strict=True):
            failed = next((one for one in result.matching_acls if one.error_code != ErrorCode.NONE), None)
            if result.error_code != ErrorCode.NONE:
                api_result.add_error(key, result.error_code, result.error_message, AT_CONTROLLER)
            elif failed is not None:
                api_result.refused[key] = BrokerError(failed.error_code, failed.error_message)
            else:
                api_result.done[key] = [_acl(one.resource_type, one.resource_name, one.pattern_type, one) for one in result.matching_acls]
        return api_result


class _Entry(Protocol):
    """The ACL fields that both responses share."""

    principal: str
    host: str
    operation: int
    permission_type: int


def _acl(resource_type: int, resource_name: str, pattern_type: int, entry: _Entry) -> Acl:
    return Acl(
        resource=ResourceKind(resource_type),
        name=resource_name,
        pattern=PatternType(pattern_type),
        principal=entry.principal,
        host=entry.host,
        operation=AclOperation(entry.operation),
        permission=Permission(entry.permission_type),
    )


def exact_filter(entry: Acl) -> AclFilter:
    return AclFilter(
        resource=entry.resource,
        name=entry.name,
        pattern=entry.pattern,
        principal=entry.principal,
        host=entry.host,
        operation=entry.operation,
        permission=entry.permission,
    )


@final
class DescribeTopicOperations:
    """The operations that the caller may perform on each topic (KIP-430)."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for names in in_parts(keys):
            yield Ask(topic_operations_request(names), MetadataResponse, names, version_min=METADATA_TOPIC_AUTHORIZED_OPERATIONS_SINCE)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, frozenset[AclOperation]]:
        assert isinstance(response, MetadataResponse)
        return ApiResult(done=read_topic_operations(ask.keys, response))


def topic_operations_request(names: Collection[str]) -> MetadataRequest:
    topics = [MetadataRequestTopic(name=name) for name in names]
    return MetadataRequest(topics=topics, allow_auto_topic_creation=False, include_topic_authorized_operations=True)


def read_topic_operations(names: Collection[str], response: MetadataResponse) -> dict[str, frozenset[AclOperation]]:
    bits_by_name = {topic.name: topic.topic_authorized_operations for topic in response.topics}
    return {name: operations_in(bits_by_name.get(name, 0)) for name in names}


def operations_in(bits: int) -> frozenset[AclOperation]:
    """Decode the authorized operations of a response."""
    return frozenset(operation for operation in AclOperation if bits >> operation & 1)
