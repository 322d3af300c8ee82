"""`kafka-metadata-quorum`: describes the KRaft quorum and its replication lag, and changes its voters (`MetadataQuorumCommand`)."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from typing import Final

from odradek.base.identifiers import uuid_to_text
from odradek.cli.kafka_scripts.cluster.voter_changes import ADD_CONTROLLER, REMOVE_CONTROLLER, add_controller, remove_controller
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.common.tab_table import print_tab_table
from odradek.cli.kafka_scripts.script import Script
from odradek.client.admin.core.cluster_calls import (
    WHOLE_CLUSTER,
    DescribeCluster,
    DescribeQuorum,
    QuorumDescription,
    QuorumReplica,
)

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

with describe:
--status  the leader, the voters and the maximum lag
--replication  every replica of the metadata log
--human-readable  with --replication: times as "12 ms ago"

add-controller, remove-controller  change the voters
--command-config FILE  with add-controller: the server.properties of the new controller
-i, --controller-id ID  with remove-controller: its node id
-d, --controller-directory-id ID  with remove-controller: its directory id
--unregister  with remove-controller: also remove its registration
--dry-run  only show what would be done
""")
COMMANDS: Final = ("describe", ADD_CONTROLLER, REMOVE_CONTROLLER)
_HEADINGS: Final = ("NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status")


def run(options: Options) -> int:
    if not options.has(BOOTSTRAP):
        raise OptionMistake("one of the arguments --bootstrap-server --bootstrap-controller is required")
    command = " ".join(options.others)
    if command not in COMMANDS:
        choices = ", ".join(f"'{one}'" for one in COMMANDS)
        raise OptionMistake(f"invalid choice: '{command}' (choose from {choices})" if command else "too few arguments")
    if command == ADD_CONTROLLER:
        return add_controller(options)
    if command == REMOVE_CONTROLLER:
        return remove_controller(options)
    if options.has("status") and options.has("replication"):
        raise OptionMistake("Only one of --status or --replication should be specified with describe sub-command")
    if not options.given(("status", "replication")):
        raise OptionMistake("One of --status or --replication must be specified with describe sub-command")
    if options.has("status") and options.has("human-readable"):
        raise OptionMistake("The option --human-readable is only supported along with --replication")

    async def work(cluster: ClusterAccess) -> int:
        quorum = (await cluster.ask(DescribeQuorum(), [WHOLE_CLUSTER])).single()
        if options.has("replication"):
            now_ms = time.time_ns() // 1_000_000 if options.has("human-readable") else None
            _print_replication(quorum, now_ms)
        else:
            _print_status(quorum, (await cluster.ask(DescribeCluster(), [WHOLE_CLUSTER])).single().cluster_id)
        return 0

    return on_cluster(options, work)


def _print_status(quorum: QuorumDescription, cluster_id: str) -> None:
    leader = quorum.voters[quorum.leader_id]
    last = min(quorum.voters.values(), key=lambda one: (one.log_end_offset, one is not leader))
    lag_ms = 0
    if last is not leader:
        is_known = leader.last_caught_up_ms is not None and last.last_caught_up_ms is not None
        lag_ms = (leader.last_caught_up_ms or 0) - (last.last_caught_up_ms or 0) if is_known else -1
    rows = {
        "ClusterId": cluster_id,
        "LeaderId": quorum.leader_id,
        "LeaderEpoch": quorum.leader_epoch,
        "HighWatermark": quorum.high_watermark,
        "MaxFollowerLag": leader.log_end_offset - last.log_end_offset,
        "MaxFollowerLagTimeMs": lag_ms,
        "CurrentVoters": json.dumps([_voter(quorum, one) for one in quorum.voters.values()]),
        "CurrentObservers": json.dumps([_identity(one) for one in quorum.observers.values()]),
    }
    for name, value in rows.items():
        print(f"{name + ':':<24}{value}")


def _identity(one: QuorumReplica) -> dict[str, object]:
    return {"id": one.node_id, "directoryId": uuid_to_text(one.directory_id)}


def _voter(quorum: QuorumDescription, one: QuorumReplica) -> dict[str, object]:
    address = quorum.endpoints.get(one.node_id)
    return {**_identity(one), "endpoints": [] if address is None else [f"{quorum.listener_name}://{address}"]}


def _print_replication(quorum: QuorumDescription, now_ms: int | None) -> None:
    leader = quorum.voters[quorum.leader_id]
    followers = [one for one in quorum.voters.values() if one is not leader]
    states = ((leader, "Leader"), *((one, "Follower") for one in followers), *((one, "Observer") for one in quorum.observers.values()))
    rows: list[Sequence[str]] = [
        (
            str(one.node_id),
            uuid_to_text(one.directory_id),
            str(one.log_end_offset),
            str(leader.log_end_offset - one.log_end_offset),
            _moment(one.last_fetch_ms, now_ms),
            _moment(one.last_caught_up_ms, now_ms),
            state,
        )
        for one, state in states
    ]
    print_tab_table(_HEADINGS, rows)


def _moment(moment_ms: int | None, now_ms: int | None) -> str:
    if moment_ms is None:
        return "-1"
    return str(moment_ms) if now_ms is None else f"{max(now_ms - moment_ms, 0)} ms ago"


SCRIPT: Final = Script(
    name="kafka-metadata-quorum",
    summary="Describes the metadata quorum and its replication lag.",
    options=OPTIONS,
    examples=(
        "kafka-metadata-quorum --bootstrap-server 127.0.0.1:9092 describe --status",
        "kafka-metadata-quorum --bootstrap-server 127.0.0.1:9092 describe --replication --human-readable",
    ),
    run=run,
)
