"""Collects the problems that the brokers report, and infers those of the brokers that cannot respond."""

from __future__ import annotations

from typing import Final

from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.config_calls import DescribeSettings, Resource
from odradek.client.admin.requesting import Asking
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.config.resource_type import ResourceType
from odradek.protocol.node_problems import PROBLEMS_KEY, Problem, decode_problems

# A node fetches the metadata log at least twice a second.
FETCHING_MS_MAX: Final = 3_000
BEHIND_MS_MIN: Final = 10_000
# An idle controller writes this many records in that time.
BEHIND_RECORDS_MIN: Final = 20


async def broker_problems(questions: Asking, listing: ClusterListing, quorum: QuorumDescription | None) -> list[Problem]:
    """A broker reports nothing to a user who may not describe its configs."""
    serving = [node_id for node_id, broker in listing.brokers.items() if not broker.is_fenced]
    outcomes = await questions.each_prompt(DescribeSettings([PROBLEMS_KEY]), map(_resource, serving))
    problems = []
    for node_id in sorted(listing.brokers):
        reported = outcomes.done.get(_resource(node_id), {}).get(PROBLEMS_KEY)
        if reported is not None and reported.value:
            problems += decode_problems(reported.value)
        silent_ms = None if quorum is None else quorum.silent_ms(node_id)
        if quorum is None or silent_ms is None or silent_ms > FETCHING_MS_MAX:
            continue
        error = outcomes.refused.get(_resource(node_id))
        if _is_behind(quorum, node_id):
            remedy = "check whether the disk of its metadata log is full or slow"
            problems.append(Problem(f"broker {node_id} is running, but its metadata is stale", remedy))
        elif error is not None and not isinstance(error, BrokerError | UnsupportedByBroker):
            remedy = "check its file descriptors, max.connections and the network"
            problems.append(Problem(f"broker {node_id} is not fenced, but does not respond to a new connection", remedy))
    return problems


def _resource(node_id: int) -> Resource:
    return Resource(ResourceType.BROKER, str(node_id))


def _is_behind(quorum: QuorumDescription, node_id: int) -> bool:
    """Whether the node's fetches have not reached the end of the metadata log for a long time."""
    replica = quorum.replica(node_id)
    if replica is None or replica.last_fetch_ms is None or (quorum.lag(node_id) or 0) < BEHIND_RECORDS_MIN:
        return False
    return replica.last_caught_up_ms is None or replica.last_fetch_ms - replica.last_caught_up_ms >= BEHIND_MS_MIN
