"""`kafka-streams-groups`: lists and describes streams groups, and resets and deletes their offsets (`StreamsGroupCommand`).

It deletes a topic only if the group's topology has it as an internal topic and its name has the form that Kafka Streams generates. Any
member can send a topology, so the topology alone does not prove that the topic belongs to the application.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.cluster_access import ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.groups import typed_groups
from odradek.cli.kafka_scripts.groups.consumer_groups import SCENARIOS, known
from odradek.cli.kafka_scripts.groups.group_descriptions import print_table
from odradek.cli.kafka_scripts.groups.group_reset import Plan, csv_lines, delete_offsets, reset_target, selected_partitions
from odradek.cli.kafka_scripts.groups.streams_descriptions import describe
from odradek.cli.kafka_scripts.groups.streams_topology import print_topologies
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import STREAMS
from odradek.client.admin.core.offset_plan import ToGiven
from odradek.client.admin.core.streams_group_calls import StreamsGroupDescription
from odradek.client.errors import BrokerError

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
--timeout N  timeout per step in milliseconds

--list  print the streams groups; --state adds a column
--state [STATE,...]  with --list: only groups in these states, such as empty,stable

--describe  print the lag of groups, or
--members  their members and tasks, or with --state their state and coordinator
--offsets  their lag
--topology  their processors, if the brokers store topology descriptions
--verbose  print more columns

--delete  delete groups without members
--delete-offsets  delete the committed offsets of input topics
--delete-all-internal-topics  with --delete or --reset-offsets: also delete the repartition and changelog topics
--delete-internal-topic TOPIC  with --reset-offsets: also delete this internal topic; can be repeated

--group ID  the group; can be repeated
--all-groups  every streams group
--input-topic TOPIC[:0,1]  the topic, or some of its partitions; can be repeated
--all-input-topics  every source topic that the group has committed offsets for

--reset-offsets  reset the offsets of groups without members; the target:
--to-earliest  the first record
--to-latest  the end
--to-current  the committed offset
--to-offset N  this offset
--shift-by N  shift by N; may be negative
--to-datetime TIME  the first record from 2026-01-31T12:00:00.000 on
--by-duration SPAN  the first record of the last PT1H30M
--from-file FILE  the output of --export
--execute  commit them
--dry-run  only print them
--export  print them as CSV
""")
STATES: Final = ("Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady")
_SCOPES: Final = ("all-input-topics", "input-topic")
_GENERATED_NAME: Final = re.compile(
    r".*-(changelog|repartition|subscription-(registration|response)-topic|KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-\d+-topic)"
)


def run(options: Options) -> int:
    action = typed_groups.checked_action(options, SCENARIOS)
    _check(options, action)
    states = known(options.value("state"), STATES, "state")

    async def work(cluster: ClusterAccess) -> int:
        admin = typed_groups.admin_of(cluster, options)
        try:
            if action == "list":
                await typed_groups.print_list(admin, options, STREAMS, states)
                return 0
            groups = await typed_groups.selected_groups(admin, options, STREAMS)
            if options.has("topology"):
                return 0 if await print_topologies(admin, groups) else FAILED
            if action == "describe":
                await describe(admin, groups, options)
            elif action == "delete":
                await _delete(admin, groups, with_topics=options.has("delete-all-internal-topics"))
            elif action == "delete-offsets":
                await _delete_offsets(admin, groups[0], options)
            else:
                await _reset(admin, groups, options)
        except OdradekError as error:
            print(f"\nError: Executing streams group command failed due to {exception(error)}")
            return FAILED
        return 0

    return on_cluster(options, work)


def _check(options: Options, action: str) -> None:
    for scope in _SCOPES:
        options.refuse_with(scope, ["list", "describe", "delete"])
    options.refuse_with("input-topic", ["all-input-topics"])
    options.refuse_with("topology", ["list", "delete", "delete-offsets", "reset-offsets", "members", "offsets", "state"])
    if action == "delete-offsets" or (action == "reset-offsets" and not options.has("from-file")):
        typed_groups.require_one_of(options, action, _SCOPES)
    if options.has("delete-all-internal-topics") and action != "delete" and not options.has("execute"):
        raise OptionMistake("Option [delete-all-internal-topics] takes [delete], or [reset-offsets] with [execute]")
    if options.has("delete-internal-topic") and not options.has("execute"):
        raise OptionMistake("Option [delete-internal-topic] takes [reset-offsets] with [execute]")


def _source_topics(group: StreamsGroupDescription) -> set[str]:
    return {name for one in group.subtopologies for name in one.source_topics}


def _internal_topics(group: StreamsGroupDescription, wanted: Sequence[str] = ()) -> list[str]:
    """Return the deletable topics among `wanted`, by default among all internal topics, and print why the others are kept."""
    declared = {name for one in group.subtopologies for name in (*one.repartition_topics, *one.changelog_topics)} - _source_topics(group)
    deletable = []
    for name in wanted or sorted(declared):
        if name in declared and name.startswith(f"{group.group_id}-") and _GENERATED_NAME.fullmatch(name):
            deletable.append(name)
        else:
            print(
                f"\nError: The internal topic '{name}' is not inferred as internal and thus will not be deleted with the group "
                f"'{group.group_id}'."
            )
    return deletable


async def _delete_topics(admin: AdminClient, names: Sequence[str]) -> str | None:
    """Return the first error, or None. A topic that no longer exists is not an error."""
    errors = (await admin.delete_topics(names)).refused.values() if names else ()
    failures = (one for one in errors if not (isinstance(one, BrokerError) and one.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
    return next(map(exception, failures), None)


async def _delete(admin: AdminClient, group_ids: Sequence[str], *, with_topics: bool) -> None:
    # The topology is deleted with the group, so it is read first. A group that cannot be described is then not deleted.
    described = await admin.streams_groups.describe(group_ids if with_topics else [])
    for error in described.refused.values():
        if not (isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND):
            raise error
    deleted = await typed_groups.delete_groups(admin, group_ids, STREAMS, "does not exist or is not a streams group")
    topics = {group_id: _internal_topics(described.done[group_id]) for group_id in deleted if group_id in described.done}
    reasons = {group_id: await _delete_topics(admin, names) for group_id, names in topics.items() if names}
    if any(reasons.values()):
        print("Deletion of some associated internal topics failed:")
        for group_id, reason in reasons.items():
            if reason is not None:
                print(f"* Internal topics of the streams group '{group_id}' could not be deleted due to: {reason}")
    elif reasons:
        listed = "', '".join(reasons)
        print(f"Deletion of associated internal topics of the streams groups ('{listed}') was successful.")


async def _delete_offsets(admin: AdminClient, group_id: str, options: Options) -> None:
    topics = options.values("input-topic")
    if not topics:
        sources = _source_topics((await admin.streams_groups.describe([group_id])).single())
        committed = (await admin.committed_offsets([group_id])).single()
        topics = [f"{one.topic}:{one.partition}" for one in committed if one.topic in sources]
    await delete_offsets(admin, group_id, topics)


async def _reset(admin: AdminClient, group_ids: Sequence[str], options: Options) -> None:
    plan: Plan = {}
    groups = (await admin.streams_groups.describe(group_ids)).all()
    for group in (groups[group_id] for group_id in group_ids):
        group_id = group.group_id
        if group.members:
            print(f"\nError: Assignments can only be reset if the group '{group_id}' is inactive, but the current state is {group.state}.")
            plan[group_id] = {}
            continue
        offsets = await _planned(admin, group, group_ids, options)
        plan[group_id] = offsets or {}
        if offsets is not None and options.has("execute"):
            await _execute(admin, group, offsets, options)
    if options.has("export"):
        print(*csv_lines(plan), "", sep="\n")
        return
    rows = [
        {"GROUP": group_id, "TOPIC": partition.topic, "PARTITION": partition.partition, "NEW-OFFSET": offset}
        for group_id, offsets in plan.items()
        for partition, offset in offsets.items()
    ]
    print_table({"GROUP": 30, "TOPIC": 30, "PARTITION": 10, "NEW-OFFSET": 15}, rows)


async def _planned(
    admin: AdminClient, group: StreamsGroupDescription, group_ids: Sequence[str], options: Options
) -> dict[TopicPartition, int] | None:
    """Return the group's new offsets, or None if the file omits the group or the options name partitions that it does not read."""
    committed = (await admin.committed_offsets([group.group_id])).single()
    target = reset_target(options, group.group_id, group_ids)
    if isinstance(target, ToGiven):
        partitions = list(target.offsets)
        if not partitions:
            # Apache Kafka's script still deletes the internal topics, so the group would resume from its old offsets without its state.
            print(f"\nError: No reset plan for group {group.group_id} found")
            return None
    elif options.has("all-input-topics"):
        sources = _source_topics(group)
        partitions = [one for one in committed if one.topic in sources]
    else:
        partitions, missing = await selected_partitions(admin, options.values("input-topic"))
        if missing:
            raise BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if not committed.keys() >= set(partitions):
            print(f"\nError: One or more topics are not part of the group '{group.group_id}'.")
            return None
    found = await admin.plan_offsets(target, partitions, committed)
    for warning in found.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    return found.offsets


async def _execute(admin: AdminClient, group: StreamsGroupDescription, offsets: dict[TopicPartition, int], options: Options) -> None:
    for error in (await admin.commit_offsets(group.group_id, offsets)).values() if offsets else ():
        if error is not None:
            raise error
    if options.given(("delete-all-internal-topics", "delete-internal-topic")):
        wanted = () if options.has("delete-all-internal-topics") else options.values("delete-internal-topic")
        reason = await _delete_topics(admin, _internal_topics(group, wanted))
        if reason is not None:
            print(f"\nError: Deleting internal topics for group '{group.group_id}' failed due to {reason}")


SCRIPT: Final = Script(
    name="kafka-streams-groups",
    summary="Lists and describes streams groups, resets and deletes their offsets.",
    options=OPTIONS,
    examples=(
        "kafka-streams-groups --bootstrap-server 127.0.0.1:9092 --list --state",
        "kafka-streams-groups --bootstrap-server 127.0.0.1:9092 --describe --members --all-groups",
    ),
    run=run,
)
