"""Sends admin requests through asyncio, with a timeout for each operation or a deadline that several share."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final, final

from odradek.client.connection.core.cluster import Broker, Cluster
from odradek.client.connection.core.keyed_call import Call, K, Outcomes, V
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import ClientError

PROMPT_S_MAX: Final = 3.0


@final
class Questions:
    """The request sender that the parts of `AdminClient` share."""

    __slots__ = ("_requester", "_shared_deadline", "_timeout_s")

    def __init__(self, requester: Requester, timeout_s: float, shared_deadline: Deadline | None = None) -> None:
        self._requester = requester
        self._timeout_s = timeout_s
        self._shared_deadline = shared_deadline

    def broker(self, node_id: int) -> Broker | None:
        """A broker that a response has named."""
        return self._requester.pool.broker(node_id)

    async def cluster(self, topics: Iterable[str] | None) -> Cluster:
        """The brokers and these topics; all topics where None is given."""
        return await self._requester.cluster(topics, self._deadline())

    async def each(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """The outcome for each key. A broker that is down fails only the keys that name it, with `UnknownBroker`."""
        return await self._requester.ask(call, keys, self._deadline(), waits_for_brokers=False)

    async def each_prompt(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """Like `each`, but a broker that does not respond within `PROMPT_S_MAX` fails only its own key."""
        outcomes: Outcomes[K, V] = Outcomes()
        deadline = Deadline.after(min(self._timeout_s, PROMPT_S_MAX))

        async def request(key: K) -> None:
            try:
                outcomes.done[key] = (await self._requester.ask(call, [key], deadline)).single()
            except ClientError as error:
                outcomes.refused[key] = error

        await asyncio.gather(*map(request, keys))
        return outcomes

    async def one(self, call: Call[K, V], key: K) -> V:
        """The result for one key. Raises the key's error."""
        return (await self.each(call, [key])).single()

    def _deadline(self) -> Deadline:
        return self._shared_deadline or Deadline.after(self._timeout_s)
