"""The grammar of the statements for sinks, and what is stored of them."""

import pytest

from odradek.changes.database_identity import may_be_same_database, may_have_name
from odradek.changes.database_url import parse_url
from odradek.sql.language.dialect import KSQLDB, Dialect
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.ddl.sink_options import stored_sink, target_of

DIALECTS = (KSQLDB, Dialect(is_standard=True))


@pytest.mark.parametrize("dialect", DIALECTS)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("CREATE SINK CONNECTOR c WITH (a = 1)", s.CreateConnector),
        ("CREATE SINK CONNECTOR IF NOT EXISTS c WITH (a = 1)", s.CreateConnector),
        ("CREATE SINK connector FROM source INTO 'x'", s.CreateSink),
        ("CREATE SINK sink FROM SOURCE sink INTO 'x'", s.CreateSink),
        ("CREATE STREAM sink (sinks INT) WITH (KAFKA_TOPIC = 't')", s.CreateSource),
        ("SHOW SINK CONNECTORS", s.Show("CONNECTORS", scope="SINK")),
        ("SHOW SINKS EXTENDED", s.Show("SINKS", extended=True)),
        ("DESCRIBE sink", s.Describe("SOURCE", "SINK")),
        ("DESCRIBE sink EXTENDED", s.Describe("SOURCE", "SINK", extended=True)),
        ("DESCRIBE SINK sink", s.Describe("SINK", "SINK")),
        ("PAUSE SINK", s.ControlQuery("PAUSE", "SINK")),
        ("RESUME SINK sink", s.ControlSink("RESUME", "SINK")),
        ("DROP SINK IF EXISTS a FORCE", s.DropSink("A", if_exists=True, force=True)),
        ("ALTER SINK a OWNER TO shop", s.TransferOwner("sink", "A", "shop")),
    ],
)
def test_sink_stays_usable_as_a_name(text, expected, dialect):
    statement = parse_statement(text, dialect=dialect)
    assert expected in (statement, type(statement))


@pytest.mark.parametrize(
    ("target", "stored", "setting", "value"),
    [
        ("'postgres://app:p%40ss@db/copy'", "'postgresql://app@db:5432/copy'", "connection.password", "p@ss"),
        (
            "'postgresql://a@[::1]/my%20db?channel_binding=require'",
            "'postgresql://a@[::1]:5432/my%20db?channel_binding=require'",
            "connection.url",
            "jdbc:postgresql://[::1]:5432/my%20db?channel_binding=require",
        ),
        ("'mariadb://a@b/c' WITH (PASSWORD = 'it''s')", "'mysql://a@b:3306/c'", "connection.password", "it's"),
        ("'redis://:${env:PW}@cache'", "'redis://cache' WITH (PASSWORD='${env:PW}')", "redis.password", "${env:PW}"),
        ("'opensearch://s' WITH (TOKEN = 'k', TAKE_OVER = TRUE)", "'opensearch://s' WITH (TAKE_OVER='true')", "connection.api.key", "k"),
        ("'https://h/?token=k' WITH (CHECK_ONLY = TRUE)", "'https://h/...'", "http.url", "https://h/?token=k"),
        ("'redis://c' WITH (TABLE_NAME = 'a''; DROP')", "'redis://c' WITH (TABLE_NAME='a''; DROP')", "redis.hosts", "c:6379"),
    ],
)
def test_stored_statement_has_no_secret_and_parses_again(target, stored, setting, value):
    statement = parse_statement(f'CREATE SINK a FROM shop."Order ""x""" INTO {target}', dialect=DIALECTS[1])
    text = format_statement(stored_sink(statement))
    assert text == f'CREATE SINK A FROM SHOP.`Order "x"` INTO {stored};'
    assert target_of(statement).config[setting] == value
    for dialect in DIALECTS:
        assert stored_sink(parse_statement(text, dialect=dialect)) == stored_sink(statement)


def test_database_is_recognized_when_a_part_of_its_identity_is_unknown():
    known = "postgresql 7001 16384 my shop"
    others = ["postgresql 7001 16384 renamed", "postgresql ? 16384 my shop", "postgresql 7002 16384 my shop", "postgresql 7001 5 b", ""]
    assert [may_be_same_database(known, other) for other in others] == [True, True, False, False, False]
    urls = ["postgresql://a@b/my%20shop", "postgresql://a@b/other", "mysql://a@b/my%20shop"]
    assert [may_have_name(known, parse_url(url)) for url in urls] == [True, False, False]
