"""The three internal topics of a distributed cluster. They use Kafka's formats, so Java and Odradek workers can replace each other.

    async with TopicStore(settings, client_settings, state) as store: ...

On entry, the state has caught up with the topics. One consumer reads all partitions, and one producer writes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Self, final

from odradek.base.errors import StartRefused
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.configs import Written
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind, State
from odradek.services.state_topics import READING, WRITING, StateTopics, TopicPlan, compact_often, prepared

log = logging.getLogger("odradek.connect")


@final
class TopicStore:
    """Use it as an async context manager."""

    def __init__(self, topics: Mapping[Kind, TopicPlan], client: ClientSettings, state: State, *, timeout_s: float = 30.0) -> None:
        self.state = state
        self.cluster_id = ""
        self.plans = topics
        self._kinds = {plan.name: kind for kind, plan in topics.items()}
        self._client = client
        self._timeout_s = timeout_s

    async def __aenter__(self) -> Self:
        """Raises StartRefused if a topic is misconfigured or cannot be read."""
        async with Admin(settings=self._client.admin()) as admin:
            self.cluster_id = (await admin.describe_cluster()).cluster_id
            partitions = [
                TopicPartition(plan.name, index)
                for plan in self.plans.values()
                for index in range(await prepared(admin, plan, holds="connectors", log=log))
            ]
            await compact_often(admin, [plan.name for kind, plan in self.plans.items() if kind is not Kind.CONFIG], log=log)
        self._shared = StateTopics(
            Producer(settings=self._client.producer(WRITING), on_failure=log_failure),
            Consumer(settings=self._client.consumer({**READING, "isolation.level": "read_committed"})),
            partitions,
            lambda record: self.state.replay(self._kinds[record.topic], record.offset, record.key, record.value),
            on_unreadable=lambda error: log.warning("cannot read Connect's internal topics", extra={"reason": str(error)}),
        )
        await self._shared.__aenter__()
        try:
            await self.catch_up()
        except BaseException as error:
            await self._shared.__aexit__()
            if isinstance(error, StoreFailed):
                raise StartRefused(str(error)) from error
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._shared.__aexit__()

    async def diverged(self) -> LogDiverged:
        """Wait until a topic turns out to be rewound or replaced. The state is invalid from then on, and every call fails."""
        return await self._shared.diverged()

    def positions(self) -> dict[TopicPartition, int | None]:
        return self._shared.positions()

    async def write(self, kind: Kind, records: Sequence[Written]) -> None:
        """Append records and wait until the state reflects them. Raises StoreFailed."""
        plan = self.plans[kind]
        try:
            async with asyncio.timeout(self._timeout_s):
                await self._shared.write(plan.name, records, partition=0 if kind is Kind.CONFIG else None)
        except TimeoutError:
            raise StoreFailed(f"a write to the topic {plan.name} did not complete within {self._timeout_s:g} s") from None
        except ClientError as error:
            raise StoreFailed(f"cannot write to the topic {plan.name}: {error}") from error

    async def catch_up(self) -> None:
        """Wait until the state reflects all previously committed records. Raises StoreFailed."""
        await self._caught_up(self._shared.catch_up)

    async def catch_up_offsets(self) -> None:
        """Read to the log end, because committed transactions may follow an open one and would otherwise be missed."""
        name = self.plans[Kind.OFFSET].name

        async def until_end() -> None:
            async with Admin(settings=self._client.admin()) as admin:
                ends = await admin.log_end_offsets([one for one in self._shared.consumer.positions() if one.topic == name])
            await self._shared.reached(ends)

        await self._caught_up(until_end)

    async def _caught_up(self, read: Callable[[], Awaitable[None]]) -> None:
        try:
            async with asyncio.timeout(self._timeout_s):
                await read()
        except TimeoutError:
            raise StoreFailed(f"Connect's internal topics were not read within {self._timeout_s:g} s") from None
        except ClientError as error:
            raise StoreFailed(f"Connect's internal topics cannot be read: {error}") from error
