"""The assertion scripts that specify the planner, and the runner of `odradek sql test`."""

import argparse
import re
from pathlib import Path

import pytest

from odradek.cli.sql import test as command
from odradek.sql.testing.engine import MemoryEngine
from odradek.sql.testing.scripts import run_file, run_test, split_tests

SCRIPTS = Path(__file__).parent / "scripts"
TEXTS = [path.read_text() for path in sorted(SCRIPTS.glob("*.sql"))]
STREAM = "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');\nINSERT INTO s VALUES ('a', 1);\n"


@pytest.mark.parametrize(("text", "test"), [pytest.param(text, test, id=test.name) for text in TEXTS for test in split_tests(text, "")])
def test_script(text, test):
    assert run_test(test, text, MemoryEngine(), SCRIPTS).failure is None


def test_the_examples_of_the_manual_run():
    page = (Path(__file__).parents[3] / "docs/reference/sql-language.md").read_text()
    text = "".join(re.findall(r"```sql\n(.*?)```", page, re.DOTALL))
    assert [run_test(test, text, MemoryEngine(), SCRIPTS).failure for test in split_tests(text, "")] == [None, None]


@pytest.mark.parametrize(
    ("script", "failure"),
    [
        (STREAM + "ASSERT VALUES s VALUES ('a', 2);", "actual:   K='a', N=1"),
        (STREAM + "ASSERT NULL VALUES s (k) KEY ('a');", "expected: K='a' (tombstone)"),
        (STREAM + "ASSERT VALUES s (n) VALUES (1); ASSERT VALUES s (n) VALUES (1);", "Expected another record"),
        (STREAM + "ASSERT STREAM s (k STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='s');", "Expected schema does not match"),
        (STREAM + "ASSERT STREAM s (k STRING KEY, n INT) WITH (VALUE_FORMAT='AVRO');", "Expected value format does not match"),
        ("--@expected.message: boom\n" + STREAM, "every statement succeeded"),
        ("--@expected.message: boom\n" + STREAM + "DROP STREAM t;", "but got: Stream T does not exist"),
        (STREAM + "INSERT INTO s SELECT * FROM s; RUN SCRIPT 'missing.sql';", "Could not read"),
        ("RUN SCRIPT 'one.sql';", "nested more than 16"),
        (STREAM + "DROP STREAM t;\n--@expected.message: does not exist\nDROP STREAM s;", "Stream T does not exist"),
        ("--@expected.error: KsqlException\n" + STREAM + "ASSERT VALUES s VALUES ('a', 2);", "actual:   K='a', N=1"),
        (STREAM + "--@expected.message: boom\n", "No statement follows"),
        (STREAM + "DROP STREAM s\n--@expected.message: boom\n;", "is inside a statement"),
        ("--@test: a\n--@expected.message: boom\n--@test: b\n" + STREAM, "every statement succeeded"),
        (
            STREAM + "ASSERT VALUES s (n) VALUES (1); DROP STREAM s DELETE TOPIC;" + STREAM + "INSERT INTO s VALUES ('a', 2);"
            "ASSERT VALUES s (n) VALUES (2);",
            "actual:   K='a', N=1",
        ),
        (
            STREAM + "CREATE STREAM o WITH (VALUE_FORMAT='PROTOBUF') AS SELECT k, ARRAY[n, NULL] AS m FROM s;"
            "INSERT INTO s VALUES ('a', 2);",
            "serializ",
        ),
        ("", "no tests were found"),
    ],
)
def test_a_failure_is_explained_and_sets_the_exit_status(tmp_path, capsys, script, failure):
    (tmp_path / "one.sql").write_text(script)
    assert command.run(argparse.Namespace(files=[tmp_path], functions=None, dialect="ksqldb")) == 1
    assert failure in capsys.readouterr().out


def test_a_script_can_include_another(tmp_path, capsys):
    (tmp_path / "setup.sql").write_text(STREAM)
    (tmp_path / "test.sql").write_text("--@test: included\nRUN SCRIPT 'setup.sql';\nASSERT VALUES s VALUES ('a', 1);")
    assert command.run(argparse.Namespace(files=[tmp_path / "test.sql"], functions=None, dialect="ksqldb")) == 0
    assert "1 passed, 0 failed" in capsys.readouterr().out


def test_an_expected_message_does_not_match_the_text_of_an_included_statement(tmp_path):
    (tmp_path / "setup.sql").write_text("DROP STREAM t; -- boom")
    (tmp_path / "test.sql").write_text("--@expected.message: boom\nRUN SCRIPT 'setup.sql';")
    assert command.run(argparse.Namespace(files=[tmp_path / "test.sql"], functions=None, dialect="ksqldb")) == 1


@pytest.mark.parametrize(
    ("statements", "failure"),
    [
        ("CREATE STREAM o AS SELECT * FROM s; ASSERT ROWS o VALUES ('a', 1);", None),
        ("SET 'auto.offset.reset' = 'latest'; CREATE STREAM o AS SELECT * FROM s; ASSERT VALUES o VALUES ('a', 1);", "Expected another"),
        ("CREATE STREAM o AS SELECT * FROM s; INSERT INTO o SELECT * FROM s;", "must state where it starts"),
    ],
)
def test_a_query_starts_where_it_would_on_a_server(tmp_path, statements, failure):
    (path := tmp_path / "test.sql").write_text(STREAM + statements)
    (outcome,) = run_file(path)

    assert outcome.failure is None if failure is None else failure in outcome.failure
