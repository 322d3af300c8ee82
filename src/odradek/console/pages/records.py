"""Browses a topic's records: search, live tail, one record in detail, and export."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Final

from starlette.responses import Response

from odradek.base.errors import InvalidInput
from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import ConsumerRecord, Header, TopicPartition
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription
from odradek.client.dead_letters.core.letter import OwnerKind, dead_letter_of
from odradek.client.processing.core.dead_letter import HEADER_PREFIX, TEXT_BYTES_MAX
from odradek.console.cluster.services import without_credentials
from odradek.console.errors import Failure
from odradek.console.http.fields import INT64_MAX
from odradek.console.http.page import Page, Routes, option
from odradek.console.http.streaming import Event
from odradek.console.pages.topics import described_topic, offsets_at, render_topic_page
from odradek.console.pages.transfers import offer_download
from odradek.console.records.encoding import registered_parts
from odradek.console.records.field_columns import field_columns
from odradek.console.records.files import CSV_HEADER, IMPORT_FORMATS, IMPORT_PARTITIONS, csv_lines, json_lines
from odradek.console.records.reading import TopicReader
from odradek.console.records.scan import Scan
from odradek.console.records.search import MODES, STARTS, VIEWS, Search, cursor_text, parse_search
from odradek.console.records.values import PREVIEW_CHARACTERS, Row, Shown, shown_bytes
from odradek.console.view.formats import compact, counted, iso_time, number
from odradek.records.record import Record

routes: Final = Routes()

PROGRESS_INTERVAL_S: Final = 0.25
HEADERS_SHOWN_MAX: Final = 100
# The bytes of records that an export encodes at a time.
EXPORT_CHUNK_BYTES: Final = 1 << 20


@routes.get("/topic/{topic}/records")
async def records(page: Page) -> Response:
    topic, search = await described_topic(page), parse_search(page.query)
    query = dict(page.request.query_params)
    return await render_topic_page(
        page,
        "records/list.html",
        topic,
        search=search,
        starts=STARTS,
        modes=MODES,
        views=VIEWS,
        import_formats=IMPORT_FORMATS,
        import_partitions=IMPORT_PARTITIONS,
        registered=await registered_parts(page.access.registry, topic.name),
        stream_url=page.url("topic", topic.name, "search", **query),
        export_url=lambda kind: page.url(
            "topic", topic.name, "export", **{**query, "cursor": None, "back": None, "live": None, "format": kind}
        ),
        command=_consume_command(page, topic.name, search),
    )


def _consume_command(page: Page, topic: str, search: Search) -> str:
    start = {"newest": f"-{search.limit}", "oldest": None, "offset": search.position, "time": iso_time(search.position)}[search.start]
    words = [*option("--from", None if search.text and search.is_newest_first else start), *option("--partition", search.partition)]
    if search.text and search.mode == "text":
        words += option("--contains", search.text)
    elif search.text and search.mode == "key":
        words += option("--where", f"key == {search.text!r}")
    elif search.text and search.mode == "header":
        name, has_value, value = search.text.partition("=")
        words += option("--where", f"headers[{name!r}] == {value!r}" if has_value else f"{name!r} in headers")
    elif search.text:
        return ""
    return page.command("consume", topic, *words, *registry_option(page), "--follow" if search.is_live else "--exit")


def registry_option(page: Page) -> list[str]:
    return option("--registry", ",".join(map(without_credentials, page.cluster.registry.split(","))) if page.cluster.registry else None)


def _reader(page: Page, topic: TopicDescription, search: Search) -> tuple[TopicReader, list[int]]:
    """A reader for the selected partitions that have a leader, and the offline ones."""
    if search.partition is not None and search.partition not in topic.partitions:
        raise Failure(f"{topic.name} has no partition {search.partition}", status=404)
    chosen = [one for index, one in sorted(topic.partitions.items()) if search.partition in (None, index)]
    offline = [one.index for one in chosen if one.leader_id == NO_LEADER]
    if len(offline) == len(chosen):
        command = page.command("topic", "describe", topic.name, "--why")
        raise Failure("The partitions are offline", "They have no leader until a replica returns.", status=503, command=command)
    return TopicReader(page.access, topic.name, [one.index for one in chosen if one.leader_id != NO_LEADER], search), offline


@routes.get("/topic/{topic}/search")
async def search_records(page: Page) -> Response:
    topic, search = await described_topic(page), parse_search(page.query)
    return page.events(_search_events(page, topic, search))


async def _search_events(page: Page, topic: TopicDescription, search: Search) -> AsyncGenerator[Event]:
    reader, offline = _reader(page, topic, search)
    if reader.filter is not None:
        # One malformed record must not hide the matches, so its error follows the page.
        reader.filter.skips_errors = not search.is_live
    ends = await reader.ends()
    ranges = await reader.ranges(ends)
    scan = Scan(ranges, search.limit, is_backward=search.is_backward)
    started_s = reported_s = time.monotonic()
    sent = scan.rows
    async with aclosing(reader.scan(scan)) as steps:
        async for _ in steps:
            if (now_s := time.monotonic()) - reported_s >= PROGRESS_INTERVAL_S:
                reported_s = now_s
                rate = scan.scanned / (now_s - started_s)
                yield "progress", scan.scanned / scan.total
                yield "status", f"Searched {number(scan.scanned)} of {number(scan.total)} offsets, {compact(rate)} per second"
                if scan.rows != sent:
                    sent = scan.rows
                    for event in _table_events(page, topic, search, sent):
                        yield event
    for event in _table_events(page, topic, search, scan.rows):
        yield event
    notes = [*reader.decoder.notes, *([f"Offline partitions were skipped: {', '.join(map(str, offline))}."] if offline else [])]
    watermarks = await offsets_at(page, [TopicPartition(topic.name, index) for index in ends], LATEST_TIMESTAMP)
    if (
        not search.is_live
        and (stable := await reader.ends()) == ends
        and any(end > stable[one.partition] for one, end in watermarks.items())
    ):
        notes.append("An open transaction hides the newest records until it ends.")
    links = {} if search.is_live else _page_links(page, search, scan, ends if search.is_backward else await reader.starts())
    yield "footer", page.html("records/footer.html", topic=topic, search=search, scan=scan, notes=notes, links=links)
    if not search.is_live:
        searched = f" in {counted(scan.scanned, 'offset')}" if search.text else ""
        yield "status", f"{counted(len(scan.rows), 'match', 'matches') if search.text else counted(len(scan.rows), 'record')}{searched}"
        if reader.filter is not None and (skipped_note := reader.filter.skipped_note()):
            raise Failure("The result is incomplete", skipped_note)
        return
    yield "progress", None
    yield "status", "Live: waiting for records"
    total = 0
    # The first records of a tail decide its columns.
    columns = field_columns(scan.rows) if scan.rows else None
    async with aclosing(reader.tail(ends)) as batches:
        async for rows, arrived, skipped in batches:
            total += arrived
            if rows and columns is None:
                columns = field_columns(rows)
                yield "head", page.html("records/head.html", columns=columns)
            if rows:
                yield "prepend", page.html("records/rows.html", topic=topic, search=search, rows=rows, columns=columns)
            sampled = "; the topic is too fast to show every record" if skipped else ""
            yield "status", f"Live: {counted(total, 'new offset')}{sampled}" if total else "Live: waiting for records"


def _page_links(page: Page, search: Search, scan: Scan, limits: dict[int, int]) -> dict[str, str]:
    """The URLs of the `previous` and the `next` page, if they exist. `limits` are the ends of the logs that the scan moves away from."""

    def url(cursor: dict[int, int], side: str) -> str:
        query = {**page.request.query_params, "cursor": cursor_text(cursor), "back": 1 if side == "previous" else None}
        return page.url("topic", page.request.path_params["topic"], "records", **query)

    ahead, opposite = ("previous", "next") if search.is_returning else ("next", "previous")
    links = {}
    if scan.cursor:
        links[ahead] = url(scan.boundary, ahead)
    if any(offset != limits[partition] for partition, offset in scan.origin.items()):
        links[opposite] = url(scan.origin, opposite)
    return links


def _table_events(page: Page, topic: TopicDescription, search: Search, rows: Sequence[Row]) -> Iterator[Event]:
    if search.is_returning:
        rows = rows[::-1]
    columns = field_columns(rows)
    yield "head", page.html("records/head.html", columns=columns)
    yield "rows", page.html("records/rows.html", topic=topic, search=search, rows=rows, columns=columns)


async def selected_record(page: Page, topic: TopicDescription) -> tuple[TopicReader, ConsumerRecord]:
    """The record at the parameters `partition` and `offset`."""
    partition, offset = page.query.required_integer("partition"), page.query.required_integer("offset", 0, INT64_MAX - 1)
    reader, _ = _reader(page, topic, replace(parse_search(page.query), text=""))
    return reader, await reader.record(partition, offset)


@routes.get("/topic/{topic}/record")
async def record_detail(page: Page) -> Response:
    topic = await described_topic(page)
    reader, record = await selected_record(page, topic)
    if "download" in page.query:
        part = page.query.choice("download", ("value", "key", "json"))
        data = await asyncio.to_thread(json_lines, map(reader.decoder.decode, [record])) if part == "json" else getattr(record, part)
        return page.download(_once(data or b""), f"{topic.name}-{record.partition}-{record.offset}.{part}")

    def render() -> Response:
        key, value = reader.decoder.detail(record)
        headers = [_shown_header(header) for header in record.headers[:HEADERS_SHOWN_MAX]]
        letter = dead_letter_of(TopicPartition(record.topic, record.partition), Record(record.offset, headers=record.headers))
        traceback = dict(record.headers).get(f"{HEADER_PREFIX}exception.stacktrace") or b""
        return page.render(
            "records/detail.html" if "x-fragment" in page.request.headers else "records/record.html",
            topic=topic,
            record=record,
            parts=[
                ("key", key, reader.decoder.schema_of(record, is_key=True)),
                ("value", value, reader.decoder.schema_of(record, is_key=False)),
            ],
            headers=headers,
            dead_letter=letter if letter.owner.kind in (OwnerKind.GROUP, OwnerKind.SHARE_GROUP) and letter.owner.name else None,
            traceback=traceback[-TEXT_BYTES_MAX:].decode(errors="replace"),
            views=VIEWS,
            view=page.query.choice("view", VIEWS),
            notes=reader.decoder.notes,
        )

    return await asyncio.to_thread(render)


def _shown_header(header: Header) -> tuple[str, Shown | None, str]:
    """The name, the start of the value, and the whole value as text."""
    if header.value is None:
        return header.key, None, ""
    shown = shown_bytes(header.value, "auto", PREVIEW_CHARACTERS, len(header.value))
    return header.key, shown, header.value.hex(" ") if shown.kind == "hex" else header.value.decode(errors="backslashreplace")


async def _once(data: bytes) -> AsyncGenerator[bytes]:
    yield data


@routes.get("/topic/{topic}/export")
async def export(page: Page) -> Response:
    """Every matching record from the start position on, partition by partition."""
    topic, search = await described_topic(page), replace(parse_search(page.query), is_live=False, cursor=None, is_returning=False)
    file_format = page.query.choice("format", ("jsonl", "csv"))
    reader, offline = _reader(page, topic, search)
    if offline:
        raise Failure("The export would be incomplete", f"Partition {offline[0]} is offline.", status=503)
    ranges = await reader.ranges(await reader.ends())
    lines = csv_lines if file_format == "csv" else json_lines
    # The offsets need only Describe, and a download that has started cannot report a denial.
    if first := next(((index, one.first) for index, one in ranges.items() if len(one)), None):
        await reader.check_readable(*first)

    def next_chunk(matching: Iterator[ConsumerRecord]) -> bytes:
        try:
            return lines(map(reader.decoder.decode, _limited(matching)))
        except InvalidInput as error:
            detail = f"{error}\nChange the filter so that it applies to that record too, or start after the record."
            raise Failure("The export stopped at a record that does not fit the filter", detail) from error

    async def chunks() -> AsyncGenerator[bytes]:
        yield CSV_HEADER if file_format == "csv" else b""
        for partition, offsets in sorted(ranges.items()):
            async with aclosing(reader.fetches(partition, offsets)) as fetches:
                async for read in fetches:
                    # A compressed fetch can expand to much more than its size.
                    matching = reader.matching(read)
                    while chunk := await asyncio.to_thread(next_chunk, matching):
                        yield chunk

    return offer_download(page, chunks(), f"{topic.name}.{file_format}", reader.decoder.notes)


def _limited(records: Iterator[ConsumerRecord]) -> Iterator[ConsumerRecord]:
    size = 0
    for record in records:
        yield record
        size += 100 + len(record.key or b"") + len(record.value or b"")
        if size >= EXPORT_CHUNK_BYTES:
            return
