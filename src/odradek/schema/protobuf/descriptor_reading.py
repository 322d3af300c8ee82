"""Converts a FileDescriptorProto to a `File`, for clients that register the base64 descriptor of their generated code.

The result follows the descriptor: type names are fully qualified with a leading dot, and maps are repeated messages. Comments, source
positions, and options whose definition is not imported are lost.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf.descriptor_writing import default_json_name
from odradek.schema.protobuf.elements import (
    Aggregate,
    Constant,
    Enum,
    Extend,
    Extensions,
    Field,
    File,
    Import,
    Message,
    Oneof,
    Option,
    Procedure,
    Range,
    Reserved,
    Service,
    Text,
    Values,
    Word,
    ordered_field_options,
    ordered_imports,
)
from odradek.schema.protobuf.message_codec import MessageCodec
from odradek.schema.protobuf.names import Library
from odradek.schema.protobuf.option_values import options_from_message
from odradek.schema.protobuf.parsing import EDITIONS, parse_file
from odradek.schema.protobuf.printing import print_file
from odradek.schema.protobuf.tokens import Tokens
from odradek.schema.protobuf.well_known_files import DESCRIPTOR_PATH


def read_descriptor(data: bytes, library: Library, path: str) -> File:
    """Parses a FileDescriptorProto, and stores the file at `path` in `library`.

    Raises:
        InvalidSchema: the bytes are not a valid descriptor.
    """
    schema = library.names_in(DESCRIPTOR_PATH).type_called("google.protobuf.FileDescriptorProto")
    assert schema is not None
    # Options can be defined in the file itself, so it is read a second time when its names are known.
    file = File()
    for _ in range(2):
        library.put(path, file)
        descriptor = MessageCodec(library, library.names_in(path)).decode(schema, data)
        file = _DescriptorFile(_Record(descriptor)).file()
    # Names in a descriptor are arbitrary bytes, so check that they do not change the meaning of the printed text.
    if parse_file(print_file(file)) != file:
        raise InvalidSchema("the descriptor has names that are invalid in a .proto file")
    return file


class _Record:
    """Typed access to the fields of a text-format message."""

    def __init__(self, message: Aggregate) -> None:
        self._fields = dict(message.fields)

    def text(self, name: str) -> str:
        value = self._fields.get(name)
        return value.value if isinstance(value, Text | Word) else ""

    def has(self, name: str) -> bool:
        return name in self._fields

    def number(self, name: str) -> int:
        return int(self.text(name) or 0)

    def listed(self, name: str) -> Sequence[str]:
        value = self._fields.get(name)
        values = value.values if isinstance(value, Values) else (value,)
        return [each.value for each in values if isinstance(each, Text | Word)]

    def records(self, name: str) -> Sequence[_Record]:
        value = self._fields.get(name)
        values = value.values if isinstance(value, Values) else (value,)
        return [_Record(each) for each in values if isinstance(each, Aggregate)]

    def options(self) -> tuple[Option, ...]:
        options = self._fields.get("options")
        return options_from_message(options) if isinstance(options, Aggregate) else ()


class _DescriptorFile:
    def __init__(self, record: _Record) -> None:
        self._record = record
        self._syntax = self._syntax_of(record)

    def _syntax_of(self, record: _Record) -> str:
        syntax = record.text("syntax")
        if syntax == "editions":
            edition = record.text("edition").removeprefix("EDITION_")
            if edition not in EDITIONS:
                raise InvalidSchema(f"the descriptor is of edition {edition}, only {' and '.join(EDITIONS)} is supported")
            return edition
        if syntax not in ("", "proto2", "proto3"):
            raise InvalidSchema(f'the descriptor has the syntax "{syntax}", only proto2, proto3 and editions are supported')
        return syntax.removeprefix("proto2")

    def file(self) -> File:
        record = self._record
        public, weak = frozenset(record.listed("public_dependency")), frozenset(record.listed("weak_dependency"))
        imports = [
            Import(path, "public" if str(index) in public else "weak" if str(index) in weak else "")
            for index, path in enumerate(record.listed("dependency"))
        ]
        groups = _groups_of(record.records("extension"))
        return File(
            syntax=self._syntax,
            package=record.text("package"),
            imports=ordered_imports(imports),
            options=record.options(),
            messages=tuple(self._message(each) for each in record.records("message_type") if each.text("name") not in groups),
            enums=tuple(self._enum(each) for each in record.records("enum_type")),
            extends=self._extends(record.records("extension"), record.records("message_type")),
            services=tuple(self._service(each) for each in record.records("service")),
        )

    def _message(self, record: _Record) -> Message:
        nested = record.records("nested_type")
        groups = _groups_of([*record.records("field"), *record.records("extension")])
        # Keyed by oneof index. Fields outside a oneof have -1, including proto3 optional fields with their synthetic oneofs.
        members: dict[int, list[Field]] = {}
        for each in record.records("field"):
            position = each.number("oneof_index") if each.has("oneof_index") and not each.has("proto3_optional") else -1
            members.setdefault(position, []).append(self._field(each, nested))
        oneofs = [
            Oneof(each.text("name"), each.options(), *_apart(members[index]))
            for index, each in enumerate(record.records("oneof_decl"))
            if index in members
        ]
        fields, bodies = _apart(members.get(-1, []))
        return Message(
            name=record.text("name"),
            reserved=self._reserved(record, behind_end=1),
            options=record.options(),
            fields=fields,
            oneofs=tuple(oneofs),
            groups=bodies,
            extensions=tuple(
                Extensions((Range(each.number("start"), each.number("end") - 1),), each.options())
                for each in record.records("extension_range")
            ),
            extends=self._extends(record.records("extension"), nested),
            messages=tuple(self._message(each) for each in nested if each.text("name") not in groups),
            enums=tuple(self._enum(each) for each in record.records("enum_type")),
        )

    def _field(self, record: _Record, messages: Sequence[_Record]) -> Field:
        """`messages` are the messages in the field's scope, which include the body of a group."""
        type_name = record.text("type").removeprefix("TYPE_").lower()
        label = record.text("label").removeprefix("LABEL_").lower()
        if label == "optional" and (self._syntax or record.has("oneof_index")) and not record.has("proto3_optional"):
            label = ""
        options = [*record.options()]
        if record.has("default_value"):
            options.append(Option(("default",), _default(record.text("default_value"), type_name)))
        if record.has("json_name") and record.text("json_name") != default_json_name(record.text("name")):
            options.append(Option(("json_name",), Text(record.text("json_name"))))
        body = None
        spelled = record.text("type_name") or type_name
        if type_name == "group":
            spelled = spelled.rpartition(".")[2]
            body = next((self._message(each) for each in messages if each.text("name") == spelled), None)
            if body is None:
                raise InvalidSchema(f"the descriptor has the group {spelled} without its fields")
        return Field(label, spelled, record.text("name"), record.number("number"), ordered_field_options(options), "", body)

    def _extends(self, fields: Sequence[_Record], messages: Sequence[_Record]) -> tuple[Extend, ...]:
        """One statement for each message that is extended."""
        by_extendee: dict[str, list[Field]] = {}
        for field in fields:
            by_extendee.setdefault(field.text("extendee"), []).append(self._field(field, messages))
        return tuple(Extend(extendee, *_apart(extending)) for extendee, extending in by_extendee.items())

    def _enum(self, record: _Record) -> Enum:
        constants = tuple(Constant(each.text("name"), each.number("number"), each.options()) for each in record.records("value"))
        return Enum(record.text("name"), self._reserved(record, behind_end=0), record.options(), constants)

    def _reserved(self, record: _Record, *, behind_end: int) -> tuple[Reserved, ...]:
        ranges = tuple(Range(each.number("start"), each.number("end") - behind_end) for each in record.records("reserved_range"))
        names = tuple(Word(each) if self._syntax.isdigit() else Text(each) for each in record.listed("reserved_name"))
        return tuple(Reserved(values) for values in (ranges, names) if values)

    def _service(self, record: _Record) -> Service:
        procedures = tuple(
            Procedure(
                name=each.text("name"),
                request=each.text("input_type"),
                response=each.text("output_type"),
                is_request_streamed=each.text("client_streaming") == "true",
                is_response_streamed=each.text("server_streaming") == "true",
                options=each.options(),
            )
            for each in record.records("method")
        )
        return Service(record.text("name"), record.options(), procedures)


def _groups_of(fields: Sequence[_Record]) -> frozenset[str]:
    """The messages that are bodies of groups."""
    return frozenset(each.text("type_name").rpartition(".")[2] for each in fields if each.text("type") == "TYPE_GROUP")


def _apart(fields: Sequence[Field]) -> tuple[tuple[Field, ...], tuple[Field, ...]]:
    """Separates plain fields from groups."""
    return tuple(each for each in fields if each.body is None), tuple(each for each in fields if each.body is not None)


def _default(text: str, type_name: str) -> Text | Word:
    """A descriptor stores a bytes default with C escapes."""
    if type_name == "bytes":
        return Text(Tokens(f'"{text}"').string("the default"))
    return Text(text) if type_name == "string" else Word(text)
