"""The type of a request handler."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.broker.node import Node
from odradek.broker.requests.context import RequestContext

# Takes the request of its API, and returns the response or an awaitable of it.
Handler = Callable[[Node, Any, RequestContext], Any]
