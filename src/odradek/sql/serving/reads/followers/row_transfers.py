"""Only the server that publishes a view can match its rows to the offsets of its topic, but a reader can start on any server.

That server requests the rows from the others through `/internal/view-rows`, and keeps them in a spool until it has them all:

    transfer 7f, page 0    "pending"    the publisher is still encoding its rows
    transfer 7f, page 0    "page"       some records
    transfer 7f, page 1    "end"        the records replace those before offset 500,000

After any failure the reader fetches the topic's history instead.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Collection, Coroutine
from contextvars import Context
from dataclasses import dataclass
from typing import Any, Final, Literal, final

import msgspec

from odradek.base.errors import OdradekError
from odradek.sql.runtime.circuits.view_records import Spool
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.serving.reads.followers.published_rows import PublishedRows, pages_of
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.query.model import StoreUnavailable

# A server rejects further transfers.
TRANSFERS_MAX: Final = 32
# A request waits this long for the rows, which is less than its timeout.
_PENDING_S: Final = 2.0
# A transfer without a request for this time was abandoned.
_IDLE_S: Final = 15.0


class WantedRows(msgspec.Struct, frozen=True):
    view: str
    application_id: str
    topic_id: str
    partition_count: int
    limit: HistoryLimit


class PageRequest(msgspec.Struct, frozen=True):
    """The body of `/internal/view-rows`. The requester chooses `transfer_id`."""

    wanted: WantedRows
    transfer_id: str
    number: int


class RowPage(msgspec.Struct, frozen=True):
    """A "page" has the keys and values of some records. The "end" has the offsets of `PublishedRows`."""

    status: Literal["unavailable", "pending", "page", "end"]
    records: list[tuple[bytes, bytes | None]] = []
    ends: tuple[int, ...] = ()
    floor: tuple[int, ...] = ()


@dataclass(slots=True)
class _Transfer:
    rows: asyncio.Task[PublishedRows | None]
    expiry: asyncio.TimerHandle | None = None
    next_number: int = 0


@final
class RowTransfers:
    """The transfers from this server."""

    def __init__(self, local_rows: Callable[[WantedRows], Coroutine[Any, Any, PublishedRows | None]]) -> None:
        self._local_rows = local_rows
        self._transfers: dict[str, _Transfer] = {}

    async def next_page(self, request: PageRequest) -> RowPage:
        transfer = self._transfers.get(request.transfer_id)
        if transfer is None:
            if request.number or len(self._transfers) >= TRANSFERS_MAX:
                return RowPage("unavailable")
            task = asyncio.create_task(self._find(request.wanted), name="sql rows for a peer", context=Context())
            transfer = self._transfers[request.transfer_id] = _Transfer(task)
        if transfer.expiry is not None:
            transfer.expiry.cancel()
        transfer.expiry = asyncio.get_running_loop().call_later(_IDLE_S, self._end, request.transfer_id)
        await asyncio.wait([transfer.rows], timeout=_PENDING_S)
        if not transfer.rows.done():
            return RowPage("pending")
        rows = None if transfer.rows.cancelled() else transfer.rows.result()
        # A repeated request would miss a page.
        if rows is None or request.number != transfer.next_number:
            self._end(request.transfer_id)
            return RowPage("unavailable")
        transfer.next_number += 1
        records = next(rows.pages, None)
        if records is None:
            self._end(request.transfer_id)
            return RowPage("end", ends=rows.ends, floor=rows.floor)
        return RowPage("page", [(record.key or b"", record.value) for record in records])

    async def _find(self, wanted: WantedRows) -> PublishedRows | None:
        try:
            return await self._local_rows(wanted)
        except OdradekError, TimeoutError:
            return None

    def _end(self, transfer_id: str) -> None:
        transfer = self._transfers.pop(transfer_id, None)
        if transfer is not None:
            transfer.rows.cancel()
            if transfer.expiry is not None:
                transfer.expiry.cancel()

    async def close(self) -> None:
        tasks = [transfer.rows for transfer in self._transfers.values()]
        for transfer_id in list(self._transfers):
            self._end(transfer_id)
        await asyncio.gather(*tasks, return_exceptions=True)


async def rows_from_peers(peers: Peers, hosts: Collection[HostInfo], topic: str, wanted: WantedRows) -> PublishedRows | None:
    """The hosts are queried concurrently, so that one that is down does not delay the publisher's rows."""
    tasks = [asyncio.create_task(_rows_from(peers, host, topic, wanted), name="sql rows from a peer") for host in hosts]
    try:
        for finished in asyncio.as_completed(tasks):
            if (rows := await finished) is not None:
                return rows
        return None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _rows_from(peers: Peers, host: HostInfo, topic: str, wanted: WantedRows) -> PublishedRows | None:
    spool, transfer_id, number = Spool(wanted.partition_count), uuid.uuid4().hex, 0
    while True:
        try:
            page = await peers.post(host, "view-rows", PageRequest(wanted, transfer_id, number), RowPage)
        except StoreUnavailable:
            return None
        if page.status == "unavailable":
            return None
        if page.status == "end":
            return PublishedRows(pages_of(topic, [spool]), page.ends, page.floor)
        if page.status == "page":
            number += 1
            for key, value in page.records:
                spool.add(key, value)
