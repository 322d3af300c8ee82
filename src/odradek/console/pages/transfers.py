"""The routes through which any page's script collects its events, and fetches a file that the page has offered."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Sequence
from contextlib import suppress
from typing import Final

from starlette.responses import Response

from odradek.console.errors import Failure
from odradek.console.http.page import Page, Routes
from odradek.console.http.streaming import POLLS_HEADER, Download, Event
from odradek.console.view.formats import size

routes: Final = Routes()

DOWNLOAD_START_S_MAX: Final = 30
REPORT_INTERVAL_S: Final = 0.5


@routes.post("/events")
async def collect_events(page: Page) -> Response:
    mailbox = page.access.mailboxes.get(page.form.required("mailbox"))
    if mailbox is None:
        raise Failure("The stream has ended", "Run it again, or reload the page.", status=404)
    if page.form.flag("stop"):
        mailbox.close()
        return Response(status_code=204)
    return Response(mailbox.take(), media_type="text/event-stream")


@routes.get("/download")
async def fetch_download(page: Page) -> Response:
    download = page.access.downloads.pop(page.query.required("id"), None)
    if download is None:
        raise Failure("The download has expired", "Start it again from its page.", status=404)
    return page.download(download.chunks(), download.file_name)


def offer_download(page: Page, chunks: AsyncGenerator[bytes], file_name: str, warnings: Sequence[str] = ()) -> Response:
    """A program gets the file. The script gets events, because a browser does not show why a download has failed.

    `chunks` can add to `warnings`.
    """
    if POLLS_HEADER not in page.request.headers:
        return page.download(chunks, file_name)
    return page.events(_download_events(page, Download(chunks, file_name), warnings))


async def _download_events(page: Page, download: Download, warnings: Sequence[str]) -> AsyncGenerator[Event]:
    download_id = secrets.token_urlsafe(16)
    page.access.downloads[download_id] = download
    try:
        yield "download", page.url("download", id=download_id)
        await asyncio.wait_for(download.started.wait(), DOWNLOAD_START_S_MAX)
    except TimeoutError:
        raise Failure("The browser did not start the download", "Allow downloads from this site, and retry.") from None
    finally:
        page.access.downloads.pop(download_id, None)
    while not download.ended.is_set():
        yield "status", f"Downloading {download.file_name}: {size(download.size)}"
        with suppress(TimeoutError):
            await asyncio.wait_for(download.ended.wait(), REPORT_INTERVAL_S)
    if download.error is not None:
        yield "status", f"{download.file_name} is incomplete"
        raise download.error
    if warnings:
        yield "notes", page.html("sql/warnings.html", warnings=warnings)
    if download.is_complete:
        yield "status", f"Downloaded {download.file_name}: {size(download.size)}"
    else:
        yield "status", f"The download of {download.file_name} was cancelled"
