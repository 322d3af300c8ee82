"""`odradek status` against a node in this process, and services that return given responses or never respond."""

import json
import threading
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from odradek.cli.main import argument_parser
from odradek.cli.status import run as status_command
from odradek.health import nodes, platform
from odradek.testing import Kafka, KafkaCluster
from tests.support.polling import wait_until
from tests.support.shell_line import commands_of, output_of, run_line

PATIENT = "--timeout 60s"
READY = {"/readyz": (200, {"ready": True})}
SINK = {"name": "COPY", "connector": "copy-sink", "state": "RUNNING", "problem": None, "stalenessSeconds": 2.0}
SOURCE = SINK | {"name": "SHOP", "connector": "shop-source", "stalenessLimitSeconds": 60}
VIEW = {"name": "REVENUE", "queryId": "CMV_REVENUE_1", "state": "RUNNING", "stalenessSeconds": 1.0, "stalenessLimitSeconds": 60}


def sql_responses(sources=(SOURCE,), views=(VIEW,), sinks=(SINK,), queries=()):
    listed = {"SOURCES": sources, "VIEWS": views, "SINKS": sinks, "QUERIES": queries}
    return READY | {f"SHOW {what};": (200, [{what.lower(): entries}]) for what, entries in listed.items()}


def connect_responses(**task_states):
    statuses = {name: {"status": {"connector": {"state": "RUNNING"}, "tasks": [{"state": state}]}} for name, state in task_states.items()}
    return READY | {"/connectors?expand=status": (200, statuses)}


@contextmanager
def service(responses):
    """`responses` are by target or statement. Any other request waits until the end."""
    ended = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.respond(self.path)

        def do_POST(self):
            self.respond(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["ksql"])

        def respond(self, key):
            if key not in responses:
                ended.wait()
                return
            status, body = responses[key]
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            ended.set()
            server.shutdown()


@pytest.fixture(scope="module")
def kafka():
    with Kafka() as node:
        yield node


@pytest.fixture
def serve(kafka, tmp_path, monkeypatch):
    """Starts services, and makes them those of the current context."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("LINES", "24")
    with ExitStack() as stack:

        def start(**responses_by_service):
            options = [f"--{name}={stack.enter_context(service(responses))}" for name, responses in responses_by_service.items()]
            output_of("context", "add", "test", "-b", kafka.bootstrap, *options, "--use")

        yield start


def verdict(options=PATIENT):
    """The exit code, each part's level, and the problems. Every next command must be valid."""
    ran = run_line(f"odradek status -o json {options}")
    parts = json.loads(ran.out)["parts"]
    problems = [problem for part in parts.values() for problem in part["problems"]]
    for problem in problems:
        (command,) = commands_of(problem["command"])
        argument_parser(command.words[0]).parse_whole(command.words)
    return ran.code, {name: part["level"] for name, part in parts.items()}, problems


@pytest.mark.parametrize(
    ("reason", "command"),
    [
        ("a misfit. To continue, run: odradek topic alter a --set odradek.iceberg.keep.misfits=true", "topic alter a --set odradek."),
        ("the catalog is unreachable", "status -o yaml"),
    ],
)
def test_stalled_table_names_a_command_that_helps(serve, monkeypatch, reason, command):
    async def stalled_tables(*_):
        return {"a": reason}

    monkeypatch.setattr(nodes, "stalled_tables", stalled_tables)
    serve()

    _, _, (problem,) = verdict()

    assert problem["command"].startswith(f"odradek {command}")


def test_healthy_platform_has_one_line_for_each_part(serve):
    serve(connect=connect_responses(export="RUNNING"), sql=sql_responses())

    ran = run_line(f"odradek status {PATIENT}")

    assert (ran.code, ran.out.splitlines()) == (
        0,
        [
            "nodes       ok       1 of 1 broker up, 0 partitions",
            "standby     -        none",
            "backup      -        none",
            "services    ok       connect, sql ready",
            "connectors  ok       1 running",
            "sources     ok       1 running, at most 2.0 s behind",
            "views       ok       1 running, at most 1.0 s behind",
            "sinks       ok       1 running, at most 2.0 s behind",
            "groups      -        none",
            "queues      -        none",
            "",
            "The cluster is healthy",
        ],
    )


@pytest.mark.parametrize(
    ("listed", "part", "level", "title"),
    [
        ({"sources": [SOURCE | {"stalenessSeconds": 61}]}, "sources", "failing", "Source shop is 1 min 1 s behind its database"),
        ({"sources": [SOURCE | {"state": "UNKNOWN"}]}, "sources", "unknown", "Source shop is in the state UNKNOWN"),
        ({"views": [VIEW | {"state": "ERROR"}]}, "views", "failing", "View revenue has failed"),
        ({"views": [VIEW | {"fault": "division by zero"}]}, "views", "failing", "View revenue has wrong or incomplete rows"),
        ({"views": [VIEW | {"state": "PAUSED", "fault": "it is paused"}]}, "views", "warning", "View revenue is in the state PAUSED"),
        ({"views": [VIEW | {"stalenessSeconds": 90}]}, "views", "failing", "View revenue is 1 min 30 s behind its database"),
        ({"queries": [{"id": "CSAS_1", "queryType": "PERSISTENT", "state": "ERROR"}]}, "views", "failing", "SQL query CSAS_1 has failed"),
        ({"sinks": [SINK | {"state": "BLOCKED"}]}, "sinks", "failing", "Sink copy is in the state BLOCKED"),
        ({"sinks": [SINK | {"stalenessSeconds": 301}]}, "sinks", "warning", "Sink copy needs attention"),
        ({"sinks": [SINK | {"state": "NEW STATE", "problem": "a cause"}]}, "sinks", "warning", "Sink copy needs attention"),
    ],
)
def test_state_that_the_sql_server_reports_decides_the_level_and_the_exit_code(serve, listed, part, level, title):
    serve(sql=sql_responses(**listed))

    code, levels, problems = verdict()

    assert (levels[part], [problem["title"] for problem in problems]) == (level, [title])
    assert code == {"failing": 1, "unknown": 3, "warning": 0}[level]


def test_five_hundred_failed_connectors_fit_one_screen_and_hide_no_failed_sink(serve):
    states = {f"\x1b[2Jexport-{number}": "FAILED" for number in range(500)}
    serve(connect=connect_responses(**states), sql=sql_responses(sinks=[SINK | {"state": "FAILED", "problem": "long " * 900}]))

    shown = run_line(f"odradek status {PATIENT}").out

    assert len(shown.splitlines()) < 24
    assert max(map(len, shown.splitlines())) <= 80
    assert "\x1b" not in shown
    assert "Sink copy has failed" in shown
    assert shown.endswith("more, which -o yaml lists\n\nThe cluster is degraded: 501 problems\n")
    assert len(verdict()[2]) == 501


def test_frozen_service_is_failing_and_the_other_parts_are_still_checked(serve):
    serve(connect={}, sql=sql_responses())

    # On a busy machine, other parts can miss the deadline too.
    code, levels, problems = wait_until(lambda: verdict(""), accept=lambda found: len(found[2]) == 1 and found[1]["sinks"] == "ok")

    assert (code, levels["services"], levels["connectors"]) == (1, "failing", "unknown")
    assert problems[0]["title"] == "Connect is not responding"


def test_service_that_is_ready_but_does_not_list_is_not_healthy(serve):
    serve(connect=READY)

    code, levels, problems = wait_until(lambda: verdict(""), accept=lambda found: len(found[2]) == 1 and found[1]["services"] == "ok")

    assert (code, levels["connectors"], problems[0]["command"]) == (3, "unknown", "odradek status --timeout 30s")


def test_denied_and_malformed_lists_are_not_healthy(serve):
    serve(connect=READY | {"/connectors?expand=status": (403, {"message": "no"})}, sql=sql_responses(sinks=[{"other": 1}]))

    code, levels, _ = verdict()

    assert (code, levels["connectors"], levels["sinks"], levels["views"]) == (3, "denied", "unknown", "ok")


def test_unready_service_shows_its_reason(serve):
    serve(connect=connect_responses() | {"/readyz": (503, {"ready": False, "problems": ["export-0 is stuck"]})})

    code, _, (problem,) = verdict(f"{PATIENT} --context test")

    assert (code, problem["title"], problem["command"]) == (1, "Connect is not ready", "odradek connect list --context test")
    assert problem["detail"].endswith("export-0 is stuck")


def test_service_whose_address_is_not_known_is_not_reported_as_absent():
    with Kafka() as kafka:
        kafka.create_topic("connect-configs")

        code, levels, (problem,) = verdict(f"{PATIENT} -b {kafka.bootstrap}")

    assert (code, levels["services"], levels["connectors"], levels["sinks"]) == (3, "unknown", "unknown", "absent")
    assert problem["title"] == "Connect was not found"


def test_lagging_group_without_members_is_a_warning():
    with Kafka() as kafka:
        kafka.create_topic("orders")
        assert run_line(f"odradek produce orders -b {kafka.bootstrap}", b"order\n" * 1_500).code == 0
        for group, count in (("billing", "1"), ("shipping", "1400")):
            output_of("consume", "orders", "-g", group, "-n", count, "-b", kafka.bootstrap)

        code, levels, (problem,) = verdict(f"{PATIENT} -b {kafka.bootstrap}")

        assert (code, levels["groups"], problem["command"]) == (0, "warning", f"odradek group describe billing -b {kafka.bootstrap}")
        assert "1,499 records behind" in problem["detail"]


def test_stopped_broker_and_stopped_cluster_are_failing():
    with KafkaCluster(3) as cluster:
        cluster.create_topic("orders", partitions=3)
        address = f"-b {cluster.bootstrap}"
        cluster.nodes[3].stop()

        expected = {"Broker 3 is down", "3 partitions are under-replicated"}
        code, _, _ = wait_until(
            lambda: verdict(f"--timeout 10s {address}"), accept=lambda found: expected <= {p["title"] for p in found[2]}
        )
        assert code == 1

    code, levels, (problem,) = verdict(address)
    assert (code, problem["title"]) == (1, "The cluster is not responding")
    assert set(levels.values()) == {"failing", "unknown"}


def test_user_without_permissions_sees_no_names_and_no_healthy_verdict():
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Kafka(settings) as kafka:
        address = f"-b {kafka.bootstrap}"
        kafka.create_topic("payroll")
        assert run_line(f"odradek produce payroll {address}", b"salary\n" * 1_500).code == 0
        output_of("consume", "payroll", "-g", "payroll", "-n", "1", "-b", kafka.bootstrap)
        assert "payroll" in run_line(f"odradek status {PATIENT} {address}").out
        denials = "--describe payroll --describe group:payroll --describe cluster: --describe-configs cluster:"
        assert run_line(f"odradek acl create --user '*' --deny {denials} --yes {address}").code == 0

        code, levels, problems = wait_until(lambda: verdict(f"{PATIENT} {address}"), accept=lambda found: found[1]["groups"] == "absent")

        assert (code, levels["nodes"], levels["connectors"]) == (3, "denied", "denied")
        assert [problem["title"] for problem in problems] == ["This user sees only a part of the cluster"]


def test_watch_shows_an_added_check_at_each_refresh(serve, monkeypatch):
    summaries = ["first", "second"]

    async def check_backup(readings, line):
        line.summary = summaries.pop(0)

    async def pause(seconds):
        if not summaries:
            raise KeyboardInterrupt

    serve()
    monkeypatch.setitem(platform.CHECKS, "backup", check_backup)
    monkeypatch.setattr(status_command, "sleep", pause)

    ran = run_line(f"odradek status {PATIENT} --watch -o json")

    assert (ran.code, [json.loads(line)["parts"]["backup"]["summary"] for line in ran.out.splitlines()]) == (130, ["first", "second"])
