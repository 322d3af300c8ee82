"""Takes drained nodes out of the KRaft quorum while they still run, so that stopping them cannot end its majority.

Each step is planned from the quorum's current state, because joined nodes also promote themselves. An interrupted handover can be repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.balancer.votes import VoteChange, choose_successors, handover_steps, has_live_majority
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.cluster_calls import BrokerListing, QuorumDescription
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.voter_calls import NewVoter
from odradek.client.admin.replica_layout import described_brokers
from odradek.client.connection.core.address import Address
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.config.broker.listeners import controller_listeners, reachable_endpoints
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.config.settings import Settings
from odradek.metadata.feature_levels import KRAFT_VERSION
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.joining import is_fetching

# A rejected change is retried, because the quorum may be busy with another change or with an election.
RETRIES_MAX: Final = 10
RETRY_PAUSE_S: Final = 0.5
# With auto-join, a controller of Apache Kafka or of an earlier release adds itself again after its fetch timeout, by default 2 s.
REJOIN_WAIT_S: Final = 3.0
REMOVALS_PER_NODE_MAX: Final = 2
_LISTENER_SETTINGS: Final = ("listeners", "advertised.listeners", "controller.listener.names", "listener.security.protocol.map")


@final
@dataclass(frozen=True, slots=True)
class Handover:
    """`voters` is the quorum after `changes`. `warning` explains why a node keeps its vote, and `may_stop` whether it can still stop."""

    changes: Sequence[VoteChange] = ()
    voters: Collection[int] = ()
    successors: Mapping[int, NewVoter] = field(default_factory=dict)
    warning: str | None = None
    may_stop: bool = True

    def notes(self, *, is_done: bool) -> list[str]:
        """The lines that tell the operator what happens to the quorum."""
        notes = []
        if self.changes:
            notes.append(f"the voters of the quorum {'are now' if is_done else 'will be'} {_listed(self.voters)}")
            if len(self.voters) < 3:
                notes.append("warning: fewer than three voters tolerate no failure; add a node with `odradek up --join`")
        return notes if self.warning is None else [*notes, f"warning: {self.warning}"]


async def quorum_of(admin: AdminClient) -> QuorumDescription | None:
    """The quorum, or None if the cluster runs with ZooKeeper."""
    try:
        return await admin.describe_quorum()
    except UnsupportedByBroker:
        return None


async def is_static(admin: AdminClient, quorum: QuorumDescription) -> bool:
    """Whether `controller.quorum.voters` fixes the voters. Their leader may still report the directory ids that they fetch with."""
    if any(voter.directory_id == ZERO_UUID for voter in quorum.voters.values()):
        return True
    kraft_version = (await admin.features.describe()).by_name.get(KRAFT_VERSION)
    return kraft_version is not None and kraft_version.level == 0


async def plan_handover(admin: AdminClient, leaving: Collection[int], preferred: Collection[int] = ()) -> Handover:
    """Plan without changing anything. Among equally placed successors, those in `preferred` come first."""
    quorum = await quorum_of(admin)
    return Handover() if quorum is None else await _plan(admin, quorum, leaving, preferred, len(quorum.voters))


async def hand_over_votes(admin: AdminClient, leaving: Collection[int], preferred: Collection[int] = ()) -> Handover:
    """Replace the voters among `leaving`, and return what was done.

    Raises:
        OperationFailed: the quorum keeps rejecting a change, or a node keeps adding itself again.
        ClientError: a request failed.
    """
    quorum = await quorum_of(admin)
    if quorum is None:
        return Handover()
    voters_max = len(quorum.voters)
    done: list[VoteChange] = []
    failures_count = 0
    while (plan := await _plan(admin, quorum, leaving, preferred, voters_max)).changes:
        change = plan.changes[0]
        if done.count(change) >= REMOVALS_PER_NODE_MAX:
            raise OperationFailed(
                f"node {change.node_id} keeps rejoining the quorum, so do not stop the drained nodes together",
                help_line="stop one at a time, and run `odradek broker remove` for it before you stop the next",
            )
        try:
            await _apply(admin, quorum, plan)
            done.append(change)
        except BrokerError as error:
            failures_count += 1
            if failures_count > RETRIES_MAX or error.code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise OperationFailed(
                    f"cannot {'add' if change.is_added else 'remove'} voter {change.node_id}, so do not stop the drained nodes yet",
                    why=str(error),
                    help_line="check `odradek quorum describe`, then repeat the command",
                ) from error
            await asyncio.sleep(RETRY_PAUSE_S)
        quorum = await admin.describe_quorum()
    return Handover(done, plan.voters, warning=plan.warning, may_stop=plan.may_stop)


async def _apply(admin: AdminClient, quorum: QuorumDescription, plan: Handover) -> None:
    """Make the plan's first change."""
    node_id, is_added = plan.changes[0]
    if is_added:
        await admin.add_voter(node_id, plan.successors[node_id])
        return
    await admin.remove_voter(node_id, quorum.voters[node_id].directory_id)
    if len(plan.changes) == 1 and is_fetching(quorum, node_id):
        await asyncio.sleep(REJOIN_WAIT_S)


async def _plan(
    admin: AdminClient, quorum: QuorumDescription, leaving: Collection[int], preferred: Collection[int], voters_max: int
) -> Handover:
    retiring = quorum.voters.keys() & leaving
    staying = quorum.voters.keys() - retiring
    if not retiring and len(staying) >= voters_max:
        return Handover(voters=staying)
    running = {node_id for node_id in (*quorum.voters, *quorum.observers) if is_fetching(quorum, node_id)}
    if await is_static(admin, quorum):
        warning = (
            f"the quorum is static, so {len(quorum.voters) // 2 + 1} of the voters {_listed(quorum.voters)} must keep running; "
            "to hand votes over, run `odradek feature set kraft.version=1` and repeat the command"
        )
        return Handover(warning=warning, may_stop=has_live_majority(quorum.voters, running - retiring))
    listing = await admin.describe_cluster()
    brokers = await described_brokers(admin, listing)
    candidates = {}
    # On a machine with several nodes, the highest id votes.
    for node_id in sorted((running & brokers.targets).difference(quorum.voters, leaving), key=lambda node: (node not in preferred, -node)):
        if (voter := await _as_voter(admin, quorum, listing.brokers[node_id])) is not None:
            candidates[node_id] = voter
    successors = choose_successors(staying, list(candidates), brokers, voters_max)
    voters = {*staying, *successors}
    if retiring and not has_live_majority(voters, running):
        remedy = f"start voter {_listed(voters - running)}" if voters else "add a controller (`odradek quorum add-voter`)"
        warning = f"the quorum has no majority without node {_listed(retiring)}; {remedy} and repeat the command"
        return Handover(voters=quorum.voters, warning=warning, may_stop=False)
    return Handover(handover_steps(retiring, successors, running, quorum.leader_id), voters, candidates)


async def _as_voter(admin: AdminClient, quorum: QuorumDescription, broker: BrokerListing) -> NewVoter | None:
    """The broker as a voter, or None if it has no controller listener with a fixed port.

    The address comes from its settings, because an operator often cannot connect to the controllers, which have the registrations.
    """
    resource = Resource(ResourceType.BROKER, str(broker.node_id))
    described = (await admin.settings.describe([resource], _LISTENER_SETTINGS)).done.get(resource, {})
    given = {name: entry.value for name, entry in described.items() if entry.value and entry.source != ConfigSource.DEFAULT}
    settings = Settings.of(BROKER_SETTINGS, given)
    listeners = controller_listeners(settings)
    ports = {listener.name: listener.port for listener in listeners}
    for endpoint in reachable_endpoints(settings, listeners, ports, lambda: broker.address.host):
        if endpoint.port and quorum.listener_name in (None, endpoint.name):
            return NewVoter(quorum.observers[broker.node_id].directory_id, endpoint.name, Address(endpoint.host, endpoint.port))
    return None


def _listed(node_ids: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(node_ids)))
