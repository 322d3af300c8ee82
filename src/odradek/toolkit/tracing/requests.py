"""Collects the sampled requests of a topic from all brokers that have one of its replicas, so that a trace follows a leader change."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, final

from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import UnsupportedByBroker
from odradek.protocol.tracing import CURSOR, KINDS, REQUEST, REQUESTS_RESOURCE
from odradek.toolkit.tracing.calls import TopicBrokers

# One request, with the keys that docs/tracing.md lists.
Sample = dict[str, Any]


@final
class RequestTrace:
    """The first `poll` starts the trace. Each broker stops it a few seconds after the last one."""

    def __init__(self, admin: AdminClient, topic: str, kinds: Collection[str] = KINDS) -> None:
        self._brokers = TopicBrokers(admin, topic)
        self._kinds = kinds
        self._cursors: dict[int, str] = {}
        # Which brokers are being traced, as a phrase for the user.
        self.status = ""

    async def poll(self) -> list[Sample]:
        """Return the requests that completed since the last call, in the order of their start.

        Raises:
            UnsupportedByBroker: no broker of the topic has tracing.
            ClientError: the topic does not exist, or a broker rejected the trace.
        """
        topic = self._brokers.topic
        cluster = await self._brokers.refresh()
        ids = {one for partition in cluster.topics[topic].partitions.values() for one in partition.replica_ids}
        live_ids = ids & cluster.brokers.keys()
        found = await self._brokers.request(REQUESTS_RESOURCE, {one: f"cursor={self._cursors.get(one, '')}" for one in live_ids})
        unsupported = ids & self._brokers.unsupported_ids
        if live_ids and live_ids <= unsupported and not self._cursors:
            raise UnsupportedByBroker(
                f"The brokers of {topic} cannot trace requests: they run Apache Kafka or an earlier Odradek. "
                "The replica view (odradek trace --replicas) works with any broker."
            )
        groups = (("tracing", found.keys()), ("no tracing support on", unsupported), ("no response from", ids - unsupported - found.keys()))
        self.status = "; ".join(f"{text} {_listed(those)}" for text, those in groups if those)
        samples: list[Sample] = []
        for broker_id, entries in found.items():
            for name, value in entries:
                if name == CURSOR:
                    self._cursors[broker_id] = value
                elif name == REQUEST and value["kind"] in self._kinds:
                    samples.append({"broker_id": broker_id, **value})
        return sorted(samples, key=lambda sample: sample["time_ms"])


def _listed(ids: Collection[int]) -> str:
    return f"broker{'s' if len(ids) > 1 else ''} {', '.join(map(str, sorted(ids)))}"


def sender_of(sample: Sample) -> str:
    """Name the follower or the client. The client chooses its id, so control characters are escaped."""
    if sample.get("replica_id") is not None:
        return f"follower {sample['replica_id']}"
    name = "".join(one if one.isprintable() else ascii(one)[1:-1] for one in sample["client_id"]) or "a client without an id"
    return f"{name}, acks={'all' if sample['acks'] == -1 else sample['acks']}" if "acks" in sample else name
