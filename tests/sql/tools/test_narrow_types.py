"""A table that PostgreSQL's CREATE TABLE has made stores and compares the values of narrow types as PostgreSQL does."""

import psycopg
import pytest

from tests.sql.tools.test_sessions import outcome

ID = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"
SCRIPTS = {
    "limits": [
        "CREATE TABLE limits (n smallint, name varchar(3), ns smallint[], names varchar(2)[])",
        "INSERT INTO limits VALUES (32767, 'abc  ', '{1,NULL}', '{ab}'), (NULL, 'äöü', NULL, NULL)",
        "INSERT INTO limits (n) VALUES (32768)",
        "INSERT INTO limits (name) VALUES ('ok'), ('abcd')",
        "INSERT INTO limits (ns) VALUES ('{-32769}')",
        "INSERT INTO limits (names) VALUES ('{abc}')",
        "ALTER TABLE limits ADD COLUMN code varchar(1)",
        "INSERT INTO limits (code) VALUES ('ab')",
        "SELECT * FROM limits ORDER BY n",
    ],
    "padding": [
        "CREATE TABLE padded (code char(4), flag char, loose bpchar)",
        "INSERT INTO padded VALUES ('ab', 'x', 'a '), ('ab   ', 'y ', 'a')",
        "INSERT INTO padded (code) VALUES ('abcde')",
        "INSERT INTO padded (flag) VALUES ('ab')",
        "SELECT code, flag, loose, length(code), code || '.' FROM padded WHERE code = 'ab' AND loose = 'a' ORDER BY flag",
        "SELECT count(DISTINCT code) FROM padded",
    ],
    "uuid": [
        "CREATE TABLE tokens (id uuid PRIMARY KEY, parent uuid)",
        f"INSERT INTO tokens VALUES ('{ID}', '{{{ID.replace('-', '')}}}')",
        "INSERT INTO tokens VALUES ('nonsense', NULL)",
        f"SELECT id::text, parent::text FROM tokens WHERE id = '{ID}' AND parent = id",
        f"SELECT count(*) FROM tokens WHERE id IN ('{ID.lower()}')",
    ],
    "rounding": [
        "CREATE TABLE rounded (k real PRIMARY KEY, at timestamp(0), tz timestamptz(3), clock time(1), span interval(0), rs real[])",
        "INSERT INTO rounded VALUES (0.123456789, '2024-01-01 10:00:00.5', '2024-01-01 10:00:00.12351+00', "
        "'01:02:03.26', '1.6 s', '{1.23456789}')",
        "SELECT * FROM rounded",
        "SELECT count(*) FROM rounded WHERE k = 0.123456789::real",
    ],
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_narrow_types_behave_as_in_postgresql(same, name):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            return [outcome(connection, statement) for statement in SCRIPTS[name]]

    same(work)


def test_copy_normalizes_and_limits_values(same):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            connection.execute("CREATE TABLE copied (id uuid, code char(2))")
            with connection.cursor().copy("COPY copied FROM STDIN") as copy:
                copy.write(f"{ID}\ta\n")
            with pytest.raises(psycopg.errors.StringDataRightTruncation), connection.cursor().copy("COPY copied FROM STDIN") as copy:
                copy.write(f"{ID}\tabc\n")
            return connection.execute("SELECT id::text, code FROM copied").fetchall()

    assert same(work) == [(ID.lower(), "a ")]


def test_views_and_persistent_queries_of_a_table_with_narrow_types(ours):
    with psycopg.connect(ours, autocommit=True) as connection:
        connection.execute("CREATE TABLE visits (id uuid, code char(2), n smallint)")
        connection.execute(f"INSERT INTO visits VALUES ('{ID}', 'a', 1), ('{ID.lower()}', 'a ', 2)")
        connection.execute("CREATE MATERIALIZED VIEW visitors AS SELECT id, code, sum(n) AS n FROM visits GROUP BY id, code")
        assert connection.execute("SELECT * FROM visitors WHERE id = %s", [ID]).fetchall() == [(ID.lower(), "a ", 3)]

        connection.execute("CREATE TABLE later_visits (id text, code text, n int)")
        with pytest.raises(psycopg.Error, match="would not apply the types of id, code, n"):
            connection.execute("INSERT INTO visits SELECT * FROM later_visits EMIT CHANGES")
