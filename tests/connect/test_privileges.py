"""What needs an administrator, and where the worker's credentials go. No test here opens a connection."""

import asyncio
from dataclasses import make_dataclass
from unittest.mock import AsyncMock, Mock

import pytest

from odradek.cli.connect import serving
from odradek.connect import SinkConnector
from odradek.connect.access.admission import Admission
from odradek.connect.access.privileges import privileged
from odradek.connect.access.request_slots import WAITING_MAX, RequestSlots
from odradek.connect.access.rights import Rights
from odradek.connect.client_settings import ClientSettings
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.converters import registry_settings
from odradek.connect.converters.worker_registry import with_registry
from odradek.connect.core.owners import OWNER
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.errors import AccessDenied
from odradek.connect.store.state import State
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import Refusal
from odradek.web.access.access import Access, basic_authorization
from odradek.web.refusal import HttpRefusal

CATALOG = Catalog.installed()
KEYS = {"aws.access.key.id": "id", "aws.secret.access.key": "secret"}
PLUGINS = {"key.converter": "Avro", "header.converter": "Protobuf", "value.converter": "CloudEvents", "transforms": "t,j"}
PLUGINS["transforms.t.type"] = "io.debezium.connector.postgresql.transforms.timescaledb.TimescaleDb"
PLUGINS["transforms.j.type"] = "io.yokota.kafka.connect.transform.jsonata.JsonataTransformation"


def found(connector, config):
    return privileged(CATALOG.find(connector), config, {}, ConfigProviders.of({"config.providers": "env"}, {}))


@pytest.mark.parametrize(
    "case",
    [
        "jdbc-sink connection.url jdbc:sqlite:x.db",
        "jdbc-source connection.url sqlite+pysqlite://host/x.db",
        "jdbc-sink connection.url jdbc:mysql://db/x?local_infile=1",
        "jdbc-sink connection.url jdbc:postgresql://db/x?sslKey=key.pem",
        "jdbc-sink connection.url postgresql+psycopg://db/x",
        "debezium-jdbc-sink connection.url postgresql://%2Ffolder/x",
        "postgres-changes database.hostname /folder",
        "postgres-changes database.hostname db/x?passfile=x#",
        "postgres-changes database.sslkey key.pem",
        "mysql-changes signal.kafka.bootstrap.servers broker:1",
        "confluent-http-sink reporter.bootstrap.servers broker:1",
        "redis-sink redis.uri unix://socket",
        "redis-keys redis.uri rediss://cache?ssl_keyfile=key.pem",
        "redis-stream redis.host cache?ssl_keyfile=key.pem#",
        "s3-sink store.url file://folder",
        "s3-source store.url gs://",
        "s3-sink s3.credentials.provider.sts.role.arn role",
        "sample-source schema.filename x.avsc",
        "http-sink tls.key.file key.pem",
        "elasticsearch-sink elastic.https.ssl.keystore.location key.pem",
        "http-sink consumer.override.bootstrap.servers broker:1",
        "http-sink consumer.override.enable.auto.commit true",
        "http-source producer.override.transactional.id other",
        "http-source admin.override.sasl.mechanism PLAIN",
        "http-sink key.converter.schema.registry.ssl.keystore.location key.pem",
        "http-sink header.converter.odradek.owner User:admin",
        "http-sink value.converter.avro.ssl.truststore.location ca.pem",
        "http-sink value.converter.avro.odradek.owner User:admin",
        "http-source transforms.t.database.sslkey key.pem",
        "http-source transforms.j.expr $",
        "http-sink tasks.isolation thread",
    ],
)
def test_setting_needs_an_administrator(case):
    connector, name, value = case.split()
    assert found(connector, KEYS | PLUGINS | {name: value}) == [name]


@pytest.mark.parametrize(
    "case",
    [
        "jdbc-sink connection.url jdbc:postgresql://db:5432/x?user=me&password=p&sslmode=require",
        "elasticsearch-sink connection.url https://a:9200,https://b:9200",
        "postgres-changes database.hostname db.example",
        "redis-sink redis.uri rediss://me:p@cache/0",
        "s3-sink store.url https://store.example",
        "http-sink http.ssl.truststore.certificates PEM",
        "http-sink consumer.override.max.poll.records 1",
        "jdbc-sink table.name.format ${topic}",
    ],
)
def test_usual_setting_needs_none(case):
    connector, name, value = case.split()
    assert found(connector, KEYS | PLUGINS | {name: value}) == []


def test_whatever_was_not_reviewed_needs_an_administrator(monkeypatch):
    assert found("file-sink", {}) == ["the connector FileSink"]
    assert privileged(type("Own", (SinkConnector,), {}), {}, {}, ConfigProviders()) == ["the connector Own"]
    assert found("http-sink", {"any": "a${env:HOME}"}) == ["a config provider in any"]
    assert "cloud credentials" in found("s3-sink", KEYS | {"aws.secret.access.key": " "})[0]
    monkeypatch.setattr(CATALOG.find("http-sink"), "settings_class", make_dataclass("Later", [("spool", str)]))
    assert found("http-sink", {"spool": "x"}) == ["spool"]


@pytest.mark.parametrize("is_inherited", [True, False])
def test_registry_credentials_go_only_to_the_workers_url(is_inherited):
    url = "schema.registry.url"
    lent = {url: "https://127.0.0.1:1", "basic.auth.user.info": "worker:secret"}
    layers = (lent, {}) if is_inherited else ({}, lent)
    for own in ({}, {url: "http://localhost:1/"}, {"odradek.owner": ""}):
        assert with_registry(own, *layers, "User:a") == lent | {"odradek.owner": "User:a"}
    for own in ({url: "https://127.0.0.1:1,http://other"}, {"proxy.host": "other"}, {"ssl.endpoint.identification.algorithm": ""}):
        assert "worker:secret" not in with_registry(own, *layers, "User:a").values()


def test_connectors_own_credentials_replace_the_workers():
    client = ClientSettings({"sasl.username": "worker", "sasl.password": "secret"}, {"admin.override.sasl.jaas.config": "own"})
    assert client.admin() == {"sasl.jaas.config": "own"}


def test_record_is_not_skipped_when_the_registry_sees_a_revocation_first():
    letters = AsyncMock()
    errors = RecordErrors(Mock(is_tolerant=True), letters, None, None, Mock(), AsyncMock(side_effect=AccessDenied))
    with pytest.raises(AccessDenied):
        asyncio.run(errors.give_up(Mock(error=RegistryRefused("schema 1", Refusal(404, 40403, "not found"))), Mock()))
    letters.send.assert_not_called()


def test_requests_of_one_user_wait_and_do_not_delay_another():
    slots, started, release = RequestSlots(2), [], asyncio.Event()

    async def request(user):
        async with slots.held(user):
            started.append(user)
            release.set() if user == "other" else await release.wait()

    async def run():
        return await asyncio.gather(*map(request, ["busy"] * (WAITING_MAX + 3) + ["other"]), return_exceptions=True)

    assert [one.status for one in asyncio.run(run()) if one] == [429]
    assert started[:3] == ["busy", "busy", "other"]


def test_masking_does_not_reveal_another_teams_reference():
    providers = ConfigProviders.of({"config.providers": "env"}, {"A": "orders", "B": "orders"})
    first, second, third = ({"odradek.stored.owner": "User:a", "x": text} for text in ("${env:A}", "${env:B}", "orders"))
    for config in (first, second, third, first):
        assert providers.hidden(providers.resolved(config)["x"], config) == config["x"]


def test_worker_without_acls_does_not_run_a_connector_that_has_an_owner():
    rights, config = Rights(Access(), CATALOG, None, None), {"name": "orders", OWNER: "User:payments;scram"}
    assert rights.report(config, rights.denial(config)).endswith("payments may not run connectors on a worker without --kafka-acls")
    assert rights.denial({"name": "orders"}) is None


def test_administrator_cannot_give_a_team_a_connector_with_their_own_password():
    admin = Mock(principal="User:admin", authorization=basic_authorization("admin", "secret"))
    config = {"name": "orders", "odradek.owner": "payments", "value.converter.basic.auth.user.info": "admin:secret"}
    with pytest.raises(HttpRefusal, match=r"your password in value\.converter"):
        Admission(Mock(), State()).owned(admin, config)


@pytest.mark.parametrize(
    ("text", "inherits"),
    [("group.id=a", True), ("bootstrap.servers=127.0.0.1:2", False), ("security.protocol=SASL_SSL\nsasl.jaas.config=own", False)],
)
def test_password_of_the_context_goes_only_to_its_own_cluster(tmp_path, text, inherits):
    (file := tmp_path / "worker.properties").write_text(text)
    options = Mock(
        config=file,
        set=[],
        bootstrap="127.0.0.1:1",
        context_settings={},
        client_settings={"sasl.password": "secret"},
        is_cluster_given=False,
    )
    assert ("sasl.password" in serving._config(options)) == inherits


def test_converter_accepts_confluents_prefixed_name_for_the_registry_user(monkeypatch):
    monkeypatch.setattr(registry_settings, "RegistryClient", lambda settings: settings)
    assert registry_settings.registry_settings({"schema.registry.basic.auth.user.info": "a:b"}).registry == {"basic.auth.user.info": "a:b"}
