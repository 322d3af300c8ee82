"""Every route of a worker, with random ACLs, against what the broker allows librdkafka."""

import random
import re
from types import SimpleNamespace

import pytest

from odradek.client import Permission, ResourceKind
from odradek.connect import serving
from odradek.web.application import JsonApplication
from tests.access.cluster import acl, login
from tests.access.connect_workers import DLQ, acl_worker, delivered, produce, sink, source
from tests.connect.scripted_http import ScriptedServer
from tests.sampling import random_seed
from tests.support.polling import wait_until

kafka = pytest.importorskip("confluent_kafka")
kafka_admin = pytest.importorskip("confluent_kafka.admin")

MARKER = "m4rker"
THEIRS = f"payments-{MARKER}"
ONE, PLUGIN = "/connectors/{connector}", "/connector-plugins/{plugin}/config"
RUNS = {"read in", "write dlq", "read group"}
# What each route needs for the caller's own sink. No user has a worker's signature, and this sink has no tables, database or copy.
UNMET = {"signature", "tables", "database", "copy"}
NEEDS = {
    **{f"GET {path}": set() for path in ("/", "/health", "/v1/usage", "/connectors", "/connector-plugins", PLUGIN)},
    **{f"GET {ONE}{part}": set() for part in ("", "/config", "/status", "/tasks", "/tasks/{task}/status", "/topics", "/logs", "/owner")},
    **{f"PUT {ONE}/{part}": set() for part in ("pause", "resume", "stop", "topics/reset")},
    **{f"POST {ONE}/{part}": set() for part in ("restart", "tasks/{task}/restart")},
    **dict.fromkeys(("POST /connectors", f"PUT {ONE}/config", f"PATCH {ONE}/config", f"POST {PLUGIN}/try"), RUNS),
    **{f"GET {ONE}/{name}": {"read dlq"} for name in ("dlq", "dlq/state")},
    f"POST {ONE}/dlq/retry": {"read dlq", *RUNS},
    f"POST {ONE}/dlq/discard": {"read dlq"},
    **{f"GET {path}": {"describe cluster"} for path in ("/metrics", "/admin/loggers", "/admin/loggers/{logger}")},
    **{route: {"tables"} for route in (f"GET {ONE}/tables", f"POST {ONE}/tables/compare", f"POST {ONE}/tables/repair")},
    f"GET {ONE}/copy": {"copy"},
    **{f"POST {ONE}/copy/{kind}": {"copy"} for kind in ("verify", "repair", "cancel")},
    f"GET {ONE}/slot": {"tables"},
    f"GET {ONE}/applied": {"tables"},
    f"POST {PLUGIN}/check": {"database"},
    f"PUT {PLUGIN}/validate": set(),
    f"GET {ONE}/offsets": {"describe group"},
    f"PATCH {ONE}/offsets": {"read group", "read in"},
    f"DELETE {ONE}/offsets": {"delete group"},
    f"DELETE {ONE}": set(),
    "PUT /admin/loggers/{logger}": {"alter cluster"},
    f"POST {ONE}/tasks": {"signature"},
    f"PUT {ONE}/fence": {"signature"},
}


@pytest.fixture(scope="module")
def world(cluster):
    applications = []

    def recorded(*arguments, **options):
        applications.append(JsonApplication(*arguments, **options))
        return applications[-1]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(serving, "JsonApplication", recorded)
        patch.setattr("odradek.web.access.acl_copy.FRESH_S_MIN", 0)
        patch.setattr("odradek.web.access.acl_copy.FRESH_S_PER_ENTRY", 0)
        with ScriptedServer() as target, acl_worker(cluster) as worker:
            cluster.add_team("payments")
            for topic in (THEIRS, f"{THEIRS}-dlq"):
                produce(cluster, topic, MARKER.encode())
            config = sink(f"{target.url}/{MARKER}", THEIRS) | {DLQ: f"{THEIRS}-dlq", "http.headers.authorization": MARKER}
            for name in (THEIRS, "payments-known"):
                assert worker(f"PUT /connectors/{name}/config", config, auth=login("payments"))[0] == 201
            wait_until(lambda: len(delivered(target)) == 2)
            routes = [f"{min(one.methods - {'HEAD'})} {one.path_format}" for one in applications[-1].routes]
            routes.remove("GET /health/ready")
            yield SimpleNamespace(worker=worker, routes=routes, url=target.url)


def call(world, user, route, name, config, letter=0):
    bodies = {
        "/connectors$": {"name": name, "config": config},
        "/offsets$": {"offsets": [{"partition": {"kafka_topic": f"{user}-in", "kafka_partition": 0}, "offset": {"kafka_offset": 0}}]},
        "/(retry|discard)$": {"ids": [f"0:{letter}"]},
        "/loggers/": {"level": "WARN"},
    }
    body = next((body for pattern, body in bodies.items() if re.search(pattern, route)), config | {"name": name})
    method, path = route.format(connector=name, task=0, plugin="http-sink", logger="root").split()
    return world.worker.client.request(method, f"{path}?expand=info&expand=status", json=body, auth=user and login(user))


def allowed_by_broker(cluster, user):
    settings = cluster.client(user) | {"log_level": 0}
    admin, producer, group = kafka_admin.AdminClient(settings), kafka.Producer(settings), f"{user}-sink"

    def passes(request, denial="AUTHORIZATION_FAILED"):
        try:
            result = (next(iter(request.values())) if isinstance(request, dict) else request).result(60)
            errors = [one.error for one in getattr(result, "topic_partitions", None) or ()]
        except kafka.KafkaException as error:
            errors = error.args
        return denial not in str(errors)

    def commit(group, topic):
        return admin.alter_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions(group, [kafka.TopicPartition(topic, 0, 0)])])

    reports = []
    producer.produce(f"{user}-dlq", b"probe", on_delivery=lambda error, _: reports.append(error))
    producer.flush(60)
    of_cluster = admin.describe_cluster(include_authorized_operations=True).result(60).authorized_operations or ()
    found = {
        "write dlq": reports[0] is None,
        "read in": passes(commit("probe", f"{user}-in")),
        "read dlq": passes(commit("probe", f"{user}-dlq")),
        "read group": passes(commit(group, f"{user}-in"), "GROUP_AUTHORIZATION_FAILED"),
        "describe group": passes(admin.list_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions(group)])),
        "delete group": passes(admin.delete_consumer_groups([group])),
    }
    return {name for name, is_allowed in found.items() if is_allowed} | {f"{one.name.lower()} cluster" for one in of_cluster}


def random_acls(rng, user):
    """Describe is never denied alone: a client would then fail to find its broker, and not at the operation itself."""
    choices = [(ResourceKind.TOPIC, name, operation) for name in ("in", "dlq", "*") for operation in ("READ", "WRITE", "ALL")]
    choices += [(ResourceKind.GROUP, name, operation) for name in ("sink", "*") for operation in ("READ", "DELETE", "ALL")]
    return [
        acl(user, operation, f"{user}-{name}", kind, permission=Permission.DENY if rng.random() < 0.2 else Permission.ALLOW)
        for kind, name, operation in rng.sample(choices, rng.randint(2, 7))
    ]


def test_every_route_has_an_expectation_and_needs_credentials(world):
    assert set(world.routes) == set(NEEDS)
    for route in world.routes:
        assert call(world, None, route, THEIRS, {}).status_code == (400 if "signature" in NEEDS[route] else 401), route


def test_load_balancer_probe_needs_no_credentials_and_names_nothing(world):
    assert call(world, None, "GET /health/ready", THEIRS, {}).json() == {"ready": True}


def test_no_route_shows_or_changes_another_teams_connector(cluster, world):
    cluster.add_user("rival", acl("rival", "ALL", "rival-*"), acl("rival", "ALL", "*", ResourceKind.GROUP))
    produce(cluster, "rival-in", *[b"own"] * 10)
    before = world.worker("GET /connectors?expand=info&expand=status")
    for route in world.routes:
        response = call(world, "rival", route, "payments-known", sink(world.url, "") | {"topics.regex": ".*"})
        assert MARKER not in response.text, route
        assert "tables" not in NEEDS[route] or response.status_code in (403, 404), route
        assert response.is_client_error or ("{connector}" not in route and route != "POST /connectors"), route
    assert world.worker("GET /connectors?expand=info&expand=status") == before


@pytest.mark.parametrize("user", ["team", "operator", "powerless", "random1", "random2"])
def test_route_succeeds_exactly_where_the_broker_allows_the_same(cluster, world, user):
    print("seed", seed := random_seed())
    worker, name, config = world.worker, f"{user}-sink", sink(world.url, f"{user}-in") | {DLQ: f"{user}-dlq"}
    cluster.add_team(user)
    for topic in ("in", "dlq"):
        produce(cluster, f"{user}-{topic}", *[b"own"] * len(NEEDS))
    assert worker(f"PUT /connectors/{name}/config", config, auth=login(user))[0] == 201
    worker.wait_for(name, "RUNNING", "RUNNING")
    full = [acl(user, "ALL", f"{user}-*", kind) for kind in (ResourceKind.TOPIC, ResourceKind.GROUP)]
    fixed = {"team": full, "operator": [*full, acl(user, "ALTER", "kafka-cluster", ResourceKind.CLUSTER)], "powerless": []}
    cluster.set_acls(user, acl(user, "READ", "probe", ResourceKind.GROUP), *fixed.get(user, random_acls(random.Random(seed), user)))
    allowed = allowed_by_broker(cluster, user)
    assert user != "operator" or set().union(*NEEDS.values()) - allowed == UNMET

    last = [f"PUT {ONE}/stop", f"PATCH {ONE}/offsets", f"DELETE {ONE}/offsets", f"DELETE {ONE}", "POST /connectors"]
    for letter, route in enumerate([*(one for one in world.routes if one not in last), *last]):
        if route == last[1]:
            worker.wait_for(name, "STOPPED")
        response = call(world, user, route, name, config, letter)
        assert response.is_success is (NEEDS[route] <= allowed), (route, allowed, response.text)
        assert response.is_success or response.status_code == (400 if NEEDS[route] & UNMET else 403), route
        assert user == "operator" or MARKER not in response.text, route
    status, _ = worker(f"PUT /connectors/{name}/config", source(f"{user}-dlq"), auth=login(user))
    assert (status < 300) is ({"write dlq", "read group"} <= allowed)
    worker(f"DELETE /connectors/{name}")
