"""Serdes convert keys and values to bytes and back. Most applications pass types as `key=` and `value=` and need none of these names."""

from odradek.streams.serdes.inference import serde_for, session_windowed, time_windowed
from odradek.streams.serdes.json_serde import json
from odradek.streams.serdes.primitives import BOOLEAN, BYTES, DOUBLE, FLOAT, INTEGER, LONG, SHORT, STRING, UUID
from odradek.streams.serdes.registry import avro, json_schema, protobuf
from odradek.streams.serdes.serde import Serde, SerdeUse

__all__ = [
    "BOOLEAN",
    "BYTES",
    "DOUBLE",
    "FLOAT",
    "INTEGER",
    "LONG",
    "SHORT",
    "STRING",
    "UUID",
    "Serde",
    "SerdeUse",
    "avro",
    "json",
    "json_schema",
    "protobuf",
    "serde_for",
    "session_windowed",
    "time_windowed",
]
