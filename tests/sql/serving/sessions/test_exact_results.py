"""In the standard dialect, a number keeps its value, and a result that would be wrong is an error."""

import json
import re
from decimal import Decimal

import psycopg
import pytest

from odradek.sql import connect
from odradek.sql.engines.adhoc import topics
from odradek.sql.engines.views.reader import COLUMN_RECORDS_MIN
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import TIME_US
from odradek.sql.runtime.ddl import commands
from odradek.sql.serving.postgres.portal import values_encoder
from odradek.sql.serving.postgres.wire.messages import PostgresError
from odradek.sql.serving.reads import running
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server
from tests.support.polling import eventually

LONG = "1.234567890123456789"


@pytest.fixture
def postgres(server):
    with psycopg.connect(f"host=127.0.0.1 port={server.postgres_port} dbname=standard", autocommit=True) as connection:
        yield connection


def with_n(text):
    return b'{"n": %s, "inner": {"n": [%s]}}' % (text.encode(), text.encode())


@pytest.mark.parametrize("long", [LONG, "9007199254740993", "1" + "0" * 39 + "1", "1e-400"])
@pytest.mark.parametrize("is_sampled", [True, False])
def test_long_number_makes_its_column_a_numeric(platform, monkeypatch, long, is_sampled):
    monkeypatch.setattr(topics, "SAMPLE_RECORDS", 100 if is_sampled else 2)
    texts = ["0.5", "0.1", long, "0.25", "2.5"]
    platform.send(*map(with_n, texts))

    for column in ("n", '"inner".n[1]'):
        assert platform.read(f'SELECT {column} FROM "{platform.topic}" ORDER BY rowoffset') == [(Decimal(text),) for text in texts]


@pytest.mark.parametrize(
    ("relation", "value_format", "value"),
    [
        ("STREAM doubles (n float8)", "JSON", b'{"n": 1e400}'),
        ("STREAM doubles (n float8)", "JSON", b'{"n": "-1e400"}'),
        ("STREAM doubles (n float8)", "JSON", b'{"n": 1e-400}'),
        ("STREAM doubles (n real)", "JSON", b'{"n": "-1E-400"}'),
        ("STREAM doubles (n float8[])", "JSON", b'{"n": [1, 0.%s1]}' % (b"0" * 400)),
        ("STREAM doubles (n float8)", "DELIMITED", b"1e-400"),
        ("STREAM doubles (n float8)", "DELIMITED", b"1e400"),
        ("TABLE doubles (k text PRIMARY KEY, n float8)", "JSON", b'{"n": 1e-400}'),
    ],
    ids=range(8),
)
def test_declared_double_rejects_a_number_beyond_its_range(platform, postgres, relation, value_format, value):
    platform.send(value, key=b"k")
    platform.sql.execute(f"CREATE {relation} WITH (KAFKA_TOPIC = '{platform.topic}', VALUE_FORMAT = '{value_format}')")

    with pytest.raises(psycopg.errors.NumericValueOutOfRange, match="out of range for DOUBLE"):
        postgres.execute("SELECT n FROM doubles")


def test_every_reader_rejects_an_underflow_and_reads_zeros(platform, postgres, server):
    good = b'{"n": 0e-400, "tiny": 5e-324, "id": "0000001e-4001-4000-8000-000000000000", "note": "1e-400", "unused": 1e-400}'
    platform.send(*[good] * COLUMN_RECORDS_MIN, b'{"n": 1e-400}')
    columns = "n float8, tiny float8, id text, note text"
    platform.sql.execute(f"CREATE STREAM doubles ({columns}) WITH (KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON')")
    query = "SELECT count(n) AS n, max(tiny) AS tiny, max(id) AS id, max(length(note)) AS note FROM doubles"
    platform.create_view("total", query)
    platform.sql.execute(f"CREATE STREAM copied WITH (KAFKA_TOPIC = '{platform.topic}-copied') AS SELECT n FROM doubles")
    with connect(server.url, dialect="ksqldb") as ksqldb:
        assert list(ksqldb.execute("SELECT count(n) FROM doubles")) == [(COLUMN_RECORDS_MIN + 1,)]

    eventually(lambda: "SKIP UNREADABLE" in platform.read("SELECT count(n) FROM copied"), True)
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        list(postgres.cursor().stream(f"SELECT n FROM doubles EMIT CHANGES LIMIT {COLUMN_RECORDS_MIN + 1}"))
    assert "out of range" in platform.read(query)
    assert platform.accept(platform.view("total")) == f"PARTITION 0 OFFSET {COLUMN_RECORDS_MIN}"

    expected = [(COLUMN_RECORDS_MIN, 5e-324, "0000001e-4001-4000-8000-000000000000", 6)]
    eventually(lambda: (platform.read(query), platform.view("total")), (expected, expected))


def test_view_that_was_stored_without_the_range_check_still_reads_zero(platform, monkeypatch):
    platform.sql.execute(f"CREATE STREAM doubles (n float8) WITH (KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON')")
    with monkeypatch.context() as earlier:
        earlier.setattr(commands, "has_doubles_as_text", lambda *_: False)
        platform.create_view("total", "SELECT sum(n) AS n FROM doubles")
    platform.send(b'{"n": 1e-400}')
    assert platform.view("total") == [(0.0,)]


@pytest.mark.parametrize("cast", ["'1e-400'::float8", "'1e-50'::real", "1e-400::float8", "1e-50::float8::real", "t::float8", "t::real"])
def test_cast_rejects_an_underflow(postgres, cast):
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        postgres.execute(f"SELECT {cast} FROM (VALUES ('1e-400')) AS texts (t)")


def test_times_with_and_without_an_offset_need_a_declaration(platform):
    platform.send(b'{"at": "2026-01-01T10:00:00+02:00"}', b'{"at": "2026-01-01T10:00:00"}')
    assert "with and without an offset" in platform.read(f'SELECT at FROM "{platform.topic}"')

    platform.sql.execute(f"CREATE STREAM times (at timestamptz) WITH (KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON')")

    assert platform.read("SELECT extract(hour FROM at)::int FROM times") == [(8,), (10,)]


def test_star_fails_on_values_that_need_a_missing_registry(platform):
    platform.send(b"\0\0\0\0\7\2")

    assert "no schema registry is configured" in platform.read(f'SELECT * FROM "{platform.topic}"')
    assert platform.read(f'SELECT rowoffset FROM "{platform.topic}"') == [(0,)]


def test_doubles_stay_doubles(platform):
    platform.send(*map(with_n, ["0.12345678901234566", "0.10000000000000001", "1e300", str(2**60)]))
    assert platform.read(f'SELECT n FROM "{platform.topic}" ORDER BY rowoffset') == [(0.12345678901234566,), (0.1,), (1e300,), (2.0**60,)]


def test_long_number_keeps_its_digits_as_text(platform):
    platform.send(b'{"n": "a"}', with_n(LONG))
    assert platform.read(f'SELECT n FROM "{platform.topic}" ORDER BY rowoffset') == [("a",), (LONG,)]


@pytest.mark.parametrize("count", [1, 2 * COLUMN_RECORDS_MIN])
def test_view_fails_on_a_long_number_until_it_is_replaced(platform, count):
    total = f'SELECT sum(n) AS n FROM "{platform.topic}"'
    platform.send(with_n("0.5"))
    platform.create_view("total", total)
    platform.sql.execute("PAUSE total")
    platform.send(*[with_n("0.5")] * count, with_n(LONG))
    platform.sql.execute("RESUME total")

    error = platform.view("total")
    assert re.search("would round the number.*CREATE OR REPLACE", error), error

    platform.sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW total AS {total}")
    assert platform.view("total") == [(Decimal(LONG) + Decimal("0.5") * (count + 1),)]


def test_inferred_numbers_in_quotes_need_a_cast(platform):
    platform.send(*(json.dumps({"n": text}).encode() for text in ("9", "100", "25")))
    source = f'"{platform.topic}"'
    platform.sql.execute(f"CREATE STREAM declared (n text) WITH (KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON')")
    platform.create_view("wrong", f"SELECT max(n) AS n FROM {source}")
    platform.create_view("as_text", f"SELECT max(n::text) AS n FROM {source}")

    for query in ("SELECT max(n) FROM {}", "SELECT n FROM {} ORDER BY n", "SELECT max(m) FROM (SELECT n AS m FROM {}) s"):
        assert "would be wrong" in platform.read(query.format(source))
    assert "would be wrong" in platform.view("wrong")
    assert platform.read(f"SELECT max(CAST(n AS DOUBLE)) FROM {source}") == [(100,)]
    assert platform.read(f"SELECT max(n::text) FROM {source}") == platform.view("as_text") == [("9",)]
    assert platform.read(f"SELECT n FROM {source} WHERE n::text > '2' ORDER BY n::text") == [("25",), ("9",)]
    assert platform.read("SELECT max(n) FROM declared")[0] == ("9",)


def test_star_fails_if_a_field_appears_after_the_first_rows(platform, monkeypatch):
    monkeypatch.setattr(topics, "SAMPLE_RECORDS", 2)
    monkeypatch.setattr(running, "RESTARTS_MAX", 0)
    platform.send(b'{"n": 1}', b'{"n": 2, "late": 3}', b'{"n": 4}')

    assert "lacks the field 'late'" in platform.read(f'SELECT * FROM "{platform.topic}"')
    assert platform.read(f'SELECT n FROM "{platform.topic}"') == [(1,), (2,), (4,)]


def test_count_fails_if_it_is_an_estimate(platform):
    assert "would be wrong" in platform.read("SELECT count_distinct(n) FROM generate_series(1, 200000) n")


@pytest.mark.parametrize("is_binary", [False, True])
def test_time_outside_its_day_is_an_error(is_binary):
    encode = values_encoder([Column("T", TIME_US)], Dialect(True), [is_binary])

    assert encode((86_400_000_000,))
    for micros in (-5_400_000_000, 86_400_000_001):
        with pytest.raises(PostgresError, match="negative or after 24:00:00") as raised:
            encode((micros,))
        assert raised.value.code == "22008"


def test_copy_rejects_a_repeated_key(postgres):
    postgres.execute("CREATE TABLE people (id int PRIMARY KEY, name text)")

    with pytest.raises(psycopg.errors.UniqueViolation, match="line 3"), postgres.cursor().copy("COPY people FROM STDIN") as copy:
        copy.write("1\ta\n2\tb\n1\tc\n")

    for name in "ab":
        with postgres.cursor().copy("COPY people FROM STDIN") as copy:
            copy.write(f"1\t{name}\n")
    assert postgres.execute("SELECT * FROM people").fetchall() == [(1, "b")]


def test_table_without_a_key_gains_a_column(postgres):
    postgres.execute("CREATE TABLE people (id bigint)")
    postgres.execute("INSERT INTO people VALUES (1)")

    postgres.execute('ALTER TABLE "public"."people" ADD COLUMN "name" varchar, ADD COLUMN "bornAt" timestamp with time zone')

    postgres.execute("INSERT INTO people (id, name) VALUES (2, 'b')")
    result = postgres.execute("SELECT * FROM people ORDER BY id")
    assert (result.fetchall(), result.description[2].name) == ([(1, None, None), (2, "b", None)], "bornAt")


def test_processing_log_has_no_values(platform, server):
    secret = "4111-1111"
    platform.declare()
    platform.create_view("parsed", f"SELECT page::int + 987654 AS a, n FROM clicks WHERE page <> '{secret}x'")
    platform.sql.execute("CREATE STREAM copied AS SELECT page::int AS a, n FROM clicks")
    platform.send(json.dumps({"page": secret}).encode(), json.dumps({"n": secret}).encode())

    def entries():
        return platform.read(f'SELECT rowvalue FROM "{server.engine.services.processing_log.topic}"')

    eventually(lambda: len(entries()), 4)
    logged = " ".join(text for (text,) in entries())
    assert (secret in logged, "+ 987654" in logged) == (False, False)
    assert (logged.count(f"offset 1 of {platform.topic}-0: the value at $.N"), logged.count("CAST(PAGE AS")) == (2, 2)
    assert secret in platform.view("parsed")
