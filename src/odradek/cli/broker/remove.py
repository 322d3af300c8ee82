"""`odradek broker remove`: removes a decommissioned node from the quorum, and unregisters its broker and its controller
(`kafka-metadata-quorum remove-controller --unregister`, `kafka-cluster unregister`).
"""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence
from typing import Final

from odradek.cli.broker.selection import broker_or_machine, selected_brokers
from odradek.cli.cluster.replica_moves import as_command_failure
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.quorum.voters import unregister_departed_controller
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.admin.core.cluster_calls import BrokerListing
from odradek.client.connection.core.cluster import Cluster
from odradek.reassignment.checks import check_known, check_no_hidden_topics
from odradek.reassignment.joining import PAUSE_S, is_fetching
from odradek.reassignment.votes import is_static, quorum_of

# The quorum's leader needs some time to notice that a node has stopped.
STOP_WAIT_S_MAX: Final = 5.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("brokers", metavar="BROKER", type=broker_or_machine, nargs="+", help="id of a stopped broker, or a machine name")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        broker_ids = await selected_brokers(admin, options.brokers)
        await _check_removable(admin, broker_ids)
        quorum = await quorum_of(admin)
        voters = {} if quorum is None else {broker_id: quorum.voters[broker_id] for broker_id in broker_ids if broker_id in quorum.voters}
        fixed = list(voters) if quorum is not None and voters and await is_static(admin, quorum) else []
        named = ", ".join(map(str, broker_ids))
        if not options.dry_run:
            if not is_wanted(options, f"Unregister broker {named}, and remove it from the quorum if it is a voter?"):
                return not_wanted()
            if not options.yes:
                # A broker can return or get replicas while the prompt waits.
                await _check_removable(admin, broker_ids)
            for broker_id in broker_ids:
                if broker_id in voters and broker_id not in fixed:
                    # The voter is removed first, because this command cannot be repeated for an unregistered broker.
                    await admin.remove_voter(broker_id, voters[broker_id].directory_id)
                await unregister_departed_controller(admin, broker_id)
                await admin.unregister_broker(broker_id)
        rows = [{"broker": broker_id, "result": "would be removed" if options.dry_run else "removed"} for broker_id in broker_ids]
        notes = [f"it is a static voter: remove {one}@... from controller.quorum.voters on the other nodes" for one in fixed]
        if quorum is not None and not options.dry_run and len(voters) > len(fixed) and (left := len(quorum.voters) - len(voters)) % 2 == 0:
            notes.append(
                f"the quorum has {left} voters left: a node started with `odradek up --join` becomes a voter within seconds; others need "
                "`odradek quorum add-voter`"
            )
        return Report(lines_of(options.output, tuple(rows[0]), rows), done_count=len(rows), notes=notes)

    return change(options, effect)


async def _check_removable(admin: AdminClient, broker_ids: Sequence[int]) -> None:
    listing, cluster = await agreeing_view(admin, None)
    with as_command_failure():
        check_known(broker_ids, listing.brokers)
    for broker_id in broker_ids:
        _refuse_needed(listing.brokers[broker_id], cluster)
    with as_command_failure():
        await check_no_hidden_topics(admin, cluster, [one for one, broker in listing.brokers.items() if not broker.is_fenced])
    await _refuse_running(admin, broker_ids)


async def _refuse_running(admin: AdminClient, broker_ids: Sequence[int]) -> None:
    """Fail if a node replicates the metadata log although its broker is fenced. Removing it could take a healthy voter from the quorum.

    Raises:
        CommandFailed: a node is starting, or has become a dedicated controller.
    """
    clock = asyncio.get_running_loop().time
    end_s = clock() + STOP_WAIT_S_MAX
    while (quorum := await quorum_of(admin)) is not None and (running := [one for one in broker_ids if is_fetching(quorum, one)]):
        if clock() >= end_s:
            raise CommandFailed(
                f"node {running[0]} is still running",
                why="its broker is fenced, but it replicates the metadata log",
                help_line=f"stop it first; if it remains a controller, use `odradek kafka-cluster unregister --id {running[0]}`",
            )
        await asyncio.sleep(PAUSE_S)


def _refuse_needed(broker: BrokerListing, cluster: Cluster) -> None:
    """Raises:
    CommandFailed: the broker runs, or has replicas.
    """
    if not broker.is_fenced:
        raise CommandFailed(f"broker {broker.node_id} at {broker.address} is still running", help_line="stop it first")
    held = sum(broker.node_id in one.replica_ids for topic in cluster.topics.values() for one in topic.partitions.values())
    if held:
        raise CommandFailed(
            f"broker {broker.node_id} has {held} replica{'' if held == 1 else 's'}",
            help_line=f"move them first: odradek broker drain {broker.node_id}",
        )
