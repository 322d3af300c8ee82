"""Parses the streamed response of a SQL server's `/query` route."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.console.errors import Failure
from odradek.console.view.exact_json import parse_exact

# With the second header, an Odradek server adds progress and warnings to the rows. ksqlDB ignores it.
QUERY_HEADERS: Final = {"Accept": "application/vnd.ksql.v1+json", **OWN_CLIENT_HEADERS}
LINE_BYTES_MAX: Final = 32 << 20


def parse_message(line: bytes, parse: Callable[[str], Any] = parse_exact) -> dict[str, Any]:
    """The response is a JSON array with one element per line."""
    try:
        return dict(parse(line.strip(b"[], \r").decode() or "{}"))
    except ValueError, TypeError, RecursionError:
        raise Failure("The SQL server sent a row that is not valid JSON", status=502) from None


def parse_columns(schema: str) -> list[tuple[str, str]]:
    """The names and types in a schema such as "`ID` STRING KEY, `AT` STRUCT<`X` INT, `Y` INT>"."""
    columns: list[tuple[str, str]] = []
    depth = 0
    for name, rest in re.findall(r"`((?:[^`]|``)*)`([^`]*)", schema):
        if depth == 0:
            columns.append((name.replace("``", "`"), rest.partition("<")[0].strip(", ")))
        depth += rest.count("<") - rest.count(">")
    return columns


async def response_lines(chunks: AsyncIterator[bytes]) -> AsyncIterator[list[bytes]]:
    """The complete, non-empty lines of each chunk."""
    rest = bytearray()
    async for chunk in chunks:
        rest += chunk
        if b"\n" in chunk:
            *lines, last = bytes(rest).split(b"\n")
            rest = bytearray(last)
            if found := [line for line in lines if line.strip()]:
                yield found
        if len(rest) > LINE_BYTES_MAX:
            raise Failure(f"A row is larger than {LINE_BYTES_MAX >> 20} MiB", status=502)
    if rest.strip():
        yield [bytes(rest)]
