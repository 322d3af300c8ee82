"""`kafka-get-offsets`: prints the latest offsets of partitions, or their offsets at a timestamp (`GetOffsetShell`)."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Sequence
from typing import Final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.common.topic_filter import topic_expression
from odradek.cli.kafka_scripts.records.console_producer import checked_bootstrap
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET, ListOffsets

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--topic PATTERN  only topics that this regular expression matches
--partitions N,...  only these partitions of them
--topic-partitions PATTERN:RANGE,...  both in one option; a range is 3, 0-3 (without 3), 5- or -3
--exclude-internal-topics  exclude internal topics

--time TIME  latest (default), earliest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload,
    or milliseconds since 1970: the offset of the first record at or after that time
""")
# The special timestamps of ListOffsets.
TIMES: Final = {
    "latest": -1,
    "earliest": -2,
    "max-timestamp": -3,
    "earliest-local": -4,
    "latest-tiered": -5,
    "earliest-pending-upload": -6,
}
_RULE: Final = re.compile(r"([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?")
Filter = Callable[[TopicPartition], bool]


def run(options: Options) -> int:
    options.require(BOOTSTRAP)
    checked_bootstrap(options)

    async def work(cluster: ClusterAccess) -> int:
        known = (await cluster.topics()).topics.values()
        partitions = [
            TopicPartition(topic.name, index)
            for topic in known
            if not (topic.is_internal and options.has("exclude-internal-topics"))
            for index in topic.partitions
        ]
        wanted = [partition for partition in partitions if is_wanted(partition)]
        if not wanted:
            raise OptionMistake("Could not match any topic-partitions with the specified filters")
        outcomes = await cluster.ask(ListOffsets(time), wanted)
        for partition, error in outcomes.refused.items():
            name = f"{partition.topic}-{partition.partition}"
            print(f"Skip getting offsets for topic-partition {name} due to error: {sentence(error)}", file=sys.stderr)
        for partition in sorted(outcomes.done, key=lambda one: f"{one.topic}-{one.partition}"):
            if outcomes.done[partition] != UNKNOWN_OFFSET:
                print(f"{partition.topic}:{partition.partition}:{outcomes.done[partition]}")
        return 0

    try:
        time = time_in(options.value("time") or "latest")
        is_wanted = filter_in(options)
        return on_cluster(options, work)
    except OptionMistake as mistake:
        raise OptionMistake(f"Error occurred: {mistake}", mistake.why) from mistake
    except (OdradekError, ValueError) as error:
        print(f"Error occurred: {sentence(error) if isinstance(error, OdradekError) else error}", file=sys.stderr)
        return FAILED


def time_in(text: str) -> int:
    """Parse `--time` to a ListOffsets timestamp. Raises OptionMistake."""
    if text in TIMES:
        return TIMES[text]
    if re.fullmatch(r"-?[0-9]+", text) is None:
        listed = " / ".join(f"{number} or {name}" for name, number in TIMES.items())
        raise OptionMistake(f"Malformed time argument {text}. Please use {listed}, or a specified long format timestamp")
    return int(text)


def filter_in(options: Options) -> Filter:
    """Build the partition filter. Raises OptionMistake or ValueError."""
    rules = options.value("topic-partitions")
    if rules is not None:
        if options.given(("topic", "partitions")):
            raise OptionMistake("--topic-partitions cannot be used with --topic or --partitions")
        filters = [_filter(rule) for rule in rules.split(",")]
        return lambda partition: any(one(partition) for one in filters)
    expression = topic_expression(options.value("topic") or ".*")
    numbers = numbers_in(options.value("partitions"))
    return lambda partition: expression.fullmatch(partition.topic) is not None and (not numbers or partition.partition in numbers)


def numbers_in(text: str | None) -> Sequence[int]:
    """Parse `--partitions`. An empty result means all partitions. Raises OptionMistake."""
    if not text:
        return ()
    if re.fullmatch(r"[0-9]+(,[0-9]+)*", text) is None:
        raise OptionMistake(f"--partitions expects a comma separated list of numeric partition ids, but received: {text}")
    return [int(number) for number in text.split(",")]


def _filter(rule: str) -> Filter:
    """Parse one rule of `--topic-partitions`. Raises OptionMistake or ValueError."""
    found = _RULE.fullmatch(rule)
    if found is None:
        raise OptionMistake(f"Invalid rule specification: {rule}")
    topic, single, lower, upper = found.groups()
    expression = topic_expression(topic or ".*")
    first = int(single or lower or 0)
    end = first + 1 if single else int(upper) if upper else sys.maxsize
    return lambda partition: expression.fullmatch(partition.topic) is not None and first <= partition.partition < end


SCRIPT: Final = Script(
    name="kafka-get-offsets",
    summary="Prints the offsets of partitions, as topic:partition:offset.",
    options=OPTIONS,
    examples=(
        "kafka-get-offsets --bootstrap-server 127.0.0.1:9092 --topic orders",
        "kafka-get-offsets --bootstrap-server 127.0.0.1:9092 --topic orders --time earliest",
    ),
    run=run,
    unknown_option_prefix="Error occurred: ",
)
