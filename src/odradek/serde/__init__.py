"""Serializers for Avro, JSON Schema and Protobuf with a schema registry. They write the same bytes as Confluent's serializers."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports
from odradek.base.structured_log import show_fields_of

if TYPE_CHECKING:
    from odradek.serde.avro_serde import AvroSerde
    from odradek.serde.change_serde import Change, ChangeSerde
    from odradek.serde.class_types import Digits
    from odradek.serde.errors import (
        MissingLibrary,
        RegistryError,
        RegistryRefused,
        RegistryUnavailable,
        RegistryUnreachable,
        SerdeError,
        UnfitValue,
    )
    from odradek.serde.frame_serializer import FrameSerializer
    from odradek.serde.json_schema_serde import JsonSchemaSerde
    from odradek.serde.protobuf_serde import ProtobufSerde
    from odradek.serde.registered_schema import RegisteredSchema, Schema, SchemaReference
    from odradek.serde.registry_client import RegistryClient
    from odradek.serde.rules import RuleFailed
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "AvroSerde": "odradek.serde.avro_serde",
            "Change": "odradek.serde.change_serde",
            "ChangeSerde": "odradek.serde.change_serde",
            "Digits": "odradek.serde.class_types",
            "FrameSerializer": "odradek.serde.frame_serializer",
            "JsonSchemaSerde": "odradek.serde.json_schema_serde",
            "MissingLibrary": "odradek.serde.errors",
            "ProtobufSerde": "odradek.serde.protobuf_serde",
            "RegisteredSchema": "odradek.serde.registered_schema",
            "RegistryClient": "odradek.serde.registry_client",
            "RegistryError": "odradek.serde.errors",
            "RegistryRefused": "odradek.serde.errors",
            "RegistryUnavailable": "odradek.serde.errors",
            "RegistryUnreachable": "odradek.serde.errors",
            "RuleFailed": "odradek.serde.rules",
            "Schema": "odradek.serde.registered_schema",
            "SchemaReference": "odradek.serde.registered_schema",
            "SerdeError": "odradek.serde.errors",
            "UnfitValue": "odradek.serde.errors",
        },
    )

show_fields_of("odradek.serde")

__all__ = [
    "AvroSerde",
    "Change",
    "ChangeSerde",
    "Digits",
    "FrameSerializer",
    "JsonSchemaSerde",
    "MissingLibrary",
    "ProtobufSerde",
    "RegisteredSchema",
    "RegistryClient",
    "RegistryError",
    "RegistryRefused",
    "RegistryUnavailable",
    "RegistryUnreachable",
    "RuleFailed",
    "Schema",
    "SchemaReference",
    "SerdeError",
    "UnfitValue",
]
