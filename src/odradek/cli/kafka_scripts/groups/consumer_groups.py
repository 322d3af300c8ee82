"""`kafka-consumer-groups`: lists and describes groups, and resets and deletes their offsets (`ConsumerGroupCommand`).

Like Kafka's script, it exits with 0 when the cluster rejects a request for a group. It prints the reason, which scripts parse.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, TIMEOUT_MS, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception, sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.errors import BrokerError

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
--timeout N  timeout per step in milliseconds

--list  print the groups; --state and --type add columns
--state [STATE,...]  with --list: only groups in these states, such as empty,stable
--type [TYPE,...]  with --list: only these types: classic, consumer

--describe  print the lag of groups, or
--members  their members, or with --state their state and coordinator
--offsets  their lag
--verbose  print more columns

--delete  delete groups without members
--delete-offsets  delete the committed offsets of --topic

--group ID  the group; can be repeated
--all-groups  every consumer group
--topic TOPIC[:0,1]  the topic, or some of its partitions; can be repeated
--all-topics  every topic that the group has committed offsets for

--reset-offsets  print the new offsets, and commit them with --execute; the target:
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
ACTIONS: Final = ("list", "describe", "delete", "reset-offsets", "delete-offsets")
SCENARIOS: Final = ("shift-by", "to-offset", "to-earliest", "to-current", "to-latest", "by-duration", "to-datetime", "from-file")
VIEWS: Final = ("members", "offsets", "state")
STATES: Final = ("PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling")
TYPES: Final = ("Consumer", "Classic", "Share", "Streams")
_TIMEOUT_MS: Final = 30_000


def run(options: Options) -> int:
    check(options)
    (action,) = options.given(ACTIONS)
    states = known(options.value("state"), STATES, "state") if action == "list" else []
    types = known(options.value("type"), TYPES, "types") if action == "list" else []
    timeout_ms = options.number("timeout") or _TIMEOUT_MS

    async def work(cluster: ClusterAccess) -> int:
        admin = AdminClient(cluster.requester, min(timeout_ms, TIMEOUT_MS) / 1_000)
        try:
            if action == "list":
                await _list(admin, options, states, types)
                return 0
            groups = list(options.values("group"))
            if options.has("all-groups"):
                groups = [one.group_id for one in await _consumer_groups(admin)]
            if groups and (action in ("delete", "delete-offsets") or options.has("execute")):
                from odradek.cli.kafka_scripts.common.service_state import ServiceState

                named = groups[:1] if action == "delete-offsets" else groups
                groups = await ServiceState(cluster, options).changeable_groups(named, action)
                if not groups:
                    return FAILED
            if action == "delete":
                await _delete(admin, groups)
            elif action == "describe":
                from odradek.cli.kafka_scripts.groups.group_descriptions import describe

                await describe(admin, groups, options)
            elif action == "reset-offsets":
                from odradek.cli.kafka_scripts.groups.group_reset import reset

                await reset(admin, groups, options)
            else:
                from odradek.cli.kafka_scripts.groups.group_reset import delete_offsets

                await delete_offsets(admin, groups[0], options.values("topic"))
        except OdradekError as error:
            print(f"\nError: Executing consumer group command failed due to {_cause(error, action)}")
        return 0

    return on_cluster(options, work)


def _cause(error: OdradekError, action: str) -> str:
    # Kafka's script wraps only some exceptions, and only wrapped ones print their class name.
    return exception(error) if action == "describe" else sentence(error)


def check(options: Options) -> None:
    """Raise OptionMistake if options are missing or conflict."""
    options.require(BOOTSTRAP)
    if options.has("describe"):
        _require_groups(options, "describe")
        if len(options.given(VIEWS)) > 1:
            raise OptionMistake("Option [describe] takes at most one of these options: [members], [offsets], [state]")
        if options.value("state") is not None:
            raise OptionMistake("Option [describe] does not take a value for [state]")
    if options.has("delete"):
        _require_groups(options, "delete")
        if options.has("topic"):
            raise OptionMistake("The consumer does not support topic-specific offset deletion from a consumer group.")
    if options.has("delete-offsets") and not (options.has("group") and options.has("topic")):
        raise OptionMistake("Option [delete-offsets] takes the following options: [topic], [group]")
    if options.has("reset-offsets"):
        _check_reset(options)
    options.refuse_with("group", ["all-groups"])
    options.refuse_with("group", ["list"])
    options.refuse_with("topic", ["list", "describe"])
    if len(options.given(ACTIONS)) != 1:
        raise OptionMistake(f"Command must include exactly one action: --{', --'.join(ACTIONS)}, --validate-regex")


def _require_groups(options: Options, action: str) -> None:
    if not options.given(("group", "all-groups")):
        raise OptionMistake(f"Option [{action}] takes one of these options: [all-groups], [group]")


def _check_reset(options: Options) -> None:
    if options.has("execute") and options.has("dry-run"):
        raise OptionMistake("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
    if not options.given(("execute", "dry-run")):
        print("warning: nothing is changed without --execute; add --dry-run to suppress this warning", file=sys.stderr)
    _require_groups(options, "reset-offsets")
    for name in ("to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"):
        options.refuse_with(name, [other for other in SCENARIOS if other != name])
    if not options.given(("topic", "all-topics", "from-file")):
        raise OptionMistake("One of the reset scopes should be defined: --all-topics, --topic.")
    if not options.given(SCENARIOS):
        listed = ", ".join(f"[{name}]" for name in SCENARIOS)
        raise OptionMistake(f"Option '[reset-offsets]' requires one of the following scenarios: [{listed}]")


def known(text: str | None, names: Sequence[str], what: str) -> list[str]:
    """Parse a case-insensitive, comma-separated list of `names`. Raises OptionMistake for an unknown name."""
    if not text:
        return []
    by_lower: Mapping[str, str] = {name.lower(): name for name in names}
    parts = [part.strip().lower() for part in text.split(",")]
    if any(part not in by_lower for part in parts):
        raise OptionMistake(f"Invalid {what} list '{text}'. Valid {what.removesuffix('s')}s are: {', '.join(names)}")
    return [by_lower[part] for part in parts]


async def _consumer_groups(admin: AdminClient, states: Sequence[str] = (), types: Sequence[str] = ()) -> list[GroupListing]:
    # Groups that only commit offsets have no protocol type. Share, streams and Connect groups are not consumer groups.
    return [one for one in await admin.list_groups(states=states, types=types) if one.protocol_type in ("", "consumer")]


async def _list(admin: AdminClient, options: Options, states: Sequence[str], types: Sequence[str]) -> None:
    groups = await _consumer_groups(admin, states, types)
    if not options.given(("state", "type")):
        for group in groups:
            print(group.group_id)
        return
    width = max([15, *(len(group.group_id) for group in groups)]) + 10
    columns = {"GROUP": width, **({"TYPE": 20} if options.has("type") else {}), **({"STATE": 20} if options.has("state") else {})}
    rows = [{"GROUP": group.group_id, "TYPE": group.type or "Classic", "STATE": group.state} for group in groups]
    for row in ({name: name for name in columns}, *rows):
        print(" ".join(f"{row[name]:<{size}}" for name, size in columns.items()))


async def _delete(admin: AdminClient, groups: Sequence[str]) -> None:
    outcomes = await admin.delete_groups(groups)
    done = "', '".join(group for group in groups if group in outcomes.done)
    if not outcomes.refused:
        print(f"Deletion of requested consumer groups ('{done}') was successful.")
        return
    print("\nError: Deletion of some consumer groups failed:")
    for group, error in outcomes.refused.items():
        told = exception(error) if isinstance(error, BrokerError) else str(error)
        print(f"* Group '{group}' could not be deleted due to: {told}")
    if done:
        print(f"\nThese consumer groups were deleted successfully: '{done}'")


SCRIPT: Final = Script(
    name="kafka-consumer-groups",
    summary="Lists and describes consumer groups, resets and deletes their offsets.",
    options=OPTIONS,
    examples=(
        "kafka-consumer-groups --bootstrap-server 127.0.0.1:9092 --describe --group readers",
        "kafka-consumer-groups --bootstrap-server 127.0.0.1:9092 --reset-offsets --group readers --topic orders --to-earliest --execute",
    ),
    run=run,
)
