"""`odradek broker list`: shows the state, leaderships, replicas and data size of every broker."""

from __future__ import annotations

import argparse
from collections import Counter
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.base.units import bytes_text
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.cli.output.table import TABLE
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.replica_layout import cordoned_brokers
from odradek.client.admin.replica_mover import replica_sizes

_COLUMNS: Final = ("broker", "address", "rack", "state", "leads", "replicas", "size")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        brokers, cluster = await agreeing_view(admin, None)
        partitions = [
            (TopicPartition(name, index), one) for name, topic in cluster.topics.items() for index, one in topic.partitions.items()
        ]
        held = [Replica(partition, broker_id) for partition, one in partitions for broker_id in one.replica_ids]
        leads = Counter(one.leader_id for _, one in partitions)
        replicas = Counter(replica.broker_id for replica in held)
        serving = {broker.node_id for broker in brokers.brokers.values() if not broker.is_fenced}
        found = await replica_sizes(admin, [replica for replica in held if replica.broker_id in serving])
        cordoned = await cordoned_brokers(admin, serving)
        sizes = Counter[int]()
        for replica, size in found.items():
            sizes[replica.broker_id] += size
        rows = []
        # An unregistered broker can still be assigned replicas.
        for broker_id in sorted({*brokers.brokers, *replicas}):
            broker = brokers.brokers.get(broker_id)
            size_bytes = sizes[broker_id] if broker_id in serving else None
            state = "gone" if broker is None else "fenced" if broker.is_fenced else "serves"
            rows.append(
                {
                    "broker": broker_id,
                    "address": None if broker is None else str(broker.address),
                    "rack": None if broker is None else broker.rack,
                    "state": f"{state}, cordoned" if broker_id in cordoned and options.output == TABLE else state,
                    "leads": leads[broker_id],
                    "replicas": replicas[broker_id],
                    **(
                        {"size": None if size_bytes is None else bytes_text(size_bytes)}
                        if options.output == TABLE
                        else {"size_bytes": size_bytes, "cordoned": broker_id in cordoned}
                    ),
                }
            )
        return listing(options.output, _COLUMNS, rows, none="no brokers")

    return look(options, report)
