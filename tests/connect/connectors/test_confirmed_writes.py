"""A write counts only when the target has confirmed it, and an error is a record's fault only if that is certain."""

import asyncio
from contextlib import aclosing
from urllib.parse import urlsplit

import psycopg
import pymysql
import pytest
from redis import exceptions as redis_errors
from sqlalchemy.exc import DBAPIError

from odradek.connect.connectors.clickhouse_settings import ClickHouseSettings
from odradek.connect.connectors.clickhouse_writer import ClickHouseWriter
from odradek.connect.connectors.elasticsearch.sink import ElasticsearchSink
from odradek.connect.connectors.http_server import ServerUnreachable
from odradek.connect.connectors.http_sink import HttpSink
from odradek.connect.connectors.jdbc.row_errors import is_row_error
from odradek.connect.connectors.redis.server import is_record_error
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.harness import try_sink
from odradek.connect.plugin.settings import settings_from
from tests.connect.scripted_http import Answer, ScriptedServer

RECORD = ConnectRecord("orders", {"id": 1}, "a", partition=0, offset=0, timestamp=0)
OUT_OF_MEMORY = b"Code: 241. DB::Exception: Memory limit (total) exceeded. (MEMORY_LIMIT_EXCEEDED)\n"
LATE_FAILURES = {
    "header": Answer(200, b"", {"X-ClickHouse-Exception-Code": "241"}),
    "body": Answer(200, OUT_OF_MEMORY),
    "tagged body": Answer(200, b"\r\n__exception__\r\nabc\r\n" + OUT_OF_MEMORY),
    "JSON body": Answer(200, {"exception": OUT_OF_MEMORY.decode()}),
}
WRITES = {
    "rows": lambda writer: writer.insert_rows("t", [{"id": 1}], {}),
    "blocks": lambda writer: writer.insert_blocks("t", ["id"], [b"block"]),
    "state": lambda writer: writer.run("", {}, b"INSERT INTO states VALUES (1)"),
    "migration": lambda writer: writer.run("", {}, b"ALTER TABLE t DROP COLUMN c"),
}


def call_clickhouse(server, call, retries=0):
    config = {"hostname": "127.0.0.1", "port": str(urlsplit(server.url).port), "ssl": "false"}

    async def play():
        async with aclosing(ClickHouseWriter(settings_from(ClickHouseSettings, config), retries=retries)) as writer:
            return await call(writer)

    return asyncio.run(play())


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("failure", LATE_FAILURES)
def test_clickhouse_write_is_retried_when_it_fails_after_status_200(write, failure):
    with ScriptedServer(faults=[LATE_FAILURES[failure]] * 2) as server:
        with pytest.raises(RetriableError):
            call_clickhouse(server, WRITES[write])
        assert not call_clickhouse(server, WRITES[write], retries=1)
    assert len(server.asked) == 3


def test_clickhouse_query_fails_by_its_header_and_not_by_its_rows():
    def select(writer):
        return writer.run("", {}, b"SELECT message FROM logs")

    with ScriptedServer(faults=[LATE_FAILURES["body"], LATE_FAILURES["header"]]) as server:
        assert call_clickhouse(server, select) == OUT_OF_MEMORY
        with pytest.raises(RetriableError):
            call_clickhouse(server, select)
    assert all("wait_end_of_query=1" in request.path for request in server.asked)


@pytest.mark.parametrize(
    "response",
    [
        Answer(200, b"<html>Please sign in</html>"),
        Answer(400, b"<html>The plain HTTP request was sent to HTTPS port</html>"),
        Answer(400, b"Code: 44. DB::Exception: Cannot insert column c, because it is MATERIALIZED column"),
        Answer(400, b"Code: 27. DB::Exception: Cannot parse input: while parsing value 'x' for setting 'max_threads'"),
        Answer(501, b"Code: 48. DB::Exception: Method write is not supported by storage View"),
        Answer(507, b""),
    ],
)
def test_clickhouse_blames_no_row_when_the_request_fails(response):
    with ScriptedServer(lambda _: response) as server, pytest.raises((ConnectError, RetriableError)):
        call_clickhouse(server, WRITES["rows"])


@pytest.mark.parametrize("status", [200, 400, 500])
def test_clickhouse_blames_the_row_when_it_cannot_parse_a_value(status):
    response = Answer(status, b"Code: 27. DB::Exception: Cannot parse input: (at row 1)", {"X-ClickHouse-Exception-Code": "27"})
    with ScriptedServer(lambda _: response) as server:
        assert "Cannot parse" in str(call_clickhouse(server, WRITES["rows"]))


def index_record(bulk_response):
    def answer(request):
        if request.path.startswith("/_bulk"):
            return Answer(200, bulk_response)
        return Answer(200, {"version": {"number": "8.0.0"}} if request.path == "/" else b"" if request.method == "HEAD" else {})

    with ScriptedServer(answer) as server:
        return try_sink(ElasticsearchSink, {"connection.url": server.url, "errors.tolerance": "all"}, [RECORD])


def failed_item(kind, reason):
    return {"errors": True, "items": [{"index": {"status": 400, "error": {"type": kind, "reason": reason}}}]}


@pytest.mark.parametrize(
    "response",
    [
        failed_item("illegal_argument_exception", "no write index is defined for alias [orders]. The write index may be disabled"),
        failed_item("illegal_argument_exception", "pipeline with id [enrich] does not exist"),
        failed_item("illegal_argument_exception", "only write ops with an op_type of create are allowed in data streams"),
        failed_item("validation_exception", "Validation Failed: 1: this action would add [2] total shards"),
        failed_item("routing_missing_exception", "routing is required for [orders]/[a]"),
        {"errors": True, "items": []},
        {"message": "accepted"},
        b"<html>Please sign in</html>",
    ],
)
def test_search_sink_skips_no_record_when_the_document_is_not_at_fault(response):
    with pytest.raises((ConnectError, RetriableError)):
        index_record(response)


@pytest.mark.parametrize(
    "reason",
    ['Document contains at least one immense term in field="url"', "mapper [total] cannot be changed from type [long] to [text]"],
)
def test_search_sink_reports_a_document_with_an_illegal_value(reason):
    assert len(index_record(failed_item("illegal_argument_exception", reason)).reported) == 1


@pytest.mark.parametrize("status", [301, 307, 407, 410, 421, 501, 507, 522])
def test_http_sink_skips_no_record_when_the_status_is_not_about_its_content(status):
    with ScriptedServer(lambda _: Answer(status)) as server, pytest.raises((ConnectError, ServerUnreachable)):
        try_sink(HttpSink, {"http.url": server.url, "max.retries": "0"}, [RECORD])


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (redis_errors.ResponseError("WRONGTYPE Operation against a key holding the wrong kind of value"), True),
        (redis_errors.ResponseError("value is not a valid float"), True),
        (redis_errors.ResponseError("expected value at line 1 column 1"), True),
        (redis_errors.MovedError("3999 127.0.0.1:6381"), False),
        (redis_errors.ClusterCrossSlotError("Keys in request don't hash to the same slot"), False),
        (redis_errors.NoPermissionError("User sink has no permissions to run the 'hset' command"), False),
        (redis_errors.ResponseError("upstream failure"), False),
    ],
)
def test_redis_error_is_the_fault_of_a_record_only_if_it_names_its_key_or_value(error, expected):
    assert is_record_error(error) == expected


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (psycopg.errors.NumericValueOutOfRange(), True),
        (psycopg.errors.UniqueViolation(), True),
        (psycopg.errors.RaiseException(), True),
        (psycopg.errors.InternalError_("parse error - invalid geometry"), True),
        (psycopg.errors.InternalError_("cache lookup failed for type 1"), False),
        (psycopg.errors.InsufficientPrivilege(), False),
        (psycopg.errors.UndefinedTable(), False),
        (psycopg.errors.ObjectNotInPrerequisiteState(), False),
        (psycopg.errors.DataCorrupted(), False),
        (pymysql.DataError(1406, "Data too long"), True),
        (pymysql.OperationalError(3819, "Check constraint is violated"), True),
        (pymysql.OperationalError(1142, "INSERT command denied"), False),
        (pymysql.OperationalError(1317, "Query execution was interrupted"), False),
        (pymysql.OperationalError(1047, "WSREP has not yet prepared node for application use"), False),
    ],
)
def test_database_error_is_the_fault_of_a_row_only_if_its_code_is_about_rows(error, expected):
    assert is_row_error(DBAPIError(None, None, error)) == expected
