"""Serves a request with many independent items in parts, with pauses between them, and joins the responses.

Only APIs whose items also succeed or fail individually in Apache Kafka are listed. Offset commits, ACL changes and reassignments are
atomic, so they are never split. Each part of a change costs one commit of the metadata log, which every broker applies in one turn.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Hashable, Iterator, Mapping
from inspect import isawaitable
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.quick_tuple import NamedTuple
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.requests.message_size import count_entries
from odradek.broker.requests.slices import Pacer
from odradek.controller.refusal import RECORDS_PER_REQUEST_MAX
from odradek.protocol import api_keys

if TYPE_CHECKING:
    from odradek.broker.handlers.signature import Handler
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


class Split(NamedTuple):
    """The names of the request's array and of the response's, and the array entries at any depth that fill a part.

    Requests that change something have `identity`. They are not split if they repeat an item, because a repetition affects the result.
    """

    items: str
    results: str
    entries_max: int
    identity: Callable[[Any], Hashable] | None = None


def _entity(entry: Any) -> Hashable:
    return frozenset((one.entity_type, one.entity_name) for one in entry.entity)


_RESOURCE: Final = attrgetter("resource_type", "resource_name")
SPLITS: Final[Mapping[int, tuple[Split, ...]]] = {
    api_keys.DESCRIBE_PRODUCERS: (Split("topics", "topics", 200),),
    api_keys.OFFSET_FOR_LEADER_EPOCH: (Split("topics", "topics", 200),),
    api_keys.FIND_COORDINATOR: (Split("coordinator_keys", "coordinators", 100),),
    api_keys.OFFSET_FETCH: (Split("groups", "groups", 10),),
    api_keys.DESCRIBE_GROUPS: (Split("groups", "groups", 10),),
    api_keys.CONSUMER_GROUP_DESCRIBE: (Split("group_ids", "groups", 10),),
    api_keys.SHARE_GROUP_DESCRIBE: (Split("group_ids", "groups", 10),),
    api_keys.STREAMS_GROUP_DESCRIBE: (Split("group_ids", "groups", 10),),
    api_keys.DESCRIBE_TRANSACTIONS: (Split("transactional_ids", "transaction_states", 50),),
    api_keys.DELETE_GROUPS: (Split("groups_names", "results", 50, str),),
    api_keys.DELETE_TOPICS: (Split("topics", "responses", 50, attrgetter("name", "topic_id")), Split("topic_names", "responses", 50, str)),
    api_keys.CREATE_PARTITIONS: (Split("topics", "results", 50, attrgetter("name")),),
    api_keys.ALTER_CONFIGS: (Split("resources", "responses", 100, _RESOURCE),),
    api_keys.INCREMENTAL_ALTER_CONFIGS: (Split("resources", "responses", 100, _RESOURCE),),
    api_keys.ALTER_CLIENT_QUOTAS: (Split("entries", "entries", 300, _entity),),
    api_keys.ELECT_LEADERS: (Split("topic_partitions", "replica_election_results", 200, attrgetter("topic")),),
}
# A request with no more items than this is never split.
WHOLE_ITEMS_MAX: Final = 10


def in_parts(api_key: int, handler: Handler) -> Handler:
    """Wrap the handler of an API in `SPLITS`."""

    def handle(node: Node, request: Any, context: RequestContext) -> Any:  # a response or an awaitable, like the handler
        for split in SPLITS[api_key]:
            if _is_divisible(getattr(request, split.items) or [], split):
                return _serve_parts(node, request, context, handler, split)
        return handler(node, request, context)

    return handle


def _is_divisible(items: list[Any], split: Split) -> bool:
    if len(items) <= WHOLE_ITEMS_MAX:
        return False
    return split.identity is None or (len(items) <= RECORDS_PER_REQUEST_MAX and len(set(map(split.identity, items))) == len(items))


def _ranges(items: list[Any], entries_max: int) -> Iterator[tuple[int, int]]:
    start = count = 0
    for end, item in enumerate(items, 1):
        count += 1 if isinstance(item, str) else count_entries(item, entries_max)
        if count >= entries_max or end == len(items):
            yield start, end
            start, count = end, 0


def _with_items(request: Any, split: Split, items: list[Any]) -> Any:
    part = copy.copy(request)
    setattr(part, split.items, items)
    return part


async def _serve_parts(node: Node, request: Any, context: RequestContext, handler: Handler, split: Split) -> Any:
    """If a part fails as a whole after earlier parts have changed something, its items and the remaining ones get that error."""
    items = getattr(request, split.items)
    pacer = Pacer(node.slices)
    response = None
    for start, end in _ranges(items, split.entries_max):
        await pacer.pause_if_due()
        try:
            outcome = handler(node, _with_items(request, split, items[start:end]), context)
            part = await outcome if isawaitable(outcome) else outcome
            if getattr(part, "error_code", ErrorCode.NONE):
                raise RequestRefused(ErrorCode(part.error_code), getattr(part, "error_message", None))
        except RequestRefused as error:
            if response is None or split.identity is None:
                raise
            rest = refusals.refusal_of_items(_with_items(request, split, items[start:]), context, error.code, error.message)
            return _joined(response, rest, split)
        response = part if response is None else _joined(response, part, split)
    return response


def _joined(response: Any, part: Any, split: Split) -> Any:
    getattr(response, split.results).extend(getattr(part, split.results))
    response.throttle_time_ms = max(response.throttle_time_ms, part.throttle_time_ms)
    return response
