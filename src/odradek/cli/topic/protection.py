"""Keeps commands from destroying a service's state. Each check raises CommandFailed before any change, or warns in a dry run."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Collection, Mapping
from typing import Final

from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.security.acl import ResourceKind
from odradek.services.core.usage import LIFETIME_SETTINGS, Role, Usage, Use
from odradek.web.clients.usage import SETTING_BY_SERVICE, usage_before_change
from odradek.web.service_topics import add_guesses, alteration_problem

_FORCE_HINT: Final = "nothing was changed; --force does it anyway"


def add_force_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--force", action="store_true", help="do it even if that destroys a service's state")


async def check_removal(admin: AdminClient, options: argparse.Namespace, names: Collection[str], verb: str) -> None:
    """`verb` is delete or truncate. Prints a warning for each connector and query that uses one of the topics."""
    usage = await _usage(admin, options, names)
    for name in names:
        if use := usage.protection(name):
            _reject(options, _rejection(verb, name, use))
    warn_of_users(usage, names)


def warn_of_users(usage: Usage, names: Collection[str]) -> None:
    for name in names:
        for purpose in sorted({use.purpose for use in usage.of(name) if use.role in (Role.INPUT, Role.OUTPUT)}):
            print(f'warning: topic "{name}" {purpose}', file=sys.stderr)


async def check_alteration(
    admin: AdminClient, options: argparse.Namespace, names: Collection[str], *, partitions: int | None, settings: Mapping[str, str | None]
) -> None:
    if partitions is None and settings.keys().isdisjoint(LIFETIME_SETTINGS):
        return
    usage = await _usage(admin, options, names)
    for name in names:
        use = usage.protection(name)
        if use is not None and (problem := await alteration_problem(admin, name, use, partitions, settings)):
            _reject(options, _rejection("change", name, use, problem))


async def check_group_change(admin: AdminClient, options: argparse.Namespace, group_ids: Collection[str], verb: str) -> None:
    """`verb` is a phrase such as `delete` or `reset`. A query's state matches its group's offsets, so it cannot continue from others."""
    usage = await _reported(admin, options)
    for group_id in group_ids:
        if use := usage.protection(group_id, ResourceKind.GROUP):
            _reject(options, CommandFailed(f'cannot {verb} group "{group_id}": it {use.purpose}', help_line=_FORCE_HINT))


def _reject(options: argparse.Namespace, failure: CommandFailed) -> None:
    """A dry run destroys nothing, and scripts use one to save the offsets of all groups."""
    if not getattr(options, "dry_run", False):
        raise failure
    print(f"warning: without --force, a real run {failure.what}", file=sys.stderr)


async def _usage(admin: AdminClient, options: argparse.Namespace, names: Collection[str]) -> Usage:
    if options.force or not names:
        return Usage()
    usage = await _reported(admin, options)
    await add_guesses(usage, admin, names)
    return usage


async def _reported(admin: AdminClient, options: argparse.Namespace) -> Usage:
    if options.force:
        return Usage()
    given_urls = {service: getattr(options, service, None) for service in SETTING_BY_SERVICE}
    usage, notes = await usage_before_change(admin, options.bootstrap, getattr(options, "context_settings", {}), given_urls)
    for note in notes:
        print(f"warning: {note}", file=sys.stderr)
    return usage


def _rejection(verb: str, name: str, use: Use, why: str | None = None) -> CommandFailed:
    remedy = _FORCE_HINT
    if use.role is Role.VIEW and verb == "delete":
        remedy = "DROP MATERIALIZED VIEW or DROP SOURCE deletes the topic together with its definition"
    return CommandFailed(f'cannot {verb} topic "{name}": it {use.purpose}', why=why, help_line=remedy)
