"""`odradek quota remove`: removes some or all quotas of an entity (`kafka-configs --alter --delete-config`)."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.quota.arguments import add_quota_arguments, add_whom_arguments, given_quotas, named_entity, quotas_report
from odradek.client.admin.admin_client import AdminClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_whom_arguments(parser)
    add_quota_arguments(parser.add_argument_group("quotas to remove (default: all)"), has_values=False)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    entity, chosen = named_entity(options), given_quotas(options)

    async def effect(admin: AdminClient) -> Report:
        present = (await admin.quotas.list(entity, is_strict=True)).get(entity, {})
        found = {entity: {quota: value for quota, value in present.items() if not chosen or quota in chosen}}
        if options.dry_run or not found[entity]:
            return quotas_report(options.output, found, result="would remove", none="no quota matches")
        if not is_wanted(options, "\n".join([*quotas_report("table", found, none="").lines, "Remove this?"])):
            return not_wanted()
        (await admin.quotas.alter({entity: dict.fromkeys(found[entity])})).all()
        return quotas_report(options.output, found, result="removed", none="")

    return change(options, effect)
