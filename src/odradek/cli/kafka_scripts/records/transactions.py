"""`kafka-transactions`: describes transactions, and finds and aborts hanging ones (`TransactionsCommand`)."""

from __future__ import annotations

import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, TIMEOUT_MS, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.common.tab_table import print_tab_table
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.transaction_calls import TransactionFilter

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

list  the transactional ids of the cluster
--duration-filter N  only with a transaction open for more than N ms
--transactional-id-pattern PATTERN  only ids that match this expression

describe, forceTerminateTransaction  one id; the latter aborts its transaction
--transactional-id ID  the transactional id

describe-producers, find-hanging, abort  the producers of a partition; hanging transactions; abort one
--topic TOPIC  the topic
--partition N  its partition
--broker-id ID  query this broker
--max-transaction-timeout N  with find-hanging: open for more than N minutes (15)
--start-offset N  with abort: the first offset of the transaction
--producer-id N  or its producer,
--producer-epoch N  with its epoch
--coordinator-epoch N  and the coordinator epoch
""")
MAX_TIMEOUT_MINUTES: Final = 15
_MINUTE_MS: Final = 60_000
_NONE: Final = "None"
_PARTITION: Final = ("topic", "partition")
_REQUIRED: Final[Mapping[str, Sequence[str]]] = {
    "list": (),
    "describe": ("transactional-id",),
    "describe-producers": _PARTITION,
    "find-hanging": (),
    "abort": _PARTITION,
    "forceTerminateTransaction": ("transactional-id",),
}


def run(options: Options) -> int:
    if not options.has(BOOTSTRAP):
        raise OptionMistake("argument --bootstrap-server is required")
    command = " ".join(options.others)
    if command not in _REQUIRED:
        known = "', '".join(_REQUIRED)
        raise OptionMistake(f"invalid choice: '{command}' (choose from '{known}')" if command else "too few arguments")
    for name in _REQUIRED[command]:
        if not options.has(name):
            raise OptionMistake(f"argument --{name} is required")
    if command == "find-hanging" and not options.given(("topic", "broker-id")):
        raise OptionMistake("The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search")
    if command == "find-hanging" and options.has("partition") and not options.has("topic"):
        raise OptionMistake("The --partition argument requires --topic to be provided")

    async def work(cluster: ClusterAccess) -> int:
        await _COMMANDS[command](AdminClient(cluster.requester, TIMEOUT_MS / 1_000), options)
        return 0

    try:
        return on_cluster(options, work)
    except OdradekError as error:
        print(f"{_what_failed(command, options)}: {sentence(error)}", file=sys.stderr)
        return FAILED


def _what_failed(command: str, options: Options) -> str:
    partition = f"{options.value('topic')}-{options.value('partition')}"
    return {
        "list": "Failed to list transactions",
        "describe": f"Failed to describe transaction state of transactional-id `{options.value('transactional-id')}`",
        "describe-producers": f"Failed to describe producers for partition {partition}",
        "find-hanging": "Failed to find hanging transactions",
        "abort": f"Failed to abort the transaction in {partition}",
        "forceTerminateTransaction": f"Failed to abort the transaction of transactional-id `{options.value('transactional-id')}`",
    }[command]


async def _list(admin: AdminClient, options: Options) -> None:
    duration_ms = options.number("duration-filter")
    wanted = TransactionFilter(duration_ms=-1 if duration_ms is None else duration_ms, pattern=options.value("transactional-id-pattern"))
    rows = [(one.transactional_id, one.coordinator_id, one.producer_id, one.state) for one in await admin.list_transactions(wanted)]
    print_tab_table(("TransactionalId", "Coordinator", "ProducerId", "TransactionState"), rows)


async def _describe(admin: AdminClient, options: Options) -> None:
    found = (await admin.describe_transactions([options.value("transactional-id") or ""])).single()
    is_open = found.start_ms is not None
    row = {
        "CoordinatorId": found.coordinator_id,
        "TransactionalId": found.transactional_id,
        "ProducerId": found.producer_id,
        "ProducerEpoch": found.producer_epoch,
        "TransactionState": found.state,
        "TransactionTimeoutMs": found.timeout_ms,
        "CurrentTransactionStartTimeMs": found.start_ms if is_open else _NONE,
        "TransactionDurationMs": _now_ms() - (found.start_ms or 0) if is_open else _NONE,
        "TopicPartitions": ",".join(f"{one.topic}-{one.partition}" for one in found.partitions),
    }
    print_tab_table(list(row), [list(row.values())])


async def _describe_producers(admin: AdminClient, options: Options) -> None:
    headings = ("ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset")
    partition = _partition(options)
    found = (await admin.describe_producers([partition], broker_id=options.number("broker-id"))).single()
    rows = [
        (
            one.producer_id,
            one.producer_epoch,
            -1 if one.coordinator_epoch is None else one.coordinator_epoch,
            one.last_sequence,
            one.last_timestamp_ms,
            _NONE if one.transaction_start_offset is None else one.transaction_start_offset,
        )
        for one in found
    ]
    print_tab_table(headings, rows)


async def _find_hanging(admin: AdminClient, options: Options) -> None:
    headings = ("Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)")
    topic, number, broker_id = options.value("topic"), options.number("partition"), options.number("broker-id")
    minutes = options.number("max-transaction-timeout")
    topics = (await admin.describe_topics(None if topic is None else [topic])).topics.values()
    partitions = [
        TopicPartition(one.name, index)
        for one in topics
        for index, found in one.partitions.items()
        if (number is None or index == number) and (broker_id is None or broker_id in found.replica_ids)
    ]
    now_ms = _now_ms()
    older_than_ms = (MAX_TIMEOUT_MINUTES if minutes is None else minutes) * _MINUTE_MS
    hanging = await admin.hanging_transactions(partitions, older_than_ms=older_than_ms, now_ms=now_ms, broker_id=broker_id)
    rows = [
        (
            one.partition.topic,
            one.partition.partition,
            one.producer.producer_id,
            one.producer.producer_epoch,
            -1 if one.producer.coordinator_epoch is None else one.producer.coordinator_epoch,
            one.producer.transaction_start_offset,
            one.producer.last_timestamp_ms,
            (now_ms - one.producer.last_timestamp_ms) // _MINUTE_MS,
        )
        for one in hanging
    ]
    print_tab_table(headings, rows)


async def _abort(admin: AdminClient, options: Options) -> None:
    partition, start = _partition(options), options.number("start-offset")
    producer_id, epoch, coordinator_epoch = (options.number(name) for name in ("producer-id", "producer-epoch", "coordinator-epoch"))
    if start is not None:
        producers = (await admin.describe_producers([partition])).single()
        found = next((one for one in producers if one.transaction_start_offset == start), None)
        if found is None:
            raise OptionMistake(f"Could not find any open transactions starting at offset {start} on partition {options.value('topic')}")
        producer_id, epoch, coordinator_epoch = found.producer_id, found.producer_epoch, found.coordinator_epoch or 0
    if producer_id is None:
        raise OptionMistake("The transaction to abort must be identified either with --start-offset or with --producer-id")
    if epoch is None or coordinator_epoch is None:
        raise OptionMistake(f"Missing required argument --{'producer' if epoch is None else 'coordinator'}-epoch")
    await admin.abort_transaction(partition, producer_id=producer_id, producer_epoch=epoch, coordinator_epoch=max(coordinator_epoch, 0))


async def _terminate(admin: AdminClient, options: Options) -> None:
    await admin.fence_producer(options.value("transactional-id") or "")


def _partition(options: Options) -> TopicPartition:
    return TopicPartition(options.value("topic") or "", options.number("partition") or 0)


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


_COMMANDS: Final[Mapping[str, Callable[[AdminClient, Options], Awaitable[None]]]] = {
    "list": _list,
    "describe": _describe,
    "describe-producers": _describe_producers,
    "find-hanging": _find_hanging,
    "abort": _abort,
    "forceTerminateTransaction": _terminate,
}

SCRIPT: Final = Script(
    name="kafka-transactions",
    summary="Shows transactions, and finds and aborts hanging ones.",
    options=OPTIONS,
    examples=(
        "kafka-transactions --bootstrap-server 127.0.0.1:9092 list",
        "kafka-transactions --bootstrap-server 127.0.0.1:9092 find-hanging --topic orders",
    ),
    run=run,
)
