"""Shared code for commands that connect to a cluster: their options, and the conversion of client errors to command errors.

A read-only command returns a `Report`, which `--watch` shows repeatedly. A command that changes something prompts for confirmation on a
terminal, and needs `--yes` elsewhere.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, TypeVar

from odradek.base.errors import Misuse
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, connector_of, failure_of
from odradek.cli.common.durations import duration_ms

# Commands import everything that they need for cluster access from this module.
from odradek.cli.output.report import OUTPUTS, add_output_argument
from odradek.cli.output.report import Report as Report
from odradek.cli.output.report import listing as listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.connection.core.address import Address, parse_addresses
from odradek.client.errors import ClientError, NoBrokersAvailable, OperationTimedOut

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.connection.broker_connection import ClientIdentity
    from odradek.client.connection.requester import Requester

TIMEOUT_DEFAULT: Final = "30s"
WATCH_DEFAULT: Final = "2s"
CLIENT_ID: Final = "odradek-cli"
# An AdminClient or a read-only ClusterView.
Asked = TypeVar("Asked")
# Clears the terminal and moves the cursor to the top left.
CLEAR_SCREEN: Final = "\x1b[2J\x1b[H"


def add_cluster_arguments(parser: argparse.ArgumentParser, *, outputs: Sequence[str] = OUTPUTS) -> None:
    """Add the options of every command that connects to a cluster."""
    add_bootstrap_arguments(parser)
    add_output_argument(parser, outputs)
    parser.add_argument(
        "--timeout",
        type=duration_ms,
        default=TIMEOUT_DEFAULT,
        metavar="TIME",
        help=f"per step: seconds, 500ms, 2m; default: {TIMEOUT_DEFAULT}",
    )


def add_watch_argument(parser: argparse.ArgumentParser) -> None:
    """Add `--watch`, for read-only commands."""
    parser.add_argument(
        "--watch",
        nargs="?",
        type=duration_ms,
        const=WATCH_DEFAULT,
        metavar="TIME",
        help=f"refresh every {WATCH_DEFAULT}, or every TIME seconds",
    )


def add_change_arguments(parser: argparse.ArgumentParser) -> None:
    """Add `--dry-run` and `--yes`, for commands that change something."""
    parser.add_argument("--dry-run", action="store_true", help="show what would be done, and change nothing")
    parser.add_argument("--yes", "--execute", action="store_true", help="skip the confirmation; required without a terminal")


def look(options: argparse.Namespace, report: Callable[[AdminClient], Awaitable[Report]]) -> int:
    """Show a report of the cluster, once or repeatedly."""
    return on_cluster(options, _showing(options, report))


def glance(options: argparse.Namespace, report: Callable[[ClusterView], Coroutine[object, object, Report]]) -> int:
    """Like `look`, for reports that need only simple requests. Avoids importing the admin client and, usually, starting an event loop."""
    if options.watch is None and (shown := _reported_directly(options, report)) is not None:
        return shown.show()

    def work(requester: Requester) -> Awaitable[int]:
        from odradek.client.admin.requests import Questions

        return _showing(options, report)(ClusterView(Questions(requester, options.timeout / 1_000)))

    return _connected(options, work)


def _reported_directly(options: argparse.Namespace, report: Callable[[ClusterView], Coroutine[object, object, Report]]) -> Report | None:
    """Build the report over a blocking plaintext connection. Returns None if that is not allowed or not sufficient."""
    from odradek.client.admin.blocking_requests import DirectQuestions, NotAnswered, finished

    if getattr(options, "client_settings", {}).get("security.protocol", "PLAINTEXT").upper() != "PLAINTEXT":
        return None
    with DirectQuestions(_addresses(options), CLIENT_ID) as questions:
        try:
            return finished(report(ClusterView(questions)))
        except NotAnswered:
            return None
        except ClientError as error:
            raise CommandFailed(str(error)) from error


async def sleep(seconds: float) -> None:
    """Wait for the next `--watch` refresh. asyncio is imported here because most commands run once and need no event loop."""
    from asyncio import sleep as pause

    await pause(seconds)


def _showing(options: argparse.Namespace, report: Callable[[Asked], Awaitable[Report]]) -> Callable[[Asked], Awaitable[int]]:
    async def show(admin: Asked) -> int:
        shown = await report(admin)
        if options.watch is None:
            return shown.show()
        while True:
            if sys.stdout.isatty():
                sys.stdout.write(CLEAR_SCREEN)
            shown.show()
            await sleep(options.watch / 1_000)
            try:
                shown = await report(admin)
            except (ClientError, CommandFailed) as error:
                # Keep watching, because the cluster may recover.
                shown = Report(failures=[error if isinstance(error, CommandFailed) else CommandFailed(str(error))])

    return show


def change(options: argparse.Namespace, effect: Callable[[AdminClient], Awaitable[Report]]) -> int:
    """Change the cluster, after a confirmation or with `--yes`."""
    if not options.yes and not options.dry_run and not sys.stdin.isatty():
        raise CommandFailed(
            "this changes the cluster and needs confirmation, but there is no terminal",
            help_line="add --yes to do it, or --dry-run to see what would be done",
            code=ExitCode.WRONG_USAGE,
        )
    return perform(options, effect)


def perform(options: argparse.Namespace, effect: Callable[[AdminClient], Awaitable[Report]]) -> int:
    """Run an action that needs no confirmation."""

    async def act(admin: AdminClient) -> int:
        return (await effect(admin)).show()

    return on_cluster(options, act)


def is_wanted(options: argparse.Namespace, question: str) -> bool:
    """Return whether the user confirms, with `--yes` or at a prompt."""
    if options.yes:
        return True
    print(f"{question} [y/N] ", end="", file=sys.stderr, flush=True)
    with interruptible():
        return sys.stdin.readline().strip().lower() in ("y", "yes")


@contextmanager
def interruptible() -> Iterator[None]:
    """Let Ctrl-C interrupt a prompt. asyncio's SIGINT handler would take effect only after the blocking read returns."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def not_wanted() -> Report:
    """Return the report for a declined confirmation."""
    return Report(failures=[CommandFailed("nothing was changed")])


def on_cluster(options: argparse.Namespace, work: Callable[[AdminClient], Awaitable[int]], identity: ClientIdentity | None = None) -> int:
    """Run `work` with an admin client for the cluster that the options name, and return the exit code.

    `identity` replaces the command line's own.

    Raises:
        CommandFailed: the cluster is unreachable, rejected a request or timed out.
    """
    from odradek.client.admin.admin_client import AdminClient

    return _connected(options, lambda requester: work(AdminClient(requester, options.timeout / 1_000)), identity)


def _addresses(options: argparse.Namespace) -> Sequence[Address]:
    """Parse the bootstrap addresses. Raises CommandFailed if they are invalid."""
    try:
        return parse_addresses(options.bootstrap)
    except Misuse as error:
        raise CommandFailed(f"--bootstrap: {error}", code=ExitCode.WRONG_USAGE) from error


def _connected(options: argparse.Namespace, work: Callable[[Requester], Awaitable[int]], identity: ClientIdentity | None = None) -> int:
    import asyncio

    from odradek.client.connection.broker_connection import VERSION, ClientIdentity
    from odradek.client.connection.node_pool import NodePool
    from odradek.client.connection.requester import Requester

    addresses = _addresses(options)
    client_identity = identity or ClientIdentity(CLIENT_ID, VERSION)
    connector = connector_of(options)

    async def run() -> int:
        async with NodePool(addresses, client_identity, connector=connector) as pool:
            return await work(Requester(pool))

    try:
        return asyncio.run(run())
    except NoBrokersAvailable as error:
        raise failure_of(error) from error
    except OperationTimedOut as error:
        raise CommandFailed(str(error), help_line="increase --timeout", code=ExitCode.TIMED_OUT) from error
    except ClientError as error:
        raise CommandFailed(str(error)) from error


def failed(what: str, error: ClientError, help_line: str | None = None, *, why: str | None = None) -> CommandFailed:
    """Return the failure of one item in a batch."""
    return CommandFailed(f"{what}: {error}", why=why, help_line=help_line)


def broker_name(cluster: ClusterView | AdminClient, node_id: int) -> str:
    """Return a broker's address and id for display."""
    broker = cluster.broker(node_id)
    return str(broker) if broker is not None else f"broker {node_id}"


def broker_data(cluster: ClusterView | AdminClient, node_id: int) -> dict[str, object]:
    """Return the JSON fields that identify a coordinator."""
    broker = cluster.broker(node_id)
    return {"coordinator": None if broker is None else str(broker.address), "coordinator_id": node_id}
