"""Answers the requests of a view's tasks from real copies in memory, without a server."""

from odradek.sql.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.copies.table_layout import TableLayout, captured_names
from odradek.sql.copies.table_snapshot import Progress, TableSnapshot
from odradek.sql.copies.table_writer import TableWriter
from odradek.sql.formats.codecs import Formats
from odradek.sql.sources.copied_rows import table_contents


def answer(request, partitions):
    """`partitions` has a list of records for each partition of the table."""
    source, starts = request.step.source.definition, dict.fromkeys(range(len(partitions)), 0)
    empty = TableSnapshot(TableLayout(source, captured_names(source)), [], Progress(offsets=starts, record_ends=starts))
    writer = TableWriter(empty, lambda batch: batch, Formats(), len(partitions))
    for records in partitions:
        writer.apply(records, UnreadableRecords(source.name, None))
    request.contents = table_contents(writer.commit(), request)
