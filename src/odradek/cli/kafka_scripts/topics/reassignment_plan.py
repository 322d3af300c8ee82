"""The files of `kafka-reassign-partitions`, and the plan that `--generate` proposes."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.partition_file import json_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.connection.core.cluster import PartitionDescription

# The replicas of each partition. The first is the preferred leader.
Plan = Mapping[TopicPartition, Sequence[int]]

ANY: Final = "any"


class Reassignment(NamedTuple):
    """A reassignment file's contents: each partition's replicas, and their log directories where specified."""

    plan: Plan
    directories: Mapping[Replica, str]


def reassignment_in(name: str) -> Reassignment:
    """Read a reassignment file. Raises OptionMistake if it is invalid or empty."""
    entries = _entries(name, "partitions")
    found: dict[TopicPartition, Sequence[int]] = {}
    directories: dict[Replica, str] = {}
    for entry in entries:
        try:
            partition = TopicPartition(str(entry["topic"]), int(entry["partition"]))
            replicas = [int(one) for one in entry["replicas"]]
        except (KeyError, TypeError, ValueError) as error:
            raise OptionMistake(f"{json.dumps(entry)} is not a valid partition assignment") from error
        paths = [str(one) for one in entry.get("log_dirs", [ANY] * len(replicas))]
        if not replicas:
            raise OptionMistake(f"Partition replica list cannot be empty: {listed([partition])}")
        if len(set(replicas)) < len(replicas):
            raise OptionMistake(f"Partition replica lists may not contain duplicate entries: {listed([partition])}")
        if partition in found:
            raise OptionMistake(f"Partition reassignment contains duplicate topic partitions: {listed([partition])}")
        if len(paths) != len(replicas):
            sizes = f"Size of replicas list [{', '.join(map(str, replicas))}] is different from size of log dirs list [{', '.join(paths)}]"
            raise OptionMistake(f"{sizes} for partition {listed([partition])}")
        directories.update({Replica(partition, one): path for one, path in zip(replicas, paths, strict=True) if path != ANY})
        found[partition] = replicas
    if not found:
        raise OptionMistake("Partition reassignment list cannot be empty")
    return Reassignment(found, directories)


def topics_in(name: str) -> list[str]:
    """Read the topics file for `--generate`. Raises OptionMistake if it is invalid."""
    entries = _entries(name, "topics")
    topics = [str(entry["topic"]) for entry in entries if "topic" in entry]
    if len(topics) < len(entries) or not topics:
        raise OptionMistake(f"{name} lists no topics")
    if len(set(topics)) < len(topics):
        raise OptionMistake(f"List of topics to reassign contains duplicate entries: {','.join(sorted(topics))}")
    return topics


def _entries(name: str, field: str) -> list[dict[str, Any]]:
    data = json_in(name)
    found = data.get(field) if isinstance(data, dict) else None
    if not isinstance(found, list) or not all(isinstance(entry, dict) for entry in found):
        raise OptionMistake(f"{name} has no list of {field}")
    return found


def plan_text(plan: Plan, directories: Mapping[Replica, str] = MappingProxyType({})) -> str:
    """Format a plan as a reassignment file."""
    partitions = [
        {
            "topic": one.topic,
            "partition": one.partition,
            "replicas": list(plan[one]),
            "log_dirs": [directories.get(Replica(one, broker_id), ANY) for broker_id in plan[one]],
        }
        for one in sorted(plan)
    ]
    return json.dumps({"version": 1, "partitions": partitions}, separators=(",", ":"))


def listed(partitions: Iterable[TopicPartition]) -> str:
    """Format partitions as Kafka does: `orders-0,orders-1`."""
    return ",".join(f"{one.topic}-{one.partition}" for one in sorted(partitions))


def proposed(partitions: Mapping[TopicPartition, PartitionDescription], rack_by_broker: Mapping[int, str | None]) -> Plan:
    """Assign replicas round-robin, alternating racks and keeping each replication factor. Raises OptionMistake if there are too few
    brokers.
    """
    by_rack: dict[str | None, list[int]] = {}
    for broker_id in sorted(rack_by_broker):
        by_rack.setdefault(rack_by_broker[broker_id], []).append(broker_id)
    brokers = [rack[turn] for turn in range(len(rack_by_broker)) for rack in by_rack.values() if turn < len(rack)]
    plan: dict[TopicPartition, Sequence[int]] = {}
    for start, (partition, found) in enumerate(sorted(partitions.items(), key=lambda item: item[0])):
        factor = len(found.replica_ids)
        if factor > len(brokers):
            raise OptionMistake(f"Replication factor {factor} of {listed([partition])} is more than the {len(brokers)} brokers of the list")
        plan[partition] = [brokers[(start + turn) % len(brokers)] for turn in range(factor)]
    return plan
