"""Stream processing with the semantics of Kafka Streams. docs/streams.md is the manual."""

from odradek.streams.application import Streams
from odradek.streams.dsl.handles import GlobalTable
from odradek.streams.dsl.materialized import Materialized
from odradek.streams.dsl.stream import Stream
from odradek.streams.dsl.table import Table
from odradek.streams.durations import days, hours, minutes, seconds
from odradek.streams.errors import DeserializationError, ProcessingError, RecordError, SerializationError, StreamsError, TopologyError
from odradek.streams.processors.api import Processor, ProcessorContext
from odradek.streams.records import Record, RecordMetadata, Windowed
from odradek.streams.serdes.serde import Serde

__all__ = [
    "DeserializationError",
    "GlobalTable",
    "Materialized",
    "ProcessingError",
    "Processor",
    "ProcessorContext",
    "Record",
    "RecordError",
    "RecordMetadata",
    "Serde",
    "SerializationError",
    "Stream",
    "Streams",
    "StreamsError",
    "Table",
    "TopologyError",
    "Windowed",
    "days",
    "hours",
    "minutes",
    "seconds",
]
