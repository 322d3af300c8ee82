"""Schema id validation on a whole node, with a real registry."""

import json
import time
from contextlib import closing
from types import SimpleNamespace
from uuid import UUID

import confluent_kafka
import httpx
import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.broker.produce.schemas.registry import Registry
from odradek.client import BrokerError
from odradek.client.blocking import Admin, Producer
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import SubjectRule
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Header, Record
from odradek.testing import Kafka
from odradek.web.access.settings import AccessSettings
from odradek.web.login import password_hash
from odradek.web.serving import TlsFiles
from tests.console.harness import HOSTILE, console
from tests.registry.registry_server import RegistryServer
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.raw_produce import produce
from tests.support.wire_client import WireClient
from tests.web.hosted import users_file

VALUES = {"confluent.value.schema.validation": "true"}
UNKNOWN = (999_999).to_bytes(5)
ORDER = {"type": "record", "name": "Order", "namespace": "shop", "fields": []}


@pytest.fixture(scope="module")
def site():
    """The first URL is down. Trusting producers must not disable the validation."""
    port = free_port()
    urls = f"http://127.0.0.1:{free_port()},http://127.0.0.1:{port}"
    with (
        Kafka({"confluent.schema.registry.url": urls, "odradek.validate.records": "false"}) as kafka,
        RegistryServer(kafka.bootstrap, port=port) as registry,
        httpx.Client(base_url=registry.url, timeout=60, trust_env=False) as http,
        closing(WireClient("127.0.0.1", int(kafka.bootstrap.rpartition(":")[2]))) as wire,
    ):
        yield SimpleNamespace(kafka=kafka, http=http, wire=wire, url=registry.url)


def register(site, subject, schema=None, kind="AVRO"):
    """Returns the id frame and the GUID frame."""
    text = schema if isinstance(schema, str) else json.dumps(schema or {**ORDER, "doc": subject})
    found = site.http.post(f"/subjects/{subject}/versions", json={"schema": text, "schemaType": kind}).raise_for_status().json()
    return found["id"].to_bytes(5), b"\1" + UUID(found["guid"]).bytes


def send(site, topic, *items, codec=Codec.NONE):
    """Each item is a value, or a key, a value and headers. Retries as a client would, because lookups time out on a loaded machine."""
    fields = [one if isinstance(one, tuple) else (None, one) for one in items]
    data = encode_batch([Record(index, int(time.time() * 1000), *one) for index, one in enumerate(fields)], compression=codec)
    return wait_until(lambda: produce(site.wire, topic, 0, data), accept=lambda one: one.error_code != ErrorCode.NOT_ENOUGH_REPLICAS)


def rejected(site, topic, *items, **options):
    response = send(site, topic, *items, **options)
    assert response.error_code == (ErrorCode.INVALID_RECORD if response.record_errors else 0)
    return [one.batch_index for one in response.record_errors]


@pytest.mark.parametrize(
    ("codec", "target", "size"),
    [*((codec, "producer", 1) for codec in Codec), (Codec.ZSTD, "producer", 600_000), (Codec.LZ4, "zstd", 1), (Codec.NONE, "gzip", 1)],
)
def test_invalid_records_are_named_on_every_path(site, codec, target, size):
    topic = site.kafka.create_topic(settings={**VALUES, "compression.type": target})
    (good, guid), (foreign, foreign_guid) = register(site, f"{topic}-value"), register(site, f"{topic}-key")
    valid = [good + bytes(size), None, (None, b"bare", [Header("__value_schema_id", guid)])]
    invalid = [b"garbage", b"", UNKNOWN, foreign, (None, good, [Header("__value_schema_id", foreign_guid)])]

    assert rejected(site, topic, *valid, *invalid, good, UNKNOWN, codec=codec) == [3, 4, 5, 6, 7, 9]
    assert send(site, topic, *valid, codec=codec).base_offset == 0


def test_keys_are_validated_from_the_moment_of_the_change(site):
    topic = site.kafka.create_topic()
    key, _ = register(site, f"{topic}-key")
    assert rejected(site, topic, (b"plain", None)) == []
    with Admin(site.kafka.bootstrap) as admin:
        admin.alter_topic_settings([topic], {"confluent.key.schema.validation": "true"}).single()
    assert rejected(site, topic, (key, b"any"), (None, b"any"), (b"plain", None), (b"\0\xff\xff\xff\xff", None), (b"\1" * 17, None)) == [
        2,
        3,
        4,
    ]


def test_schema_is_accepted_immediately_after_its_registration(site):
    topic = site.kafka.create_topic(settings=VALUES)
    frame, _ = register(site, "elsewhere", ORDER)
    assert f"id {int.from_bytes(frame)}, which is not registered under the subject {topic}-value" in send(site, topic, frame).error_message
    register(site, f"{topic}-value", ORDER)
    assert rejected(site, topic, frame) == []


def test_alias_counts_and_a_deleted_subject_does_not(site):
    aliased, deleted = (site.kafka.create_topic(settings=VALUES) for _ in range(2))
    site.http.put(f"/config/{aliased}-value", json={"alias": "shared"}).raise_for_status()
    assert rejected(site, aliased, *register(site, "shared")) == []
    frames = register(site, f"{deleted}-value")
    site.http.delete(f"/subjects/{deleted}-value").raise_for_status()
    assert rejected(site, deleted, *frames) == [0, 1]


@pytest.mark.parametrize("strategy", ["RecordNameStrategy", "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"])
@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_record_strategies_need_the_subject_of_the_record_name(site, strategy, kind):
    topic = site.kafka.create_topic(settings={**VALUES, "confluent.value.subject.name.strategy": strategy})
    package = topic.replace("-", "")
    schema = {
        "AVRO": {**ORDER, "namespace": f"{package}.Outer"},
        "JSON": {"title": f"{package}.Outer.Order"},
        "PROTOBUF": f'syntax = "proto3"; package {package}; message First {{}} message Outer {{ message Order {{}} }}',
    }[kind]
    assert rejected(site, topic, *register(site, f"{topic}-value", schema, kind)) == [0, 1]
    prefix = f"{topic}-" if "Topic" in strategy else ""
    assert rejected(site, topic, *register(site, f"{prefix}{package}.Outer.Order", schema, kind)) == []


def test_ids_are_resolved_in_the_context_of_the_topic(site):
    topic = site.kafka.create_topic(settings={**VALUES, "confluent.schema.validation.context.name": ".staging"})
    assert rejected(site, topic, *register(site, f"{topic}-value")) == [0, 1]
    assert rejected(site, topic, *register(site, f":.staging:{topic}-value")) == []


def test_librdkafka_commits_a_valid_transaction_and_aborts_a_rejected_one(site):
    topic = site.kafka.create_topic(settings=VALUES)
    good, _ = register(site, f"{topic}-value")
    producer, errors = confluent_kafka.Producer({"bootstrap.servers": site.kafka.bootstrap, "transactional.id": "t"}), []
    producer.init_transactions(60)
    for value, end in ((good, producer.commit_transaction), (UNKNOWN, producer.abort_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.code()))
        producer.flush(60)
        end(60)
    assert errors == [None, ErrorCode.INVALID_RECORD]
    assert [one.value for one in topic.records(at_least=1)] == [good]


def test_console_shows_the_setting_and_the_rejections(site, tmp_path):
    plain, topic = site.kafka.create_topic(), site.kafka.create_topic(settings=VALUES)
    with pytest.raises(BrokerError, match="has no schema id"), Producer(site.kafka.bootstrap, settings={"client.id": HOSTILE}) as producer:
        producer.send(topic, b"secret payload").result()
    with console(tmp_path, "-b", site.kafka.bootstrap) as url:
        assert "validation is off" in site.http.get(f"{url}/c/local/topic/{plain}/validation").text
        page = wait_until(lambda: site.http.get(f"{url}/c/local/topic/{topic}/validation").text, accept=lambda text: "no schema id" in text)
    assert "<dt>Rejected batches</dt><dd>1<" in page
    assert HOSTILE not in page
    assert "secret payload" not in page


def test_setting_needs_a_registry_url():
    with Kafka() as kafka, pytest.raises(OdradekError, match=r"needs confluent\.schema\.registry\.url"):
        kafka.create_topic(settings=VALUES)


def look_up(given):
    with closing(Registry(Settings.of(OWN_SETTINGS, {f"confluent.{name}": text for name, text in given.items()}))) as registry:
        return registry.rejection_reason("orders", SubjectRule(False, "TopicNameStrategy", ""), UNKNOWN)


def test_misconfiguration_is_a_failure_without_secrets_and_not_a_rejection(site, tmp_path):
    authority = Authority()
    pem = authority.issue().write(tmp_path / "server.pem")
    user = {"username": "ada", "algorithm": "sha256", "salt": "s", "password_hash": password_hash("hunter2", "s", "sha256")}
    users = {"users": [user], "permissions": [{"username": "ada", "operation": "Read", "resource": ".*"}]}
    access = AccessSettings(users=users_file(tmp_path, users))
    with RegistryServer(site.kafka.bootstrap, topic="secured", access=access, tls=TlsFiles(certificate=pem, key=pem)) as server:
        good = {
            "schema.registry.url": server.url.replace("//", "//ada:hunter2@"),
            "ssl.truststore.location": authority.write(tmp_path / "ca"),
        }
        assert "not registered" in look_up(good)
        for name, text, message in (
            ("basic.auth.user.info", "ada:hunter3", "401"),
            ("bearer.auth.token", "hunter\n2", "token"),
            ("ssl.truststore.location", Authority().write(tmp_path / "other"), "CERTIFICATE_VERIFY_FAILED"),
            ("schema.registry.url", f"{site.url}/wrong", "404"),
            ("schema.registry.url", "http://ada:hunter,2@127.0.0.1", "percent-encoded"),
            ("schema.registry.url", "", "is not set"),
        ):
            with pytest.raises(OdradekError, match=message) as raised:
                look_up({**good, name: text})
            assert "hunter" not in str(raised.value)
