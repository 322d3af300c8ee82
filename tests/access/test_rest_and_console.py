"""With random ACLs, each route of the REST proxy and the console succeeds only where the broker tells librdkafka that the user may do it.

The tables below need a row for every route. A row has the operations that Kafka requires for the same effect, and a request.
"""

import json
import random
import re
import secrets
import threading
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from types import SimpleNamespace

import httpx
import pytest
from confluent_kafka import KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from odradek.client import AclOperation, NewTopic, Permission, ResourceKind, TopicPartition
from odradek.client.blocking import Producer
from odradek.console.navigation import AREAS
from odradek.rest.application import ROUTES
from odradek.security.acl import OPERATIONS
from odradek.web.access.settings import AccessSettings
from tests.access.cluster import acl, login
from tests.access.test_user_logins import SASL, signed_in
from tests.console.harness import agreement, console, started
from tests.registry.registry_server import RegistryServer
from tests.rest.proxy import running
from tests.sampling import random_seed
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until

# The other team's names, and its records, schemas and secrets. PAYLOAD is in the records that the user's ACLs decide about.
OTHER, SECRET, PAYLOAD = "zzother", "zzsecret", "zzpayload"
RANDOM_ROUNDS = 2
COMPARE = f"POST /connector/tables?name={OTHER}&verb=compare"
# This SQL server has no registry, and so no source. tests/sql/runtime/databases/test_source_owners.py has real ones.
FOLLOW, SOURCE = "POST /sql/follow", "GET /sql/source?name=WORK"
CREATE_SINK, SINK = "POST /sql/sink", "GET /sql/sink?name=WORK"
# No client's query is open. tests/console/test_views.py cancels a real one.
CANCEL = "POST /sql/cancel"
# No stream or download has been offered. tests/console/test_results_and_drafts.py has real ones.
POLL, FETCH = "POST /events", "GET /download?id=WORK"
# The round's topic has no dead letters. tests/console/test_over_http.py has real ones.
RETRY, DISCARD = (f"POST /topic/{{topic}}/dead-letters/{verb}?group=WORK" for verb in ("retry", "discard"))
# In a request, WORK stands for the name of the round's topic, group and connector.
PARTITION = {"topic": "WORK", "partition": 0}
PARTITIONS, OFFSETS = {"partitions": [PARTITION]}, {"offsets": [PARTITION | {"offset": 0}]}
INSTANCE = "/consumers/{group}/instances/{name}"
REST = {
    "GET /": ("", None),
    "POST /": ("", None),
    "GET /brokers": ("", None),
    "GET /topics": ("", None),
    "GET /v3/clusters": ("", None),
    "GET /topics/{topic}": ("topic:DESCRIBE topic:DESCRIBE_CONFIGS", None),
    "GET /topics/{topic}/partitions": ("topic:DESCRIBE", None),
    "GET /topics/{topic}/partitions/{partition}": ("topic:DESCRIBE", None),
    "GET /topics/{topic}/partitions/{partition}/offsets": ("topic:DESCRIBE", None),
    "GET /topics/{topic}/events?from=earliest": ("topic:READ", None),
    "POST /consumers/{group}": ("", {"name": "one", "format": "json", "auto.commit.enable": False, "fetch.min.bytes": 1}),
    f"POST {INSTANCE}/assignments": ("", PARTITIONS),
    f"GET {INSTANCE}/assignments": ("", None),
    f"POST {INSTANCE}/positions/end": ("topic:DESCRIBE", PARTITIONS),
    f"POST {INSTANCE}/positions/beginning": ("topic:DESCRIBE", PARTITIONS),
    f"POST {INSTANCE}/positions": ("", OFFSETS),
    f"GET {INSTANCE}/records?timeout=30000": ("topic:READ", None),
    f"POST {INSTANCE}/offsets": ("topic:READ group:READ", OFFSETS),
    f"GET {INSTANCE}/offsets": ("topic:DESCRIBE group:DESCRIBE", PARTITIONS),
    f"DELETE {INSTANCE}/subscription": ("", None),
    f"POST {INSTANCE}/subscription": ("", {"topic_pattern": ".*"}),
    f"GET {INSTANCE}/subscription": ("", None),
    f"DELETE {INSTANCE}": ("", None),
    "POST /topics/{topic}": ("topic:WRITE", {"a": "b"}),
    "POST /topics/{topic}/records": ("topic:WRITE", {"a": "b"}),
    "POST /topics/{topic}/partitions/{partition}": ("topic:WRITE", {"a": "b"}),
    "POST /v3/clusters/{cluster}/topics/{topic}/records": ("topic:WRITE", {"value": {"type": "JSON", "data": 1}}),
}

SCHEMA = {"subject": "WORK-key", "schema": '"string"'}
ACL = {"principal": "User:guest", "resource": "topic", "name": "WORK", "operation": "read", "confirm": "User:guest"}
QUOTA = {"user": "guest", "quota": "producer_byte_rate", "limit": "1000"}
CONNECTOR = {"name": "WORK", "plugin": "sample-source", "set.kafka.topic": "WORK"}
CONSOLE = {
    **{f"GET /{path}": ("", None) for path in ("", "flow", "topics?internal=1", "groups", "schemas", "streams", "trace", "trace/replicas")},
    "GET /broker/{broker_id:int}": ("cluster:DESCRIBE_CONFIGS", None),
    **{f"GET /topic/{{topic}}/{tab}": ("topic:DESCRIBE", None) for tab in ("partitions", "consumers", "records", "produce")},
    **{f"GET /topic/{{topic}}/{tab}": ("topic:DESCRIBE_CONFIGS", None) for tab in ("configuration", "validation")},
    **{f"GET /topic/{{topic}}/{tab}": ("topic:READ", None) for tab in ("search", "export", "record?partition=0&offset=0")},
    "GET /topic/{topic}/dead-letters?group=WORK": ("topic:READ group:DESCRIBE", None),
    RETRY: ("topic:READ topic:WRITE group:READ", {"records": "0:0"}),
    DISCARD: ("topic:READ group:READ", {"records": "0:0"}),
    "GET /trace/requests/live?topic=WORK": ("topic:DESCRIBE", None),
    "GET /trace/replicas/live?topic=WORK": ("topic:DESCRIBE", None),
    "GET /group?id=WORK": ("group:DESCRIBE", None),
    "POST /group/reset/preview?id=WORK": ("group:DESCRIBE topic:DESCRIBE", {"target": "earliest"}),
    "POST /group/reset?id=WORK": ("group:READ topic:READ", {"target": "earliest", "planned": '[["WORK", 0, 0]]'}),
    "POST /group/delete?id=WORK": ("group:DELETE", {}),
    "GET /schema?subject=WORK-value": ("topic:READ|topic:WRITE", None),
    "GET /schema/new?subject=WORK-value": ("", None),
    "POST /schema/check": ("topic:READ|topic:WRITE", SCHEMA),
    "POST /schema/register": ("topic:WRITE", SCHEMA),
    "POST /schema/compatibility?subject=WORK-value": ("topic:ALTER_CONFIGS", {"level": "FULL"}),
    "POST /schema/delete?subject=WORK-value": ("topic:DELETE", {"confirm": "WORK-value"}),
    "GET /sql": ("", None),
    "GET /sources": ("", None),
    CANCEL: ("other", {"id": "query_1"}),
    "POST /sql/run": ("topic:READ", {"sql": "PRINT `WORK` FROM BEGINNING LIMIT 1;"}),
    "POST /sql/download": ("topic:READ", {"sql": "SELECT * FROM `WORK`;", "format": "csv"}),
    POLL: ("other", {"mailbox": "WORK"}),
    FETCH: ("other", None),
    **{f"POST /draft/{verb}": ("", {"id": "1", "version": "1", "text": "{}"}) for verb in ("save", "read")},
    "POST /sql/execute": ("topic:DESCRIBE", {"sql": "CREATE STREAM `WORK` (a STRING) WITH (KAFKA_TOPIC='WORK', VALUE_FORMAT='JSON');"}),
    "GET /sql/query?id=QUERY": ("other", None),
    FOLLOW: ("other", {"url": f"postgresql://user@127.0.0.1:{free_port()}/WORK"}),
    SOURCE: ("other", None),
    CREATE_SINK: ("other", {"name": "copy", "relation": "nothing", "url": f"redis://127.0.0.1:{free_port()}"}),
    SINK: ("other", None),
    "POST /connect/try": ("", CONNECTOR),
    "POST /connect/save": ("group:READ", CONNECTOR),
    **{f"GET /{path}": ("", None) for path in ("connect", "connect/mirrors")},
    **{f"GET /{path}?name=WORK": ("group:READ", None) for path in ("connector", "connect/edit")},
    "POST /connector/control?name=WORK&verb=pause": ("group:READ", {}),
    f"POST /connector/dlq?name={OTHER}&verb=discard": ("other", {"confirm": OTHER}),
    COMPARE: ("other", {}),
    "POST /connector/delete?name=WORK": ("group:READ", {}),
    "GET /security": ("cluster:DESCRIBE", None),
    "GET /security/acls": ("cluster:DESCRIBE", None),
    "GET /security/quotas": ("cluster:DESCRIBE_CONFIGS", None),
    "POST /security/users/save": ("cluster:ALTER", {"name": "WORK-guest", "password": "guest"}),
    **{f"POST /security/acls/{verb}": ("cluster:ALTER", ACL) for verb in ("create", "delete")},
    **{f"POST /security/quotas/{verb}": ("cluster:ALTER_CONFIGS", QUOTA) for verb in ("set", "remove")},
    "POST /security/users/delete": ("cluster:ALTER", {"name": "WORK-guest", "confirm": "WORK-guest"}),
    "GET /security/roles": ("cluster:DESCRIBE", None),
    "POST /security/roles/create": ("cluster:ALTER", {"name": "WORK-role"}),
    "POST /security/roles/assign": ("cluster:ALTER", {"name": "WORK-role", "member": "guest"}),
    "POST /security/roles/unassign": ("cluster:ALTER", {"name": "WORK-role", "member": "User:guest", "confirm": "User:guest"}),
    "POST /security/roles/delete": ("cluster:ALTER", {"name": "WORK-role", "confirm": "WORK-role"}),
    **{f"GET /operations{path}": ("", None) for path in ("", "/transactions", "/tiering")},
    "GET /operations/plan": ("cluster:DESCRIBE", None),
    # One broker has no replica to move, so the plan is empty.
    "POST /operations/start": ("cluster:DESCRIBE", {"confirm": "local", "plan": ""}),
    "POST /operations/stop": ("", {}),
    "POST /operations/transactions/abort": ("other", {"id": OTHER, "confirm": OTHER}),
    "POST /topics/create": ("topic:CREATE|cluster:CREATE", {"name": "WORK-new"}),
    "POST /topic/{topic}/produce": ("topic:WRITE", {"value": "1"}),
    "POST /topic/{topic}/import": ("topic:WRITE", {"file": "{}"}),
    "POST /topic/{topic}/configure": ("topic:ALTER_CONFIGS", {"setting": "retention.ms", "value": "-1"}),
    "POST /topic/{topic}/truncate": ("topic:DELETE", {}),
    "POST /topic/{topic}/grow": ("topic:ALTER", {"partitions": "2"}),
    "POST /topic/{topic}/delete": ("topic:DELETE", {}),
}


def test_every_route_has_a_row():
    assert {row.partition("?")[0] for row in REST} == {f"{method} {path}" for path, methods in ROUTES.items() for method in methods}
    endpoints = [one for area in AREAS for routes in area.routes for one in routes.endpoints]
    assert {row.partition("?")[0] for row in CONSOLE} == {f"{one.method} {one.path}" for one in endpoints}


class OpenStatusPages(BaseHTTPRequestHandler):
    """Each number is a stalled Streams instance and a mirror of one topic. Like the real ones, it knows no ACLs."""

    def do_GET(self):
        _, number, page = self.path.split("/")
        name = (OTHER, "team-a")[int(number)]
        topics = {"sources": [name], "sinks": [], "late": None, "dead_letter": f"{name}-dlq", "has_dynamic_sinks": False}
        route = f'flow="{name}",topic="{name}",target_topic="copy",source_cluster_id="{self.server.cluster_id}",target_cluster_id="far"'
        pages = {
            "status": json.dumps({"application": name, "state": "RUNNING", "tasks": [], "processed": 0, "topics": topics}),
            "topology": "[]",
            "metrics": f'odradek_mirror_topic_info{{{route}}} 1\nodradek_mirror_flow_up{{flow="{name}"}} 0\n',
            "readyz": f"{name}-0 is stuck",
        }
        self.send_response(503 if page == "readyz" else 200)
        self.end_headers()
        self.wfile.write(pages[page].encode())


@contextmanager
def status_pages(cluster_id):
    with ThreadingHTTPServer(("127.0.0.1", 0), OpenStatusPages) as server:
        server.cluster_id = cluster_id
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def site(cluster, tmp_path_factory):
    home, described = tmp_path_factory.mktemp("home"), cluster.admin.describe_cluster()
    site = SimpleNamespace(cluster=cluster, numbers=count(), cluster_id=described.cluster_id, broker_id=min(described.brokers))
    (home / "odradek").mkdir()
    (home / "odradek/contexts.properties").write_text(
        "[service]\n" + "".join(f"{name}={one}\n" for name, one in cluster.client("service").items())
    )
    with ExitStack() as stack:
        enter, words = stack.enter_context, ("--context=service", "--kafka-acls", "--host=127.0.0.1", "--port=0")
        site.http = enter(httpx.Client(auth=login("admin"), trust_env=False, timeout=TIMEOUT_S))
        site.producer = enter(Producer(settings=cluster.client("admin")))
        site.registry = enter(RegistryServer(cluster.bootstrap, access=AccessSettings(has_acls=True), client=cluster.client("service"))).url
        site.connect = enter(started(home, "connect", "run", *words))
        site.sql = enter(started(home, "sql", "serve", *words, f"--connect={site.connect}"))
        add_other_team(site)
        pages = enter(status_pages(site.cluster_id))
        urls = [f"--{kind}={pages}/{number}" for kind in ("streams", "mirror") for number in range(2)]
        urls += [f"--{name}={getattr(site, name)}" for name in ("registry", "connect", "sql")]
        site.console = enter(console(home, "-b", cluster.bootstrap, "--set=security.protocol=SASL_PLAINTEXT", *urls))
        reader = {"schema.registry.url": site.registry, "schema.registry.basic.auth.user.info": ":".join(login("service"))}
        site.proxy = enter(running(cluster.bootstrap, SASL | reader))
        yield site


def add_topic(site, name, text, field="a"):
    """Create a topic with a record, a schema and a group. Returns the schema's id."""
    site.cluster.admin.create_topics({name: NewTopic()}).all()
    site.producer.send(name, json.dumps({"a": text}).encode())
    site.producer.flush()
    wait_until(lambda: not any(site.cluster.admin.commit_offsets(name, {TopicPartition(name, 0): 0}).values()))
    schema = json.dumps({"type": "record", "name": "R", "fields": [{"name": field, "type": "string"}]})
    return site.http.post(f"{site.registry}/subjects/{name}-value/versions", json={"schema": schema}).raise_for_status().json()["id"]


def add_other_team(site):
    site.other_schema_id = add_topic(site, OTHER, SECRET, SECRET)
    with Producer(settings=site.cluster.client("admin") | {"transactional.id": OTHER}) as producer, producer.transaction():
        producer.send(OTHER, b"{}")
    config = {"connector.class": "http-sink", "topics": OTHER, "http.url": f"{site.connect}/{SECRET}", "errors.tolerance": "all"}
    config["errors.deadletterqueue.topic.name"] = f"{OTHER}-dlq"
    # The records have no schema envelope, so all go to the DLQ.
    config |= {"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "true"}
    config |= {"errors.deadletterqueue.context.headers.enable": "true", "errors.deadletterqueue.topic.replication.factor": "1"}
    response = site.http.post(f"{site.connect}/connectors", json={"name": OTHER, "config": config})
    assert response.is_success, response.text
    script = f"CREATE STREAM {OTHER} ({SECRET} STRING) WITH (KAFKA_TOPIC='{OTHER}', VALUE_FORMAT='JSON');"
    script += f"CREATE STREAM {OTHER}2 AS SELECT * FROM {OTHER};"
    site.query_id = site.http.post(f"{site.sql}/ksql", json={"ksql": script}).raise_for_status().json()[-1]["commandStatus"]["queryId"]
    wait_until(lambda: SECRET in site.http.get(f"{site.connect}/connectors/{OTHER}/dlq").text)


def random_acls(rng, name):
    """Alter on the cluster makes an administrator, who may see other teams, so it is never drawn.

    The broker reports its decisions only with Describe, so a resource has that or no permission at all.
    """
    for kind, pattern, share in (
        (ResourceKind.TOPIC, f"{name}*", 0.4),
        (ResourceKind.GROUP, f"{name}*", 0.4),
        (ResourceKind.CLUSTER, "kafka-cluster", 0.2),
    ):
        if rng.random() > 2 * share:
            continue
        yield acl(name, "DESCRIBE", pattern, kind)
        for operation in sorted(OPERATIONS[kind] - {AclOperation.ALL, AclOperation.DESCRIBE}):
            if rng.random() < share and (kind, operation) != (ResourceKind.CLUSTER, AclOperation.ALTER):
                yield acl(name, operation.name, pattern, kind)
            if rng.random() < 0.08:
                yield acl(name, operation.name, pattern, kind, permission=Permission.DENY)


def permitted(cluster, name):
    """The broker's own decisions. It reports none for a resource that the user may not describe."""
    admin, found = AdminClient(cluster.client(name) | {"log_level": 0}), set()
    futures = {
        "topic": admin.describe_topics(TopicCollection([name]), include_authorized_operations=True)[name],
        "group": admin.describe_consumer_groups([name], include_authorized_operations=True)[name],
        "cluster": admin.describe_cluster(include_authorized_operations=True),
    }
    for kind, future in futures.items():
        try:
            found |= {f"{kind}:{one.name}" for one in future.result().authorized_operations or ()}
        except KafkaException as error:
            if "AUTHORIZATION_FAILED" not in error.args[0].name():
                raise
    return found


def send(site, client, name, row, body):
    """Return whether the request succeeded, and the response. A live stream is read up to its first result."""
    method, path = row.replace("WORK", name).replace("QUERY", site.query_id).replace(":int", "").split()
    path = path.format(topic=name, group=name, name="one", partition=0, cluster=site.cluster_id, broker_id=site.broker_id)
    body = json.loads(json.dumps(body).replace("WORK", name))
    if client is not site.proxy and body is not None:
        if "planned" in body:
            body["previewed"] = json.dumps(client.post(path, json=list(body.items()), headers={"x-draft": "1"}).json()["command"])
        if "plan" in body:
            body["plan"] = "".join(re.findall(r'name="plan" value="(\w+)"', client.get("operations/plan").text))
        body = list(({"confirm": name} | body).items())
    response, text = exchange(client, method, path, body)
    if response.status_code == 428:
        response, result = exchange(client, method, path, [*body, *agreement(text).items()])
        text += result
    assert response.status_code not in (500, 502), (row, text)
    return response.is_success and "event: failure" not in text and "event: error" not in text, text


def exchange(client, method, path, body):
    text = ""
    with client.stream(method, path, json=body, headers={"x-submission": secrets.token_hex(8)}) as response:
        for chunk in response.iter_text():
            text += chunk
            if ("/events" in path and PAYLOAD in text) or ("/live" in path and "event: status" in text):
                break
    return response, text


def client_of(site, table, user):
    if table is REST:
        site.proxy.auth = login(user)
        return site.proxy
    session = signed_in(site.console, user)
    session.client.headers["x-csrf-token"] = session.token
    return session.client


TABLES = pytest.mark.parametrize("table", [REST, CONSOLE], ids=["rest", "console"])


@TABLES
def test_route_succeeds_only_where_the_broker_allows_it(site, table):
    print("seed", seed := random_seed())
    rng, wrong = random.Random(seed), []
    for number in range(RANDOM_ROUNDS + 1):
        add_topic(site, name := f"work{next(site.numbers):03}", PAYLOAD)
        site.cluster.add_user(name, *(acls := list(random_acls(rng, name)) if number else []))
        allowed, client = permitted(site.cluster, name), client_of(site, table, name)
        hidden = [SECRET, *([] if "topic:READ" in allowed else [PAYLOAD]), *([] if "cluster:DESCRIBE" in allowed else [OTHER])]
        for row, (needs, body) in table.items():
            has_succeeded, text = send(site, client, name, row, body)
            if has_succeeded and not all(allowed & set(one.split("|")) for one in needs.split()):
                wrong.append((row, "succeeded", sorted(allowed)))
            # An error may repeat the name in the request.
            wrong += [(row, one, sorted(allowed)) for one in hidden if one in text.lower() and (one, needs) != (OTHER, "other")]
        print(name, acls)
    assert not wrong, "\n".join(map(str, wrong))


@TABLES
def test_team_gets_nothing_by_naming_the_resources_of_another(site, table):
    site.cluster.add_team("team")
    client = client_of(site, table, "team")
    for row, (needs, body) in table.items():
        has_succeeded, text = send(site, client, OTHER, row, body)
        assert not (has_succeeded and needs), row
        assert "/security/users" not in row or "Your ACLs do not allow this" in text
        assert SECRET not in text.lower(), row


def test_team_sees_its_application_and_mirror_but_no_foreign_schema_through_its_records(site):
    site.cluster.add_team("team")
    add_topic(site, "team-a", "first")
    site.producer.send("team-a", b"\0" + site.other_schema_id.to_bytes(4) + bytes([2 * len(PAYLOAD)]) + PAYLOAD.encode())
    site.producer.flush()
    client = client_of(site, CONSOLE, "team")
    for path in ("streams", "connect/mirrors", "flow"):
        assert [name in client.get(path).text for name in ("team-a", OTHER)] == [True, False], path
    assert SECRET not in client.get("topic/team-a/export").text
    denied = client_of(site, REST, "team").get("/topics/team-a/events?from=earliest")
    assert "may not read this schema" in denied.text
    assert SECRET not in denied.text


@TABLES
def test_every_route_succeeds_with_all_permissions(site, table, request):
    add_topic(site, name := f"work{next(site.numbers):03}", PAYLOAD)
    kinds = ResourceKind.TOPIC, ResourceKind.GROUP, ResourceKind.TRANSACTIONAL_ID
    site.cluster.add_user(name, acl(name, "ALL", "kafka-cluster", ResourceKind.CLUSTER), *(acl(name, "ALL", "*", kind) for kind in kinds))
    client = client_of(site, table, name)
    results = {row: send(site, client, name, row, body) for row, (_, body) in table.items()}
    if table is CONSOLE:
        # The request is authorized, but the connector is a sink.
        assert "has no captured tables" in results.pop(COMPARE)[1]
        assert "Schema Registry is not configured" in results.pop(FOLLOW)[1]
        for row in (SOURCE, CREATE_SINK, SINK):
            assert "does not exist" in results.pop(row)[1]
        assert "The stream has ended" in results.pop(POLL)[1]
        assert "The download has expired" in results.pop(FETCH)[1]
        assert "No query with id" in results.pop(CANCEL)[1]
        for row in (RETRY, DISCARD):
            assert "The list of dead letters has changed" in results.pop(row)[1]
    # Apache Kafka cannot trace requests.
    lacking = "/live" if "apache" in request.node.name else "none"
    assert {
        row: text.partition("notice")[2][:600] or text for row, (is_done, text) in results.items() if not is_done and lacking not in row
    } == {}
