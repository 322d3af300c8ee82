"""Kafka Connect moves data into and out of topics. This module exports the API for connector authors."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.connect.data.errors import DataError
    from odradek.connect.data.record import ConnectHeader, ConnectRecord
    from odradek.connect.data.schema import Field, Schema, array_of, map_of, struct_of
    from odradek.connect.plugin.compatibility import Unsupported
    from odradek.connect.plugin.connector import SinkConnector, SinkContext, SourceConnector, SourceContext, SourceOffset, SourcePartition
    from odradek.connect.plugin.errors import ConnectError, PositionLost, RetriableError
    from odradek.connect.plugin.harness import SinkRun, SourceRun, try_sink, try_source
    from odradek.connect.plugin.settings import Password, setting
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "ConnectError": "odradek.connect.plugin.errors",
            "ConnectHeader": "odradek.connect.data.record",
            "ConnectRecord": "odradek.connect.data.record",
            "DataError": "odradek.connect.data.errors",
            "Field": "odradek.connect.data.schema",
            "Password": "odradek.connect.plugin.settings",
            "PositionLost": "odradek.connect.plugin.errors",
            "RetriableError": "odradek.connect.plugin.errors",
            "Schema": "odradek.connect.data.schema",
            "SinkConnector": "odradek.connect.plugin.connector",
            "SinkContext": "odradek.connect.plugin.connector",
            "SinkRun": "odradek.connect.plugin.harness",
            "SourceConnector": "odradek.connect.plugin.connector",
            "SourceContext": "odradek.connect.plugin.connector",
            "SourceOffset": "odradek.connect.plugin.connector",
            "SourcePartition": "odradek.connect.plugin.connector",
            "SourceRun": "odradek.connect.plugin.harness",
            "Unsupported": "odradek.connect.plugin.compatibility",
            "array_of": "odradek.connect.data.schema",
            "map_of": "odradek.connect.data.schema",
            "setting": "odradek.connect.plugin.settings",
            "struct_of": "odradek.connect.data.schema",
            "try_sink": "odradek.connect.plugin.harness",
            "try_source": "odradek.connect.plugin.harness",
        },
    )

__all__ = [
    "ConnectError",
    "ConnectHeader",
    "ConnectRecord",
    "DataError",
    "Field",
    "Password",
    "PositionLost",
    "RetriableError",
    "Schema",
    "SinkConnector",
    "SinkContext",
    "SinkRun",
    "SourceConnector",
    "SourceContext",
    "SourceOffset",
    "SourcePartition",
    "SourceRun",
    "Unsupported",
    "array_of",
    "map_of",
    "setting",
    "struct_of",
    "try_sink",
    "try_source",
]
