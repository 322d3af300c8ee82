"""Builds the error response of any API, for rejected requests and for APIs that are advertised but not implemented.

`handle` serves APIs that have no handler. It returns the error that the same Apache Kafka release returns when the feature is disabled. If
Kafka cannot disable the feature, the error is UNSUPPORTED_VERSION, which every client understands. COMPATIBILITY.md lists these APIs as not
served.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.error_responses import (
    ADDED_PARTITIONS_BY_TOPIC,
    ECHOES_BY_MODULE,
    FETCHED_OFFSETS_BY_GROUP,
    FETCHED_OFFSETS_BY_TOPIC,
    FOUND_COORDINATORS,
    ITEM_ECHOES,
    Echo,
    repeat,
)
from odradek.protocol import api_keys, apis
from odradek.protocol.field_versions import (
    ADD_PARTITIONS_TO_TXN_ERROR_CODE_SINCE,
    ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE,
    CREATE_DELEGATION_TOKEN_TOKEN_REQUESTER_PRINCIPAL_TYPE_SINCE,
    ELECT_LEADERS_RESPONSE_ERROR_CODE_SINCE,
    FIND_COORDINATOR_COORDINATORS_SINCE,
    JOIN_GROUP_PROTOCOL_NAME_NULLABLE_SINCE,
    OFFSET_FETCH_GROUPS_SINCE,
    OFFSET_FETCH_RESPONSE_ERROR_CODE_SINCE,
)
from odradek.protocol.message import Message

if TYPE_CHECKING:
    from odradek.broker.node import Node

NO_AUTHORIZER: Final = "No Authorizer is configured."

TOKEN_KEYS: Final = range(api_keys.CREATE_DELEGATION_TOKEN, api_keys.DESCRIBE_DELEGATION_TOKEN + 1)
_CODE_BY_KEY: Final[Mapping[int, tuple[ErrorCode, str | None]]] = {
    # These requests are never valid on a listener without SASL.
    **dict.fromkeys((api_keys.SASL_HANDSHAKE, api_keys.SASL_AUTHENTICATE), (ErrorCode.ILLEGAL_SASL_STATE, None)),
    **dict.fromkeys((api_keys.DESCRIBE_ACLS, api_keys.CREATE_ACLS, api_keys.DELETE_ACLS), (ErrorCode.SECURITY_DISABLED, NO_AUTHORIZER)),
    # Unauthenticated clients may not request tokens, which is checked first.
    **dict.fromkeys(TOKEN_KEYS, (ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, None)),
}
_NOT_SERVED: Final = (ErrorCode.UNSUPPORTED_VERSION, "This API is not supported by this release.")


def handle(node: Node, request: Message, context: RequestContext) -> Message:
    """Reject a request of an API that has no handler."""
    code, message = refusal_code(context.api_key)
    return refusal(request, context, code, message)


def refusal_code(api_key: int) -> tuple[ErrorCode, str | None]:
    """Return the error code and message that `handle` uses for an API."""
    return _CODE_BY_KEY.get(api_key, _NOT_SERVED)


def refusal(request: Message, context: RequestContext, code: ErrorCode, message: str | None) -> Message:
    """Return a response to `request` with `code` in every error field."""
    module = apis.api_of(context.api_key).module
    response = apis.response_type(context.api_key)()
    for echo in _echoes(context, module):
        repeat(echo, request, response, module=module, version=context.api_version, code=code, message=message)
    if hasattr(response, "error_code") and _has_error_at_top(context):
        response.error_code = int(code)
        if hasattr(response, "error_message"):
            response.error_message = message
    _fill_in(response, context)
    return response


def refusal_of_items(request: Message, context: RequestContext, code: ErrorCode, message: str | None) -> Message:
    """Like `refusal`, but also sets per-item errors for APIs whose whole-request error response lists no items."""
    echoes = ITEM_ECHOES.get(context.api_key)
    if echoes is None:
        return refusal(request, context, code, message)
    response = apis.response_type(context.api_key)()
    module = apis.api_of(context.api_key).module
    for echo in echoes:
        repeat(echo, request, response, module=module, version=context.api_version, code=code, message=message)
    return response


def add_items(response: Message, refused: Message, context: RequestContext) -> None:
    """Append the items of a `refusal_of_items` response to the response for the other items."""
    echoes = ITEM_ECHOES.get(context.api_key) or _echoes(context, apis.api_of(context.api_key).module)
    for target in dict.fromkeys(echo.target for echo in echoes):
        getattr(response, target).extend(getattr(refused, target))


def _echoes(context: RequestContext, module: str) -> tuple[Echo, ...]:
    key, version = context.api_key, context.api_version
    if key == api_keys.ADD_PARTITIONS_TO_TXN:
        return (ADDED_PARTITIONS_BY_TOPIC,) if version < ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE else ()
    if key == api_keys.OFFSET_FETCH and version < OFFSET_FETCH_RESPONSE_ERROR_CODE_SINCE:
        return (FETCHED_OFFSETS_BY_TOPIC,)
    if key == api_keys.OFFSET_FETCH:
        return (FETCHED_OFFSETS_BY_GROUP,) if version >= OFFSET_FETCH_GROUPS_SINCE else ()
    if key == api_keys.FIND_COORDINATOR:
        return (FOUND_COORDINATORS,) if version >= FIND_COORDINATOR_COORDINATORS_SINCE else ()
    return ECHOES_BY_MODULE.get(module, ())


def _has_error_at_top(context: RequestContext) -> bool:
    key, version = context.api_key, context.api_version
    if key == api_keys.OFFSET_FETCH:
        return OFFSET_FETCH_RESPONSE_ERROR_CODE_SINCE <= version < OFFSET_FETCH_GROUPS_SINCE
    if key == api_keys.FIND_COORDINATOR:
        return version < FIND_COORDINATOR_COORDINATORS_SINCE
    if key == api_keys.ADD_PARTITIONS_TO_TXN:
        return version >= ADD_PARTITIONS_TO_TXN_ERROR_CODE_SINCE
    return key != api_keys.ELECT_LEADERS or version >= ELECT_LEADERS_RESPONSE_ERROR_CODE_SINCE


def _fill_in(response: Message, context: RequestContext) -> None:
    """Set the non-error fields to the values in Kafka's error responses."""
    filled = cast(Any, response)  # one of several generated classes, depending on the API key
    key = context.api_key
    if key == api_keys.FIND_COORDINATOR:
        for found in filled.coordinators if context.api_version >= FIND_COORDINATOR_COORDINATORS_SINCE else [filled]:
            found.node_id = found.port = -1
    elif key == api_keys.JOIN_GROUP:
        filled.protocol_name = None if context.api_version >= JOIN_GROUP_PROTOCOL_NAME_NULLABLE_SINCE else ""
    elif key in (api_keys.OFFSET_FETCH, api_keys.DELETE_RECORDS):
        for topic in filled.topics:
            for partition in topic.partitions:
                if key == api_keys.OFFSET_FETCH:
                    partition.committed_offset = -1
                else:
                    partition.low_watermark = -1
    elif key == api_keys.DESCRIBE_CLIENT_QUOTAS:
        filled.entries = None
    elif key == api_keys.PRODUCE:
        for topic in filled.responses:
            for partition in topic.partition_responses:
                partition.base_offset = -1
    elif key == api_keys.FETCH:
        for topic in filled.responses:
            for partition in topic.partitions:
                partition.high_watermark = -1
    elif key == api_keys.CREATE_DELEGATION_TOKEN:
        principal_type, _, principal_name = context.principal.partition(":")
        filled.principal_type, filled.principal_name = principal_type, principal_name
        if context.api_version >= CREATE_DELEGATION_TOKEN_TOKEN_REQUESTER_PRINCIPAL_TYPE_SINCE:
            filled.token_requester_principal_type, filled.token_requester_principal_name = principal_type, principal_name
        filled.issue_timestamp_ms = filled.expiry_timestamp_ms = filled.max_timestamp_ms = -1
