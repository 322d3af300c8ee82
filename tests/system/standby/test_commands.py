"""The `standby` commands, and the drills that a mirror fails, between clusters in this process."""

import argparse
import asyncio
import json
import signal
from collections import Counter
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from odradek.broker.standby import link_protection
from odradek.cli.standby import promote
from odradek.cli.topic import other_copies
from odradek.client import Consumer, TopicPartition
from odradek.client.history.core.divergence import LogDiverged
from odradek.mirror.metrics import problems
from odradek.protocol.standby import StandbyStatus
from odradek.services.cluster_role import is_lossless_between
from odradek.services.state_topics import READING
from odradek.testing import Kafka
from tests.mirror.identical import Link
from tests.mirror.mirrored import SMALL, mirroring
from tests.support.polling import eventually, until, wait_until
from tests.support.regions import Process, odradek
from tests.support.shell_line import output_of, run_line

SETTINGS = SMALL | {"odradek.standby.point.interval.ms": 50}


@pytest.fixture
def clusters(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with ExitStack() as stack:
        east = stack.enter_context(Kafka(SETTINGS))
        east.create_topic("orders").send("first")
        west = stack.enter_context(Kafka(SETTINGS | {"odradek.standby.of": east.bootstrap}))
        for name, cluster in (("east", east), ("west", west)):
            output_of("context", "add", name, "-b", cluster.bootstrap)
        wait_for_point("west")
        yield east, west


def wait_for_point(context):
    output_of("standby", "status", "--wait", "--timeout", "90", "--context", context)


def status(context):
    return json.loads(output_of("standby", "status", "-o", "json", "--context", context))


def values(topic, context):
    return output_of("consume", topic, "-e", "--set", "isolation.level=read_committed", "--context", context).split()


def test_both_status_commands_show_the_roles_and_the_age_of_the_point(clusters):
    east, _ = clusters
    output_of("consume", "orders", "-g", "billing", "-n", "1", "--context", "east")
    wait_for_point("west")

    for command in ("standby", "cluster"):
        shown = output_of(command, "status", "--context", "west")
        assert f"role: standby of cluster {status('east')['cluster_id']} at {east.bootstrap}\nconsistent point: " in shown
        assert f"role: primary\nstandby {status('west')['cluster_id']} last renewed" in output_of(command, "status", "--context", "east")
    assert json.loads(output_of("cluster", "status", "-o", "json", "--context", "west"))["standby"]["point_age_ms"] >= 0
    assert "has no group coordinators" in output_of("doctor", "--context", "west")
    assert "its groups appear after a promotion" in run_line("odradek group list --context west").err
    assert run_line("odradek standby saved --context west").out == "no divergent records are saved\n"


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("promote --context east --yes", 1, "has never been a standby"),
        ("promote --context west", 2, "needs confirmation"),
        ("promote --context west --allow-inconsistent --yes", 2, "applies only to --force"),
        ("promote --context west --force --dry-run", 0, "returns to its consistent point of"),
        ("promote --context west --force --dry-run", 0, "becomes read-only as soon as this cluster reaches it"),
        ("promote --context west --detach --dry-run", 0, "is not stopped. If it runs, both clusters accept writes"),
        ("promote --context west --later-point --yes", 2, "applies only to --force"),
        ("rejoin west --context east --yes", 1, "is not a primary"),
        ("rejoin east --context east --yes", 1, "names this cluster itself"),
        ("rejoin east --context west --dry-run", 0, "with the credentials of context east"),
        ("status --wait --context east", 1, "needs a standby"),
    ],
)
def test_command_changes_no_role_when_it_does_not_fit_or_is_a_dry_run(clusters, line, code, message):
    ran = run_line(f"odradek standby {line}")

    assert (ran.code, message in ran.err) == (code, True), ran
    assert (status("east")["role"], status("west")["role"], status("west")["request"]) == ("primary", "standby", "")


def test_rejoin_rejects_an_unrelated_cluster(clusters):
    with Kafka(SETTINGS) as other:
        output_of("context", "add", "other", "-b", other.bootstrap)
        ran = run_line("odradek standby rejoin other --context east --yes")

    assert (ran.code, status("east")["role"], values("orders", "east")) == (1, "primary", ["first"]), ran


def test_planned_switch_that_times_out_is_cancelled_and_can_be_repeated(clusters):
    east, _ = clusters
    (node,) = east.nodes.values()
    node.stop()
    ran = run_line("odradek standby promote --context west --yes --timeout 2")
    assert (ran.code, "the switch is cancelled" in ran.err, status("west")["request"]) == (124, True, "cancel"), ran

    node.start()
    assert run_line("odradek standby promote --context west --cancel --yes --timeout 90").out.endswith("stays a standby\n")
    east.topic("orders").send("second")
    output_of("standby", "promote", "--context", "west", "--yes")
    assert values("orders", "west") == ["first", "second"]


def test_interrupted_switch_is_cancelled_and_a_forced_promotion_still_works(clusters, tmp_path):
    east, _ = clusters
    next(iter(east.nodes.values())).stop()
    command = Process(tmp_path, "promote", odradek("standby", "promote", "--context", "west", "--yes", "--timeout", "10m"))
    try:
        eventually(lambda: status("west")["request"], "planned")
        command.send(signal.SIGINT)
        eventually(lambda: command.is_running, False)
    finally:
        command.kill()

    assert ("the switch is cancelled" in command.output(), status("west")["request"]) == (True, "cancel")
    output_of("standby", "promote", "--force", "--context", "west", "--yes")
    assert values("orders", "west") == ["first"]


def test_only_planned_switches_are_lossless():
    loss, switch = 60_000_000, 60_001_000
    planned = StandbyStatus(cluster_id="west", role="primary", generation=switch, loss_generation=loss, was_planned=True)

    assert is_lossless_between(planned, loss, switch)
    assert not is_lossless_between(planned, 7, switch)
    assert not is_lossless_between(planned, loss, switch + 1_000)
    assert not is_lossless_between(None, loss, switch)


def test_failback_adds_only_the_new_records(clusters):
    east, west = clusters
    for _ in range(2):
        assert output_of("standby", "promote", "--context", "west", "--yes").endswith("is the primary; no record was lost\n")
    assert "was stopped for its standby" in run_line("odradek standby promote --context east --yes").err
    west.topic("orders").send("second")
    for _ in range(2):
        assert output_of("standby", "rejoin", "west", "--context", "east", "--yes").endswith("no divergent records are saved\n")
    output_of("standby", "promote", "--context", "east", "--yes")
    east.topic("orders").send("third")

    assert values("orders", "east") == ["first", "second", "third"]


def test_promotion_keeps_whole_transactions_and_rejoin_saves_the_lost_records(clusters):
    east, west = clusters
    output_of("topic", "create", "debits", "credits", "--context", "east")
    producer = Producer({"bootstrap.servers": east.bootstrap, "transactional.id": "bank", "log_level": 0})
    producer.init_transactions(60)
    for transfer in range(3):
        producer.begin_transaction()
        for _ in range(500):
            producer.produce("debits", str(transfer))
        producer.flush(60)
        if transfer == 2:
            wait_for_point("west")
            next(iter(west.nodes.values())).stop()
        producer.produce("credits", str(transfer))
        producer.commit_transaction(60)
    next(iter(east.nodes.values())).stop()
    next(iter(west.nodes.values())).start()

    assert "it returned to the consistent point of" in output_of("standby", "promote", "--force", "--context", "west", "--yes")
    assert (Counter(values("debits", "west")), sorted(values("credits", "west"))) == ({"0": 500, "1": 500}, ["0", "1"])

    next(iter(east.nodes.values())).start()
    rejoined = json.loads(output_of("standby", "rejoin", "west", "--context", "east", "--yes", "-o", "json"))
    assert {"debits", "credits"} <= {file["topic"] for file in rejoined["saved"]}
    assert sorted(values("credits", "east")) == ["0", "1"]


def test_deleting_a_topic_names_its_saved_files(clusters):
    output_of("standby", "promote", "--detach", "--yes", "--context", "west")
    assert run_line("odradek produce orders --context east", b"divergent\n").code == 0
    output_of("standby", "rejoin", "west", "--context", "east", "--yes")
    output_of("standby", "promote", "--yes", "--context", "east")
    output_of("topic", "create", "other", "--context", "east")
    (saved,) = map(json.loads, output_of("standby", "saved", "-o", "json", "--context", "east").splitlines())

    assert "saved records" not in run_line("odradek topic delete other --yes --context east").err
    assert saved["path"] in run_line("odradek topic delete orders --yes --context east").err


def test_erasure_steps_name_a_standby_that_is_away(clusters, monkeypatch):
    unset = "odradek topic alter orders --unset max.compaction.lag.ms --yes --context east"
    monkeypatch.setattr(other_copies, "AWAY_MS_MIN", 3_600_000)
    assert "has been away" not in run_line(unset).err

    monkeypatch.setattr(other_copies, "AWAY_MS_MIN", 0)
    for line in (unset, "odradek topic delete orders --yes --context east"):
        assert f"standby {status('west')['cluster_id']} has been away" in run_line(line).err


def test_forcing_a_stopped_primary_warns_of_two_primaries(clusters):
    output_of("standby", "promote", "--context", "west", "--yes")
    ran = run_line("odradek standby promote --force --context east --yes")

    assert (ran.code, "there are two primaries" in ran.err) == (0, True), ran


def test_both_primaries_report_each_other_after_a_detach_until_one_is_removed(clusters):
    output_of("standby", "promote", "--detach", "--context", "west", "--yes")
    wait_until(lambda: status("west")["other_primary_id"], "the warning")

    for context in ("east", "west"):
        for command in (("standby", "status"), ("cluster", "status"), ("doctor",)):
            assert "there are two primaries" in output_of(*command, "--context", context)
    output_of("standby", "remove", status("east")["cluster_id"], "--context", "west", "--yes")
    assert (status("west")["warnings"], status("west")["watches_predecessor"]) == ([], False)


def test_plan_names_what_the_later_point_lacks():
    times = {"point_ms": 1_000, "point_age_ms": 3_600_000, "later_point_ms": 3_000_000}
    held_back = StandbyStatus(cluster_id="west", role="standby", **times, incomplete_partitions=("a-0",), incomplete_partitions_count=3)
    parser = argparse.ArgumentParser()
    promote.add_arguments(parser)

    offered = promote._plan(held_back, parser.parse_args(["--force"]))
    chosen = promote._plan(held_back, parser.parse_args(["--force", "--later-point"]))

    assert offered.startswith("This cluster returns to its consistent point")
    assert "With --later-point" in offered
    assert chosen.startswith("This cluster returns to its later point")
    assert all("may lack the last records of a-0 and 2 more partitions" in plan for plan in (offered, chosen))


def test_reader_of_a_service_learns_that_a_rejoin_has_removed_its_records(clusters):
    east, _ = clusters
    output_of("standby", "promote", "--detach", "--context", "west", "--yes")
    east.topic("orders").send("lost")

    async def run():
        async with Consumer(east.bootstrap, READING) as consumer:
            consumer.track_history()
            await consumer.assign([TopicPartition("orders", 0)])
            assert [(await consumer.get(timeout_s=60)).value for _ in range(2)] == [b"first", b"lost"]
            waiting = asyncio.create_task(consumer.get(timeout_s=60))
            await asyncio.to_thread(output_of, "standby", "rejoin", "west", "--context", "east", "--yes")
            with pytest.raises(LogDiverged):
                await waiting

    asyncio.run(run())


@pytest.mark.parametrize("is_promoted", [True, False])
def test_connect_worker_of_a_restarted_primary_waits_until_its_standby_is_heard(clusters, tmp_path, is_promoted):
    east, west = clusters
    east.stop()
    if is_promoted:
        output_of("standby", "promote", "--context", "west", "--force", "--yes")
    west.stop()
    east.start()
    worker = Process(tmp_path, "connect", odradek("connect", "run", "-b", east.bootstrap, "--port", 0))
    try:
        wait_until(lambda: "waiting to hear whether a standby" in worker.output(), "the worker's warning")
        west.start()
        wait_until(lambda: "Odradek moves data" in worker.output(), "the worker's start")

        assert ("   passive   " in worker.output(), "has not contacted" in worker.output()) == (is_promoted, False)
    finally:
        worker.kill()


def test_removed_standby_stops_following_until_it_rejoins(clusters):
    west_id = status("west")["cluster_id"]
    unknown = run_line("odradek standby remove other --yes --context east")
    assert (unknown.code, f"its standbys are {west_id}" in unknown.err) == (1, True)
    output_of("standby", "remove", west_id, "--dry-run", "--context", "east")
    assert list(status("east")["standbys"]) == [west_id]

    output_of("standby", "remove", west_id, "--yes", "--context", "east")

    assert status("east")["standbys"] == {}
    wait_until(lambda: "this standby was removed" in run_line("odradek standby status --context west").out, "the standby's halt")
    on_standby = run_line("odradek doctor --context west")
    assert (on_standby.code, "BAD   this standby has stopped following" in on_standby.out) == (1, True)
    wait_until(lambda: f"WARN  standby {west_id} is halted" in output_of("doctor", "--context", "east"), "the standby's report")
    output_of("standby", "rejoin", "east", "--context", "west", "--yes")
    assert values("orders", "west") == ["first"]


def test_promoted_cluster_does_not_call_its_old_primary_a_standby(clusters):
    output_of("standby", "promote", "--context", "west", "--yes")
    assert f"the old primary {status('east')['cluster_id']} has not rejoined" in output_of("standby", "status", "--context", "west")
    output_of("standby", "rejoin", "west", "--context", "east", "--yes")
    assert "last renewed its lease" in output_of("standby", "status", "--context", "west")


def test_copy_cannot_be_deleted_or_written(clusters):
    deleted = run_line("odradek topic delete orders --yes --context west")
    written = run_line("odradek produce orders --context west", b"stray\n")

    assert [(ran.code, "read-only standby" in ran.err) for ran in (deleted, written)] == [(1, True)] * 2, (deleted, written)
    assert values("orders", "west") == ["first"]


def test_mirror_of_a_standby_copies_only_while_that_cluster_is_the_primary(clusters):
    _, west = clusters

    async def run(outside):
        async with mirroring(Link(west, outside, "site", "outside", "orders").flow()) as flow:
            await until(lambda: "is passive" in "".join(problems({"site": flow.metrics})))
            assert json.loads(f"[{await asyncio.to_thread(output_of, 'topic', 'list', '-o', 'json', '-b', outside.bootstrap)}]") == []
            await asyncio.to_thread(output_of, "standby", "promote", "--context", "west", "--yes")
            await until(lambda: flow.copied == 1)
            await asyncio.to_thread(output_of, "standby", "rejoin", "west", "--context", "east", "--yes")
            await asyncio.to_thread(output_of, "standby", "promote", "--context", "east", "--yes")
            await until(lambda: flow.metrics.passive_reason)

    with Kafka(SETTINGS) as outside:
        asyncio.run(run(outside))
        eventually(lambda: [record.value for record in outside.topic("orders").records()], [b"first"])


def test_rejoin_rejects_a_password_that_it_would_store_in_clear_text(clusters, monkeypatch):
    east, _ = clusters
    output_of("context", "add", "keyed", "-b", east.bootstrap, "--set", "ssl.key.password=secret")
    assert "clear text" not in run_line("odradek standby rejoin keyed --context west --dry-run").err

    monkeypatch.setattr(link_protection, "find_spec", lambda _: None)
    assert "clear text" not in run_line("odradek standby rejoin east --context west --dry-run").err
    assert "Install odradek[security]" in run_line("odradek standby rejoin keyed --context west --dry-run").err
    ran = run_line("odradek standby rejoin keyed --context west --yes")
    assert (ran.code, "would be stored in clear text" in ran.err) == (1, True), ran
