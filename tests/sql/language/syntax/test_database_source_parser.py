"""The grammar of CREATE SOURCE, and the URLs that people paste into it."""

import pytest

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import KSQLDB, Dialect
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.secrets import masked

DIALECTS = (KSQLDB, Dialect(is_standard=True))


def source(url, clauses="", dialect=KSQLDB):
    return parse_statement(f"CREATE SOURCE shop FROM '{url}' {clauses}", dialect=dialect)


@pytest.mark.parametrize(
    ("written", "url", "password"),
    [
        ("postgres://app:p%40ss%2F+@db/shop", "postgresql://app@db:5432/shop", "p@ss/+"),
        ("postgresql://app:p@ss@db:6543/shop?sslmode=require", "postgresql://app@db:6543/shop?sslmode=require", "p@ss"),
        ("postgresql+asyncpg://app@[::1]/my%20shop?ssl=require", "postgresql://app@[::1]:5432/my%20shop?sslmode=require", None),
        ("jdbc:postgresql://db/shop?user=app&password=x&ssl=true", "postgresql://app@db:5432/shop?sslmode=verify-full", "x"),
        ("postgresql://app@/shop?host=/run/postgresql", "postgresql://app@%2Frun%2Fpostgresql:5432/shop", None),
        (
            "postgresql://a@b/c?channel_binding=require&sslrootcert=system",
            "postgresql://a@b:5432/c?sslmode=verify-full&channel_binding=require",
            None,
        ),
        (
            "postgresql://a@b/c?schema=app&connection_limit=5&connect_timeout=9",
            "postgresql://a@b:5432/c?connect_timeout=9&schema=app",
            None,
        ),
        ("mysql://a@b/c?sslaccept=strict&sslcert=/ca", "mysql://a@b:3306/c?sslmode=verify-full&sslrootcert=/ca", None),
        ("host=b user=a dbname=c password=x options=''-c a=b''", "postgresql://a@b:5432/c?options=-c%20a%3Db", "x"),
        ("postgresql://a@b:1,[::1],d:3/c", "postgresql://a@b:1,[::1]:5432,d:3/c", None),
        ("host=b,d port=7 user=a dbname=c sslpassword=x sslcrl=/l", "postgresql://a@b:7,d:7/c?sslcrl=/l", None),
        ("hostaddr=127.0.0.2 user=a dbname=c", "postgresql://a@127.0.0.2:5432/c?hostaddr=127.0.0.2", None),
        ("jdbc:postgresql://b/c?user=a&password=x+y&options=-c+a%3D%2B1", "postgresql://a@b:5432/c?options=-c%20a%3D%2B1", "x+y"),
        ("mysql+pymysql://app:x@db/shop?charset=utf8mb4", "mysql://app@db:3306/shop", "x"),
        ("mariadb://app:@db/shop?ssl-mode=VERIFY_IDENTITY&ssl_ca=/a", "mysql://app@db:3306/shop?sslmode=verify-full&sslrootcert=/a", ""),
    ],
)
def test_url_is_read_and_stored_without_its_password(written, url, password):
    statement = source(written)
    assert (str(statement.url), statement.password) == (url, password)
    for dialect in DIALECTS:
        stored = parse_statement(format_statement(statement), dialect=dialect)
        assert (stored, stored.password) == (statement, None)


@pytest.mark.parametrize(
    ("url", "clauses", "message"),
    [
        ("postgresql://app:s3cret@db/shop?passfile=/a", "", r"unknown option \(passfile\)"),
        ("postgresql://app@db/shop?password=a&s3cret=1", "", "unknown option"),
        ("postgresql://app:a/s3cret@db/shop", "", "Percent-encode"),
        ("postgresql://app:a#s3cret@db/shop", "", "Percent-encode"),
        ("postgresql://app:s3cret/shop", "", "no user"),
        ("mysql://app:s3cret@a,b/shop", "", "several"),
        ("postgresql://app:s3cret@a,/shop", "", "each of its hosts"),
        ("postgresql://app@db/shop?sslpassword=a&s3cret=1", "", "unknown option"),
        ("postgresql://app@db/shop?sslpassword=s3cret", "WITH (SSL_PASSWORD = 's3cret')", "twice"),
        ("postgresql://app:s3cret@db:99999/shop", "", "port"),
        ("postgresql://app:s3cret@db/shop?sslmode=maybe", "", "sslmode"),
        ("postgresql://app:s3cret@db/shop", "WITH (PASSWORD = 's3cret')", "twice"),
        ("postgresql://app@db/shop", "WITH (PASSWORD = s3cret)", "single quotes"),
        ("postgresql://app:s3cret@db/shop", "FOR TABLES ()", "name of a table"),
        ("sqlite:///s3cret", "", "not one of"),
    ],
)
def test_error_does_not_quote_the_password(url, clauses, message):
    with pytest.raises(SqlError, match=message) as raised:
        source(url, clauses)
    assert "s3cret" not in str(raised.value) + masked(f"CREATE SOURCE shop FROM '{url}' {clauses}")


@pytest.mark.parametrize("dialect", DIALECTS)
def test_scope_is_stored(dialect):
    clauses = (
        'FOR SCHEMAS (app, "B") USING PUBLICATION P EXCLUDE COLUMNS (hash, "User".token) PUBLISH COLUMNS (t.n) TEXT COLUMNS ("B".t.at)'
    )
    statement = source("postgresql://a@b/c?schema=app", clauses, dialect)
    assert statement.scope == (("B", "app"), (("app", "User", "token"), ("hash",)), (("B", "t", "at"),), "p", (("app", "t", "n"),))
    assert parse_statement(format_statement(statement)) == statement


def test_reference_to_a_secret_is_stored():
    for statement in (source("mysql://app:${env:DB}@db/shop"), source("mysql://app@db/shop", "WITH (password = '${env:DB}')")):
        assert parse_statement(format_statement(statement)).password == "${env:DB}"


@pytest.mark.parametrize("dialect", DIALECTS)
def test_tables_have_the_case_of_their_database(dialect):
    tables = 'FOR TABLES (Orders, Sales."Items", order)'
    assert source("postgresql://a@b/c", tables, dialect).tables == (("public", "order"), ("public", "orders"), ("sales", "Items"))
    assert source("mysql://a@b/c", tables, dialect).tables == (("Sales", "Items"), ("c", "Orders"), ("c", "order"))


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("CREATE SOURCE STREAM s (a INT) WITH (KAFKA_TOPIC = 'a')", s.CreateSource),
        ("CREATE SOURCE TABLE IF NOT EXISTS t (a INT) WITH (KAFKA_TOPIC = 'a')", s.CreateSource),
        ("CREATE SOURCE CONNECTOR c WITH ('a' = 'b')", s.CreateConnector),
        ("CREATE SOURCE stream FROM 'mysql://a@b/c'", s.CreateDatabaseSource),
    ],
)
def test_ksqldb_statements_with_the_same_words_remain(text, kind):
    assert isinstance(parse_statement(text), kind)


def test_a_stream_can_still_be_named_source():
    assert parse_statement("DESCRIBE source EXTENDED") == s.Describe("SOURCE", "SOURCE", True)
    for text in ("CREATE STREAM source AS SELECT * FROM a;", "SELECT source FROM a WHERE url = 'mysql://x';"):
        assert masked(text) == text


@pytest.mark.parametrize(
    "tables",
    [
        "(shop.a JOIN shop.b ON ({a}.id = {b}.id))",
        "((shop.c JOIN shop.a ON true) LEFT JOIN shop.b ON (({a}.id = {b}.id)))",
    ],
)
def test_a_column_can_have_the_schema_of_a_table_in_a_parenthesized_join(tables):
    """MySQL prints the definition of a view in this form."""
    query = "SELECT {a}.id, {b}.* FROM " + tables
    qualified = parse_statement(query.format(a="shop.a", b="shop.b"), dialect=DIALECTS[1])
    assert format_statement(qualified) == format_statement(parse_statement(query.format(a="a", b="b"), dialect=DIALECTS[1]))
