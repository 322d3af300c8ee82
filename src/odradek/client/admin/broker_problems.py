"""Collects the problems that the brokers report, and infers those of the brokers that cannot respond."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, ClusterListing, DescribeQuorum, QuorumDescription
from odradek.client.admin.core.config_calls import DescribeSettings, Resource
from odradek.client.admin.requesting import Asking
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.config.resource_type import ResourceType
from odradek.protocol.node_problems import PROBLEMS_KEY, Problem, controller_probe_key, decode_problems

# A node fetches the metadata log at least twice a second.
FETCHING_MS_MAX: Final = 3_000
BEHIND_MS_MIN: Final = 10_000
# An idle controller writes this many records in that time.
BEHIND_RECORDS_MIN: Final = 20
# Each attempt can reach another broker, and together they outlast an election.
QUORUM_ATTEMPTS_MAX: Final = 5


async def responding_quorum(questions: Asking) -> QuorumDescription | None:
    """None if no controller responds. Raises BrokerError and UnsupportedByBroker."""
    for _ in range(QUORUM_ATTEMPTS_MAX):
        outcomes = await questions.each_prompt(DescribeQuorum(), [WHOLE_CLUSTER])
        if outcomes.done or isinstance(outcomes.refused[WHOLE_CLUSTER], BrokerError | UnsupportedByBroker):
            return outcomes.single()
    return None


async def broker_problems(questions: Asking, listing: ClusterListing, quorum: QuorumDescription | None) -> list[Problem]:
    """A broker reports nothing to a user who may not describe its configs."""
    serving = [node_id for node_id, broker in listing.brokers.items() if not broker.is_fenced]
    outcomes = await questions.each_prompt(DescribeSettings([PROBLEMS_KEY]), map(_resource, serving))
    problems = _shared_addresses(listing, serving)
    for node_id in sorted(listing.brokers):
        reported = outcomes.done.get(_resource(node_id), {}).get(PROBLEMS_KEY)
        if reported is not None and reported.value:
            problems += decode_problems(reported.value)
        if quorum is None or not _is_fetching(quorum, node_id):
            continue
        error = outcomes.refused.get(_resource(node_id))
        if _is_behind(quorum, node_id):
            remedy = "check whether the disk of its metadata log is full or slow"
            problems.append(Problem(f"broker {node_id} is running, but its metadata is stale", remedy))
        elif error is not None and not isinstance(error, BrokerError | UnsupportedByBroker):
            remedy = "check for a firewall that blocks its ports, and check its file descriptors and max.connections"
            problems.append(Problem(f"broker {node_id} is not fenced, but does not respond to a new connection", remedy))
    if quorum is not None:
        reporting = [resource for resource, settings in outcomes.done.items() if PROBLEMS_KEY in settings]
        problems += await _unreachable_controllers(questions, reporting, listing, quorum)
    return problems


def _shared_addresses(listing: ClusterListing, node_ids: Sequence[int]) -> list[Problem]:
    """Such an address responds, but only as one of the brokers, so requests for the partitions of the others time out."""
    ids_by_address: dict[str, list[str]] = {}
    for node_id in sorted(node_ids):
        ids_by_address.setdefault(str(listing.brokers[node_id].address), []).append(str(node_id))
    remedy = "give each broker its own host or port in --advertise or advertised.listeners"
    return [
        Problem(f"brokers {', '.join(ids)} all advertise {address}, so clients can reach only one of them", remedy)
        for address, ids in ids_by_address.items()
        if len(ids) > 1
    ]


async def _unreachable_controllers(
    questions: Asking, brokers: Sequence[Resource], listing: ClusterListing, quorum: QuorumDescription
) -> list[Problem]:
    """Find the running voters that other nodes cannot connect to. They still fetch, so nothing else shows that before an election."""
    fenced_ids = {node_id for node_id, broker in listing.brokers.items() if broker.is_fenced}
    running_ids = [voter_id for voter_id in quorum.voters if voter_id not in fenced_ids and _is_fetching(quorum, voter_id)]
    suspects = await _failed_probes(questions, brokers, running_ids)
    # One timeout can come from a busy machine.
    confirmed = await _failed_probes(questions, brokers, list(suspects))
    remedy = "the quorum can stop at its next election: check the address of that controller listener, and any firewall in between"
    problems = []
    for voter_id, errors in confirmed.items():
        names = ", ".join(f"broker {broker_id}" for broker_id in errors)
        problems.append(Problem(f"{names} cannot reach controller {voter_id} at {next(iter(errors.values()))}", remedy))
    return problems


async def _failed_probes(questions: Asking, brokers: Sequence[Resource], voter_ids: Sequence[int]) -> dict[int, dict[int, str]]:
    """For each voter that a broker cannot reach, the errors by broker id."""
    probing = [broker for broker in brokers if any(_resource(voter_id) != broker for voter_id in voter_ids)]
    outcomes = await questions.each_prompt(DescribeSettings([controller_probe_key(voter_id) for voter_id in voter_ids]), probing)
    failures: dict[int, dict[int, str]] = {}
    for voter_id in voter_ids:
        for broker in probing:
            error = outcomes.done.get(broker, {}).get(controller_probe_key(voter_id))
            if error is not None and error.value:
                failures.setdefault(voter_id, {})[int(broker.name)] = error.value
    return failures


def has_stale_metadata(quorum: QuorumDescription, node_id: int) -> bool:
    """Whether the node is running, but cannot keep up with the metadata log."""
    return _is_fetching(quorum, node_id) and _is_behind(quorum, node_id)


def _is_fetching(quorum: QuorumDescription, node_id: int) -> bool:
    silent_ms = quorum.silent_ms(node_id)
    return silent_ms is not None and silent_ms <= FETCHING_MS_MAX


def _resource(node_id: int) -> Resource:
    return Resource(ResourceType.BROKER, str(node_id))


def _is_behind(quorum: QuorumDescription, node_id: int) -> bool:
    """Whether the node's fetches have not reached the end of the metadata log for a long time."""
    replica = quorum.replica(node_id)
    if replica is None or replica.last_fetch_ms is None or (quorum.lag(node_id) or 0) < BEHIND_RECORDS_MIN:
        return False
    return replica.last_caught_up_ms is None or replica.last_fetch_ms - replica.last_caught_up_ms >= BEHIND_MS_MIN
