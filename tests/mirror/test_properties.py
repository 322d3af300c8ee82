"""Files for `connect-mirror-maker` mean what they mean there, and a wrong one says what is wrong."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.base.errors import SettingError
from odradek.cli.main import main
from odradek.mirror.core.properties import read_plan

FILE = {
    "clusters": "east, west",
    "east.bootstrap.servers": "east:9092",
    "west.bootstrap.servers": "west:9092",
    "east->west.enabled": "true",
}


def test_settings_of_a_flow_count_before_those_of_clusters_and_of_all() -> None:
    given = FILE | {"topics": "all", "east.topics": "source", "replication.factor": "3", "west.replication.factor": "1", "tasks.max": "9"}
    (flow,) = read_plan(given).flows
    (other,) = read_plan(given | {"west.topics": "target"}).flows
    (own,) = read_plan(given | {"west.topics": "target", "east->west.topics": "flow"}).flows

    names = ("all", "source", "target", "flow")
    assert [[name for name in names if one.copies(name)] for one in (flow, other, own)] == [["source"], ["target"], ["flow"]]
    assert (flow.replication_factor, read_plan(given).ignored) == (1, ("tasks.max",))


def test_clients_of_a_cluster_get_its_settings() -> None:
    given = {
        "security.protocol": "SSL",
        "east.security.protocol": "PLAINTEXT",
        "west.producer.linger.ms": "7",
        "consumer.fetch.min.bytes": "2",
    }
    plan = read_plan(FILE | given)
    (flow,) = plan.flows

    assert flow.source.consumer({"client.id": "a"}) == {
        "bootstrap.servers": "east:9092",
        "client.id": "a",
        "fetch.min.bytes": "2",
        "security.protocol": "PLAINTEXT",
    }
    assert flow.target.producer({"linger.ms": "1"}) == {"bootstrap.servers": "west:9092", "linger.ms": "7", "security.protocol": "SSL"}
    assert plan.ignored == ()


def test_topics_do_not_go_round_when_both_directions_keep_names() -> None:
    both = {"west->east.enabled": "true", "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy"}
    there, back = read_plan(FILE | both | {"east->west.topics": "a.*", "west->east.topics": "ab.*,c"}).flows

    assert [[name for name in ("a", "abc", "c") if flow.copies(name)] for flow in (there, back)] == [["a"], ["c"]]
    assert there.would_loop("abc")
    # One process for each direction reads the same file.
    assert read_plan(FILE | both, ["west"]).flows[0].would_loop("a")


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"clusters": "east"}, "at least two clusters"),
        ({"west.bootstrap.servers": ""}, "the cluster west has no address: set west.bootstrap.servers=HOST:PORT"),
        ({"east->west.enabled": "yes"}, "east->west.enabled=yes is neither true nor false"),
        ({"east->west.enabled": "false"}, "no flow is enabled: east->west.enabled=true"),
        ({"west.replication.factor": "0"}, "west.replication.factor=0 is not a positive integer"),
        ({"topics": "a(,b"}, "is not a list of regular expressions"),
        ({"replication.policy.class": "com.example.Own"}, "Own is not supported"),
    ],
)
def test_a_wrong_file_says_what_is_wrong(changes: dict[str, str], reason: str) -> None:
    with pytest.raises(SettingError) as refused:
        read_plan(FILE | changes)

    assert reason in str(refused.value)


def test_commands_say_what_is_missing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "mm2.properties"
    file.write_text("".join(f"{name}={value}\r\n" for name, value in FILE.items()), encoding="utf-8-sig")

    assert main(["mirror", "run"]) == 2
    assert main(["mirror", "run", "--from", "east"]) == 2
    assert main(["mirror", "status", "--from", "east", "--to", "west=w:1"]) == 2
    # The file was read, and has no such cluster.
    assert main(["mirror", "run", str(file), "--clusters", "north"]) == 1
    assert "unknown cluster north; clusters has east, west" in capsys.readouterr().err
