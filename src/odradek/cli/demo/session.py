"""One run of the demo: starts the servers and the shop, prints a guide, and removes everything after a stop signal."""

from __future__ import annotations

import asyncio
import logging
import shlex
import signal
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.base.structured_log import ROOT_LOGGER_NAME
from odradek.cli.demo.servers import Addresses, running_servers
from odradek.cli.demo.shop import QUERY, Shop
from odradek.cli.problems import CommandFailed
from odradek.supervisor.ready_output import print_line
from odradek.supervisor.server_kinds import CONSOLE, REGISTRY, SQL

START_S: Final = 180.0


def run_demo(addresses: Addresses, *, rate: int) -> int:
    """Run until SIGINT, SIGTERM or SIGHUP. Returns the exit code."""
    logging.getLogger(ROOT_LOGGER_NAME).setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory(prefix="odradek-demo-") as directory:
        asyncio.run(_run_until_signal(addresses, Path(directory), rate))
    print_line("The demo has stopped, and its data is deleted.")
    return 0


async def _run_until_signal(addresses: Addresses, directory: Path, rate: int) -> None:
    task = asyncio.create_task(_run(addresses, directory, rate))

    def stop() -> None:
        # A second signal must not interrupt the cleanup.
        if not task.cancelling():
            task.cancel()

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, stop)
    print_line(f"Starting a node, a schema registry, Connect, SQL and the console in {directory}")
    with suppress(asyncio.CancelledError):
        await task


async def _run(addresses: Addresses, directory: Path, rate: int) -> None:
    deadline = asyncio.get_running_loop().time() + START_S
    shop = Shop(addresses, directory)
    async with running_servers(addresses, directory) as servers:
        try:
            async with asyncio.timeout_at(deadline) as start, asyncio.TaskGroup() as tasks:
                await servers.wait_until_ready()
                tasks.create_task(servers.watch())
                print_line("Opening the shop")
                await shop.prepare()
                for work in (shop.run_orders(rate), shop.run_streams(), shop.run_packers(), shop.billing.run()):
                    tasks.create_task(work)
                await shop.wait_for_results()
                start.reschedule(None)
                print_line(_guide(addresses, rate, shop.database_file))
        except TimeoutError:
            raise CommandFailed(
                f"the demo was not ready after {START_S:.0f} seconds", help_line="check the machine's load, and run it again"
            ) from None
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None


def _guide(addresses: Addresses, rate: int, database: Path) -> str:
    return f"""
{addresses.table()}

A shop receives {rate} orders per second. Take the tour in the console:

  1. Data flow shows where the orders go.
  2. SQL has a materialized view of the revenue. Click Chart to watch it grow.
  3. Overview has one failed payment. Click Review and retry.

Or read the orders and the view in another terminal:

    odradek consume orders -n 3 -b {addresses.bootstrap} --registry {addresses.url(REGISTRY)}
    odradek sql --server {addresses.url(SQL)} -e "{QUERY}"
    psql {addresses.postgres_url} -c "{QUERY}"

The view shelf_revenue follows the shop's SQLite database. Move a product, and watch its chart:

    sqlite3 {shlex.quote(str(database))} "UPDATE products SET shelf = 'window' WHERE name = 'desk'"

The console is at {addresses.url(CONSOLE)}   stop and delete the data: Ctrl-C"""
