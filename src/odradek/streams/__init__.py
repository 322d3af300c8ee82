"""Stream processing with the operators of Kafka Streams. docs/streams.md is the manual."""

from odradek.base.install_hint import import_hint
from odradek.base.structured_log import show_fields_of

with import_hint(__name__, "streams"):
    from odradek.streams import aggregations
    from odradek.streams.application import Streams
    from odradek.streams.dsl.handles import GlobalTable
    from odradek.streams.dsl.materialized import Materialized
    from odradek.streams.dsl.store_definitions import key_value_store, session_store, window_store
    from odradek.streams.dsl.stream import Stream
    from odradek.streams.dsl.table import Table
    from odradek.streams.dsl.versioned_definition import versioned_store
    from odradek.streams.dsl.windows import hopping, session, sliding, tumbling, unlimited, until_time_limit, until_window_closes
    from odradek.streams.durations import days, hours, minutes, seconds
    from odradek.streams.errors import (
        DeserializationError,
        PositionLost,
        ProcessingError,
        RecordError,
        SerializationError,
        StreamsError,
        TopologyError,
    )
    from odradek.streams.processors.api import Processor, ProcessorContext
    from odradek.streams.processors.table_transformer import ValueTransformer
    from odradek.streams.records import Record, RecordMetadata, Windowed
    from odradek.streams.serdes.serde import Serde
    from odradek.streams.stores.key_value import KeyValueStore
    from odradek.streams.stores.session import SessionStore
    from odradek.streams.stores.versioned import VersionedStore
    from odradek.streams.stores.window import WindowStore

show_fields_of("odradek.streams")

__all__ = [
    "DeserializationError",
    "GlobalTable",
    "KeyValueStore",
    "Materialized",
    "PositionLost",
    "ProcessingError",
    "Processor",
    "ProcessorContext",
    "Record",
    "RecordError",
    "RecordMetadata",
    "Serde",
    "SerializationError",
    "SessionStore",
    "Stream",
    "Streams",
    "StreamsError",
    "Table",
    "TopologyError",
    "ValueTransformer",
    "VersionedStore",
    "WindowStore",
    "Windowed",
    "aggregations",
    "days",
    "hopping",
    "hours",
    "key_value_store",
    "minutes",
    "seconds",
    "session",
    "session_store",
    "sliding",
    "tumbling",
    "unlimited",
    "until_time_limit",
    "until_window_closes",
    "versioned_store",
    "window_store",
]
