"""Secrets that configurations refer to."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from odradek.base.errors import SettingError
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import DEFAULTS_REVISION
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.worker.validation import validated
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.odradek_node import free_port
from tests.support.polling import eventually

SECRET = "correct horse"


@pytest.fixture
def broker():
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka:
        yield kafka


def test_references_lead_to_files_directories_and_the_environment(tmp_path: Path) -> None:
    (tmp_path / "db.properties").write_bytes("\ufeffuser=me\r\npass\\ word=ä b\r\n".encode())
    (tmp_path / "token").write_text("abcd\n")
    worker = {
        "config.providers": "file, directory,env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    }
    providers = ConfigProviders.of(worker, {"HOST": "h1"})
    given = {
        "url": f"jdbc:postgresql://${{env:HOST}}/x?user=${{file:{tmp_path}/db.properties:user}}",
        "password": f"${{file:{tmp_path}/db.properties:pass word}}",
        "token": f"${{directory:{tmp_path}:token}}",
        "topic.name": "${topic}-${other:x}",
    }
    resolved = providers.resolved(given)
    assert resolved == {"url": "jdbc:postgresql://h1/x?user=me", "password": "ä b", "token": "abcd", "topic.name": "${topic}-${other:x}"}
    assert providers.hidden("no abcd here") == f"no {given['token']} here"
    assert ConfigProviders.of({}).resolved(given) == given


@pytest.mark.parametrize(
    ("reference", "message"),
    [
        ("${file:/etc/passwd:root}", "/etc/passwd is not under config.providers.file.param.allowed.paths"),
        ("${file:{tmp}/none:x}", "{tmp}/none cannot be read: No such file or directory"),
        ("${file:{tmp}/../../../etc/passwd:x}", "is not under"),
        ("${directory:{tmp}:../x}", "../x is not a file name in {tmp}"),
        ("${env:SECRET}", "the worker's environment has no variable SECRET"),
    ],
)
def test_a_reference_that_leads_nowhere_is_named(tmp_path: Path, reference: str, message: str) -> None:
    worker = {
        "config.providers": "file,directory,env",
        "config.providers.file.param.allowed.paths": str(tmp_path),
        "config.providers.env.param.allowlist.pattern": "PUBLIC_.*",
    }
    with pytest.raises(SettingError, match=r"^password=") as caught:
        ConfigProviders.of(worker, {"SECRET": "x"}).resolved({"password": reference.replace("{tmp}", str(tmp_path))})
    assert message.replace("{tmp}", str(tmp_path)) in str(caught.value)


def test_an_unknown_provider_is_refused() -> None:
    with pytest.raises(SettingError, match="supported; use FileConfigProvider"):
        ConfigProviders.of({"config.providers": "vault", "config.providers.vault.class": "com.example.VaultConfigProvider"})


@pytest.mark.parametrize(
    ("name", "text", "provider"),
    [
        ("file", "/data/${env:REGION}.txt", "env"),
        ("transforms.add.static.value", "${directory:/run/secrets:region}", "directory"),
        ("connection.password", "${vault:db:password}", "vault"),
        ("file", "${topic}-${other:x}", None),
        ("connection.password", "a${b:c}", None),
        ("file", "${listed:REGION}", None),
    ],
)
def test_validation_rejects_a_reference_to_a_provider_that_is_not_listed(tmp_path, name, text, provider):
    worker = {
        "bootstrap.servers": f"127.0.0.1:{free_port()}",
        "config.providers": "listed",
        "config.providers.listed.class": "EnvVarConfigProvider",
    }
    providers = ConfigProviders.of(worker, {"REGION": "east"})
    config = {"name": "c", "connector.class": "jdbc-sink", "topics": "t", "connection.url": f"jdbc:sqlite:{tmp_path}/shop.db", name: text}

    problems = asyncio.run(validated(Catalog.installed(), config, worker, providers, DEFAULTS_REVISION)).problems

    if provider is None:
        assert problems == {}
    else:
        assert list(problems) == [name]
        assert f"add {provider} to the worker's config.providers" in problems[name][0]


@pytest.mark.parametrize("name", ["database.password", "tls.key.password"])
@pytest.mark.parametrize("connector", ["postgres-changes", "mysql-changes"])
def test_no_password_of_a_database_source_is_sent_as_a_reference(connector, name):
    config = {"name": "c", "connector.class": connector, name: "${vault:db:password}"}

    problems = asyncio.run(validated(Catalog.installed(), config, {}, ConfigProviders.of({}), DEFAULTS_REVISION)).problems

    assert "add vault to the worker's config.providers" in problems[name][0]


@dataclass(frozen=True, kw_only=True)
class LeakySettings:
    leaky_password: Password = setting("A password.")


class Leaky(SinkConnector[LeakySettings]):
    """Tells everybody what it was told."""

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        text = str.__str__(self.settings.leaky_password)
        logging.getLogger("odradek.connect").warning(f"logged in with {text}", extra={"password": text})
        raise ConnectError(f"the server does not know {text}")


def test_a_secret_reaches_the_connector_and_nothing_else(broker: Kafka, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "secrets").write_text(f"leaky={SECRET}")
    reference = f"${{file:{tmp_path}/secrets:leaky}}"
    with WorkerServer(broker.bootstrap, {"config.providers": "file"}, connectors=[Leaky]) as worker:
        broker.create_topic("t").send("1")
        config = {"connector.class": "Leaky", "topics": "t", "leaky.password": reference, "restart.delay.ms": "0"}
        assert worker("PUT /connectors/c/config", {**config, "leaky.password": f"{reference[:-1]}y}}"})[0] == 400
        assert worker("PUT /connectors/c/config", config)[0] == 201
        worker.wait_for("c", "RUNNING", "FAILED")
        shown = [worker(f"GET /connectors/c{part}")[1] for part in ("", "/config", "/tasks", "/status", "/logs")]
        shown.append(worker("PUT /connector-plugins/Leaky/config/validate", {**config, "name": "c"})[1])
        text = json.dumps(shown, ensure_ascii=False)
    stored = [str(one) for topic in ("connect-configs", "connect-status") for one in broker.topic(topic).records()]
    assert f"the server does not know {reference}" in text
    assert f"logged in with {reference}" in text
    assert SECRET not in text + caplog.text + "".join(stored)
    assert any(reference in one for one in stored)


class Rejecting(SinkConnector[LeakySettings]):
    async def write(self, records):
        for record in records:
            await self.context.report(record, ValueError(f"no row for {str.__str__(self.settings.leaky_password)}"))


@pytest.mark.parametrize(("is_provided", "isolation"), [(False, "thread"), (True, "process")])
def test_password_is_not_written_to_the_status_topic_or_the_dlq(broker, tmp_path, is_provided, isolation):
    (tmp_path / "secrets").write_text(f"leaky={SECRET}")
    password = f"${{file:{tmp_path}/secrets:leaky}}" if is_provided else SECRET
    config = {"topics": "t", "leaky.password": password, "restart.delay.ms": "0", "tasks.isolation": isolation}
    dlq = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dlq", "errors.deadletterqueue.context.headers.enable": "true"}
    broker.create_topic("t").send("1")
    rejected = broker.create_topic("dlq")
    with WorkerServer(broker.bootstrap, {"config.providers": "file"}, connectors=[Leaky, Rejecting]) as worker:
        assert worker("PUT /connectors/fails/config", {**config, "connector.class": "Leaky"})[0] == 201
        assert worker("PUT /connectors/rejects/config", {**config, **dlq, "connector.class": "Rejecting"})[0] == 201
        worker.wait_for("fails", "RUNNING", "FAILED")
        eventually(lambda: len(rejected.records()), 1)

    stored = str([(one.value, one.headers) for one in (*rejected.records(), *broker.topic("connect-status").records())])
    shown = password if is_provided else "[hidden]"
    assert f"no row for {shown}" in stored
    assert f"does not know {shown}" in stored
    assert SECRET not in stored
