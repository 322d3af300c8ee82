"""Has a request pass the rule of its API (`access.rules`) before its handler sees it, on nodes with an authorizer.

Who may not do what the whole request is about gets a refusal. Where single topics, groups or settings are refused, the handler gets the
request without them, and each of them has its error in the response. So handlers know of no rights but those that the rule leaves to them.
"""

from __future__ import annotations

import copy
import logging
from collections.abc import Mapping
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Final

from odradek.base.error_codes import ErrorCode
from odradek.broker.access.rules import RULES, RULES_ON_CONTROLLER, Need, Rule
from odradek.broker.handlers import guarded_topics
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.quorum.controller_listeners import is_for_controller
from odradek.config.resource_type import ResourceType
from odradek.protocol import api_keys, apis
from odradek.security.acl import CLUSTER_NAME, AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.handlers.by_key import Handler
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext
    from odradek.protocol.message import Message

log = logging.getLogger("odradek.broker.guard")

CODE_BY_RESOURCE: Final[Mapping[ResourceKind, ErrorCode]] = {
    ResourceKind.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceKind.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceKind.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceKind.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceKind.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}
REFUSED: Final = "Authorization failed."

# Who was refused what only nodes may do, and is in the log already.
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
    """`handler` behind the rule of its API."""
    rule = RULES[api_key]
    on_controller = RULES_ON_CONTROLLER.get(api_key, rule)

    def handle(node: Node, request: Message, context: RequestContext) -> Any:  # as the handler has it: a response, or one that comes later
        applied = on_controller if is_for_controller(node.settings, context) else rule
        refused: list[Message] = []
        if applied.instead is None or not access.suffices(context, applied.instead.operation, ResourceKind.CLUSTER):
            for need in applied.whole:
                code = _refusal_of_all(access, need, request, context)
                if code is not ErrorCode.NONE:
                    return refusals.refusal(request, context, code, REFUSED)
            if applied.each is not None:
                refused = _take_out(access, node, applied.each, request, context)
        elif applied.shown is not None:
            applied = Rule()
        if not refused and applied.shown is None and api_key != api_keys.CREATE_TOPICS:
            return handler(node, request, context)
        return _respond(access, node, request, context, handler, applied, refused)

    return handle


async def _respond(
    access: Access, node: Node, request: Message, context: RequestContext, handler: Handler, rule: Rule, refused: list[Message]
) -> Message:
    """What the handler says of all that it may, with all that was refused."""
    if refused and not _names_anything(rule, request):
        response = apis.response_type(context.api_key)()
    else:
        outcome = handler(node, request, context)
        response = await outcome if isawaitable(outcome) else outcome
    if rule.shown is not None:
        _leave_out(access, rule.shown, response, context)
    if context.api_key == api_keys.CREATE_TOPICS:
        guarded_topics.hide_settings(access, response, context)
    for one in refused:
        refusals.add_items(response, one, context)
    return response


def _refusal_of_all(access: Access, need: Need, request: Message, context: RequestContext) -> ErrorCode:
    assert need.resource is not None, "what the whole request is about has one type"
    name = getattr(request, need.path[0]) if need.path else CLUSTER_NAME
    if access.may(context, need.operation, need.resource, name or ""):
        return ErrorCode.NONE
    if need.operation is AclOperation.CLUSTER_ACTION:
        _tell_of_stranger(context)
    return CODE_BY_RESOURCE[need.resource]


def _tell_of_stranger(context: RequestContext) -> None:
    """A cluster whose nodes refuse each other does not start, and says nothing else about it."""
    stranger = (context.identity.principal, context.identity.host)
    if stranger in _strangers or len(_strangers) >= STRANGERS_MAX:
        return
    _strangers.add(stranger)
    extra = {"principal": stranger[0], "host": stranger[1], "request": apis.api_of(context.api_key).name}
    log.warning("request between nodes was refused: a node's principal has to be one of super.users", extra=extra)


def _take_out(access: Access, node: Node, need: Need, request: Message, context: RequestContext) -> list[Message]:
    """Take out of `request` what its client may not; the responses that say so, one for each code."""
    refused: dict[ErrorCode, list[object]] = {}
    list_name = guarded_topics.list_of_deleted(context) if context.api_key == api_keys.DELETE_TOPICS else need.path[0]
    kept = []
    for element in getattr(request, list_name) or ():
        kind, name = _subject(node, need, element)
        if kind is None or name is None or access.may(context, need.operation, kind, name):
            kept.append(element)
        else:
            refused.setdefault(CODE_BY_RESOURCE[kind], []).append(element)
    if not refused:
        return []
    responses = []
    for code, elements in refused.items():
        only_refused = copy.copy(request)
        setattr(only_refused, list_name, elements)
        response = refusals.refusal_of_items(only_refused, context, code, REFUSED)
        if context.api_key == api_keys.DELETE_TOPICS:
            guarded_topics.name_known(access, node, response, context)
        responses.append(response)
    setattr(request, list_name, kept)
    return responses


def _subject(node: Node, need: Need, element: Any) -> tuple[ResourceKind | None, str | None]:
    """What an element of a request is about; None for what the handler has to refuse, because there is no such thing."""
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


def _leave_out(access: Access, need: Need, response: Message, context: RequestContext) -> None:
    assert need.resource is not None, "what a response shows has one type"
    list_name, field = need.path
    shown = [one for one in getattr(response, list_name) if access.can(context, need.operation, need.resource, getattr(one, field))]
    setattr(response, list_name, shown)
