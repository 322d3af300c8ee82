"""`array_path` selects the records of a nested JSON array."""

import io
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.errors import InvalidInput
from odradek.toolkit.files import json_values
from odradek.toolkit.files.record_input import JSON, records_in

SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text('a"]},ü\n')
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("abr"), inner), max_leaves=6)


def read(text, path):
    return [record.value for record in records_in(io.BytesIO(text.encode()), "file", JSON, array_path=path)]


@given(st.lists(st.lists(VALUES, max_size=4), max_size=3), VALUES, st.sampled_from([None, 2]), st.sampled_from([1, 7, 1 << 20]))
def test_the_elements_equal_those_that_the_json_module_reads(pages, other, indent, chunk_bytes):
    text = "\n".join(json.dumps({"r": other, "data": {"a": other, "r": page, "b": other}, "z": other}, indent=indent) for page in pages)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_values, "_CHUNK_BYTES", chunk_bytes)
        assert list(map(json.loads, read(text, "data.r"))) == [element for page in pages for element in page]


def test_an_element_keeps_its_text():
    assert read('{"type": "FeatureCollection", "features": [{"x": 1.10}, {"x": 1e2}]}', "features") == [b'{"x": 1.10}', b'{"x": 1e2}']


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"items": []}', "no array r"),
        ('{"r": 1}', "no array r"),
        ("[1]", "no array r"),
        ('{"r": [1 2]}', "not valid JSON"),
        ('{"r": [1,]}', "not valid JSON"),
        ('{"r": [1]', "not valid JSON"),
        ('{"r" [1]}', "not valid JSON"),
        ("{r: [1]}", "not valid JSON"),
    ],
)
def test_a_missing_array_or_invalid_json_is_an_error(text, message):
    with pytest.raises(InvalidInput, match=message):
        read(text, "r")
