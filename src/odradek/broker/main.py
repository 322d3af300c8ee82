"""Runs one node in this process with the real clock, random numbers, disk and signals."""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import random
import signal
import sys
from collections.abc import Callable

from odradek.base.clock import SystemClock
from odradek.base.errors import OdradekError
from odradek.broker.assembly import NodeRun
from odradek.broker.background import report_failed_callback
from odradek.broker.logs.opener import ProgressListener
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.ready_report import ReadyReport
from odradek.broker.spare_memory import BROKER_GC_THRESHOLDS, BROKER_LONG_COLLECTION_S, LONG_COLLECTION_S, SurvivorFreezer
from odradek.config.broker.roles import is_broker
from odradek.config.settings import Settings
from odradek.net.turn_loop import TurnLoop
from odradek.storage.files.closing import LargeFileCloser
from odradek.storage.files.descriptors import DescriptorReserve, raise_descriptor_limit
from odradek.storage.files.filesystem import RealFileSystem, SystemCalls

log = logging.getLogger(__name__)

# SIGHUP is sent when the terminal is closed.
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
# Shells report 128 plus the signal number for a process killed by a signal.
SIGNAL_EXIT_CODE_BASE = 128


def serve(
    settings: Settings,
    *,
    ready: Callable[[ReadyReport], None],
    on_recovery: ProgressListener | None = None,
    on_interrupt: Callable[[], None] | None = None,
    metrics: MetricsAddress | None = None,
    health: MetricsAddress | None = None,
) -> int:
    """Run a node until a signal stops it, and return the exit code.

    `ready` is called once, when clients can connect. `on_interrupt` is called on SIGINT (Ctrl-C). `on_recovery` receives the progress of
    opening the logs several times per second; without it, progress is logged every ten seconds. Metrics are served at `metrics` and health
    probes at `health`, if given.

    Raises:
        StartRefused: the node cannot start.
    """
    with asyncio.Runner(loop_factory=_new_loop) as runner:
        return runner.run(_serve(settings, ready, on_recovery, on_interrupt, metrics, health))


def _new_loop() -> asyncio.AbstractEventLoop:
    if sys.platform == "linux":
        return TurnLoop()
    return asyncio.new_event_loop()


async def _serve(
    settings: Settings,
    ready: Callable[[ReadyReport], None],
    on_recovery: ProgressListener | None,
    on_interrupt: Callable[[], None] | None,
    metrics: MetricsAddress | None,
    health: MetricsAddress | None,
) -> int:
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    # Nearly all objects created during startup stay alive, so garbage collections would only rescan them.
    gc.disable()
    freezer = SurvivorFreezer(long_s=BROKER_LONG_COLLECTION_S if is_broker(settings) else LONG_COLLECTION_S)
    gc.callbacks.append(freezer)
    thresholds = gc.get_threshold()
    if is_broker(settings):
        gc.set_threshold(*BROKER_GC_THRESHOLDS)

    def on_signal(number: signal.Signals) -> None:
        if number == signal.SIGINT and on_interrupt is not None:
            on_interrupt()
        # Both the kernel and the shell send SIGHUP when a terminal closes, which counts as one request to stop.
        if stop.is_set() and number != signal.SIGHUP:
            # A second signal exits immediately. Nothing is flushed, and the next start recovers the logs.
            os._exit(SIGNAL_EXIT_CODE_BASE + number)
        stop.set()

    def on_ready(report: ReadyReport) -> None:
        # Startup objects live as long as the node, so exclude them from garbage collection. Few of them are unreachable cycles, and finding
        # those would take as long as opening a thousand partitions.
        gc.freeze()
        gc.enable()
        ready(report)

    loop.set_exception_handler(report_failed_callback)
    # A node started with nohup must outlive the terminal.
    signals = [number for number in STOP_SIGNALS if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN]
    for number in signals:
        loop.add_signal_handler(number, on_signal, number)
    try:
        node = NodeRun(
            settings,
            RealFileSystem(DescriptorReserve(), SystemCalls(close=LargeFileCloser().close)),
            SystemClock(),
            random.Random(),
            metrics=metrics,
            health=health,
            descriptors_max=raise_descriptor_limit(),
            # Modules live as long as the node, too.
            on_loaded=gc.freeze,
        )
        await node.run(stop, on_ready, on_recovery)
        # The process exits next. Collecting the objects of 3,000 partitions first would take half a second.
        gc.freeze()
    except BaseExceptionGroup as failures:
        refusal = _single_refusal(failures)
        if refusal is not None:
            raise refusal from failures
        log.critical("node failed", exc_info=failures, extra={"help": "this is a bug; restart the node, and report the traceback"})
        return 1
    finally:
        # A failed start never reaches `on_ready`, and the calling process keeps running.
        gc.enable()
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(freezer)
        for number in signals:
            loop.remove_signal_handler(number)
    return 0


def _single_refusal(failures: BaseExceptionGroup[BaseException]) -> OdradekError | None:
    """Return the first error if all are OdradekErrors, which are written for operators. One disk failure can cause several."""
    if failures.split(OdradekError)[1] is not None:
        return None
    first: BaseException = failures
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    return first if isinstance(first, OdradekError) else None
