"""The parameters of a record search, which are those of the records page's URL, and the test that a record has to pass."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.console.errors import Failure
from odradek.console.http.fields import INT64_MAX, Fields
from odradek.toolkit.selection.position import Position
from odradek.toolkit.selection.record_filter import RecordFilter
from odradek.toolkit.selection.text_search import contains, has_header, key_is

STARTS: Final = {"newest": "Newest", "oldest": "Oldest", "offset": "Offset", "time": "Time (UTC)"}
MODES: Final = {"text": "Contains", "key": "Key is", "header": "Header", "sql": "SQL"}
VIEWS: Final = {"auto": "Auto", "text": "Text", "hex": "Hex", "integer": "Integer", "float": "Float"}
LIMIT_DEFAULT: Final = 50
LIMIT_MAX: Final = 500
_CURSOR: Final = re.compile(r"[0-9]{1,9}-[0-9]{1,19}(?:_[0-9]{1,9}-[0-9]{1,19})*")


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Search:
    """`position` is the offset or the timestamp of `start`. `cursor` has the offset at which each partition continues.

    With `is_returning`, the page ends at the cursor instead of starting there.
    """

    start: str
    position: int
    partition: int | None
    limit: int
    mode: str
    text: str
    view: str
    is_live: bool
    has_columns: bool
    cursor: Mapping[int, int] | None
    is_returning: bool

    @property
    def is_newest_first(self) -> bool:
        return self.start == "newest"

    @property
    def is_backward(self) -> bool:
        """Whether the scan reads from higher to lower offsets."""
        return self.is_newest_first != self.is_returning

    @property
    def first(self) -> Position:
        """Where the searched range starts. A tail starts with the matches among the latest records."""
        if self.is_live:
            return Position(offset=-self.limit)
        return Position(timestamp_ms=max(0, self.position)) if self.start == "time" else Position(offset=self.position)


def parse_search(query: Fields) -> Search:
    is_live = query.flag("live")
    start = "newest" if is_live else query.choice("start", STARTS)
    position = query.time_ms("time") if start == "time" else query.integer("offset", 0, INT64_MAX) or 0 if start == "offset" else 0
    cursor = "" if is_live else query.text("cursor")
    if cursor and not _CURSOR.fullmatch(cursor):
        raise Failure("The cursor in this link is invalid")
    return Search(
        start=start,
        position=position,
        partition=query.integer("partition"),
        limit=query.integer("limit", 1, LIMIT_MAX) or LIMIT_DEFAULT,
        mode=query.choice("mode", MODES),
        text=query.exact("q"),
        view=query.choice("view", VIEWS),
        is_live=is_live,
        has_columns=query.flag("columns"),
        cursor={int(one.partition("-")[0]): int(one.partition("-")[2]) for one in cursor.split("_")} if cursor else None,
        is_returning=bool(cursor) and query.flag("back"),
    )


def cursor_text(cursor: Mapping[int, int]) -> str:
    return "_".join(f"{partition}-{offset}" for partition, offset in sorted(cursor.items()))


def filter_of(search: Search) -> RecordFilter | None:
    """The filter for decoded records, or None if every record matches. Raises an OdradekError for an invalid SQL condition."""
    if not search.text:
        return None
    if search.mode == "sql":
        from odradek.sql.engines.adhoc.record_filter import sql_condition

        return RecordFilter([sql_condition(search.text)])
    if search.mode == "text":
        return RecordFilter([contains(search.text, is_hex=search.view == "hex")])
    return RecordFilter([key_is(search.text) if search.mode == "key" else has_header(search.text)])
