"""A sink copies a table whatever the type of its key. The source database is the oracle."""

import pytest

from tests.connect.copying.stack import running_stack
from tests.support.database_server import missing_reason

pytestmark = pytest.mark.timeout(900)

# By the key's type, three values.
NUMBERS = ("1", "2", "3")
SHARED_KEYS = {
    "smallint": NUMBERS,
    "bigint": NUMBERS,
    "decimal(10,0)": NUMBERS,
    "decimal(10,2)": ("1.5", "2.25", "-3"),
    "decimal(45,5)": ("1.5", "2.25", "-3"),
    "decimal(65,30)": ("1.5", "2.25", "-3"),
    "double precision": ("1.5", "2.25", "-3"),
    "char(3)": ("a", "b", "c"),
    "varchar(10)": ("a", "é", ""),
    "date": ("2020-01-01", "1969-12-31", "2100-01-01"),
    "time(3)": ("00:00:00", "12:30:00.125", "23:59:59"),
    "timestamp(6)": ("2020-01-01 00:00:00", "2020-01-01 00:00:00.000001", "2030-01-01 12:00:00"),
}
KEYS = {
    "postgresql": SHARED_KEYS
    | {
        "numeric": ("1.5", "2.250", "-3"),
        "numeric(80,2)": NUMBERS,
        "real": ("1.5", "2.25", "-3"),
        "money": NUMBERS,
        "uuid": tuple(f"00000000-0000-0000-0000-00000000000{number}" for number in NUMBERS),
        "bytea": (r"\x00", r"\xff", r"\x0102"),
        "timestamptz": ("2020-01-01 00:00:00+02", "2020-01-01 00:00:00+00", "1960-01-01 12:00:00+00"),
        "interval": ("1 day", "2 hours", "3 mons"),
        "inet": ("10.0.0.1", "10.0.0.2", "::1"),
        "int[]": ("{1}", "{1,2}", "{}"),
        "numeric(10,2)[]": ("{1.5}", "{1,2}", "{}"),
    },
    "mysql": SHARED_KEYS
    | {
        "bigint unsigned": ("1", "2", "18446744073709551615"),
        "int unsigned": NUMBERS,
        "varbinary(8)": ("a", "b", "c"),
        "datetime(3)": ("2020-01-01 00:00:00", "2020-01-01 00:00:00.001", "1960-01-01 12:00:00"),
        "year": ("2001", "2002", "2003"),
        "enum('a','b','c')": ("a", "b", "c"),
    },
}


@pytest.mark.parametrize("kind", KEYS)
def test_sink_copies_each_type_of_key(kind):
    if reason := missing_reason(kind):
        pytest.skip(reason)
    tables = {f"keyed{number}": key for number, key in enumerate(KEYS[kind].items())}
    with running_stack() as stack:
        source, target = stack.database(kind), stack.database(kind)
        for table, (key_type, (first, second, _)) in tables.items():
            source.run(f"CREATE TABLE {table} (id {key_type} PRIMARY KEY, amount int)")
            source.run(f"INSERT INTO {table} VALUES ('{first}', 10), ('{second}', 20)")
        queries = [f"SELECT id, amount FROM {table}" for table in tables]
        with stack.following(source):
            sink = stack.sink(f"SOURCE {source.name}", target)
            sink.await_equal(source, target, *queries)

            for table, (_, (_, _, third)) in tables.items():
                source.run(f"UPDATE {table} SET amount = 11 WHERE amount = 10")
                source.run(f"DELETE FROM {table} WHERE amount = 20")
                source.run(f"INSERT INTO {table} VALUES ('{third}', 30)")

            sink.await_equal(source, target, *queries)
            sink.await_status("streaming")
            assert sink.differences() == {}
