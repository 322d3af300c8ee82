"""`odradek kafka-reassign-partitions` moves partitions from its own plan, as `tests/system/conformance` cannot show with one broker."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.testing import KafkaCluster
from tests.support.odradek_node import OdradekNode
from tests.support.polling import wait_until


def test_proposed_plan_is_carried_out_when_it_is_executed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    topics, plan = tmp_path / "topics.json", tmp_path / "plan.json"
    topics.write_text(json.dumps({"version": 1, "topics": [{"topic": "orders"}]}))
    with KafkaCluster(2, {"default.replication.factor": "1"}) as cluster:
        cluster.create_topic("orders", partitions=2)

        def script(*words: str) -> str:
            assert main(["kafka-reassign-partitions", "--bootstrap-server", cluster.bootstrap, *words]) == 0
            return capsys.readouterr().out

        proposed = script("--generate", "--topics-to-move-json-file", str(topics), "--broker-list", "2").splitlines()[-1]
        plan.write_text(proposed, encoding="utf-8-sig")
        begun = script("--execute", "--reassignment-json-file", str(plan), "--throttle", "1000000").splitlines()[-1]
        is_done = cluster.wait_until(lambda: script("--verify", "--reassignment-json-file", str(plan)).count("is completed.") == 2)

        assert [one["replicas"] for one in json.loads(proposed)["partitions"]] == [[2], [2]]
        assert begun == "Successfully started partition reassignments for orders-0,orders-1"
        assert is_done
        assert script("--list") == "No partition reassignments found.\n"


@contextmanager
def two_directories(tmp_path: Path) -> Iterator[str]:
    """The address of a node with the directories `data` and `other`, the first of which has the topic `orders`."""
    node = OdradekNode(tmp_path, {"log.dirs": f"{tmp_path}/data,{tmp_path}/other"})
    node.start()
    try:
        while not (tmp_path / "data" / "orders-0").exists():
            assert main(["kafka-topics", "--bootstrap-server", node.bootstrap, "--delete", "--if-exists", "--topic", "orders"]) == 0
            assert main(["kafka-topics", "--bootstrap-server", node.bootstrap, "--create", "--topic", "orders"]) == 0
        assert main(["bench", "produce", "orders", "-n", "3000", "-b", node.bootstrap]) == 0
        yield node.bootstrap
    finally:
        node.kill()


def test_replicas_move_between_log_directories_as_apache_kafkas_tool_says_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """What is printed was compared with the tool of Apache Kafka 4.3.1 on such a node."""
    plan, wrong = tmp_path / "plan.json", tmp_path / "wrong.json"
    partition = {"topic": "orders", "partition": 0, "replicas": [1]}
    plan.write_text(json.dumps({"partitions": [partition | {"log_dirs": [f"{tmp_path}/other"]}]}))
    wrong.write_text(json.dumps({"partitions": [partition | {"log_dirs": ["/nowhere"]}]}))
    with two_directories(tmp_path) as bootstrap:

        def script(*words: str, file: Path = plan, code: int = 0) -> str:
            capsys.readouterr()
            assert (
                main(["kafka-reassign-partitions", "--bootstrap-server", bootstrap, *words, "--reassignment-json-file", str(file)]) == code
            )
            return capsys.readouterr().out.replace(str(tmp_path), "DIR")

        begun = script("--execute", "--replica-alter-log-dirs-throttle", "1000")
        moving = script("--verify")
        given_up = script("--cancel")
        refused = script("--execute", file=wrong, code=1)
        not_moving = script("--verify")
        script("--execute")
        done = wait_until(lambda: script("--verify"), accept=lambda text: "completed successfully" in text)

    assert begun == (
        "Current partition replica assignment\n\n"
        '{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1],"log_dirs":["DIR/data"]}]}\n\n'
        "Save this to use as the --reassignment-json-file option during rollback\n"
        "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.\n"
        "The replica-alter-dir throttle limit was set to 1000 B/s\n"
        "Successfully started partition reassignment for orders-0\n"
        "Successfully started moving log directory to DIR/other for replica orders-0 with broker 1 \n"
    )
    status = "Status of partition reassignment:\nReassignment of partition orders-0 is completed.\n"
    cleared = "Clearing broker-level throttles on broker 1\nClearing topic-level throttles on topic orders\n"
    assert moving == status + "Reassignment of replica orders-0-1 is still in progress.\n"
    assert given_up == (
        "None of the specified partition reassignments are active.\n"
        "Successfully started moving log directory to DIR/data for replica orders-0 with broker 1 \n" + cleared
    )
    assert re.search("^Error: Failed to alter dir for orders-0-1: ", refused, re.MULTILINE)
    assert not_moving == status + "Partition orders-0 on broker 1 is not being moved from log dir DIR/data to DIR/other.\n" + cleared
    assert done == status + "Reassignment of replica orders-0-1 completed successfully.\n" + cleared
