"""`pg_stat_activity`, the signal functions and the idle timeouts. A real PostgreSQL passes the tests that take `connect`."""

import asyncio
import datetime
import uuid
from contextlib import ExitStack

import asyncpg
import psycopg
import pytest

from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.polling import TIMEOUT_S, eventually


@pytest.fixture(scope="module", params=["odradek", "postgresql"])
def address(request):
    if request.param == "odradek":
        yield {"host": "127.0.0.1", "port": request.getfixturevalue("port"), "user": "ada", "dbname": "standard"}
        return
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    with DatabaseServer("postgresql") as server:
        yield {"host": "127.0.0.1", "port": server.port, "user": server.user, "dbname": "postgres"}


@pytest.fixture
def name():
    return uuid.uuid4().hex


@pytest.fixture
def connect(address, name):
    with ExitStack() as stack:

        def open_connection(application_name=name):
            connection = psycopg.connect(**address, autocommit=True, application_name=application_name)
            stack.callback(connection.close)
            connection.notices = []
            connection.add_notice_handler(lambda notice: connection.notices.append((notice.sqlstate, notice.message_primary)))
            return connection

        yield open_connection


def last_error(connection):
    """The error with which the server closes an idle connection."""
    with pytest.raises(psycopg.Error) as raised:
        list(connection.notifies(timeout=TIMEOUT_S))
    return raised.value.sqlstate or connection.notices[-1][0]


def test_columns_are_those_of_postgresql(connect):
    columns = connect().execute("SELECT * FROM pg_stat_activity").description
    types = {column.name: column.type_display for column in columns}

    assert " ".join(types) == (
        "datid datname pid leader_pid usesysid usename application_name client_addr client_hostname client_port backend_start xact_start "
        "query_start state_change wait_event_type wait_event state backend_xid backend_xmin query_id query backend_type"
    )
    assert [types[name] for name in ("pid", "client_port", "query_start", "query")] == ["int4", "int4", "timestamptz", "text"]


def test_session_shows_its_state_and_last_statement(connect, address, name):
    client, operator = connect(), connect("operator")
    query = "SELECT state, query, xact_start IS NOT NULL, wait_event FROM pg_stat_activity WHERE pid = %s"
    for statement, expected in (
        ("SELECT 1", ("idle", "SELECT 1", False, "ClientRead")),
        ("SELECT 1", ("idle", "SELECT 1", False, "ClientRead")),
        ("BEGIN", ("idle in transaction", "BEGIN", True, "ClientRead")),
        ("SELECT 2", ("idle in transaction", "SELECT 2", True, "ClientRead")),
    ):
        client.execute(statement)
        eventually(lambda: operator.execute(query, [client.info.backend_pid]).fetchone(), expected)
    with pytest.raises(psycopg.errors.UndefinedTable):
        client.execute("SELECT * FROM missing")

    found = operator.execute(f"SELECT state, usename, datname, backend_type FROM pg_stat_activity WHERE application_name = '{name}'")
    assert found.fetchall() == [("idle in transaction (aborted)", address["user"], address["dbname"], "client backend")]


def test_times_can_be_subtracted_and_compared_in_any_zone(connect):
    connection, before = connect(), datetime.datetime.now(datetime.UTC)
    connection.execute("SET TIME ZONE 'Asia/Tokyo'")

    started, age, other_age, seconds, state = connection.execute(
        "SELECT query_start, clock_timestamp() - backend_start, age(clock_timestamp(), backend_start), "
        "extract(epoch FROM now() - backend_start), state FROM pg_stat_activity a JOIN pg_database d ON d.oid = a.datid "
        "WHERE pid = pg_backend_pid() AND now() - query_start < interval '5 minutes' AND cardinality(pg_blocking_pids(pid)) = 0"
    ).fetchone()

    assert (state, started.utcoffset()) == ("active", datetime.timedelta(hours=9))
    assert abs(started - before) < datetime.timedelta(minutes=5)
    assert all(0 < value < 300 for value in (age.total_seconds(), other_age.total_seconds(), seconds))


def test_only_the_sessions_in_the_result_are_terminated(connect, name):
    oldest, second, third, operator = connect(), connect(), connect(), connect("operator")
    sessions = f"FROM pg_stat_activity WHERE application_name = '{name}'"

    found = operator.execute(f"SELECT pid, pg_terminate_backend(pid) {sessions} ORDER BY backend_start LIMIT 1")
    assert (found.fetchall(), found.description[1].name) == ([(oldest.info.backend_pid, True)], "pg_terminate_backend")
    assert last_error(oldest) == "57P01"
    eventually(lambda: operator.execute(f"SELECT pg_cancel_backend(pid) {sessions}").fetchall(), [(True,), (True,)])
    assert second.execute("SELECT 1").fetchone() == third.execute("SELECT 1").fetchone() == (1,)

    assert operator.execute(f"SELECT count(pg_terminate_backend(pid)) {sessions}").fetchone() == (2,)
    assert [last_error(second), last_error(third)] == ["57P01", "57P01"]


def test_signals_to_no_session_and_to_the_own_one(connect):
    connection = connect()

    assert connection.execute("SELECT pg_cancel_backend(2000000000), pg_terminate_backend(NULL)").fetchone() == (False, None)
    assert connection.notices == [("01000", "PID 2000000000 is not a PostgreSQL backend process")]
    with pytest.raises(psycopg.errors.QueryCanceled):
        connection.execute("SELECT pg_cancel_backend(pg_backend_pid())")
    with pytest.raises(psycopg.errors.AdminShutdown):
        connection.execute("SELECT pg_terminate_backend(pg_backend_pid())")


def test_preparing_a_signal_sends_none(connect, address, name):
    client = connect()

    async def prepare_and_run():
        operator = await asyncpg.connect(host=address["host"], port=address["port"], user=address["user"], database=address["dbname"])
        await operator.prepare(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '{name}'")
        found = await operator.fetchrow(
            "SELECT pg_cancel_backend($1), now() - backend_start FROM pg_stat_activity WHERE pid = $1", client.info.backend_pid
        )
        await operator.close()
        return found[0], type(found[1])

    assert asyncio.run(prepare_and_run()) == (True, datetime.timedelta)
    assert client.execute("SELECT 1").fetchone() == (1,)


def test_idle_timeouts_close_the_connection(connect):
    outside, inside, idle = connect(), connect(), connect()
    outside.execute("SET idle_in_transaction_session_timeout = 1")
    inside.execute("SET idle_in_transaction_session_timeout = '50ms'; BEGIN")
    idle.execute("SET idle_session_timeout = 50")

    assert [last_error(inside), last_error(idle)] == ["25P03", "57P05"]
    assert outside.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("SELECT pid FROM pg_stat_activity WHERE pg_terminate_backend(pid)", "only as a column of the outer query"),
        ("SELECT count(*) FROM (SELECT pg_cancel_backend(pid) FROM pg_stat_activity) s", "only as a column of the outer query"),
        ("SELECT query_start::date FROM pg_stat_activity", "time zone"),
        ("SELECT pid FROM pg_stat_activity WHERE query_start > '2020-01-01 10:00'", "time zone"),
    ],
)
def test_query_that_could_differ_from_postgresql_is_rejected(port, query, reason):
    options = {"host": "127.0.0.1", "port": port, "user": "ada", "dbname": "standard", "options": "-c TimeZone=Asia/Tokyo"}
    with psycopg.connect(**options) as connection, pytest.raises(psycopg.errors.FeatureNotSupported, match=reason):
        connection.execute(query)


def test_last_statement_has_no_password(port, connection, name):
    with psycopg.connect(host="127.0.0.1", port=port, user="bob", application_name=name, autocommit=True) as client:
        with pytest.raises(psycopg.Error):
            client.execute("ALTER USER bob PASSWORD 'hunter2'")

        found = connection.execute("SELECT query FROM pg_stat_activity WHERE application_name = %s", [name])
        assert found.fetchall() == [("ALTER USER bob PASSWORD '...'",)]
