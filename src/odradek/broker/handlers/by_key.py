"""Maps an API key to its handler: `handle` in the module named after the API, or a handler that several APIs share."""

from __future__ import annotations

import importlib
from typing import Any, cast

from odradek.broker.handlers import forwarding, quorum
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.handlers.request_parts import SPLITS, in_parts
from odradek.broker.handlers.signature import Handler
from odradek.broker.node import Node
from odradek.broker.requests.context import RequestContext
from odradek.broker.requests.repeats import RESOURCES_BY_API, check_repeats
from odradek.protocol import apis
from odradek.protocol.message import Message


def handler_of(api_key: int) -> Handler:
    """Return the handler of an API, importing its module on first use. An API without one gets `refusals.handle`."""
    if api_key in forwarding.FORWARDED_KEYS:
        return forwarding.handle
    if api_key in quorum.QUORUM_KEYS:
        return quorum.handle
    if api_key in refusals.TOKEN_KEYS:
        from odradek.broker.handlers import delegation_tokens

        return delegation_tokens.handle
    name = f"odradek.broker.handlers.{apis.API_BY_KEY[api_key].module}"
    try:
        return cast(Handler, importlib.import_module(name).handle)
    except ModuleNotFoundError as error:
        if error.name != name:
            raise
        return refusals.handle


def handler_on(node: Node, api_key: int) -> Handler:
    """Like `handler_of`, with the ACL checks of `node`, the limit on repeated resources, and the splitting of large requests."""
    handler = handler_of(api_key)
    if api_key in SPLITS:
        handler = in_parts(api_key, handler)
    if api_key in RESOURCES_BY_API:
        handler = _with_repeats_limit(handler)
    if node.access is None:
        return handler
    # A node without an authorizer never imports this module.
    from odradek.broker.handlers.guard import guarded

    return guarded(node.access, api_key, handler)


def _with_repeats_limit(handler: Handler) -> Handler:
    def handle(node: Node, request: Message, context: RequestContext) -> Any:  # a response or an awaitable, as the handler returns it
        check_repeats(context.api_key, request)
        return handler(node, request, context)

    return handle
