"""What the chart renders for the services, and which values it rejects. `make chart` has the longer checks."""

import json

import pytest
import yaml

from odradek.cli.main import argument_parser
from odradek.config.properties import parse_properties
from tests.connect.scripted_http import ScriptedServer
from tests.support.polling import eventually, wait_until
from tests.system.deployment.chart import CHART, COMPONENT, PLATFORM, data_of, helm, needs_helm, of_kind, pod_manifests, render, selects
from tests.system.deployment.local_pods import LocalCluster, tls_secret

pytestmark = needs_helm

SERVICE_PATHS = {"registry": "/subjects", "connect": "/connectors", "sql": "/info", "rest": "/topics"}


@pytest.fixture(scope="module")
def platform():
    return render("-f", PLATFORM, "--set", "brokers=1")


def by_component(objects):
    return {pod["metadata"]["labels"][COMPONENT]: pod for pod in pod_manifests(objects)}


@pytest.mark.parametrize(("replicas", "delay_s"), [(1, None), (2, 35)])
def test_update_of_a_service_pauses_between_its_pods_through_readiness(replicas, delay_s):
    pod = by_component(render("-f", PLATFORM, "--set", f"sql.replicas={replicas}"))["sql"]

    assert pod["spec"]["containers"][0]["readinessProbe"].get("initialDelaySeconds") == delay_s


def test_backup_runs_a_valid_command_as_a_user_that_may_take_snapshots():
    objects = render("-f", PLATFORM, "--set", "backup.enabled=true,backup.to=s3://backups/shop,backup.window=30d")
    (container,) = by_component(objects)["backup"]["spec"]["containers"]

    options = argument_parser("backup").parse_whole([*container["command"][1:], *container["args"]])

    assert (options.url, options.window, options.metrics_port.port) == ("s3://backups/shop", 30 * 86_400_000, 9404)
    acls = yaml.safe_load(data_of(objects, "ConfigMap", "shop-odradek-users")["users.yaml"])["acls"]
    operations = {operation for acl in acls if acl["principal"] == "User:odradek-backup" for operation in acl["operations"]}
    assert operations == {"Describe", "AlterConfigs", "ClusterAction", "Read"}


def test_misspelled_and_inapplicable_values_are_rejected():
    names = ["regsitry", "auth.enable", "sql.replica", "sql.storage.sise", "rest.resources.limit", "console.replicas", "registry.alias"]
    result = helm("template", CHART, "--kube-version", "1.31.0", *(f"--set-string={name}=2" for name in names))
    assert [name for name in names if name.rpartition(".")[2] not in result.stderr] == []


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ("tls.existingSecret=", "accepts passwords only over TLS"),
        ("auth.enabled=false,console.service.type=LoadBalancer", "requires auth.enabled"),
        (r"mirror.config.east\.sasl\.password=hunter2", "would expose east.sasl.password"),
        (r"connect.config.schema\.registry\.url=https://example.com", "cannot override schema.registry.url"),
        ("backup.enabled=true", "backup.to must be"),
        ("backup.enabled=true,backup.to=/backups", "mount its volume"),
        ("mirror.alias=west", "must list this cluster"),
        ("serviceAccount.create=false", "rack.enabled requires"),
    ],
)
def test_unsafe_values_are_rejected(values, message):
    assert message in helm("template", CHART, "--kube-version", "1.31.0", "-f", PLATFORM, "--set", values).stderr


def test_each_service_gets_only_its_own_password_and_only_from_the_secret(platform):
    public = json.dumps([one for one in platform if one["kind"] != "Secret"])
    passwords = data_of(platform, "Secret", "shop-odradek")
    assert [one for one in passwords.values() if one in public] == []
    for component, pod in by_component(platform).items():
        if component not in ("controller", "broker", "users"):
            assert [key for key in passwords if key in json.dumps(pod)] == [f"{component}-password"]


def test_selectors_keep_the_nodes_and_each_service_apart(platform):
    pods = by_component(platform)
    for one in of_kind(platform, "Service", "PodDisruptionBudget"):
        suffix, selector = one["metadata"]["name"].rpartition("-")[2], one["spec"]["selector"]
        selected = {name for name, pod in pods.items() if selects(selector.get("matchLabels", selector), pod)}
        nodes = {"controller", "broker"}
        assert selected == {"odradek": nodes, "nodes": nodes, "services": pods.keys() - nodes}.get(suffix, {suffix})
        for name in selected:
            targets = {port["targetPort"] for port in one["spec"].get("ports", ()) if "targetPort" in port}
            assert targets <= {port["name"] for port in pods[name]["spec"]["containers"][0].get("ports", ())}
    for component in pods.keys() - {"users"}:
        (spread,) = pods[component]["spec"]["topologySpreadConstraints"]
        assert [name for name, pod in pods.items() if selects(spread["labelSelector"]["matchLabels"], pod)] == [component]


def test_changed_setting_replaces_only_the_pods_of_its_service(platform):
    config = {"producer.buffer.memory": 1_000_000_000, "pattern": "a\\.b\nc", "flag": False}
    changed = render("-f", PLATFORM, "--set", "brokers=1", "--set-json", f"connect.config={json.dumps(config)}")

    assert [name for name, pod in by_component(changed).items() if pod != by_component(platform)[name]] == ["connect"]
    properties = parse_properties(data_of(changed, "ConfigMap", "shop-odradek-connect")["service.properties"])
    assert [properties[name] for name in config] == ["1000000000", "a\\.b\nc", "false"]


def test_service_overrides_what_it_inherits():
    values = "nodeSelector.pool=kafka,image.tag=7,connect.image.repository=plugins,connect.serviceAccount.create=false"
    pods = by_component(render("-f", PLATFORM, "--set", values, "--set-json", "connect.nodeSelector={}"))
    specs = [pods[name]["spec"] for name in ("connect", "sql")]

    assert [(one["nodeSelector"], one["containers"][0]["image"], one["serviceAccountName"]) for one in specs] == [
        ({}, "plugins:7", "default"),
        ({"pool": "kafka"}, "registry.example.com/odradek:7", "shop-odradek-sql"),
    ]


def test_nodes_send_no_password_to_a_registry_that_the_operator_named():
    pods = by_component(render("-f", PLATFORM, "--set", r"config.confluent\.schema\.registry\.url=https://example.com"))
    assert "BASIC_AUTH" not in json.dumps(pods["controller"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """One node with the users and ACLs of the chart's Job, and the services."""
    directory = tmp_path_factory.mktemp("pods")
    services = [*SERVICE_PATHS, "console"]
    objects = render("--set=controllers=1,tls.existingSecret=kafka-tls", *(f"--set={name}.enabled=true" for name in services))
    with LocalCluster([*objects, tls_secret(directory, "shop")], directory) as cluster:
        for stage in (["controller"], ["users"], services):
            cluster.start(cluster.of(*stage))
        yield cluster


@pytest.fixture
def admin(cluster):
    return "admin", data_of(cluster.objects, "Secret", "shop-odradek")["admin-password"]


def test_services_start_with_the_users_and_acls_of_the_job(cluster, admin):
    for component, path in SERVICE_PATHS.items():
        (pod,) = cluster.of(component)
        assert [pod.call(f"GET {path}", login=login).status_code for login in (None, admin)] == [401, 200], component


def test_acls_of_the_job_allow_a_sink_of_a_view(cluster, admin):
    (sql,) = cluster.of("sql")

    def execute(statement):
        response = sql.call("POST /ksql", {"ksql": f"{statement};"}, admin)
        assert response.is_success, response.text

    def has_heartbeat_group():
        groups = sql.execute("odradek", "group", "list", "-o", "json")
        assert groups.returncode == 0, groups.stderr
        return "VISITED.view-heartbeat" in groups.stdout

    with ScriptedServer() as webhook:
        execute("CREATE STREAM visits (n INT) WITH (KAFKA_TOPIC = 'visits', PARTITIONS = 1, VALUE_FORMAT = 'JSON')")
        execute("INSERT INTO visits VALUES (7)")
        execute("CREATE MATERIALIZED VIEW visited AS SELECT SUM(n) AS total FROM visits")
        execute(f"CREATE SINK hook FROM visited INTO '{webhook.url}/visited'")

        def totals():
            events = [event for request in webhook.asked for event in json.loads(request.body)]
            return [event["row"]["total"] for event in events if event["op"] == "upsert"]

        wait_until(totals, accept=lambda found: 7 in found)
        wait_until(has_heartbeat_group)
        execute("DROP MATERIALIZED VIEW visited CASCADE")
        eventually(has_heartbeat_group, False)
    assert "AUTHORIZATION_FAILED" not in sql.log
