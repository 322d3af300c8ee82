"""Decodes, filters and formats records for `odradek consume`."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, final

from odradek.base.errors import InvalidInput
from odradek.cli.common.cluster_registry import registry_of
from odradek.cli.output.binary_stdout import write_stdout
from odradek.cli.output.colours import is_coloured
from odradek.cli.output.status_line import PlainLines, StatusLine
from odradek.cli.records.record_output import RAW, VALUE, printer, readable
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.toolkit.display.message_pack import NoMessagePack, unpacked
from odradek.toolkit.display.record_json import envelope
from odradek.toolkit.display.shown_data import Decoded
from odradek.toolkit.selection.record_filter import RecordFilter
from odradek.values.text import plain

# The choices of `--decode`.
BY_SCHEMA: Final = "schema"
MESSAGE_PACK: Final = "msgpack"
NOT: Final = "none"
DECODINGS: Final = (BY_SCHEMA, MESSAGE_PACK, NOT)
# The number of field names that fit on a line.
FIELDS_MAX: Final = 12

Step = Callable[[ConsumerRecord], ConsumerRecord]


@final
class RecordPrinting:
    """Formats consumed records. `waits` is true if decoding may query a registry, which must not block the event loop."""

    def __init__(self, options: argparse.Namespace, line: StatusLine | PlainLines) -> None:
        """Raises CommandFailed if the options are invalid."""
        is_terminal = sys.stdout.isatty()
        has_colour = is_coloured(options.color, sys.stdout)
        self._printed = printer(options.output, options.format, is_terminal=is_terminal, is_coloured=has_colour)
        predicates = [one for one in (options.contains, options.grep, options.where) if one is not None]
        self._filter = RecordFilter(predicates, skips_errors=options.skip_errors) if predicates else None
        # The last filtered-out record and their count, reported only if no record matches.
        self._unwanted: ConsumerRecord | None = None
        self._unwanted_count = 0
        self._is_any_wanted = False
        self._steps, self.waits = _decoding(options, line, is_terminal=is_terminal, is_filtered=bool(predicates))
        # Without a registry, a record with a schema id is not at fault, so `--skip-errors` does not apply to it.
        lacks_registry = options.decode not in (NOT, MESSAGE_PACK) and options.output != RAW and not self.waits
        self._schema_filter = RecordFilter(predicates) if predicates and options.skip_errors and lacks_registry else None
        # If no record needs inspection, the values of many records can be written in bulk.
        self.is_plain = (
            options.output == VALUE
            and options.format is None
            and not (is_terminal or has_colour or self._steps or predicates or options.count is not None)
            and (options.until is None or options.until.is_end)
        )

    def text(self, records: Sequence[ConsumerRecord], count_max: int | None) -> tuple[bytes, int, Sequence[ConsumerRecord]]:
        """Return the output for `records`, the number printed, and the records left over after reaching `count_max`."""
        printed: list[bytes] = []
        for index, record in enumerate(records, 1):
            shown = record
            for step in self._steps:
                shown = step(shown)
            record_filter, remedy = self._filter, "correct the condition, or skip such records with --skip-errors"
            if self._schema_filter is not None and _has_schema_id(shown):
                record_filter, remedy = self._schema_filter, "pass --registry URL, or --decode none if the records have no schemas"
            try:
                # MessagePack is decoded for matching only. The printed record is unchanged.
                is_wanted = record_filter is None or record_filter(_without_message_pack(shown))
            except InvalidInput as error:
                write_stdout(b"".join(printed))
                raise InvalidInput(str(error), remedy) from error
            if not is_wanted:
                self._unwanted = shown
                self._unwanted_count += 1
                continue
            self._is_any_wanted = True
            printed.append(self._printed(shown))
            if len(printed) == count_max:
                return b"".join(printed), len(printed), records[index:]
        return b"".join(printed), len(printed), ()

    def note(self) -> str | None:
        """Return a final note if records were skipped, or if none matched, since a field name may be misspelled."""
        if self._filter is not None and (skipped := self._filter.skipped_note()):
            return skipped
        if self._unwanted is None or self._is_any_wanted:
            return None
        value = envelope(_without_message_pack(self._unwanted))["value"]
        fields = f"; the last one has the fields {', '.join(list(value)[:FIELDS_MAX])}" if isinstance(value, dict) else ""
        return f"none of {self._unwanted_count:,} records matched{readable(fields.encode(errors='backslashreplace'))}"


def _decoding(
    options: argparse.Namespace, line: StatusLine | PlainLines, *, is_terminal: bool, is_filtered: bool
) -> tuple[list[Step], bool]:
    """Return the decoding steps to apply before filtering, and whether they may query a registry."""
    steps: list[Step] = [partial(_with_primitives, options.keys, options.values)] if options.keys or options.values else []
    if options.decode == NOT or options.output == RAW:
        if steps:
            raise InvalidInput("--keys and --values decode records, so they cannot be combined with --decode none or -o raw")
        return [], False
    registry = registry_of(options) if options.decode != MESSAGE_PACK else None
    if registry is not None:
        from odradek.serde.value_decoding import SchemaDecoder

        def tell(reason: str) -> None:
            line.clear()
            print(f"note: {reason}", file=sys.stderr)

        decoder = SchemaDecoder(registry, tell, is_expected=options.registry is not None, is_required=is_filtered)
        steps.append(decoder.record)
    # Pipes get the original bytes unless `--decode` requests MessagePack.
    if options.decode == MESSAGE_PACK or (is_terminal and options.output == VALUE and options.format is None):
        steps.append(_without_message_pack)
    return steps, registry is not None


def _has_schema_id(record: ConsumerRecord) -> bool:
    from odradek.serde.frame import find_frame

    frame = find_frame(record.value, record.headers, is_key=False) if isinstance(record.value, bytes) else None
    return frame is not None and frame.schema_id != 0


def _with_primitives(keys: str | None, values: str | None, record: ConsumerRecord) -> ConsumerRecord:
    from odradek.values.primitives import shown_primitive

    try:
        key, value = (
            Decoded(shown_primitive(form, data)) if form and data is not None else data
            for form, data in ((keys, record.key), (values, record.value))
        )
    except ValueError as error:
        raise InvalidInput(f"offset {record.offset} of {record.topic}-{record.partition}: {error}", "check --keys and --values") from None
    return ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, key, value, record.headers)


def _without_message_pack(record: ConsumerRecord) -> ConsumerRecord:
    """Return the record with its value decoded if it is a MessagePack map or array."""
    if not isinstance(record.value, bytes):
        return record
    try:
        value = Decoded(plain(unpacked(record.value)))
    except NoMessagePack:
        return record
    return ConsumerRecord(record.topic, record.partition, record.offset, record.timestamp_ms, record.key, value, record.headers)
