"""Produces records at a steady rate, with a progress line, until they run out or Ctrl-C is pressed. Pending records are flushed."""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final, final

from odradek.cli.common.chosen_cluster import settings_for
from odradek.cli.common.rate_limiter import Pace
from odradek.cli.common.target_topic import find_topic
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import ExitCode
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import BufferFull, Producer
from odradek.config.client.producer_settings import PRODUCER_SETTINGS

# Records sent between yields to the event loop and checks for errors and progress.
STRIDE: Final = 256
SHOW_EVERY_S: Final = 0.5


@final
@dataclass(frozen=True, slots=True)
class Message:
    """The value and key of a record to send."""

    value: bytes
    key: bytes | None = None


@contextmanager
def interruption() -> Iterator[asyncio.Event]:
    """Yield an event that Ctrl-C sets, instead of aborting the program."""
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    # Only the main thread can install signal handlers.
    with suppress(RuntimeError, ValueError, NotImplementedError):
        loop.add_signal_handler(signal.SIGINT, stopped.set)
    try:
        yield stopped
    finally:
        with suppress(RuntimeError, ValueError, NotImplementedError):
            loop.remove_signal_handler(signal.SIGINT)


def produce_steadily(options: argparse.Namespace, topic: str, messages: Iterator[Message], *, rate: float | None, count: int | None) -> int:
    """Produce the messages to the cluster in `options`. `count` is their total number, if known."""
    settings = settings_for(PRODUCER_SETTINGS, options)
    return asyncio.run(_produce(options.bootstrap, settings, topic, messages, rate=rate, count=count))


async def _produce(
    bootstrap: str, settings: Mapping[str, str], topic: str, messages: Iterator[Message], *, rate: float | None, count: int | None
) -> int:
    began_s = shown_s = time.monotonic()
    pace = Pace(rate, began_s)
    line = status_line()
    written = 0
    under_way: list[Delivery] = []

    def settle() -> None:
        """Drop completed deliveries, and raise the error of the first failed one."""
        nonlocal under_way
        for delivery in under_way:
            if delivery.error is not None:
                raise delivery.error
        under_way = [delivery for delivery in under_way if not delivery.is_done]

    with interruption() as stopped:
        async with Producer(bootstrap, settings, on_failure=log_failure) as producer:
            await find_topic(producer, topic, settings)
            for message in messages:
                has_paused = False
                while not stopped.is_set() and (pause_s := pace.pause_s(time.monotonic())):
                    has_paused = True
                    with suppress(TimeoutError):
                        await asyncio.wait_for(stopped.wait(), pause_s)
                if stopped.is_set():
                    break
                while True:
                    try:
                        under_way.append(producer.send(topic, message.value, key=message.key))
                        break
                    except BufferFull:
                        await producer.wait_for_buffer_space()
                pace.count()
                written += 1
                if written % STRIDE == 0 or has_paused:
                    settle()
                    await asyncio.sleep(0)
                    now_s = time.monotonic()
                    if now_s - shown_s > SHOW_EVERY_S:
                        shown_s = now_s
                        line.show(_progress(written, count, now_s - began_s))
            await producer.flush()
            settle()
        line.clear()
        print(f"{written:,} record{'s' * (written != 1)} written to {topic}", file=sys.stderr)
        return ExitCode.INTERRUPTED if stopped.is_set() else ExitCode.DONE


def _progress(written: int, count: int | None, elapsed_s: float) -> str:
    rate = written / elapsed_s
    left = "" if count is None else f", {(count - written) / rate:,.0f} s left"
    return f"{written:,} records, {rate:,.0f} a second{left}"
