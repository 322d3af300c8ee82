"""`odradek backup run`: backs a cluster up to a bucket until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from odradek.backup.service import BackupService
from odradek.backup.writer import INTERVAL_MS_DEFAULT, WINDOW_MS_DEFAULT, Settings
from odradek.base.periodic_collection import periodic_collection
from odradek.cli.backup.bucket_options import add_bucket_arguments, backup_failures, bucket_of
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, connector_of
from odradek.cli.common.durations import span_type
from odradek.cli.node.run import add_log_arguments, start_logging
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.supervisor.ready_output import print_line

CLIENT_ID: Final = "odradek-backup"
# For the uploads of the points and of a base, and for expiry.
THREADS: Final = 10
INTERVAL_MS_MIN: Final = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bucket_arguments(parser)
    span = span_type(unit=None)
    parser.add_argument("--window", type=span, default=WINDOW_MS_DEFAULT, metavar="TIME", help="keep every point this long; default: 7d")
    parser.add_argument("--interval", type=span, default=INTERVAL_MS_DEFAULT, metavar="TIME", help="between two points; default: 8s")
    add_bootstrap_arguments(parser)
    add_log_arguments(parser, level_default="WARN")


def run(options: argparse.Namespace) -> int:
    if not INTERVAL_MS_MIN <= options.interval <= options.window:
        raise CommandFailed(f"--interval must be between {INTERVAL_MS_MIN}ms and --window", code=ExitCode.WRONG_USAGE)
    bucket = bucket_of(options)
    start_logging(options)
    threads = ThreadPoolExecutor(THREADS, "backup")
    settings = Settings(url=options.url, bucket=bucket, threads=threads, interval_ms=options.interval, window_ms=options.window)
    try:
        with backup_failures():
            asyncio.run(_back_up(options, settings))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
    return ExitCode.DONE


async def _back_up(options: argparse.Namespace, settings: Settings) -> None:
    identity = ClientIdentity(CLIENT_ID, VERSION)
    async with NodePool(parse_addresses(options.bootstrap), identity, connector=connector_of(options)) as pool:
        running = asyncio.create_task(BackupService(settings, Requester(pool), random.SystemRandom()).run())
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, running.cancel)
        print_line(f"Odradek backs up to {settings.url}   stop: Ctrl-C")
        with periodic_collection():
            await asyncio.wait([running])
        if not running.cancelled():
            running.result()
