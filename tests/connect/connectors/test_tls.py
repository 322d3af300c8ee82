"""The TLS modes mean what libpq's `sslmode` does, against a PostgreSQL server with a certificate from a private CA."""

from __future__ import annotations

import asyncio
import os
import socket
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from odradek.base.errors import Misuse
from odradek.changes.source_config import parse_url, source_config
from odradek.changes.target_url import parse_target_url
from odradek.connect import ConnectRecord, SinkRun
from odradek.connect.cdc.mysql.source import MySqlChanges
from odradek.connect.cdc.postgres.source import PostgresChanges
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.connectors.http_sink import HttpSink
from odradek.connect.connectors.iceberg_sink import IcebergSettings, IcebergSink
from odradek.connect.connectors.jdbc.source import JdbcSource
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.converters.choice import plaintext_registry_problems
from odradek.connect.core.configs import DEFAULTS_REVISION
from odradek.connect.core.plaintext_secrets import plaintext_problem
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.databases.address import parse_address
from odradek.connect.databases.database import Database
from odradek.connect.plugin import tls
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import try_source
from odradek.connect.plugin.settings import settings_from
from odradek.connect.worker.validation import validated
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.support.certificates import Authority
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.odradek_node import free_port

pytestmark = [pytest.mark.timeout(240)]


def is_encrypted(url):
    with closing(Database(url, None, None)) as database, database.engine.connect() as connection:
        return connection.exec_driver_sql("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").scalar()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Its certificate is for another host than 127.0.0.1. `ca` has signed it, and `other_ca` has not."""
    if reason := missing_reason("postgresql"):
        pytest.skip(reason)
    folder, authority = tmp_path_factory.mktemp("tls"), Authority()
    with DatabaseServer("postgresql") as server, closing(Database(server.jdbc_url, None, None)) as database:
        server.files = {"ca": authority.write(folder / "ca.pem"), "other_ca": Authority().write(folder / "other.pem")}
        with pytest.raises(ConnectError, match="does not support TLS"):
            is_encrypted(f"{server.jdbc_url}&sslmode=require")
        with database.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            data = Path(connection.exec_driver_sql("SHOW data_directory").scalar())
            server.authority, server.identity = authority, authority.issue(host="127.0.0.2")
            pem = server.identity.pem()
            for name in ("server.crt", "server.key"):
                (data / name).write_text(pem)
                (data / name).chmod(0o600)
                os.chown(data / name, data.stat().st_uid, data.stat().st_gid)
            connection.exec_driver_sql("ALTER SYSTEM SET ssl = on")
            connection.exec_driver_sql("SELECT pg_reload_conf()")
            connection.exec_driver_sql("CREATE TABLE orders AS SELECT 1 AS id")
        while not is_encrypted(server.jdbc_url):
            time.sleep(0.05)
        yield server


@pytest.mark.parametrize(
    ("options", "outcome"),
    [
        ("sslmode=disable", False),
        ("sslmode=allow", False),
        ("sslmode=prefer&sslrootcert={other_ca}", True),
        ("sslmode=require&ApplicationName=connect&connectTimeout=10", True),
        ("sslmode=require&sslrootcert={other_ca}", "certificate"),
        ("sslmode=verify-ca&sslrootcert={ca}", True),
        ("sslmode=verify-ca", "certificate"),
        ("sslmode=verify-full&sslrootcert={ca}", "mismatch"),
        ("ssl=true&sslrootcert={ca}", "mismatch"),
    ],
)
def test_url_selects_the_mode(server, options, outcome):
    url = f"{server.jdbc_url}&{options.format(**server.files)}"
    if isinstance(outcome, bool):
        assert is_encrypted(url) is outcome
    else:
        with pytest.raises(ConnectError, match=outcome):
            is_encrypted(url)


def test_cdc_takes_the_settings_of_debezium_and_the_shared_ones(server):
    config = {
        "database.hostname": "127.0.0.1", "database.port": str(server.port), "database.user": server.user, "database.dbname": "postgres",
        "topic.prefix": "shop", "topic.repair": "false",
    }  # fmt: skip
    debezium = {"database.sslmode": "verify-ca", "database.sslrootcert": server.files["ca"]}
    snapshot = try_source(PostgresChanges, config | debezium, count=1)
    with closing(Database(server.jdbc_url, None, None)) as database, database.engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE streamed AS SELECT 1 AS id")
    streamed = try_source(PostgresChanges, config | debezium, count=1, offsets=snapshot.next_offsets)
    assert [one.value["op"] for one in snapshot.records + streamed.records] == ["r", "c"]
    with pytest.raises(ConnectError, match=r"verify-full.*mismatch"):
        try_source(PostgresChanges, config | {"tls.ca.file": server.files["ca"]}, count=1)


@pytest.fixture
def remote(monkeypatch):
    """The servers of the tests count as those of another machine."""
    monkeypatch.setattr(tls, "is_loopback", lambda host: False)


@pytest.mark.parametrize("connector", [JdbcSource, PostgresChanges])
def test_a_new_source_verifies_a_remote_server_and_a_former_one_does_not(server, remote, connector):
    config = {
        "connection.url": server.jdbc_url, "mode": "bulk", "database.hostname": "127.0.0.1", "database.port": str(server.port),
        "database.user": server.user, "database.dbname": "postgres", "topic.prefix": "remote",
        "topic.repair": "false", "slot.name": "remote",
    }  # fmt: skip
    with pytest.raises(ConnectError, match=r"verify-full.*sslrootcert=FILE.*tls.ca.file.*sslmode=disable.*tls.mode=disable"):
        try_source(connector, config, count=1)
    assert try_source(connector, config | {"tls.mode": "disable"}, count=1).records
    assert try_source(connector, with_former_defaults(connector, config, 1), count=1).records


def test_a_remote_mysql_server_without_tls_gets_no_login(remote):
    if reason := missing_reason("mariadb"):
        pytest.skip(reason)
    with DatabaseServer("mariadb") as server:
        config = {
            "connection.url": server.jdbc_url, "mode": "bulk", "database.hostname": "127.0.0.1", "database.port": str(server.port),
            "database.user": server.user, "database.server.id": "7", "topic.prefix": "remote",
        }  # fmt: skip
        for connector in (JdbcSource, MySqlChanges):
            with pytest.raises(ConnectError, match=r"verify-full: the server does not support TLS.*sslmode=disable"):
                try_source(connector, config, count=1)


@pytest.mark.parametrize(
    ("url", "mode"),
    [
        ("postgresql://db.example/shop", "verify-full"),
        ("postgresql://localhost/shop?host=db.example", "verify-full"),
        ("postgresql://db.example/shop?sslmode=require", "require"),
        ("postgresql://db.example/shop?host=/run/postgresql", "prefer"),
        ("postgresql://%2Frun%2Fpostgresql/shop", "prefer"),
        ("postgresql://[::1]/shop", "prefer"),
        ("mysql://db.example/shop?useSSL=false", "prefer"),
    ],
)
def test_the_default_mode_depends_on_the_host(url, mode):
    assert parse_address(url).tls.mode == mode


@pytest.mark.parametrize(
    "url",
    [
        "redis://:pw@HOST", "clickhouse://me:pw@HOST", "opensearch://me:pw@HOST", "opensearch://HOST?api_key=k", "http://me:pw@HOST/hook",
        "iceberg+http://HOST?token=t", "iceberg+http://id:secret@HOST",
    ],
)  # fmt: skip
def test_a_sink_sends_no_secret_in_plaintext_unless_that_is_local_or_chosen(url):
    def problem(host, option="", revision=DEFAULTS_REVISION):
        separator = "#" if url.startswith("http") else "&" if "?" in url else "?"
        config = parse_target_url(url.replace("HOST", host) + (option and separator + option)).config
        connector = Catalog.installed().find(config["connector.class"])
        return plaintext_problem(settings_from(connector.settings_class, with_former_defaults(connector, config, revision)))

    assert "sslmode=disable" in problem("db.example")
    assert [problem("127.0.0.1"), problem("db.example", "sslmode=disable"), problem("db.example", revision=1)] == [None] * 3


def test_an_iceberg_catalog_with_a_private_ca_is_verified(tmp_path, monkeypatch):
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    authority = Authority()
    (pem := tmp_path / "server.pem").write_text(authority.issue(host="127.0.0.1").pem())
    with ScriptedServer(lambda _: Answer(200, {"defaults": {}, "overrides": {}}), certificate=str(pem)) as catalog:

        def connect(options):
            settings = settings_from(IcebergSettings, parse_target_url(f"iceberg+{catalog.url}?token=t{options}").config)
            assert asyncio.run(IcebergSink.validate(settings)) == {}
            IcebergSink.row_target(settings)._catalog()

        with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
            connect("")
        assert not catalog.asked
        connect(f"&sslrootcert={authority.write(tmp_path / 'ca.pem')}")
        assert catalog.asked[0].headers["authorization"] == "Bearer t"


@pytest.mark.parametrize(
    "login", [{"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": "me:pw"}, {"schema.registry.url": "http://me:pw@HOST"}]
)
def test_a_converter_sends_no_secret_in_plaintext_unless_that_is_local_or_chosen(login):
    """Validation connects neither to the registry nor to Kafka."""
    worker = {"bootstrap.servers": f"127.0.0.1:{free_port()}"}

    def problems(host, converter=(), revision=DEFAULTS_REVISION):
        settings = {"schema.registry.url": "http://HOST", **login, **dict(converter)}
        config = {"name": "c", "connector.class": "file-sink", "topics": "t", "value.converter": "AvroConverter"}
        config |= {f"value.converter.{name}": text.replace("HOST", host) for name, text in settings.items()}
        return asyncio.run(validated(Catalog.installed(), config, worker, ConfigProviders(), revision)).problems

    assert "value.converter.tls.mode=disable" in problems("registry.example")["value.converter"][0]
    assert problems("127.0.0.1") == problems("registry.example", {"tls.mode": "disable"}) == problems("registry.example", revision=1) == {}


def test_a_converter_may_use_the_workers_own_plaintext_registry():
    worker = {"schema.registry.url": "http://registry.example", "schema.registry.basic.auth.user.info": "worker:pw"}
    assert plaintext_registry_problems({"value.converter": "AvroConverter"}, worker) == {}
    own_login = {"value.converter.schema.registry.url": "http://registry.example", "value.converter.basic.auth.user.info": "me:pw"}
    assert plaintext_registry_problems({"value.converter": "AvroConverter", **own_login}, worker).keys() == {"value.converter"}


@pytest.mark.parametrize(
    ("options", "mode"),
    [("sslMode=VERIFY_IDENTITY", "verify-full"), ("sslMode=REQUIRED", "require"), ("useSSL=true&verifyServerCertificate=false", "require")],
)
def test_mysql_modes_map_to_those_of_libpq(options, mode):
    assert parse_address(f"jdbc:mysql://127.0.0.1/shop?{options}").tls.mode == mode


@pytest.mark.parametrize("options", ["sslmode=verify", "trustCertificateKeyStoreUrl=file:x"])
def test_url_is_rejected_when_a_tls_option_cannot_be_applied(options):
    with pytest.raises(Misuse):
        parse_address(f"jdbc:mysql://127.0.0.1/shop?{options}")


def test_urls_of_the_former_driver_keep_their_options(server, monkeypatch):
    monkeypatch.setitem(sys.modules, "pg8000", None)
    monkeypatch.setenv("PGOPTIONS", "-c work_mem=77kB")
    options = "currentSchema=a, %22b c%22&application_name=shop&tcp_keepalive=true&options=-c%20lock_timeout%3D7s"
    url = f"postgresql+pg8000://{server.user}@127.0.0.1:{server.port}/postgres?{options}"
    with closing(Database(url, None, None)) as database, database.engine.connect() as connection:
        names = ("search_path", "application_name", "lock_timeout", "work_mem")
        assert [connection.exec_driver_sql(f"SHOW {name}").scalar() for name in names] == ['a, "b c"', "shop", "7s", "4MB"]


def test_stored_url_with_the_socket_option_of_pg8000_connects_to_that_socket(tmp_path):
    url = f"postgresql://app@127.0.0.1/shop?unix_sock={tmp_path}/.s.PGSQL.6543"
    with pytest.raises(Exception, match=r"socket.*\.s\.PGSQL\.6543"), closing(Database(url, None, None)) as database:
        database.engine.connect()


@pytest.mark.parametrize("kind", [HttpSink, S3Sink])
def test_an_open_sink_trusts_a_renewed_ca(kind, tmp_path):
    authority, ca_file = Authority(), tmp_path / "ca.pem"
    (pem := tmp_path / "server.pem").write_text(authority.issue(host="127.0.0.1").pem())
    with ScriptedServer(lambda _: Answer(headers={"ETag": "1"}), certificate=str(pem)) as target, asyncio.Runner() as runner:
        config = {
            "http.url": target.url, "store.url": target.url, "tls.ca.file": Authority().write(ca_file), "s3.bucket.name": "b",
            "format.class": "JsonFormat", "flush.size": "1", "aws.access.key.id": "k", "aws.secret.access.key": "s",
        }  # fmt: skip
        sink = kind(settings_from(kind.settings_class, config), SinkRun(config))
        runner.run(sink.open())
        authority.write(ca_file)
        runner.run(sink.write([ConnectRecord("t", 7, partition=0, offset=0)]))
        runner.run(sink.close())
    assert [one.body.strip() for one in target.asked] == [b"7"]


def test_cdc_takes_several_hosts_their_addresses_a_revocation_list_and_a_key_password(server, tmp_path):
    crl, key, client = tmp_path / "crl.pem", tmp_path / "key.pem", server.authority.issue()
    encryption = serialization.BestAvailableEncryption(b"s3cret")
    key.write_bytes(client.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))
    with socket.socket() as failed_server, closing(Database(server.jdbc_url, None, None)) as database:
        failed_server.bind(("127.0.0.1", 0))
        url = parse_url(
            f"host=127.0.0.2,127.0.0.2 hostaddr=127.0.0.1,127.0.0.1 port={failed_server.getsockname()[1]},{server.port} "
            f"user={server.user} dbname=postgres sslmode=verify-full sslrootcert={server.files['ca']} sslcrl={crl} "
            f"sslcert={client.write(tmp_path / 'client.pem')} sslkey={key} sslpassword=s3cret"
        )
        kept = ("database.", "tls.", "topic.prefix", "slot.name", "publication.name")
        config = {name: text for name, text in source_config(url, "shop", "x").items() if name.startswith(kept)}
        config |= {"table.include.list": "public.orders", "topic.repair": "false"}
        with pytest.raises(ConnectError, match="revocation list"):
            try_source(PostgresChanges, config, count=1)
        crl.write_bytes(server.authority.revocation_list(server.identity.certificate))
        with pytest.raises(ConnectError, match="revoked"):
            try_source(PostgresChanges, config, count=1)
        crl.write_bytes(server.authority.revocation_list())
        snapshot = try_source(PostgresChanges, config, count=1)
        with database.engine.begin() as connection:
            connection.exec_driver_sql("INSERT INTO orders VALUES (2)")
            connection.exec_driver_sql("DELETE FROM orders WHERE id = 2")
        streamed = try_source(PostgresChanges, config, count=1, offsets=snapshot.next_offsets)
    assert [record.value["op"] for record in snapshot.records + streamed.records] == ["r", "c"]
