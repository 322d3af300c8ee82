"""The arguments and credentials that `odradek up --all` gives to its servers."""

import argparse
import socket

import pytest

from odradek.broker.formatting import format_if_empty
from odradek.cli.node import companion_choice, up
from odradek.cli.node.companion_plan import plan_servers, registry_properties
from odradek.cli.node.properties import up_properties
from odradek.cli.node.secured_node import secured
from odradek.cli.node.security_folder import read_node_password, read_user_password
from odradek.cli.problems import CommandFailed
from odradek.config.broker.settings_file import load_broker_settings
from tests.support.odradek_node import free_port


@pytest.fixture(autouse=True)
def postgres_default(monkeypatch):
    port = free_port()
    monkeypatch.setattr(companion_choice, "POSTGRES_PORT_DEFAULT", port)
    return port


def plan(data, *words, assignments=None):
    """Return the plans by server name, and the security folder."""
    parser = argparse.ArgumentParser()
    up.add_arguments(parser)
    options = parser.parse_args(words)
    properties, logins = up_properties(host=options.host, port=0, data=data, file={}, assignments=assignments or {}), None
    if options.secure:
        properties, logins = secured(properties, data, options.host)
    settings = load_broker_settings(properties)
    format_if_empty(settings)
    return {one.kind.name: one for one in plan_servers(options, settings, logins, data)}, logins


def value(server, option):
    return server.words[server.words.index(option) + 1] if option in server.words else None


def test_plain_up_has_no_companions(tmp_path):
    assert plan(tmp_path / "data")[0] == {}


def test_allowed_origins_reach_only_sql_and_the_rest_proxy(tmp_path):
    servers, _ = plan(tmp_path / "data", "--all", "--allow-origin", "https://a.example", "--allow-origin", "https://b.example")
    settings = {name: value(server, "--set") for name, server in servers.items() if "--set" in server.words}
    assert settings == dict.fromkeys(("sql", "rest"), "access.control.allow.origin=https://a.example,https://b.example")


def test_servers_receive_each_others_addresses(tmp_path):
    servers, _ = plan(tmp_path / "data", "--all", "--registry-port", "0")
    registry = f"http://127.0.0.1:{value(servers['registry'], '--port')}"
    assert not registry.endswith(":0")
    assert [value(servers["sql"], one) for one in ("--registry", "--connect")] == [registry, "http://127.0.0.1:8083"]
    assert [value(servers["console"], one) for one in ("--registry", "--sql")] == [registry, "http://127.0.0.1:8088"]
    assert value(servers["sql"], "--state-dir").startswith(f"{tmp_path}/data.sql/")
    assert "--allow-anonymous" not in servers["console"].words


def test_postgres_port_starts_the_sql_server(tmp_path):
    servers, _ = plan(tmp_path / "data", "--postgres-port", "5433")
    assert {name: value(one, "--postgres-port") for name, one in servers.items()} == {"sql": "5433"}


def test_all_opens_the_postgres_port_only_on_loopback_unless_it_is_named(tmp_path, postgres_default):
    implied = plan(tmp_path / "data", "--all", "--host", "0.0.0.0")[0]["sql"]
    named = plan(tmp_path / "data", "--all", "--host", "0.0.0.0", "--postgres-port", "6000")[0]["sql"]

    assert (value(implied, "--postgres-host"), value(implied, "--postgres-port")) == ("localhost", str(postgres_default))
    assert "--or-free-postgres-port" in implied.words
    assert not {"--postgres-host", "--or-free-postgres-port"} & set(named.words)
    assert "--postgres-port" not in plan(tmp_path / "data", "--sql")[0]["sql"].words


def test_postgres_port_of_all_moves_when_it_is_taken_or_free_ports_are_requested(tmp_path, postgres_default, caplog):
    def port_with(*words):
        return int(value(plan(tmp_path / "data", "--all", *words)[0]["sql"], "--postgres-port"))

    with socket.create_server(("127.0.0.1", postgres_default)):
        assert port_with("--port", "0") != postgres_default
        assert "another port" not in caplog.text
        assert port_with() - postgres_default in companion_choice.FALLBACK_PORT_STEPS
        assert "the PostgreSQL listener uses another port" in caplog.text
    assert port_with("--console-port", str(postgres_default)) != postgres_default


def test_secured_node_with_a_users_file_keeps_using_it(tmp_path):
    plan(tmp_path / "data", "--secure")[1].users.write_text("{}")
    servers, logins = plan(tmp_path / "data", "--all", "--secure", "--host", "0.0.0.0")
    assert {name: (value(one, "--host"), "--tls-certificate" in one.words, "--users" in one.words) for name, one in servers.items()} == {
        "registry": ("0.0.0.0", True, True),
        "connect": ("localhost", False, True),
        "sql": ("0.0.0.0", True, True),
        "console": ("0.0.0.0", True, False),
        "rest": ("localhost", True, False),
    }
    password = read_user_password(logins)
    assert servers["sql"].client_settings["ksql.schema.registry.basic.auth.user.info"] == f"admin:{password}"
    assert not [word for one in servers.values() for word in one.words if password in word or word == "--allow-anonymous"]
    console = servers["console"].client_settings
    assert console["security.protocol"] == "SASL_SSL"
    assert not [name for name in console if "password" in name or "keystore" in name]


@pytest.mark.parametrize(("option", "message"), [("--sql", "need --users"), ("--console", "needs SASL"), ("--rest", "needs SASL")])
def test_open_server_is_rejected_next_to_a_node_with_acls(tmp_path, option, message):
    with pytest.raises(CommandFailed) as raised:
        plan(tmp_path / "data", option, assignments={"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
    assert message in raised.value.what


def test_chosen_ports_differ_and_are_below_the_ephemeral_range(tmp_path):
    servers, _ = plan(tmp_path / "data", *(f"--{name}-port=0" for name in ("registry", "connect", "sql", "console", "postgres")))
    ports = {int(value(one, "--port")) for one in servers.values()} | {int(value(servers["sql"], "--postgres-port"))}
    assert len(ports) == 5
    assert max(ports) < 32_768


@pytest.mark.parametrize(("host", "connect"), [("0.0.0.0", "https"), ("127.0.0.1", "http")])
def test_kafka_acls_govern_the_servers_of_a_new_secured_node(tmp_path, host, connect):
    servers, logins = plan(tmp_path / "data", "--all", "--secure", "--host", host, assignments={"odradek.audit.file": "audit.jsonl"})
    for name in ("registry", "connect", "sql"):
        assert {"--kafka-acls", "User:admin;User:node", "--audit-file=audit.jsonl"} <= set(servers[name].words)
    assert value(servers["sql"], "--connect").startswith(f"{connect}://")
    assert read_node_password(logins) not in repr([one.words for one in servers.values()])
    assert read_node_password(logins) not in repr([servers[name].client_settings for name in ("console", "rest")])
    assert read_user_password(logins) not in repr([one.client_settings for one in servers.values()])


def test_switch_to_kafka_acls_lasts_without_the_flag(tmp_path):
    plan(tmp_path / "data", "--secure")[1].users.write_text("{}")
    for words in (["--kafka-acls"], []):
        assert "--kafka-acls" in plan(tmp_path / "data", "--secure", "--sql", *words)[0]["sql"].words


def test_kafka_acls_are_rejected_on_an_open_node(tmp_path):
    with pytest.raises(CommandFailed, match="needs an authorizer"):
        plan(tmp_path / "data", "--sql", "--kafka-acls")


@pytest.mark.parametrize(
    ("words", "given", "has_registry"),
    [
        (["--all"], {}, True),
        (["--registry", "--users", "users.txt"], {}, False),
        (["--registry", "--users", "users.txt"], {"confluent.basic.auth.user.info": "ann:secret"}, True),
    ],
)
def test_iceberg_tables_use_the_registry_if_the_node_can_authenticate(words, given, has_registry):
    parser = argparse.ArgumentParser()
    up.add_arguments(parser)

    found = registry_properties(parser.parse_args(words), given, None)

    assert found.get("odradek.iceberg.registry") == (found["confluent.schema.registry.url"] if has_registry else None)
