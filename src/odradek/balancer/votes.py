"""Plans how retiring nodes hand their KRaft votes to the nodes that stay, so that a majority of the voters runs after every step."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from odradek.balancer.brokers import Brokers


class VoteChange(NamedTuple):
    """One step of a handover. The quorum accepts one at a time."""

    node_id: int
    is_added: bool


def has_live_majority(voters: Collection[int], running: Collection[int]) -> bool:
    return 2 * sum(voter in running for voter in voters) > len(voters)


def choose_successors(staying: Collection[int], candidates: Sequence[int], brokers: Brokers, voters_max: int) -> list[int]:
    """The candidates that join the `staying` voters, for the largest odd number of voters up to `voters_max`.

    A machine gets at most one vote. The racks with the fewest voters come first, and then the order of `candidates` decides.
    """
    voters = list(staying)
    while len(voters) < voters_max:
        machines = {brokers.machines.get(voter, voter) for voter in voters}
        racks = Counter(brokers.racks.get(voter) for voter in voters)
        crowding = {node: racks[brokers.racks.get(node)] for node in candidates if brokers.machines.get(node, node) not in machines}
        if not crowding:
            break
        voters.append(min(crowding, key=crowding.__getitem__))
    successors = voters[len(staying) :]
    return successors if len(voters) % 2 else successors[:-1]


def handover_steps(leaving: Collection[int], successors: Sequence[int], running: Collection[int], leader_id: int) -> list[VoteChange]:
    """Remove the voters that are down, add the successors, and then remove the others. The leader is last, which saves elections."""
    ordered = sorted(leaving, key=lambda node_id: (node_id == leader_id, node_id))
    return [
        *(VoteChange(node_id, is_added=False) for node_id in ordered if node_id not in running),
        *(VoteChange(node_id, is_added=True) for node_id in successors),
        *(VoteChange(node_id, is_added=False) for node_id in ordered if node_id in running),
    ]
