"""`odradek up --standby-of`, and the services that run alongside a standby."""

import json
from contextlib import ExitStack

import psycopg
import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import eventually
from tests.support.regions import Region
from tests.support.shell_line import output_of, run_line

SERVICES = ("registry", "connect", "sql")
TEXT = "org.apache.kafka.connect.storage.StringConverter"


@pytest.fixture(autouse=True)
def contexts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def produce(region, topic, text):
    ran = run_line(f"odradek produce {topic} --values text --context {region.name}", text.encode())
    assert ran.code == 0, ran


@pytest.mark.timeout(600)
def test_services_are_passive_on_a_standby_and_follow_a_planned_switch(tmp_path):
    outbox, metrics_port = tmp_path / "outbox.txt", free_port()
    sink = {"connector.class": "file-sink", "topics": "emails", "file": str(outbox), "key.converter": TEXT, "value.converter": TEXT}
    (tmp_path / "mailer.json").write_text(json.dumps({"name": "mailer", "config": sink | {"tasks.isolation": "process"}}))
    (tmp_path / "email.avsc").write_text('"string"')
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder/topics.yaml").write_text("topics:\n  emails: {partitions: 1}\n")
    with (
        Region(tmp_path, "east", services=SERVICES) as east,
        Region(tmp_path, "west", services=(*SERVICES, "postgres", "console")) as west,
    ):
        east.start()
        west.start("--standby-of", "east", "--metrics-port", metrics_port, "--apply", "folder")
        west.ports["metrics"] = metrics_port
        east.wait_until_active(*SERVICES)
        west.wait_until_passive(*SERVICES)
        produce(east, "emails", "first\n")
        east.run("schema", "register", "email.avsc", "--subject", "emails-value")
        east.run("connect", "create", "mailer.json")
        eventually(lambda: outbox.exists() and outbox.read_text(), "first\n")
        # A paused sink commits its offsets.
        east.run("connect", "pause", "mailer")
        eventually(lambda: '"lag": 0' in east.run("group", "describe", "connect-mailer", "-o", "json"), True)
        east.run("connect", "resume", "mailer")
        west.run("standby", "status", "--wait")

        eventually(lambda: west.get("registry", "/subjects"), (200, '["emails-value"]'))
        for words in ("schema register email.avsc --subject other", "connect list", "sql -e 'SHOW TOPICS'"):
            assert "is passive, because its cluster is a standby" in run_line(f"odradek {words} --context west").err
        with pytest.raises(psycopg.OperationalError, match="This SQL server is passive"):
            psycopg.connect(host="127.0.0.1", port=west.ports["postgres"], user="anyone")
        for service in SERVICES:
            assert f'odradek_service_passive{{component="{service}"}} 1' in west.get(service, "/metrics")[1]
        assert "\nodradek_standby_point_age_seconds " in west.get("metrics", "/metrics")[1]
        eventually(lambda: west.get("console", "/")[0], 200)
        overview = west.get("console", "/")[1]
        assert ("read-only standby" in overview, "Consistent point" in overview, "is not ready" in overview) == (True, True, False)
        eventually(lambda: "folder was not applied" in west.process.output(), True)

        west.run("standby", "promote", "--yes")
        west.wait_until_active(*SERVICES)
        east.wait_until_passive(*SERVICES)
        produce(west, "emails", "second\n")
        eventually(outbox.read_text, "first\nsecond\n")
        west.run("schema", "register", "email.avsc", "--subject", "other")
        assert ["restarting it" in region.process.output() for region in (east, west)] == [False, False]
        assert "Kafka was restored" not in west.process.output()


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_secured_standby_with_more_nodes_accepts_the_users_and_acls_of_its_primary(tmp_path):
    (tmp_path / "password").write_text("a long secret\n")
    security = tmp_path / "east.security"
    with Region(tmp_path, "east") as east, Region(tmp_path, "west", nodes=3, services=("registry",)) as west:
        east.start("--secure")
        for region in (east, west):
            admin, alice = ["--config", str(security / "client.properties")], ["--user", "alice", "--password-file", "password"]
            output_of("context", "add", region.name, "--replace", "-b", region.bootstrap, *admin)
            output_of(
                "context", "add", f"alice-{region.name}", "-b", region.bootstrap, *alice, "--tls-ca", str(security / "certificate.pem")
            )
        east.run("topic", "create", "orders", "payroll")
        east.run("user", "create", "alice", "--password-file", "password")
        east.run("acl", "create", "--user", "alice", "--write", "orders", "--read", "orders", "--yes")
        produce(east, "orders", "first\n")
        unsecured = run_line(f"odradek up --data open --port {free_port()} --standby-of east")
        assert (unsecured.code, "would serve its data to anyone" in unsecured.err) == (2, True), unsecured

        west.start("--standby-of", "east", "--secret", security / "cluster.secret")
        west.run("standby", "status", "--wait", "--timeout", 90)
        east.process.kill()
        west.process.stop()
        west.start("--standby-of", "east")
        west.run("standby", "promote", "--force", "--yes", "--timeout", 90)

        assert run_line("odradek produce orders --context alice-west", b"second\n").code == 0
        assert run_line("odradek consume orders -e --context alice-west").out == "first\nsecond\n"
        assert "AUTHORIZATION_FAILED" in run_line("odradek consume payroll -e --context alice-west").err
        west.process.stop()
        west.start("--standby-of", "east")
        assert "has no effect, because this cluster was promoted" in west.process.output()
        produce(west, "orders", "third\n")


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_topics_get_three_replicas_when_further_machines_join_a_standby(tmp_path):
    with ExitStack() as stack:
        east, first, *others = (stack.enter_context(Region(tmp_path, name)) for name in ("east", "west-1", "west-2", "west-3"))
        east.start()
        produce(east, "orders", "first\n")
        first.start("--standby-of", "east")
        first.run("standby", "status", "--wait")
        for machine in others:
            machine.start("--standby-of", "east", "--join", first.bootstrap)

        def replicas():
            described = json.loads(first.run("topic", "describe", "orders", "-o", "json"))
            return [len(partition["in_sync"]) for partition in described["partitions"]]

        def min_isr():
            lines = first.run("config", "describe", "topic", "orders", "--all", "-o", "json").splitlines()
            return [row["value"] for row in map(json.loads, lines) if row["setting"] == "min.insync.replicas"]

        eventually(replicas, [3])
        eventually(min_isr, ["2"])
        eventually(lambda: first.run("cluster", "status").count("broker,controller"), 3)
        first.run("standby", "status", "--wait", "--timeout", 90)
        east.process.kill()
        first.process.kill()
        others[0].run("standby", "promote", "--force", "--yes", "--timeout", 90)
        produce(others[0], "orders", "second\n")
        assert others[1].run("consume", "orders", "-e") == "first\nsecond\n"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_restored_backup_of_a_standby_is_promoted_without_stopping_the_primary(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west, Region(tmp_path, "elsewhere") as elsewhere:
        east.start()
        produce(east, "orders", "first\n")
        west.start("--standby-of", "east")
        west.run("standby", "status", "--wait")
        west.process.stop()
        produce(east, "orders", "second\n")
        output_of("storage", "restore", "west", "--data", "elsewhere", "--yes")
        elsewhere.start()

        assert "restored from a standby's backup" in run_line("odradek standby promote --yes --context elsewhere").err
        promoted = json.loads(elsewhere.run("standby", "promote", "--force", "--yes", "-o", "json"))
        assert (promoted["peer_servers"], elsewhere.run("consume", "orders", "-e")) == ("", "first\n")
        produce(east, "orders", "third\n")


def test_option_is_rejected_for_a_cluster_with_topics_and_for_an_unreachable_primary(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west:
        east.start()
        east.run("topic", "create", "orders")
        east.process.stop()
        own_data = run_line(f"odradek up --data east --port {east.port} --standby-of west")
        no_primary = run_line(f"odradek up --data west --port {west.port} --standby-of east")

    assert (own_data.code, "odradek standby rejoin west" in own_data.err) == (1, True), own_data
    assert (no_primary.code, "cannot follow the cluster of context east" in no_primary.err) == (1, True), no_primary
    assert not west.data.exists()
