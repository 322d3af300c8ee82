"""Protobuf schemas as the registry and the serializers use them."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import Final

from odradek.schema.parsed_schema import Difference, InvalidSchema, ParsedSchema, SchemaType
from odradek.schema.protobuf.checks import check_file
from odradek.schema.protobuf.descriptor_reading import read_descriptor
from odradek.schema.protobuf.descriptor_writing import write_descriptor
from odradek.schema.protobuf.differences import INCOMPATIBLE_KINDS, compare_files
from odradek.schema.protobuf.elements import File, Message
from odradek.schema.protobuf.extension_removal import without_extensions
from odradek.schema.protobuf.names import OWN_PATH, Library, joined
from odradek.schema.protobuf.normal_form import normalized_file
from odradek.schema.protobuf.parsing import parse_file
from odradek.schema.protobuf.printing import print_file
from odradek.schema.protobuf.reused_numbers import FieldsByMessage, fields_by_message
from odradek.schema.protobuf.well_known_files import WELL_KNOWN_FILES

# A schema must fit into a Kafka record, which is at most 1 MiB by default.
SCHEMA_CHARACTERS_MAX: Final = 1 << 20
# A descriptor is larger than the text generated from it.
DESCRIPTOR_CHARACTERS_MAX: Final = 4 << 20
REFERENCES_MAX: Final = 1000
# Many schemas share their imports, so parsed files are cached. Large files would use too much memory.
_KEPT_FILES_MAX: Final = 256
_KEPT_CHARACTERS_MAX: Final = 16 << 10
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_\s\ufeff-]+={0,2}\s*")


class ProtobufSchema:
    """A `.proto` file with all that it imports. Immutable."""

    def __init__(self, library: Library) -> None:
        file = library.file(OWN_PATH)
        assert file is not None
        self._file: File = file
        self._library = library

    @property
    def schema_type(self) -> SchemaType:
        return SchemaType.PROTOBUF

    @cached_property
    def canonical_text(self) -> str:
        return print_file(self._file)

    @property
    def name(self) -> str | None:
        """The full name of the first message."""
        return joined(self.package, self.messages[0].name) if self.messages else None

    @property
    def field_names(self) -> Collection[str]:
        return [field.name for field, _ in self.messages[0].all_fields()] if self.messages else ()

    @property
    def package(self) -> str:
        return self._file.package

    @property
    def messages(self) -> Sequence[Message]:
        """The top-level messages, for `message_indexes`."""
        return self._file.messages

    @cached_property
    def fields_by_message(self) -> FieldsByMessage:
        return fields_by_message(self._file)

    def normalized(self) -> ProtobufSchema:
        normal = normalized_file(self._file, self._library)
        library = self._library.with_own_file(normal)
        return ProtobufSchema(library)

    def former_normal_text(self) -> str:
        """See `odradek.schema.formats.former_normal_text`."""
        return print_file(normalized_file(self._file, self._library, custom_options_first=True))

    def formatted(self, form: str) -> str:
        if form == "serialized":
            return base64.b64encode(write_descriptor(self._file, self._library)).decode()
        if form == "ignore_extensions":
            return print_file(without_extensions(self._file))
        return self.canonical_text

    def changes_from(self, old: ParsedSchema) -> Sequence[Difference]:
        """All differences, whether they are compatible or not."""
        assert isinstance(old, ProtobufSchema)
        return compare_files(old._library, self._library)

    def differences_from(self, old: ParsedSchema) -> Sequence[Difference]:
        return [each for each in self.changes_from(old) if each.kind in INCOMPATIBLE_KINDS]


def parse(text: str, references: Mapping[str, str], *, is_new: bool = True) -> ProtobufSchema:
    """See `odradek.schema.parsed_schema.SchemaFormat`. `text` is that of a `.proto` file, or the base64 of a FileDescriptorProto."""
    if len(references) > REFERENCES_MAX:
        raise InvalidSchema(f"a schema may have at most {REFERENCES_MAX} references, but this one has {len(references)}")

    def read(path: str) -> File | None:
        text = references.get(path, WELL_KNOWN_FILES.get(path))
        try:
            return None if text is None else _file_of(text, library, path)
        except InvalidSchema as fault:
            raise InvalidSchema(f"{path}: {fault}") from None

    library = Library(read)
    file = _file_of(text, library, OWN_PATH)
    library.put(OWN_PATH, file)
    if is_new:
        check_file(file, library, text)
    return ProtobufSchema(library)


def _file_of(text: str, library: Library, path: str) -> File:
    is_descriptor = _BASE64.fullmatch(text) is not None
    characters_max = DESCRIPTOR_CHARACTERS_MAX if is_descriptor else SCHEMA_CHARACTERS_MAX
    if len(text) > characters_max:
        raise InvalidSchema(
            f"a {'descriptor' if is_descriptor else 'schema'} may have at most {characters_max} characters, but this one has {len(text)}"
        )
    if is_descriptor:
        return read_descriptor(_bytes_of(text), library, path)
    return _parse_and_keep(text) if len(text) <= _KEPT_CHARACTERS_MAX else parse_file(text)


def _bytes_of(text: str) -> bytes:
    compact = "".join(text.replace("\ufeff", "").split()).rstrip("=").translate({ord("-"): "+", ord("_"): "/"})
    try:
        return base64.b64decode(compact + "=" * (-len(compact) % 4), validate=True)
    except binascii.Error as fault:
        raise InvalidSchema(f"the schema is neither the text of a .proto file nor the base64 of a descriptor: {fault}") from None


_parse_and_keep = lru_cache(maxsize=_KEPT_FILES_MAX)(parse_file)
