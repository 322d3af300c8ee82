"""Arguments that select groups, and helpers that describe the selected groups."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, failed
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.any_type import describe_groups
from odradek.client.admin.core.group_description import (
    CONSUMER,
    CONSUMER_PROTOCOL_TYPE,
    SHARE,
    STREAMS,
    GroupDescription,
    MemberDescription,
)
from odradek.client.admin.core.group_listing import CLASSIC
from odradek.client.errors import BrokerError, ClientError

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.admin.cluster_view import ClusterView

# The most members listed in an error message.
MEMBERS_NAMED_MAX: Final = 5


def add_group_arguments(parser: argparse.ArgumentParser, *, is_any_type: bool = False) -> None:
    """Add the group name arguments and `--all-groups`."""
    parser.add_argument("groups", metavar="GROUP", nargs="*", help="one or more groups; --group GROUP is the same")
    parser.add_argument("--group", dest="named_groups", action="append", default=[], help=argparse.SUPPRESS)
    parser.add_argument("--all-groups", action="store_true", help=f"every consumer{', share and streams' if is_any_type else ''} group")


async def named_groups(cluster: ClusterView | AdminClient, options: argparse.Namespace, *, is_any_type: bool = False) -> list[str]:
    """Return the selected groups without duplicates. `--all-groups` includes share and streams groups only with `is_any_type`.

    Raises:
        CommandFailed: the options give neither group names nor `--all-groups`, or both.
    """
    named: list[str] = options.groups + options.named_groups
    if bool(named) == options.all_groups:
        raise CommandFailed("name one or more groups, or use --all-groups", code=ExitCode.WRONG_USAGE)
    if not options.all_groups:
        return list(dict.fromkeys(named))
    listed = await cluster.list_groups(types=(CLASSIC, CONSUMER, SHARE, STREAMS) if is_any_type else (CLASSIC, CONSUMER))
    if not is_any_type:
        from odradek.services.core.own_groups import bookkeeper_of

        listed = [group for group in listed if bookkeeper_of(group.group_id) is None]
    return [group.group_id for group in listed if group.protocol_type in ("", CONSUMER_PROTOCOL_TYPE) or group.type in (SHARE, STREAMS)]


async def refused_for_members(admin: AdminClient, what: str, error: BrokerError, group: GroupDescription) -> CommandFailed:
    """Return the failure for a change that needs an empty group. It lists the members and explains when a dead member expires."""
    names = [f"{_name(member)} at {member.host.removeprefix('/')}" for member in group.members[:MEMBERS_NAMED_MAX]]
    further = len(group.members) - len(names)
    lasting = "until its session.timeout.ms expires (45 s by default)"
    if group.type == CONSUMER:
        found = (await admin.session_timeouts_ms([group.group_id])).done
        lasting = f"for {found[group.group_id] / 1_000:.3g} s (consumer.session.timeout.ms)" if found else "until its session ends"
    elif group.type in (SHARE, STREAMS):
        lasting = f"until its {group.type.lower()}.session.timeout.ms expires (45 s by default)"
    return failed(
        what,
        error,
        f"stop them first; a consumer that exited without leaving the group stays a member {lasting}",
        why=f"members: {', '.join(names)}{f' and {further} more' if further else ''}" if names else None,
    )


def _name(member: MemberDescription) -> str:
    """Omit the client id if the member id starts with it, as coordinator-generated ids do."""
    is_named = member.member_id.startswith(member.client_id)
    return member.member_id if is_named else f"{member.client_id} ({member.member_id})"


async def described_groups(cluster: ClusterView | AdminClient, options: argparse.Namespace) -> tuple[list[GroupDescription], Report]:
    """Return the descriptions of the selected groups in order, and a report of the groups that cannot be described."""
    wanted = await named_groups(cluster, options, is_any_type=True)
    outcomes = await describe_groups(cluster, wanted)
    report = Report(done_count=len(outcomes.done))
    for group_id in wanted:
        if group_id in outcomes.refused:
            error = outcomes.refused[group_id]
            report.failures.append(failed(f'group "{group_id}" cannot be described', error, _description_hint(group_id, error)))
    return [outcomes.done[group_id] for group_id in wanted if group_id in outcomes.done], report


def _description_hint(group_id: str, error: ClientError) -> str:
    is_denied = isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_AUTHORIZATION_FAILED
    if is_denied and group_id.startswith("connect-"):
        return "a team's prefix does not cover its sinks' groups; an administrator grants them with --all 'group:connect-PREFIX-*'"
    return "`odradek group list` shows the groups"
