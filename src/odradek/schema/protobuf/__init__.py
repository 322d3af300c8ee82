"""Protobuf schemas as `.proto` text or base64 descriptors. This does not need the `protobuf` package."""

from odradek.schema.protobuf.protobuf_schema import ProtobufSchema, parse

__all__ = ["ProtobufSchema", "parse"]
