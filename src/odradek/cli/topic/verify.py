"""`odradek topic verify`: compares what a consumer would read from each replica, and copies differing ones again on request.

The command never decides which replica is right. Even a majority can be wrong, because a new replica copies whichever one leads.
"""

from __future__ import annotations

import argparse
import sys
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, perform
from odradek.cli.output.report import listing
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import TABLE
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.arguments import described_topics
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_comparison import ComparedReplicas
from odradek.client.connection.core.cluster import PartitionDescription
from odradek.client.errors import ClientError
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.recopy import Recopy

COLUMNS: Final = ("topic", "partition", "replicas", "first_offset", "end_offset", "differences", "result")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topics", metavar="TOPIC", nargs="*", help="default: all, including internal ones")
    parser.add_argument("-p", "--partition", type=int, action="append", metavar="N", help="only this partition; can be repeated")
    parser.add_argument("--copy-from", type=int, metavar="BROKER", help="replace the replicas that differ from this broker's")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if not options.topics and (options.copy_from is not None or options.partition):
        raise CommandFailed("--partition and --copy-from need a topic", code=ExitCode.WRONG_USAGE)
    execute = perform if options.copy_from is None else change
    return execute(options, lambda admin: Verification(admin, options).run())


@final
class Verification:
    """One run of the command. A partition that cannot be verified is a failure, and the others continue."""

    def __init__(self, admin: AdminClient, options: argparse.Namespace) -> None:
        self._admin = admin
        self._options = options
        self._line = status_line()
        self._failures: list[CommandFailed] = []
        self._notes: list[str] = []

    async def run(self) -> Report:
        rows = []
        for partition, state in (await self._selected()).items():
            row: dict[str, object] = {**dict.fromkeys(COLUMNS), "examples": []}
            row |= {"topic": partition.topic, "partition": partition.partition, "replicas": sorted(state.in_sync_ids), "result": "failed"}
            try:
                row["result"] = await self._verify(partition, state, row)
            except OperationFailed as error:
                self._failures.append(CommandFailed(str(error), why=error.why, help_line=error.help_line))
            except (ClientError, CorruptRecords) as error:
                self._failures.append(CommandFailed(f"{partition} could not be verified", why=str(error)))
            finally:
                self._line.clear()
            rows.append(row)
        columns = COLUMNS if self._options.output == TABLE else (*COLUMNS, "examples")
        report = listing(self._options.output, columns, rows, none="there are no topics")
        report.failures += self._failures
        report.notes += self._notes
        return report

    async def _selected(self) -> dict[TopicPartition, PartitionDescription]:
        names = list(dict.fromkeys(self._options.topics))
        cluster = await self._admin.describe_topics(names or None)
        selected = {}
        for name, topic in described_topics(cluster, names or sorted(cluster.topics)).items():
            for index in self._options.partition or sorted(topic.partitions):
                if index not in topic.partitions:
                    raise CommandFailed(f'topic "{name}" has no partition {index}', code=ExitCode.WRONG_USAGE)
                selected[TopicPartition(name, index)] = topic.partitions[index]
        return selected

    async def _verify(self, partition: TopicPartition, state: PartitionDescription, row: dict[str, object]) -> str:
        """Add the figures to `row`, and return its result."""
        if len(state.replica_ids) == 1:
            return "single replica"
        if state.out_of_sync_ids:
            what = f"{partition} is out of sync on {_brokers_text(sorted(state.out_of_sync_ids))}"
            self._failures.append(CommandFailed(what, help_line="only the ISR is compared; run the command again when it is complete"))
        if len(state.in_sync_ids) <= 1:
            return "incomplete"
        compared = await self._compare(partition, state)
        differences = compared.differences
        row |= {"first_offset": compared.first_offset, "end_offset": compared.end_offset}
        row |= {"differences": differences.count, "examples": differences.examples}
        if not differences.count:
            self._note_starts(partition, compared)
            return "incomplete" if state.out_of_sync_ids else "equal"
        if self._options.copy_from is None or state.out_of_sync_ids:
            return self._fail_as_different(partition, compared)
        return await self._copy(partition, state, compared)

    async def _copy(self, partition: TopicPartition, state: PartitionDescription, compared: ComparedReplicas) -> str:
        options, source_id = self._options, self._options.copy_from
        if source_id not in state.replica_ids:
            raise OperationFailed(f"broker {source_id} has no replica of {partition}", help_line="select partitions with --partition")
        target_ids = compared.differences.differing_from(source_id)
        targets = _brokers_text(target_ids)
        self._line.clear()
        for example in compared.differences.examples:
            print(f"{partition}: {example}", file=sys.stderr)
        if options.dry_run:
            return f"would be copied to {targets}"
        if not is_wanted(options, f"Delete {partition} on {targets}, and copy it from broker {source_id}?"):
            return self._fail_as_different(partition, compared)
        await Recopy(self._admin, partition, source_id, timeout_s=options.timeout / 1000, on_progress=self._line.show).run(target_ids)
        compared = await self._compare(partition, state)
        if compared.differences.count:
            return self._fail_as_different(partition, compared)
        return f"copied to {targets}"

    async def _compare(self, partition: TopicPartition, state: PartitionDescription) -> ComparedReplicas:
        def show(offset: int, end_offset: int) -> None:
            self._line.show(f"{partition}: compared up to offset {offset:,} of {end_offset:,}")

        return await self._admin.compare_replicas(partition, sorted(state.in_sync_ids), on_progress=show)

    def _note_starts(self, partition: TopicPartition, compared: ComparedReplicas) -> None:
        lowest, highest = min(compared.start_offsets.values()), max(compared.start_offsets.values())
        if lowest < highest:
            self._notes.append(
                f"note: the replicas of {partition} start between offsets {lowest} and {highest}. Retention can cause that; "
                "if those records were deleted on purpose, repeat `odradek topic truncate`"
            )

    def _fail_as_different(self, partition: TopicPartition, compared: ComparedReplicas) -> str:
        command = f"odradek topic verify {partition.topic} --partition {partition.partition} --copy-from BROKER"
        help_line = f"decide which broker's replica is right, and run `{command}`"
        why = "; ".join(compared.differences.examples)
        self._failures.append(CommandFailed(f"the replicas of {partition} differ", why=why, help_line=help_line))
        return "different"


def _brokers_text(broker_ids: list[int]) -> str:
    noun = "broker" if len(broker_ids) == 1 else "brokers"
    return f"{noun} {', '.join(map(str, broker_ids))}"
