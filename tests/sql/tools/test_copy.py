"""COPY in both directions, compared with PostgreSQL."""

import random
import subprocess
import uuid

import psycopg
import pytest

from odradek.sql.language.syntax.tokens import StatementText
from odradek.sql.serving.postgres.commands import classify
from odradek.sql.serving.postgres.wire.copy_formats import BINARY_HEADER, BINARY_TRAILER, BinaryReader, CopyWriter, LineReader
from tests.sampling import random_seed
from tests.sql.tools.conftest import SAMPLES

OPTIONS = ("", "CSV HEADER", "BINARY", "(FORMAT csv, DELIMITER ';', NULL 'NA', QUOTE '''', ESCAPE '\\')", "DELIMITER AS '|' NULL AS 'NA'")


def psql(uri, *commands):
    done = subprocess.run(["psql", "-XAt", uri, *(f"-c{one}" for one in commands)], capture_output=True, text=True, check=False)
    return done.stdout, done.stderr


@pytest.mark.parametrize("options", OPTIONS)
def test_psql_copies_between_the_servers(ours, postgres, tmp_path, options):
    name, file = f"copied_{uuid.uuid4().hex}", tmp_path / "rows"
    create = SAMPLES.partition(";")[0].replace("samples", name)
    for source, target in ((postgres, ours), (ours, postgres)):
        assert psql(source, "SET TIME ZONE 'Europe/Berlin'", rf"\copy public.samples TO '{file}' {options}") == ("SET\nCOPY 3\n", "")
        assert psql(target, create, rf"\copy {name} FROM '{file}' {options}") == ("CREATE TABLE\nCOPY 3\n", "")
        assert psql(target, f"SELECT * FROM {name} ORDER BY id") == psql(postgres, "SELECT * FROM samples ORDER BY id")


@pytest.mark.parametrize("options", OPTIONS)
def test_generated_text_is_written_and_read_as_by_postgres(postgres, options):
    draw, pieces = random.Random(random_seed()), [*"a,;|'\"\\\n\r\t\b ü", "\\.", "\\N", "NA"]
    rows = [[None if draw.random() < 0.1 else "".join(draw.choices(pieces, k=draw.randrange(4))) for _ in "ab"] for _ in range(2000)]
    query = f"COPY (SELECT * FROM unnest(%s::text[], %s::text[]) t(a, b)) TO STDOUT {options}"
    with psycopg.connect(postgres) as connection, connection.cursor().copy(query, list(map(list, zip(*rows, strict=True)))) as copy:
        data = b"".join(copy)
    parsed = classify(StatementText(f"COPY t FROM STDIN {options}"), "standard").options
    fields = [[None if one is None else one.encode() for one in row] for row in rows]
    written = b"".join(map(CopyWriter(parsed).row, [[b"a", b"b"]] * parsed.has_header + fields))
    reader = BinaryReader() if parsed.is_binary else LineReader(parsed)

    assert (BINARY_HEADER + written + BINARY_TRAILER if parsed.is_binary else written) == data
    # The text format cannot distinguish a value from an equal NULL text, in PostgreSQL either.
    fields = [[None if parsed.format == "text" and one == parsed.null == b"NA" else one for one in row] for row in fields]
    assert [row for at in range(0, len(data), 7) for row in reader.rows(data[at : at + 7], is_last=at + 7 >= len(data))] == fields


@pytest.mark.parametrize("database", ["standard", "other"])
def test_failed_copy_writes_nothing_and_names_the_line(ours, tmp_path, database):
    uri, file, name = ours.replace("standard", database), tmp_path / "rows", f"failing_{database}"
    psql(uri, f"CREATE TABLE {name} (n int, note text)")
    for last in ("x,a", "1", '1,"open', "1,a\rb"):
        file.write_text(f"1,{'a' * 100}\n" * 2000 + last)
        output, errors = psql(uri, rf"\copy {name} FROM '{file}' CSV", f"SELECT count(*) FROM {name}")

        assert output == "0\n"
        assert "COPY failed at line 2001 and wrote no rows" in errors


def test_abandoned_copy_writes_nothing(ours):
    with psycopg.connect(ours, autocommit=True) as connection:
        connection.execute("CREATE TABLE abandoned (n int)")
        with pytest.raises(KeyError), connection.cursor().copy("COPY abandoned FROM STDIN") as copy:  # noqa: PT012
            copy.write("1\n" * 40_000)
            raise KeyError

        assert connection.execute("SELECT count(*) FROM abandoned").fetchall() == [(0,)]


def test_psql_describes_a_primary_key(same):
    output = same(lambda uri: psql(uri, r"\t off", r"\d stock"))[0]

    assert '"stock_pkey" PRIMARY KEY, btree (shop, item)' in output
