"""`odradek group`, `kafka-share-groups` and `kafka-streams-groups` on share groups and streams groups. `orders` has 5 and 4 records."""

from __future__ import annotations

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.handlers import describe_share_group_offsets
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.client import Admin
from odradek.client.admin import any_type
from odradek.client.admin.core.config_calls import Resource
from odradek.client.errors import OperationTimedOut
from odradek.config.resource_type import ResourceType
from odradek.coordinator.shard import Refusal
from tests.broker.groups.test_streams_group_requests import heartbeat
from tests.broker.share_state.share_wire import ShareWire
from tests.cli.conftest import GROUP_TYPE_SETTINGS, SETTINGS, CommandResult
from tests.support.node_in_process import NodeInProcess
from tests.support.streams_requests import streams_beat, streams_join, subtopology


@pytest.fixture(scope="module")
def node():
    with NodeInProcess(SETTINGS | GROUP_TYPE_SETTINGS) as node:
        yield node


@pytest.fixture(scope="module", autouse=True)
def orders(work):
    work.create_topic("orders", 2)
    work.write("orders", 0, 5)
    work.write("orders", 1, 4)


@pytest.fixture
def script(node, capsys):
    def run(name, line):
        code = main([f"kafka-{name}-groups", "--bootstrap-server", f"127.0.0.1:{node.port}", *line.split()])
        return CommandResult(code, *capsys.readouterr())

    return run


def join_streams(node, work, group, *changelogs):
    for name in changelogs:
        work.create_topic(name, 2)
    work.commit(group, "orders", {0: 2, 1: 4})
    heartbeat(node, streams_join(group, "thread", [subtopology("0", ["orders"], changelogs=changelogs)]))


def join_share(node, group):
    wire = ShareWire(f"127.0.0.1:{node.port}", group, "orders")
    wire.join("worker", 2)
    return wire


def test_group_commands_on_a_streams_group(node, work, shell):
    join_streams(node, work, "totals")
    (described,) = shell("group", "describe", "totals", "-o", "json").rows
    assert (described["type"], described["state"], described["lag"]) == ("Streams", "Stable", 3)
    assert shell("group", "members", "totals", "-o", "json").rows[0]["active_tasks"] == ["0_0", "0_1"]
    assert [(row["members"], row["lag"]) for row in shell("group", "list", "--lag", "--type", "streams", "-o", "json").rows] == [(1, 3)]
    reset = ("group", "reset-offsets", "totals", "--all-topics", "--to-earliest", "--yes")
    assert "streams.session.timeout.ms" in shell(*reset).err

    heartbeat(node, streams_beat("totals", "thread", -1))
    assert shell(*reset).code == ExitCode.DONE
    assert shell("group", "describe", "totals", "-o", "json").rows[0]["lag"] == 9
    assert [shell("group", "delete", "totals", flag).code for flag in ("--dry-run", "--yes")] == [ExitCode.DONE] * 2
    assert shell("group", "describe", "totals").code != ExitCode.DONE


def test_group_commands_on_a_share_group(node, shell):
    wire = join_share(node, "workers")
    assert shell("group", "members", "workers", "-o", "json").rows[0]["partitions"] == 2
    assert "share.session.timeout.ms" in shell("group", "delete", "workers", "--yes").err

    wire.heartbeat("worker", -1)
    assert shell("group", "reset-offsets", "workers", "--topic", "orders", "--to-offset", "1", "--yes").code == ExitCode.DONE
    assert shell("group", "reset-offsets", "workers", "--topic", "orders:0", "--shift-by", "2", "--yes").code == ExitCode.DONE
    assert shell("group", "describe", "workers").table[-3:] == [
        ["topic", "partition", "start_offset", "log_end_offset", "lag"],
        ["orders", "0", "3", "5", "2"],
        ["orders", "1", "1", "4", "3"],
    ]
    assert shell("group", "delete-offsets", "workers", "--topic", "orders:0", "--yes").code == ExitCode.WRONG_USAGE
    assert shell("group", "delete-offsets", "workers", "--topic", "orders", "--yes").code == ExitCode.DONE
    assert shell("group", "describe", "workers", "-o", "json").rows[0]["partitions"] == []
    assert shell("group", "delete", "workers", "--yes").code == ExitCode.DONE


def test_reset_offsets_prepares_a_new_share_group(node, shell):
    async def configure():
        async with Admin(f"127.0.0.1:{node.port}") as admin:
            (await admin.settings.alter({Resource(ResourceType.GROUP, "configured"): {"share.auto.offset.reset": "earliest"}})).all()

    def reset(group, *flags):
        return shell("group", "reset-offsets", group, "--topic", "orders:0", "--to-offset", "2", "--yes", *flags)

    asyncio.run(configure())
    for group, flags in {"typed": ("--type", "share"), "configured": ()}.items():
        assert reset(group, *flags).code == ExitCode.DONE
        assert shell("group", "describe", group).table[-2:] == [
            ["topic", "partition", "start_offset", "log_end_offset", "lag"],
            ["orders", "0", "2", "5", "3"],
        ]
    assert reset("plain").code == ExitCode.DONE
    assert "exists as a classic group" in reset("plain", "--type", "share").err
    assert "exists as a share group" in reset("typed", "--type", "consumer").err
    assert shell("group", "delete", "typed", "configured", "plain", "--yes").code == ExitCode.DONE


def test_all_topics_includes_share_partitions_without_a_start_offset_unless_the_target_is_relative(node, shell):
    join_share(node, "partial").heartbeat("worker", -1)

    def reset(*arguments):
        rows = shell("group", "reset-offsets", "partial", *arguments, "--yes", "-o", "json").rows
        return {row["partition"]: row["new_offset"] for row in rows}

    assert reset("--topic", "orders:0", "--to-offset", "2") == {0: 2}
    assert reset("--all-topics", "--to-current") == {0: 2}
    assert reset("--all-topics", "--shift-by", "1") == {0: 3}
    assert reset("--all-topics", "--to-earliest") == {0: 0, 1: 0}


def test_kafka_share_groups(node, script):
    wire = join_share(node, "queue")
    assert ["queue", "Stable"] in script("share", "--list --state stable").table
    assert script("share", "--describe --members --group queue").table[-1][-2:] == ["2", "orders:0,1"]
    assert script("share", "--describe --state --group queue").table[-1][-2:] == ["Stable", "1"]
    assert script("share", "--describe --verbose --group queue").table[-1] == ["queue", "orders", "1", "-", "-", "-"]
    reset = "--reset-offsets --group queue --all-topics --to-earliest"
    assert script("share", f"{reset} --execute") == CommandResult(1, "", "Share group 'queue' is not empty.\n")
    assert "is not EMPTY" in script("share", "--delete --group queue").out

    wire.heartbeat("worker", -1)
    assert script("share", reset).code == 1
    script("share", f"{reset} --execute")
    script("share", "--reset-offsets --group queue --all-topics --to-latest --dry-run")
    assert script("share", "--describe --group queue").out == (
        "\nGROUP           TOPIC           PARTITION  START-OFFSET  LAG"
        "\nqueue           orders          0          0             5"
        "\nqueue           orders          1          0             4\n"
    )
    assert script("share", "--delete-offsets --group queue --topic orders").table[-1] == ["orders", "Successful"]
    assert script("share", "--delete --group queue").out == "Deletion of requested share groups ('queue') was successful.\n"


def test_kafka_streams_groups(node, work, shell, script):
    join_streams(node, work, "app", "app-a-changelog", "app-b-changelog", "foreign-changelog")
    assert "app" in script("streams", "--list").out.split()
    assert script("streams", "--describe --group app").table[1:] == [["app", "orders", "0", "3"], ["app", "orders", "1", "0"]]
    assert script("streams", "--describe --members --verbose --group app").out.endswith(" ACTIVE: 0:[0,1]; TARGET-ACTIVE: 0:[0,1]; \n")
    assert script("streams", "--describe --group absent").code == 1
    reset = "--reset-offsets --group app --all-input-topics --shift-by -1 --execute"
    assert "inactive" in script("streams", f"{reset} --delete-all-internal-topics").out

    def changelogs():
        return [word for word in shell("topic", "list").out.split() if word.endswith("-changelog")]

    heartbeat(node, streams_beat("app", "thread", -1))
    assert script("streams", f"{reset} --export --delete-internal-topic app-a-changelog").out == "orders,0,1\norders,1,3\n\n"
    assert changelogs() == ["app-b-changelog", "foreign-changelog"]
    assert script("streams", "--delete-offsets --group app --all-input-topics").table[-1] == ["orders", "1", "Successful"]
    assert "'foreign-changelog' is not inferred as internal" in script("streams", "--delete --group app --delete-all-internal-topics").out
    assert changelogs() == ["foreign-changelog"]


def test_all_groups_of_kafka_consumer_groups_excludes_share_and_streams_groups(node, work, script):
    work.commit("plain", "orders", {0: 1})
    join_share(node, "idle-queue").heartbeat("worker", -1)
    join_streams(node, work, "idle-app")
    heartbeat(node, streams_beat("idle-app", "thread", -1))

    for action in ("--describe", "--reset-offsets --all-topics --to-latest --execute", "--delete"):
        printed = script("consumer", f"{action} --all-groups").out
        assert "plain" in printed
        assert "idle-" not in printed
    assert "idle-queue" in script("share", "--list").out.split()
    assert "idle-app" in script("streams", "--list").out.split()


def test_streams_group_that_is_not_in_the_reset_file_keeps_its_internal_topics(node, work, shell, script, tmp_path):
    for group in ("listed", "unlisted"):
        join_streams(node, work, group, f"{group}-store-changelog")
        heartbeat(node, streams_beat(group, "thread", -1))
    plan = tmp_path / "plan.csv"
    plan.write_text("listed,orders,0,0\n")

    result = script("streams", f"--reset-offsets --group listed --group unlisted --from-file {plan} --execute --delete-all-internal-topics")

    assert [word for word in shell("topic", "list").out.split() if word.endswith("-store-changelog")] == ["unlisted-store-changelog"]
    assert "No reset plan for group unlisted found" in result.out
    work.delete_topic("unlisted-store-changelog")


def test_share_group_is_not_reset_while_a_start_offset_is_unavailable(node, shell, script, monkeypatch):
    join_share(node, "backlog").heartbeat("worker", -1)
    reset = ("group", "reset-offsets", "backlog", "--topic", "orders", "--yes")
    shell(*reset, "--to-offset", "1")

    async def one_leader_missing(_, partitions, timestamp):
        return {one: Refusal(ErrorCode.LEADER_NOT_AVAILABLE) if one.partition == 0 else 4 for one in partitions}

    with monkeypatch.context() as patch:
        patch.setattr(describe_share_group_offsets, "_log_offsets", one_leader_missing)
        results = [
            shell(*reset, "--to-current"),
            script("share", "--reset-offsets --group backlog --all-topics --to-earliest --execute"),
        ]
        assert shell("group", "describe", "backlog").code == ExitCode.DONE
    assert [row[2] for row in shell("group", "describe", "backlog").table[-2:]] == ["1", "1"]
    assert all("leader" in (result.out + result.err).lower() for result in results)


def test_missing_group_is_not_requested_with_apis_that_older_brokers_never_serve(shell, monkeypatch):
    async def unavailable(*_):
        raise OperationTimedOut("the last error was COORDINATOR_NOT_AVAILABLE")

    monkeypatch.setattr(any_type, "_describe_share_groups", unavailable)
    assert "GROUP_ID_NOT_FOUND" in shell("group", "describe", "new").err
    assert shell("group", "reset-offsets", "new", "--topic", "orders", "--to-earliest", "--yes").code == ExitCode.DONE


def test_missing_group_is_not_blamed_on_a_disabled_protocol(capsys):
    with NodeInProcess(SETTINGS | {"group.coordinator.rebalance.protocols": "classic"}) as classic:
        main(["group", "describe", "absent", "--bootstrap-server", f"127.0.0.1:{classic.port}"])
    assert "Group absent not found." in capsys.readouterr().err
