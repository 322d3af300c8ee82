"""Finds what makes a cluster less redundant than its size suggests, for the warnings of `odradek cluster status`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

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
    if len(listing.brokers) >= COPIES:
        # Most runs are against a single node and do not need these modules.
        from odradek.client.admin.core.config_calls import Resource
        from odradek.config.resource_type import ResourceType

        names = {*_internal_topics(cluster), *(name for name, factor in _factors(cluster).items() if factor == MIN_ISR)}
        resources = [Resource(ResourceType.BROKER, DEFAULT), *(Resource(ResourceType.TOPIC, name) for name in names)]
        for resource, settings in (await view.describe_settings(resources)).done.items():
            if _MIN_ISR_NAME in settings and (value := settings[_MIN_ISR_NAME].value) is not None:
                min_isr[resource.name] = int(value)
    return warnings_for(len(listing.brokers), None if quorum is None else len(quorum.voters), cluster, min_isr)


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
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")
