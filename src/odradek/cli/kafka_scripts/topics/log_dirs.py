"""`kafka-log-dirs`: prints the size of each replica in the brokers' log directories, as JSON (`LogDirsCommand`)."""

from __future__ import annotations

import json
from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import Script
from odradek.client.admin.core.log_dir_calls import DescribeLogDirectories, LogDirectory

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
--describe  required
--topic-list TOPIC,...  only these topics
--broker-list ID,...  only these brokers
""")


def run(options: Options) -> int:
    options.require(BOOTSTRAP, "describe")
    topics = [one for one in (options.value("topic-list") or "").split(",") if one]
    try:
        wanted = [int(one) for one in (options.value("broker-list") or "").split(",") if one]
    except ValueError as error:
        raise OptionMistake(f'For input string: "{options.value("broker-list")}"') from error

    async def work(cluster: ClusterAccess) -> int:
        known = sorted((await cluster.topics([])).brokers)
        missing = [one for one in wanted if one not in known]
        if missing:
            unknown, existing = (",".join(map(str, ids)) for ids in (missing, known))
            raise OptionMistake(
                f"ERROR: The given brokers do not exist from --broker-list: {unknown}. Current existent brokers: {existing}"
            )
        brokers = sorted(set(wanted)) or known
        print("Querying brokers for log directories information")
        directories = (await cluster.ask(DescribeLogDirectories(), brokers)).all()
        print(f"Received log directory information from brokers {','.join(map(str, brokers))}")
        described = [
            {"broker": broker, "logDirs": [_described(path, one, topics) for path, one in directories[broker].items()]}
            for broker in brokers
        ]
        print(json.dumps({"brokers": described, "version": 1}, separators=(",", ":"), ensure_ascii=False))
        return 0

    return on_cluster(options, work)


def _described(path: str, directory: LogDirectory, topics: list[str]) -> dict[str, object]:
    partitions = [
        {
            "partition": f"{partition.topic}-{partition.partition}",
            "size": files.size,
            "offsetLag": files.offset_lag,
            "isFuture": files.is_moving_here,
        }
        for partition, files in sorted(directory.replicas.items())
        if not topics or partition.topic in topics
    ]
    error = None if directory.error is None else exception(directory.error).partition(":")[0]
    return {"partitions": partitions, "error": error, "logDir": path}


SCRIPT: Final = Script(
    name="kafka-log-dirs",
    summary="Prints the size of each replica in the brokers' log directories, as JSON.",
    options=OPTIONS,
    examples=(
        "kafka-log-dirs --bootstrap-server 127.0.0.1:9092 --describe",
        "kafka-log-dirs --bootstrap-server 127.0.0.1:9092 --describe --topic-list orders --broker-list 1",
    ),
    run=run,
)
