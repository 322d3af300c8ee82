"""Drills on real processes: the backup outlives the machine or the region that wrote it, and a restore has every acknowledged record."""

import json
import re
import shutil
import time
from contextlib import ExitStack

import pytest

from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.blocking import Admin
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.regions import Process, Region, odradek
from tests.support.shell_line import output_of, run_line

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
DAY_MS = 86_400_000
PATIENCE_S = 180


@pytest.fixture(autouse=True)
def contexts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def histories():
    return [json.loads(line) for line in run_line("odradek backup list bucket -o json").out.splitlines()]


def wait_for_new_point():
    """Return the history that has it."""
    now_ms = time.time_ns() // 1_000_000
    return wait_until(lambda: [row for row in histories() if (row["last_point_ms"] or 0) > now_ms], "a point", timeout_s=PATIENCE_S)[0]


def produce(bootstrap, topic, value):
    ran = run_line(f"odradek produce {topic} -b {bootstrap}", f"{value}\n".encode())
    assert ran.code == 0, ran


def values_in(bootstrap, topic):
    return sorted(output_of("consume", topic, "-e", "-b", bootstrap).split())


def start_machines(stack, directory, name, options_by_machine):
    port = free_port()
    addresses = [f"{host}:{port}" for host in HOSTS]
    machines = []
    for index, options in enumerate(options_by_machine):
        words = ["--data", f"{name}-{index}", "--host", HOSTS[index], "--port", port, "--join", ",".join(addresses), *options]
        machine = Process(directory, f"{name}-{index}", odradek("up", *words))
        stack.callback(lambda machine=machine: print(machine.output()))
        stack.callback(machine.kill)
        machines.append(machine)
    for machine in machines:
        wait_until(lambda machine=machine: "stop: Ctrl-C" in machine.output() or not machine.is_running, "the start", timeout_s=PATIENCE_S)
        assert machine.is_running
    return machines, addresses


def test_three_machines_lose_the_writer_with_its_partition_and_then_everything(tmp_path):
    with ExitStack() as stack:
        machines, addresses = start_machines(stack, tmp_path, "old", [[], [], ["--backup-to", "bucket", "--backup-window", "30d"]])
        bootstrap = ",".join(addresses[:2])
        with Admin(bootstrap) as admin:
            brokers = wait_until(lambda: admin.describe_topics([]).brokers, "three brokers", accept=lambda found: len(found) == 3)
            (last_id,) = [broker_id for broker_id, broker in brokers.items() if broker.address.host == HOSTS[2]]
            scratch = NewTopic(assignments=[[last_id]], settings={"min.insync.replicas": "1"})
            admin.create_topics({"orders": NewTopic(3, 3), "scratch": scratch}).all()
        produce(bootstrap, "orders", "first")
        produce(bootstrap, "scratch", "note")
        wait_for_new_point()
        successor = Process(tmp_path, "successor", odradek("backup", "run", "bucket", "-b", bootstrap))
        stack.callback(successor.kill)

        machines[2].kill()
        produce(bootstrap, "orders", "second")
        (span,) = wait_for_new_point()["incomplete"]
        assert span["lacking"] == [{"topic": "scratch", "partition": 0, "offset": 1}]
        status = f"odradek status --timeout 30s -b {bootstrap} -o json"
        wait_until(lambda: run_line(status).out, "the status", accept=lambda text: "lack scratch-0 from offset 1" in text)

    for index in range(len(HOSTS)):
        shutil.rmtree(f"old-{index}")
    output = output_of("backup", "restore", "bucket", "--data", "new-0", "--machines", "3", "--allow-incomplete")
    assert "warning: the point lacks scratch-0 from offset 1" in output
    for index, token in enumerate(re.findall(r"--token (\S+)", output), 1):
        output_of("backup", "restore", "bucket", "--data", f"new-{index}", "--token", token)

    with ExitStack() as stack:
        _, addresses = start_machines(stack, tmp_path, "new", [["--backup-to", "bucket"]] * len(HOSTS))
        bootstrap = ",".join(addresses)
        produce(bootstrap, "scratch", "reply")
        assert (values_in(bootstrap, "orders"), values_in(bootstrap, "scratch")) == (["first", "second"], ["note", "reply"])
        history = wait_for_new_point()
        assert (len(histories()), history["window_ms"], history["incomplete"]) == (2, 30 * DAY_MS, [])
        compared = run_line(f"odradek backup verify bucket --compare -b {bootstrap}")
        assert compared.code == 0, compared


def test_promoted_standby_continues_the_backup_and_is_restored_from_it(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west, Region(tmp_path, "restored") as restored:
        east.start("--backup-to", "bucket", "--backup-window", "30d")
        west.start("--standby-of", "east", "--backup-to", "bucket")
        produce(east.bootstrap, "orders", "first")
        west.run("standby", "status", "--wait", "--timeout", 90)
        original = wait_for_new_point()

        east.process.kill()
        west.run("standby", "promote", "--force", "--yes")
        produce(west.bootstrap, "orders", "second")
        promoted = wait_for_new_point()
        assert (promoted["history"] != original["history"], promoted["window_ms"]) == (True, 30 * DAY_MS)
        west.run("backup", "verify", "bucket", "--compare")

        west.process.kill()
        assert promoted["history"] in output_of("backup", "restore", "bucket", "--data", "restored")
        restored.start()
        assert values_in(restored.bootstrap, "orders") == ["first", "second"]
