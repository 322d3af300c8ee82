"""A null in a field with a default: a change event keeps it, and any other replacement is configured or logged."""

import json

import pytest

from odradek.connect.connectors.elasticsearch.mapping import mapping_of
from odradek.connect.converters.choice import converter_for
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema, struct_of
from odradek.connect.transforms.chain import transformation_of

SETTING = "replace.null.with.default"
FIELDS = {"v": Schema(type="int32", is_optional=True, default=9)}


def converter(config):
    return converter_for("value", {f"value.converter.{name}": text for name, text in config.items()}, {})


def read(schema, config):
    return converter(config).read("t", converter({SETTING: "false"}).write("t", {"v": None}, schema, []), ())[0]["v"]


def write(schema, config):
    return json.loads(converter(config | {"schemas.enable": "false"}).write("t", {"v": None}, schema, []))["v"]


def extract(schema, config):
    return (
        transformation_of("ExtractField$Value", config | {"field": "v"}, "")
        .apply(ConnectRecord("t", {"v": None}, value_schema=schema))
        .value
    )


def replace(schema, config):
    return transformation_of("ReplaceField$Value", config, "").apply(ConnectRecord("t", {"v": None}, value_schema=schema)).value["v"]


@pytest.mark.parametrize("step", [read, write, extract, replace])
@pytest.mark.parametrize(
    ("name", "config", "expected", "warnings"),
    [("Value", {}, None, 0), ("Value", {SETTING: "true"}, 9, 0), ("Order", {}, 9, 1), ("Order", {SETTING: "false"}, None, 0)],
)
def test_a_null_is_never_replaced_silently(step, name, config, expected, warnings, caplog):
    schema = struct_of(FIELDS, name=f"{step.__name__}.{name}")
    assert ([step(schema, config), step(schema, config)], caplog.text.count("a null was replaced")) == ([expected] * 2, warnings)


def test_a_search_index_does_not_treat_a_null_column_as_its_default():
    assert mapping_of(struct_of(FIELDS, name="db.t.Value"), has_compact_maps=True) == {"properties": {"v": {"type": "integer"}}}
