"""The server at the level of messages: limits, backpressure, authentication, TLS, and a seeded fuzz test."""

import asyncio
import datetime
import json
import logging
import os
import random
import socket
import struct
import threading
from contextlib import AsyncExitStack, contextmanager, suppress
from types import SimpleNamespace

import psycopg
import pytest

from odradek.security.self_signed import issued, new_authority
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.statements import QueryStatement
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, STRING
from odradek.sql.results import Rows
from odradek.sql.runtime.server.activity import Activity
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.postgres.server import serving_postgres
from odradek.sql.serving.postgres.wire.messages import message, sized, string
from odradek.sql.serving.sessions.transaction import Transaction
from odradek.web.access.access import Access
from odradek.web.access.caller import Need
from odradek.web.access.file_access import FileAccess
from odradek.web.login import password_hash
from odradek.web.serving import ServerAddress, TlsFiles
from tests.sampling import random_seed

SEED = int(os.environ.get("ODRADEK_SQL_SEED") or random_seed())
ROUNDS = int(os.environ.get("ODRADEK_SQL_QUERIES") or 150)
STARTUP = message(b"", struct.pack("!I", 3 << 16) + b"user\0ada\0\0")
SYNC = message(b"S")


class EndlessSession:
    """Every query returns rows without end, or none after `is_idle` is set."""

    catalog = Catalog()
    settings = SqlSettings({"bootstrap.servers": "127.0.0.1:1", "ksql.dialect": "ksqldb"})
    parse = staticmethod(parse_statement)
    types = ()
    reads = SimpleNamespace(state=SimpleNamespace(catalog=catalog), reusable_plan=lambda *_: None, functions=lambda _: None)

    def __init__(self):
        self.variables, self.properties, self.may_write = {}, {}, []
        self.activity = Activity()
        self.batch_count, self.is_idle, self.started, self.closed = 0, False, threading.Event(), threading.Event()

    def open(self, caller):
        self.may_write.append(caller.meets(Need.WRITE))
        self.permissions = Permissions(SimpleNamespace(access=Access()), caller)
        return self

    def processing_log_names(self):
        return []

    def new_transaction(self):
        return Transaction(SimpleNamespace(cluster=None, settings=self.settings), None, None, self.permissions)

    async def execute(self, statement):
        if not isinstance(statement, QueryStatement):
            raise SqlError("not a query")

        async def batches():
            self.started.set()
            while True:
                await asyncio.sleep(1000 if self.is_idle else 0)
                self.batch_count += 1
                yield [("x" * 1000,)] * 1000

        rows = Rows([Column("A", STRING)], batches(), is_push=True)
        rows.on_close.append(self.closed.set)
        return rows


@contextmanager
def serving(session, users=None, **options):
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        server = serving_postgres(session.open, ServerAddress("127.0.0.1", 0), users or Access(), **options)
        yield asyncio.run_coroutine_threadsafe(stack.enter_async_context(server), loop).result(30)
    finally:
        asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result(30)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def connected(port, first=STARTUP):
    with socket.create_connection(("127.0.0.1", port), timeout=30) as client, client.makefile("rb") as reader:
        client.sendall(first)
        yield client, reader


def until(reader, last=b"Z"):
    """Read messages up to one of the type `last`, or to the end of the connection."""
    found = []
    with suppress(ConnectionResetError):
        while (not found or found[-1][0] != last) and len(header := reader.read(5)) == 5:
            found.append((header[:1], reader.read(int.from_bytes(header[1:]) - 4)))
    return found


def kinds(found):
    return b"".join(kind for kind, _ in found)


def parse(text, oids=()):
    return message(b"P", b"\0" + string(text) + struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def bind(values=(), binary=0):
    return message(b"B", b"\0\0" + struct.pack("!HHH", 1, binary, len(values)) + sized(values) + struct.pack("!HH", 1, binary))


def execute(count=0):
    return message(b"E", b"\0" + struct.pack("!i", count))


def users(algorithm, tmp_path):
    names = ("ada", "reader", "nobody")
    entries = [
        {"username": name, "algorithm": algorithm, "salt": name, "password_hash": password_hash("pw", name, algorithm)} for name in names
    ]
    permissions = [
        {"username": name, "operation": operation, "resource": ".*"} for name, operation in (("ada", "Write"), ("reader", "Read"))
    ]
    (tmp_path / "users.json").write_text(json.dumps({"users": entries, "permissions": permissions}))
    return FileAccess(tmp_path / "users.json")


def test_portal_is_suspended_and_continued(port):
    with connected(port) as (client, reader):
        until(reader)
        client.sendall(parse("SELECT item FROM orders ORDER BY 1") + bind() + message(b"D", b"P\0") + execute(2) + execute(2) + SYNC)

        assert kinds(until(reader)) == b"12TDDsDCZ"


def test_messages_are_skipped_from_an_error_to_the_next_sync(port):
    with connected(port) as (client, reader):
        until(reader)
        client.sendall(parse("SELEC") + bind() + execute() + SYNC + parse("") + bind() + execute() + SYNC)

        assert kinds(until(reader) + until(reader)) == b"EZ12IZ"


def test_oversized_message_is_rejected_before_it_is_read(port):
    with connected(port, STARTUP + b"Q" + struct.pack("!I", 1 << 30)) as (_, reader):
        assert b"the limit is 4,194,304" in until(reader, None)[-1][1]


def test_slow_client_stops_the_query_from_advancing():
    session = EndlessSession()
    with serving(session) as port, connected(port, STARTUP + message(b"Q", b"SELECT 1\0")):
        assert session.started.wait(30)
        # Each of these round trips gives the query a turn.
        with psycopg.connect(host="127.0.0.1", port=port, user="ada", autocommit=True) as other:
            for _ in range(100):
                other.execute("SHOW timezone")

        assert session.batch_count < 20


def test_idle_query_ends_with_its_client_and_ignores_a_wrong_cancel_key():
    session = EndlessSession()
    session.is_idle = True
    with serving(session) as port:
        with connected(port, STARTUP + message(b"Q", b"SELECT 1\0")) as (_, reader):
            key = dict(until(reader))[b"K"]
            assert session.started.wait(30)
            with connected(port, struct.pack("!II", 16, 80_877_102) + key[:-1] + bytes([key[-1] ^ 1])) as (_, other):
                assert other.read() == b""
            assert not session.closed.wait(0.1)

        assert session.closed.wait(30)


def test_connections_are_limited():
    with serving(EndlessSession(), connections_max=1) as port, connected(port) as (_, first):
        until(first)
        with connected(port) as (_, second):
            assert b"C53300" in until(second)[-1][1]


def test_administrator_can_connect_when_the_connections_are_used_up(tmp_path):
    with serving(EndlessSession(), users=users("sha256", tmp_path), connections_max=1) as port:
        options = {"host": "127.0.0.1", "port": port, "password": "pw"}
        with psycopg.connect(user="reader", **options):
            with pytest.raises(psycopg.OperationalError, match="too many clients"):
                psycopg.connect(user="reader", **options)
            psycopg.connect(user="ada", **options).close()


@pytest.mark.parametrize(("algorithm", "method"), [("sha256", "scram-sha-256"), ("scrypt", "password")])
def test_users_authenticate_and_get_their_permissions(algorithm, method, tmp_path):
    session = EndlessSession()
    with serving(session, users=users(algorithm, tmp_path)) as port:
        options = {"host": "127.0.0.1", "port": port, "require_auth": method}
        for name in ("ada", "reader"):
            psycopg.connect(user=name, password="pw", **options).close()
        for name, password, reason in (
            ("ada", "bad", "failed for user"),
            ("eve", "pw", "failed for user"),
            ("nobody", "pw", "no permissions"),
        ):
            with pytest.raises(psycopg.OperationalError, match=reason):
                psycopg.connect(user=name, password=password, **options)
        with connected(port, STARTUP + message(b"Q", b"SELECT 1\0")) as (_, reader):
            assert kinds(until(reader)) == b"RE"

    assert session.may_write == [True, False]


def test_tls_is_required_once_it_is_configured(tmp_path):
    now = datetime.datetime.now(datetime.UTC)
    authority_key, authority = new_authority(now)
    (tmp_path / "ca.pem").write_text(authority)
    (tmp_path / "server.pem").write_text("".join(issued((authority_key + authority).encode(), ["127.0.0.1"], now)))
    with serving(EndlessSession(), users=users("sha256", tmp_path), tls=TlsFiles(certificate=str(tmp_path / "server.pem"))) as port:
        options = {"host": "127.0.0.1", "port": port, "user": "ada", "password": "pw"}
        with psycopg.connect(sslmode="verify-full", sslrootcert=tmp_path / "ca.pem", **options) as connection:
            assert connection.execute("SELECT current_user").fetchone() == ("ada",)
        with pytest.raises(psycopg.OperationalError, match="requires TLS"):
            psycopg.connect(sslmode="disable", **options)
        # Plaintext that follows the request for TLS must not be taken for encrypted input.
        with connected(port, struct.pack("!II", 8, 80_877_103) + STARTUP) as (_, reader):
            assert reader.read(1) == b"S"
            assert b"R" not in kinds(until(reader))


TEXTS = (
    "SELECT $1 , $2 LIMIT $3 :: INT",
    "BEGIN ; DECLARE c BINARY CURSOR FOR SELECT 1 ; FETCH FORWARD 2 FROM c ; CLOSE c ; ROLLBACK",
    "COPY ( SELECT E'\\u0041' , \"a\" FROM public . orders ORDER BY 1 ) TO STDOUT WITH CSV",
    "SET SESSION TIME ZONE 'UTC' ; RESET ALL ; SHOW ALL ; DISCARD ALL ; DEALLOCATE x",
    "SELECT CAST ( oid AS regclass ) :: text , ARRAY [ 1 ] FROM pg_catalog . pg_type WHERE typname !~ '^a' AND oid = ANY ( $1 )",
)
OIDS = (0, 16, 17, 20, 21, 700, 701, 1007, 1009, 1082, 1083, 1114, 1700, 2950, 99)
DATA = (None, b"", b"1", b"NaN", b"1e9999", b"{1,NULL}", b"2020-01-01", b"\0\0\0\1", b"\xff" * 8, b"\0\1\x7f\xff\0\0\xff\xff\0\1")


def random_message(rng):
    words = rng.choice(TEXTS).split()
    for _ in range(rng.randrange(3)):
        start = rng.randrange(len(words))
        words[start : start + 1] = rng.choices(rng.choice(TEXTS).split(), k=rng.randrange(3))
    text, count = " ".join(words), rng.choice([1, 3])
    prepared = parse(rng.choice([text, "SELECT $1"]), rng.choices(OIDS, k=count))
    describe = message(b"D", rng.choice([b"S\0", b"P\0"]))
    extended = prepared + bind(rng.choices(DATA, k=count), rng.randrange(2)) + describe + execute(rng.randrange(2)) + SYNC
    return rng.choice([message(b"Q", string(text)), extended, extended, describe, execute(), message(b"C", b"P\0"), message(b"H")])


def test_damaged_conversations_never_cause_an_internal_error(port, caplog):
    rng = random.Random(SEED)
    for _ in range(ROUNDS):
        data = bytearray(STARTUP + b"".join(random_message(rng) for _ in range(3)) + SYNC)
        for _ in range(rng.choice([0, 0, 1, 3])):
            data[rng.randrange(len(data))] = rng.randrange(256)
        # The padding completes a message whose length was damaged, unless that is now much longer.
        with connected(port, bytes(data) + message(b"X") + bytes(2000)) as (client, reader):
            client.settimeout(0.3)
            with suppress(TimeoutError):
                until(reader, None)
        errors = [record.exc_info for record in caplog.records if record.levelno >= logging.ERROR]
        if errors:
            raise AssertionError(f"seed {SEED}: {bytes(data)!r}") from (errors[0] and errors[0][1])

    with psycopg.connect(host="127.0.0.1", port=port, user="ada") as connection:
        assert connection.execute("SELECT 1").fetchone() == (1,)


@pytest.mark.parametrize(("described", "is_binary"), [(BIGINT, 1), (BOOLEAN, 0)])
def test_prepared_statement_fails_if_the_client_would_misread_its_columns(described, is_binary):
    class ChangingSession(EndlessSession):
        async def columns_of(self, statement):
            return (Column("A", described),)

    prepare = message(b"P", b"s\0SELECT a FROM t\0\0\0") + message(b"D", b"Ss\0")
    execute = message(b"B", b"\0s\0" + struct.pack("!hhhh", 0, 0, 1, is_binary)) + message(b"E", b"\0" + struct.pack("!i", 1))
    with serving(ChangingSession()) as port, socket.create_connection(("127.0.0.1", port), 30) as client:
        client.sendall(STARTUP + prepare + execute + SYNC + message(b"X"))
        received = b"".join(iter(lambda: client.recv(4096), b""))

    assert b"cached plan must not change result type" in received


def test_escape_strings_and_denied_catalog_functions():
    with serving(EndlessSession()) as port, psycopg.connect(host="127.0.0.1", port=port, user="ada", autocommit=True) as connection:
        assert connection.execute(r"SELECT version(), E'\x41\102\U00000043\\', E'it''s'").fetchone()[1:] == ("ABC\\", "it's")
        with pytest.raises(psycopg.errors.SyntaxError, match="cannot escape a quote"):
            connection.execute(r"SELECT version(), E'a\'; SELECT version(); --'")
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="fts3_tokenizer"):
            connection.execute("SELECT version(), length(fts3_tokenizer(%s))", ["simple"])
