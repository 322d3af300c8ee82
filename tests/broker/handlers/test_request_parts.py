"""A change that is split into parts reports every item, also when the controller fails midway."""

import asyncio
from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.handlers.request_parts import SPLITS, in_parts
from odradek.broker.handlers.unsupported import refusal_of_items
from odradek.broker.requests.slices import Slices
from odradek.protocol.apis import API_BY_KEY
from tests.system.generated_requests.messages import Labels, build

COUNT = 400
ITEMS = {
    "groups_names": str,
    "topics": lambda name: {"name": name},
    "resources": lambda name: {"resource_name": name},
    "entries": lambda name: {"entity": [{"entity_name": name}]},
    "topic_partitions": lambda name: {"topic": name, "partitions": [0]},
}


@pytest.mark.parametrize("api", [API_BY_KEY[key] for key, splits in SPLITS.items() if splits[0].identity], ids=lambda api: api.name)
def test_items_after_a_failed_part_get_its_error(api):
    split, applied = SPLITS[api.key][0], []
    request = build(api.name, api.version_max, {split.items: [ITEMS[split.items](f"n{number}") for number in range(COUNT)]}, Labels())

    def handler(node, part, context):
        if applied:
            raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT)
        applied.extend(getattr(part, split.items))
        return refusal_of_items(part, context, ErrorCode.NONE, None)

    context = SimpleNamespace(api_key=api.key, api_version=api.version_max)
    response = asyncio.run(in_parts(api.key, handler)(SimpleNamespace(slices=Slices()), request, context))

    codes = [getattr(it, "partition_result", [it])[0].error_code for it in getattr(response, split.results)]
    assert 0 < len(applied) < COUNT
    assert codes == [ErrorCode.NONE] * len(applied) + [ErrorCode.REQUEST_TIMED_OUT] * (COUNT - len(applied))
