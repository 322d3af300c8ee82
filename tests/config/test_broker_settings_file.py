"""A server.properties becomes settings, or one sentence that names the setting, the value and what is allowed."""

from __future__ import annotations

import pytest

from odradek.base.errors import SettingError
from odradek.config.broker.contradictions import connections_per_address
from odradek.config.broker.network_settings import MAX_CONNECTIONS_PER_IP_OVERRIDES
from odradek.config.broker.precedence import (
    flush_ms,
    log_directories,
    metadata_log_directory,
    retention_ms,
    segment_jitter_ms,
    segment_ms,
)
from odradek.config.broker.settings_file import SettingProblems, load_broker_settings, start_notice
from odradek.config.broker.table import BROKER_ID, LOG_RETENTION_MS, LOG_SEGMENT_BYTES, MAX_CONNECTIONS, NODE_ID, NUM_PARTITIONS
from odradek.config.properties_file import parse_properties_file
from odradek.config.settings import Settings
from tests.config.config_node import MINIMAL_PROPERTIES


def load(**properties: str) -> Settings:
    """The minimal file with some settings changed; `_` in names stands for `.`, an empty text takes the setting away."""
    named = {name.replace("_", "."): text for name, text in properties.items()}
    return load_broker_settings({name: text for name, text in {**MINIMAL_PROPERTIES, **named}.items() if text})


def refusal(**properties: str) -> str:
    with pytest.raises(SettingError) as refused:
        load(**properties)
    return str(refused.value)


def test_given_values_are_parsed_and_the_rest_has_defaults() -> None:
    settings = load(log_segment_bytes="2000000")

    assert settings[LOG_SEGMENT_BYTES] == 2_000_000
    assert settings[NUM_PARTITIONS] == 1
    assert settings[LOG_RETENTION_MS] is None


def test_node_id_and_broker_id_are_two_names_of_one_number() -> None:
    settings = load_broker_settings({**{k: v for k, v in MINIMAL_PROPERTIES.items() if k != "node.id"}, "broker.id": "1"})

    assert settings[NODE_ID] == settings[BROKER_ID] == 1
    assert load()[BROKER_ID] == 1
    assert "synonyms and must" in refusal(broker_id="2")


@pytest.mark.parametrize("name", ["node.id", "process.roles", "controller.listener.names"])
def test_missing_required_setting_stops_the_start(name: str) -> None:
    properties = {key: text for key, text in MINIMAL_PROPERTIES.items() if key != name}

    with pytest.raises(SettingError, match=f'Missing required configuration "{name}"'):
        load_broker_settings(properties)


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("num.partition", "num.partitions"),
        ("log.retenton.huors", "log.retention.hours"),
        ("NUM_PARTITIONS", "num.partitions"),
        ("auto.topics.create.enable", "auto.create.topics.enable"),
        ("max.message.bytes", "message.max.bytes"),
        ("listener", "listeners"),
        ("listener.name.plaintext.max.conections", "listener.name.plaintext.max.connections"),
    ],
)
def test_name_that_is_nearly_a_setting_stops_the_start(name: str, meant: str) -> None:
    with pytest.raises(SettingError) as refused:
        load_broker_settings({**MINIMAL_PROPERTIES, name: "3"})

    assert str(refused.value) == f"Invalid configuration {name}=3: unknown setting; did you mean {meant}?"


def test_secret_under_a_mistyped_name_is_not_shown() -> None:
    assert "hush" not in refusal(ssl_keystore_pasword="hush")


def test_file_of_an_earlier_kafka_or_of_a_vendor_starts_and_one_line_names_what_means_nothing() -> None:
    settings = load(
        inter_broker_protocol_version="3.9",
        zookeeper_connect="a:2181",
        offsets_commit_required_acks="-1",
        confluent_license="secret",
        retention_ms="5",
        fetch_min_bytes="1",
        queued_max_requests="16",
        background_threads="10",
        odradek_metrics_listener="9000",
        **{"listener.name.plaintext.nonsense": "1", "rsm.config.bucket": "b"},
    )

    assert start_notice(settings) == (
        "settings without effect: queued.max.requests=16, rsm.config.bucket (not used by this version); "
        "inter.broker.protocol.version, offsets.commit.required.acks, zookeeper.connect (dropped by Kafka); "
        "confluent.license, fetch.min.bytes, listener.name.plaintext.nonsense, retention.ms (unknown to Kafka)"
    )


def test_everything_wrong_is_reported_at_once_with_its_line() -> None:
    text = "\n".join(
        [
            "# a comment",
            *(f"{name}={value}" for name, value in MINIMAL_PROPERTIES.items()),
            "num.partition=3",
            "num.partitions=0",
            "log.roll.ms=0",
            "log.roll.hours=x",
            "max.connections.per.ip=0",
        ]
    )
    file = parse_properties_file("my.properties", text.encode())
    first = len(MINIMAL_PROPERTIES) + 2

    with pytest.raises(SettingProblems) as refused:
        load_broker_settings({**file.properties, "num.partitions": "-1"}, file)

    assert refused.value.sentences == (
        f"my.properties:{first}: Invalid configuration num.partition=3: unknown setting; did you mean num.partitions?",
        # This one was given on the command line.
        "Invalid value -1 for configuration num.partitions: Value must be at least 1",
        f"my.properties:{first + 3}: Invalid value x for configuration log.roll.hours: Not a number of type INT",
        f"my.properties:{first + 2}: Invalid value 0 for configuration log.roll.ms: Value must be at least 1",
        f"my.properties:{first + 4}: Invalid value 0 for configuration max.connections.per.ip: "
        "no client could connect; it can be 0 only together with max.connections.per.ip.overrides",
    )
    assert str(refused.value).splitlines()[0] == "5 settings are invalid"


def test_file_of_a_cluster_with_zookeeper_is_reported_as_that() -> None:
    with pytest.raises(SettingProblems) as with_zookeeper:
        load_broker_settings({"broker.id": "0", "zookeeper.connect": "localhost:2181"})

    assert "indicates a ZooKeeper-based configuration" in with_zookeeper.value.sentences[-1]


BROKER_ALONE = {"process.roles": "broker", "listeners": "PLAINTEXT://:9092", "controller.quorum.voters": "2@h:1"}
CONTROLLER_ALONE = {"process.roles": "controller", "listeners": "CONTROLLER://:9093"}


@pytest.mark.parametrize("properties", [BROKER_ALONE, CONTROLLER_ALONE])
def test_node_may_have_one_role(properties: dict[str, str]) -> None:
    assert load(**properties)[NODE_ID] == 1


@pytest.mark.parametrize(
    ("properties", "part"),
    [
        (BROKER_ALONE | {"controller.quorum.voters": "1@h:1"}, "contains node.id=1, which is only a broker"),
        (BROKER_ALONE | {"listeners": "PLAINTEXT://:9092,CONTROLLER://:1"}, "CONTROLLER cannot be one of its listeners"),
        (BROKER_ALONE | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT"}, "it must include CONTROLLER"),
        (CONTROLLER_ALONE | {"listeners": "PLAINTEXT://:9092,CONTROLLER://:1"}, "does not serve PLAINTEXT"),
        (CONTROLLER_ALONE | {"controller.listener.names": "CONTROLLER,OTHER"}, "a controller must listen on OTHER"),
        (CONTROLLER_ALONE | {"controller.quorum.voters": "2@h:1"}, "does not contain node.id=1"),
    ],
)
def test_role_that_lacks_a_setting_or_has_one_of_another_role_stops_the_start(properties: dict[str, str], part: str) -> None:
    assert part in refusal(**properties)


def test_wrong_value_is_not_reported_again_by_what_it_contradicts() -> None:
    with pytest.raises(SettingProblems) as refused:
        load(node_id="one")

    assert refused.value.sentences == ("Invalid value one for configuration node.id: Not a number of type INT",)


def test_value_of_another_type_or_range_stops_the_start() -> None:
    assert refusal(num_partitions="0") == "Invalid value 0 for configuration num.partitions: Value must be at least 1"
    assert refusal(num_partitions="x") == "Invalid value x for configuration num.partitions: Not a number of type INT"
    assert "String must be one of: uncompressed" in refusal(compression_type="zip")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("authorizer.class.name", "org.example.Authorizer"),
        ("client.quota.callback.class", "a.B"),
        ("create.topic.policy.class.name", "a.B"),
        ("alter.config.policy.class.name", "a.B"),
    ],
)
def test_setting_that_could_only_pretend_to_act_stops_the_start(name: str, text: str) -> None:
    assert f"configuration {name}: not supported in this version" in refusal(**{name: text})


def test_providers_stop_the_start_only_where_a_value_needs_one() -> None:
    assert start_notice(load(config_providers="vault")) is None
    assert "config.providers.vault.class= is not supported" in refusal(config_providers="vault", broker_rack="${vault:here:rack}")


def test_refused_setting_may_be_given_its_default() -> None:
    assert start_notice(load(authorizer_class_name="")) is None


def test_setting_without_effect_is_reported_unless_it_is_the_default_or_nobody_gave_it() -> None:
    settings = load(queued_max_requests="16", background_threads="10", ssl_keymanager_algorithm="PKIX")

    assert (
        start_notice(settings)
        == "settings without effect: queued.max.requests=16, ssl.keymanager.algorithm=PKIX (not used by this version)"
    )
    assert start_notice(settings, {"queued.max.requests", "ssl.keymanager.algorithm"}) is None


def test_secret_is_not_shown_in_an_error() -> None:
    with pytest.raises(SettingError, match=r"private\.key\.passphrase: not supported") as rejected:
        load(sasl_oauthbearer_assertion_private_key_passphrase="hush")
    assert "hush" not in str(rejected.value)


def test_first_of_several_names_of_one_thing_wins() -> None:
    assert retention_ms(load()) == 7 * 86_400_000
    assert retention_ms(load(log_retention_hours="1", log_retention_minutes="2")) == 120_000
    assert retention_ms(load(log_retention_minutes="2", log_retention_ms="3")) == 3
    assert retention_ms(load(log_retention_hours="-5")) == -1
    assert segment_ms(load(log_roll_hours="2")) == 7_200_000
    assert segment_jitter_ms(load(log_roll_jitter_hours="1", log_roll_jitter_ms="5")) == 5
    assert flush_ms(load(log_flush_scheduler_interval_ms="9")) == 9
    assert flush_ms(load(log_flush_scheduler_interval_ms="9", log_flush_interval_ms="8")) == 8
    assert log_directories(load(log_dir="/a")) == ["/data"]
    assert log_directories(load(log_dir="/a", log_dirs="")) == ["/a"]
    assert metadata_log_directory(load(log_dirs="/a,/b")) == "/a"
    assert metadata_log_directory(load(metadata_log_dir="/m")) == "/m"


def test_listener_has_its_own_value_where_one_is_given() -> None:
    settings = load(max_connections="10", **{"listener.name.plaintext.max.connections": "5"})

    assert settings.of_listener("PLAINTEXT", MAX_CONNECTIONS) == 5
    assert settings.of_listener("CONTROLLER", MAX_CONNECTIONS) == 10
    assert "Value must be at least 0" in refusal(**{"listener.name.plaintext.max.connections": "-1"})


def test_limits_of_single_addresses_are_read_with_ipv6_among_them() -> None:
    settings = load(max_connections_per_ip_overrides="10.0.0.1:5, [::1]:6")

    assert connections_per_address(settings[MAX_CONNECTIONS_PER_IP_OVERRIDES]) == {"10.0.0.1": 5, "::1": 6}
