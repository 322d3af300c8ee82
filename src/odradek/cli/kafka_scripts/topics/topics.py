"""`kafka-topics`: creates, lists, describes, alters and deletes topics (`TopicCommand`)."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.common.topic_filter import chosen
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.topic_calls import DEFAULT, AddPartitions, CreateTopics, DeleteTopics, NewTopic
from odradek.client.errors import BrokerError, ClientError

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--list  print the names of all topics
--describe  print topics, their partitions and settings
--create  create a topic
--alter  add partitions to a topic
--delete  delete topics with all their records
--topic TOPIC  the topic; a regular expression except with --create
--topic-id ID  for --describe: the topic with this id
--exclude-internal  exclude internal topics
--if-exists  succeed if the topic does not exist
--if-not-exists  for --create: succeed if the topic exists

--partitions N  the total number of partitions
--replication-factor N  the number of replicas per partition
--replica-assignment ID:ID,...  the brokers of each partition, in order
--config NAME=VALUE  for --create: a setting of the topic; can be repeated
--delete-config NAME  ignored: use kafka-configs

--topics-with-overrides  for --describe: only topics with overrides
--under-replicated-partitions  for --describe: only under-replicated partitions
--unavailable-partitions  for --describe: only partitions without a leader
--under-min-isr-partitions  for --describe: only partitions below min.insync.replicas
--at-min-isr-partitions  for --describe: only partitions exactly at min.insync.replicas
--partition-size-limit-per-response N  accepted for compatibility
""")
ACTIONS: Final = ("create", "list", "alter", "describe", "delete")
REPORTS: Final = ("under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions", "unavailable-partitions")
_ALTER_HINT: Final = " (To alter topic configurations, the kafka-configs tool can be used.)"
_REPLICATION_FACTOR_MAX: Final = 32_767
# The actions that each option is valid with, in the order in which Kafka checks them.
_ONLY_WITH: Final[Mapping[str, Sequence[str]]] = {
    "config": ("alter", "create"),
    "partitions": ("alter", "create"),
    "replication-factor": ("create",),
    "replica-assignment": ("create", "alter"),
    **dict.fromkeys(REPORTS, ("describe",)),
    "topics-with-overrides": ("describe",),
    "if-exists": ("alter", "delete", "describe"),
    "if-not-exists": ("create",),
    "exclude-internal": ("list", "describe"),
}


def run(options: Options) -> int:
    check(options)
    (action,) = options.given(ACTIONS)
    work = {"create": _create, "list": _list, "alter": _alter, "describe": _describe, "delete": _delete}[action]

    async def told(cluster: ClusterAccess) -> int:
        try:
            await work(cluster, options)
        except (OdradekError, ValueError, OptionMistake) as error:
            print(f"Error while executing topic command : {sentence(error) if isinstance(error, OdradekError) else error}")
            return FAILED
        return 0

    try:
        return on_cluster(options, told)
    except ClientError as error:
        print(f"Error while executing topic command : {sentence(error)}")
        return FAILED


def check(options: Options) -> None:
    """Raise OptionMistake if options are missing or conflict."""
    if len(options.given(ACTIONS)) != 1:
        raise OptionMistake("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
    if options.has("delete-config"):
        print("--delete-config has no effect; use kafka-configs --alter --delete-config", file=sys.stderr)
    if not options.has(BOOTSTRAP):
        raise OptionMistake("--bootstrap-server must be specified")
    if options.has("describe") and options.has("if-exists") and not options.given(("topic", "topic-id")):
        raise OptionMistake("--topic or --topic-id is required to describe a topic")
    if not options.given(("list", "describe")):
        options.require("topic")
    if options.has("alter"):
        if options.has("config"):
            raise OptionMistake(f'Option combination "[[bootstrap-server], [config]]" can\'t be used with option "[alter]"{_ALTER_HINT}')
        options.require("partitions")
    for name, actions in _ONLY_WITH.items():
        options.refuse_with(name, [action for action in ACTIONS if action not in actions])
    for name in ("topics-with-overrides", *REPORTS):
        options.refuse_with(name, [other for other in (*REPORTS, "topics-with-overrides") if other != name])


async def _create(cluster: ClusterAccess, options: Options) -> None:
    name = options.value("topic") or ""
    partitions, factor = options.number("partitions"), options.number("replication-factor")
    assignments = replica_assignment(options.value("replica-assignment"))
    settings = topic_settings(options.values("config"))
    if "." in name or "_" in name:
        print(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. "
            "To avoid issues it is best to use either, but not both."
        )
    if factor is not None and not 1 <= factor <= _REPLICATION_FACTOR_MAX:
        raise ValueError(f"The replication factor must be between 1 and {_REPLICATION_FACTOR_MAX} inclusive")
    if partitions is not None and partitions < 1:
        raise ValueError("The partitions must be greater than 0")
    topic = NewTopic(
        DEFAULT if partitions is None or assignments else partitions,
        DEFAULT if factor is None or assignments else factor,
        settings,
        assignments,
    )
    try:
        (await cluster.ask(CreateTopics({name: topic}, is_dry_run=False), [name])).single()
    except BrokerError as error:
        if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and options.has("if-not-exists"):
            return
        raise
    print(f"Created topic {name}.")


def topic_settings(given: Sequence[str]) -> dict[str, str]:
    """Parse `NAME=VALUE` settings. Raises ValueError if one is malformed."""
    parts = [[part.strip() for part in one.split("=")] for one in given]
    if any(len(pair) != 2 or not pair[1] for pair in parts):
        raise ValueError('requirement failed: Invalid topic config: all configs to be added must be in the format "key=val".')
    return {pair[0]: pair[1] for pair in parts}


def replica_assignment(text: str | None) -> list[list[int]]:
    """Parse a replica assignment such as `1:2,2:3`. Raises ValueError for unequal replication factors or a duplicate broker."""
    if not text:
        return []
    found: list[list[int]] = []
    for index, part in enumerate(text.split(",")):
        try:
            brokers = [int(one) for one in part.split(":")]
        except ValueError:
            raise ValueError(f'For input string: "{part}"') from None
        twice = dict.fromkeys(broker for broker in brokers if brokers.count(broker) > 1)
        if twice:
            raise ValueError(f"Partition replica lists may not contain duplicate entries: {','.join(map(str, twice))}")
        found.append(brokers)
        if len(brokers) != len(found[0]):
            raise ValueError(f"Partition {index} has different replication factor: {brokers}")
    return found


async def _list(cluster: ClusterAccess, options: Options) -> None:
    print("\n".join(await _topics(cluster, options)))


async def _topics(cluster: ClusterAccess, options: Options, *, is_needed: bool = False) -> list[str]:
    """Return the sorted names that match `--topic`. With `is_needed` and without `--if-exists`, no match raises ValueError."""
    known = (await cluster.topics()).topics.values()
    pattern = options.value("topic")
    names = sorted(chosen((topic.name for topic in known if not (topic.is_internal and options.has("exclude-internal"))), pattern))
    if is_needed and pattern and not names and not options.has("if-exists"):
        raise ValueError(f"Topic '{pattern}' does not exist as expected")
    return names


async def _describe(cluster: ClusterAccess, options: Options) -> None:
    from odradek.cli.kafka_scripts.topics.topic_descriptions import description_lines, topic_with_id

    topic_id = options.value("topic-id")
    if topic_id is not None:
        name = await topic_with_id(cluster, topic_id)
        if name is None and not options.has("if-exists"):
            raise ValueError(f"TopicId '{topic_id}' does not exist as expected")
        names = [name] if name is not None else []
    else:
        names = await _topics(cluster, options, is_needed=True)
    for line in await description_lines(cluster, names, options) if names else ():
        print(line)


async def _alter(cluster: ClusterAccess, options: Options) -> None:
    from odradek.cli.kafka_scripts.common.service_state import ServiceState

    partitions = options.number("partitions") or 0
    assignments = replica_assignment(options.value("replica-assignment"))
    names = await _topics(cluster, options, is_needed=True)
    counts = {name: len(topic.partitions) for name, topic in (await cluster.topics(names)).topics.items()} if names else {}
    added = {name: assignments[count:] for name, count in counts.items()} if assignments else None
    if names:
        growing = [name for name, count in counts.items() if count < partitions]
        await ServiceState(cluster, options).check_alteration(growing, partitions=partitions, settings={})
        (await cluster.ask(AddPartitions(dict.fromkeys(names, partitions), is_dry_run=False, assignments=added), names)).all()


async def _delete(cluster: ClusterAccess, options: Options) -> None:
    from odradek.cli.kafka_scripts.common.service_state import ServiceState

    names = await _topics(cluster, options, is_needed=True)
    if names:
        await ServiceState(cluster, options).check_removal(names, "delete")
        (await cluster.ask(DeleteTopics(), names)).all()


SCRIPT: Final = Script(
    name="kafka-topics",
    summary="Creates, lists, describes, alters and deletes topics.",
    options=OPTIONS,
    examples=(
        "kafka-topics --bootstrap-server 127.0.0.1:9092 --create --topic orders --partitions 3",
        "kafka-topics --bootstrap-server 127.0.0.1:9092 --describe --topic orders",
    ),
    run=run,
)
