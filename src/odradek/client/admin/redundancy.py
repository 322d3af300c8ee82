"""Finds what makes a cluster less redundant than its size suggests, for the warnings of `odradek status` and `cluster status`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from odradek.base.machines import machine_of
from odradek.base.name_lists import abbreviated
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.connection.core.cluster import Cluster

# With three copies and a minimum ISR of two, one broker can fail without losing acknowledged records or stopping writes.
COPIES: Final = 3
MIN_ISR: Final = 2
NAMES_SHOWN_MAX: Final = 3
_MIN_ISR_NAME: Final = "min.insync.replicas"
# Repeats `automatic_replication.SERVICE_TOPICS`, whose module loads the broker's settings and would slow down every `cluster status`.
_UNMARKED_INTERNAL_TOPICS: Final = ("__remote_log_metadata", "_schemas", "connect-configs", "connect-offsets", "connect-status")
# The key of the cluster-wide default among topic names.
DEFAULT: Final = ""


async def redundancy_warnings(view: ClusterView, listing: ClusterListing, quorum: QuorumDescription | None, cluster: Cluster) -> list[str]:
    """The warnings for a cluster. A minimum ISR that the user may not describe is not checked."""
    min_isr: dict[str, int] = {}
    addresses = {**({} if quorum is None else quorum.endpoints), **{node_id: broker.address for node_id, broker in listing.brokers.items()}}
    machines = {node_id: machine_of(address.host) for node_id, address in addresses.items()}
    # Brokers that all advertise one host may be behind a load balancer.
    spans_machines = len({machines[node_id] for node_id in listing.brokers}) > 1
    if len(listing.brokers) >= COPIES or spans_machines:
        # Most runs are against a single node and do not need these modules.
        from odradek.client.admin.core.config_calls import Resource
        from odradek.config.resource_type import ResourceType

        names = {*_internal_topics(cluster), *(name for name, factor in _factors(cluster).items() if factor == MIN_ISR or spans_machines)}
        resources = [Resource(ResourceType.BROKER, DEFAULT), *(Resource(ResourceType.TOPIC, name) for name in names)]
        for resource, settings in (await view.describe_settings(resources, [_MIN_ISR_NAME])).done.items():
            if _MIN_ISR_NAME in settings and (value := settings[_MIN_ISR_NAME].value) is not None:
                min_isr[resource.name] = int(value)
    warnings = warnings_for(len(listing.brokers), None if quorum is None else len(quorum.voters), cluster, min_isr)
    if spans_machines:
        if quorum is not None:
            machines = behind_gateways(machines, {node_id: machine_of(address.host) for node_id, address in quorum.endpoints.items()})
        warnings += machine_warnings(machines, () if quorum is None else quorum.voters, cluster, min_isr)
    return warnings


def behind_gateways(advertised: Mapping[int, str], internal: Mapping[int, str]) -> dict[int, str]:
    """The machine of each node. An advertised host is a gateway if the controllers behind it have different `internal` hosts."""
    hosts_behind: dict[str, set[str]] = {}
    for node_id, host in internal.items():
        hosts_behind.setdefault(advertised[node_id], set()).add(host)
    gateways = {host for host, behind in hosts_behind.items() if len(behind) > 1}
    return {node_id: internal.get(node_id, f"node {node_id}") if host in gateways else host for node_id, host in advertised.items()}


def machine_warnings(machines: Mapping[int, str], voters: Collection[int], cluster: Cluster, min_isr: Mapping[str, int]) -> list[str]:
    """What the loss of one machine would stop, if all other replicas are in sync. `machines` is by node id."""

    def vital_machines(node_ids: Collection[int], needed_count: int) -> set[str]:
        counts = Counter(machines[node_id] for node_id in node_ids if node_id in machines)
        return {machine for machine, count in counts.items() if len(node_ids) - count < needed_count}

    has_enough = len(set(machines.values())) >= COPIES
    add_machine = "add a machine: odradek up --join"
    warnings = []
    if vital := vital_machines(voters, len(voters) // 2 + 1):
        remedy = "give three machines one voter each: odradek quorum add-voter, remove-voter" if has_enough else add_machine
        warnings.append(f"losing one machine ({_listed(sorted(vital))}) would stop the controller quorum; {remedy}")
    by_topic: dict[str, set[str]] = {}
    for name, topic in cluster.topics.items():
        for replica_ids in {partition.replica_ids for partition in topic.partitions.values()}:
            if vital := vital_machines(replica_ids, min_isr.get(name, 1)):
                by_topic.setdefault(name, set()).update(vital)
    if by_topic:
        names = _listed(sorted({machine for found in by_topic.values() for machine in found}))
        remedy = f"keep more replicas than {_MIN_ISR_NAME}, and spread them: odradek cluster balance" if has_enough else add_machine
        warnings.append(f"losing one machine ({names}) would stop acks=all writes to {_listed(sorted(by_topic))}; {remedy}")
    return warnings


def warnings_for(brokers_count: int, voters_count: int | None, cluster: Cluster, min_isr: Mapping[str, int]) -> list[str]:
    """One sentence with a remedy for each weakness. `min_isr` is by topic, with the cluster-wide default under `DEFAULT`."""
    warnings = []
    is_large_enough = brokers_count >= COPIES
    if voters_count is not None and voters_count < COPIES and (is_large_enough or voters_count > 1):
        voters = "1 voter" if voters_count == 1 else f"{voters_count} voters"
        remedy = "odradek quorum add-voter" if is_large_enough else "odradek up --join"
        warnings.append(f"the controller quorum has {voters} and stops when one fails; grow it to {COPIES}: {remedy}")
    if not is_large_enough:
        return warnings
    factors = _factors(cluster)
    internal = _internal_topics(cluster)
    if weak := [name for name in internal if factors.get(name, COPIES) < COPIES]:
        warnings.append(f"internal topics have fewer than {COPIES} replicas: odradek topic alter {' '.join(weak)} --replication-factor 3")
    if single := sorted(name for name, factor in factors.items() if factor == 1 and name not in internal):
        warnings.append(f"topics with a single replica: {_listed(single)}; add replicas: odradek topic alter TOPIC --replication-factor 3")
    if tight := sorted(name for name, factor in factors.items() if factor == MIN_ISR <= min_isr.get(name, 1) and name not in internal):
        warnings.append(
            f"topics with two replicas reject acks=all writes when one is down: {_listed(tight)}; "
            "add replicas: odradek topic alter TOPIC --replication-factor 3"
        )
    if min_isr.get(DEFAULT, MIN_ISR) < MIN_ISR:
        warnings.append(
            f"{_MIN_ISR_NAME} is 1, so a single broker can acknowledge acks=all writes: "
            f"odradek kafka-configs --alter --entity-type brokers --entity-default --add-config {_MIN_ISR_NAME}={MIN_ISR}"
        )
    elif low := [name for name in internal if min_isr.get(name, MIN_ISR) < MIN_ISR]:
        warnings.append(f"internal topics have {_MIN_ISR_NAME}=1: odradek topic alter {' '.join(low)} --set {_MIN_ISR_NAME}={MIN_ISR}")
    return warnings


def _factors(cluster: Cluster) -> dict[str, int]:
    topics = cluster.topics.items()
    return {name: min(len(one.replica_ids) for one in topic.partitions.values()) for name, topic in topics if topic.partitions}


def _internal_topics(cluster: Cluster) -> list[str]:
    """Kafka does not mark the topics of tiered storage, the schema registry and Connect as internal, but users depend on them as much."""
    return sorted(name for name, topic in cluster.topics.items() if topic.is_internal or name in _UNMARKED_INTERNAL_TOPICS)


def _listed(names: Sequence[str]) -> str:
    return abbreviated(names, NAMES_SHOWN_MAX)
