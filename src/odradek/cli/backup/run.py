"""`odradek backup run`: backs a cluster up to a bucket until it is stopped, and then stores a last point.

On its own, it exits if the cluster or the store rejects its first request, because that is usually a typo. Under `odradek up`, it logs
the error and keeps retrying.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import random
import signal
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.backup.folder import BackupFolder
from odradek.backup.metrics import families
from odradek.backup.service import BackupService
from odradek.backup.source import CLUSTER_ERRORS, Source, cluster_status
from odradek.backup.writer import Settings, default_interval_ms
from odradek.base.path_checks import is_regular_file
from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.base.process.periodic_collection import periodic_collection
from odradek.base.prometheus import at_hand
from odradek.broker.metrics.endpoint import MetricsEndpoint
from odradek.cli.backup.bucket_options import add_bucket_arguments, backup_failures, bucket_of, folder_of
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, connector_of
from odradek.cli.common.durations import span_type
from odradek.cli.node.run import add_log_arguments, metrics_address, start_logging
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.net.peer_client import SOFTWARE_NAME
from odradek.storage.tiered.store import StoreError, StoreRefused
from odradek.supervisor.ready_output import print_line

log = logging.getLogger("odradek.backup")

CLIENT_ID: Final = "odradek-backup"
# For the uploads of the points and of a base, and for expiry.
THREADS: Final = 10
INTERVAL_MS_MIN: Final = 100
CONNECT_TIMEOUT_S: Final = 10.0
LAST_POINT_TIMEOUT_S: Final = 3.0
FIRST_POINT_CHECK_S: Final = 0.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bucket_arguments(parser)
    span = span_type(unit=None)
    parser.add_argument("--window", type=span, metavar="TIME", help="keep points this long; default: unchanged, or 7d")
    parser.add_argument("--interval", type=span, metavar="TIME", help="between two points; default: 8s, for gs:// 10s")
    add_bootstrap_arguments(parser)
    parser.add_argument("--metrics-port", type=metrics_address, metavar="[HOST:]PORT", help="serve /metrics, /livez and /readyz")
    add_log_arguments(parser, level_default="WARN")


def run(options: argparse.Namespace) -> int:
    start_logging(options)
    keep_freed_memory()
    return run_service(options, None)


def run_service(options: argparse.Namespace, report: Callable[[str], None] | None) -> int:
    """`report` is set under `odradek up`, and replaces the ready line."""
    if options.interval is None:
        options.interval = default_interval_ms(options.url)
    if options.interval < INTERVAL_MS_MIN or (options.window is not None and options.interval > options.window):
        raise CommandFailed(f"--interval must be between {INTERVAL_MS_MIN}ms and --window", code=ExitCode.WRONG_USAGE)
    try:
        bucket = bucket_of(options, may_be_new=True)
        _reject_file(options.url)
    except CommandFailed as failure:
        if report is not None:
            asyncio.run(_report_failure(options, failure.what))
        raise
    threads = ThreadPoolExecutor(THREADS, "backup")
    settings = Settings(url=options.url, bucket=bucket, threads=threads, interval_ms=options.interval, window_ms=options.window)
    if (directory := folder_of(options.url)) is not None:
        folder = BackupFolder(bucket, directory)
        settings = replace(settings, bucket=folder, prepare=folder.prepare)
    try:
        with backup_failures():
            asyncio.run(_back_up(options, settings, report))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
    return ExitCode.DONE


async def _report_failure(options: argparse.Namespace, problem: str) -> None:
    """`odradek up` keeps serving while it restarts this process, so the cluster's status has to show why there is no backup."""
    with suppress(*CLUSTER_ERRORS):
        async with _pool_of(options) as pool:
            requester = Requester(pool)
            status = await cluster_status(requester)
            if status.accepts_writes:
                await Source(requester, status.cluster_id, options.url).configure(options.interval, options.window, problem=problem)


def _pool_of(options: argparse.Namespace) -> NodePool:
    """The backup reads what all producers write together, so it names the nodes' software, which client quotas exempt."""
    return NodePool(parse_addresses(options.bootstrap), ClientIdentity(CLIENT_ID, VERSION, SOFTWARE_NAME), connector=connector_of(options))


def _reject_file(url: str) -> None:
    directory = folder_of(url)
    if directory is not None and is_regular_file(directory):
        raise CommandFailed(f"{directory} is a file, and a backup needs a folder", code=ExitCode.WRONG_USAGE)


async def _back_up(options: argparse.Namespace, settings: Settings, report: Callable[[str], None] | None) -> None:
    async with _pool_of(options) as pool:
        if report is None:
            await pool.to_any(CONNECT_TIMEOUT_S)
        store_check = asyncio.create_task(_check_store(settings, may_exit=report is None))
        # Under `odradek up`, a store that does not respond must not keep the backup out of the status.
        if report is None:
            await store_check
        service = BackupService(settings, Requester(pool), random.SystemRandom())
        endpoint = None if options.metrics_port is None else MetricsEndpoint(options.metrics_port)
        if endpoint is not None:
            probes = {"/livez": lambda: None, "/readyz": lambda: service.problem or None}
            await endpoint.open(asyncio.get_running_loop(), [at_hand(lambda: families(service))], probes)
        served = "" if endpoint is None else f"   metrics: {endpoint.url}"
        ready_line = f"Odradek backs up to {settings.url}{served}   stop: Ctrl-C"
        on_ready = partial(print_line, ready_line) if report is None else partial(report, settings.url)
        try:
            await _run_until_stopped(service, on_ready, store_check)
        finally:
            store_check.cancel()
            if endpoint is not None:
                endpoint.close()


async def _check_store(settings: Settings, *, may_exit: bool) -> bool:
    """Report a wrong bucket or credential now, also on a machine that will wait for the lease, and return False for it.

    The service checks a folder.
    """
    if folder_of(settings.url) is not None:
        return True
    try:
        await asyncio.get_running_loop().run_in_executor(settings.threads, lambda: next(settings.bucket.objects(), None))
    except StoreError as error:
        if may_exit and isinstance(error, StoreRefused):
            raise
        log.error(
            "the backup cannot use its bucket, and keeps retrying",
            extra={"reason": str(error), "help": "correct the cause; new environment variables need a restart"},
        )
        return False
    return True


async def _run_until_stopped(service: BackupService, on_ready: Callable[[], None], store_check: Awaitable[bool]) -> None:
    is_stopped = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, is_stopped.set)
    running = asyncio.create_task(service.run())
    stopping = asyncio.create_task(_store_last_point(service, is_stopped))
    announcing = asyncio.create_task(_announce(service, on_ready, store_check))
    with periodic_collection():
        await asyncio.wait([running, stopping], return_when=asyncio.FIRST_COMPLETED)
    announcing.cancel()
    stopping.cancel()
    running.cancel()
    with suppress(asyncio.CancelledError):
        await running


async def _announce(service: BackupService, on_ready: Callable[[], None], store_check: Awaitable[bool]) -> None:
    """After a store has failed its check, only a point proves that it works."""
    is_store_usable = await store_check
    await service.has_started.wait()
    while not is_store_usable and service.point_ms is None:
        await asyncio.sleep(FIRST_POINT_CHECK_S)
    on_ready()


async def _store_last_point(service: BackupService, is_stopped: asyncio.Event) -> None:
    await is_stopped.wait()
    try:
        async with asyncio.timeout(LAST_POINT_TIMEOUT_S):
            await service.reach_point()
    except TimeoutError:
        reason = service.problem or f"it took more than {LAST_POINT_TIMEOUT_S:g} s"
        log.warning(
            "the backup stops without a last point; its next start copies the remaining records",
            extra={"reason": reason, "help": "keep the data directory until the service has run again"},
        )
