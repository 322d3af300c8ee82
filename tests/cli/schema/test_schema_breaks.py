"""`odradek schema breaks`: the groups of a topic, and the versions that a new schema does not fit."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.testing import Kafka
from tests.broker.groups.test_streams_group_requests import heartbeat
from tests.broker.share_state.share_wire import ShareWire
from tests.cli.conftest import GROUP_TYPE_SETTINGS, SETTINGS
from tests.cli.schema_files import ORDER, OTHER, WITH_NOTE, Registry, saved
from tests.registry.registry_server import RegistryServer
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.streams_requests import streams_join, subtopology


@pytest.fixture(scope="module")
def node():
    with NodeInProcess(SETTINGS | GROUP_TYPE_SETTINGS) as node:
        yield node


@pytest.fixture(scope="module")
def registry(node: NodeInProcess, work: ClusterWork) -> Iterator[Registry]:
    """Of the groups, one has a member and one has read a part; the third reads another topic."""
    for topic in ("orders", "quiet", "elsewhere"):
        work.create_topic(topic, 1)
    work.write("orders", 0, 5)
    work.commit("stopped", "orders", {0: 2})
    work.commit("others", "elsewhere", {0: 0})
    work.join_consumer("running", ["orders"], "member-1")
    with RegistryServer(f"127.0.0.1:{node.port}") as server:
        yield Registry(server.url)


def test_groups_and_versions_that_do_not_fit_are_named(
    registry: Registry, node: NodeInProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    registry.register("orders-value", saved(tmp_path / "first.avsc", ORDER))
    registry.client.ask("PUT", "/config/orders-value", {"compatibility": "NONE"})
    registry.register("orders-value", saved(tmp_path / "second.avsc", OTHER))
    new, cluster = saved(tmp_path / "new.avsc", WITH_NOTE), ("-b", f"127.0.0.1:{node.port}")

    assert registry("breaks", str(new), "--subject", "orders-value", "-o", "json", *cluster) == ExitCode.REFUSED

    out, err = capsys.readouterr()
    found = json.loads(out)
    assert found["topic"] == "orders"
    assert found["groups"] == [
        {"group": "running", "state": "Stable", "members": 1, "lag": None},
        {"group": "stopped", "state": "Empty", "members": 0, "lag": 3},
    ]
    assert [(one["version"], one["new_reads_old"], one["old_reads_new"]) for one in found["versions"]] == [
        (1, True, True),
        (2, False, False),
    ]
    assert err.startswith(f"error: {new} breaks 2 groups that read orders: it is incompatible with version 2 of orders-value\n")

    assert registry("breaks", str(new), "--subject", "orders-value", *cluster) == ExitCode.REFUSED
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert ["stopped", "Empty", "0", "3"] in lines
    assert ["2", "no", "no"] in lines


def test_schema_breaks_nobody_where_it_fits_or_nobody_reads(
    registry: Registry, node: NodeInProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    registry.register("orders-key", saved(tmp_path / "old.avsc", ORDER))
    registry.register("quiet-value", tmp_path / "old.avsc")
    cluster = ("-b", f"127.0.0.1:{node.port}")

    fitting = str(saved(tmp_path / "fitting.avsc", WITH_NOTE))
    assert registry("breaks", fitting, "--subject", "orders-key", *cluster) == ExitCode.DONE
    unfit = str(saved(tmp_path / "unfit.avsc", OTHER))
    assert registry("breaks", unfit, "--subject", "quiet-value", *cluster) == ExitCode.DONE
    assert "no consumer group reads quiet" in capsys.readouterr().out


def test_subject_without_a_topic_needs_one(
    registry: Registry, node: NodeInProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path, cluster = str(saved(tmp_path / "order.avsc", ORDER)), ("-b", f"127.0.0.1:{node.port}")

    assert main(["schema", "breaks", path, "--subject", "shop.Order"]) == ExitCode.WRONG_USAGE
    assert "specify it with --topic" in capsys.readouterr().err
    assert registry("breaks", path, "--subject", "shop.Order", "--topic", "orders", *cluster) == ExitCode.DONE
    assert registry("breaks", path, "--subject", ":.staging:gone-value", *cluster) == ExitCode.REFUSED
    assert capsys.readouterr().err.startswith("error: topic gone does not exist   [UNKNOWN_TOPIC_OR_PARTITION 3]\n")


def test_share_groups_and_streams_groups_count_as_readers(registry, node, work, tmp_path, capsys):
    work.create_topic("jobs", 1)
    ShareWire(f"127.0.0.1:{node.port}", "workers", "jobs").join("worker", 1)
    heartbeat(node, streams_join("totals", "thread", [subtopology("0", ["jobs"])]))
    registry.register("jobs-value", saved(tmp_path / "old.avsc", ORDER))
    new = str(saved(tmp_path / "new.avsc", OTHER))

    assert registry("breaks", new, "--subject", "jobs-value", "-o", "json", "-b", f"127.0.0.1:{node.port}") == ExitCode.REFUSED
    assert {one["group"]: one["members"] for one in json.loads(capsys.readouterr().out)["groups"]} == {"totals": 1, "workers": 1}


@pytest.mark.parametrize(
    ("error", "code"), [("GROUP_AUTHORIZATION_FAILED", ExitCode.REFUSED), ("GROUP_ID_NOT_FOUND", ExitCode.DONE)], ids=["denied", "deleted"]
)
def test_only_a_deleted_group_is_skipped(registry, tmp_path, capsys, error, code):
    new = str(saved(tmp_path / "new.avsc", OTHER))
    with Kafka() as kafka, closing(ClusterWork("127.0.0.1", int(kafka.bootstrap.rpartition(":")[2]))) as work:
        work.create_topic("bills", 1)
        work.commit("billing", "bills", {0: 0})
        kafka.faults.fail("ConsumerGroupDescribe", error)
        kafka.faults.fail("DescribeGroups", error)
        assert registry("breaks", new, "--subject", "bills-value", "-b", kafka.bootstrap) == code
    assert (error in capsys.readouterr().err) == (code != ExitCode.DONE)
