"""The interface through which admin operations send requests, with or without an event loop."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

from odradek.client.connection.core.cluster import Broker, Cluster
from odradek.client.connection.core.keyed_call import Call, K, Outcomes, V, in_parts
from odradek.client.errors import UnknownBroker

# A cluster may have more topics than fit into one response.
TOPICS_PER_REQUEST_MAX: Final = 500
LISTINGS_MAX: Final = 3


class Asking(Protocol):
    """Sends admin requests. `Questions` uses asyncio; `DirectQuestions` uses blocking sockets."""

    def broker(self, node_id: int) -> Broker | None: ...

    async def cluster(self, topics: Iterable[str] | None) -> Cluster: ...

    async def each(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]: ...

    async def each_prompt(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]: ...

    async def one(self, call: Call[K, V], key: K) -> V: ...


async def from_every_broker(questions: Asking, call: Call[int, V]) -> dict[int, V]:
    """The result of each live broker. If one goes down meanwhile, all are queried again, because they have taken over its work."""
    for _ in range(LISTINGS_MAX):
        outcomes = await questions.each(call, (await questions.cluster([])).brokers)
        if not any(isinstance(error, UnknownBroker) for error in outcomes.refused.values()):
            break
    return outcomes.all()


async def described_topics(questions: Asking, topics: Iterable[str] | None) -> Cluster:
    """The topics with these names, or all topics, in as many requests as that takes."""
    names = None if topics is None else sorted(topics)
    if not names:
        return await questions.cluster(names)
    parts = [await questions.cluster(part) for part in in_parts(names, TOPICS_PER_REQUEST_MAX)]
    return Cluster(parts[-1].brokers, {name: topic for part in parts for name, topic in part.topics.items()})
