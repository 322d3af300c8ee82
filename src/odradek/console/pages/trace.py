"""Sampled requests inside the brokers, and the live state of a topic's replicas."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Sequence
from itertools import count
from time import time_ns
from typing import Final, NamedTuple

from starlette.responses import Response

from odradek.console.http.page import Page, Routes, option
from odradek.console.http.streaming import Event
from odradek.console.view.formats import counted
from odradek.protocol.tracing import KINDS, PARTITIONS_MAX, SAMPLES_PER_SECOND
from odradek.toolkit.tracing.calls import POLL_INTERVAL_S
from odradek.toolkit.tracing.replicas import ReplicaState, ReplicaWatch
from odradek.toolkit.tracing.requests import RequestTrace, Sample, sender_of

routes: Final = Routes()

BAR_WIDTH: Final = 1_000
# A step of a few microseconds stays visible next to a long poll.
STEP_WIDTH_MIN: Final = 6
# The bars of a partition span at least this many offsets, which end at the longest log.
OFFSETS_SHOWN_MIN: Final = 20
EVENTS_SHOWN: Final = 20
TOPICS_SUGGESTED: Final = 1_000


class Span(NamedTuple):
    x: int
    width: int


async def _render(page: Page, template: str, **values: object) -> Response:
    topics = sorted(name for name, one in (await page.access.monitor.recent()).cluster.topics.items() if not one.is_internal)
    return page.render(template, status=200, topic=page.query.text("topic"), topics=topics[:TOPICS_SUGGESTED], **values)


def _kind(page: Page) -> str:
    return page.query.choice("kind", KINDS) if page.query.text("kind") else ""


@routes.get("/trace")
async def requests_page(page: Page) -> Response:
    command = page.command("trace", page.query.text("topic") or "orders", *option("--kind", _kind(page)))
    return await _render(page, "trace/requests.html", kind=_kind(page), command=command, rate=SAMPLES_PER_SECOND)


@routes.get("/trace/requests/live")
async def requests_stream(page: Page) -> Response:
    trace = RequestTrace(page.admin, page.query.required("topic"), [_kind(page)] if _kind(page) else KINDS)

    async def events() -> AsyncGenerator[Event]:
        status, total = "", 0
        yield "progress", None
        for number in count():
            samples = await trace.poll()
            total += len(samples)
            if samples or number == 0:
                yield "prepend", page.html("trace/samples.html", samples=samples[::-1], spans=spans, sender_of=sender_of)
            if (text := f"{trace.status.capitalize()} · {counted(total, 'request')}") != status:
                status = text
                yield "status", status
            await asyncio.sleep(POLL_INTERVAL_S)

    return page.events(events())


def spans(sample: Sample) -> list[Span]:
    """Position each step on the request's timeline."""
    found, elapsed_us = [], 0
    scale = (BAR_WIDTH - STEP_WIDTH_MIN) / max(sample["total_us"], 1)
    for step in sample["steps"]:
        found.append(Span(round(elapsed_us * scale), max(STEP_WIDTH_MIN, round(step["us"] * scale))))
        elapsed_us += step["us"]
    return found


@routes.get("/trace/replicas")
async def replicas_page(page: Page) -> Response:
    partition = page.query.integer("partition")
    command = page.command("trace", page.query.text("topic") or "orders", "--replicas", *option("--partition", partition))
    return await _render(page, "trace/replicas.html", partition=partition, command=command)


@routes.get("/trace/replicas/live")
async def replicas_stream(page: Page) -> Response:
    partition = page.query.integer("partition")
    watch = ReplicaWatch(page.admin, page.query.required("topic"), () if partition is None else [partition])

    async def events() -> AsyncGenerator[Event]:
        shown: list[ReplicaState] = []
        history: deque[tuple[int, str]] = deque(maxlen=EVENTS_SHOWN)
        yield "progress", None
        while True:
            states, happened = await watch.poll()
            history.extendleft((time_ns() // 1_000_000, text) for text in happened)
            if not shown:
                yield "status", f"Live · the first {PARTITIONS_MAX} partitions" if watch.omitted_count else "Live"
            if happened or not shown:
                yield "events", page.html("trace/events.html", history=history)
            if states != shown:
                shown = states
                yield (
                    "replicas",
                    page.html("trace/states.html", rows=list(zip(states, bars(states), strict=True)), is_limited=watch.is_limited),
                )
            await asyncio.sleep(POLL_INTERVAL_S)

    return page.events(events())


def bars(states: Sequence[ReplicaState]) -> list[tuple[int, int]]:
    """Return the bar lengths for each replica's high watermark and log end offset. The replicas of a partition share a scale."""
    offsets: dict[int, list[int]] = {}
    for one in states:
        offsets.setdefault(one.partition, [])
        offsets[one.partition] += [offset for offset in (one.high_watermark, one.log_end_offset) if offset is not None]

    def length(partition: int, offset: int | None) -> int:
        if offset is None:
            return 0
        low, high = min(offsets[partition]), max(offsets[partition])
        window = max(OFFSETS_SHOWN_MIN, 2 * (high - low))
        return BAR_WIDTH * (offset - max(0, high - window)) // window

    return [(length(one.partition, one.high_watermark), length(one.partition, one.log_end_offset)) for one in states]
