"""The proxy next to a node with TLS, SCRAM and ACLs."""

import ssl
from types import SimpleNamespace

import pytest

from odradek.client import Acl, AclOperation, NewTopic, ResourceKind
from odradek.client.blocking import Admin
from odradek.config.properties import parse_properties
from odradek.rest.settings import is_connection_setting
from tests.console.harness import started
from tests.rest.proxy import Proxy, running
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until

ALICE, BOB, CAROL = ("alice", "wonder:land"), ("bob", "builder"), ("carol", "first")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    home, port = tmp_path_factory.mktemp("home"), free_port()
    words = "up", "--secure", f"--data={home}/data", f"--port={port}", "--registry-port=0", "--rest-port=0"
    with started(home, *words, ready=r"(?<=proxy is ready at )\S+") as url:
        settings = parse_properties((home / "data.security/client.properties").read_text()) | {"bootstrap.servers": f"localhost:{port}"}
        trusted = ssl.create_default_context(cafile=home / "data.security/certificate.pem")
        with Admin(settings=settings) as admin, Proxy(base_url=url, verify=trusted, trust_env=False, timeout=TIMEOUT_S) as proxy:
            admin.create_topics({"orders": NewTopic(), "payroll": NewTopic()}).all()
            for user, operation in ((ALICE, AclOperation.ALL), (BOB, AclOperation.DESCRIBE), (CAROL, AclOperation.READ)):
                kinds = ResourceKind.TOPIC, ResourceKind.GROUP
                admin.acls.create([Acl(resource=kind, name="orders", principal=f"User:{user[0]}", operation=operation) for kind in kinds])
                admin.users.set_password(*user)
            password = settings.get("sasl.password") or settings["sasl.jaas.config"].split('password="')[1].split('"')[0]
            public = {name: value for name, value in settings.items() if is_connection_setting(name)}
            yield SimpleNamespace(proxy=proxy, admin=admin, bootstrap=f"localhost:{port}", public=public, root=("admin", password))


def test_callers_act_with_their_own_permissions(node):
    proxy = node.proxy
    proxy.auth = None
    users = ALICE, BOB, ("alice", "wrong"), None
    assert [proxy.post("/topics/orders", content="1", auth=one).status_code for one in users] == [200, 403, 401, 401]
    assert [proxy.get(path).status_code for path in ("/metrics", "/readyz")] == [401, 200]
    assert '"error_code":40301' in proxy.get("/topics/orders/events?from=earliest", auth=BOB).text
    proxy.auth = ALICE
    assert proxy.get("/topics").json() == ["orders"]
    assert proxy.post("/topics/payroll", content="1").json()["error_code"] == 40301
    assert proxy.produce("orders", [{"value": 1}], "avro", value_schema='"int"').status_code == 200
    assert proxy.produce("payroll", [{"value": 1}], "avro", value_schema='"int"').status_code == 403
    url = proxy.subscribe("orders")
    assert proxy.get(f"{url}/records", auth=CAROL).status_code == proxy.delete(url, auth=CAROL).status_code == 404
    assert proxy.read(url)[0]["value"] == 1


def test_node_validates_schema_ids_with_the_registry_of_up(node):
    node.admin.alter_topic_settings(["payroll"], {"confluent.value.schema.validation": True}).all()
    node.proxy.auth = node.root
    assert node.proxy.produce("payroll", [{"value": 1}], "avro", value_schema='"int"').status_code == 200
    assert "INVALID_RECORD" in node.proxy.produce("payroll", [{"value": 1}]).text


def test_changed_password_ends_the_streams_of_the_old_one(node):
    with running(node.bootstrap, node.public) as proxy:
        proxy.auth = user = "carol", "second"
        node.admin.users.set_password(*user)
        with proxy.events("orders", "") as events:
            node.admin.users.set_password(*CAROL)
            wait_until(lambda: proxy.run(proxy.callers.reauthenticate) or not proxy.callers.open)
            assert [one["event"] for one in events] == ["position", "error"]
        assert [proxy.get("/topics", auth=one).status_code for one in (user, CAROL)] == [401, 200]


def test_only_an_idle_user_is_evicted(node):
    with running(node.bootstrap, node.public | {"max.users": "1", "max.consumers.per.user": "1"}) as proxy:
        proxy.get("/topics", auth=BOB).raise_for_status()
        assert [proxy.post("/consumers/orders", auth=one).status_code for one in (ALICE, ALICE, BOB)] == [200, 429, 429]
        assert list(proxy.callers.open) == [ALICE]
