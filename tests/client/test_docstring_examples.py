"""Everything that users of `odradek.client` call has an example in its docstring, and each of them does what it says."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from odradek.client.admin.admin import Admin
from odradek.client.producer.producer import Producer
from odradek.testing import Kafka
from tests.client.docstring_examples import ORDERS, Documented, check_syntax, documented, run_examples

ALL = list(documented())


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    """A node with three orders, a group that has read one, and somebody who has had a transaction."""

    async def prepare(address: str) -> None:
        async with Admin(address) as admin, Producer(address) as producer:
            await producer.send_many("orders", ["tea", "coffee", "milk"])
            await admin.commit_offsets("reports", {ORDERS: 1})
            await admin.share_groups.set_starts("workers", {ORDERS: 1})
            await admin.fence_producer("till")

    access = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    with Kafka(access) as kafka:
        for name in ("orders", "returns", "drinks", "parcels"):
            kafka.create_topic(name)
        asyncio.run(prepare(kafka.bootstrap))
        yield kafka.bootstrap


def test_everything_that_users_call_has_an_example() -> None:
    assert [one.name for one in ALL if not one.examples] == []


@pytest.mark.parametrize("one", ALL, ids=[one.name for one in ALL])
def test_example_prints_what_it_says(one: Documented, bootstrap: str) -> None:
    if one.why_not_run is not None:
        check_syntax(one)
        pytest.skip(one.why_not_run)
    assert run_examples(one, bootstrap) == []
