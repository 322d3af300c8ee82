"""The registry of cases. Every API in the API table has a case or a reason to have none, which a test checks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

from benchmarks.pauses.scene import Scene

Run = Callable[[Scene], Awaitable[object]]


@dataclass(frozen=True)
class Case:
    """One row of the table. `size` describes the full scale. `run` must send all of `apis`."""

    apis: tuple[str, ...]
    size: str
    run: Run
    needs_acls: bool = False

    @property
    def title(self) -> str:
        return f"{', '.join(self.apis)}: {self.size}"


def case(apis: str, size: str, *, needs_acls: bool = False) -> Callable[[Run], Case]:
    return lambda run: Case(tuple(apis.split()), size, run, needs_acls)


def single(api: str, size: str, request: Callable[[Scene], dict], expected: Collection[str] = ()) -> Case:
    """A case of one request."""
    return Case((api,), size, lambda scene: scene.client.call(api, request(scene), expected))


_REASONS = {
    "its size depends only on the number of nodes or features": "DescribeCluster DescribeQuorum UpdateFeatures AllocateProducerIds",
    "it concerns one token or one client": (
        "CreateDelegationToken RenewDelegationToken ExpireDelegationToken GetTelemetrySubscriptions PushTelemetry"
    ),
    "its size depends on one application's code, and at most 1 MiB is kept": "StreamsGroupTopologyDescriptionUpdate",
    "its size depends on the number of tokens, not on topics, partitions or members": "DescribeDelegationToken",
    "it changes the quorum, which this check requires to stay unchanged": (
        "Vote BeginQuorumEpoch EndQuorumEpoch AddRaftVoter RemoveRaftVoter UpdateRaftVoter"
    ),
    "it has work only when a node joins or leaves, which changes ISRs": (
        "BrokerRegistration ControllerRegistration BrokerHeartbeat UnregisterBroker UnregisterController AlterPartition FetchSnapshot"
    ),
    "it needs several log directories, and follows copies that run in the background": "AssignReplicasToDirs",
    "the node without ACLs sends it for every request to the controller": "Envelope",
    "the coordinator sends it in the EndTxn case": "WriteTxnMarkers",
    "the nodes send it in the share group cases": (
        "InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState ReadShareGroupStateSummary"
    ),
}
WITHOUT_CASE = {api: reason for reason, apis in _REASONS.items() for api in apis.split()}
