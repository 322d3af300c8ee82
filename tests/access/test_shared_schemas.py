"""Reading a topic includes the schemas that its records use, and no others."""

import json
from itertools import count

import httpx
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.client import NewTopic, Permission
from odradek.client.blocking import Producer
from odradek.registry import schema_usage
from odradek.serde import ProtobufSerde, RegistryClient, Schema, SchemaReference
from odradek.serde.evolution import RegistrySubjects
from odradek.serde.frame import header_of, prefix_of
from odradek.web.access.settings import AccessSettings
from tests.access.cluster import acl, login, secured_cluster
from tests.access.sql_service import add_service_user, sql_service
from tests.registry.registry_server import RegistryServer

NUMBERS = count()
OWNER_ACLS = [acl("pay", "ALL", "pay-*"), acl("pay", "ALL", "com.pay.*")]
READER_ACLS = [acl("ads", "ALL", "ads-*"), acl("ads", "READ", "pay-events"), acl("ads", "DESCRIBE", "pay-private")]
READER_ACLS += [acl("ads", "READ", "com.pay.Denied", permission=Permission.DENY)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("node")) as started:
        yield started


@pytest.fixture(scope="module")
def url(cluster):
    cluster.admin.create_topics(dict.fromkeys(["pay-events", "pay-private", "ads-own"], NewTopic())).all()
    cluster.add_user("pay", *OWNER_ACLS)
    cluster.add_user("ads", *READER_ACLS)
    with RegistryServer(cluster.bootstrap, client=cluster.client("service"), access=AccessSettings(has_acls=True)) as server:
        yield server.url


def client_of(url, user):
    return RegistryClient(url, {"basic.auth.user.info": ":".join(login(user)), "max.retries": 0})


def status(url, path, user="ads"):
    return httpx.get(url + path, auth=login(user), trust_env=False, timeout=60).status_code


def record(name, field_type="int", references=()):
    fields = [{"name": f"f{next(NUMBERS)}", "type": field_type}]
    return Schema(json.dumps({"type": "record", "name": name, "fields": fields}), references=references)


def register(url, subject, schema):
    with client_of(url, "pay") as client:
        return client.register(subject, schema)


def produce(cluster, user, topic, *values, **more):
    with Producer(settings=cluster.client(user)) as producer:
        for value in values:
            producer.send(topic, value, **more)


def test_subject_of_a_topic_and_a_record_follows_the_topic(url):
    shared = register(url, "pay-events-com.pay.Paid", record("com.pay.Paid"))
    others = [register(url, subject, record("com.pay.Paid")) for subject in ("pay-events-secret", "pay-events-eu-com.pay.Paid")]

    assert status(url, f"/schemas/ids/{shared.id}") == 200
    assert [status(url, f"/schemas/ids/{other.id}") for other in others] == [403, 403]
    with client_of(url, "ads") as client:
        assert [name for name in client.ask("GET", "/subjects") if "events" in name] == ["pay-events-com.pay.Paid"]
        assert client.ask("GET", "/subjects/pay-events-com.pay.Other/versions").code == 40401
        with pytest.raises(DependencyUnavailable, match="needs Write"):
            client.register("pay-events-com.pay.Paid", record("com.pay.Paid"))


@pytest.mark.parametrize("is_in_header", [False, True])
def test_subject_of_a_record_is_readable_once_a_readable_topic_uses_it(cluster, url, is_in_header):
    name = f"com.pay.Refund{next(NUMBERS)}"
    registered = register(url, name, record(name))
    path = f"/schemas/guids/{registered.guid}" if is_in_header else f"/schemas/ids/{registered.id}"
    value = b"\2" if is_in_header else prefix_of(registered) + b"\2"
    headers = [header_of(registered, is_key=False)] if is_in_header else []
    produce(cluster, "pay", "pay-private", value, headers=headers)
    assert status(url, path) == 403

    produce(cluster, "pay", "pay-events", value, headers=headers)
    produce(cluster, "pay", "pay-events", *[b"later"] * (schema_usage.NEWEST_RECORDS + 1))

    assert status(url, path) == 200
    with client_of(url, "ads") as client:
        assert len(RegistrySubjects(client).versions(name)) == 1


def test_copied_record_opens_only_its_own_version_and_references(cluster, url):
    register(url, "pay-parts-value", record("Part"))
    copied = register(url, "pay-raw-value", record("Raw", "Part", (SchemaReference("Part", "pay-parts-value", 1),)))
    assert status(url, "/subjects/pay-parts-value/versions/1") == 403

    produce(cluster, "pay", "pay-events", prefix_of(copied) + b"\2")

    with client_of(url, "ads") as client:
        found = client.schema(copied.id, form="resolved")
        assert (found.subject, list(client.referenced(client.schema(copied.id).schema))) == (None, ["Part"])
    assert [status(url, f"/subjects/pay-raw-value/versions{rest}") for rest in ("", "/latest", "/2")] == [403, 403, 403]


def test_id_in_an_own_record_or_a_number_opens_nothing_and_a_deny_acl_wins(cluster, url):
    private, denied = (register(url, name, record(name)) for name in ("com.pay.Private", "com.pay.Denied"))
    produce(cluster, "ads", "ads-own", prefix_of(private) + b"\2")
    produce(cluster, "pay", "pay-events", prefix_of(denied) + b"\2", key=prefix_of(private) + b"\0\0\0")

    assert [status(url, f"/schemas/ids/{schema.id}") for schema in (private, denied)] == [403, 403]
    assert status(url, "/subjects/com.pay.Private/versions/1") == 403


def test_unfinished_search_is_an_outage(url, monkeypatch):
    registered = register(url, "com.pay.Slow", record("com.pay.Slow"))
    monkeypatch.setattr(schema_usage, "SEARCH_S", 0)
    assert status(url, f"/schemas/ids/{registered.id}") == 503


def test_reader_declares_and_queries_a_topic_whose_subjects_are_named_after_records(cluster, url, tmp_path):
    cluster.admin.create_topics({"pay-totals": NewTopic()}).all()
    cluster.add_user("analyst", acl("analyst", "READ", "pay-totals"))
    add_service_user(cluster)
    schema = Schema(json.dumps({"type": "record", "name": "com.pay.Total", "fields": [{"name": "n", "type": "int"}]}))
    produce(cluster, "pay", "pay-totals", prefix_of(register(url, "com.pay.Total", schema)) + b"\2")
    settings = {"ksql.schema.registry.url": url, "ksql.schema.registry.basic.auth.user.info": ":".join(login("sql"))}

    with sql_service(cluster, tmp_path, settings) as sql:
        sql.run("analyst", "CREATE STREAM totals (n INT) WITH (KAFKA_TOPIC='pay-totals', VALUE_FORMAT='AVRO')")
        assert sql.rows("analyst", "SELECT n FROM totals") == sql.rows("analyst", "SELECT n FROM `pay-totals`") == [[1]]


def order_class(money_field, money_type):
    """A message in `order.proto`, which imports `money.proto`."""
    pool = descriptor_pool.DescriptorPool()
    money = descriptor_pb2.FileDescriptorProto(name="money.proto", syntax="proto3")
    money.message_type.add(name="Money").field.add(name=money_field, number=1, type=money_type, label="LABEL_OPTIONAL")
    order = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3", dependency=["money.proto"])
    order.message_type.add(name="Order").field.add(name="total", number=1, type="TYPE_MESSAGE", type_name=".Money", label="LABEL_OPTIONAL")
    pool.Add(money)
    pool.Add(order)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def test_each_team_has_its_own_protobuf_imports_and_shares_them_with_a_topic(url):
    pay_order, ads_order = order_class("cents", "TYPE_INT64"), order_class("text", "TYPE_STRING")
    confluent = {user: SchemaRegistryClient({"url": url, "basic.auth.user.info": ":".join(login(user))}) for user in ("pay", "ads")}
    context = SerializationContext("pay-events", MessageField.VALUE)

    with client_of(url, "ads") as client:
        own = ProtobufSerde(client, ads_order).serialize("ads-own", ads_order(total={"text": "five"}), is_key=False, headers=[])
        strategy = {"subject.name.strategy": lambda context, record: f"{context.topic}-{record}"}
        shared = ProtobufSerializer(pay_order, confluent["pay"], strategy)(pay_order(total={"cents": 5}), context)

    with client_of(url, "ads") as client:
        reader = ProtobufSerde(client)
        assert reader.deserialize("ads-own", own, is_key=False, headers=()).total.text == "five"
        assert reader.deserialize("pay-events", shared, is_key=False, headers=()).total.cents == 5
        assert [name for name in client.ask("GET", "/subjects") if name.endswith(".proto")] == ["ads-money.proto"]
        assert client.ask("POST", "/subjects/pay-money.proto/versions", {"schema": '"int"'}).status == 403
    assert ProtobufDeserializer(pay_order, {}, confluent["ads"])(shared, context).total.cents == 5
    assert status(url, "/subjects/pay-money.proto/versions/latest") == 403
    assert status(url, "/subjects/ads-money.proto/versions/1", "pay") == 403
