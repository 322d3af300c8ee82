"""`odradek acl list`: lists ACLs as plain sentences (`kafka-acls --list`)."""

from __future__ import annotations

import argparse

from odradek.cli.acl.arguments import RESOURCE_HELP, add_who_arguments, entries_report, of_authorizer, resources
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, look
from odradek.client.admin.admin_client import AdminClient
from odradek.security.acl import AclFilter, PatternType


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("resource", nargs="?", type=resources, metavar="TOPIC", help=f"ACLs for {RESOURCE_HELP}")
    add_who_arguments(parser, is_required=False)
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    matching = AclFilter(principal=options.principal, host=options.host)
    if options.resource is not None:
        # Wildcard and prefixed ACLs also apply to a literal resource.
        is_one = options.resource.pattern is PatternType.LITERAL
        matching = AclFilter(
            resource=options.resource.kind,
            name=options.resource.name,
            pattern=PatternType.MATCH if is_one else options.resource.pattern,
            principal=options.principal,
            host=options.host,
        )

    async def report(admin: AdminClient) -> Report:
        return entries_report(options.output, await of_authorizer(admin.acls.list(matching)), none="no ACL matches")

    return look(options, report)
