"""Orders the transactions of a follower's tables, whose records it decodes with the server's formats."""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.commit_order import Offsets
from odradek.services.upstream.ordered_topics import OrderedTopics
from odradek.services.upstream.transaction_records import ValueDecoder
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.spec import FormatSpec


@final
class OrderedReader(OrderedTopics):
    """`tables` is by name."""

    def __init__(
        self, tables: Mapping[str, Source], starts: Offsets, boundaries: TopicPartition, horizon_ms: int, formats: Formats
    ) -> None:
        self.tables = tables
        specs = {table.topic: table.value_format for table in tables.values()}
        specs[boundaries.topic] = FormatSpec(next((spec.name for spec in specs.values()), "AVRO"))

        def decoder_of(topic: str) -> ValueDecoder:
            read_part = formats.part_reader(specs[topic], topic, False)
            return ValueDecoder(lambda data, headers: read_part(data, headers)[1], FormatError)

        collections = {table.topic: table.upstream.collection for table in tables.values() if table.upstream}
        super().__init__(collections, starts, boundaries, horizon_ms, decoder_of)

    def unsettled_tables(self, horizon_ms: int) -> set[str]:
        topics = self.unsettled_topics(horizon_ms)
        return {table.name for table in self.tables.values() if table.topic in topics}
