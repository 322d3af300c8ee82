"""Kafka Connect moves data into and out of topics. This module exports the API for connector authors."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.connect.data.record import ConnectHeader, ConnectRecord
    from odradek.connect.data.schema import Field, Schema
    from odradek.connect.plugin.connector import SinkConnector, SinkContext, SourceConnector, SourceContext
    from odradek.connect.plugin.errors import ConnectError, RetriableError
    from odradek.connect.plugin.harness import try_sink, try_source
    from odradek.connect.plugin.settings import Password, setting
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "ConnectError": "odradek.connect.plugin.errors",
            "ConnectHeader": "odradek.connect.data.record",
            "ConnectRecord": "odradek.connect.data.record",
            "Field": "odradek.connect.data.schema",
            "Password": "odradek.connect.plugin.settings",
            "RetriableError": "odradek.connect.plugin.errors",
            "Schema": "odradek.connect.data.schema",
            "SinkConnector": "odradek.connect.plugin.connector",
            "SinkContext": "odradek.connect.plugin.connector",
            "SourceConnector": "odradek.connect.plugin.connector",
            "SourceContext": "odradek.connect.plugin.connector",
            "setting": "odradek.connect.plugin.settings",
            "try_sink": "odradek.connect.plugin.harness",
            "try_source": "odradek.connect.plugin.harness",
        },
    )

__all__ = [
    "ConnectError",
    "ConnectHeader",
    "ConnectRecord",
    "Field",
    "Password",
    "RetriableError",
    "Schema",
    "SinkConnector",
    "SinkContext",
    "SourceConnector",
    "SourceContext",
    "setting",
    "try_sink",
    "try_source",
]
