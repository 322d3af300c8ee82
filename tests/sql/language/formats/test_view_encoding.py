"""The records of a view with the standard encoding, as its own readers and those of other engines see them."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import pytest

from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS, Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import ENCODING, PRECISIONS, FormatSpec
from odradek.sql.language.functions.standard.infinite_dates import DAYS_BY_TEXT
from odradek.sql.language.functions.standard.timestamps import INFINITY
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types.schema import Column

MICROS = 1_772_600_767_123_456
THIRD = Decimal("0.66666666666666666667")
# The name, the type, a value, and its JSON.
FIELDS = [
    ("due", "DATE", 20_516, "2026-03-04"),
    ("Placed At", "TIMESTAMP_TZ", MICROS, "2026-03-04T05:06:07.123456Z"),
    ("local", "TIMESTAMP_US", MICROS - 123_456, "2026-03-04T05:06:07"),
    ("coarse", "TIMESTAMP", MICROS // 1000, "2026-03-04T05:06:07.123000"),
    ("opens", "TIME_US", 500_000, "00:00:00.500000"),
    ("closes", "TIME", 86_399_999, "23:59:59.999000"),
    ("total", "DECIMAL(74, 2)", Decimal("10.25"), Decimal("10.25")),
    ("mean", "DECFLOAT", THIRD, THIRD),
    ("document", "JSONB", "null", "null"),
    ("lines", "ARRAY<STRUCT<day DATE, `unitPrice` DECFLOAT>>", [{"DAY": 0, "unitPrice": THIRD}, None],
     [{"day": "1970-01-01", "unitPrice": THIRD}, None]),
    ("days", "MAP<STRING, DATE>", {"Key": -1}, {"Key": "1969-12-31"}),
]  # fmt: skip


def codec(name, fields, used=None, precisions=None):
    registry = MemoryRegistry()
    formats = Formats(registry)
    columns = [Column(f"COLUMN_{index}", parse_type(text), label=label) for index, (label, text, *_) in enumerate(fields)]
    spec = FormatSpec(name, {ENCODING: "standard", QUOTES_DOCUMENTS: "true", PRECISIONS: json.dumps(precisions or {})})
    formats.validate(spec, columns, False)
    return formats.reader(spec, columns, "t", False, used), formats.writer(spec, columns, "t", False), registry


def fields_for(name):
    return [(label.replace(" ", "") if name == "AVRO" else label, *rest) for label, *rest in FIELDS]


@pytest.mark.parametrize("name", ["JSON", "JSON_SR", "AVRO"])
def test_rows_survive_a_round_trip(name):
    read, write, _ = codec(name, fields_for(name))
    row = tuple(value for _, _, value, _ in FIELDS)
    nulls = (None,) * len(row)
    assert [read(write(written)) for written in (row, row, nulls)] == [row, row, nulls]


def test_json_has_the_shown_names_and_iso_times():
    read, write, _ = codec("JSON", FIELDS, used={"COLUMN_0"})
    data = write([value for _, _, value, _ in FIELDS])
    assert json.loads(data, parse_float=Decimal) == {label: expected for label, _, _, expected in FIELDS}
    assert read(data)[0] == 20_516


@pytest.mark.parametrize(
    ("type_text", "value", "text"),
    [
        ("DATE", DAYS_BY_TEXT["-infinity"], "-infinity"),
        ("DATE", 3_000_000, "+10183-09-21"),
        ("DATE", DAYS_BY_TEXT["0001-03-01 BC"], "0000-03-01"),
        ("TIMESTAMP_TZ", INFINITY, "infinity"),
        ("TIMESTAMP_US", -1, "1969-12-31T23:59:59.999999"),
        ("TIMESTAMP", -1, "1969-12-31T23:59:59.999000"),
    ],
)
def test_times_at_their_limits(type_text, value, text):
    read, write, _ = codec("JSON", [("at", type_text)])
    assert (json.loads(write([value])), read(write([value]))) == ({"at": text}, (value,))


def test_avro_has_decimals_that_other_engines_hold():
    _, write, registry = codec("AVRO", fields_for("AVRO"), precisions={"COLUMN_6": 12})
    data = write([value for _, _, value, _ in FIELDS])
    schema = json.loads(registry.latest("t-value").schema.text)
    record = fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)
    types = {field["name"]: field["type"][1] for field in schema["fields"]}
    assert [(types[name]["precision"], types[name]["scale"]) for name in ("total", "mean")] == [(12, 2), (38, 18)]
    assert list(record)[-3:] == ["days", "mean__exact", "lines__exact"]
    assert (record["mean"], record["mean__exact"]) == (Decimal("0.666666666666666667"), str(THIRD))
    assert (record["due"], record["PlacedAt"]) == (date(2026, 3, 4), datetime(2026, 3, 4, 5, 6, 7, 123_456, UTC))
    assert record["lines"][0] == {"day": date(1970, 1, 1), "unitPrice": record["mean"]}


@pytest.mark.parametrize(("type_text", "value"), [("DECFLOAT", Decimal(10**20)), ("DECIMAL(64, 2)", Decimal("1000.00"))])
def test_decimal_that_avro_cannot_hold_is_an_error(type_text, value):
    _, write, _ = codec("AVRO", [("amount", type_text)], precisions={"COLUMN_0": 5})
    with pytest.raises(FormatError, match="does not fit"):
        write([value])


@pytest.mark.parametrize("fields", [[("total", "INT"), ("Total", "INT")], [("mean", "DECFLOAT"), ("mean__exact", "STRING")]])
def test_fields_need_different_names(fields):
    with pytest.raises(SqlError, match="Two fields of its records"):
        codec("AVRO", fields)
