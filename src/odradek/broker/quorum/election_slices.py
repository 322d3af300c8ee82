"""Splits a large ElectLeaders request, such as one for all partitions after a rack has returned. Its elections are independent."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import islice
from typing import Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.broker.quorum.decision_gate import serve_others
from odradek.controller import elections
from odradek.metadata.image import MetadataImage
from odradek.protocol.message import Message
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse, ReplicaElectionResult, TopicPartitions

# The most partitions in one decision, so that other requests are served in between.
SLICE_PARTITIONS_MAX: Final = 2_000
# The most topics that are scanned without a pause.
SLICE_TOPICS_MAX: Final = 1_000


async def elect_in_slices(
    image: MetadataImage, request: ElectLeadersRequest, decide: Callable[[ElectLeadersRequest], Awaitable[Message]]
) -> Message:
    """Pass `request` to `decide`, as several smaller requests if it concerns more than `SLICE_PARTITIONS_MAX` partitions."""
    if request.election_type not in elections.ELECTION_BY_CODE:
        return await decide(request)
    scanned = list(image.topics.by_id.values()) if request.topic_partitions is None else []
    requested = elections.requested_partitions(scanned[:SLICE_TOPICS_MAX], request)
    for first in range(SLICE_TOPICS_MAX, len(scanned), SLICE_TOPICS_MAX):
        await serve_others()
        requested += elections.requested_partitions(scanned[first : first + SLICE_TOPICS_MAX], request)
    if len(scanned) <= SLICE_TOPICS_MAX and sum(len(indexes) for _, indexes in requested) <= SLICE_PARTITIONS_MAX:
        return await decide(request)
    if not any(indexes for _, indexes in requested):
        # The image may be uncommitted. An empty decision waits for its commit, and fails if this controller is no longer active.
        await decide(ElectLeadersRequest(request.election_type, [], request.timeout_ms))
    results = [ReplicaElectionResult(topic=name) for name, _ in requested]
    remaining = ((result, index) for result, (_, indexes) in zip(results, requested, strict=True) for index in indexes)
    while part := list(islice(remaining, SLICE_PARTITIONS_MAX)):
        topics = [TopicPartitions(result.topic, [index]) for result, index in part]
        response = cast(ElectLeadersResponse, await decide(ElectLeadersRequest(request.election_type, topics, request.timeout_ms)))
        for (result, _), decided in zip(part, response.replica_election_results, strict=True):
            (outcome,) = decided.partition_result
            if request.topic_partitions is not None or outcome.error_code != ErrorCode.ELECTION_NOT_NEEDED:
                result.partition_result.append(outcome)
    return ElectLeadersResponse(replica_election_results=results)
