"""`odradek transaction force-terminate`: fences the producer of a transactional id, and aborts its transaction
(`kafka-transactions forceTerminateTransaction`, KIP-939).

A transaction that was prepared for two-phase commit is aborted too.
"""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError, UnsupportedByBroker


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("transactional_id", metavar="ID", nargs="?", help="the transactional id")
    parser.add_argument("--transactional-id", "--transactionalId", dest="named_id", metavar="ID", help="the same, as in Kafka's tool")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if (options.transactional_id is None) == (options.named_id is None):
        raise CommandFailed("specify a transactional id", code=ExitCode.WRONG_USAGE)
    transactional_id: str = options.transactional_id if options.transactional_id is not None else options.named_id

    async def effect(admin: AdminClient) -> Report:
        # Describe the id first, because fencing would create an unknown or mistyped one.
        row: dict[str, object] = {"transactional_id": transactional_id, "state": None, "producer_id": None, "producer_epoch": None}
        state = "of unknown state"
        try:
            found = (await admin.describe_transactions([transactional_id])).single()
        except UnsupportedByBroker:
            # Before Kafka 3.0, no API reports whether the id exists.
            pass
        except BrokerError as error:
            raise failed(f'cannot terminate transactional id "{transactional_id}"', error) from error
        else:
            state = found.state
            row |= {"state": state, "producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
        columns = ("transactional_id", "state", "producer_id", "producer_epoch", "result")
        if options.dry_run:
            return Report(lines_of(options.output, columns, [row | {"result": "would be terminated"}]))
        if not is_wanted(options, f"Fence the producer of {transactional_id} and abort its transaction ({state})?"):
            return not_wanted()
        try:
            fenced = await admin.fence_producer(transactional_id)
        except BrokerError as error:
            raise failed(f'cannot terminate transactional id "{transactional_id}"', error) from error
        after = row | {"producer_id": fenced.producer_id, "producer_epoch": fenced.producer_epoch, "result": "terminated"}
        return Report(lines_of(options.output, columns, [after]))

    return change(options, effect)
