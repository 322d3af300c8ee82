"""From records to what `odradek consume` prints of them: decoded, filtered, in the form that is asked for."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, final

from odradek.cli.common.cluster_registry import registry_of
from odradek.cli.output.colours import is_coloured
from odradek.cli.output.status_line import PlainLines, StatusLine
from odradek.cli.records.message_pack import NoMessagePack, unpacked
from odradek.cli.records.record_json import envelope
from odradek.cli.records.record_output import RAW, VALUE, printer, readable, value_bytes
from odradek.cli.records.shown_data import Decoded, plain
from odradek.client.consumer.core.fetched_part import ConsumerRecord

# How values are decoded (`--decode`).
BY_SCHEMA: Final = "schema"
MESSAGE_PACK: Final = "msgpack"
NOT: Final = "none"
DECODINGS: Final = (BY_SCHEMA, MESSAGE_PACK, NOT)
# As many names as fit in a line.
FIELDS_MAX: Final = 12

Step = Callable[[ConsumerRecord], ConsumerRecord]


@final
class RecordPrinting:
    """`waits` says that a registry may be asked, which an event loop must not wait for."""

    def __init__(self, options: argparse.Namespace, line: StatusLine | PlainLines) -> None:
        """Raises CommandFailed when the options are wrong."""
        is_terminal = sys.stdout.isatty()
        has_colour = is_coloured(options.color, sys.stdout)
        self._printed = printer(options.output, options.format, is_terminal=is_terminal, is_coloured=has_colour)
        self._is_wanted = _wanted(options.grep, options.where)
        # The last record that was not wanted, and how many were not, as long as none was.
        self._unwanted: ConsumerRecord | None = None
        self._unwanted_count = 0
        self._is_any_wanted = False
        self._steps, self.waits = _decoding(options, line, is_terminal=is_terminal)
        # Nothing is looked at: the values of many records can be written at once.
        self.is_plain = (
            options.output == VALUE
            and options.format is None
            and not (is_terminal or has_colour or self._steps or options.grep or options.where or options.count is not None)
            and (options.until is None or options.until.is_end)
        )

    def text(self, records: Sequence[ConsumerRecord], count_max: int | None) -> tuple[bytes, int, Sequence[ConsumerRecord]]:
        """What is printed of `records`, and of how many; and those behind the last one, where there were enough."""
        printed: list[bytes] = []
        for index, record in enumerate(records, 1):
            shown = record
            for step in self._steps:
                shown = step(shown)
            if not self._is_wanted(shown):
                self._unwanted = shown
                self._unwanted_count += 1
                continue
            self._is_any_wanted = True
            printed.append(self._printed(shown))
            if len(printed) == count_max:
                return b"".join(printed), len(printed), records[index:]
        return b"".join(printed), len(printed), ()

    def note(self) -> str | None:
        """What to say in the end where records came and none was wanted: a field may be misspelt."""
        if self._unwanted is None or self._is_any_wanted:
            return None
        value = envelope(_without_message_pack(self._unwanted))["value"]
        fields = f"; the last one has the fields {', '.join(list(value)[:FIELDS_MAX])}" if isinstance(value, dict) else ""
        return f"none of {self._unwanted_count:,} records was wanted{readable(fields.encode(errors='backslashreplace'))}"


def _decoding(options: argparse.Namespace, line: StatusLine | PlainLines, *, is_terminal: bool) -> tuple[list[Step], bool]:
    """What is done with each record before anybody looks at it, and whether a registry may be asked for it."""
    if options.decode == NOT or options.output == RAW:
        return [], False
    steps: list[Step] = []
    registry = registry_of(options) if options.decode != MESSAGE_PACK else None
    if registry is not None:
        from odradek.cli.records.value_decoding import SchemaDecoder

        def tell(reason: str) -> None:
            line.clear()
            print(f"note: {reason}", file=sys.stderr)

        steps.append(SchemaDecoder(registry, tell, is_expected=options.registry is not None).record)
    # Programs get the bytes that are there, unless they ask for something else.
    if options.decode == MESSAGE_PACK or (is_terminal and options.output == VALUE and options.format is None):
        steps.append(_without_message_pack)
    return steps, registry is not None


def _without_message_pack(record: ConsumerRecord) -> ConsumerRecord:
    """The record with its value decoded, if that is an object or a list in MessagePack."""
    if not isinstance(record.value, bytes):
        return record
    try:
        value = Decoded(plain(unpacked(record.value)))
    except NoMessagePack:
        return record
    return ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, record.key, value, record.headers)


def _wanted(grep: re.Pattern[str] | None, where: Callable[[Mapping[str, Any]], bool] | None) -> Callable[[ConsumerRecord], bool]:
    if grep is None and where is None:
        return lambda record: True

    def is_wanted(record: ConsumerRecord) -> bool:
        # Looking into a value changes nothing of what is printed.
        record = _without_message_pack(record)
        if grep is not None and grep.search(value_bytes(record.value).decode("utf-8", "replace")) is None:
            return False
        return where is None or where(envelope(record))

    return is_wanted
