"""`odradek quota set`: sets an entity's quotas (`kafka-configs --alter --add-config producer_byte_rate=...`)."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.quota.arguments import add_quota_arguments, add_whom_arguments, given_quotas, named_entity, quotas_report
from odradek.client.admin.admin_client import AdminClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_whom_arguments(parser)
    add_quota_arguments(parser, has_values=True)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    entity, quotas = named_entity(options), given_quotas(options)
    if not quotas:
        raise CommandFailed("no quota specified; use --produce, --fetch or another quota option", code=ExitCode.WRONG_USAGE)

    async def effect(admin: AdminClient) -> Report:
        # Validate with the cluster before prompting the user.
        (await admin.quotas.alter({entity: quotas}, is_dry_run=True)).all()
        if not options.dry_run:
            question = "\n".join([*quotas_report("table", {entity: quotas}, none="").lines, "Set this?"])
            if not is_wanted(options, question):
                return not_wanted()
            (await admin.quotas.alter({entity: quotas})).all()
        return quotas_report(options.output, {entity: quotas}, result="would set" if options.dry_run else "set", none="")

    return change(options, effect)
