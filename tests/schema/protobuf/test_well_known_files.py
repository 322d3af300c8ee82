"""The files that may be imported without a reference, against those that libraries bring."""

from __future__ import annotations

from base64 import b64decode
from importlib import import_module
from importlib.metadata import version

import pytest
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto

from odradek.schema.protobuf import parse
from odradek.schema.protobuf.well_known_files import WELL_KNOWN_FILES

# Google's own package has these; the others come with packages that need not be installed.
BROUGHT_BY_PROTOBUF = sorted(path for path in WELL_KNOWN_FILES if path.startswith("google/protobuf/"))
NEWER_THAN_THE_LIBRARY = {(".FieldOptions.FeatureSupport", "removal_error", 5, 9, "")} if version("protobuf").startswith("6.") else set()


@pytest.mark.parametrize("path", WELL_KNOWN_FILES)
def test_well_known_file_needs_no_reference(path: str) -> None:
    assert parse(f'import "{path}"; message M {{}}', {}).name == "M"
    assert parse(WELL_KNOWN_FILES[path], {}).differences_from(parse(WELL_KNOWN_FILES[path], {})) == []


def _fields(messages: list[DescriptorProto], scope: str) -> set[tuple[str, str, int, int, str]]:
    """Where each field is, with name, number, type and the name of a message or enum."""
    own = {(f"{scope}.{each.name}", field.name, field.number, field.type, field.type_name) for each in messages for field in each.field}
    return own.union(*(_fields(list(each.nested_type), f"{scope}.{each.name}") for each in messages))


@pytest.mark.parametrize("path", BROUGHT_BY_PROTOBUF)
def test_well_known_file_says_what_that_of_the_library_says(path: str) -> None:
    """A newer library may have more."""
    theirs = FileDescriptorProto()
    import_module(path.removesuffix(".proto").replace("/", ".") + "_pb2").DESCRIPTOR.CopyToProto(theirs)
    ours = FileDescriptorProto.FromString(b64decode(parse(WELL_KNOWN_FILES[path], {}).formatted("serialized")))

    assert ours.package == theirs.package
    assert _fields(list(ours.message_type), "") - _fields(list(theirs.message_type), "") <= NEWER_THAN_THE_LIBRARY
    assert {each.name for each in ours.message_type} <= {each.name for each in theirs.message_type}
    assert len(ours.message_type) > 0
