"""Behaviour shared by all Kafka-compatible scripts: the help page, the version and error reporting."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Final, NamedTuple, cast, final

from odradek.base.kafka_version import KAFKA_VERSION
from odradek.cli.entry import Entry
from odradek.cli.kafka_scripts.common.script_options import HELP, VERSION, OptionMistake, Options, OptionTable

# The exit code of every usage error and failure. As in Kafka's scripts, only the output distinguishes them.
FAILED: Final = 1
PREFIX: Final = "kafka-"

SCRIPTS: Final = {
    "kafka-topics": Entry("create, list, describe, alter and delete topics", "odradek.cli.kafka_scripts.topics.topics"),
    "kafka-console-producer": Entry("write a record for each line of standard input", "odradek.cli.kafka_scripts.records.console_producer"),
    "kafka-console-consumer": Entry("print the records of a topic", "odradek.cli.kafka_scripts.records.console_consumer"),
    "kafka-console-share-consumer": Entry(
        "print the records of a topic as a share consumer", "odradek.cli.kafka_scripts.records.console_share_consumer"
    ),
    "kafka-consumer-groups": Entry(
        "list and describe groups, reset and delete their offsets", "odradek.cli.kafka_scripts.groups.consumer_groups"
    ),
    "kafka-share-groups": Entry(
        "list and describe share groups, reset and delete their offsets", "odradek.cli.kafka_scripts.groups.share_groups"
    ),
    "kafka-streams-groups": Entry(
        "list and describe streams groups, reset and delete their offsets", "odradek.cli.kafka_scripts.groups.streams_groups"
    ),
    "kafka-groups": Entry("list groups of every type", "odradek.cli.kafka_scripts.groups.groups"),
    "kafka-cluster": Entry("print the cluster id and the broker endpoints", "odradek.cli.kafka_scripts.cluster.cluster"),
    "kafka-client-metrics": Entry("manage client metrics subscriptions", "odradek.cli.kafka_scripts.configs.client_metrics"),
    "kafka-configs": Entry("describe and change settings, quotas and SCRAM passwords", "odradek.cli.kafka_scripts.configs.configs"),
    "kafka-acls": Entry("list, add and remove ACLs", "odradek.cli.kafka_scripts.configs.acls"),
    "kafka-get-offsets": Entry("print the offsets of partitions", "odradek.cli.kafka_scripts.records.get_offsets"),
    "kafka-broker-api-versions": Entry(
        "print which versions of each API the brokers offer", "odradek.cli.kafka_scripts.cluster.broker_api_versions"
    ),
    "kafka-metadata-quorum": Entry("describe the metadata quorum", "odradek.cli.kafka_scripts.cluster.metadata_quorum"),
    "kafka-features": Entry("show and change feature levels", "odradek.cli.kafka_scripts.cluster.features"),
    "kafka-log-dirs": Entry("print the disk usage of each replica", "odradek.cli.kafka_scripts.topics.log_dirs"),
    "kafka-reassign-partitions": Entry("reassign partitions to other brokers", "odradek.cli.kafka_scripts.topics.reassign_partitions"),
    "kafka-leader-election": Entry("trigger partition leader elections", "odradek.cli.kafka_scripts.topics.leader_election"),
    "kafka-delete-records": Entry("delete the records of partitions up to an offset", "odradek.cli.kafka_scripts.records.delete_records"),
    "kafka-transactions": Entry("show transactions, find and abort hanging ones", "odradek.cli.kafka_scripts.records.transactions"),
    "kafka-dump-log": Entry("print segments, indexes and producer snapshots", "odradek.cli.kafka_scripts.records.dump_log"),
    "kafka-storage": Entry("format the data directories of a node", "odradek.cli.kafka_scripts.cluster.storage"),
    "kafka-producer-perf-test": Entry("measure producer throughput", "odradek.cli.kafka_scripts.records.producer_perf_test"),
    "kafka-consumer-perf-test": Entry("measure consumer throughput", "odradek.cli.kafka_scripts.records.consumer_perf_test"),
}


@final
class Script(NamedTuple):
    """One script. `run` receives the parsed options and raises `OptionMistake` if they are invalid."""

    name: str
    summary: str
    options: OptionTable
    examples: Sequence[str]
    run: Callable[[Options], int]
    # The prefix that Kafka's script prints before the error for an unknown option.
    unknown_option_prefix: str = ""

    def help_page(self) -> str:
        """Return the help page, with the options and two examples."""
        examples = "\n".join(f"  odradek {example}" for example in self.examples)
        return f"usage: odradek {self.name} OPTIONS\n\n{self.summary}\n\n{self.options.page}\n\nexamples:\n{examples}"


def run_script(name: str, words: Sequence[str]) -> int:
    """Run the script `name`; returns the exit code."""
    module = import_module(SCRIPTS[name].module)
    script = cast("Script", module.SCRIPT)
    if not words:
        print(script.help_page(), file=sys.stderr)
        return FAILED
    try:
        try:
            options = script.options.read(words)
        except OptionMistake as mistake:
            raise OptionMistake(f"{script.unknown_option_prefix}{mistake}") from mistake
        if options.has(HELP):
            print(script.help_page())
            return 0
        if options.has(VERSION):
            print(KAFKA_VERSION)
            return 0
        return script.run(options)
    except OptionMistake as mistake:
        why = f"\n  why:  {mistake.why}" if mistake.why else ""
        print(f"{mistake}{why}\n  help: odradek {name} --help", file=sys.stderr)
        return FAILED
