"""Locates messages in the registry's Protobuf schemas, and builds classes for messages without generated code."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, final

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from odradek.base.errors import Misuse
from odradek.schema.parsed_schema import InvalidSchema, SchemaType
from odradek.schema.protobuf import ProtobufSchema, parse
from odradek.schema.protobuf.message_indexes import indexes_of_message, message_at_indexes
from odradek.schema.protobuf.well_known_files import WELL_KNOWN_FILES
from odradek.serde.errors import SerdeError
from odradek.serde.registered_schema import Schema


@final
class FileOfMessages:
    """One schema, as `.proto` text or a base64 descriptor, with its imports by name."""

    def __init__(self, schema: Schema, imported: Mapping[str, Schema]) -> None:
        """Raises SerdeError if the schema is invalid."""
        if schema.schema_type is not SchemaType.PROTOBUF:
            raise SerdeError(f"the schema type is {schema.schema_type}, not Protobuf: use another serde")
        self._texts = {name: one.text for name, one in imported.items()}
        self._file = self._parsed(schema.text)
        self._pool: DescriptorPool | None = None

    @property
    def names(self) -> list[str]:
        """The full names of the top-level messages."""
        return [self.message_at((index,)) for index in range(len(self._file.messages))]

    def full_name_of(self, name: str) -> str | None:
        """Resolves a message name with or without its package, including nested messages. Returns None if there is no such message."""
        for full_name in (name, f"{self._file.package}.{name}"):
            try:
                indexes_of_message(full_name, self._file.package, self._file.messages)
            except Misuse:
                continue
            return full_name
        return None

    def message_at(self, indexes: Sequence[int]) -> str:
        """The full name of a message; raises ProtocolViolation when there is none."""
        return message_at_indexes(indexes, self._file.package, self._file.messages)

    def indexes_of(self, full_name: str) -> tuple[int, ...]:
        """Returns the message indexes of a message.

        Raises:
            SerdeError: the file has no such message.
        """
        try:
            return indexes_of_message(full_name, self._file.package, self._file.messages)
        except Misuse as error:
            raise SerdeError(f"{error}: the latest version of the subject is a different file") from error

    def class_of(self, full_name: str) -> type[Message]:
        """A class for a message of this file."""
        if self._pool is None:
            pool = DescriptorPool()
            self._add(pool, _descriptor(self._file, "schema.proto"), set())
            self._pool = pool
        found: type[Message] = GetMessageClass(self._pool.FindMessageTypeByName(full_name))
        return found

    def _add(self, pool: DescriptorPool, file: Any, added: set[str]) -> None:
        """A descriptor pool needs a file's imports before the file."""
        for name in file.dependency:
            if name not in added:
                added.add(name)
                # A schema may import an options file without a reference to it. An empty file is substituted.
                text = self._texts.get(name) or WELL_KNOWN_FILES.get(name, 'syntax = "proto3";')
                self._add(pool, _descriptor(self._parsed(text), name), added)
        pool.Add(file)

    def _parsed(self, text: str) -> ProtobufSchema:
        try:
            return parse(text, self._texts, is_new=False)
        except InvalidSchema as error:
            raise SerdeError(f"cannot parse a Protobuf schema: {error}") from error


def _descriptor(schema: ProtobufSchema, name: str) -> Any:
    file = FileDescriptorProto.FromString(base64.b64decode(schema.formatted("serialized")))
    file.name = name
    return file


def field_parameters(field: Any) -> Mapping[str, str]:
    """The `params` of a field's `confluent.field_meta` option, such as the scale of a decimal."""
    return dict(_options_class().FromString(field.GetOptions().SerializeToString()).meta.params)


@cache
def _options_class() -> Any:
    """A message with the wire format of that option, which a descriptor's own options hold as an unknown field."""
    text = 'syntax = "proto3"; message Options { Meta meta = 1088; } message Meta { map<string, string> params = 2; }'
    return FileOfMessages(Schema(text, SchemaType.PROTOBUF), {}).class_of("Options")
