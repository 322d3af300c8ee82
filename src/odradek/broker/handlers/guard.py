"""Applies the ACL rule of an API (`access.rules`) to a request before its handler runs, on nodes with an authorizer.

A missing permission for the whole request rejects it. Denied topics, groups or config resources are removed from the request, and each
gets its error in the response. Handlers check only the permissions that the rule leaves to them.
"""

from __future__ import annotations

import copy
import logging
from collections.abc import Mapping
from contextlib import suppress
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import RequestRefused, SettingError
from odradek.base.steps import Steps, filter_in_steps
from odradek.broker.access.rules import RULES, RULES_ON_CONTROLLER, Need, Rule
from odradek.broker.handlers import guarded_topics
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.quorum.controller_listeners import is_for_controller
from odradek.config.group.settings import ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE, ERRORS_DEADLETTERQUEUE_TOPIC_NAME
from odradek.config.resource_type import ResourceType
from odradek.protocol import api_keys, apis
from odradek.protocol.tracing import is_standby_resource
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.handlers.signature import Handler
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.config.setting import Setting
    from odradek.protocol.message import Message
    from odradek.protocol.messages.describe_configs import DescribeConfigsRequest

log = logging.getLogger(__name__)

Value = TypeVar("Value")

CODE_BY_RESOURCE: Final[Mapping[ResourceKind, ErrorCode]] = {
    ResourceKind.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceKind.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceKind.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceKind.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceKind.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}
REFUSED: Final = "Authorization failed."
CONFIG_CHANGES: Final = (api_keys.ALTER_CONFIGS, api_keys.INCREMENTAL_ALTER_CONFIGS)

# Principals and hosts whose denied inter-node request has already been logged.
STRANGERS_MAX: Final = 100
_strangers: Final[set[tuple[str, str]]] = set()

_KIND_BY_TYPE: Final[Mapping[int, ResourceKind]] = {
    ResourceType.TOPIC: ResourceKind.TOPIC,
    ResourceType.GROUP: ResourceKind.GROUP,
    ResourceType.BROKER: ResourceKind.CLUSTER,
    ResourceType.BROKER_LOGGER: ResourceKind.CLUSTER,
    ResourceType.CLIENT_METRICS: ResourceKind.CLUSTER,
}


def guarded(access: Access, api_key: int, handler: Handler) -> Handler:
    """Wrap `handler` with the ACL rule of its API."""
    rule = RULES[api_key]
    on_controller = RULES_ON_CONTROLLER.get(api_key, rule)

    def handle_whole(node: Node, request: Message, context: RequestContext) -> Any:  # a response or an awaitable, like the handler
        """Without items to check, the authorization needs no time slices."""
        applied = on_controller if on_controller is not rule and is_for_controller(node.settings, context) else rule
        refusal = _refusal_of_request(access, applied, request, context)
        return handler(node, request, context) if refusal is None else refusal

    def handle(node: Node, request: Message, context: RequestContext) -> Any:  # as above
        return node.slices.run(authorize(node, request, context))

    def authorize(node: Node, request: Message, context: RequestContext) -> Steps[Any]:
        applied = on_controller if is_for_controller(node.settings, context) else rule
        if api_key == api_keys.DESCRIBE_CONFIGS and is_standby_resource(cast("DescribeConfigsRequest", request).resources):
            # Its handler authorizes each kind of query.
            applied = Rule()
        refused: list[Message] = []
        if applied.instead is None or not access.suffices(context, applied.instead.operation, ResourceKind.CLUSTER):
            refusal = _refusal_of_request(access, applied, request, context)
            if refusal is not None:
                return refusal
            if applied.each is not None:
                refused = yield from _take_out(access, node, applied.each, request, context)
        elif applied.shown is not None:
            applied = Rule()
        elif access.on_event is not None and api_key in (api_keys.CREATE_TOPICS, api_keys.DELETE_TOPICS):
            _audit_topics(access, node, applied, request, context)
        if not refused and applied.shown is None and api_key != api_keys.CREATE_TOPICS:
            return handler(node, request, context)
        return _respond(access, node, request, context, handler, applied, refused)

    has_items = any(it.each or it.shown or it.instead for it in (rule, on_controller))
    return handle if has_items or api_key in (api_keys.DESCRIBE_CONFIGS, api_keys.CREATE_TOPICS) else handle_whole


async def _respond(
    access: Access, node: Node, request: Message, context: RequestContext, handler: Handler, rule: Rule, refused: list[Message]
) -> Message:
    """Run the handler on the authorized items, filter its response, and add the errors for the denied items."""
    # OffsetDelete reports an error of the group even if all its topics are denied.
    if refused and not _names_anything(rule, request) and context.api_key != api_keys.OFFSET_DELETE:
        response = apis.response_type(context.api_key)()
    else:
        try:
            outcome = handler(node, request, context)
            response = await outcome if isawaitable(outcome) else outcome
        except RequestRefused as error:
            # The denied items are no longer in the request, but the client expects their results too.
            response = refusals.refusal(request, context, error.code, error.message)
        if getattr(response, "error_code", ErrorCode.NONE):
            return response
    if rule.shown is not None:
        await node.slices.finish(_leave_out(access, rule.shown, response, context))
    if context.api_key == api_keys.CREATE_TOPICS:
        guarded_topics.hide_settings(access, response, context)
    for one in refused:
        refusals.add_items(response, one, context)
    return response


def _refusal_of_request(access: Access, rule: Rule, request: Message, context: RequestContext) -> Message | None:
    """Return the error response if the client lacks a permission for the whole request."""
    for operation, resource, path in rule.whole:
        assert resource is not None, "what the whole request is about has one type"
        name = getattr(request, path[0]) if path else CLUSTER_NAME
        if not access.may(context, operation, resource, name or ""):
            if operation is AclOperation.CLUSTER_ACTION:
                _tell_of_stranger(context)
            return refusals.refusal(request, context, CODE_BY_RESOURCE[resource], REFUSED)
    return None


def _tell_of_stranger(context: RequestContext) -> None:
    """Log a denied inter-node request once per principal and host. It is the only sign of why such a cluster does not start."""
    stranger = (context.identity.principal, context.identity.host)
    if stranger in _strangers or len(_strangers) >= STRANGERS_MAX:
        return
    _strangers.add(stranger)
    extra = {"principal": stranger[0], "host": stranger[1], "request": apis.api_of(context.api_key).name}
    log.warning(
        "inter-node request was denied: a node's principal must be in super.users",
        extra={
            **extra,
            "help": "if the host is a node, add the principal to super.users on every node; no controller can be elected until then",
        },
    )


def _take_out(access: Access, node: Node, need: Need, request: Message, context: RequestContext) -> Steps[list[Message]]:
    """Remove the denied items from `request`, and return one error response for each error code."""
    refused: dict[ErrorCode, list[object]] = {}
    list_name = _list_name(need, context)
    kept = []
    for element in getattr(request, list_name) or ():
        yield
        kind, name = _subject(node, need, element)
        if kind is None or name is None:
            code = ErrorCode.NONE
        elif context.api_key == api_keys.DELETE_TOPICS and (isinstance(element, str) or element.name):
            code = guarded_topics.deletion_by_name(access, node, name, context)
        else:
            code = ErrorCode.NONE if access.may(context, need.operation, kind, name) else CODE_BY_RESOURCE[kind]
        if code is ErrorCode.NONE and kind is ResourceKind.GROUP and context.api_key in CONFIG_CHANGES:
            code = _dead_letter_refusal(access, node, element, context)
        if code is ErrorCode.NONE:
            kept.append(element)
        else:
            refused.setdefault(code, []).append(element)
    if not refused:
        return []
    responses = []
    for code, elements in refused.items():
        only_refused = copy.copy(request)
        if context.api_key == api_keys.DELETE_GROUPS:
            elements = list(dict.fromkeys(elements))
        setattr(only_refused, list_name, elements)
        message = error_entry(code).sentence if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else REFUSED
        response = refusals.refusal_of_items(only_refused, context, code, message)
        if context.api_key == api_keys.DELETE_TOPICS:
            guarded_topics.name_known(access, node, response, context)
        responses.append(response)
    setattr(request, list_name, kept)
    return responses


def _dead_letter_refusal(access: Access, node: Node, resource: Any, context: RequestContext) -> ErrorCode:
    """Authorize a change to a share group's dead letter queue. Brokers read the records and write the queue with their own principal.

    Choosing the topic requires WRITE on it. Copying reveals records of every topic that the group will ever consume, so it requires ALTER
    on the cluster, which is the permission to grant READ on those topics.
    """
    topic_setting, copy_setting = ERRORS_DEADLETTERQUEUE_TOPIC_NAME, ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE
    given = [config for config in resource.configs if config.value is not None]
    topic_texts, copy_texts = ([config.value for config in given if config.name == it.name] for it in (topic_setting, copy_setting))
    if not topic_texts and not copy_texts:
        return ErrorCode.NONE
    stored = node.image.configs.of(ResourceType.GROUP, resource.resource_name)
    topics = [topic for topic in _valid_values(topic_setting, topic_texts or [stored.get(topic_setting.name, "")]) if topic]
    if not all(access.may(context, AclOperation.WRITE, ResourceKind.TOPIC, topic) for topic in topics):
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    is_copying = any(_valid_values(copy_setting, copy_texts or [stored.get(copy_setting.name, "false")]))
    if is_copying and (topics or copy_texts) and not access.may(context, AclOperation.ALTER, ResourceKind.CLUSTER):
        return ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    return ErrorCode.NONE


def _valid_values(setting: Setting[Value], texts: list[str]) -> list[Value]:
    """Parse `texts`, and skip those that the controller will reject."""
    values = []
    for text in texts:
        with suppress(SettingError):
            values.append(setting.parse(text))
    return values


def _list_name(need: Need, context: RequestContext) -> str:
    return guarded_topics.list_of_deleted(context) if context.api_key == api_keys.DELETE_TOPICS else need.path[0]


def _audit_topics(access: Access, node: Node, rule: Rule, request: Message, context: RequestContext) -> None:
    need = rule.each
    assert need is not None, "the rules for creating and deleting topics name them"
    names = (_subject(node, need, element)[1] for element in getattr(request, _list_name(need, context)) or ())
    access.audit_cluster_permission(context, need.operation, ResourceKind.TOPIC, [name for name in names if name is not None])


def _subject(node: Node, need: Need, element: Any) -> tuple[ResourceKind | None, str | None]:
    """Return the resource type and name of a request item. Either is None if it is unknown, which the handler rejects."""
    if need.resource is None:
        kind = _KIND_BY_TYPE.get(element.resource_type)
        return kind, CLUSTER_NAME if kind is ResourceKind.CLUSTER else element.resource_name
    if isinstance(element, str):
        return need.resource, element
    if len(need.path) > 1:
        return need.resource, getattr(element, need.path[1])
    if element.name:
        return need.resource, element.name
    topic = node.image.topics.by_id.get(element.topic_id)
    return need.resource, None if topic is None else topic.name


def _names_anything(rule: Rule, request: Message) -> bool:
    return rule.each is None or any(getattr(request, name, None) for name in (rule.each.path[0], "topic_names"))


def _leave_out(access: Access, need: Need, response: Message, context: RequestContext) -> Steps[None]:
    assert need.resource is not None, "what a response shows has one type"
    list_name, field = need.path
    kind = need.resource
    shown = yield from filter_in_steps(
        lambda one: access.can(context, need.operation, kind, getattr(one, field)), getattr(response, list_name)
    )
    setattr(response, list_name, shown)
