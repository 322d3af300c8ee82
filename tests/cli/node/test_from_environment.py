"""How `odradek start --from-env` maps the variables and mounted files of the Kafka images to settings and to a first format."""

import json
import random
import re
from pathlib import Path

import pytest

from odradek.base.clock import SystemClock
from odradek.base.errors import SettingError, StartRefused
from odradek.broker.formatting import InitialQuorum, format_directories
from odradek.cli.main import main
from odradek.cli.node.container import start
from odradek.cli.node.container.environment import read_environment
from odradek.cli.node.container.first_start import CLUSTER_ID_DEFAULT, plan_format
from odradek.config.broker.settings_file import load_broker_settings
from odradek.security.jaas import parse_login_module
from odradek.storage.files.filesystem import RealFileSystem
from tests.docs.guide_text import DOCS, fragment_with, guide

APACHE = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENERS": "PLAINTEXT://localhost:0,CONTROLLER://localhost:9093",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
}
BITNAMI = {name.replace("KAFKA_", "KAFKA_CFG_"): value for name, value in APACHE.items()}
SASL_LISTENERS = "SASL_PLAINTEXT://localhost:0,CONTROLLER://localhost:9093"


@pytest.fixture
def read(tmp_path):
    return lambda base, **variables: read_environment(base | variables, tmp_path, None, {})


def mount(root, path, text):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)
    return str(root / path)


def plan(node):
    return plan_format(node, load_broker_settings(node.properties), RealFileSystem())


def format_storage(node):
    settings = load_broker_settings(node.properties)
    format_directories(settings, plan(node), filesystem=RealFileSystem(), clock=SystemClock(), rng=random.Random(1))


@pytest.mark.parametrize(
    ("variable", "name"),
    [
        ("KAFKA_ABC_DEF__GHI___JKL", "abc.def_ghi-jkl"),
        (
            "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SCRAM___SHA___256_SASL_JAAS_CONFIG",
            "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config",
        ),
        (
            "KAFKA_LISTENER_NAME_SASL_PLAINTEXT_SCRAM_SHA_256_SASL_JAAS_CONFIG",
            "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config",
        ),
    ],
)
def test_underscores_become_separators(read, variable, name):
    assert read(APACHE, KAFKA_LISTENERS=SASL_LISTENERS, **{variable: "x"}).properties[name] == "x"


def test_values_have_the_escapes_of_a_properties_file_unless_they_span_lines(read):
    properties = read(APACHE, KAFKA_A="one \\\n  two\\n\n", KAFKA_B="one\ntwo").properties
    assert (properties["a"], properties["b"]) == ("one two\n", "one\ntwo")


def test_empty_environment_gives_a_single_node(read, tmp_path):
    node = read({"KAFKA_PORT": "tcp://10.0.0.1:9092", "KAFKA_SSL_SERVICE_HOST": "10.0.0.1", "KAFKA_OPTS": "-Xmx1G"})
    assert node.ignored == ["KAFKA_OPTS"]
    assert node.properties["log.dirs"] == str(tmp_path / "var/lib/kafka/data")
    assert (plan(node).cluster_id, plan(node).quorum) == (CLUSTER_ID_DEFAULT, InitialQuorum.STATIC)


def test_first_example_of_the_guide_matches_the_image_and_its_default_settings(read, tmp_path):
    page = guide("deployment.md")
    commands = r"docker build -t (\S+) (\S+)\ndocker run -p 127\.0\.0\.1:(\d+):(\d+) \1\n"
    _, context, host_port, port = re.fullmatch(commands, fragment_with(page, "docker run")).groups()
    address, volume = re.search(r"clients at `(.*?)`.* volume at exactly `(.*?)`", page).groups()
    dockerfile = (DOCS.parent / context / "Dockerfile").read_text()
    properties = read({}).properties

    assert {f"EXPOSE {port}", f"VOLUME {volume}"} <= set(dockerfile.splitlines())
    assert '\nCMD ["odradek", "start", "--from-env"' in dockerfile
    assert re.search(rf"PLAINTEXT://(0\.0\.0\.0)?:{port}\b", properties["listeners"])
    assert address == f"localhost:{host_port}"
    assert f"PLAINTEXT://{address}" in properties["advertised.listeners"].split(",")
    assert properties["log.dirs"] == f"{tmp_path}{volume}"


def test_listeners_default_to_the_advertised_ports(read):
    assert read({"KAFKA_ADVERTISED_LISTENERS": "A://kafka:1,B://[::1]:2"}).properties["listeners"] == "A://0.0.0.0:1,B://0.0.0.0:2"


@pytest.mark.parametrize(
    ("base", "variable", "value"),
    [
        (APACHE, "KAFKA_CLIENT_PASSWORDS", "hunter2"),
        (APACHE, "KAFKA_CFG_SSL_CLIENT_AUTH", "hunter2"),
        (APACHE, "KAFKA_CONFLUENT_AUTHORIZER_ACCESS_RULE_PROVIDERS", "hunter2"),
        (APACHE, "KAFKA_SASL_UNKNOWN", "hunter2"),
        (APACHE, "KAFKA_SECURITY_PROTOCOL", "SASL_SSL"),
        (APACHE, "KAFKA_OPTS", "-Xmx1G -Djavax.net.ssl.trustStorePassword=hunter2"),
        (BITNAMI, "KAFKA_AUTHORIZER_CLASS_NAME", "hunter2"),
        (BITNAMI, "KAFKA_PRINCIPAL_BUILDER_CLASS", "hunter2"),
        (BITNAMI, "KAFKA_TLS_UNKNOWN_CLIENT_AUTH", "required"),
        (BITNAMI, "KAFKA_CFG_LDAP_URL", "hunter2"),
    ],
)
def test_security_variable_without_effect_stops_the_start(read, base, variable, value):
    with pytest.raises(SettingError, match="a security setting is never ignored") as raised:
        load_broker_settings(read(base, **{variable: value}).properties)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"ALLOW_PLAINTEXT_LISTENER": "no"}, "a listener uses PLAINTEXT"),
        ({"KAFKA_NODE_ID_COMMAND": "hostname"}, "runs no shell commands"),
        ({"KAFKA_CFG_LISTENERS": SASL_LISTENERS}, "no default password; set KAFKA_CLIENT_USERS"),
        ({"KAFKA_CFG_LISTENERS": SASL_LISTENERS, "KAFKA_CLIENT_USERS": "anna"}, "same number of entries"),
        ({"KAFKA_CFG_LISTENERS": "SSL://:1"}, "kafka.truststore.jks is not mounted"),
    ],
)
def test_incomplete_bitnami_environment_is_rejected(read, variables, message):
    with pytest.raises(SettingError, match=message):
        read(BITNAMI, **variables)


def test_bitnami_applies_only_its_aliases_without_cfg(read, tmp_path):
    node = read(BITNAMI, KAFKA_NUM_PARTITIONS="4", KAFKA_LOG_RETENTION_MS="1", KAFKA_ENABLE_KRAFT="yes", KAFKA_KRAFT_CLUSTER_ID="abc")
    assert (node.properties["num.partitions"], node.cluster_id) == ("4", "abc")
    assert "log.retention.ms" not in node.properties
    assert node.ignored == ["KAFKA_LOG_RETENTION_MS"]
    assert node.properties["log.dirs"] == str(tmp_path / "bitnami/kafka/data")


def test_bitnami_mounted_file_replaces_the_variables(read, tmp_path):
    mount(tmp_path, "bitnami/kafka/config/server.properties", "node.id=7\nlog.dirs=/data")
    node = read(BITNAMI)
    assert node.properties == {"node.id": "7", "log.dirs": "/data"}
    assert sorted(node.ignored) == sorted(BITNAMI)


def test_bitnami_tls_requires_client_certificates_by_default(read, tmp_path):
    for name in ("keystore.key", "keystore.pem", "truststore.pem"):
        mount(tmp_path, f"opt/bitnami/kafka/config/certs/kafka.{name}", name)
    password = mount(tmp_path, "password", "secret\n")
    node = read(BITNAMI, KAFKA_CFG_LISTENERS="SSL://:1", KAFKA_TLS_TYPE="PEM", KAFKA_CERTIFICATE_PASSWORD_FILE=password)
    assert {name: value for name, value in node.properties.items() if name.startswith("ssl.")} == {
        "ssl.client.auth": "required",
        "ssl.key.password": "secret",
        "ssl.keystore.key": "keystore.key",
        "ssl.keystore.certificate.chain": "keystore.pem",
        "ssl.truststore.location": str(tmp_path / "opt/bitnami/kafka/config/certs/kafka.truststore.pem"),
    }


def test_jaas_file_configures_each_sasl_listener(read, tmp_path):
    text = """
        /* { */ KafkaServer {
            org.apache.kafka.common.security.plain.PlainLoginModule required // ;
            user_anna="a;}//b";
        };
        controller.KafkaServer { PlainLoginModule required user_node="c"; };
        Client { some.ZooKeeperModule required; };
    """
    properties = read(
        APACHE,
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        KAFKA_OPTS=f"-Djava.security.auth.login.config={mount(tmp_path, 'jaas.conf', text)}",
    ).properties
    assert {name: parse_login_module(value).options for name, value in properties.items() if "jaas" in name} == {
        "listener.name.plaintext.plain.sasl.jaas.config": {"user_anna": "a;}//b"},
        "listener.name.controller.plain.sasl.jaas.config": {"user_node": "c"},
    }


@pytest.mark.parametrize(
    "text", ["KafkaServer { my.LdapLoginModule required; };", "KafkaServer { PlainLoginModule required };", "KafkaServer {"]
)
def test_unusable_jaas_file_stops_the_start(read, tmp_path, text):
    with pytest.raises(SettingError, match=r"jaas\.conf"):
        read(APACHE, KAFKA_LISTENERS=SASL_LISTENERS, KAFKA_OPTS=f"-Djava.security.auth.login.config={mount(tmp_path, 'jaas.conf', text)}")


def test_data_of_the_previous_image_is_found(read, tmp_path):
    mount(tmp_path, "tmp/kafka-logs/meta.properties", "")
    assert read(APACHE).properties["log.dirs"] == str(tmp_path / "tmp/kafka-logs")
    mount(tmp_path, "var/lib/kafka/data/meta.properties", "")
    with pytest.raises(SettingError, match="both hold data"):
        read(APACHE)


def test_formatted_storage_is_never_formatted_again(read, tmp_path):
    format_storage(read(APACHE, KAFKA_LOG_DIRS=str(tmp_path / "a"), CLUSTER_ID="first"))
    assert plan(read(APACHE, KAFKA_LOG_DIRS=f"{tmp_path / 'unmounted'},{tmp_path / 'a'}")) is None
    with pytest.raises(StartRefused, match="belongs to cluster first"):
        plan(read(APACHE, KAFKA_LOG_DIRS=str(tmp_path / "a"), CLUSTER_ID="second"))


def test_directory_with_other_files_is_not_formatted(read, tmp_path):
    mount(tmp_path, "var/lib/kafka/data/orders-0/00000000000000000000.log", "")
    with pytest.raises(StartRefused, match="is not empty"):
        plan(read(APACHE))


@pytest.mark.parametrize(
    ("servers", "initial", "quorum"),
    [
        ("localhost:9093", "", InitialQuorum.STANDALONE),
        ("other:9093", "", InitialQuorum.NONE),
        ("localhost:9093,localhost:9094", "", InitialQuorum.NONE),
        ("localhost:9093", "1@localhost:9093:4L6g3nShT-eMCtK--X86sw", InitialQuorum.NAMED),
    ],
)
def test_dynamic_quorum_is_standalone_only_without_other_controllers(read, servers, initial, quorum):
    variables = {"KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": servers, "KAFKA_INITIAL_CONTROLLERS": initial}
    assert plan(read(APACHE, KAFKA_CONTROLLER_QUORUM_VOTERS="", **variables)).quorum is quorum


def test_check_accepts_empty_storage_and_writes_nothing(tmp_path, monkeypatch, capsys):
    for name, value in (APACHE | {"KAFKA_LOG_DIRS": str(tmp_path / "data")}).items():
        monkeypatch.setenv(name, value.replace("CONTROLLER://localhost:9093", "CONTROLLER://127.0.0.1:0"))
    assert main(["start", "--from-env", "--check", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["would_start"]
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("base", "mounts", "directory"),
    [
        (APACHE, [], "var/lib/kafka/data"),
        (APACHE, ["bitnami/kafka"], "bitnami/kafka/data"),
        (APACHE, ["tmp/kafka-logs"], "tmp/kafka-logs"),
        (BITNAMI, [], "var/lib/kafka/data"),
        (BITNAMI, ["bitnami"], "bitnami/kafka/data"),
    ],
)
def test_new_storage_is_on_a_volume(read, tmp_path, monkeypatch, base, mounts, directory):
    volumes = [tmp_path / one for one in ("var/lib/kafka/data", *mounts)]
    monkeypatch.setattr(Path, "is_mount", lambda path: path in volumes)
    assert read(base).properties["log.dirs"] == str(tmp_path / directory)


@pytest.mark.parametrize("variable", [None, "KAFKA_LOG_DIRS", "KAFKA_LOG_DIR"])
@pytest.mark.parametrize("directory", ["var/lib/kafka/data", "var/lib/kafka/data/logs"])
def test_new_storage_is_rejected_if_the_volume_of_the_image_hides_the_mounted_one(read, tmp_path, monkeypatch, variable, directory):
    environment = APACHE | ({variable: str(tmp_path / directory)} if variable else {})
    volumes = [tmp_path / "var/lib/kafka", tmp_path / "var/lib/kafka/data"]
    monkeypatch.setattr(Path, "is_mount", lambda path: path in volumes)

    with pytest.raises(SettingError, match=r"mount it at \S+/var/lib/kafka/data instead"):
        read(environment)

    assert read(APACHE, KAFKA_LOG_DIRS=str(tmp_path / "var/lib/kafka/logs"))
    mount(tmp_path, f"{directory if variable else 'var/lib/kafka/data'}/meta.properties", "")
    assert read(environment)


def test_volume_above_the_data_directory_is_used_if_the_runtime_has_not_created_that_of_the_image(read, tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "is_mount", lambda path: path == tmp_path / "var/lib/kafka")

    assert read(APACHE).properties["log.dirs"] == str(tmp_path / "var/lib/kafka/data")


@pytest.mark.parametrize(
    ("base", "directory"), [({}, "opt/bitnami/kafka/config"), (BITNAMI, "opt/bitnami/kafka/config"), (BITNAMI, "mnt/shared/config")]
)
def test_mounted_settings_are_never_ignored(read, tmp_path, base, directory):
    mount(tmp_path, f"{directory}/server.properties", "authorizer.class.name=some.Authorizer")
    assert read(base).properties["authorizer.class.name"] == "some.Authorizer"


@pytest.mark.parametrize(
    ("host", "servers", "quorum"),
    [
        ("127.0.0.2", "127.0.0.1:9093", InitialQuorum.NONE),
        ("127.0.0.1", "127.0.0.1:9093,127.0.0.2:9093", InitialQuorum.NONE),
        ("", "localhost:9093", InitialQuorum.STANDALONE),
    ],
)
def test_controller_on_another_loopback_address_is_another_node(read, host, servers, quorum):
    variables = {
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": servers,
        "KAFKA_LISTENERS": f"PLAINTEXT://localhost:0,CONTROLLER://{host}:9093",
    }
    assert plan(read(APACHE, KAFKA_CONTROLLER_QUORUM_VOTERS="", **variables)).quorum is quorum


@pytest.mark.parametrize(
    ("base", "variable", "directory"),
    [(APACHE, "KAFKA_LOG_DIR", "var/lib/kafka/data"), (BITNAMI, "KAFKA_CFG_LOG_DIR", "bitnami/kafka/data")],
)
def test_log_dir_does_not_bypass_the_data_or_the_volume(read, tmp_path, monkeypatch, base, variable, directory):
    environment = base | {variable: str(tmp_path / "other/logs")}
    volumes = [tmp_path / directory]
    monkeypatch.setattr(Path, "is_mount", lambda path: path in volumes)
    with pytest.raises(SettingError, match=r"set log\.dirs instead"):
        read(environment)
    volumes.append(tmp_path / "other")
    assert "log.dirs" not in read(environment).properties
    mount(tmp_path, f"{directory}/meta.properties", "")
    with pytest.raises(SettingError, match=r"set log\.dirs instead"):
        read(environment)
    mount(tmp_path, "other/logs/meta.properties", "")
    assert "log.dirs" not in read(environment).properties


def test_bitnami_variables_override_a_file_in_the_installation_directory(read, tmp_path):
    mount(tmp_path, "opt/bitnami/kafka/config/server.properties", "log.retention.hours=168")
    properties = read(BITNAMI, KAFKA_CFG_LOG_RETENTION_HOURS="-1", KAFKA_CFG_LOG_DIRS="/data").properties
    assert (properties["log.retention.hours"], properties["log.dirs"]) == ("-1", "/data")


def test_settings_in_another_mounted_directory_are_not_ignored(read):
    read(BITNAMI, KAFKA_MOUNTED_CONF_DIR="/bitnami/kafka/config")
    with pytest.raises(SettingError, match="KAFKA_MOUNTED_CONF_DIR is not supported"):
        read(BITNAMI, KAFKA_MOUNTED_CONF_DIR="/config")


@pytest.mark.parametrize("variable", ["KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_OPTS_FILE", "JAVA_TOOL_OPTIONS_FILE"])
def test_security_options_are_found_in_other_jvm_variables(read, tmp_path, variable):
    option = "-Djdk.tls.server.protocols=TLSv1.3"
    with pytest.raises(SettingError, match="never ignored"):
        read(BITNAMI, **{variable: mount(tmp_path, "options", option) if variable.endswith("_FILE") else option})


def test_file_form_of_the_variable_prevents_formatting(read, tmp_path):
    assert not read(BITNAMI, KAFKA_SKIP_KRAFT_STORAGE_INIT_FILE=mount(tmp_path, "skip", "true")).may_format


def test_bitnami_security_variables_override_a_file_in_the_installation_directory(read, tmp_path):
    jaas = "listener.name.sasl_ssl.plain.sasl.jaas.config"
    lines = ["ssl.client.auth=none", "ssl.keystore.location=/key", "ssl.truststore.location=/old", f"{jaas}=PlainLoginModule required;"]
    mount(tmp_path, "opt/bitnami/kafka/config/server.properties", "\n".join(lines))
    environment = BITNAMI | {
        "KAFKA_CFG_LISTENERS": "SASL_SSL://localhost:0,CONTROLLER://localhost:9093",
        "KAFKA_TLS_CLIENT_AUTH": "required",
        "KAFKA_TLS_TRUSTSTORE_FILE": "/new",
        "KAFKA_CLIENT_PASSWORDS": "rotated",
    }
    properties = read(environment).properties
    assert (properties["ssl.client.auth"], properties["ssl.truststore.location"]) == ("required", "/new")
    assert '"user_user"="rotated"' in properties[jaas]
    properties = read(environment, KAFKA_CFG_SSL_CLIENT_AUTH="none", KAFKA_CFG_SSL_TRUSTSTORE_LOCATION="/old").properties
    assert (properties["ssl.client.auth"], properties["ssl.truststore.location"]) == ("none", "/old")


def test_log_dirs_in_the_installation_directory_does_not_bypass_the_bitnami_volume(read, tmp_path, monkeypatch):
    mount(tmp_path, "opt/bitnami/kafka/config/server.properties", f"log.dirs={tmp_path}/tmp/kafka-logs")
    monkeypatch.setattr(Path, "is_mount", lambda path: path == tmp_path / "bitnami/kafka")
    with pytest.raises(SettingError, match="set KAFKA_CFG_LOG_DIRS instead"):
        read(BITNAMI)
    assert read(BITNAMI, KAFKA_CFG_LOG_DIRS="/data").properties["log.dirs"] == "/data"
    mount(tmp_path, "opt/bitnami/kafka/config/server.properties", f"log.dirs={tmp_path}/bitnami/kafka/data")
    assert read(BITNAMI).properties["log.dirs"] == f"{tmp_path}/bitnami/kafka/data"


@pytest.mark.parametrize("setting", ["VOTERS=1@localhost:9093", "BOOTSTRAP_SERVERS=localhost:9093"])
@pytest.mark.parametrize("is_alone", [True, False])
def test_only_voter_warns_when_it_formats_its_storage(read, setting, is_alone, tmp_path, monkeypatch, caplog):
    name, own = setting.split("=")
    quorum = {f"KAFKA_CONTROLLER_QUORUM_{name}": own if is_alone else f"{own},{own.replace('1@', '2@').replace('9093', '9094')}"}
    variables = {key: value for key, value in APACHE.items() if "QUORUM" not in key} | quorum
    monkeypatch.setattr(start, "read_environment", lambda *_: read(variables, KAFKA_LOG_DIRS=str(tmp_path / "data")))
    for step in ("start_logging", "check_start", "run_node"):
        monkeypatch.setattr(start, step, lambda *_, **__: 0)

    assert [main(["start", "--from-env"]) for _ in range(2)] == [0, 0]
    assert caplog.text.count("creating a new, empty cluster") == is_alone
