"""Downloads the whole result of a query. The query runs again, and advances only as fast as the browser saves the file."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import ExitStack
from importlib.util import find_spec
from tempfile import TemporaryFile
from typing import Any, Final, final

from starlette.responses import Response

from odradek.base.install_hint import install_command
from odradek.console.cluster.services import Service
from odradek.console.cluster.sql_responses import QUERY_HEADERS, parse_message, response_lines
from odradek.console.errors import Failure
from odradek.console.http.page import Page, Routes
from odradek.console.pages.sql import DOWNLOAD_FORMATS, is_downloadable, parse_script, sql_server
from odradek.console.pages.sql_secrets import check_sources
from odradek.console.pages.transfers import offer_download
from odradek.console.results.text_files import CsvFile, JsonLinesFile, ResultFile
from odradek.sql.client.batches import declared_columns
from odradek.sql.json_values import decode, row_from_json
from odradek.sql.language.dialect import zone_named

routes: Final = Routes()


@routes.post("/sql/download")
async def download_result(page: Page) -> Response:
    file_format = page.form.choice("format", DOWNLOAD_FORMATS)
    statements, properties = parse_script(page)
    if not is_downloadable(statements[0]):
        raise Failure("Only a query that ends can be downloaded", "Use a SELECT without EMIT.")
    if file_format == "parquet" and find_spec("pyarrow") is None:
        raise Failure("Parquet needs pyarrow, which the console does not have", status=501, command=install_command("tables"))
    server = sql_server(page)
    await check_sources(page.access, server, statements)
    warnings: list[str] = []
    body = {"ksql": statements[0].text, "streamsProperties": properties}
    return offer_download(page, _chunks(server, body, file_format, warnings), f"result.{file_format}", warnings)


async def _chunks(server: Service, body: Mapping[str, object], file_format: str, warnings: list[str]) -> AsyncGenerator[bytes]:
    with ExitStack() as resources:
        converter = _Converter(file_format, warnings, resources)
        async with server.open("POST", "query", body=body, headers=QUERY_HEADERS, wait_s=None) as response:
            async for lines in response_lines(response.aiter_bytes()):
                if chunk := await asyncio.to_thread(converter.convert, lines):
                    yield chunk
        if converter.file is None:
            raise Failure("The SQL server sent no result", status=502)
        rest = converter.file.finish()
        while (last_chunk := await asyncio.to_thread(next, rest, None)) is not None:
            yield last_chunk


@final
class _Converter:
    """Converts the lines of a response. The file is opened by the first one, which has the columns."""

    def __init__(self, file_format: str, warnings: list[str], resources: ExitStack) -> None:
        self.file: ResultFile | None = None
        self._format = file_format
        self._warnings = warnings
        self._resources = resources

    def convert(self, lines: list[bytes]) -> bytes:
        """This blocks. Raises Failure."""
        rows = []
        for line in lines:
            message = parse_message(line, decode)
            if message.get("errorMessage"):
                raise Failure("The query failed", str(message["errorMessage"].get("message")))
            if "header" in message:
                self._open(message["header"])
            if "warning" in message:
                self._warnings.append(message["warning"])
            if message.get("row"):
                rows.append(self._row_from_json(message["row"]["columns"]))
        return self.file.write(rows) if self.file is not None and rows else b""

    def _open(self, header: Mapping[str, Any]) -> None:
        columns, zone = declared_columns(header["schema"]), zone_named(header.get("timeZone", "UTC"))
        self._row_from_json = row_from_json(columns)
        if self._format == "parquet":
            # Its library is optional.
            from odradek.console.results.parquet_files import ParquetResultFile

            self.file = ParquetResultFile(columns, zone, self._resources.enter_context(TemporaryFile()))  # noqa: SIM115 (the stack closes it)
        else:
            self.file = CsvFile(columns, zone) if self._format == "csv" else JsonLinesFile(columns, zone)
