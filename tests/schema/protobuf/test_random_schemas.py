"""What holds for every Protobuf schema."""

from __future__ import annotations

import base64

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st

from odradek.schema.protobuf import parse
from odradek.schema.protobuf.elements import File
from odradek.schema.protobuf.parsing import parse_file
from odradek.schema.protobuf.printing import print_file
from tests.schema.protobuf.random_schemas import files, small_messages


@settings(max_examples=30)
@given(files(with_extensions=True))
def test_text_says_the_whole_schema(file: File) -> None:
    text = print_file(file)

    assert parse_file(text) == file
    assert parse(text, {}).canonical_text == text


@settings(max_examples=30)
@given(files(with_extensions=False))
def test_schema_is_the_same_when_it_has_been_a_descriptor(file: File) -> None:
    schema = parse(print_file(file), {})
    again = parse(schema.formatted("serialized"), {})

    assert again.normalized().canonical_text == schema.normalized().canonical_text
    assert again.formatted("serialized") == schema.formatted("serialized")


@settings(max_examples=30)
@given(files(with_extensions=True))
def test_normalized_schema_stays_when_it_is_normalized_again(file: File) -> None:
    schema = parse(print_file(file), {})
    normalized = schema.normalized()

    assert parse(normalized.canonical_text, {}).normalized().canonical_text == normalized.canonical_text
    assert schema.differences_from(normalized) == []
    assert normalized.differences_from(schema) == []


def _record_class(schema: str) -> type[Message]:
    pool = DescriptorPool()
    pool.Add(FileDescriptorProto.FromString(base64.b64decode(parse(schema, {}).formatted("serialized"))))
    record_class: type[Message] = GetMessageClass(pool.FindMessageTypeByName("Record"))
    return record_class


def _set(record: Message, name: str) -> None:
    """Give a field a value that is not the default of its type."""
    field = record.DESCRIPTOR.fields_by_name[name]
    message = field.message_type
    if message is not None and message.GetOptions().map_entry:
        getattr(record, field.name)["key"] = 1
    elif message is not None:
        (getattr(record, field.name).add() if field.is_repeated else getattr(record, field.name)).text = "é"
    else:
        value = {FieldDescriptor.TYPE_STRING: "é", FieldDescriptor.TYPE_BYTES: b"b"}.get(field.type, 1)
        if field.is_repeated:
            getattr(record, field.name).append(value)
        else:
            setattr(record, field.name, value)


# Most random pairs are incompatible.
@settings(max_examples=60, suppress_health_check=[HealthCheck.filter_too_much, HealthCheck.too_slow])
@given(small_messages(), small_messages(), st.data())
def test_compatible_schema_reads_every_field_that_it_has(old_text: str, new_text: str, data: st.DataObject) -> None:
    assume(not parse(new_text, {}).differences_from(parse(old_text, {})))
    written, read = _record_class(old_text)(), _record_class(new_text)()
    for name in data.draw(st.permutations([field.name for field in written.DESCRIPTOR.fields])):
        _set(written, name)

    read.ParseFromString(written.SerializeToString())

    known = set(read.DESCRIPTOR.fields_by_number)
    assert {field.number for field, _ in read.ListFields()} == {field.number for field, _ in written.ListFields()} & known
