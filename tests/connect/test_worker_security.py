"""Kafka's security settings, TLS between workers, and users files."""

import argparse

import pytest

from odradek.base.errors import SettingError
from odradek.cli.connect.listener import listener_of
from odradek.cli.connect.run import add_arguments
from odradek.client.blocking import Producer
from odradek.connect.core.override_policy import ALLOWLIST, POLICY, override_problems
from odradek.web.access.settings import AccessSettings
from odradek.web.login import password_hash
from tests.access.connect_workers import failure, sink, source
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.connect.worker_server import WorkerServer
from tests.support.certificates import Authority
from tests.web.hosted import users_file

PAGE = "https://page.example"
READER = "Read", "password"


def listener(config):
    add_arguments(parser := argparse.ArgumentParser())
    return listener_of(parser.parse_args(["--port", "0"]), config)


@pytest.fixture(scope="module")
def workers(broker, tmp_path_factory):
    folder, authority, names = tmp_path_factory.mktemp("workers"), Authority(), ("Read", "Write")
    digest = {"algorithm": "sha256", "salt": "s", "password_hash": password_hash("password", "s", "sha256")}
    users = {"users": [{"username": name, **digest} for name in names]}
    users["permissions"] = [{"username": name, "operation": name, "resource": ".*"} for name in names]
    config = {
        "listeners": "https://127.0.0.1:1",
        "listeners.https.ssl.keystore.type": "PEM",
        "listeners.https.ssl.keystore.location": authority.issue().write(folder / "worker.pem"),
        "listeners.https.ssl.truststore.location": authority.write(folder / "ca.pem"),
        "listeners.https.ssl.client.auth": "none",
        "access.control.allow.origin": PAGE,
        POLICY: "None",
    }
    host, peer_tls = listener(config)
    plan = {"host": host, "peer_tls": peer_tls, "access": AccessSettings(users=users_file(folder, users)), "auth": ("Write", "password")}
    with WorkerServer(broker.bootstrap, config, **plan) as leader, WorkerServer(broker.bootstrap, config, **plan) as follower:
        yield leader, follower


@pytest.mark.parametrize(
    "setting",
    [
        "listeners=https://127.0.0.1:1",
        "listeners=http://127.0.0.1:1,https://127.0.0.1:2",
        "listeners.https.ssl.keystore.location=unused.pem",
        "listeners.https.ssl.client.auth=required",
        "ssl.client.auth=required",
        "rest.advertised.listener=https",
        "rest.extension.classes=BasicAuthSecurityRestExtension",
        "admin.listeners=",
        "response.http.headers.config=add X-Frame-Options: DENY",
        "inter.worker.signature.algorithm=HmacSHA512",
        "producer.sasl.mechanisms=PLAIN",
    ],
)
def test_unenforced_setting_stops_the_start_with_its_name(setting):
    name, value = setting.split("=")
    with pytest.raises(SettingError, match=name):
        listener({name: value})


def test_override_policies():
    assert list(override_problems({}, {"producer.override.sasl.login.class": "x.Y"})) == ["producer.override.sasl.login.class"]
    login, acks = "consumer.override.sasl.jaas.config", "producer.override.acks"
    principal = "org.apache.kafka.connect.connector.policy.PrincipalConnectorClientConfigOverridePolicy"
    policies = [{}, {POLICY: "None"}, {POLICY: principal}, {POLICY: "Allowlist"}, {POLICY: "Allowlist", ALLOWLIST: "retries, acks"}]
    forbidden = [list(override_problems(one, {login: "", acks: "1"})) for one in policies]
    assert forbidden == [[], [login, acks], [acks], [login, acks], [login]]
    with pytest.raises(SettingError, match=POLICY):
        override_problems({POLICY: "com.example.Own"}, {})


def test_connectors_client_settings_are_enforced_or_rejected(workers):
    for name, message in (("producer.override.acks", "'None' policy does not allow 'acks'"), ("producer.sasl.password", "not enforced")):
        assert message in workers[0]("PUT /connectors/x/config", source("x") | {name: "1"})[1]["message"]


def test_policy_also_stops_a_stored_connector(broker):
    config = {"group.id": "policy", **{f"{kind}.storage.topic": f"policy-{kind}" for kind in ("config", "offset", "status")}}
    with WorkerServer(broker.bootstrap, config) as worker:
        assert worker("PUT /connectors/x/config", source("x") | {"producer.override.linger.ms": "1"})[0] == 201
    with WorkerServer(broker.bootstrap, config | {POLICY: "None"}) as worker:
        assert "policy does not allow" in failure(worker, "x")
        worker("PUT /connectors/x/stop")
        worker.wait_for("x", "STOPPED")


def test_both_workers_run_connectors_with_tls_and_users(workers):
    follower = workers[1]
    for name in "abcd":
        assert follower(f"PUT /connectors/{name}/config", source(name))[0] == 201
        follower.wait_for(name, "RUNNING", "RUNNING")
    used = {"https://" + follower(f"GET /connectors/{name}/status")[1]["connector"]["worker_id"] for name in "abcd"}
    assert used == {one.url for one in workers}


def test_listed_origin_may_use_only_the_listed_methods(workers):
    assert workers[0]("GET /", headers={"Origin": PAGE})[0] == 200
    assert workers[0]("DELETE /connectors/x", headers={"Origin": PAGE})[0] == 403
    assert workers[0]("GET /", headers={"Origin": "https://other.example"})[0] == 403


def test_reader_gets_no_secret(broker, workers):
    with Producer(broker.bootstrap) as producer:
        producer.send("hooked", b"1")
    worker = workers[1]
    with ScriptedServer(lambda asked: Answer(401, f"rejected {asked.headers['x-key']} for {asked.path}")) as target:
        config = sink(target.url.replace("//", "//me:m4rker-1@") + "/hooks/m4rker-2?k=m4rker-3", "hooked")
        config |= {"http.headers.additional": "X-Key:m4rker-4", "oauth2.client.secret": "m4rker-5", "restart.delay.ms": "0"}
        config |= {"column.mask.hash.SHA-256.with.salt.m4rker-6": "a", "name": "hook", "max.retries": "0"}
        assert worker("PUT /connectors/hook/config", config)[0] == 201
        assert "rejected" in failure(worker, "hook")
    paths = ("?expand=info&expand=status", *(f"/hook{part}" for part in ("", "/config", "/tasks", "/status", "/tasks/0/status", "/logs")))
    for path in paths:
        status, body = worker(f"GET /connectors{path}", auth=READER)
        assert (status, "m4rker" in str(body)) == (200, False), body
    assert worker("GET /connectors/hook/config")[1] == config
    assert worker("PUT /connector-plugins/http-sink/config/validate", config, auth=READER)[0] == 403
