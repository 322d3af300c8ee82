"""`kafka-leader-election`: triggers a preferred or unclean leader election (`LeaderElectionCommand`)."""

from __future__ import annotations

import sys
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.client_properties import renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.partition_file import partitions_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.replica_calls import ElectLeaders
from odradek.client.errors import BrokerError

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
--election-type TYPE  preferred: the first replica; unclean: any live replica, which can lose records

--all-topic-partitions  every partition
--topic TOPIC  one partition of this topic:
--partition N  its number
--path-to-json-file FILE  {"partitions": [{"topic": "orders", "partition": 0}]}

Deprecated, but supported:
--admin.config FILE  --command-config
""")
TYPES: Final = ("PREFERRED", "UNCLEAN")
SCOPES: Final = ("topic", "all-topic-partitions", "path-to-json-file")


def run(options: Options) -> int:
    missing = [name for name in (BOOTSTRAP, "election-type") if not options.has(name)]
    if missing:
        raise OptionMistake(f"Missing required option(s): {', '.join(missing)}")
    if len(options.given(SCOPES)) != 1:
        raise OptionMistake(f"One and only one of the following options is required: {', '.join(SCOPES)}")
    if options.has("topic") and not options.has("partition"):
        raise OptionMistake("Missing required option(s): partition")
    kind = (options.value("election-type") or "").upper()
    if kind not in TYPES:
        raise OptionMistake(f"Cannot parse argument '{options.value('election-type')}' of option election-type")
    named = _named(options)

    async def work(cluster: ClusterAccess) -> int:
        partitions = named
        if not partitions:
            known = (await cluster.topics()).topics.values()
            partitions = [TopicPartition(topic.name, index) for topic in known for index in topic.partitions]
        outcomes = await cluster.ask(ElectLeaders(is_unclean=kind == "UNCLEAN"), partitions)
        if outcomes.done:
            print(f"Successfully completed leader election ({kind}) for partitions {_listed(list(outcomes.done))}")
        idle = [
            one for one, error in outcomes.refused.items() if isinstance(error, BrokerError) and error.code == ErrorCode.ELECTION_NOT_NEEDED
        ]
        # With `--all-topic-partitions`, Kafka lists only the partitions that needed an election.
        if idle and named:
            print(f"Valid replica already elected for partitions {_listed(idle)}")
        failed = {one: error for one, error in outcomes.refused.items() if one not in idle}
        for one, error in failed.items():
            print(f"Error completing leader election ({kind}) for partition: {_listed([one])}: {exception(error)}")
        if failed:
            print(f"{len(failed)} replica(s) could not be elected", file=sys.stderr)
        return FAILED if failed else 0

    return on_cluster(options, work, settings_file=options.value(renamed(options, ("command-config", "admin.config"))))


def _named(options: Options) -> list[TopicPartition]:
    """Return the partitions that the options name. An empty list means all partitions. Raises OptionMistake."""
    file = options.value("path-to-json-file")
    if file is not None:
        return sorted(partitions_in(file, what="Replica election data"))
    topic, partition = options.value("topic"), options.number("partition")
    return [] if topic is None or partition is None else [TopicPartition(topic, partition)]


def _listed(partitions: list[TopicPartition]) -> str:
    return ", ".join(f"{one.topic}-{one.partition}" for one in partitions)


SCRIPT: Final = Script(
    name="kafka-leader-election",
    summary="Triggers a preferred or unclean leader election.",
    options=OPTIONS,
    examples=(
        "kafka-leader-election --bootstrap-server 127.0.0.1:9092 --election-type preferred --all-topic-partitions",
        "kafka-leader-election --bootstrap-server 127.0.0.1:9092 --election-type unclean --topic orders --partition 0",
    ),
    run=run,
)
